//! Every route of the dashboard, called while peers hang.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use codis_core::xauth;

use super::PEER_TIMEOUT;
use super::world::HungPeers;
use crate::bad_input::{Route, routes};
use codis_bed::product::{Answer, PRODUCT, call};
use codis_bed::proxy_double::ProxyDouble;

/// The time limit of slow calls: an election, a plan, a shutdown.
const MUCH_MAX: Duration = Duration::from_secs(10);

/// How a call may end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// It succeeds.
    Well,
    /// It succeeds, or names the hung proxy while that proxy may still be serving.
    Settled,
    /// It concerns a hung process, and reports that.
    Refused,
    /// It is refused for any reason.
    Fails,
}

/// Calls to one dashboard.
pub(super) struct Calls<'a> {
    world: &'a HungPeers,
    routes: Vec<Route>,
    called: BTreeSet<(&'static str, String)>,
    limit: Duration,
    proxy_blocks: bool,
}

impl<'a> Calls<'a> {
    pub(super) fn new(world: &'a HungPeers) -> Self {
        Self {
            world,
            routes: routes(),
            called: BTreeSet::new(),
            limit: PEER_TIMEOUT,
            proxy_blocks: true,
        }
    }

    /// Makes all calls, in an order in which they can be repeated. Those that wait for the proxies
    /// may name the hung one.
    pub(super) async fn all_may_fail_for_the_proxy(&mut self) {
        self.proxy_blocks = true;
        self.all().await;
    }

    /// All calls; nothing waits for the proxy that hangs.
    pub(super) async fn all_succeed(&mut self) {
        self.proxy_blocks = false;
        self.all().await;
    }

    async fn all(&mut self) {
        self.limit = PEER_TIMEOUT;
        self.pages().await;
        self.placement().await;
        self.description().await;
        self.zones().await;
        self.groups().await;
        self.proxies().await;
        self.slots().await;
        self.sentinels().await;
        self.queries().await;
        self.put("reload/X", "", End::Well).await;
        self.put("loglevel/X/info", "", End::Well).await;
    }

    async fn pages(&mut self) {
        for page in ["/topom", "/topom/model", "/topom/stats", "/topom/slots"] {
            self.get(page, End::Well).await;
        }
        for page in ["/topom/slots/ranges", "/topom/leader", "/api/topom/model"] {
            self.get(page, End::Well).await;
        }
        for page in ["/topom/failovers", "/topom/status", "/topom/series"] {
            self.get(page, End::Well).await;
        }
        for page in ["/metrics", "/live", "/ready"] {
            self.get(page, End::Well).await;
        }
        let secret = xauth::dashboard(PRODUCT);
        for what in [
            "stats/X",
            "slots/X",
            "slowlog/X",
            "xping/X",
            "audit/X",
            "audit/X/10",
        ] {
            let path = format!("/api/topom/{}", what.replace('X', &secret));
            self.get(&path, End::Well).await;
        }
        let answer = self.timed("GET", "/", "").await;
        assert_eq!(answer.status, 302);
    }

