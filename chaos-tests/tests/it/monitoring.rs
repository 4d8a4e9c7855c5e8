//! What `conf` has for Prometheus, Alertmanager and Grafana.

mod alertmanager;
pub(crate) mod prometheus;

use std::path::Path;
use std::process::Command;

use codis_bed::need;

const RULES: &str = "prometheus/codis.rules.yml";
const TESTS: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/it/monitoring/rules.test.yml"
);

/// A file below `conf`.
fn shipped(name: &str) -> String {
    let path = path(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"))
}

fn path(name: &str) -> String {
    format!("{}/../conf/{name}", env!("CARGO_MANIFEST_DIR"))
}

/// Runs a tool that checks files.
fn check(program: &str, args: &[&str]) {
    let done = Command::new(need::program(program)).args(args).output();
    let done = done.unwrap_or_else(|error| panic!("{program}: {error}"));
    let said = String::from_utf8_lossy(&done.stdout).into_owned();
    let errors = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success(), "{program} {args:?}\n{said}{errors}");
}

#[codis_bed::test]
fn settings_are_valid_and_alerts_fire_when_they_should() {
    check(
        "promtool",
        &["check", "config", &path("prometheus/prometheus.yml")],
    );
    check("promtool", &["test", "rules", TESTS]);
    check(
        "amtool",
        &["check-config", &path("prometheus/alertmanager.yml")],
    );
}

/// The severities are those of the rules, and those of codis-alert.
#[codis_bed::test]
fn urgent_alerts_of_both_paths_reach_the_pager() {
    let file = format!("--config.file={}", path("prometheus/alertmanager.yml"));
    let urgent = ["page", "critical", "error"].map(|severity| (severity, "page"));
    let others = ["warn", "warning"].map(|severity| (severity, "warn"));
    for (severity, receiver) in urgent.into_iter().chain(others) {
        let expected = format!("--verify.receivers={receiver}");
        let label = format!("severity={severity}");
        let words = ["config", "routes", "test", &file, &expected, &label];
        check("amtool", &words);
    }
}

/// `promtool` leaves out what a text asks for and the alert does not have.
#[codis_bed::test]
fn each_alert_is_tested_and_its_text_uses_labels_that_it_has() {
    let (rules, tests) = (shipped(RULES), std::fs::read_to_string(TESTS).unwrap());
    let alerts: Vec<_> = rules.split("- alert: ").skip(1).collect();
    assert!(alerts.len() > 10);
    for alert in alerts {
        let name = alert.lines().next().unwrap();
        let head = format!("ALERTS{{alertname=\"{name}\"");
        let sample = tests.lines().find(|line| line.contains(&head));
        let sample = sample.unwrap_or_else(|| panic!("{TESTS} has no test where {name} fires"));
        for label in alert.split("$labels.").skip(1) {
            let label = label.split([' ', '}']).next().unwrap();
            let has = sample.contains(&format!(" {label}=\""));
            assert!(has, "{name} has no label {label}: {sample}");
        }
    }
}

/// Every alert is on the page, with its severity.
#[codis_bed::test]
fn each_alert_is_explained() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/alerts.md");
    let page = std::fs::read_to_string(page).unwrap();
    let rules = shipped(RULES);
    let wanted = rules.split("- alert: ").skip(1).map(|alert| {
        let name = alert.lines().next().unwrap();
        let (_, severity) = alert.split_once("severity: ").unwrap();
        format!("| `{name}` | {} |", severity.split('}').next().unwrap())
    });
    let wanted: Vec<_> = wanted.collect();
    let missing: Vec<_> = wanted.iter().filter(|row| !page.contains(*row)).collect();
    assert!(missing.is_empty(), "{missing:#?}");
    assert_eq!(page.matches("| `Codis").count(), wanted.len(), "others");
}
