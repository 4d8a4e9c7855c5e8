//! A standby dashboard. It forwards calls to the leader, and keeps a copy of the records for when
//! no leader answers.

mod offer;
mod outage;
mod probes;
mod proof;
mod unpolled;

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method};
use axum::response::{IntoResponse as _, Response};
use codis_core::api::{Finding, Overview, Status};
use codis_core::model::Topom;
use codis_core::records::Term;
use codis_findings as findings;
use codis_runtime::build;
use codis_runtime::http::forward::{ForwardError, Forwarder, Hop};
use codis_runtime::http::{self, json};
use codis_runtime::probes::Prober;
use codis_topom::Cluster;
use codis_topom::proxies::form;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::base::config::Settings;
use crate::base::counters::{Forwarded, Forwards};
use crate::base::failure::{Failure, Kind, with_warnings};
use crate::base::store::Store;
use crate::term::polls::unixtime;
use offer::Offer;
use proof::Proof;

pub(crate) use offer::OFFER_HEADER;

/// The route at which each dashboard reports the leader.
pub(crate) const LEADER_PATH: &str = "/topom/leader";
/// Says that a dashboard passed the call on, so that the next one does not.
pub(crate) const FORWARDED: HeaderName = HeaderName::from_static("x-codis-forwarded");
/// The admin address of a standby that asks who leads.
pub(crate) const STANDBY_HEADER: &str = "x-codis-standby";
/// The age, in seconds, of an answer from a standby's own records.
pub(crate) const STALE: HeaderName = HeaderName::from_static(http::STALE);

/// How long a connection to the leader may take to open.
const DIAL_MAX: Duration = Duration::from_millis(500);
/// How long the leader may take to answer a call that the standby can answer itself.
const READ_MAX: Duration = Duration::from_millis(500);
/// How long it may take for the rest of that answer.
const READ_BODY_MAX: Duration = Duration::from_secs(2);
/// How long the leader may take for any other call: longer than any call needs.
const CALL_MAX: Duration = Duration::from_secs(120);
/// How often the records are read.
const READ_EVERY: Duration = Duration::from_secs(5);
/// The largest forwarded response that is buffered.
const BODY_BYTES_MAX: usize = codis_runtime::http::RESPONSE_BYTES_MAX;

/// What a dashboard knows about who leads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Who {
    /// Whether this one does.
    pub leading: bool,
    /// The address of the one that does, as far as is known.
    pub leader: Option<String>,
    /// The term, of the one that leads.
    pub term: Option<Term>,
    /// How long the lease lasts unless it is renewed, of the one that leads.
    pub lease_left_ms: Option<u64>,
    /// The age of the records from which a standby answers when no leader does.
    pub records_age_ms: Option<u64>,
}

/// Who leads, and since when that is so.
#[derive(Clone, Debug)]
struct Known {
    leader: Option<String>,
    since: Instant,
}

#[derive(Clone, Debug)]
struct Records {
    cluster: Arc<Cluster>,
    read: Instant,
}

/// What a dashboard needs while it does not lead.
#[derive(Debug)]
pub(crate) struct Standby {
    settings: Settings,
    model: Topom,
    store: Store,
    forwarder: Forwarder,
    forwards: Forwards,
    known: watch::Sender<Known>,
    proof: Proof,
    offer: Offer,
    prober: Prober,
    records: Mutex<Option<Records>>,
    has_read_failed: AtomicBool,
    /// The error of the last attempt to lead, if the coordinator had no space for it.
    no_space: watch::Sender<Option<String>>,
    outage: watch::Sender<Option<findings::CoordinatorOutage>>,
}

impl Standby {
    /// A standby that knows nothing yet.
    pub(crate) fn new(settings: Settings, model: Topom, store: Store, forwards: Forwards) -> Self {
        let known = Known {
            leader: None,
            since: Instant::now(),
        };
        let proof = Proof::new(&settings.admin_auth, &model.admin_addr);
        Self {
            settings,
            model,
            store,
            no_space: watch::Sender::new(None),
            outage: watch::Sender::new(None),
            forwarder: Forwarder::new(DIAL_MAX),
            forwards,
            known: watch::Sender::new(known),
            proof,
            offer: Offer::default(),
            prober: Prober::default(),
            records: Mutex::new(None),
            has_read_failed: AtomicBool::new(false),
        }
    }