    async fn queries(&mut self) {
        let secret = xauth::dashboard(PRODUCT);
        for query in ["keys/hot", "keys/big", "clients", "monitor", "keys/find"] {
            let path = format!("/api/topom/{query}/{secret}");
            let answer = self.timed("POST", &path, r#"{"db": 0}"#).await;
            assert_eq!(answer.status, 200, "{query}: {}", answer.body);
        }
        for query in ["db/check", "slots/forecast"] {
            let path = format!("/api/topom/{query}/{secret}");
            let answer = self.timed("POST", &path, "{}").await;
            assert_eq!(answer.status, 200, "{query}: {}", answer.body);
        }
        for page in ["confirm", "server/allowed", "group/balance"] {
            self.get(&format!("/api/topom/{page}/{secret}"), End::Well)
                .await;
        }
        let changes = [
            "keys/scan/X/0",
            "keys/cancel-scan/X",
            "db/recheck/X",
            "group/balance/X",
            "server/set/X/1/hz/10",
            "server/unset/X/1/hz",
        ];
        for change in changes {
            self.put(change, "", End::Well).await;
        }
        // All processes are on one host, and the proxy that hangs may have such a client.
        for change in [
            "host/drain/X/127.0.0.1",
            "host/resume/X/127.0.0.1",
            "clients/kill/X/name/a",
        ] {
            self.put(change, "", End::Fails).await;
        }
    }

    async fn placement(&mut self) {
        let spare = &self.world.spare[0].addr;
        let changes = [
            "host/zone/X/127.0.0.1/rack-1".to_owned(),
            format!("spare/add/X/{spare}"),
            format!("spare/remove/X/{spare}"),
            "host/zone/X/127.0.0.1".to_owned(),
        ];
        for change in &changes {
            self.put(change, "", End::Well).await;
        }
    }

    async fn description(&mut self) {
        let record = r#"{"revision":{"id":"a"}}"#;
        self.put("description/X/none", record, End::Well).await;
        let path = format!("/api/topom/description/{}", xauth::dashboard(PRODUCT));
        self.get(&path, End::Well).await;
    }

    /// All processes are in one zone, so it can be no standby, and no master has to move.
    async fn zones(&mut self) {
        let plan = format!("/api/topom/zone/takeover/{}/a", xauth::dashboard(PRODUCT));
        self.put("host/zone/X/127.0.0.1/a", "", End::Well).await;
        self.get(&plan, End::Well).await;
        for (change, end) in [
            ("zone/role/X/a/preferred", End::Well),
            ("zone/role/X/a/standby", End::Fails),
            ("zone/switch/X/a", End::Well),
            ("zone/takeover/X/a", End::Well),
            ("zone/skip/X?force=1", End::Fails),
            ("zone/role/X/a/active", End::Well),
            ("host/zone/X/127.0.0.1", End::Well),
        ] {
            self.put(change, "", end).await;
        }
    }

    async fn groups(&mut self) {
        let world = self.world;
        let (replica, [spare, other]) = (
            &world.groups[0][1].addr,
            [0, 1].map(|i| &world.spare[i].addr),
        );
        let changes = [
            "group/create/X/9".to_owned(),
            format!("group/add/X/9/{spare}"),
            format!("group/add/X/9/{other}/dc"),
            format!("group/replica-groups/X/9/{spare}/1"),
            "group/replica-groups-all/X/0".to_owned(),
            format!("group/action/create/X/{replica}"),
            format!("group/action/remove/X/{replica}"),
        ];
        for change in &changes {
            self.put(change, "", End::Well).await;
        }
        for change in ["group/resync/X/1", "group/resync/X/9", "group/resync-all/X"] {
            self.put(change, "", End::Settled).await;
        }
        let changes = [
            format!("group/del/X/9/{other}"),
            format!("group/del/X/9/{spare}"),
            "group/remove/X/9".to_owned(),
        ];
        for change in &changes {
            self.put(change, "", End::Well).await;
        }
        self.get(&format!("/api/topom/group/info/{replica}"), End::Well)
            .await;
    }

    async fn proxies(&mut self) {
        let (token, addr) = (&self.world.good_token, &self.world.proxies[0].admin);
        let third = ProxyDouble::start("third").await;
        let changes = [
            format!("proxy/online/X/{addr}"),
            format!("proxy/reinit/X/{token}"),
            format!("proxy/create/X/{}", third.addr),
            "proxy/remove/X/third/0".to_owned(),
        ];
        for change in &changes {
            self.put(change, "", End::Well).await;
        }
    }

    async fn slots(&mut self) {
        let slots = |group: u32| format!("[{{\"id\": 5, \"group_id\": {group}}}]");
        self.put("slots/assign/X", &slots(2), End::Settled).await;
        self.put("slots/assign/X/offline", &slots(0), End::Settled)
            .await;
        self.put("slots/assign/X", &slots(1), End::Settled).await;
        let changes = [
            "slots/action/disabled/X/1",
            "slots/action/interval/X/0",
            "slots/action/accept/X/compaction-rules/1",
            "slots/action/create/X/310/5",
            "slots/action/create-some/X/4/5/1",
            "slots/action/create-range/X/320/321/5",
            "slots/action/remove/X/310",
            "slots/action/remove/X/300",
            "slots/action/cancel/X/320",
            "slots/action/cancel-range/X/320/321",
            "slots/action/disabled/X/0",
            "write-ack/X/file",
            "db/unpin/X/1",
        ];
        for change in changes {
            self.put(change, "", End::Well).await;
        }
        // The server that hangs may have keys in the database.
        self.put("db/pin/X/1", "", End::Refused).await;
        for by in ["slots", "memory"] {
            let path = format!("slots/rebalance/X/0?by={by}");
            let answer = self.timed("PUT", &path, "").await;
            assert_eq!(answer.status, 200, "{path}: {}", answer.body);
        }
        // The keys of the server that hangs are not known.
        self.put("slots/rebalance/X/0?by=keys", "", End::Refused)
            .await;
        self.put("slots/action/discard/X/320/321/5", "", End::Well)
            .await;
    }

    async fn sentinels(&mut self) {
        let [Some(well), _] = [0, 1].map(|i| self.world.sentinels.get(i)) else {
            return;
        };
        let info = format!("/api/topom/sentinels/info/{}", well.addr);
        self.get(&info, End::Well).await;
        self.get(&format!("{info}/monitored"), End::Well).await;
        // This call contacts every sentinel, including the hung one, and reports that in time.
        self.put("sentinels/resync-all/X", "", End::Refused).await;
    }

    /// A promotion through the sentinels, of which one hangs.
    pub(super) async fn promotion_through_sentinels(&mut self) {
        self.limit = MUCH_MAX;
        self.world.sentinels_are_ready(2).await;
        let candidate = self.world.board.order(2).await.remove(1);
        let path = format!("group/promote/X/2/{candidate}");
        self.put(&path, "", End::Settled).await;
        assert_eq!(self.world.board.order(2).await[0], candidate);
    }

    /// Makes the final calls. A sentinel that was added and removed still counts towards the
    /// others' majority for a while, so no promotion follows.
    pub(super) async fn last(&mut self) {
        self.limit = MUCH_MAX;
        let id = self.world.board.finding("proxy-down").await.id;
        for call in ["findings/ack", "findings/unack"] {
            self.put(&format!("{call}/X/{id}"), "", End::Well).await;
        }
        // The sentinel that hangs does not confirm them.
        for call in ["group/pause/X/1/60", "group/resume/X/1"] {
            self.put(call, "", End::Refused).await;
        }
        for call in ["records/recover/X", "records/keep/X"] {
            self.put(call, "{}", End::Well).await;
        }
        let (token, proxy) = (xauth::dashboard(PRODUCT), &self.world.proxies[0].admin);
        let path = format!("/api/topom/records/witness/{token}/{proxy}");
        let answer = self.timed("POST", &path, "").await;
        self.check(&path, &answer, End::Well);
        // The only server of a group hangs.
        for (call, end) in [("cut", End::Fails), ("cuts", End::Well)] {
            let path = format!("/api/topom/backup/{call}/{token}");
            let answer = self.timed("POST", &path, "{}").await;
            self.check(&path, &answer, end);
        }
        self.put("backup/saved/X", r#"{"target": "/a"}"#, End::Well)
            .await;
        self.put("backup/restore/X/began", "null", End::Well).await;
        self.put("backup/forget/X/none", "", End::Fails).await;
        let more = &self.world.more.addr;
        for change in [
            &format!("sentinels/add/X/{more}"),
            &format!("sentinels/del/X/{more}/0"),
            "slots/action/disabled/X/1",
            "slots/rebalance/X/1",
            "shutdown/X",
        ] {
            self.put(change, "", End::Well).await;
        }
    }

    /// A route that is new must be timed, too.
    pub(super) fn assert_that_no_route_is_missing(&self) {
        let is_called = |route: &&Route| {
            let matches = |(method, path): &(&str, String)| {
                *method == route.method && is_path_of(path, &route.path)
            };
            self.called.iter().any(matches)
        };
        let missing: Vec<&Route> = self
            .routes
            .iter()
            .filter(|route| !is_called(route))
            .collect();
        assert!(missing.is_empty(), "call these here as well: {missing:?}");
    }

    async fn get(&mut self, path: &str, end: End) {
        let answer = self.timed("GET", path, "").await;
        self.check(path, &answer, end);
    }

    async fn put(&mut self, path: &str, body: &str, end: End) {
        let answer = self.timed("PUT", path, body).await;
        self.check(path, &answer, end);
    }

    fn check(&self, path: &str, answer: &Answer, end: End) {
        let named = format!("proxy-[{}] resync slots failed", self.world.bad_token);
        let is_right = match end {
            End::Well => answer.status == 200,
            End::Settled if self.proxy_blocks => {
                answer.status == 200 || answer.body.contains(&named)
            }
            End::Settled => answer.status == 200,
            End::Fails => answer.status == 800,
            End::Refused => {
                let hung = self.world.hung();
                answer.status == 800 && hung.iter().any(|name| answer.body.contains(name))
            }
        };
        let (status, body, hung) = (answer.status, &answer.body, self.world.hung());
        assert!(is_right, "{path}: {status} {body}, while {hung:?} hang");
    }

    async fn timed(&mut self, method: &'static str, path: &str, body: &str) -> Answer {
        let board = &self.world.board;
        let begun = Instant::now();
        let answer = match method {
            "GET" | "POST" => call(&board.addr, method, path, body).await.unwrap(),
            _ => board.try_put(path, body).await,
        };
        let took = begun.elapsed();
        assert!(took < self.limit, "{path}: {took:?}");
        let path = path.split('?').next().unwrap();
        let whole = if method == "PUT" {
            format!("/api/topom/{path}")
        } else {
            path.to_owned()
        };
        self.called.insert((method, whole));
        answer
    }
}

/// Whether a path is one of a route, whose parameters are in braces.
fn is_path_of(path: &str, route: &str) -> bool {
    let (mut path, mut route) = (path.split('/'), route.split('/'));
    loop {
        match (path.next(), route.next()) {
            (None, None) => return true,
            (Some(_), Some(name)) if name.starts_with('{') => {}
            (Some(segment), Some(name)) if segment == name => {}
            (Some(_) | None, Some(_) | None) => return false,
        }
    }
}
