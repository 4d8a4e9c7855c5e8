//! Questions to the processes of a cluster that may exist already.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use codis_coordinator::{Etcd, SESSION};
use codis_core::api::Code;
use codis_core::description::StoredDescription;
use codis_runtime::tls::{Mode, Options, Role};
use futures_util::future::join_all;
use tokio::net::TcpStream;

use super::content::Content;
use super::files::{self, etcd_address};
use crate::apply::cluster::{Cluster, Host};
use crate::apply::state::State;
use crate::apply::{check_name, dashboards, observe};
use crate::changes::Changes;
use crate::command::Common;
use crate::dashboard::Dashboard;

/// How long a process may take to answer.
pub(crate) const ANSWER_MAX: Duration = Duration::from_secs(3);

/// The longest wait for a dashboard that accepts connections, but hangs.
const READ_MAX: Duration = Duration::from_secs(15);

/// What a leading dashboard knows.
pub(crate) struct Running {
    pub description: Option<Box<StoredDescription>>,
    pub state: State,
    /// The servers, spares and sentinels of the records. `None` if those may be incomplete.
    pub in_use: Option<BTreeSet<String>>,
}

impl Running {
    pub(crate) async fn read(dashboard: &Dashboard) -> anyhow::Result<Self> {
        let description = dashboard.description().await?;
        let stats = dashboard.fresh_stats().await?;
        let (state, findings) = (observe::state(&stats), stats.findings.iter().flatten());
        let doubts = [Code::RecordsOutdated, Code::RecordsUnconfirmed].map(Code::as_str);
        let mut findings = findings.flat_map(|it| it.with_consequences());
        let is_whole = !state.is_new() && !findings.any(|it| doubts.contains(&&*it.code));
        let servers = state.groups.values().flat_map(|it| &it.servers);
        let all = servers
            .chain(&state.placement.spares)
            .chain(&state.sentinels);
        Ok(Self {
            description,
            in_use: is_whole.then(|| all.cloned().collect()),
            state,
        })
    }

    /// Finds a dashboard of `cluster`, and reads from it. The TLS policy must be set.
    pub(crate) async fn ask(
        cluster: &Cluster,
        password: &str,
        common: &Common,
    ) -> anyhow::Result<(Self, Dashboard)> {
        let ask = async {
            let dashboard = connect(cluster, password, common).await?;
            Ok((Self::read(&dashboard).await?, dashboard))
        };
        let answer = tokio::time::timeout(READ_MAX, ask).await;
        answer.context("no dashboard has answered in time")?
    }
}

pub(crate) async fn connect(
    cluster: &Cluster,
    password: &str,
    common: &Common,
) -> anyhow::Result<Dashboard> {
    let client = crate::client(password, common, &Changes::default());
    // These commands ignore the variable, so an address is always that of the flag.
    let addrs = dashboards(common.dashboard.is_none().then_some(cluster), common)?;
    let dashboard = Dashboard::connect(client, addrs).await?;
    check_name(Some(cluster), &dashboard)?;
    Ok(dashboard)
}

pub(crate) async fn accepts_connections(addr: &str) -> bool {
    let connected = tokio::time::timeout(ANSWER_MAX, TcpStream::connect(addr)).await;
    connected.is_ok_and(|it| it.is_ok())
}

/// Returns the address of one of a host's processes that accepts connections.
pub(crate) async fn answering_port(
    content: &Content,
    host: &Host,
) -> anyhow::Result<Option<String>> {
    let units = files::render(&content.layout, host, &content.secrets)?.units;
    let ports = units.iter().flat_map(|it| &it.ports);
    let addrs = Vec::from_iter(ports.map(|it| host.addr(*it)));
    let answers = join_all(addrs.iter().map(|it| accepts_connections(it))).await;
    Ok(addrs
        .into_iter()
        .zip(answers)
        .find(|it| it.1)
        .map(|it| it.0))
}

/// Makes this process use TLS, with a file that has its key and its certificate.
pub(crate) fn use_tls(ca: PathBuf, identity: PathBuf) -> anyhow::Result<()> {
    let options = Options {
        redis: Mode::On,
        http: Mode::On,
        ca_file: Some(ca),
        cert_file: Some(identity.clone()),
        key_file: Some(identity),
        ..Options::default()
    };
    Ok(options.install(Role::Client)?)
}

/// Returns a client of these members of etcd.
pub(crate) fn etcd(servers: &[String], ca: &Path, identity: &Path) -> anyhow::Result<Etcd> {
    let (ca, identity) = (ca.display().to_string(), identity.display().to_string());
    let opened = Etcd::open(&etcd_address(servers, &ca, &identity), None, SESSION);
    opened.context("cannot use the certificate for etcd")
}
