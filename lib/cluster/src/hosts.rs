//! Hosts with a network and a disk of their own, on one machine.
//!
//! The process that owns the cluster runs in new network and mount namespaces ([`isolated`]) and
//! is the router there. Each host is a further network namespace, and its disk is an ext4 image on
//! a loop device. Only the owner and its children refer to these, so the kernel removes all of
//! them when the owner ends, even by SIGKILL. The machine's own network is never touched.

mod disk;
mod network;
mod unsafe_shutdown;
mod unsafe_tun;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::programs::on_path;
use anyhow::Context as _;

use crate::layout::{Host, Net};
use crate::process::Plan;
use disk::Disk;
use network::Network;

pub use disk::Defect;
pub use network::{Block, Filter};

/// The programs that are needed, and the Debian package of each.
const TOOLS: [(&str, &str); 7] = [
    ("unshare", "util-linux"),
    ("nsenter", "util-linux"),
    ("fsfreeze", "util-linux"),
    ("mount", "mount"),
    ("ip", "iproute2"),
    ("nft", "nftables"),
    ("mkfs.ext4", "e2fsprogs"),
];

/// Checks that this process can create hosts.
///
/// # Errors
/// It is not root, a tool is missing, or the kernel refuses namespaces or loop devices.
pub fn check() -> anyhow::Result<()> {
    let user = fs::metadata("/proc/self").context("read /proc/self")?.uid();
    anyhow::ensure!(
        user == 0,
        "this drill needs root, because it creates network namespaces and mounts disk images: \
         run it with sudo"
    );
    for (tool, package) in TOOLS {
        anyhow::ensure!(
            on_path(tool).is_some(),
            "{tool} is not in PATH: install the package {package}"
        );
    }
    let hint = "in a container this drill needs root with all capabilities (--privileged)";
    anyhow::ensure!(
        Path::new("/dev/loop-control").exists(),
        "there are no loop devices: {hint}"
    );
    run(&["unshare", "--net", "--mount", "true"], "").context(hint)
}

/// Returns a plan that runs the same program in new network and mount namespaces.
pub fn isolated(plan: Plan) -> Plan {
    wrapped("unshare", &["--net", "--mount"], plan)
}

/// Both wrappers replace themselves with the program, so the process id stays the same.
fn wrapped(wrapper: &str, flags: &[&str], plan: Plan) -> Plan {
    let mut args: Vec<_> = flags.iter().map(|flag| (*flag).to_owned()).collect();
    args.push(text(&plan.program));
    args.extend(plan.args);
    Plan {
        program: wrapper.into(),
        args,
        ..plan
    }
}

/// The mount point of the disk of `host`.
pub(crate) fn disk_dir(state: &Path, host: Host) -> PathBuf {
    state.join(host.name()).join("disk")
}

/// The networks and disks of the six hosts.
#[derive(Debug)]
pub struct Hosts {
    network: Network,
    disks: BTreeMap<Host, Disk>,
    off: BTreeSet<Host>,
}

impl Hosts {
    /// Creates the hosts, with their disks mounted below `state`.
    pub(crate) fn create(net: Net, state: &Path, disk_bytes: u64) -> anyhow::Result<Self> {
        ensure_isolated()?;
        let scratch = state.join("hosts");
        fs::create_dir_all(&scratch)?;
        run(&["mount", "-t", "tmpfs", "hosts", &text(&scratch)], "")?;
        let mut disks = BTreeMap::new();
        for host in Host::ALL {
            let image = scratch.join(format!("{}.img", host.name()));
            disks.insert(
                host,
                Disk::create(image, disk_dir(state, host), disk_bytes)?,
            );
        }
        Ok(Self {
            network: Network::create(net, scratch)?,
            disks,
            off: BTreeSet::new(),
        })
    }

    /// Returns a plan that runs the same program on `host`.
    pub(crate) fn on(&self, host: Host, plan: Plan) -> Plan {
        wrapped("nsenter", &[&self.network.enter_flag(host)], plan)
    }

    /// Whether `host` has no power.
    pub(crate) fn is_off(&self, host: Host) -> bool {
        self.off.contains(&host)
    }

    /// Replaces all packet filters between the hosts, in one step.
    ///
    /// # Errors
    /// `nft` fails.
    pub fn filter(&self, filters: &[Filter]) -> anyhow::Result<()> {
        self.network.filter(filters)
    }

