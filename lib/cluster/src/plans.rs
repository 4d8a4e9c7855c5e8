//! How each member of the layout is started: its directory, config file, arguments and log.
//!
//! Servers and sentinels rewrite their own config, and it holds their state (their master,
//! votes, epochs), so their file is rendered once and then left alone. Proxies and
//! dashboards never write theirs, so it is rendered at each start.
//!
//! On an isolated net the members start as the units in `conf/systemd` start them: config files are
//! only read, and all that a process stores is on the disk of its host.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::time::Duration;

use crate::programs::Programs;
use codis_core::guard::Reads;
use codis_core::write_ack::WriteAck;

use crate::conf::files;
use crate::layout::{Host, Layout, Member, PRODUCT, Role};
use crate::process::Plan;
use crate::spec::Spec;
use crate::{etcd, hosts, standard};

/// The variable that names the log file of the scripts.
pub(crate) const SCRIPT_LOG: &str = "CODIS_SCRIPT_LOG";

/// An `appendfsync` in the file of each server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fsync {
    /// Replicas sync each write too.
    Always,
    /// A power cut loses the last writes.
    Everysec,
}

/// The settings in which clusters differ. The default is the [`standard`] product.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Time without an answer after which a server counts as down.
    pub down_after: Duration,
    /// Time after which a stalled failover is aborted. Isolated hosts keep the
    /// shipped value.
    pub failover_timeout: Duration,
    /// How long a dashboard remains the leader without a reply from the coordinator.
    pub leader_lease: Duration,
    /// `ha_replace_after`; `None` keeps the shipped value.
    pub replace_after: Option<Duration>,
    /// Whether two more servers run, for a group that is added later.
    pub has_spare: bool,
    /// How many servers in no group run on each host that has a sentinel.
    pub pool_per_host: u8,
    /// `proxy_write_ack` of the product.
    pub write_ack: WriteAck,
    /// `ha_min_sync` of the product.
    pub min_sync: usize,
    /// The size of each isolated host's disk.
    pub disk_bytes: u64,
    /// `ha_read_lease` and `proxy_read_ack` of the proxies. With `None`, `"sync"` has its default
    /// reads, and the other modes have leases.
    pub reads: Option<Reads>,
    /// `None` leaves `appendfsync` to its default.
    pub fsync: Option<Fsync>,
    /// Whether the files select `"sync"`, leases and `always`, which another release may not have
    /// as its defaults.
    pub states_defaults: bool,
    /// `proxy_allow_flush`, `proxy_allow_monitor` and `proxy_allow_client_kill` of the proxies.
    pub allows_flush: bool,
    /// Whether a new product gets the pinned databases 1 to 15.
    pub pins_databases: bool,
    /// Whether `codis-server-start` starts the servers. On isolated hosts it always does.
    pub uses_server_start: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            down_after: Duration::from_secs(1),
            failover_timeout: Duration::from_secs(10),
            leader_lease: Duration::from_secs(10),
            replace_after: None,
            has_spare: false,
            pool_per_host: 0,
            write_ack: standard::WRITE_ACK,
            min_sync: 0,
            disk_bytes: 16 << 20,
            reads: None,
            fsync: None,
            states_defaults: false,
            allows_flush: false,
            pins_databases: false,
            uses_server_start: standard::HAS_IDS,
        }
    }
}

/// Writes the files of members and plans their start.
#[derive(Clone, Debug)]
pub struct Planner {
    layout: Layout,
    programs: Programs,
    state: PathBuf,
    settings: Settings,
    /// The members that run another program than the usual one, by name.
    pub(crate) replaced: BTreeMap<String, PathBuf>,
    /// The hosts with a member of etcd. Without any, the dashboards share a directory.
    pub(crate) etcd_hosts: Vec<Host>,
}

impl Planner {
    /// A planner for `layout` with everything below `state`, an absolute path.
    pub const fn new(
        layout: Layout,
        programs: Programs,
        state: PathBuf,
        settings: Settings,
    ) -> Self {
        Self {
            layout,
            programs,
            state,
            settings,
            replaced: BTreeMap::new(),
            etcd_hosts: Vec::new(),
        }
    }

    /// Returns the settings that all plans follow.
    pub const fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The directory of `member`.
    pub fn dir(&self, member: &Member) -> PathBuf {
        self.state.join(member.name())
    }

    /// The directory of `member` on the disk of its isolated host.
    pub fn data_dir(&self, member: &Member) -> PathBuf {
        let name = format!("{}-{}", member.role.program(), member.addr.port());
        hosts::disk_dir(&self.state, member.host).join(name)
    }

