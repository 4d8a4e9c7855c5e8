//! An imitation of the admin API of a Codis 3.2 proxy.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::routing::{get, put};
use axum::{Json, Router};
use codis_core::api::Slot;
use codis_core::model::Proxy;
use codis_core::records::TERM_HEADER;
use codis_runtime::http::{self, ok};
use codis_runtime::shutdown::Shutdown;

use crate::product::{Dashboard, PRODUCT, until};

/// A proxy that accepts slots, and hangs on request.
#[derive(Clone)]
pub struct ProxyDouble {
    pub addr: String,
    pub token: String,
    hangs: Arc<AtomicBool>,
    online: Arc<AtomicBool>,
    slots: Arc<Mutex<BTreeMap<u16, Slot>>>,
    /// The term of each call, and whether it was a change.
    terms: Arc<Mutex<Vec<(u64, bool)>>>,
}

impl ProxyDouble {
    pub async fn start(token: &str) -> Self {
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

    /// Starts one, and returns when the dashboard has polled it.
    pub async fn join(board: &Dashboard) -> Self {
        let double = Self::start("codis-3.2").await;
        board.put(&format!("proxy/create/X/{}", double.addr)).await;
        until("the dashboard has polled it", async || {
            let polls = board.stats().await.proxy.stats;
            polls
                .get(&double.token)
                .is_some_and(|it| it.stats.is_some())
        })
        .await;
        double
    }

    /// Makes every call hang, as a stopped process does, or ends that.
    pub fn hang(&self, hangs: bool) {
        self.hangs.store(hangs, Ordering::SeqCst);
    }

    /// Forgets everything, as a restart does.
    pub fn forget(&self) {
        self.slots.lock().unwrap().clear();
        self.online.store(false, Ordering::SeqCst);
    }

    /// The term of each call so far in order, and whether it was a change; 0 if it had none.
    pub fn terms(&self) -> Vec<(u64, bool)> {
        self.terms.lock().unwrap().clone()
    }

    /// Whether a dashboard started it.
    pub fn started(&self) -> bool {
        self.online.load(Ordering::SeqCst)
    }

    pub fn slot(&self, id: u16) -> Option<Slot> {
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
