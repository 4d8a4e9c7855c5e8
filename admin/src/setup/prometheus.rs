//! Writes the files with which a Prometheus watches the cluster.

use std::fs;
use std::os::unix::fs::DirBuilderExt as _;

use anyhow::Context as _;
use serde_json::json;

use super::content::Content;
use super::folder::Folder;
use super::layout::Layout;
use super::secrets::Secret;
use super::{Access, write_file};
use crate::apply::cluster::{
    DASHBOARD_PORT, Host, PAGE_PORT, PROXY_ADMIN_PORT, Role, SENTINEL_METRICS_PORT,
};

const RULES: &str = include_str!("../../../conf/prometheus/codis.rules.yml");
/// Prometheus looks for the other files beside this one.
const HEAD: &str = "\
# Written by `codis-admin init`, which replaces this file. The other files belong beside it.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - codis.rules.yml

alerting:
  alertmanagers:
    - static_configs:
        - targets: ['127.0.0.1:9093']

scrape_configs:";

pub(crate) fn store(folder: &Folder, content: &Content) -> anyhow::Result<()> {
    let (path, name) = (folder.path.join("prometheus"), &content.layout.cluster.name);
    let created = fs::DirBuilder::new()
        .mode(0o700)
        .recursive(true)
        .create(&path);
    created.with_context(|| format!("cannot create {}", path.display()))?;
    let settings = settings(&content.layout);
    let files = [
        ("prometheus.yml".to_owned(), Some(&*settings)),
        ("codis.rules.yml".to_owned(), Some(RULES.trim_end())),
        (
            format!("{name}-password"),
            content.secrets.get(Secret::Admin),
        ),
        (format!("{name}-ca.pem"), content.secrets.get(Secret::TlsCa)),
    ];
    let mut files = files
        .into_iter()
        .filter_map(|it| Some((path.join(it.0), it.1?)));
    files.try_for_each(|(path, text)| {
        write_file(&path, format!("{text}\n").as_bytes(), Access::PRIVATE)
    })
}

fn settings(Layout { wanted, cluster }: &Layout) -> String {
    let (name, with) = (&cluster.name, |role| {
        Vec::from_iter(cluster.hosts_with(role))
    });
    let sentinels = (cluster.hosts.iter()).filter(|it| wanted.sentinel_port(it).is_some());
    let mut lines = vec![HEAD.to_owned()];
    for (job, port, hosts) in [
        ("proxy", PROXY_ADMIN_PORT, with(Role::Proxy)),
        ("sentinel", SENTINEL_METRICS_PORT, sentinels.collect()),
        ("dashboard", DASHBOARD_PORT, with(Role::Dashboard)),
        ("fe", PAGE_PORT, with(Role::Dashboard)),
    ] {
        lines.push(format!(
            "  - job_name: codis-{job}\n    \
             basic_auth: {{username: codis, password_file: '{name}-password'}}"
        ));
        let tls = format!("    scheme: https\n    tls_config: {{ca_file: '{name}-ca.pem'}}");
        lines.extend(cluster.uses_tls.then_some(tls));
        lines.push("    static_configs:".to_owned());
        lines.extend(hosts.into_iter().map(|host: &Host| {
            let (addr, node) = (host.addr(port), json!(host.label()));
            format!("      - {{targets: ['{addr}'], labels: {{node: {node}, product: '{name}'}}}}")
        }));
    }
    lines.join("\n")
}
