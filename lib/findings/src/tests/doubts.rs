//! A finding claims nothing that another fault has made false or unknown.

use super::*;
use codis_core::api::CrossSlotErrors;

#[test]
fn a_dead_host_says_that_clients_are_served_only_while_they_are() {
    let says_so = |product: &mut Product| {
        let findings = product.verdict().findings;
        let host = findings.iter().find(|it| it.id == "host-down:b").unwrap();
        host.effect.starts_with("Clients are served")
    };
    let mut product = Product::healthy();
    product.kill("b:");
    assert!(says_so(&mut product));
    product.set(MASTER, "used_memory:100 maxmemory:100");
    assert!(!says_so(&mut product));
}

#[test]
fn no_database_is_called_empty_while_a_master_is_down() {
    let advice = |product: &mut Product| {
        let findings = product.verdict().findings;
        let finding = findings.into_iter().find(|it| it.code == "cross-slot");
        finding.unwrap().advice
    };
    let mut product = Product::healthy();
    let poll = product.stats.proxy.stats.get_mut("a:11080").unwrap();
    poll.stats.as_mut().unwrap().cross_slot = vec![CrossSlotErrors {
        count: 1,
        ..CrossSlotErrors::default()
    }];
    assert!(advice(&mut product).starts_with("Pin database 1, which is empty"));
    product.kill(MASTER);
    assert_eq!(
        advice(&mut product),
        "Configure the application to use an empty pinned database."
    );
}
