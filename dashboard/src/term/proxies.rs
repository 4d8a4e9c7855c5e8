//! The admin API of proxies.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use codis_core::api::{Certificate, Membership, ProxyStats, Slot, SlowRequest};
use codis_core::model::{Proxy, Sentinel};
use codis_core::records::{DASHBOARD_HEADER, TERM_HEADER, Term};
use codis_core::stamp::{PRODUCT_HEADER, ProductId};
use codis_core::table::{LAYOUT_HEADER, Layout};
use codis_core::write_ack::WriteAck;
use codis_core::xauth;
use codis_runtime::http::{Client, ClientError, Connection};

use crate::base::config::Settings;
use crate::base::counters::RefusedBy;
use crate::term::audit::AuditLog;
use crate::term::lease::Lease;
use crate::term::state::Audit;
use codis_runtime::peer::CONNECT_MAX;

/// How long a call to a proxy may take.
const CALL_MAX: Duration = Duration::from_secs(3);
/// How long reading its statistics may take.
const STATS_MAX: Duration = Duration::from_secs(1);

/// How long a query about its keys or clients may take.
const QUERY_MAX: Duration = Duration::from_millis(1500);
/// The start of the error of a proxy that has seen a higher term. That term ends the text.
const STALE_PREFIX: &str = "stale dashboard, term ";

/// The admin API of proxies. Each call says the term; a change is sent only within the lease.
#[derive(Clone, Debug)]
pub(crate) struct ProxyApi {
    client: Client,
    lease: Lease,
    audit: AuditLog,
    product_name: String,
    product_auth: String,
    run: u64,
}

/// Polls the statistics of one proxy.
#[derive(Debug)]
pub(crate) struct StatsLine {
    connection: Connection,
    path: String,
}

impl StatsLine {
    /// Whether it leads to this address.
    pub(crate) fn leads_to(&self, addr: &str) -> bool {
        self.connection.addr() == addr
    }

    /// Returns the statistics, without the expensive ones.
    pub(crate) async fn ask(&mut self) -> Result<ProxyStats, ClientError> {
        self.connection.get(&self.path).await
    }
}

impl ProxyApi {
    /// The API with the secrets of a product, for a leader.
    pub(crate) fn new(settings: &Settings, lease: Lease, audit: AuditLog) -> Self {
        let term = lease.term().to_string();
        let client = Client::new(CONNECT_MAX, CALL_MAX).with_password(&settings.admin_auth);
        Self {
            client: client.with_header(TERM_HEADER, &term),
            lease,
            audit,
            product_name: settings.product_name.clone(),
            product_auth: settings.product_auth.clone(),
            run: run(),
        }
    }

    /// Who the proxy at `addr` is.
    pub(crate) async fn model(&self, addr: &str) -> Result<Proxy, ClientError> {
        let path = "/api/proxy/model";
        if addr.parse::<std::net::SocketAddr>().is_ok() {
            return self.client.get(addr, path).await;
        }
        // A pooled connection may lead to the proxy that had this name's former address.
        self.client.connection(addr).get(path).await
    }

    /// Makes its calls name this dashboard.
    pub(crate) fn of_dashboard(mut self, admin_addr: &str) -> Self {
        self.client = self.client.with_header(DASHBOARD_HEADER, admin_addr);
        self
    }

    /// Like [`Self::model`], for an address that may be mistyped. The password is sent only if the
    /// peer asks for it as a proxy does.
    pub(crate) async fn meet(&self, addr: &str) -> Result<Proxy, ClientError> {
        let (stranger, path) = (Client::new(CONNECT_MAX, CALL_MAX), "/api/proxy/model");
        match stranger.connection(addr).get::<Proxy>(path).await {
            Err(error) if error.is_own_challenge() => self.model(addr).await,
            Ok(proxy) if proxy.token.is_empty() => Err(ClientError::Answer {
                reason: "it is not a proxy; check the address".to_owned(),
                url: format!("http://{addr}{path}"),
            }),
            answer => answer,
        }
    }

    /// Reads a page below `/proxy`. The proxy neither checks nor records the term of such a call.
    pub(crate) async fn open<T: serde::de::DeserializeOwned>(
        &self,
        addr: &str,
        page: &str,
    ) -> Result<T, ClientError> {
        let path = format!("/proxy/{page}");
        self.client.connection(addr).get(&path).await
    }

    /// Whether the proxy takes our secret.
    pub(crate) async fn xping(&self, addr: &str, token: &str) -> Result<(), ClientError> {
        let xauth = self.xauth(token);
        self.client
            .get::<String>(addr, &format!("/api/proxy/xping/{xauth}"))
            .await
            .map(drop)
    }

    /// Returns a connection for polling the statistics of a proxy.
    pub(crate) fn stats_line(&self, proxy: &Proxy) -> StatsLine {
        StatsLine {
            connection: self
                .client
                .with_total_timeout(STATS_MAX)
                .connection(&proxy.admin_addr),
            path: format!("/api/proxy/stats/{}/0", self.xauth(&proxy.token)),
        }
    }

    /// The slots that it holds.
    pub(crate) async fn slots(&self, proxy: &Proxy) -> Result<Vec<Slot>, ClientError> {
        let path = format!("/api/proxy/slots/{}", self.xauth(&proxy.token));
        self.client.get(&proxy.admin_addr, &path).await
    }

    /// Returns the certificate files that it uses.
    pub(crate) async fn certificates(&self, addr: &str) -> Result<Vec<Certificate>, ClientError> {
        self.client.get(addr, "/certificates").await
    }

    /// Returns its slow log.
    pub(crate) async fn slow_log(&self, proxy: &Proxy) -> Result<Vec<SlowRequest>, ClientError> {
        let path = format!("/api/proxy/slowlog/{}", self.xauth(&proxy.token));
        self.client.get(&proxy.admin_addr, &path).await
    }

