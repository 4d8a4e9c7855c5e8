//! How each member of the layout is started: its directory, config file, arguments and log.
//!
//! Servers and sentinels rewrite their own config, and what they wrote is their memory (whom they
//! follow, votes, epochs), so their file is rendered once and then left alone. Proxies and
//! dashboards never write theirs, so it is rendered at each start.
//!
//! On an isolated net the members start as the units in `conf/systemd` start them: config files are
//! only read, and all that a process stores is on the disk of its host.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use codis_core::lex::quote;
use codis_core::write_ack::WriteAck;
use codis_harness::programs::Programs;

use crate::conf::{Rendering, files};
use crate::hosts;
use crate::layout::{Layout, Member, PRODUCT, Role};
use crate::process::Plan;

/// The variable that tells the scripts where to write.
pub const SCRIPT_LOG: &str = "CODIS_SCRIPT_LOG";

/// What may differ between two clusters.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Time without an answer after which a server counts as down.
    pub down_after: Duration,
    /// After how long a failover that does not get on is given up. Isolated hosts keep the
    /// shipped value.
    pub failover_timeout: Duration,
    /// Lease of the leader: how long a dashboard leads without an answer from the coordinator.
    pub leader_lease: Duration,
    /// Whether two more servers run, for a group that is added later.
    pub has_spare: bool,
    /// `proxy_write_ack` of the product.
    pub write_ack: WriteAck,
    /// `ha_read_lease` of the proxies.
    pub has_read_lease: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            down_after: Duration::from_secs(1),
            failover_timeout: Duration::from_secs(10),
            leader_lease: Duration::from_secs(10),
            has_spare: false,
            write_ack: WriteAck::default(),
            has_read_lease: false,
        }
    }
}

