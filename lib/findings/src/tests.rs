mod busy;
mod disks;
mod doubts;
mod kinds;
mod proxies;
mod sentinels;
mod sets;
mod sites;
mod users;

use super::*;
use codis_core::api::{GroupSet, ProxyReport, ProxyStats, RemoteError, SentinelMonitored};
use codis_core::api::{SentinelStats, ServerStats};
use codis_core::model::{Group, Proxy, SlotMapping};

const MASTER: &str = "a:6379";
const REPLICA: &str = "b:6379";

fn fields(text: &str) -> BTreeMap<String, String> {
    let pairs = text.split(' ').filter_map(|field| field.split_once(':'));
    pairs.map(|(k, v)| (k.to_owned(), v.to_owned())).collect()
}

/// One group on the hosts `a` and `b`, a proxy on each, and sentinels on `a`, `b` and `c`.
struct Product {
    stats: Stats,
    judge: Judge,
    now: i64,
    acknowledged: BTreeMap<String, Acknowledgement>,
    losses: Vec<LostWrites>,
    facts: Facts<'static>,
}

impl Product {
    fn healthy() -> Self {
        let mut stats = Stats::default();
        stats.slots.push(SlotMapping {
            group_id: 1,
            ..SlotMapping::default()
        });
        let server = |addr: &str| GroupServer {
            addr: addr.to_owned(),
            ..GroupServer::default()
        };
        let servers = vec![server(MASTER), server(REPLICA)];
        stats.group.models.push(Group {
            id: 1,
            servers,
            ..Group::default()
        });
        for (addr, info) in [
            (MASTER, "run_id:m slave0:state=online,offset=9,lag=0"),
            (REPLICA, "master_addr:a:6379 master_link_status:up"),
        ] {
            let polled = ServerStats {
                stats: fields(info),
                ..ServerStats::default()
            };
            stats.group.stats.insert(addr.to_owned(), polled);
        }
        for addr in ["a:26379", "b:26379", "c:26379"] {
            let master = fields("ip:a port:6379 quorum:2 num-other-sentinels:2");
            let monitored = SentinelMonitored {
                master,
                slaves: Vec::new(),
            };
            let polled = SentinelStats {
                stats: fields("run_id:s"),
                sentinel: [("demo-1".to_owned(), monitored)].into(),
                ..SentinelStats::default()
            };
            stats.sentinels.model.servers.push(addr.to_owned());
            stats.sentinels.stats.insert(addr.to_owned(), polled);
        }
        for addr in ["a:11080", "b:11080"] {
            let (token, admin_addr) = (addr.to_owned(), addr.to_owned());
            stats.proxy.models.push(Proxy {
                token,
                admin_addr,
                ..Proxy::default()
            });
            let figures = ProxyStats {
                online: true,
                ..ProxyStats::default()
            };
            let report = ProxyReport {
                stats: Some(figures),
                ..ProxyReport::default()
            };
            stats.proxy.stats.insert(addr.to_owned(), report);
        }
        let mut product = Self {
            stats,
            judge: Judge::default(),
            now: 0,
            acknowledged: BTreeMap::new(),
            losses: Vec::new(),
            facts: Facts::default(),
        };
        product.poll_after(1000);
        assert_eq!(product.codes(), "");
        product
    }

    /// Lets time pass, and dates all polls to its end.
    fn poll_after(&mut self, seconds: i64) {
        self.now += seconds;
        let (stats, now) = (&mut self.stats, self.now);
        stats
            .group
            .stats
            .values_mut()
            .for_each(|it| it.unixtime = now);
        stats
            .sentinels
            .stats
            .values_mut()
            .for_each(|it| it.unixtime = now);
        stats
            .proxy
            .stats
            .values_mut()
            .for_each(|it| it.unixtime = now);
    }

    fn set(&mut self, server: &str, text: &str) {
        self.stats
            .group
            .stats
            .get_mut(server)
            .unwrap()
            .stats
            .extend(fields(text));
    }

    fn proxy(&mut self) -> &mut ProxyStats {
        let report = self.stats.proxy.stats.get_mut("b:11080").unwrap();
        report.stats.as_mut().unwrap()
    }

    /// All processes whose address starts with `prefix` have been dead for 7 s.
    fn kill(&mut self, prefix: &str) {
        let down = || (Some(RemoteError::new("refused")), Some(7000));
        for (_, it) in self
            .stats
            .group
            .stats
            .iter_mut()
            .filter(|it| it.0.starts_with(prefix))
        {
            (it.error, it.age_ms) = down();
        }
        for (_, it) in self
            .stats
            .sentinels
            .stats
            .iter_mut()
            .filter(|it| it.0.starts_with(prefix))
        {
            (it.error, it.age_ms) = down();
        }
        for (_, it) in self
            .stats
            .proxy
            .stats
            .iter_mut()
            .filter(|it| it.0.starts_with(prefix))
        {
            (it.error, it.age_ms) = down();
        }
    }

    fn verdict(&mut self) -> Verdict {
        let facts = Facts {
            product: "demo",
            now: self.now,
            acknowledged: Some(&self.acknowledged),
            losses: &self.losses,
            ..self.facts.clone()
        };
        self.judge.judge(&self.stats, &facts)
    }