    /// Sends a query about its keys or clients.
    pub(crate) async fn query<T: serde::de::DeserializeOwned>(
        &self,
        proxy: &Proxy,
        route: &str,
        body: &(impl serde::Serialize + Sync),
    ) -> Result<T, ClientError> {
        let path = format!("/api/proxy/{route}/{}", self.xauth(&proxy.token));
        let client = self.client.with_total_timeout(QUERY_MAX);
        client.query(&proxy.admin_addr, &path, body).await
    }

    /// Sends it the other proxies, and whether it is drained.
    pub(crate) async fn membership(
        &self,
        proxy: &Proxy,
        own: &Membership,
    ) -> Result<(), ClientError> {
        let path = format!("/api/proxy/membership/{}", self.xauth(&proxy.token));
        let client = self.client.with_total_timeout(STATS_MAX);
        self.change(client.put_json(&proxy.admin_addr, &path, own))
            .await
    }

    /// One word for all of them, from a proxy that knows how to say it.
    pub(crate) async fn slots_digest(&self, proxy: &Proxy) -> Result<String, ClientError> {
        let path = format!("/api/proxy/slots/digest/{}", self.xauth(&proxy.token));
        self.client.get(&proxy.admin_addr, &path).await
    }

    /// Sends slots to the proxy, with the layout that they belong to. A proxy of another product
    /// than `id` refuses them. The number identifies the newer of two fills, in case this one is
    /// delayed; proxies of Codis 3.2 ignore it.
    pub(crate) async fn fill(
        &self,
        (proxy, id): (&Proxy, Option<ProductId>),
        (fill, layout): (u64, &Layout),
        slots: &[&Slot],
    ) -> Result<(), ClientError> {
        let client = self.client.with_header(LAYOUT_HEADER, &layout.to_string());
        let client = client.with_header(PRODUCT_HEADER, &ProductId::format_optional(id));
        let (xauth, run) = (self.xauth(&proxy.token), self.run);
        let path = format!("/api/proxy/fillslots/{xauth}?run={run}&fill={fill}");
        self.change(client.put_json::<_, String>(&proxy.admin_addr, &path, slots))
            .await
    }

    /// Confirms that the proxy has the current routes after this number of stalls.
    pub(crate) async fn lift_fence(&self, proxy: &Proxy, stalls: u64) -> Result<(), ClientError> {
        let path = format!("/api/proxy/fence/{}/{stalls}", self.xauth(&proxy.token));
        let client = self.client.with_total_timeout(STATS_MAX);
        self.change(client.put::<String>(&proxy.admin_addr, &path))
            .await
    }

    /// Lets the proxy accept clients.
    pub(crate) async fn start(&self, audit: &Audit, proxy: &Proxy) -> Result<(), ClientError> {
        self.put(audit, proxy, "start").await
    }

    /// Ends it.
    pub(crate) async fn shutdown(&self, audit: &Audit, proxy: &Proxy) -> Result<(), ClientError> {
        self.put(audit, proxy, "shutdown").await
    }

    /// Sends the number of replicas that must have a write.
    pub(crate) async fn write_ack(&self, proxy: &Proxy, mode: WriteAck) -> Result<(), ClientError> {
        let (xauth, replicas) = (self.xauth(&proxy.token), mode.replicas());
        let path = format!("/api/proxy/write-ack/{xauth}/{replicas}");
        self.change(self.client.put::<String>(&proxy.admin_addr, &path))
            .await
    }

    /// Sends the sentinels of the product.
    pub(crate) async fn sentinels(
        &self,
        audit: &Audit,
        proxy: &Proxy,
        sentinel: &Sentinel,
    ) -> Result<(), ClientError> {
        let (addr, words) = (&proxy.admin_addr, sentinel.servers.join(","));
        let path = format!("/api/proxy/sentinels/{}", self.xauth(&proxy.token));
        let call = self.client.put_json::<_, String>(addr, &path, sentinel);
        let order = format!("sentinels {words}");
        let ordered = self.audit.ordered(audit, addr, order, self.change(call));
        ordered.await
    }

    async fn put(&self, audit: &Audit, proxy: &Proxy, order: &str) -> Result<(), ClientError> {
        let addr = &proxy.admin_addr;
        let path = format!("/api/proxy/{order}/{}", self.xauth(&proxy.token));
        let call = self.change(self.client.put::<String>(addr, &path));
        self.audit.ordered(audit, addr, order, call).await
    }

    /// Makes a change while the lease is valid. A proxy that has seen a higher term ends the lease.
    async fn change(
        &self,
        call: impl Future<Output = Result<String, ClientError>>,
    ) -> Result<(), ClientError> {
        let ordered = self.lease.order();
        ordered.map_err(|failure| ClientError::Withheld(failure.to_string()))?;
        call.await.map(drop).inspect_err(|it| self.note_refusal(it))
    }

    /// Ends the lease if a proxy has refused a call because it has seen a higher term.
    pub(crate) fn note_refusal(&self, error: &ClientError) {
        if let ClientError::Remote(cause) = error
            && let Some(terms) = cause.strip_prefix(STALE_PREFIX)
        {
            let seen = terms.rsplit(' ').next().and_then(|term| term.parse().ok());
            let why = format!("a proxy refused a request: {cause}");
            self.lease.refuse(RefusedBy::Proxy, why, seen.map(Term));
        }
    }

    fn xauth(&self, token: &str) -> String {
        xauth::proxy(&self.product_name, &self.product_auth, token)
    }
}

/// A number that no earlier run of a dashboard had.
fn run() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(1, |since| since.as_nanos() as u64)
}
