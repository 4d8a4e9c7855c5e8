//! A real Prometheus with the shipped settings beside a running cluster. It shows that each metric
//! and label in rules and charts exists.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use codis_bed::process::{Process, free_port};
use codis_bed::wait;
use codis_cluster::layout::{Layout, PRODUCT, Role};
use codis_runtime::http::Client;
use serde_json::Value;

use super::{RULES, shipped};

const ANSWER_MAX: Duration = Duration::from_secs(20);

/// What expressions consist of besides metrics and labels.
const WORDS: [&str; 21] = [
    "and",
    "by",
    "count",
    "group_left",
    "histogram_quantile",
    "increase",
    "label_values",
    "max",
    "min",
    "min_over_time",
    "on",
    "or",
    "rate",
    "sum",
    "time",
    "topk",
    "unless",
    // The alerts of Prometheus itself, and their labels.
    "ALERTS",
    "alertname",
    "alertstate",
    "product",
];

/// Labels by the name of their metric.
type Series = BTreeMap<String, BTreeSet<String>>;

pub(crate) struct Prometheus {
    addr: String,
    http: Client,
    _process: Process,
}

impl Prometheus {
    /// Watches the cluster with the shipped settings, but every second.
    pub(crate) async fn start(layout: &Layout, folder: &Path) -> Self {
        let settings = shipped("prometheus/prometheus.yml")
            .replace("10.0.10.", &format!("{}.", layout.net))
            .replace("15s", "1s")
            .replace("'127.0.0.1:9093'", "");
        let folder = folder.join("prometheus");
        std::fs::create_dir(&folder).unwrap();
        let file = folder.join("prometheus.yml");
        std::fs::write(&file, settings).unwrap();
        std::fs::write(folder.join("codis.rules.yml"), shipped(RULES)).unwrap();
        let addr = format!("127.0.0.1:{}", free_port());
        let mut command = Command::new("prometheus");
        command
            .arg(format!("--config.file={}", file.display()))
            .arg(format!("--storage.tsdb.path={}", folder.display()))
            .arg(format!("--web.listen-address={addr}"));
        let prometheus = Self {
            addr,
            http: Client::new(ANSWER_MAX, ANSWER_MAX),
            _process: Process::start(command, &folder.join("out")),
        };
        prometheus.reaches_all(layout).await;
        prometheus
    }

    /// The data of an answer; nothing while there is none.
    async fn get(&self, path: &str) -> Option<Value> {
        let answer: Value = self.http.get(&self.addr, path).await.ok()?;
        assert_eq!(answer["status"], "success", "{path}: {answer}");
        Some(answer["data"].clone())
    }

    async fn query(&self, expr: &str) -> Vec<Value> {
        let path = format!("/api/v1/query?query={}", encoded(expr));
        let answer: Result<Value, _> = self.http.get(&self.addr, &path).await;
        let answer = answer.unwrap_or_else(|error| panic!("{expr}: {error}"));
        answer["data"]["result"].as_array().unwrap().clone()
    }

    /// Every process but the Redis servers is a target under its names, and up.
    async fn reaches_all(&self, layout: &Layout) {
        let members = layout.members.iter();
        let members = members.filter(|member| !matches!(member.role, Role::Redis { .. }));
        let wanted: BTreeSet<_> = members
            .map(|member| {
                let (node, job) = (member.host.name(), member.role.program());
                format!("{node} {job} {} {PRODUCT} 1", member.admin)
            })
            .collect();
        let mut last = BTreeSet::new();
        wait::until("all targets are up", async || {
            let data = self.get("/api/v1/query?query=up").await;
            let data = data.unwrap_or_default();
            let targets = data["result"].as_array().into_iter().flatten();
            let found = targets.map(|target| {
                let label = |name: &str| target["metric"][name].as_str().unwrap();
                let up = target["value"][1].as_str().unwrap();
                let names = ["node", "job", "instance", "product"].map(label);
                format!("{} {up}", names.join(" "))
            });
            let found: BTreeSet<_> = found.collect();
            if found != last {
                println!("targets: {found:#?}");
                last.clone_from(&found);
            }
            found == wanted
        })
        .await;
    }

