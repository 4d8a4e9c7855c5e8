//! Proxies whose users differ, and rotations of passwords.

use super::*;

impl Product {
    fn set_users(&mut self, host: &str, digest: &str) {
        let digests = &mut self.facts.users_digests;
        digests.insert(format!("{host}:11080"), digest.to_owned());
    }
}

#[test]
fn different_users_are_a_warning_once_a_file_has_had_time_to_spread() {
    let mut product = Product::healthy();
    product.set_users("a", "new");
    assert_eq!(product.codes(), "", "an older proxy does not say");
    product.set_users("b", "old");
    assert_eq!(product.codes(), "info settling");
    product.poll_after(9);
    product.set_users("b", "new");
    assert_eq!(product.codes(), "");

    product.set_users("b", "other");
    assert_eq!(product.codes(), "info settling");
    product.poll_after(9);
    assert_eq!(product.codes(), "info settling");
    product.poll_after(1);
    assert_eq!(product.codes(), "warning users-differ");
    assert_eq!(
        product.verdict().findings[0].summary,
        "The users of proxy b:11080 differ from those of proxy a:11080."
    );
    product.proxy().users_error = "a bad line".to_owned();
    assert_eq!(product.codes(), "warning users-not-loaded+users-differ");
}

#[test]
fn a_proxy_without_users_is_named_while_it_answers() {
    let mut product = Product::healthy();
    product.set_users("a", "");
    product.set_users("b", "");
    assert_eq!(product.codes(), "");
    product.set_users("b", "some");
    product.verdict();
    product.poll_after(10);
    assert_eq!(
        product.verdict().findings[0].summary,
        "Proxy a:11080 has no proxy_acl_file, unlike proxy b:11080."
    );
    product.kill("a:11080");
    assert_eq!(product.codes(), "warning proxy-down");
}

#[test]
fn digests_with_two_keys_are_not_compared() {
    let mut product = Product::healthy();
    product.facts.rotation.changing = vec!["server".to_owned()];
    product.set_users("a", "by the old key");
    product.set_users("b", "by the new key");
    product.verdict();
    product.poll_after(10);
    assert_eq!(product.codes(), "info rotation-unfinished");
}

#[test]
fn the_advice_for_a_host_that_has_missed_a_rotation_is_deploy() {
    let mut product = Product::healthy();
    product.facts.rotation.missed_by = vec!["b".to_owned()];
    assert_eq!(product.codes(), "warning rotation-unfinished");
    product.kill("b:");
    for finding in product.verdict().findings {
        assert!(finding.advice.contains("codis-admin deploy"), "{finding:?}");
    }
}
