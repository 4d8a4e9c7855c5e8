//! The dashboard and proxy APIs as a harness uses them.
//!
//! Any dashboard answers for the one that leads, so calls go to the first that is able to.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::api::{Overview, ProxyStats, Slot, SlotRange, Stats};
use codis_core::audit::Origin;
use codis_core::model::SlotMapping;
use codis_core::records::Term;
use codis_core::xauth;
use codis_runtime::http::change::{Code, has_no_leader};
use codis_runtime::http::{Client, ClientError};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::layout::PRODUCT;

const CONNECT_MAX: Duration = Duration::from_secs(1);
/// A sync action or a resync of all sentinels answers within this.
const CALL_MAX: Duration = Duration::from_secs(20);
/// A dashboard says at once whether it leads, unless it hangs.
const WHO_MAX: Duration = Duration::from_secs(1);

/// Calls dashboards of one product, and proxies where only they know.
#[derive(Clone, Debug)]
pub struct Control {
    http: Client,
    dashboards: Vec<String>,
    xauth: String,
}

type Answer<T> = Result<T, ClientError>;

/// What one dashboard says about who leads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Who {
    /// Whether it does.
    pub leading: bool,
    /// The one that does, as far as it knows.
    pub leader: Option<String>,
    /// Its term, if it leads.
    pub term: Option<Term>,
}

/// An entry of the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Act {
    /// When it ended, in UTC. Later times sort last.
    pub at: String,
    /// `call` or `change`.
    pub kind: String,
    /// Who requested it.
    #[serde(flatten)]
    pub from: Origin,
    /// The route and its parameters, or the dashboard's own activity.
    pub what: String,
    /// `done`, `refused` or `failed`.
    pub outcome: String,
}