    /// All rules, once each was evaluated without an error.
    async fn rules(&self) -> Vec<Value> {
        let mut rules = Vec::new();
        wait::until("all rules are evaluated", async || {
            let data = self.get("/api/v1/rules").await.unwrap();
            let groups = data["groups"].as_array().unwrap().iter();
            let all = groups.flat_map(|group| group["rules"].as_array().unwrap().clone());
            rules = all.collect();
            for rule in &rules {
                assert_ne!(rule["health"], "err", "{rule}");
            }
            rules.iter().all(|rule| rule["health"] == "ok")
        })
        .await;
        rules
    }

    async fn series(&self) -> Series {
        let path = format!("/api/v1/series?match[]={}", encoded("{job=~\"codis-.+\"}"));
        let data = self.get(&path).await.unwrap();
        let mut all = Series::new();
        for series in data.as_array().unwrap() {
            let labels = series.as_object().unwrap();
            let name = labels["__name__"].as_str().unwrap().to_owned();
            all.entry(name).or_default().extend(labels.keys().cloned());
        }
        all
    }

    /// After a failover of `monitor` the alert fires, and each metric has been seen.
    pub(crate) async fn reports_failover(&self, monitor: &str) {
        let summary = format!("The sentinels have replaced the master of {monitor}.");
        wait::until("the alert fires", async || {
            let rules = self.rules().await;
            let rule = rules.iter().find(|rule| rule["name"] == "CodisFailover");
            let alerts = rule.unwrap()["alerts"].as_array().unwrap();
            alerts.iter().any(|alert| {
                alert["state"] == "firing" && alert["annotations"]["summary"] == *summary
            })
        })
        .await;
        let rules = self.rules().await;
        let mut exprs: Vec<_> = rules.iter().map(|rule| text(&rule["query"])).collect();
        // The backup timer runs only on hosts. `playbooks/test lifecycle` checks its metrics.
        exprs.retain(|expr| !expr.contains("codis_backup_"));
        // Only a process with a certificate exports its expiry, and this cluster has no TLS.
        exprs.retain(|expr| !expr.contains("_tls_expiry_timestamp_seconds"));
        let charts: Value = serde_json::from_str(&shipped("grafana/codis.json")).unwrap();
        let (mut shown, mut variables) = (Vec::new(), Vec::new());
        collect(&charts, "expr", &mut shown);
        collect(&charts, "definition", &mut variables);
        assert!(rules.len() > 10 && shown.len() > 10 && !variables.is_empty());
        exprs.extend(shown.iter().chain(&variables).cloned());
        let mut unknown = Vec::new();
        wait::until("each metric and label exists", async || {
            let series = self.series().await;
            unknown = exprs
                .iter()
                .flat_map(|expr| strangers(expr, &series))
                .collect();
            if !unknown.is_empty() {
                println!("not there yet: {unknown:?}");
            }
            unknown.is_empty()
        })
        .await;
        for expr in shown {
            // A comparison may leave nothing.
            wait::until(&expr, async || {
                !self.query(&expr).await.is_empty() || expr.contains("> 0")
            })
            .await;
        }
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

/// The texts below `key`, with values for the variables of Grafana.
fn collect(value: &Value, key: &str, found: &mut Vec<String>) {
    match value {
        Value::Object(members) => {
            for (name, member) in members {
                if name == key {
                    let expr = text(member).replace("$product", PRODUCT);
                    let expr = expr.replace("$node", ".*");
                    found.push(expr.replace("$__rate_interval", "10s"));
                }
                collect(member, key, found);
            }
        }
        Value::Array(items) => items.iter().for_each(|item| collect(item, key, found)),
        _ => {}
    }
}

/// The words of `expr` that are neither a metric, nor a label of one that it has, nor `PromQL`.
fn strangers(expr: &str, series: &Series) -> Vec<String> {
    let bare: Vec<_> = expr.split('"').step_by(2).collect();
    let bare = bare.join(" ");
    let words = bare.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let is_name = |word: &&str| word.starts_with(|c: char| c.is_ascii_alphabetic());
    let words: Vec<_> = words.filter(is_name).collect();
    let metrics: Vec<_> = words.iter().filter_map(|word| series.get(*word)).collect();
    let is_known = |word: &str| {
        WORDS.contains(&word)
            || series.contains_key(word)
            || metrics.iter().any(|labels| labels.contains(word))
    };
    let strange = words.iter().filter(|word| !is_known(word));
    strange.map(|word| format!("{word} in {expr}")).collect()
}

fn encoded(text: &str) -> String {
    let bytes = text.bytes();
    bytes.map(|byte| format!("%{byte:02X}")).collect()
}