/// Writes what members need and says how to start them.
#[derive(Clone, Debug)]
pub struct Planner {
    layout: Layout,
    programs: Programs,
    state: PathBuf,
    settings: Settings,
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
        }
    }

    /// The settings.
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
    pub fn write_scripts(&self) -> io::Result<()> {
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

    /// Writes the config file of `member` and says how to start it.
    ///
    /// # Errors
    /// The state directory cannot be written.
    pub fn plan(&self, member: &Member) -> io::Result<Plan> {
        let dir = self.dir(member);
        fs::create_dir_all(&dir)?;
        let mut env = Vec::new();
        let mut program = member.role.program();
        let is_isolated = self.layout.net.is_isolated();
        if is_isolated {
            // On a full disk this fails, and the process has to cope.
            let _full = fs::create_dir_all(self.data_dir(member));
        }
        let args = match member.role {
            Role::Redis { .. } if is_isolated => {
                program = "codis-server-start";
                env = self.server_env();
                let rendered = Rendering::words(files::SERVER)
                    .set("bind", member.addr.host())
                    .set("port", member.addr.port());
                self.with_state_dir(member, write_once(&dir.join("server.conf"), &rendered)?)
            }
            Role::Sentinel if is_isolated => {
                let rendered = Rendering::words(files::SENTINEL).set("bind", member.addr.host());
                self.with_state_dir(member, write_once(&dir.join("sentinel.conf"), &rendered)?)
            }
            Role::Redis { .. } => {
                let rendered = self.redis(member, &dir);
                vec![write_once(&dir.join("redis.conf"), &rendered)?]
            }
            Role::Sentinel => {
                env.push((SCRIPT_LOG.to_owned(), text(&self.script_log(member))));
                vec![write_once(
                    &dir.join("sentinel.conf"),
                    &sentinel(member, &dir),
                )?]
            }
            Role::Proxy => vec![
                config_flag(write(&dir.join("proxy.toml"), &self.proxy(member))?),
                format!("--dashboard={}", self.layout.dashboard_list()),
            ],
            Role::Dashboard => {
                let rendered = self.dashboard(member);
                vec![config_flag(write(&dir.join("dashboard.toml"), &rendered)?)]
            }
            Role::FrontEnd => {
                let store = text(&self.state.join("coordinator"));
                vec![
                    format!("--listen={}", member.addr),
                    format!("--filesystem={store}"),
                ]
            }
        };
        Ok(Plan {
            program: self.programs.file(program),
            args,
            log: self.log(member),
            env,
            dir,
        })
    }

    fn with_state_dir(&self, member: &Member, config: String) -> Vec<String> {
        let dir = text(&self.data_dir(member));
        vec![config, "--state-dir".to_owned(), dir]
    }

    fn server_env(&self) -> Vec<(String, String)> {
        let sentinels = self.layout.sentinels();
        let sentinels: Vec<_> = sentinels.map(|it| it.addr.to_string()).collect();
        let server = text(&self.programs.redis_server);
        vec![
            ("CODIS_SENTINELS".to_owned(), sentinels.join(",")),
            ("CODIS_SERVER_PROGRAM".to_owned(), server),
        ]
    }

    fn proxy(&self, member: &Member) -> Rendering {
        let mut rendering = Rendering::toml(files::PROXY)
            .set("product_name", PRODUCT)
            .set("admin_addr", &member.admin)
            .set("proxy_addr", &member.addr);
        if self.layout.net.is_isolated() {
            let cache = self.data_dir(member).join("proxy.routes");
            rendering = rendering.set("ha_cache", text(&cache));
        }
        if self.settings.has_read_lease {
            rendering = rendering.set_flag("ha_read_lease", true);
        }
        rendering
    }

    fn script(&self, name: &str) -> PathBuf {
        self.state.join("scripts").join(name)
    }

    fn redis(&self, member: &Member, dir: &Path) -> Rendering {
        Rendering::words(files::REDIS)
            .set("bind", member.addr.host())
            .set("port", member.addr.port())
            .set("replica-announce-ip", member.addr.host())
            .set("replica-announce-port", member.addr.port())
            .set("dir", quote(&text(dir)))
    }

    fn dashboard(&self, member: &Member) -> Rendering {
        let millis = |span: Duration| format!("{}ms", span.as_millis());
        let quorum = self.layout.sentinels().count() / 2 + 1;
        let rendering = Rendering::toml(files::DASHBOARD)
            .set("product_name", PRODUCT)
            .set("admin_addr", &member.addr)
            .set("coordinator_name", "filesystem")
            .set("coordinator_addr", text(&self.state.join("coordinator")))
            .set("leader_lease", millis(self.settings.leader_lease))
            .set_number("sentinel_quorum", quorum)
            .set("sentinel_down_after", millis(self.settings.down_after));
        let rendering = match self.settings.write_ack {
            WriteAck::Replicas(count) => rendering.set_number("proxy_write_ack", count.into()),
            WriteAck::Sync => rendering.set("proxy_write_ack", WriteAck::Sync),
        };
        if self.layout.net.is_isolated() {
            return rendering;
        }
        rendering
            .set(
                "sentinel_failover_timeout",
                millis(self.settings.failover_timeout),
            )
            .set(
                "sentinel_notification_script",
                text(&self.script("notify.sh")),
            )
            .set(
                "sentinel_client_reconfig_script",
                text(&self.script("client-reconfig.sh")),
            )
    }
}

fn sentinel(member: &Member, dir: &Path) -> Rendering {
    Rendering::words(files::SENTINEL)
        .set("bind", member.addr.host())
        .set("port", member.addr.port())
        .set("dir", quote(&text(dir)))
        .set("sentinel announce-ip", member.addr.host())
        .set("sentinel announce-port", member.addr.port())
        .set("# codis-ha metrics-bind", member.admin.host())
        .set("# codis-ha metrics-port", member.admin.port())
        .set("sentinel deny-scripts-reconfig", "no")
}

fn config_flag(file: String) -> String {
    format!("--config={file}")
}

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

fn write(file: &Path, rendering: &Rendering) -> io::Result<String> {
    fs::write(file, rendering.text())?;
    Ok(text(file))
}

fn write_once(file: &Path, rendering: &Rendering) -> io::Result<String> {
    if file.exists() {
        Ok(text(file))
    } else {
        write(file, rendering)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::Net;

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
