//! Asking the dashboard to bring this proxy online.
//!
//! The dashboard is given by address or found through the coordinator, where it has a record while
//! it runs. Any of several addresses works: a standby dashboard forwards the call to the leader.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use codis_coordinator::OpenError;
use codis_core::model::Topom;
use codis_core::stamp::{CONTRADICTED, UNWITNESSED};
use codis_core::{json, paths, xauth};
use codis_runtime::beat;
use codis_runtime::http::Client;

use super::Control;
use crate::settings::Settings;

/// The delay between attempts.
const PAUSE: Duration = Duration::from_secs(3);
/// How often the leases are checked for an outdated slot table.
const STALE_CHECK: Duration = Duration::from_millis(500);
/// How often a proxy that no dashboard calls offers itself as a witness.
const WITNESS_EVERY: Duration = Duration::from_secs(2);
const TRIES_BY_ADDRESS: u32 = 10;
const TRIES_BY_COORDINATOR: u32 = 30;
const CONNECT_MAX: Duration = Duration::from_secs(1);
/// The timeout for one address, so that a hung dashboard does not block the next.
const MEET_MAX: Duration = Duration::from_secs(5);
const CALL_MAX: Duration = Duration::from_secs(60);

/// How to find the dashboard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Dashboard {
    /// At one of these comma-separated addresses.
    Address(String),
    /// In a coordinator.
    Coordinator {
        /// `filesystem`, `etcd` or `zookeeper`.
        name: String,
        /// Its address, or the root directory.
        addr: String,
        /// `user:password`, or empty.
        auth: String,
    },
}

