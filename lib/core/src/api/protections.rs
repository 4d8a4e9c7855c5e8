//! What a product lacks of the recommended configuration.
//!
//! A weaker product is a choice and not a fault, so a missing protection is no finding.

use serde::{Deserialize, Serialize};

use super::Status;
use crate::api::Code;
use crate::defaults::ReadSettings;
use crate::guard::Reads;

const LAST_WRITES: &str = "a failover can lose the last acknowledged writes";

/// A part of the recommended configuration that a product lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MissingProtection {
    /// One of [`Self::PROTECTIONS`].
    pub protection: String,
    /// What the product has instead.
    pub summary: String,
    /// What can happen without it.
    pub effect: String,
    /// What a default waits for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub waits_for: Vec<String>,
}

/// The protections of one proxy that answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProxyProtections {
    /// It reports a lease.
    pub has_leases: bool,
    /// `None` if they are unknown.
    pub reads: Option<ReadSettings>,
}

impl MissingProtection {
    /// The names of all protections.
    pub const PROTECTIONS: [&str; 7] = [
        "sync",
        "sentinels",
        "leases",
        "read-leases",
        "confirmed-reads",
        "durable-writes",
        "ids",
    ];

    /// Returns those that are known to be missing; none while no group has slots.
    /// `has_unsynced_master` is true if a master replies before a write is on its disk.
    pub fn all_of(
        status: &Status,
        proxies: &[ProxyProtections],
        has_unsynced_master: bool,
    ) -> Vec<Self> {
        if status.groups.iter().all(|it| it.slots == 0) {
            return Vec::new();
        }
        let mode = weak_mode(status);
        let sentinels = match status.sentinels.len() {
            0 => Some(("no sentinels", "a failover needs codis-ha or an operator")),
            1 | 2 => Some((
                "fewer than three sentinels",
                "the loss of one stops failovers",
            )),
            _ => None,
        };
        // "sync" is in force only with leases, although a new proxy may not report one yet.
        let leases = (mode.is_some() && proxies.iter().any(|it| !it.has_leases)).then_some((
            "no leases",
            "a replaced master can acknowledge writes, which are lost",
        ));
        let settings = proxies.iter().filter_map(|it| it.reads);
        let promises = Vec::from_iter(settings.map(|it| it.promise(mode.is_none())));
        let reads = promises.contains(&Reads::Unleased).then_some((
            "no read leases",
            "a proxy that is cut off can return old data",
        ));
        let confirmed = promises
            .iter()
            .any(|it| *it != Reads::Confirmed)
            .then_some((
                "unconfirmed reads",
                "a failover can take back what a client has read",
            ));
        let durable = has_unsynced_master.then_some((
            "a master does not sync each write",
            "a power cut can lose the last acknowledged writes",
        ));
        let ids = (!status.without_ids.is_empty()).then_some((
            "missing ids",
            "another process at a server's address can replace its data",
        ));
        let all = Self::PROTECTIONS.into_iter();
        all.zip([mode, sentinels, leases, reads, confirmed, durable, ids])
            .filter_map(|(protection, texts)| {
                texts.map(|(summary, effect)| Self {
                    protection: protection.to_owned(),
                    summary: summary.to_owned(),
                    effect: effect.to_owned(),
                    waits_for: match protection {
                        "sync" => status.sync_waits_for.clone(),
                        _ => Vec::new(),
                    },
                })
            })
            .collect()
    }
}

/// Returns the summary and the effect of the write mode, unless `"sync"` is in force.
fn weak_mode(status: &Status) -> Option<(&'static str, &'static str)> {
    let mut findings = status.findings.iter().flat_map(|it| it.with_consequences());
    let is_pending = findings.any(|it| it.code == Code::SyncPending.as_str());
    if is_pending || !status.sync_waits_for.is_empty() {
        return Some(("\"sync\" is not in force", LAST_WRITES));
    }
    match status.write_ack.as_str() {
        "sync" => None,
        "0" => Some(("write mode 0", LAST_WRITES)),
        _ => Some(("a numeric write mode", "a lost replica can stop writes")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Returns what a standard product with these changes lacks. Its second proxy is as described,
    /// and its first one does not say.
    fn missing(changes: &Value, reads: Option<ReadSettings>, has_leases: bool) -> String {
        let mut status = json!({
            "write_ack": "sync",
            "groups": [{ "id": 1, "slots": 1024 }],
            "sentinels": [{}, {}, {}],
        });
        for (name, value) in changes.as_object().unwrap() {
            status[name] = value.clone();
        }
        let proxies = [
            ProxyProtections {
                has_leases: true,
                reads: None,
            },
            ProxyProtections { has_leases, reads },
        ];
        let is_unsynced = status["unsynced"] == true;
        let status = serde_json::from_value(status).unwrap();
        let found = MissingProtection::all_of(&status, &proxies, is_unsynced).into_iter();
        let summaries = Vec::from_iter(found.map(|it| it.summary + &it.waits_for.concat()));
        summaries.join(", ")
    }

    #[test]
    fn a_status_with_the_settings_of_one_group_is_read_back() {
        let mut status = Status::default();
        status.server_settings.groups.entry(7).or_default();
        for missing in [None, Some(vec![MissingProtection::default()])] {
            status.missing_protections = missing;
            let text = serde_json::to_string(&status).unwrap();
            assert_eq!(serde_json::from_str::<Status>(&text).unwrap(), status);
        }
    }

    #[test]
    fn each_missing_protection_is_named() {
        let written = |lease, ack| Some(ReadSettings { lease, ack });
        let (default, unleased) = (written(None, None), written(Some(false), None));
        let unconfirmed = written(None, Some(false));
        let waiting = json!({ "write_ack": "0", "sync_waits_for": [": a server"] });
        let unsynced = json!({ "unsynced": true });
        let no_reads = "no read leases, unconfirmed reads";
        let (standard, zero) = (json!({}), json!({ "write_ack": "0" }));
        let one = json!({ "write_ack": "1" });
        let pending = json!({ "findings": [{ "includes": [{ "code": "sync-pending" }] }] });
        let alone = json!({ "write_ack": "0", "sentinels": [] });
        let two = json!({ "sentinels": [{}, {}] });
        let unidentified = json!({ "without_ids": ["a:6379"] });
        let empty = json!({ "write_ack": "0", "groups": [{ "id": 1 }] });
        let cases = [
            (&standard, default, true, ""),
            (&standard, None, true, ""),
            (&standard, default, false, ""),
            (&standard, unleased, true, no_reads),
            (&standard, unconfirmed, true, "unconfirmed reads"),
            (&zero, default, true, &format!("write mode 0, {no_reads}")),
            (&zero, None, false, "write mode 0, no leases"),
            (&one, None, true, "a numeric write mode"),
            (&pending, None, true, "\"sync\" is not in force"),
            (&waiting, None, true, "\"sync\" is not in force: a server"),
            (&alone, None, true, "write mode 0, no sentinels"),
            (&two, default, true, "fewer than three sentinels"),
            (
                &unsynced,
                default,
                true,
                "a master does not sync each write",
            ),
            (&unidentified, default, true, "missing ids"),
            (&empty, unleased, false, ""),
        ];
        for (changes, reads, has_leases, expected) in cases {
            let found = missing(changes, reads, has_leases);
            assert_eq!(found, expected, "{changes} {reads:?} {has_leases}");
        }
    }
}
