//! Proxies that are down or behind.

use super::*;

#[test]
fn a_restarted_proxy_is_down_until_it_is_online() {
    let mut product = Product::healthy();
    product.kill("b:11080");
    assert_eq!(product.codes(), "warning proxy-down");
    let report = product.stats.proxy.stats.get_mut("b:11080").unwrap();
    (report.error, report.age_ms) = (None, None);
    product.proxy().online = false;
    product.stats.group.models[0].servers[1].replica_group = true;
    assert_eq!(product.codes(), "warning proxy-down");
    product.proxy().online = true;
    assert_eq!(product.codes(), "");
}

#[test]
fn a_proxy_is_behind_only_while_it_has_another_master() {
    let mut product = Product::healthy();
    product.proxy().sentinels.switched = true;
    for (master, codes) in [(REPLICA, "warning proxy-behind"), (MASTER, "")] {
        product.proxy().sentinels.masters = [("1".to_owned(), master.to_owned())].into();
        product.codes();
        product.poll_after(10);
        assert_eq!(product.codes(), codes);
    }
}
