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

#[test]
fn only_sentinels_that_reach_each_other_vote_together() {
    let mut product = Product::healthy();
    let mut misses = |sentinel: &str, others: &str| {
        let info = &mut product.sentinel(sentinel).stats;
        info.insert(codis_core::voters::UNREACHED_FIELD.into(), others.into());
        let sentinels = ["a:26379", "b:26379", "c:26379"];
        let disabled = sentinels.map(|addr| product.stats.is_disabled(addr));
        (product.codes(), disabled)
    };
    let (codes, disabled) = misses("a:26379", "b:26379,c:26379");
    assert_eq!(codes, "warning connection-fails");
    assert_eq!(disabled, [true, false, false]);

    let (codes, disabled) = misses("b:26379", "a:26379,c:26379");
    assert_eq!(
        codes,
        "critical no-quorum+connection-fails+connection-fails"
    );
    assert_eq!(disabled.iter().filter(|is_so| **is_so).count(), 2);
    let advice = product.verdict().findings.remove(0).advice;
    assert!(advice.contains("the same password"), "{advice}");
}
