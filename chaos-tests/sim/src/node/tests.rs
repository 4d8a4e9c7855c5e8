//! Links and roles of one server.

use super::*;

fn replica(rng: &mut Rng) -> Node {
    Node::new(
        0,
        Addr::new("10.1.0.2", 6379),
        Some(Addr::new("10.1.0.1", 6379)),
        rng,
    )
}

fn upstream(stream: u64) -> Upstream {
    Upstream {
        talks: true,
        hung_up: false,
        serves: true,
        stream,
        can_continue: false,
        sync: (20, 1_200),
    }
}

#[test]
fn a_replica_syncs_follows_and_notices_that_its_master_hung_up() {
    let mut rng = Rng::new(1);
    let mut node = replica(&mut rng);
    assert_eq!(node.info(Moment(0), vec![]).master_link_down_ms, -1000);
    node.step(Moment(0), Some(upstream(7)), &mut rng);
    let received = node.step(Moment(2_000_000), Some(upstream(7)), &mut rng);
    assert!(node.link_up());
    assert_eq!(received, Some(Transfer::Snapshot));
    let gone = Upstream {
        talks: false,
        hung_up: true,
        serves: false,
        ..upstream(7)
    };
    node.step(Moment(2_100_000), Some(gone), &mut rng);
    assert!(!node.link_up());
    assert_eq!(
        node.info(Moment(5_200_000), vec![]).master_link_down_ms,
        3000
    );
}

#[test]
fn a_silent_master_keeps_the_link_until_the_timeout() {
    let mut rng = Rng::new(1);
    let mut node = replica(&mut rng);
    node.link = Link::Up {
        stream: 7,
        heard: Moment(0),
    };
    let silent = Upstream {
        talks: false,
        ..upstream(7)
    };
    node.step(Moment(9_000_000), Some(silent), &mut rng);
    assert!(node.link_up());
    node.step(Moment(11_000_000), Some(silent), &mut rng);
    assert!(!node.link_up());
}

#[test]
fn a_loading_server_refuses_to_change_its_role() {
    let mut rng = Rng::new(1);
    let mut node = replica(&mut rng);
    node.comeback.loading = Duration::from_secs(1);
    node.start(Moment(0), &mut rng);
    assert_eq!(node.ping(Moment(1)), PingReply::Loading);
    assert!(node.reconfigure(Moment(1), None, &mut rng).is_err());
    assert!(node.reconfigure(Moment(1_000_000), None, &mut rng).is_ok());
    assert!(node.is_master());
}