    /// The log of `member`.
    pub fn log(&self, member: &Member) -> PathBuf {
        self.dir(member).join("log")
    }

    /// Where the scripts run by the sentinel `member` write.
    pub fn script_log(&self, member: &Member) -> PathBuf {
        self.dir(member).join("scripts.log")
    }

    /// Puts the scripts where the sentinels will find them.
    ///
    /// # Errors
    /// The state directory cannot be written.
    pub(crate) fn write_scripts(&self) -> io::Result<()> {
        let dir = self.state.join("scripts");
        fs::create_dir_all(&dir)?;
        for (file, text) in [
            (self.script("notify.sh"), files::NOTIFY),
            (self.script("client-reconfig.sh"), files::CLIENT_RECONFIG),
        ] {
            fs::write(&file, text)?;
            fs::set_permissions(&file, fs::Permissions::from_mode(0o755))?;
        }
        Ok(())
    }

    /// Writes the config file of `member` and returns how to start it.
    ///
    /// # Errors
    /// The state directory cannot be written.
    pub fn plan(&self, member: &Member) -> io::Result<Plan> {
        if self.layout.net.is_isolated() {
            // On a full disk this fails, and the process has to cope.
            let _full = fs::create_dir_all(self.data_dir(member));
        }
        self.spec(member).plan()
    }

    /// Returns the settings and arguments of `member`.
    pub fn spec(&self, member: &Member) -> Spec {
        let (dir, addr) = (self.dir(member), &member.addr);
        let program = self.replaced.get(&member.name()).cloned();
        let program = program.unwrap_or_else(|| self.programs.file(member.role.program()));
        let is_isolated = self.layout.net.is_isolated();
        let spec = match member.role {
            Role::Redis { .. } => self.with_fsync(self.server(program, member)).keep_config(),
            Role::Sentinel if is_isolated => Spec::sentinel(program, dir, addr)
                .unset("dir")
                .state_dir(&self.data_dir(member))
                .keep_config(),
            Role::Sentinel => Spec::sentinel(program, dir, addr)
                .announced()
                .set("sentinel announce-port", addr.port())
                .set("# codis-ha metrics-bind", member.admin.host())
                .set("# codis-ha metrics-port", member.admin.port())
                .set("sentinel deny-scripts-reconfig", "no")
                .env(SCRIPT_LOG, self.script_log(member).display())
                .keep_config(),
            Role::Proxy => self.proxy(program, member),
            Role::Dashboard => self.dashboard(program, member),
            Role::FrontEnd => Spec::front_end(program, dir, addr)
                .arg(format!("--filesystem={}", self.coordinator().display())),
        };
        spec.shipped()
    }

    fn server(&self, program: PathBuf, member: &Member) -> Spec {
        let (dir, addr) = (self.dir(member), &member.addr);
        let starter = self.programs.file("codis-server-start");
        let spec = if self.layout.net.is_isolated() {
            Spec::server_start(starter, dir, addr).state_dir(&self.data_dir(member))
        } else {
            let plain = Spec::server(&program, &dir, addr)
                .announced()
                .set("replica-announce-port", addr.port());
            if !self.settings.uses_server_start {
                return plain;
            }
            // The settings and the data are where a plain server has them, so a state directory
            // of plain servers stays usable.
            plain.omit("appendfsync").program(starter).state_dir(&dir)
        };
        let sentinels = self.layout.sentinels();
        let sentinels: Vec<_> = sentinels.map(|it| it.addr.to_string()).collect();
        spec.env("CODIS_SENTINELS", sentinels.join(","))
            .env("CODIS_SERVER_PROGRAM", program.display())
    }

    fn with_fsync(&self, spec: Spec) -> Spec {
        let stated = self.settings.states_defaults.then_some(Fsync::Always);
        match self.settings.fsync.or(stated) {
            Some(Fsync::Always) => spec.set("appendfsync", "always"),
            Some(Fsync::Everysec) => spec.set("appendfsync", "everysec"),
            None => spec,
        }
    }

    const fn has_default_mode(&self) -> bool {
        matches!(self.settings.write_ack, WriteAck::Sync) && !self.settings.states_defaults
    }

