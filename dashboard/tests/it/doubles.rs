//! Peers that hang, lie or repeat themselves, which the real ones do not on demand.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Json;
use axum::Router;
use axum::routing::{get, put};
use codis_core::api::Slot;
use codis_core::epoch::Epoch;
use codis_core::model::Proxy;
use codis_core::records::TERM_HEADER;
use codis_core::resp::Value;
use codis_core::topology::{self, Topology};
use codis_runtime::http::{self, ok};
use codis_runtime::shutdown::Shutdown;

use codis_bed::fake::{Fake, bulk};
use codis_bed::product::PRODUCT;

/// A proxy that accepts slots, and hangs on request.
#[derive(Clone)]
pub(crate) struct ProxyDouble {
    pub addr: String,
    pub token: String,
    hangs: Arc<AtomicBool>,
    online: Arc<AtomicBool>,
    slots: Arc<Mutex<BTreeMap<u16, Slot>>>,
    /// The term of each call, and whether it was a change.
    terms: Arc<Mutex<Vec<(u64, bool)>>>,
}

impl ProxyDouble {
    pub(crate) async fn start(token: &str) -> Self {
        let listener = http::bind("127.0.0.1:0").await.unwrap();
        let double = Self {
            addr: listener.local_addr().unwrap().to_string(),
            token: token.to_owned(),
            hangs: Arc::default(),
            online: Arc::default(),
            slots: Arc::default(),
            terms: Arc::default(),
        };
        tokio::spawn(http::serve(listener, double.routes(), Shutdown::new()));
        double
    }

    /// Makes every call hang, as a stopped process does, or ends that.
    pub(crate) fn hang(&self, hangs: bool) {
        self.hangs.store(hangs, Ordering::SeqCst);
    }

    /// Forgets everything, as a restart does.
    pub(crate) fn forget(&self) {
        self.slots.lock().unwrap().clear();
        self.online.store(false, Ordering::SeqCst);
    }

    /// The term of each call so far in order, and whether it was a change; 0 if it had none.
    pub(crate) fn terms(&self) -> Vec<(u64, bool)> {
        self.terms.lock().unwrap().clone()
    }

    /// Whether a dashboard started it.
    pub(crate) fn started(&self) -> bool {
        self.online.load(Ordering::SeqCst)
    }

    pub(crate) fn slot(&self, id: u16) -> Option<Slot> {
        self.slots.lock().unwrap().get(&id).cloned()
    }

    fn routes(&self) -> Router {
        let (model, looked, filled) = (self.clone(), self.clone(), self.clone());
        let (polled, started) = (self.clone(), self.clone());
        let hangs = self.clone();
        Router::new()
            .route(
                "/api/proxy/model",
                get(async move || http::json(&model.model())),
            )
            .route("/api/proxy/xping/{xauth}", get(async || ok()))
            .route(
                "/api/proxy/stats/{xauth}/{flags}",
                get(async move || http::json(&serde_json::json!({ "online": polled.started() }))),
            )
            .route(
                "/api/proxy/slots/{xauth}",
                get(async move || {
                    let slots = looked.slots.lock().unwrap();
                    http::json(&slots.values().cloned().collect::<Vec<_>>())
                }),
            )
            .route(
                "/api/proxy/fillslots/{xauth}",
                put(async move |Json(slots): Json<Vec<Slot>>| {
                    filled
                        .slots
                        .lock()
                        .unwrap()
                        .extend(slots.into_iter().map(|slot| (slot.id, slot)));
                    ok()
                }),
            )
            .route(
                "/api/proxy/start/{xauth}",
                put(async move || {
                    started.online.store(true, Ordering::SeqCst);
                    ok()
                }),
            )
            .route("/api/proxy/shutdown/{xauth}", put(async || ok()))
            .route("/api/proxy/sentinels/{xauth}", put(async || ok()))
            .layer(axum::middleware::from_fn(
                move |request: axum::extract::Request, next: axum::middleware::Next| {
                    let hangs = hangs.clone();
                    async move {
                        let term = request.headers().get(TERM_HEADER);
                        let term = term.and_then(|term| term.to_str().ok()?.parse().ok());
                        let is_change = request.method() == axum::http::Method::PUT;
                        let call = (term.unwrap_or(0), is_change);
                        hangs.terms.lock().unwrap().push(call);
                        while hangs.hangs.load(Ordering::SeqCst) {
                            tokio::time::sleep(Duration::from_millis(10)).await;
                        }
                        next.run(request).await
                    }
                },
            ))
    }

    fn model(&self) -> Proxy {
        Proxy {
            token: self.token.clone(),
            admin_addr: self.addr.clone(),
            product_name: PRODUCT.to_owned(),
            start_time: "now".to_owned(),
            ..Proxy::default()
        }
    }
}

/// A sentinel that reports the test's topology: in `SENTINEL TOPOLOGY`, and at once on `+topology`.
pub(crate) struct SentinelDouble {
    pub addr: String,
    server: Fake,
    record: Arc<Mutex<Option<String>>>,
}

impl SentinelDouble {
    pub(crate) fn start() -> Self {
        let record = Arc::<Mutex<Option<String>>>::default();
        let shared = record.clone();
        let server = Fake::start(move |words, client| match words {
            ["SUBSCRIBE", channels @ ..] => client.subscribe(channels),
            ["SENTINEL", what, ..] if what.eq_ignore_ascii_case("TOPOLOGY") => {
                let record = shared.lock().unwrap().as_deref().map(bulk);
                client.reply(&Value::array(record));
            }
            ["SENTINEL", what] if what.eq_ignore_ascii_case("MASTERS") => client.send("*0\r\n"),
            ["INFO", ..] => client.reply(&bulk("redis_mode:sentinel\r\n")),
            _ => client.reply(&Value::ok()),
        });
        Self {
            addr: server.addr.clone(),
            server,
            record,
        }
    }

    /// Reports that `master` leads `group` at `epoch`.
    pub(crate) fn say(&self, group: u32, epoch: u64, master: &str) {
        let record = Topology {
            in_sync: None,
            member_has_acks: false,
            roster: Default::default(),
            master_ip: None,
            name: format!("{PRODUCT}-{group}"),
            epoch: Epoch(epoch),
            master: master.parse().unwrap(),
            run_id: String::new(),
            flags: vec!["master".to_owned()],
            replicas: Vec::new(),
            failover_state: "none".to_owned(),
            fence_epoch: Epoch::ZERO,
            sentinel: "double".to_owned(),
            refused: Vec::new(),
            blocked: Vec::new(),
            voters: None,
            unmonitored: Vec::new(),
        };
        let record = serde_json::to_string(&record).unwrap();
        *self.record.lock().unwrap() = Some(record.clone());
        self.server.publish(topology::CHANNEL, &record);
    }
}
