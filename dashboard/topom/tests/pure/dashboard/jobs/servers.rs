//! Reattaching servers, and `min-replicas-to-write`.

use codis_core::model::ActionState;
use codis_core::records::Fence;
use codis_core::write_ack::WriteAck;
use codis_topom::Change;

use super::*;

#[test]
fn a_server_that_missed_its_command_is_reattached_with_backoff_once_it_answers() {
    let mut product = Product::new(&[], |records| {
        records.groups[0].servers[1].action.state = ActionState::SyncedFailed;
    });
    product.run(5000, |_| Some(Err("down")));
    assert_eq!(product.times("Follow"), [0; 0]);
    product.run(40_000, |call| match of_server(call) {
        Some(_) => Some(Ok(server(&[]))),
        None => Some(Err("refused")),
    });
    let times = product.times("r:1 Follow");
    let pauses: Vec<u64> = times.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(times[0] == 5000 && pauses[0] <= 2000, "{times:?}");
    assert!(pauses[3] > 8000, "{times:?}");
}

fn set_mode(product: &mut Product, replicas: u8) {
    product.driver.edit(move |cluster| {
        Ok(vec![Change::PutFence(Fence {
            write_ack: Some(WriteAck::Replicas(replicas)),
            ..cluster.fence().clone()
        })])
    });
}

fn servers(run_id: &'static str, present: Result<u32, &'static str>) -> impl Fn(&Call) -> Script {
    move |call| match (call, of_server(call)) {
        (Call::Query(_), _) => Some(Ok(Reading::RunIds(fields(&[
            ("m:1", run_id),
            ("r:1", "r"),
        ])))),
        (_, Some((_, ServerCall::Get(_)))) => Some(present.map(Reading::Setting)),
        _ => Some(Ok(Reading::Done)),
    }
}

#[test]
fn min_replicas_is_set_once_for_each_process_and_restored_afterwards() {
    let mut product = Product::new(&[], |_| {});
    set_mode(&mut product, 1);
    product.run(500, servers("a", Ok(0)));
    product.log.clear();
    product.run(5000, servers("a", Ok(0)));
    let calls = product.calls(&["Commit", "m:1 Set"]);
    assert_eq!(calls[0], "Commit", "the previous value is stored first");
    assert_eq!(product.times("m:1 Set(\"min-slaves-to-write\", 1)"), [1000]);
    product.run(5000, servers("restarted", Ok(0)));
    assert_eq!(product.times("m:1 Set").len(), 2);
    assert_eq!(product.times("r:1 Set").len(), 1);
    assert_eq!(product.lent(Lent::MinReplicas).len(), 2);
    set_mode(&mut product, 0);
    product.run(5000, servers("restarted", Ok(1)));
    assert_eq!(product.times("Set(\"min-slaves-to-write\", 0)").len(), 2);
    assert_eq!(product.lent(Lent::MinReplicas), []);
}

#[test]
fn a_server_that_refuses_min_replicas_is_retried_after_ten_seconds() {
    let mut product = Product::new(&[], |_| {});
    set_mode(&mut product, 1);
    product.run(25_000, servers("a", Err("NOPERM")));
    assert_eq!(product.times("m:1 Get"), [1000, 11_000, 21_000]);
}

#[test]
fn min_replicas_waits_for_the_end_of_a_refusal_on_a_full_disk() {
    let mut product = Product::new(&[], |_| {});
    set_mode(&mut product, 1);
    product.run(
        5000,
        servers("a", Ok(codis_core::sickness::REFUSING_REPLICAS)),
    );
    assert_eq!(product.times("m:1 Set"), [0; 0]);
    product.run(10_000, servers("a", Ok(0)));
    assert_eq!(product.times("m:1 Set").len(), 1);
}
