//! A proxy in this process, before real servers.

use std::sync::Arc;
use std::time::Duration;

use codis_bed::relay::Relay;
use codis_bed::shared::{Shared, Turn};
use codis_core::api::{ProxyStats, Slot};
use codis_core::epoch::Epoch;
use codis_core::mastership::Mastership;
use codis_core::slot::{SLOTS, SlotId};
use codis_core::units::TimeSpan;
use codis_core::xauth;
use codis_proxy::Settings;
use codis_proxy::{Options, Proxy};
use codis_runtime::http;
use codis_runtime::shutdown::Shutdown;

pub(crate) use codis_bed::plain::{Client, SOON, Server, Text, free_port, wait_for};

/// The standard products that tests share, by their number of groups. The module of such a test
/// belongs in the list `shared` of `scripts/test-plan.toml`.
pub(crate) static ONE_GROUP: Shared<1> = Shared::new();
pub(crate) static TWO_GROUPS: Shared<2> = Shared::new();
pub(crate) static THREE_GROUPS: Shared<3> = Shared::new();

/// Settings for a test: own ports, few databases, quick deadlines.
pub(crate) fn settings() -> Settings {
    Settings {
        proxy_addr: "127.0.0.1:0".to_owned(),
        admin_addr: "127.0.0.1:0".to_owned(),
        ..Settings::default()
    }
}

/// Settings for tests that act while requests are held: neither the hold nor a fill times out
/// meanwhile, even on a busy machine.
pub(crate) fn patient() -> Settings {
    Settings {
        ha_hold: TimeSpan::from_secs(15).into(),
        ..settings()
    }
}

/// Settings with the longest hold. A fill that waits for half of it fails at the test's client.
pub(crate) fn longest_hold() -> Settings {
    Settings {
        ha_hold: TimeSpan::from_secs(60).into(),
        ..settings()
    }
}

/// A proxy with two workers, and the runtime that its control side lives in.
pub(crate) struct Fixture {
    pub runtime: tokio::runtime::Runtime,
    pub http: http::Client,
    proxy: Option<Proxy>,
    settings: Settings,
    shutdown: Shutdown,
    /// The shared product at which it is registered.
    product: Option<Arc<Turn>>,
}

impl Fixture {
    pub(crate) fn start(settings: Settings) -> Self {
        Self::with_workers(settings, 2)
    }

    pub(crate) fn with_workers(settings: Settings, workers: usize) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let shutdown = Shutdown::new();
        let options = Options {
            workers,
            ..Options::default()
        };
        let started = Proxy::prepare(settings.clone(), options, shutdown.clone());
        let mut proxy = runtime.block_on(started).unwrap();
        runtime.block_on(async { proxy.serve_admin() });
        let http = http::Client::new(Duration::from_secs(1), Duration::from_secs(20));
        Self {
            runtime,
            http,
            proxy: Some(proxy),
            settings,
            shutdown,
            product: None,
        }
    }

    /// A proxy that is online with all slots spread over `servers`, server n in group n + 1.
    /// If they are the masters of a shared product, it is a proxy of that product.
    pub(crate) fn online(settings: Settings, servers: &[&Server]) -> Self {
        let Some(product) = servers[0].product() else {
            return Self::serving(settings, &spread(servers, 0));
        };
        let mut fixture = Self::start(settings);
        fixture.product = Some(product.clone());
        product.add_proxy(&fixture.admin());
        fixture
    }

    /// A proxy that is online with these slots.
    pub(crate) fn serving(settings: Settings, slots: &[Slot]) -> Self {
        let fixture = Self::start(settings);
        fixture.fill(slots).unwrap();
        fixture.put("start").unwrap();
        fixture
    }

    pub(crate) fn proxy(&self) -> &Proxy {
        self.proxy.as_ref().unwrap()
    }

    pub(crate) fn client(&self) -> Client {
        Client::connect(&self.proxy().addr.to_string())
    }

    pub(crate) fn xauth(&self) -> String {
        let token = &self.proxy().control.model.token;
        xauth::proxy(
            &self.settings.product_name,
            &self.settings.product_auth,
            token,
        )
    }

    pub(crate) fn admin(&self) -> String {
        self.proxy().admin_addr.to_string()
    }

    pub(crate) fn put(&self, what: &str) -> Result<serde_json::Value, http::ClientError> {
        let path = format!("/api/proxy/{what}/{}", self.xauth());
        self.runtime.block_on(self.http.put(&self.admin(), &path))
    }

    pub(crate) fn put_body<B: serde::Serialize>(&self, what: &str, body: &B) -> Result<(), String> {
        let path = format!("/api/proxy/{what}/{}", self.xauth());
        let admin = self.admin();
        let asked = self
            .http
            .put_json::<B, serde_json::Value>(&admin, &path, body);
        let answer = self.runtime.block_on(asked);
        answer.map(|_| ()).map_err(|error| error.to_string())
    }

    pub(crate) fn fill(&self, slots: &[Slot]) -> Result<(), String> {
        self.put_body("fillslots", &slots)
    }

    pub(crate) fn stats(&self) -> ProxyStats {
        self.runtime
            .block_on(self.http.get(&self.admin(), "/proxy/stats"))
            .unwrap()
    }

    pub(crate) fn slot_table(&self) -> Vec<Slot> {
        self.runtime
            .block_on(self.http.get(&self.admin(), "/proxy/slots"))
            .unwrap()
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        if let Some(product) = &self.product {
            product.remove_proxy(&self.proxy().control.model.token);
        }
        self.shutdown.request("end of test");
        if let Some(proxy) = self.proxy.take() {
            self.runtime.block_on(proxy.stop());
        }
    }
}

