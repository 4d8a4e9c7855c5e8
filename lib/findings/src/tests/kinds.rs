//! What a finding means for a command that waits, and the findings of a client.

use super::*;

#[test]
fn a_finding_is_past_only_with_all_its_consequences() {
    let of = |code: &str, includes| Finding {
        code: code.to_owned(),
        includes,
        ..Finding::default()
    };
    assert!(of("backup-gap", vec![]).is_past());
    assert!(of("data-lost", vec![of("writes-in-doubt", vec![])]).is_past());
    assert!(!of("data-lost", vec![of("master-down", vec![])]).is_past());
    assert!(!of("backup-stale", vec![]).is_past());
    assert!(!of("of-a-newer-version", vec![]).is_past());
    for code in Code::ALL {
        assert!(!(code.is_past() && code.needs_operator()), "{code:?}");
    }
    assert!(Code::ReplicaIncompatible.needs_operator() && !Code::ProxyDown.needs_operator());
}

#[test]
fn a_dashboard_without_its_coordinator_is_not_reported_as_stopped() {
    let outage = CoordinatorOutage {
        kind: "etcd".to_owned(),
        silent: vec!["b:2379".to_owned(), "c:2379".to_owned()],
        listening: vec!["a:2379".to_owned()],
    };
    let finding = no_dashboard(0, &format!("topom is not online: {outage}"));
    assert_eq!(finding.summary, no_coordinator(0).summary);
    assert!(
        finding
            .detail
            .contains("etcd does not answer at b:2379, c:2379;")
    );
    assert_eq!(no_dashboard(0, "topom is not online").code, "no-leader");
    assert_eq!(no_dashboard(0, "connection refused").code, "no-dashboard");
}