    /// Each finding as `severity code+consequence`.
    fn codes(&mut self) -> String {
        let line = |finding: &Finding| {
            let codes: Vec<&str> = finding.with_consequences().map(|it| &*it.code).collect();
            format!("{} {}", finding.severity, codes.join("+"))
        };
        let lines: Vec<String> = self.verdict().findings.iter().map(line).collect();
        lines.join(", ")
    }

    fn reasons(&mut self) -> String {
        let reasons: Vec<String> = self
            .verdict()
            .problems
            .into_iter()
            .map(|it| it.reason)
            .collect();
        reasons.join(" ")
    }
}

#[test]
fn each_state_of_a_master_has_its_finding_and_its_problem() {
    let single = ("warning single-copy", "single-copy");
    for (info, expected) in [
        (
            "used_memory:9 maxmemory:8",
            ("critical memory-full", "maxmemory"),
        ),
        (
            "used_memory:9 maxmemory:8 maxmemory_policy:allkeys-lru db0:keys=1",
            ("info memory-full", ""),
        ),
        ("used_memory:90 maxmemory:100", ("warning memory-full", "")),
        ("used_memory:89 maxmemory:100", ("", "")),
        (
            "used_memory_rss:95 total_system_memory:100",
            ("warning memory-full", ""),
        ),
        (
            "connected_clients:9 connected_slaves:1 maxclients:10",
            ("critical connections-full+master-refuses", "maxclients"),
        ),
        ("loading:1", ("critical master-refuses", "loading")),
        (
            "aof_last_write_status:err",
            ("critical save-fails", "misconf"),
        ),
        (
            "rdb_last_bgsave_status:err",
            ("warning save-fails", "save-fails"),
        ),
        (
            "role:slave",
            ("critical master-follows", "master-is-replica"),
        ),
        ("slave0:state=online,offset=9,lag=4", single),
        ("slave0:state=online,offset=0,lag=0", single),
    ] {
        let mut product = Product::healthy();
        product.set(MASTER, info);
        assert_eq!((&*product.codes(), &*product.reasons()), expected, "{info}");
    }
}

#[test]
fn a_bad_certificate_is_neither_a_dead_host_nor_a_reason_to_promote() {
    let mut product = Product::healthy();
    product.kill("");
    let (stats, error) = (
        &mut product.stats,
        "TLS: the peer's certificate has expired",
    );
    let servers = stats.group.stats.values_mut().map(|it| &mut it.error);
    let sentinels = stats.sentinels.stats.values_mut().map(|it| &mut it.error);
    let proxies = stats.proxy.stats.values_mut().map(|it| &mut it.error);
    for held in servers.chain(sentinels).chain(proxies) {
        *held = Some(RemoteError::new(error));
    }
    let verdict = product.verdict();
    let [finding] = &verdict.findings[..] else {
        panic!("{}", product.codes());
    };
    assert_eq!((&*finding.code, &*finding.detail), ("tls-fails", error));
    assert_eq!(finding.severity, Severity::Critical);
    let text = format!("{verdict:?}");
    assert!(
        !text.contains("--force") && !text.contains("host-down"),
        "{text}"
    );
}

#[test]
fn a_dead_host_is_one_finding() {
    let mut product = Product::healthy();
    product.kill("b:");
    let parts = "replica-down+single-copy+sentinel-down+proxy-down";
    assert_eq!(product.codes(), format!("warning host-down+{parts}"));
    let finding = product.verdict().findings.remove(0);
    assert_eq!(
        (&*finding.id, finding.since, finding.groups),
        ("host-down:b", 993, vec![1])
    );
}

#[test]
fn a_dead_host_is_one_finding_right_after_its_failover_too() {
    let mut product = Product::healthy();
    product.stats.group.models[0].servers[0].replica_group = true;
    product.kill("b:");
    product
        .stats
        .proxy
        .stats
        .get_mut("a:11080")
        .unwrap()
        .stats
        .as_mut()
        .unwrap()
        .ops
        .fails = 1;
    product.poll_after(1);
    let codes = product.codes();
    assert!(
        codes.ends_with("+requests-fail") && !codes.contains(','),
        "{codes}"
    );
}

#[test]
fn a_cause_takes_the_severity_and_the_effect_of_its_worst_consequence() {
    let mut product = Product::healthy();
    product.stats.write_ack.mode = WriteAck::Replicas(1);
    product.verdict();
    product.poll_after(SETTLE_SECONDS);
    product.kill(REPLICA);
    assert_eq!(
        product.codes(),
        "critical replica-down+too-few-replicas+single-copy"
    );
    assert!(product.verdict().findings[0].effect.contains("NOREPLICAS"));
}

#[test]
fn a_lost_group_and_a_lost_quorum_explain_their_processes() {
    let mut product = Product::healthy();
    for addr in [MASTER, REPLICA, "b:26379", "c:26379"] {
        product.kill(addr);
    }
    let expected =
        "critical group-lost+replica-down, critical no-quorum+sentinel-down+sentinel-down";
    assert_eq!(product.codes(), expected);
}

