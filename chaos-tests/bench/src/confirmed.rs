//! A whole cluster for the contenders whose requests wait for an in-sync set, which needs sentinels
//! and replicas.

use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use codis_cluster::layout::Net;
use codis_cluster::plans::{Fsync, Settings};
use codis_cluster::programs::Programs;
use codis_cluster::progress::Progress;
use codis_cluster::{Cluster, Options};
use codis_core::guard::Reads;

use super::arena::{Entrant, preload, socket_addr};
use super::contender::Contender;
use super::load::Work;

/// Long enough that a load on all processors causes no failover.
const DOWN_AFTER: Duration = Duration::from_secs(30);
const LEASES_MAX: Duration = Duration::from_secs(30);
const OTHER_PROGRAMS: [&str; 4] = [
    "codis-sentinel",
    "codis-dashboard",
    "codis-server-start",
    "codis-fe",
];

/// Starts the cluster of `make up` below `dir`, with `proxy_read_ack` and all keys of `work`. Its
/// proxies are `proxy`, and the other programs are those beside this one. All `contenders` use the
/// first proxy.
pub(crate) async fn enter(
    proxy: &Path,
    dir: &Path,
    work: &Work,
    contenders: &[Contender],
) -> anyhow::Result<(Cluster, Vec<Entrant>)> {
    let (own, linked) = (Programs::beside_this()?, Programs::in_dir(dir.join("bin")));
    std::fs::create_dir_all(&linked.dir)?;
    std::os::unix::fs::symlink(std::path::absolute(proxy)?, linked.file("codis-proxy"))?;
    for program in OTHER_PROGRAMS {
        std::os::unix::fs::symlink(own.file(program), linked.file(program))?;
    }
    let options = Options {
        net: Net::loopback(79, (std::process::id() % 250) as u8),
        state: dir.join("cluster"),
        programs: linked,
        settings: Settings {
            down_after: DOWN_AFTER,
            reads: Some(Reads::Confirmed),
            fsync: Some(Fsync::Everysec),
            uses_server_start: false,
            ..Settings::default()
        },
    };
    let mut cluster = Cluster::up(&options, &Progress::silent()).await?;
    cluster.wait_for_leases(LEASES_MAX).await;
    let layout = cluster.layout().clone();
    let first = layout.proxies().next().context("no proxy")?;
    let log = std::fs::read_to_string(cluster.planner().log(first))?;
    let is_ignored = |line: &str| line.contains("proxy_read_ack") && line.contains("unknown key");
    anyhow::ensure!(
        !log.lines().any(is_ignored),
        "{} does not support proxy_read_ack: select other shapes with --shape",
        proxy.display()
    );
    let (addr, pid) = (
        socket_addr(&first.addr)?,
        cluster.process(&first.addr)?.pid(),
    );
    preload(addr, work).context("load the keys")?;
    let mut servers = Vec::new();
    for server in layout.redis() {
        servers.push(cluster.process(&server.addr)?.pid());
    }
    let entrant = |it: &Contender| Entrant::of_cluster(*it, addr, pid, servers.clone());
    Ok((cluster, contenders.iter().map(entrant).collect()))
}
