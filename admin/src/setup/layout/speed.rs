//! The lines of a description that give up the syncing master and confirmed reads.

use codis_core::write_ack::WriteAck;
use codis_topom::servers::settings::POLICY;

use super::Layout;
use crate::apply::settings::{Program, Value};

impl Layout {
    /// Adds those lines, unless the operator has written other values.
    pub(crate) fn prefer_speed(&mut self) {
        let lines = [
            (
                Program::Server,
                "appendfsync",
                Value::Text("everysec".to_owned()),
            ),
            (Program::Proxy, "proxy_read_ack", Value::Flag(false)),
        ];
        for (program, key, value) in lines {
            let table = self.cluster.settings.0.entry(program).or_default();
            table.entry(key.to_owned()).or_insert(value);
        }
    }

    /// Returns the description that a folder from before those defaults needs, if it is another
    /// one. A cluster that may lose any key would pay for them, and gain little.
    pub(crate) fn with_former_speed(&self) -> Option<Self> {
        let evicts_all = self.cluster.live_values()[POLICY].starts_with("allkeys-");
        let may_lose_keys = evicts_all || self.wanted.write_ack == Some(WriteAck::Replicas(0));
        let mut other = self.clone();
        other.prefer_speed();
        (may_lose_keys && other != *self).then_some(other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::layout::tests::layout;

    #[test]
    fn only_a_cluster_that_may_lose_any_key_keeps_its_speed_and_no_written_value_changes() {
        const BOTH: &str = "appendfsync = \"everysec\"\n\n[proxy]\nproxy_read_ack = false";
        let (cache, plain) = (["cache = false", "cache = true"], ["", ""]);
        let written = "[server]\nappendfsync = 'always'\n[proxy]\nproxy_read_ack = true";
        for ([from, to], tables, expected) in [
            (plain, "", None),
            (["\"sync\"", "1"], "", None),
            (["\"sync\"", "0"], "", Some(BOTH)),
            (cache, "", Some(BOTH)),
            (cache, "[server]\nmaxmemory-policy = 'volatile-lru'", None),
            (
                plain,
                "[server]\nmaxmemory-policy = 'allkeys-lfu'",
                Some("everysec"),
            ),
            (
                cache,
                "[server]\nappendfsync = 'no'",
                Some("appendfsync = \"no\""),
            ),
            (cache, written, None),
        ] {
            let text = layout(3).wanted.text(&layout(3).cluster).replace(from, to) + tables;
            let other = Layout::parse(&text).unwrap().with_former_speed();
            let text = other.map(|it| it.cluster.settings.text(""));
            assert_eq!(text.is_some(), expected.is_some(), "{to} {tables}");
            assert!(
                text.zip(expected).is_none_or(|it| it.0.contains(it.1)),
                "{to} {tables}"
            );
        }
    }
}