#[test]
fn a_poll_from_before_a_change_raises_no_alarm_but_a_later_one_does() {
    let mut product = Product::healthy();
    product.set(MASTER, "role:master");
    product.stats.group.models[0].servers.reverse();
    product.set(REPLICA, "role:slave run_id:r");
    assert_eq!(product.codes(), "info settling");
    product.now += 60;
    assert_eq!(
        product.codes(),
        "info settling",
        "time alone confirms nothing"
    );
    product.poll_after(0);
    let codes = product.codes();
    assert!(
        codes.starts_with("critical master-follows") && codes.contains("sentinel-differs"),
        "{codes}"
    );
}

#[test]
fn a_process_without_a_poll_is_not_taken_for_healthy() {
    let mut product = Product::healthy();
    product.stats.group.stats.remove(REPLICA);
    assert_eq!(product.codes(), "info settling");
}

#[test]
fn since_stays_and_an_acknowledgement_ends_when_the_finding_gets_worse() {
    let mut product = Product::healthy();
    product.set(MASTER, "used_memory:95 maxmemory:100");
    let first = product.verdict().findings.remove(0);
    product
        .acknowledged
        .insert(first.id, Acknowledgement::default());
    product.poll_after(50);
    let later = product.verdict().findings.remove(0);
    assert_eq!(
        (later.since, later.acknowledged.is_some()),
        (first.since, true)
    );
    product.set(MASTER, "used_memory:100");
    assert_eq!(product.verdict().findings[0].acknowledged, None);
}

#[test]
fn failed_requests_count_for_ten_seconds_and_a_restart_adds_none() {
    let mut product = Product::healthy();
    let mut after = |seconds, total, fails| {
        product.poll_after(seconds);
        (product.proxy().ops.total, product.proxy().ops.fails) = (total, fails);
        product.codes()
    };
    assert_eq!(after(1, 1000, 1), "warning requests-fail");
    assert_eq!(after(1, 1100, 90), "critical requests-fail");
    assert_eq!(after(10, 2000, 90), "");
    assert_eq!(after(1, 100, 99), "");
}

#[test]
fn a_group_with_an_in_sync_set_is_judged_by_it() {
    let mut product = Product::healthy();
    let set = GroupSet {
        min: 1,
        single_copy_ms: Some(0),
        ..GroupSet::default()
    };
    product.stats.write_ack.sets.insert("1".to_owned(), set);
    assert_eq!(product.reasons(), "noreplicas single-copy");
    product.kill(MASTER);
    assert_eq!(product.reasons(), "no-member master-down");
    let command = "codis-admin group promote 1 b:6379 --force";
    assert_eq!(product.verdict().findings[0].last_resort, command);
}

#[test]
fn an_older_proxy_is_judged_by_its_leases() {
    let mut product = Product::healthy();
    product.proxy().sentinels.leases = [("1".to_owned(), "lost".to_owned())].into();
    assert_eq!(product.reasons(), "old-proxy no-lease old-proxy");
}

#[test]
fn an_address_cannot_add_words_to_a_command() {
    assert_eq!(
        codis_core::escape::shell_word("a';reboot:1"),
        r#""a';reboot:1""#
    );
}

#[test]
fn the_acknowledgement_of_a_loss_does_not_cover_a_later_one() {
    let mut product = Product::healthy();
    let lose = |product: &mut Product| {
        product.losses.push(LostWrites {
            group: 1,
            from: MASTER.to_owned(),
            size: "5 bytes".to_owned(),
            bytes: 5,
            at: product.now,
        });
        product.verdict().findings.remove(0)
    };
    let first = lose(&mut product);
    let seen = Acknowledgement {
        at: product.now,
        severity: first.severity,
        ..Acknowledgement::default()
    };
    product.acknowledged.insert(first.id, seen);
    product.poll_after(10);
    assert!(product.verdict().findings[0].acknowledged.is_some());
    assert_eq!(lose(&mut product).acknowledged, None);
}

#[test]
fn a_crowded_zone_is_a_warning_only_if_another_placement_would_help() {
    let mut product = Product::healthy();
    let mut place = |zones: [&str; 3]| {
        let zones = ["a", "b", "c"].into_iter().zip(zones);
        product.stats.placement.zones = zones.map(|it| (it.0.into(), it.1.into())).collect();
        product.codes()
    };
    assert_eq!(place(["x", "y", "z"]), "");
    assert_eq!(place(["x", "y", "y"]), "info shared-zone");
    assert!(place(["x", "x", "y"]).contains("warning shared-zone"));
}

#[test]
fn no_advice_deletes_a_replaced_copy_while_its_group_is_down() {
    let mut product = Product::healthy();
    product.stats.spares.push(codis_core::api::SpareStatus {
        addr: "d:6379".to_owned(),
        state: codis_core::api::SpareState::Returned,
        group: 1,
        ..Default::default()
    });
    let deletes = |it: &Finding| it.last_resort.contains("spare add");
    assert!(product.verdict().findings.iter().any(deletes));
    product.kill(MASTER);
    assert!(!product.verdict().findings.iter().any(deletes));
}
