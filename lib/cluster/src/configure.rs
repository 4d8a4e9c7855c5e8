//! Configures the layout in the dashboard, as an operator would, and skips what is already there.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::progress::Progress;
use crate::query;
use anyhow::Context as _;
use codis_core::addr::Addr;
use codis_core::api::Stats;
use codis_core::model::{self, SlotMapping};
use codis_core::write_ack::WriteAck;
use codis_runtime::http::ClientError;

use super::Cluster;
use crate::control::Control;
use crate::layout::{Group, Layout, Role};

/// How long the parts may take to agree after everything was said. A replica that the sentinels
/// have to point at its master takes the longest.
pub(crate) const AGREE_MAX: Duration = Duration::from_secs(60);
/// How long a change may be refused: a machine that has just started all of this is busy, and a
/// proxy or a server may be too late to be counted on.
const CHANGE_MAX: Duration = Duration::from_secs(45);
/// The databases that a new product pins.
const PINNED: &str = "1-15";
/// The file in the state directory that exists from its creation until those pins are stored. The
/// records cannot show that: an operator may have removed the pins, and records may be lost.
const PINS_MISSING: &str = "pins-missing";
/// How long a sync action may take.
const SYNC_MAX: Duration = Duration::from_secs(30);

/// Records that [`run`] must pin the databases of this new state directory.
pub(crate) fn note_missing_pins(state: &Path) -> anyhow::Result<()> {
    let file = state.join(PINS_MISSING);
    fs::write(&file, "").with_context(|| format!("write {}", file.display()))
}

/// Brings the dashboard's records to the layout, and starts the proxies.
pub(crate) async fn run(cluster: &mut Cluster, progress: &Progress) -> anyhow::Result<()> {
    let stats = read(cluster.control()).await;
    let stats = stats.context("read the dashboard")?;
    if stats.proxy.models.is_empty() {
        // A pin fails unless all proxies hold their clients within 2 s, even on a busy machine.
        fill(cluster, &stats, progress).await?;
        start_proxies(cluster, progress).await?;
    } else {
        // Changes wait for the proxies on record.
        start_proxies(cluster, progress).await?;
        fill(cluster, &stats, progress).await?;
    }
    progress.step("registering sentinels");
    register_sentinels(cluster, &stats).await
}

async fn start_proxies(cluster: &mut Cluster, progress: &Progress) -> anyhow::Result<()> {
    let mut members = cluster.layout().members.clone();
    members.retain(|member| member.role == Role::Proxy);
    cluster.start_all(&members, progress)?;
    cluster.wait_ready(&members, progress).await?;
    progress.step("bringing proxies online");
    let control = cluster.control();
    for proxy in cluster.layout().proxies() {
        let done = resend(control, async || control.online_proxy(&proxy.admin).await).await;
        done.with_context(|| format!("bring {} online", proxy.name()))?;
    }
    Ok(())
}

/// Adds the groups, the slots and the pins.
async fn fill(cluster: &Cluster, stats: &Stats, progress: &Progress) -> anyhow::Result<()> {
    let (control, layout) = (cluster.control(), cluster.layout());
    progress.step("creating groups");
    for group in &layout.groups {
        create_group(control, stats, group).await?;
    }
    progress.step("starting replication");
    follow_masters(control, stats, layout).await?;
    progress.step("assigning slots");
    assign_slots(control, stats, layout).await?;
    let intent = cluster.state().join(PINS_MISSING);
    if intent.exists() {
        progress.step("pinning databases");
        let is_stored = |stats: &Stats| stats.pins.slot(1).is_some();
        let done = ensure(control, is_stored, async || control.pin(PINNED).await).await;
        done.context("pin databases")?;
        fs::remove_file(&intent).with_context(|| format!("remove {}", intent.display()))?;
    }
    Ok(())
}