    /// Sets the leader's address, if there is a leader. A record with this dashboard's own address
    /// was left behind by an earlier process.
    pub(crate) fn set_leader(&self, leader: Option<String>) {
        let leader = leader.filter(|addr| *addr != self.model.admin_addr);
        self.known.send_if_modified(|known| {
            let changed = known.leader != leader;
            if changed {
                let since = Instant::now();
                *known = Known { leader, since };
                self.offer.withdraw();
            }
            changed
        });
    }

    /// Records that this dashboard leads. That ends the calls which wait for the former leader.
    pub(crate) fn note_own_term(&self) {
        let (leader, since) = (Some(self.model.admin_addr.clone()), Instant::now());
        self.known.send_replace(Known { leader, since });
    }

    /// Records why the coordinator has refused an attempt to lead, or that it has not.
    pub(crate) fn set_store_error(&self, error: Option<&str>) {
        let is_full = |it: &&str| it.contains("No space") || it.contains("space exceeded");
        self.no_space
            .send_replace(error.filter(is_full).map(str::to_owned));
    }

    /// Returns true if the last attempt to lead has failed because the coordinator is full.
    pub(crate) fn lacks_space(&self) -> bool {
        self.no_space.borrow().is_some()
    }

    /// Replaces the records from which it answers while no leader does.
    pub(crate) fn set_records(&self, cluster: Arc<Cluster>) {
        let read = Instant::now();
        *self.lock() = Some(Records { cluster, read });
    }

    /// Reloads the records periodically while another dashboard leads.
    pub(crate) async fn keep_reading(&self, mut leads: watch::Receiver<bool>) {
        loop {
            if leads.wait_for(|leads| !leads).await.is_err() {
                return;
            }
            let read = tokio::time::timeout(READ_EVERY, self.store.load()).await;
            (self.has_read_failed).store(!matches!(read, Ok(Ok(_))), Relaxed);
            match read {
                Ok(Ok(records)) => self.set_records(Arc::new(Cluster::load(records))),
                Ok(Err(error)) => tracing::debug!(cause = error.cause, "{error}"),
                Err(_) => tracing::debug!("records not read in time"),
            }
            match self.has_read_failed.load(Relaxed) {
                true => self.offer.withdraw(),
                false => self.check_fitness().await,
            }
            tokio::time::sleep(READ_EVERY).await;
        }
    }

    /// Checks periodically that the leader still leads, while this dashboard does not.
    pub(crate) async fn keep_asking(&self, mut leads: watch::Receiver<bool>) {
        let mut known = self.known.subscribe();
        loop {
            if leads.wait_for(|leads| !leads).await.is_err() {
                return;
            }
            let leader = known.borrow_and_update().leader.clone();
            if let Some(leader) = leader {
                let failures = self.prober.failures();
                self.proof
                    .ask(&leader, &failures, self.offer.stands())
                    .await;
            }
            // Another leader is asked at once.
            let _ = tokio::time::timeout(proof::ASK_EVERY, known.changed()).await;
        }
    }

    /// Returns true if a forwarded call would reach a leader.
    ///
    /// # Errors
    /// Why not.
    pub(crate) fn readiness(&self) -> Result<(), String> {
        match &self.known.borrow().leader {
            Some(leader) => self.proof.check(leader),
            None => Err(self.nobody()),
        }
    }

    /// Who leads.
    pub(crate) fn who(&self) -> Who {
        let age = self.lock().as_ref().map(|records| millis(records.read));
        Who {
            leading: false,
            leader: self.known.borrow().leader.clone(),
            records_age_ms: age,
            ..Who::default()
        }
    }