impl Control {
    /// For the dashboards at these addresses.
    pub fn new<'a>(dashboards: impl IntoIterator<Item = &'a Addr>) -> Self {
        Self {
            http: Client::new(CONNECT_MAX, CALL_MAX),
            dashboards: dashboards.into_iter().map(Addr::to_string).collect(),
            xauth: xauth::dashboard(PRODUCT),
        }
    }

    /// What the dashboard at `addr` says about who leads.
    pub async fn who(&self, addr: &Addr) -> Answer<Who> {
        let brief = self.http.with_total_timeout(WHO_MAX);
        brief.get(&addr.to_string(), "/topom/leader").await
    }

    /// Everything that the dashboard knows.
    pub async fn overview(&self) -> Answer<Overview> {
        self.get("/topom").await
    }

    /// Its figures.
    pub async fn stats(&self) -> Answer<Stats> {
        self.get("/topom/stats").await
    }

    /// The figures, through the dashboard at `addr` and no other.
    pub async fn stats_at(&self, addr: &Addr) -> Answer<Stats> {
        self.http.get(&addr.to_string(), "/topom/stats").await
    }

    /// The owners of the slots, in runs.
    pub async fn slot_ranges(&self) -> Answer<Vec<SlotRange>> {
        self.get("/topom/slots/ranges").await
    }

    /// The calls, failovers and replacements in the audit log, oldest first.
    pub async fn acts(&self) -> Answer<Vec<Act>> {
        let path = format!("/api/topom/audit/{}/1000?of=acts", self.xauth);
        self.get(&path).await
    }

    /// Whether the proxy's `/ready` answers 200.
    pub async fn proxy_is_ready(&self, admin: &Addr) -> bool {
        let brief = self.http.with_total_timeout(WHO_MAX);
        let answer: Answer<serde_json::Value> = brief.get(&admin.to_string(), "/ready").await;
        // The body is plain text, which fails to decode.
        matches!(answer, Ok(_) | Err(ClientError::Answer { .. }))
    }

    /// `create-group`.
    pub async fn create_group(&self, id: u32) -> Answer<()> {
        self.order("group/create", &id.to_string()).await
    }

    /// `group-add`.
    pub async fn add_server(&self, group: u32, server: &Addr) -> Answer<()> {
        self.order("group/add", &format!("{group}/{server}")).await
    }

    /// `promote-server`.
    pub async fn promote(&self, group: u32, server: &Addr) -> Answer<()> {
        self.order("group/promote", &format!("{group}/{server}"))
            .await
    }

    /// `sync-action --create`: the server will follow its group's master.
    pub(crate) async fn sync_server(&self, server: &Addr) -> Answer<()> {
        self.order("group/action/create", &server.to_string()).await
    }

    /// `resync-group --all`.
    pub(crate) async fn resync_groups(&self) -> Answer<()> {
        let path = format!("/api/topom/group/resync-all/{}", self.xauth);
        self.put(&path).await
    }

    /// `slots-assign`.
    pub async fn assign_slots(&self, slots: &[SlotMapping]) -> Answer<()> {
        let path = format!("/api/topom/slots/assign/{}", self.xauth);
        self.change(&path, Some(&serde_json::json!(slots))).await
    }

    /// `slot-action --create-range`.
    pub async fn move_slots(&self, slots: (u16, u16), group: u32) -> Answer<()> {
        let (first, last) = slots;
        let object = format!("{first}/{last}/{group}");
        self.order("slots/action/create-range", &object).await
    }

    /// `rebalance --confirm`.
    pub async fn rebalance(&self) -> Answer<()> {
        self.order("slots/rebalance", "1").await
    }

    /// `slot-action --create-some`.
    pub async fn move_some(&self, from: u32, to: u32, count: usize) -> Answer<()> {
        let object = format!("{from}/{to}/{count}");
        self.order("slots/action/create-some", &object).await
    }

    /// `db pin`, for a list such as `1,3-5`.
    pub async fn pin(&self, databases: &str) -> Answer<()> {
        self.order("db/pin", databases).await
    }

    /// `online-proxy`, by the proxy's admin address.
    pub async fn online_proxy(&self, admin: &Addr) -> Answer<()> {
        self.order("proxy/online", &admin.to_string()).await
    }

    /// `sentinel-add`.
    pub async fn add_sentinel(&self, sentinel: &Addr) -> Answer<()> {
        self.order("sentinels/add", &sentinel.to_string()).await
    }

    /// `sentinel-resync`.
    pub(crate) async fn resync_sentinels(&self) -> Answer<()> {
        let path = format!("/api/topom/sentinels/resync-all/{}", self.xauth);
        self.put(&path).await
    }

    /// A proxy's figures.
    pub async fn proxy_stats(&self, admin: &Addr) -> Answer<ProxyStats> {
        self.http.get(&admin.to_string(), "/proxy/stats").await
    }

    /// How a proxy routes.
    pub async fn proxy_slots(&self, admin: &Addr) -> Answer<Vec<Slot>> {
        self.http.get(&admin.to_string(), "/proxy/slots").await
    }

    /// The products that a front end lists.
    pub async fn products(&self, front_end: &Addr) -> Answer<Vec<String>> {
        self.http.get(&front_end.to_string(), "/list").await
    }

    async fn order(&self, verb: &str, object: &str) -> Answer<()> {
        let path = format!("/api/topom/{verb}/{}/{object}", self.xauth);
        self.put(&path).await
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Answer<T> {
        self.first(async |addr: &str| self.http.get(addr, path).await)
            .await
    }

    async fn put(&self, path: &str) -> Answer<()> {
        self.change(path, None).await
    }

    /// Sends a change to the first dashboard that has a leader, and waits for the proxies.
    async fn change(&self, path: &str, body: Option<&serde_json::Value>) -> Answer<()> {
        let send = async |addr: &str| {
            let change = self.http.change(addr, &self.xauth, path, body).await;
            match change.code {
                Some(Code::NoLeader) => change.answer.map(Ok),
                _ => Ok(change.answer),
            }
        };
        self.first(send).await?.map(drop)
    }

    /// Calls one dashboard after the other until one is able to answer, and returns that one's
    /// reply, or else the last error.
    async fn first<T>(&self, call: impl AsyncFn(&str) -> Answer<T>) -> Answer<T> {
        let mut answer = Err(ClientError::Url("no dashboard".to_owned()));
        for addr in &self.dashboards {
            answer = call(addr).await;
            if !answer.as_ref().is_err_and(has_no_leader) {
                break;
            }
        }
        answer
    }
}
