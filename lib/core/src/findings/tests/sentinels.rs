//! Sentinels that answer, but cannot do all of their job.

use super::*;

impl Product {
    pub(super) fn sentinel(&mut self, addr: &str) -> &mut SentinelStats {
        self.stats.sentinels.stats.get_mut(addr).unwrap()
    }
}

#[test]
fn a_rejoining_sentinel_is_a_finding_and_has_no_vote() {
    let mut product = Product::healthy();
    product.sentinel("a:26379").stats = fields("run_id:s sentinel_rejoining:1");
    assert_eq!(product.codes(), "warning sentinel-rejoining");
    assert!(product.stats.is_disabled("a:26379"));
    product.kill("c:26379");
    let expected = "critical no-quorum+sentinel-rejoining+sentinel-down";
    assert_eq!(product.codes(), expected);
    let advice = product.verdict().findings.remove(0).advice;
    assert!(advice.contains("votes after 10 s"), "{advice}");
}
