//! Starts the units of a host, and verifies that they keep running.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, bail};
use codis_coordinator::Etcd;
use tokio::time::{Instant, sleep};

use super::decide::Admission;
use super::systemd::{self, systemctl};
use super::{Plan, host};
use crate::apply::cluster::Role;
use crate::setup::files::{ETCD_FIRST_START, ETCD_UNIT, FOLLOWER_UNIT, etcd_peer_url};
use crate::setup::secrets::{Secret, digest};
use crate::setup::{Access, remove_file, write_file};

/// How long each step may take. etcd refuses a change of its members for 5 s after another one.
const STEP_MAX: Duration = Duration::from_secs(45);
/// A program that refuses its settings exits sooner than this.
const STEADY_FOR: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(250);

pub(crate) async fn run(plan: &Plan) -> anyhow::Result<()> {
    systemctl(&["daemon-reload"])?;
    if let Some(etcd) = &plan.peers.etcd {
        start_etcd(plan, etcd).await?;
    }
    let all = Vec::from_iter(
        plan.survey
            .installation
            .units
            .iter()
            .map(|it| it.name.as_str()),
    );
    let new = Vec::from_iter(plan.units_to_start());
    if !all.is_empty() {
        systemctl(&[&["enable"], &all[..]].concat())?;
    }
    if !new.is_empty() {
        // A server is ready only when most sentinels answer, which may be on later hosts.
        systemctl(&[&["start", "--no-block"], &new[..]].concat())?;
    }
    let services = all
        .into_iter()
        .filter(|it| new.contains(it) || it.ends_with(".service"));
    // `apply` verifies the follower, which exits while the cluster does not exist yet.
    await_steady(&Vec::from_iter(services.filter(|it| *it != FOLLOWER_UNIT))).await
}

/// Repeats `step` until it succeeds.
pub(crate) async fn retry(
    what: &str,
    mut step: impl AsyncFnMut() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let deadline = Instant::now() + STEP_MAX;
    loop {
        match step().await {
            Err(_) if Instant::now() < deadline => sleep(POLL).await,
            outcome => return outcome.with_context(|| format!("cannot {what}")),
        }
    }
}

async fn start_etcd(plan: &Plan, others: &Etcd) -> anyhow::Result<()> {
    let (layout, address) = (&plan.survey.bundle.layout, plan.survey.bundle.host.address);
    let own = etcd_peer_url(address);
    match &plan.admission {
        Admission::Unneeded => return remove_file(ETCD_FIRST_START),
        Admission::Resume => {}
        Admission::Found => {
            let members = layout.cluster.hosts_with(Role::Etcd);
            let members = members.map(|it| (it.address.to_string(), etcd_peer_url(it.address)));
            allow_first_start(plan, "new", members)?;
        }
        Admission::Enter {
            others: staying,
            remove,
            ..
        } => {
            for (id, url) in remove {
                let remove = async || match others.peers().await?.iter().any(|it| it.id == *id) {
                    true => Ok(others.remove_peer(*id).await?),
                    false => Ok(()),
                };
                retry(&format!("remove {url} from etcd"), remove).await?;
            }
            let members = staying
                .iter()
                .cloned()
                .chain([(address.to_string(), own.clone())]);
            allow_first_start(plan, "existing", members)?;
            let add = async || match others.peers().await?.iter().any(|it| it.url == own) {
                true => Ok(()),
                false => Ok(others.add_peer(&own).await?),
            };
            retry("add this host to etcd", add).await?;
        }
    }
    systemctl(&["enable", "--now", ETCD_UNIT])?;
    let has_data = async || match host::has_etcd_data(layout) {
        true => Ok(()),
        false => bail!("see `journalctl -u etcd`"),
    };
    retry("start etcd", has_data).await?;
    remove_file(ETCD_FIRST_START)?;
    if plan.admission == Admission::Found {
        return Ok(());
    }
    let is_member = async || match others
        .peers()
        .await?
        .iter()
        .any(|it| it.url == own && it.has_started)
    {
        true => Ok(()),
        false => bail!("check that the other hosts reach {own}, and see `journalctl -u etcd`"),
    };
    retry("connect etcd to its other members", is_member).await
}

/// `members` are names and peer URLs.
fn allow_first_start(
    plan: &Plan,
    state: &str,
    members: impl Iterator<Item = (String, String)>,
) -> anyhow::Result<()> {
    let members = Vec::from_iter(members.map(|(name, url)| format!("{name}={url}"))).join(",");
    // The ids of the members follow from it, so those of another cluster differ.
    let token = digest(
        plan.survey
            .bundle
            .secrets
            .require(Secret::EtcdCa)?
            .as_bytes(),
    );
    let text = format!(
        "ETCD_INITIAL_CLUSTER_STATE={state}\nETCD_INITIAL_CLUSTER={members}\n\
         ETCD_INITIAL_CLUSTER_TOKEN={token}\n"
    );
    write_file(
        Path::new(ETCD_FIRST_START),
        text.as_bytes(),
        Access::PRIVATE,
    )
}

/// Waits until each unit has had the same process for [`STEADY_FOR`].
async fn await_steady(names: &[&str]) -> anyhow::Result<()> {
    if names.is_empty() {
        return Ok(());
    }
    let steady = async || {
        let before = systemd::show(names)?;
        sleep(STEADY_FOR).await;
        let states = before.iter().zip(systemd::show(names)?);
        let mut states = names.iter().zip(states);
        let is_steady = |(before, now): &(&systemd::State, systemd::State)| {
            before.is_alive() && now.is_alive() && before.started == now.started
        };
        match states.find(|it| !is_steady(&it.1)) {
            None => Ok(()),
            Some((name, _)) => bail!(
                "{name} does not keep running: see `journalctl -u {name}`, and /var/log/codis"
            ),
        }
    };
    sleep(POLL).await;
    retry("start the services", steady).await
}
