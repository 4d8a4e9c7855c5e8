//! Asks the running cluster whether the folder is current, and whether `init` may replace a host,
//! shard, or use the CAs of `--recover`.

use anyhow::{Context as _, bail};
use codis_core::addr::host_of;
use codis_runtime::peer::{Login, Peer};
use futures_util::future::join_all;

use crate::apply::cluster::{DASHBOARD_PORT, ETCD_PORT, Host, Role};
use crate::apply::observe;
use crate::changes::Changes;
use crate::command::{Common, Init};
use crate::dashboard::Dashboard;
use crate::dashboard::sharding::require_clean;
use crate::setup::content::Content;
use crate::setup::folder::Folder;
use crate::setup::running::{self, ANSWER_MAX, Running};
use crate::setup::secrets::Secret;
use crate::setup::{refuse, warn};
use crate::verbose_client::is_locked;

/// Returns what the cluster has answered. `after` then follows its revision.
pub(crate) async fn run(
    folder: &Folder,
    before: &Content,
    after: &mut Content,
    lost: Option<&Host>,
    command: &Init,
    common: &Common,
) -> anyhow::Result<Option<Running>> {
    if !before.state.is_created && lost.is_none() {
        return Ok(None);
    }
    // `check_trust` needs the folder's own certificate.
    let password = folder.log_in_with(folder.file(Secret::TlsIdentity))?;
    let cluster = &before.layout.cluster;
    crate::setup::releases::check(&before.layout, &before.secrets, &password, common).await?;
    let asked = Running::ask(cluster, &password, common).await;
    match asked.as_ref().map(|(running, _)| &running.description) {
        Ok(Some(stored)) => {
            after.follow(folder, &stored.revision)?;
        }
        Ok(_) => {}
        Err(error) if error.downcast_ref().is_some_and(is_locked) => warn(
            "the dashboards refuse this folder's admin password, so it is probably a copy from \
             before a rotation: see \"A lost folder\" in docs/lost-folder.md",
        ),
        // `init` and `join` may be needed to repair the coordinator.
        Err(error) => warn(&format!(
            "cannot check that this folder is current: {error:#}. `deploy` needs a leading \
             dashboard too; without one, take the steps without ssh"
        )),
    }
    check_hosts(folder, before, lost, command, common).await?;
    let (running, dashboard) = match asked {
        Ok((running, dashboard)) => (Some(running), Ok(dashboard)),
        Err(error) => (None, Err(error)),
    };
    let in_use = running.as_ref().and_then(|it| it.in_use.as_ref());
    if let Some(in_use) = in_use.filter(|_| command.confirm_ca) {
        let problems = after.layout.leaving(in_use).into_iter().map(|host| {
            format!(
                "{} still has servers of the cluster, and gets no bundle with the new CA: finish \
                 its removal with `apply` first",
                host.label()
            )
        });
        refuse(&Vec::from_iter(problems))?;
    }
    if command.shard && before.state.is_created && before.layout.wanted.groups.len() == 1 {
        match dashboard {
            Ok(dashboard) => require_clean(Ok(&dashboard), command.force).await?,
            Err(error) => require_clean(Err(error), command.force).await?,
        }
    }
    Ok(running)
}

/// `stored` is the content before this run.
async fn check_hosts(
    folder: &Folder,
    stored: &Content,
    lost: Option<&Host>,
    command: &Init,
    common: &Common,
) -> anyhow::Result<()> {
    let password = stored.secrets.require(Secret::Admin)?;
    let cluster = &stored.layout.cluster;
    let others = cluster.hosts.iter();
    let others: Vec<&Host> = others
        .filter(|it| {
            lost.is_none_or(|lost| {
                lost.address != it.address && !it.replaces.contains(&lost.address)
            })
        })
        .collect();
    if stored.state.has_new_authorities {
        let asked = join_all(others.iter().map(|it| check_trust(folder, stored, it))).await;
        let problems = asked.into_iter().filter_map(Result::err);
        refuse(&Vec::from_iter(problems.map(|it| format!("{it:#}"))))?;
    }
    let Some(lost) = lost else {
        return Ok(());
    };
    check_silence(stored, lost).await?;
    let addrs = |role, port| {
        Vec::from_iter(
            others
                .iter()
                .filter(|it| it.has(role))
                .map(|it| it.addr(port)),
        )
    };
    if cluster.coordinator.is_none() {
        etcd(folder, &addrs(Role::Etcd, ETCD_PORT))?.peers().await.context(
            "etcd has no quorum, or this machine does not reach it: see \"The coordinator has lost \
             its quorum\" in docs/runbook.md",
        )?;
    }
    let client = crate::client(password, common, &Changes::default());
    let dashboard = Dashboard::connect(client, addrs(Role::Dashboard, DASHBOARD_PORT)).await;
    let stats = async { dashboard?.fresh_stats().await }.await;
    let stats = stats.context(
        "only a leading dashboard knows where the copies are. If the lost host has led, repeat \
         this in 15 s",
    )?;
    let (state, host) = (observe::state(&stats), lost.address.to_string());
    refuse(state.answer_of(&host).as_slice())?;
    let mut last_copies = state.last_copies_at(&host);
    if command.accept_loss {
        for group in state.groups_without_master_at(&host) {
            warn(&format!(
                "group {group} loses its copy on {host}; if its other servers are lost too, only a \
                 backup has its keys"
            ));
        }
    } else if !last_copies.is_empty() {
        last_copies.push(format!(
            "if {host} will never return, --accept-loss abandons its copies. With a second lost \
             host, follow \"Two lost hosts\" in docs/runbook.md"
        ));
        refuse(&last_copies)?;
    }
    Ok(())
}

fn etcd(folder: &Folder, servers: &[String]) -> anyhow::Result<codis_coordinator::Etcd> {
    running::etcd(
        servers,
        &folder.file(Secret::EtcdCa),
        &folder.file(Secret::EtcdIdentity),
    )
}

async fn check_silence(stored: &Content, lost: &Host) -> anyhow::Result<()> {
    let layout = &stored.layout;
    let Some(host) = layout.cluster.host(lost.address) else {
        return Ok(());
    };
    if let Some(addr) = running::answering_port(stored, host).await? {
        bail!(
            "{addr} answers, so {} is not lost: check the address, or turn that host off",
            host.label()
        );
    }
    Ok(())
}

/// A host that does not trust the new CAs would refuse the next connections of the others.
async fn check_trust(folder: &Folder, stored: &Content, host: &Host) -> anyhow::Result<()> {
    let advice = format!(
        "{} does not accept the new CA yet: run `join` there with the bundle of --recover, and \
         restart what it names. If that host is lost, use --replace",
        host.label()
    );
    if host.has(Role::Etcd) {
        let member = etcd(folder, &[host.addr(ETCD_PORT)])?;
        member.peers().await.context(advice.clone())?;
    }
    let wanted = &stored.layout.wanted;
    let servers = wanted.all_servers().map(|it| (it, Secret::Server));
    let sentinels = wanted
        .all_sentinels()
        .iter()
        .map(|it| (it, Secret::Sentinel));
    let all = servers
        .chain(sentinels)
        .filter(|_| stored.layout.cluster.uses_tls);
    for (addr, secret) in all.filter(|it| host_of(it.0) == host.address.to_string()) {
        let login = Login::with_password(stored.secrets.require(secret)?);
        let peer = Peer::connect_unchecked(addr, &login, ANSWER_MAX).await;
        peer.context(advice.clone())?;
    }
    Ok(())
}
