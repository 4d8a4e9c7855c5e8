//! What the companion of a server reports about its disk.

use super::*;

#[test]
fn a_refusal_for_the_reserve_names_the_disk_and_not_the_replicas() {
    let refuses = "codis_sickness:disk-full min_slaves_good_slaves:0";
    for (addr, info, expected) in [
        (
            MASTER,
            refuses,
            ("critical disk-full+save-fails", "noreplicas"),
        ),
        (REPLICA, refuses, ("warning disk-full", "")),
        // The companion lacks the right to make it refuse.
        (
            MASTER,
            "codis_sickness:disk-full",
            ("warning disk-full", ""),
        ),
        (
            MASTER,
            "codis_ambiguous_files:1",
            ("warning torn-transaction", ""),
        ),
    ] {
        let mut product = Product::healthy();
        product.set(addr, info);
        assert_eq!((&*product.codes(), &*product.reasons()), expected, "{info}");
    }
}