    /// Answers a call: by the leader, or from the own records.
    pub(crate) async fn answer(&self, request: Request) -> Response {
        let leader = self.known.borrow().leader.clone();
        let Some(leader) = leader else {
            let own = self.own(request.method(), request.uri().path());
            return own.unwrap_or_else(|| Kind::NoLeader.failure(self.nobody()).into_response());
        };
        if request.headers().contains_key(FORWARDED) {
            let text = format!(
                "topom is not online: another dashboard forwarded the call here, but the leader is \
                 {leader}; try again"
            );
            return Kind::NoLeader.failure(text).into_response();
        }
        let (method, path) = (request.method().clone(), request.uri().path().to_owned());
        let begun = Instant::now();
        let (response, outcome) = if view(&method, &path).is_some() {
            match tokio::time::timeout(READ_BODY_MAX, self.read(&leader, request)).await {
                Ok(Some(response)) => (response, Forwarded::Answered),
                Ok(None) | Err(_) => match self.own(&method, &path) {
                    Some(own) => (own, Forwarded::OwnRecords),
                    None => (self.explain(&silent(&leader)), Forwarded::Unknown),
                },
            }
        } else {
            self.pass_on(&leader, request).await
        };
        self.forwards.count(outcome, begun.elapsed());
        response
    }

    /// Asks the leader for what this one could answer too; nothing when it does not answer soon.
    async fn read(&self, leader: &str, request: Request) -> Option<Response> {
        let hop = hop();
        let asked = self.forwarder.forward(leader, request, &hop);
        let answered = tokio::time::timeout(READ_MAX, asked).await.ok()?.ok()?;
        // The other side does not lead either: its answer is no better than the own one.
        if answered.status().as_u16() == codis_core::api::STATUS_ERROR {
            return None;
        }
        let (head, body) = answered.into_parts();
        let body = axum::body::to_bytes(body, BODY_BYTES_MAX).await.ok()?;
        Some(Response::from_parts(head, Body::from(body)))
    }

    /// Has the leader carry a call out. It ends early when another one leads meanwhile.
    async fn pass_on(&self, leader: &str, request: Request) -> (Response, Forwarded) {
        let mut known = self.known.subscribe();
        let moved = known.wait_for(|known| known.leader.as_deref() != Some(leader));
        let hop = hop();
        let answered = tokio::select! {
            answered = self.forwarder.forward(leader, request, &hop) => answered,
            _ = moved => {
                let text = format!(
                    "the dashboard at {leader} lost the leadership before it answered: the call \
                     may or may not have been carried out; check before you repeat it"
                );
                return (Kind::Deposed.failure(text).into_response(), Forwarded::Unknown);
            }
            () = tokio::time::sleep(CALL_MAX) => {
                let text = format!(
                    "the leader at {leader} did not answer within {} s: the call may or may not \
                     have been carried out; check before you repeat it",
                    CALL_MAX.as_secs()
                );
                return (Kind::Unanswered.failure(text).into_response(), Forwarded::Unknown);
            }
        };
        match answered {
            Ok(response) => (response, Forwarded::Answered),
            Err(error) => {
                let outcome = if error.is_unsent() {
                    Forwarded::NotSent
                } else {
                    Forwarded::Unknown
                };
                (self.explain(&unreached(&error, leader)), outcome)
            }
        }
    }

    /// An answer from the own records, if it is one of those that they can give.
    fn own(&self, method: &Method, path: &str) -> Option<Response> {
        let (view, xauth) = view(method, path)?;
        let known = codis_core::xauth::dashboard(&self.model.product_name);
        if xauth.is_some_and(|xauth| xauth != known) {
            return Some(Failure::wrong_xauth().into_response());
        }
        let records = self.lock().clone()?;
        let cluster = &records.cluster;
        let mut response = match view {
            View::Overview => json(&self.overview(cluster)),
            View::Stats => json(&self.overview(cluster).stats),
            View::Status => json(&Status::of(self.overview(cluster), unixtime())),
            View::Slots => {
                let method = self.settings.migration_method.forward_method();
                json(&form::all(cluster, method, None))
            }
        };
        let age = records.read.elapsed().as_secs();
        response.headers_mut().insert(STALE, HeaderValue::from(age));
        let text = format!("no leader answers; these records were read {age} s ago");
        let warnings = [text].into_iter().chain(self.outage()).collect();
        Some(with_warnings(response, warnings))
    }