/// As [`run`], for sentinels with new state directories. Such a sentinel does not vote for one
/// election timeout, 10 s, which is shortened until all of them vote.
pub(crate) async fn run_with_new_sentinels(
    cluster: &mut Cluster,
    progress: &Progress,
) -> anyhow::Result<()> {
    let set_timeout = async |sentinel: &Addr, millis: &str| {
        let words = ["SENTINEL", "DEBUG", "ELECTION-TIMEOUT", millis];
        let deadline = Instant::now() + CHANGE_MAX;
        while let Err(error) = query::ask(sentinel, &words).await {
            anyhow::ensure!(Instant::now() < deadline, "configure {sentinel}: {error}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    };
    for sentinel in cluster.layout().sentinels() {
        set_timeout(&sentinel.addr, "100").await?;
    }
    run(cluster, progress).await?;
    progress.step("waiting until the sentinels vote");
    let deadline = Instant::now() + AGREE_MAX;
    for sentinel in cluster.layout().sentinels() {
        loop {
            let info = query::info(&sentinel.addr, "sentinel").await;
            if info.is_ok_and(|info| info.get("sentinel_rejoining").is_none_or(|it| it == "0")) {
                break;
            }
            let name = sentinel.name();
            anyhow::ensure!(Instant::now() < deadline, "{name} is still rejoining");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        set_timeout(&sentinel.addr, "10000").await?;
    }
    Ok(())
}

/// Makes a change. After an error it reads the records, and repeats the change unless they have it.
async fn ensure(
    control: &Control,
    is_stored: impl Fn(&Stats) -> bool,
    change: impl AsyncFn() -> Result<(), ClientError>,
) -> Result<(), ClientError> {
    let deadline = Instant::now() + CHANGE_MAX;
    while let Err(error) = change().await {
        tokio::time::sleep(Duration::from_millis(100)).await;
        if is_stored(&read(control).await?) {
            break;
        } else if Instant::now() >= deadline {
            return Err(error);
        }
    }
    Ok(())
}

/// Like [`ensure`], for a call that only sends the records to the peers again.
async fn resend(
    control: &Control,
    call: impl AsyncFn() -> Result<(), ClientError>,
) -> Result<(), ClientError> {
    ensure(control, |_| false, call).await
}

fn listed<'a>(stats: &'a Stats, addr: &Addr) -> Option<&'a model::GroupServer> {
    let mut servers = stats.group.models.iter().flat_map(|group| &group.servers);
    servers.find(|server| server.addr == addr.to_string())
}

/// The dashboard's records, from the first answer.
async fn read(control: &Control) -> Result<Stats, ClientError> {
    let deadline = Instant::now() + CHANGE_MAX;
    loop {
        match control.stats().await {
            Err(_) if Instant::now() < deadline => {}
            result => return result,
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Creates a group of servers that run, in which the first one is the master.
pub(crate) async fn add_group(control: &Control, group: &Group) -> anyhow::Result<()> {
    let stats = read(control).await.context("read the dashboard")?;
    create_group(control, &stats, group).await?;
    follow(control, &stats, group).await?;
    let done = resend(control, async || control.resync_sentinels().await).await;
    done.context("resync sentinels")
}

fn record(stats: &Stats, id: u32) -> Option<&model::Group> {
    stats.group.models.iter().find(|group| group.id == id)
}

async fn create_group(control: &Control, stats: &Stats, group: &Group) -> anyhow::Result<()> {
    let known = record(stats, group.id);
    if known.is_none() {
        let is_stored = |stats: &Stats| record(stats, group.id).is_some();
        let done = ensure(control, is_stored, async || {
            control.create_group(group.id).await
        })
        .await;
        done.with_context(|| format!("create group {}", group.id))?;
    }
    for server in &group.servers {
        let text = server.to_string();
        if !known.is_some_and(|known| known.servers.iter().any(|s| s.addr == text)) {
            let is_stored = |stats: &Stats| listed(stats, server).is_some();
            let done = ensure(control, is_stored, async || {
                control.add_server(group.id, server).await
            })
            .await;
            done.with_context(|| format!("add {server} to group {}", group.id))?;
        }
    }
    Ok(())
}

/// Points replicas at their masters where no sentinel will: in groups that are new to the
/// dashboard. In a known group the sentinels have the last word.
async fn follow_masters(control: &Control, stats: &Stats, layout: &Layout) -> anyhow::Result<()> {
    for group in &layout.groups {
        follow(control, stats, group).await?;
    }
    Ok(())
}

async fn follow(control: &Control, stats: &Stats, group: &Group) -> anyhow::Result<()> {
    let known = record(stats, group.id).map_or(0, |known| known.servers.len());
    if known >= group.servers.len() {
        return Ok(());
    }
    for replica in &group.servers[known.max(1)..] {
        let is_stored = |stats: &Stats| {
            listed(stats, replica).is_some_and(|server| server.action != Default::default())
        };
        let done = ensure(control, is_stored, async || {
            control.sync_server(replica).await
        })
        .await;
        done.with_context(|| format!("make {replica} follow"))?;
        wait_following(replica, &group.servers[0]).await?;
    }
    Ok(())
}

async fn wait_following(replica: &Addr, master: &Addr) -> anyhow::Result<()> {
    let deadline = Instant::now() + SYNC_MAX;
    loop {
        // The order closes the replica's connections, this one too.
        let info = query::info(replica, "replication")
            .await
            .unwrap_or_default();
        let of = |key: &str| info.get(key).map_or("", String::as_str);
        let follows = of("master_host") == master.host()
            && of("master_port") == master.port().to_string()
            && of("master_link_status") == "up";
        if follows {
            return Ok(());
        }
        if Instant::now() >= deadline {
            anyhow::bail!(
                "{replica} does not replicate {master} {} s after the sync action",
                SYNC_MAX.as_secs()
            );
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Assigns each slot without an owner to its group in the layout.
async fn assign_slots(control: &Control, stats: &Stats, layout: &Layout) -> anyhow::Result<()> {
    let owned = |id: u16| {
        stats
            .slots
            .iter()
            .any(|slot| slot.id == id && (slot.group_id != 0 || slot.action != Default::default()))
    };
    let mut wanted = Vec::new();
    for group in &layout.groups {
        let free = (group.slots.0..=group.slots.1).filter(|id| !owned(*id));
        wanted.extend(free.map(|id| SlotMapping {
            id,
            group_id: group.id,
            ..SlotMapping::default()
        }));
    }
    if !wanted.is_empty() {
        let is_stored = |stats: &Stats| wanted.iter().all(|slot| stats.slots.contains(slot));
        let done = ensure(control, is_stored, async || {
            control.assign_slots(&wanted).await
        })
        .await;
        done.context("assign slots")?;
    }
    let done = resend(control, async || control.resync_groups().await).await;
    done.context("resync groups")
}

async fn register_sentinels(cluster: &Cluster, stats: &Stats) -> anyhow::Result<()> {
    let mut changed = stats.sentinels.model.out_of_sync;
    for sentinel in cluster.layout().sentinels() {
        let text = sentinel.addr.to_string();
        if !stats.sentinels.model.servers.contains(&text) {
            let add = async || cluster.control().add_sentinel(&sentinel.addr).await;
            let is_stored = |stats: &Stats| stats.sentinels.model.servers.contains(&text);
            let done = ensure(cluster.control(), is_stored, add).await;
            done.with_context(|| format!("add {}", sentinel.name()))?;
            changed = true;
        }
        changed |= !watches_as_wanted(cluster, &sentinel.addr).await;
    }
    if changed {
        let done = resend(cluster.control(), async || {
            cluster.control().resync_sentinels().await
        })
        .await;
        done.context("resync sentinels")?;
    }
    Ok(())
}

/// Whether the sentinel watches every group with the wanted down-after.
async fn watches_as_wanted(cluster: &Cluster, sentinel: &Addr) -> bool {
    let wanted = cluster.planner().settings().down_after.as_millis();
    for group in &cluster.layout().groups {
        let fields = query::sentinel_master(sentinel, &group.monitor()).await;
        let down_after = fields
            .ok()
            .and_then(|mut fields| fields.remove("down-after-milliseconds"));
        if down_after != Some(wanted.to_string()) {
            return false;
        }
    }
    true
}

/// With `proxy_write_ack = "sync"`, waits until every replica is in the in-sync set.
pub(crate) async fn wait_for_sets(cluster: &Cluster) -> anyhow::Result<()> {
    if cluster.planner().settings().write_ack != WriteAck::Sync {
        return Ok(());
    }
    let deadline = Instant::now() + AGREE_MAX;
    loop {
        let section = cluster.control().stats().await?.write_ack;
        let is_full = |group: &Group| {
            let set = section.sets.get(&group.id.to_string());
            set.is_some_and(|set| set.members.len() + 1 == group.servers.len())
        };
        if cluster.layout().groups.iter().all(is_full) {
            return Ok(());
        }
        let is_early = Instant::now() < deadline;
        anyhow::ensure!(is_early, "the in-sync sets are incomplete: {section:?}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}