    /// Replaces all packet filters by a limit of so many bytes a second in one direction.
    ///
    /// # Errors
    /// `nft` fails.
    pub fn limit_rate(&self, from: &[Host], to: &[Host], bytes: u32) -> anyhow::Result<()> {
        self.network.limit_rate(from, to, bytes)
    }

    /// Delays the packets between `host` and all other hosts, or ends that.
    ///
    /// # Errors
    /// Another host is delayed already, or the kernel has no TUN devices.
    pub fn set_round_trip(&self, host: Host, time: Option<Duration>) -> anyhow::Result<()> {
        let others = Vec::from_iter(Host::ALL.into_iter().filter(|it| *it != host));
        self.network.set_round_trip(&[&[host], &others], time)
    }

    /// Delays the packets between hosts of different `places`.
    ///
    /// # Errors
    /// As [`Self::set_round_trip`].
    pub fn separate(&self, places: &[&[Host]], round_trip: Duration) -> anyhow::Result<()> {
        self.network.set_round_trip(places, Some(round_trip))
    }

    /// Uses up the free space on the disk of `host`, or frees it.
    ///
    /// # Errors
    /// The disk cannot be written for another reason.
    pub fn set_disk_full(&mut self, host: Host, is_full: bool) -> anyhow::Result<()> {
        self.disk(host)?.set_full(is_full)
    }

    /// Makes writes to the disk of `host` stall, or ends that.
    ///
    /// # Errors
    /// The helper process cannot be started.
    pub fn set_disk_slow(&mut self, host: Host, is_slow: bool) -> anyhow::Result<()> {
        self.disk(host)?.set_slow(is_slow)
    }

    /// Makes the disk of `host` fail.
    ///
    /// # Errors
    /// A tool fails.
    pub fn damage_disk(&mut self, host: Host, defect: Defect) -> anyhow::Result<()> {
        self.disk(host)?.damage(defect)
    }

    /// Makes everything durable that was written to any disk.
    ///
    /// # Errors
    /// `sync` fails.
    pub fn sync_disks(&self) -> anyhow::Result<()> {
        self.disks.values().try_for_each(Disk::sync)
    }

    /// Copies the files of each disk to `disk-copy` beside its mount point.
    ///
    /// # Errors
    /// A copy cannot be written.
    pub fn copy_disks(&self) -> anyhow::Result<()> {
        self.disks.values().try_for_each(Disk::copy_out)
    }

    /// Disconnects the hosts at the same moment, so that no peer sees their sockets close. Then
    /// stops their disks, whose errors no peer can see either.
    pub(crate) fn switch_off(&mut self, hosts: &[Host]) -> anyhow::Result<()> {
        self.off.extend(hosts);
        self.network.disconnect(hosts)?;
        hosts.iter().try_for_each(|host| self.disk(*host)?.stop())
    }

    /// Connects the host with a network stack that knows none of its former connections.
    pub(crate) fn switch_on(&mut self, host: Host) -> anyhow::Result<()> {
        if self.off.remove(&host) {
            self.network.reconnect(host)?;
        }
        Ok(())
    }

    pub(crate) fn disk(&mut self, host: Host) -> anyhow::Result<&mut Disk> {
        let disk = self.disks.get_mut(&host);
        disk.with_context(|| format!("{} has no disk", host.name()))
    }
}

/// Refuses to change a network or mounts that this process shares with the one that started it.
fn ensure_isolated() -> anyhow::Result<()> {
    let parent = std::os::unix::process::parent_id();
    let is_own = |kind: &str| {
        let of = |process: &str| fs::read_link(format!("/proc/{process}/ns/{kind}"));
        matches!((of("self"), of(&parent.to_string())), (Ok(ours), Ok(its)) if ours != its)
    };
    let routes = fs::read_to_string("/proc/self/net/route").context("read the routes")?;
    anyhow::ensure!(
        is_own("net") && is_own("mnt") && routes.lines().count() <= 1,
        "hosts are created only in new network and mount namespaces: use `codis-drill run`"
    );
    Ok(())
}

/// Runs a tool to its end, with `input` on its standard input.
fn run(words: &[&str], input: &str) -> anyhow::Result<()> {
    let line = words.join(" ");
    let (program, args) = words.split_first().context("no program")?;
    let mut child = Command::new(program)
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("start `{line}`"))?;
    if let Some(mut stdin) = child.stdin.take() {
        // A tool that fails early closes its input, and its own message says more.
        let _closed = stdin.write_all(input.as_bytes());
    }
    let output = child.wait_with_output()?;
    let message = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "`{line}`: {}", message.trim());
    Ok(())
}

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}