    fn overview(&self, cluster: &Cluster) -> Overview {
        // A leader that does not answer is still on record, and has been for a long time.
        let known = self.known.borrow();
        let vacant = known.leader.is_none().then(|| known.since.elapsed());
        let since = unixtime().saturating_sub_unsigned(vacant.unwrap_or_default().as_secs());
        let unread = self.lock().as_ref().map(|records| records.read.elapsed());
        let is_lost = |age: &Duration| self.has_read_failed.load(Relaxed) && *age >= READ_EVERY;
        let finding = match (&*self.no_space.borrow(), unread.filter(is_lost)) {
            (Some(error), _) => findings::full_coordinator(since, error),
            (None, Some(age)) => Finding {
                detail: self.outage().unwrap_or_default(),
                ..findings::no_coordinator(unixtime().saturating_sub_unsigned(age.as_secs()))
            },
            (None, None) => match &known.leader {
                Some(leader) => findings::silent_leader(since, leader),
                None => findings::no_leader(since),
            },
        };
        Overview {
            version: build::version(),
            compile: build::compile(),
            config: self.settings.shown(),
            model: self.model.clone(),
            stats: unpolled::stats(cluster, finding),
        }
    }

    /// The records as they were read last.
    pub(crate) fn cluster(&self) -> Option<Arc<Cluster>> {
        self.lock().as_ref().map(|records| records.cluster.clone())
    }

    fn nobody(&self) -> String {
        let since = self.known.borrow().since.elapsed().as_secs();
        self.with_outage(format!("topom is not online, no leader since {since} s"))
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Option<Records>> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What can be answered from records alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum View {
    Overview,
    Stats,
    Status,
    Slots,
}

/// The view that a call asks for, and the secret in it where there is one.
fn view<'a>(method: &Method, path: &'a str) -> Option<(View, Option<&'a str>)> {
    if *method != Method::GET {
        return None;
    }
    match path {
        "/topom" => return Some((View::Overview, None)),
        "/topom/stats" => return Some((View::Stats, None)),
        "/topom/status" => return Some((View::Status, None)),
        "/topom/slots" => return Some((View::Slots, None)),
        _ => {}
    }
    let (call, xauth) = path.strip_prefix("/api/topom/")?.split_once('/')?;
    match call {
        "stats" => Some((View::Stats, Some(xauth))),
        "slots" if !xauth.contains('/') => Some((View::Slots, Some(xauth))),
        _ => None,
    }
}

fn hop() -> Hop {
    let mut headers = HeaderMap::new();
    headers.insert(FORWARDED, HeaderValue::from_static("1"));
    Hop {
        headers,
        ..Hop::default()
    }
}

fn silent(leader: &str) -> Failure {
    Failure::new(format!(
        "topom is not online: the leader at {leader} does not answer, and this standby cannot read \
         the records; a standby takes over when the leader's lease expires"
    ))
}

fn unreached(error: &ForwardError, leader: &str) -> Failure {
    if error.is_unsent() {
        return Kind::NoLeader.failure(format!(
            "topom is not online: cannot reach the leader at {leader} ({error}), nothing was \
             changed; try again when its lease has expired and a standby has taken over"
        ));
    }
    Kind::Unanswered.failure(format!(
        "lost the connection to the leader at {leader} before it answered ({error}): the call may \
         or may not have been carried out; check before you repeat it"
    ))
}

fn millis(since: Instant) -> u64 {
    u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_reads_of_records_are_answered_without_a_leader() {
        let asked = |path| view(&Method::GET, path);
        assert_eq!(asked("/topom"), Some((View::Overview, None)));
        assert_eq!(asked("/api/topom/slots/x"), Some((View::Slots, Some("x"))));
        assert_eq!(asked("/api/topom/stats/x"), Some((View::Stats, Some("x"))));
        for other in [
            "/api/topom/slots/assign/x",
            "/api/topom/group/info/a",
            "/api/topom/slots",
            "/topom/model",
        ] {
            assert_eq!(asked(other), None, "{other}");
        }
        assert_eq!(view(&Method::PUT, "/topom"), None);
    }
}
