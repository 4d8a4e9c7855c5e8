//! Calls that must succeed.

use super::{Answer, Dashboard, call};
use crate::wait::eventually;

impl Dashboard {
    /// A change that must succeed; `X` in `path` stands for the secret.
    pub async fn put(&self, path: &str) {
        self.put_body(path, "").await;
    }

    pub async fn put_body(&self, path: &str, body: &str) {
        let answer = self.try_put(path, body).await;
        assert_eq!(
            (answer.status, answer.body.as_str()),
            (200, "\"OK\""),
            "{path}"
        );
    }

    /// A read that must succeed. A standby may return its own records, which are older.
    pub async fn read(&self, path: &str) -> Answer {
        let answer = call(&self.addr, "GET", path, "").await.unwrap();
        assert_eq!(answer.status, 200, "{path}: {}", answer.body);
        answer
    }

    /// The same, with the records of the leader.
    pub async fn read_fresh(&self, path: &str) -> Answer {
        let is_fresh = |answer: &Answer| !answer.head.contains("x-codis-stale");
        let fresh = || async { Some(self.read(path).await).filter(is_fresh) };
        eventually("an answer of the leader", fresh).await
    }

    /// Assigns a range of slots to a group, and waits until all proxies have it.
    pub async fn give(&self, slots: std::ops::RangeInclusive<u16>, group: u32) {
        self.put_body(
            "slots/assign/X?wait=10",
            &super::mappings(&[(slots, group)]),
        )
        .await;
    }

    /// Waits until changes of slots no longer wait for a proxy that is stopped or gone. `slot`
    /// ends at group 1.
    ///
    /// Only such a change makes the dashboard examine the proxy, so the slot alternates between
    /// groups 1 and 2. Any refusal for another reason fails the test.
    pub async fn until_no_proxy_is_waited_for(&self, slot: u16) {
        let mut group = 1;
        super::until("the proxy is not waited for", async || {
            group = 3 - group;
            let answer = self.assign(slot..=slot, group).await;
            let is_done = answer.status == 200;
            let waits = || answer.cause().ends_with("resync slots failed");
            assert!(is_done || waits(), "{}", answer.body);
            is_done && group == 1
        })
        .await;
    }
}