/// All slots over `servers`, slot s to server s mod n of group s mod n + 1, at an epoch.
pub(crate) fn spread(servers: &[&Server], epoch: u64) -> Vec<Slot> {
    (0..SLOTS as u16)
        .map(|id| {
            let n = usize::from(id) % servers.len();
            slot(id, n as u32 + 1, &servers[n].addr(), epoch)
        })
        .collect()
}

pub(crate) fn slot(id: u16, group: u32, addr: &str, epoch: u64) -> Slot {
    Slot {
        id,
        backend_addr: addr.to_owned(),
        backend_addr_group_id: group,
        backend_addr_epoch: Epoch(epoch),
        ..Slot::default()
    }
}

/// What sentinels say after a failover.
pub(crate) fn elected(group: u32, epoch: u64, master: &str) -> Mastership {
    Mastership {
        group,
        epoch: Epoch(epoch),
        master: master.to_owned(),
        run_id: String::new(),
        source: "test".to_owned(),
    }
}

/// The n-th key of a family whose slot goes to server `index` of `of`.
pub(crate) fn key_on(index: usize, of: usize, n: usize) -> String {
    (0..)
        .map(|i| format!("k:{i}"))
        .filter(|key| usize::from(SlotId::of_key(key.as_bytes()).get()) % of == index)
        .nth(n)
        .unwrap()
}

impl Fixture {
    /// Fills the slot of `key` with a server, as group `group`.
    pub(crate) fn route(&self, key: &str, group: u32, server: &Server, epoch: u64, locked: bool) {
        let id = SlotId::of_key(key.as_bytes()).get();
        let slot = slot(id, group, &server.addr(), epoch);
        self.fill(&[Slot { locked, ..slot }]).unwrap();
    }
}

/// Sends the lines as one pipeline, and returns the text of each reply.
pub(crate) fn pipeline(client: &mut Client, lines: &[&str]) -> Vec<String> {
    client.send_raw((lines.join("\r\n") + "\r\n").as_bytes());
    lines.iter().map(|_| client.read().text()).collect()
}

/// Starts a proxy that reaches `server` through a relay.
pub(crate) fn behind_relay(settings: Settings, server: &Server) -> (Fixture, Relay) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let relay = Relay::over(listener, &server.addr());
    let slots: Vec<_> = (0..1024).map(|id| slot(id, 1, &relay.addr, 0)).collect();
    (Fixture::serving(settings, &slots), relay)
}
