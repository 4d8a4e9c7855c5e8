//! The results for each shape of load.

use std::path::Path;

use codis_bed::need;
use codis_bench::{Contender, Plan, Programs, SHAPES, Size};
use codis_cluster::programs;
use codis_cluster::progress::Progress;

fn plan(state: &Path) -> Plan {
    need::program("haproxy");
    need::program("nutcracker");
    let proxy = programs::Programs::beside_this().unwrap();
    let proxy = proxy.file("codis-proxy");
    Plan {
        programs: Programs::find(proxy.clone(), Some(proxy)).unwrap(),
        state: state.join("bench"),
        shapes: SHAPES.to_vec(),
        contenders: Contender::ALL.to_vec(),
        size: Size::Smallest,
    }
}

/// Every contender answers every shape rightly, and every figure is there.
#[codis_bed::test]
#[ignore = "make test-slow"]
async fn every_shape_gives_its_figures() {
    let state = tempfile::tempdir().unwrap();
    let plan = plan(state.path());
    let results = codis_bench::run(&plan, &Progress::silent()).await.unwrap();
    assert_eq!(
        results.shapes.len() + 3,
        SHAPES.len(),
        "and idle, blocked and subscribed connections"
    );
    for shape in &results.shapes {
        let two_workers = shape.lines.iter().any(|line| line.contender == "ours-2");
        // haproxy dials a server for each client, too many of them for the ports of a host.
        let absent = usize::from(shape.name == "churn");
        let with_tls = ["get-1", "set-1", "get-16", "set-16", "get-4k", "set-4k"];
        let tls = 2 * usize::from(with_tls.contains(&shape.name));
        let lines = match shape.name {
            "wake" => 3,
            "confirmed-1" | "confirmed-16" => 2,
            _ => 5 + 2 * usize::from(two_workers) + tls - absent,
        };
        assert_eq!(shape.lines.len(), lines, "{shape:?}");
        for line in &shape.lines {
            let direct = line.contender == "direct";
            assert_eq!(line.cpu.is_none(), direct, "{line:?}");
            assert!(line.rate.unwrap().median > 0.0, "{line:?}");
            assert!(line.p50.unwrap().median <= line.p999.unwrap().median);
            assert_eq!(line.ratios.len(), lines - 1);
        }
    }
    let names = results
        .idle
        .iter()
        .map(|it| format!("{} {}", it.shape, it.contender));
    assert_eq!(
        names.collect::<Vec<_>>().join(", "),
        "idle ours, idle baseline, idle twemproxy, idle ours-tls, blocked ours, subscribed ours"
    );
    assert!(results.idle.iter().all(|idle| idle.connections == 300));
    for text in [results.markdown(), results.to_string()] {
        assert!(text.contains("twemproxy"), "{text}");
        assert!(
            text.contains("of ours-tls <= 1.00 of haproxy-tls"),
            "{text}"
        );
        assert!(text.contains("p50 of ours <= 1.50 of baseline"), "{text}");
        assert!(text.contains("confirmed-get <= 1.00 of"), "{text}");
        assert!(!text.contains("NaN"), "{text}");
    }
    assert!(!state.path().join("bench").exists(), "the files are gone");
}
