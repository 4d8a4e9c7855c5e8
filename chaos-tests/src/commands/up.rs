//! `codis-drill up`: the cluster as a playground.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use codis_cluster::layout::{Layout, Member, Role};
use codis_cluster::plans::Settings;
use codis_cluster::progress::Progress;
use codis_cluster::table::table;
use codis_cluster::{Cluster, Leader, Masters, Options};
use codis_core::write_ack::WriteAck;

/// How long a process that ended stays down, as a service manager would have it: long enough to
/// watch a failover.
const RESTART_AFTER: Duration = Duration::from_secs(5);
/// `ha_replace_after`: short enough to watch a replacement, and longer than a restart.
pub(super) const REPLACE_AFTER: Duration = Duration::from_secs(10);
const LOOK_EVERY: Duration = Duration::from_millis(200);
const AGREE_MAX: Duration = Duration::from_secs(30);

/// Starts the cluster and keeps it up until the caller drops this.
pub(super) async fn run(options: &Options, progress: &Progress) -> anyhow::Result<ExitCode> {
    let mut cluster = Cluster::up(options, progress).await?;
    let masters = cluster.agree(AGREE_MAX).await?;
    let leader = cluster.leader().await;
    println!("{}", overview(&cluster, &masters, leader.as_ref()));
    println!("{}", differences(&options.settings));
    println!(
        "{}",
        hints(cluster.layout(), &masters, &options.programs.dir)
    );
    watch(&mut cluster, progress).await
}

/// Restarts processes that have exited.
async fn watch(cluster: &mut Cluster, progress: &Progress) -> anyhow::Result<ExitCode> {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        for line in cluster.supervise(RESTART_AFTER)? {
            progress.line(line);
        }
    }
}

fn overview(cluster: &Cluster, masters: &Masters, leader: Option<&Leader>) -> String {
    let mut shown = table(&["host", "process", "address", "role", "log"]);
    for member in &cluster.layout().members {
        let log = cluster.planner().log(member);
        shown.add_row([
            member.host.name(),
            member.role.program().to_owned(),
            member.addr.to_string(),
            role(member, masters, leader),
            display(&log),
        ]);
    }
    shown.to_string()
}

fn role(member: &Member, masters: &Masters, leader: Option<&Leader>) -> String {
    match member.role {
        Role::Redis { group } => {
            let is_master = masters
                .get(&group)
                .is_some_and(|(addr, _)| *addr == member.addr);
            let role = if is_master { "master" } else { "replica" };
            format!("group {group}, {role}")
        }
        Role::Sentinel => "monitors all groups".to_owned(),
        Role::Proxy => format!("for clients; admin on {}", member.admin.port()),
        Role::Dashboard => match leader.filter(|leader| leader.addr == member.addr) {
            Some(leader) => format!("leads, term {}", leader.term),
            None => "standby".to_owned(),
        },
        Role::FrontEnd => "the web page".to_owned(),
    }
}

/// A path below the working directory, without it.
fn display(path: &Path) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    path.strip_prefix(here)
        .unwrap_or(path)
        .display()
        .to_string()
}

/// Returns what differs from a cluster of `codis-admin init`.
fn differences(settings: &Settings) -> String {
    let mut lines = vec![
        "This is a trial. Unlike a cluster for production (docs/install.md), it".to_owned(),
        "allows FLUSHDB, FLUSHALL, MONITOR and CLIENT KILL".to_owned(),
        "has no passwords and no memory limit, and takes 1000 clients at each proxy".to_owned(),
        "keeps its records in a directory, not in etcd".to_owned(),
        format!(
            "declares a silent server down after {:?}, aborts a failover after {:?}, and uses a \
             spare after {REPLACE_AFTER:?}",
            settings.down_after, settings.failover_timeout
        ),
    ];
    if settings.write_ack != WriteAck::Sync {
        lines.push(format!(
            "has the write mode {}, not \"sync\"",
            settings.write_ack
        ));
    }
    lines.join("\n  - ")
}

fn hints(layout: &Layout, masters: &Masters, programs: &Path) -> String {
    let admin = display(&programs.join("codis-admin"));
    let dashboards = layout.dashboard_list();
    let mut proxies = layout.proxies().map(|proxy| &proxy.addr);
    let mut lines = Vec::new();
    if let Some(addr) = layout.proxies().next().map(|proxy| &proxy.addr) {
        lines.push(format!(
            "For frameworks and queues: redis://{addr}/1 (a pinned database)"
        ));
        lines.push(format!("For sharded data:          redis://{addr}/0"));
    }
    lines.push("The cluster is ready. Try in another terminal:".to_owned());
    if let (Some(one), Some(two)) = (proxies.next(), proxies.next()) {
        lines.push(format!(
            "  redis-cli -h {} -p {} set k v",
            one.host(),
            one.port()
        ));
        lines.push(format!(
            "  redis-cli -h {} -p {} get k",
            two.host(),
            two.port()
        ));
    }
    if let Some(addr) = layout.members.iter().find_map(Member::sentinel_port) {
        let (host, port) = (addr.host(), addr.port());
        let command = "sentinel get-master-addr-by-name mymaster";
        lines.push(format!("  redis-cli -h {host} -p {port} {command}"));
    }
    lines.push(format!("  export CODIS_DASHBOARD={dashboards}"));
    lines.push(format!("  {admin} status"));
    lines.push(format!("  {admin} db list"));
    for board in layout.dashboards() {
        lines.push(format!("  curl http://{}/topom/leader", board.addr));
    }
    if let Some(front_end) = layout.front_end() {
        lines.push(format!("  http://{front_end}/ in a browser"));
    }
    if let Some(sentinel) = layout.sentinels().next() {
        let (host, port) = (sentinel.addr.host(), sentinel.addr.port());
        lines.push(format!("  redis-cli -h {host} -p {port} psubscribe '*'"));
    }
    if let Some((master, _)) = masters.values().next() {
        let (host, port) = (master.host(), master.port());
        let pid = r"sed -n 's/process_id:\([0-9]*\).*/\1/p'";
        lines.push(format!(
            "  kill -9 $(redis-cli -h {host} -p {port} info server | {pid})"
        ));
    }
    lines.push("Ctrl-C stops everything and keeps the data.".to_owned());
    lines.join("\n")
}