    fn proxy(&self, program: PathBuf, member: &Member) -> Spec {
        let dir = self.dir(member);
        let mut spec = Spec::proxy(program, dir, PRODUCT, &member.addr, &member.admin)
            .arg(format!("--dashboard={}", self.layout.dashboard_list()));
        let disk = match self.layout.net.is_isolated() {
            true => self.data_dir(member),
            false => self.dir(member),
        };
        spec = spec.set("ha_cache", disk.join("proxy.routes").display());
        if let Some(addr) = member.sentinel_port() {
            spec = spec.set("proxy_sentinel_addr", addr);
        }
        let stated = (!self.has_default_mode()).then_some(Reads::Leased);
        if let Some(reads) = self.settings.reads.or(stated) {
            spec = spec
                .set_flag("ha_read_lease", reads != Reads::Unleased)
                .set_flag("proxy_read_ack", reads == Reads::Confirmed);
        }
        if self.settings.allows_flush {
            spec = spec
                .set_flag("proxy_allow_flush", true)
                .set_flag("proxy_allow_monitor", true)
                .set_flag("proxy_allow_client_kill", true);
        }
        spec
    }

    fn dashboard(&self, program: PathBuf, member: &Member) -> Spec {
        let quorum = self.layout.sentinels().count() / 2 + 1;
        let spec = Spec::dashboard(program, self.dir(member), PRODUCT, &member.addr);
        let members = self.etcd_hosts.iter();
        let members = Vec::from_iter(members.map(|host| etcd::addr(self.layout.net, *host)));
        let spec = match members.is_empty() {
            true => spec.coordinator("filesystem", self.coordinator().display()),
            false => spec.coordinator("etcd", members.join(",")),
        };
        let spec = spec
            .set_duration("leader_lease", self.settings.leader_lease)
            .set_number("sentinel_quorum", quorum)
            .set_duration("sentinel_down_after", self.settings.down_after);
        let spec = match self.settings.replace_after {
            Some(after) => spec.set_duration("ha_replace_after", after),
            None => spec,
        };
        let spec = match self.settings.write_ack {
            WriteAck::Replicas(count) => spec.set_number("proxy_write_ack", count.into()),
            WriteAck::Sync if self.has_default_mode() && self.settings.min_sync == 0 => spec,
            WriteAck::Sync => spec
                .set("proxy_write_ack", WriteAck::Sync)
                .set_number("ha_min_sync", self.settings.min_sync),
        };
        if self.layout.net.is_isolated() {
            // Below the down-after of drills, so that it takes effect.
            return spec.set("sentinel_unreachable_after", "500ms");
        }
        let (notify, reconfig) = (self.script("notify.sh"), self.script("client-reconfig.sh"));
        spec.set_duration("sentinel_failover_timeout", self.settings.failover_timeout)
            .set("sentinel_notification_script", notify.display())
            .set("sentinel_client_reconfig_script", reconfig.display())
    }

    /// The directory that the dashboards share.
    pub fn coordinator(&self) -> PathBuf {
        self.state.join("coordinator")
    }

    fn script(&self, name: &str) -> PathBuf {
        self.state.join("scripts").join(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::Net;

    #[test]
    fn the_defaults_are_written_only_for_another_release() {
        for states_defaults in [false, true] {
            let state = tempfile::tempdir().unwrap();
            let (layout, programs) = (Layout::six_hosts(Net::STANDARD), Programs::in_dir("/none"));
            let settings = Settings {
                states_defaults,
                ..Settings::default()
            };
            let planner = Planner::new(layout.clone(), programs, state.path().into(), settings);
            let mut text = String::new();
            for member in &layout.members {
                planner.plan(member).unwrap();
                let file = planner.spec(member).config_file();
                text.extend(file.map(|it| fs::read_to_string(it).unwrap()));
            }
            for key in [
                "appendfsync ",
                "proxy_write_ack = \"",
                "ha_read_lease ",
                "proxy_read_ack ",
            ] {
                let is_written = text.lines().any(|line| line.starts_with(key));
                assert_eq!(is_written, states_defaults, "{key}");
            }
        }
    }

    #[test]
    fn a_server_keeps_what_it_rewrote_and_a_proxy_does_not() {
        let state = tempfile::tempdir().unwrap();
        let layout = Layout::six_hosts(Net::STANDARD);
        let programs = Programs::in_dir("/nowhere");
        let planner = Planner::new(
            layout.clone(),
            programs,
            state.path().to_owned(),
            Settings::default(),
        );
        let again = |member: &Member, name: &str| {
            planner.plan(member).unwrap();
            let file = planner.dir(member).join(name);
            fs::write(&file, "changed").unwrap();
            planner.plan(member).unwrap();
            fs::read_to_string(file).unwrap() == "changed"
        };
        assert!(again(layout.redis().next().unwrap(), "redis.conf"));
        assert!(again(layout.sentinels().next().unwrap(), "sentinel.conf"));
        assert!(!again(layout.proxies().next().unwrap(), "proxy.toml"));
    }
}