/// Asks until the dashboard has brought the proxy at `admin_addr` online.
///
/// # Errors
/// Every attempt failed, or the dashboard serves another product.
pub(crate) async fn bring_online(
    dashboard: &Dashboard,
    settings: &Settings,
    admin_addr: &str,
) -> anyhow::Result<()> {
    let client = Client::new(CONNECT_MAX, CALL_MAX).with_password(&settings.admin_auth);
    let tries = match dashboard {
        Dashboard::Address(_) => TRIES_BY_ADDRESS,
        Dashboard::Coordinator { .. } => TRIES_BY_COORDINATOR,
    };
    for attempt in 1.. {
        let error = match attempt_once(&client, dashboard, settings, admin_addr).await {
            Ok(Asked::Online) => return Ok(()),
            Ok(Asked::OtherProduct(other)) => bail!(
                "the dashboard belongs to cluster {other}, this proxy to {}: check product_name",
                settings.product_name
            ),
            Err(error) => error,
        };
        if is_final(&error) {
            return Err(error);
        }
        // A proxy without routes stays unready until the records are recovered or confirmed.
        let says = |text| error.to_string().contains(text);
        if attempt >= tries && !says(CONTRADICTED) && !says(UNWITNESSED) {
            return Err(error.context(format!("not online after {tries} attempts")));
        }
        tracing::warn!(
            attempt,
            tries,
            "dashboard did not bring this proxy online: {error:#}"
        );
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

/// Registers again whenever the slot table is outdated: the dashboard then sends all slots. Runs
/// until it is dropped.
///
/// The sentinels refuse a table that lacks a hold. They accept one that lacks only the end of a
/// hold, so that case is recognized by the dashboard's silence.
pub(crate) async fn refresh_when_stale(
    control: &Control,
    dashboard: Option<&Dashboard>,
) -> Infallible {
    let mut was_stale = false;
    loop {
        beat::next(STALE_CHECK).await;
        let mut groups = BTreeSet::from_iter(control.leases.stale_groups());
        // A dashboard of Codis 3.2 has no term, so its calls are not noticed.
        let was_led = control.witness().led_at.is_some();
        if was_led && !control.is_led() {
            let table = control.shared.table.load();
            let held = table.routes.iter().filter(|it| it.wire.locked);
            groups.extend(held.map(|it| it.wire.backend_addr_group_id));
        }
        // If the table is stale only briefly, a fill in flight fixes it.
        if !std::mem::replace(&mut was_stale, !groups.is_empty()) || groups.is_empty() {
            continue;
        }
        let (settings, addr) = (control.settings(), &control.model.admin_addr);
        let outcome = match dashboard {
            Some(dashboard) => {
                let client = Client::new(CONNECT_MAX, CALL_MAX).with_password(&settings.admin_auth);
                attempt_once(&client, dashboard, settings, addr).await
            }
            None => Err(anyhow!(
                "it was started without a dashboard or a coordinator"
            )),
        };
        let why = match outcome {
            Ok(Asked::Online) => continue,
            Ok(Asked::OtherProduct(other)) => format!("the dashboard belongs to cluster {other}"),
            Err(error) => format!("{error:#}"),
        };
        tracing::error!(
            ?groups,
            why,
            "the slot table is outdated, so requests for these groups wait or fail, and the proxy \
             cannot fetch a new one; make sure that the dashboard reaches {addr}, and if the proxy \
             was removed, run codis-admin proxy add {addr}"
        );
        tokio::time::sleep(PAUSE).await;
    }
}

/// Offers the slot table as evidence while no dashboard calls. One that has lost its records would
/// not know of this proxy. Runs until it is dropped.
pub(crate) async fn offer_witness(control: &Control, dashboard: &Dashboard) -> Infallible {
    let (settings, own) = (control.settings(), &control.model.admin_addr);
    let client = Client::new(CONNECT_MAX, MEET_MAX).with_password(&settings.admin_auth);
    let product = &settings.product_name;
    let path = format!(
        "/api/topom/records/witness/{}/{own}",
        xauth::dashboard(product)
    );
    loop {
        tokio::time::sleep(WITNESS_EVERY).await;
        let has_id = control.witness().stamp.id.is_some();
        if !has_id || control.is_led() {
            continue;
        }
        let list = addresses(dashboard, product).await.unwrap_or_default();
        for addr in list.split_terminator(',').map(str::trim) {
            if let Err(error) = client.query::<_, String>(addr, &path, &()).await {
                tracing::debug!(dashboard = addr, %error, "not accepted as a witness");
            }
        }
    }
}

/// Returns true if retrying cannot help, because the command line is wrong.
fn is_final(error: &anyhow::Error) -> bool {
    matches!(
        error.downcast_ref(),
        Some(OpenError::Auth(_) | OpenError::Name(_) | OpenError::Address { .. })
    )
}

enum Asked {
    Online,
    OtherProduct(String),
}

async fn attempt_once(
    client: &Client,
    dashboard: &Dashboard,
    settings: &Settings,
    admin_addr: &str,
) -> anyhow::Result<Asked> {
    let product = &settings.product_name;
    let list = addresses(dashboard, product).await?;
    let mut failures = Vec::new();
    for addr in list.split(',').map(str::trim) {
        match ask(client, addr, product, admin_addr).await {
            Ok(asked) => return Ok(asked),
            Err(error) => failures.push(format!("{addr}: {error:#}")),
        }
    }
    bail!("{}", failures.join("; "))
}

/// Returns the addresses of the dashboards, separated by commas.
async fn addresses(dashboard: &Dashboard, product: &str) -> anyhow::Result<String> {
    match dashboard {
        Dashboard::Address(list) => Ok(list.clone()),
        Dashboard::Coordinator { name, addr, auth } => find(name, addr, auth, product).await,
    }
}

async fn ask(
    client: &Client,
    addr: &str,
    product: &str,
    admin_addr: &str,
) -> anyhow::Result<Asked> {
    let client = &client.with_total_timeout(MEET_MAX);
    let topom: Topom = client.get(addr, "/api/topom/model").await?;
    if topom.product_name != *product {
        return Ok(Asked::OtherProduct(topom.product_name));
    }
    let path = format!(
        "/api/topom/proxy/online/{}/{admin_addr}",
        xauth::dashboard(product)
    );
    let client = client.with_total_timeout(CALL_MAX);
    let _: serde_json::Value = client.put(addr, &path).await?;
    tracing::info!(dashboard = addr, "brought online by the dashboard");
    Ok(Asked::Online)
}

async fn find(name: &str, addr: &str, auth: &str, product: &str) -> anyhow::Result<String> {
    let store = codis_coordinator::open(name, addr, auth).await?;
    let path = paths::topom(product);
    let record = store.read(&path).await?;
    let record = record
        .with_context(|| format!("no dashboard of cluster {product} is registered at {path}"))?;
    let topom: Topom = json::decode(&record).with_context(|| format!("read {path}"))?;
    Ok(topom.admin_addr)
}
