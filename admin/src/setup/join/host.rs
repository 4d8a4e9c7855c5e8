//! Checks the machine that `join` runs on.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, bail};
use codis_core::applies::Abilities;
use codis_core::server_version::ServerVersion;
use codis_runtime::tls::{self, Mode};
use tempfile::TempDir;

use super::distribution;
use super::edits::Action;
use super::record::Record;
use super::systemd::Units;
use crate::apply::cluster::Host;
use crate::apply::settings::{Program, SERVER_PROGRAM};
use crate::output::bytes;
use crate::setup::bundle::Bundle;
use crate::setup::description::port_of;
use crate::setup::files::{ETCD_UNIT, Installation, PROXY_UNIT, SERVER_VARIABLES, etcd_data};
use crate::setup::layout::Layout;

pub(crate) const STATE: &str = "/var/lib/codis";
/// The data of the servers that have ended.
pub(crate) const REMOVED: &str = "/var/lib/codis/removed";
const REDIS_MIN: [u32; 2] = [6, 2];

/// The ids of the owners of files.
pub(crate) struct Accounts {
    pub codis: u32,
    pub codis_group: u32,
    /// The user, if the host gets a member of etcd.
    pub etcd: Option<u32>,
}

impl Accounts {
    pub(crate) fn read(has_etcd: bool) -> anyhow::Result<Self> {
        let id = |flag: &str, account: &str, package: &str| {
            let id = printed("id", &[flag, account]).and_then(|it| it.trim().parse().ok());
            id.with_context(|| format!("the account {account} is missing: install {package}"))
        };
        Ok(Self {
            codis: id("-u", "codis", "codis-common")?,
            codis_group: id("-g", "codis", "codis-common")?,
            etcd: has_etcd
                .then(|| id("-u", "etcd", "etcd-server"))
                .transpose()?,
        })
    }
}

fn printed(program: &str, arguments: &[&str]) -> Option<String> {
    let output = Command::new(program).args(arguments).output().ok()?;
    (output.status.success()).then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Returns `None` if the file does not exist.
pub(crate) fn read(path: &str) -> anyhow::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("cannot read {path}")),
    }
}

/// Creates a folder in memory that only root can read.
pub(crate) fn private_folder() -> anyhow::Result<TempDir> {
    let mut builder = tempfile::Builder::new();
    let builder = builder
        .prefix("codis-join")
        .permissions(fs::Permissions::from_mode(0o700));
    builder.tempdir_in("/run").context("cannot write to /run")
}

/// A socket that is connected to an address of this machine sends from that address. Binding to it
/// would prove nothing under `ip_nonlocal_bind`. No packet is sent.
pub(crate) fn has_address(host: &Host) -> bool {
    let source = || {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
        socket.connect((host.address, 9))?;
        socket.local_addr()
    };
    source().is_ok_and(|it| it.ip() == host.address)
        || (fs::read_to_string("/proc/sys/net/ipv4/ip_nonlocal_bind")
            .is_ok_and(|it| it.trim() == "0")
            && UdpSocket::bind((host.address, 0)).is_ok())
}

pub(crate) fn check_address(bundle: &Bundle) -> anyhow::Result<()> {
    if has_address(&bundle.host) {
        return Ok(());
    }
    let advice = match bundle
        .layout
        .cluster
        .hosts
        .iter()
        .find(|it| has_address(it))
    {
        Some(host) => format!("use {}.tar here", host.label()),
        None => {
            "copy it to that host. If that is this one, `init` needs an address of `ip address`"
                .to_owned()
        }
    };
    let address = bundle.host.address;
    bail!("the bundle is for {address}, which is no address of this host: {advice}")
}

pub(crate) fn check_dates(identity: PathBuf) -> anyhow::Result<()> {
    let options = tls::Options {
        redis: Mode::On,
        cert_file: Some(identity.clone()),
        key_file: Some(identity.clone()),
        ca_file: Some(identity),
        ..tls::Options::default()
    };
    options.check(tls::Role::Client).context(
        "the bundle's certificate is not valid now: check the clocks here and where `init` runs, \
         and repeat `init`",
    )
}

fn has_entries(folder: &Path) -> bool {
    fs::read_dir(folder).is_ok_and(|mut it| it.next().is_some())
}

pub(crate) fn has_etcd_data(layout: &Layout) -> bool {
    let entries = fs::read_dir(format!("{}/member/wal", etcd_data(layout)));
    let mut entries = entries.into_iter().flatten().flatten();
    entries.any(|it| it.path().extension().is_some_and(|it| it == "wal"))
}

pub(crate) fn has_server_data(addr: &str) -> bool {
    has_entries(Path::new(&format!("{STATE}/server-{}", port_of(addr))))
}

/// Describes the settings and the data that no join for this cluster has made.
pub(crate) fn foreign_data(
    bundle: &Bundle,
    record: &Record,
    actions: &BTreeMap<String, Action>,
) -> Vec<String> {
    let edited = actions.iter().filter(|it| *it.1 == Action::Foreign);
    let mut found = Vec::from_iter(edited.map(|it| it.0.clone()));
    if record.name.is_none() {
        let entries = fs::read_dir(STATE).into_iter().flatten().flatten();
        let paths = entries
            .map(|it| it.path())
            .chain([etcd_data(&bundle.layout).into()]);
        let is_data = |path: &PathBuf| has_entries(path) || path.ends_with("proxy.routes");
        let data = paths
            .filter(|it| !it.ends_with("lost+found") && it != Path::new(REMOVED) && is_data(it));
        found.extend(data.map(|it| it.display().to_string()));
    }
    let problem = format!(
        "this host has settings or data that `join` has not written: {}. If no cluster needs them, \
         stop their services, and move them away",
        found.join(" ")
    );
    Vec::from_iter((!found.is_empty()).then_some(problem))
}

/// Describes the ports that other processes have. The units `to_disable` will free theirs, but
/// they listen only on loopback.
pub(crate) fn used_ports(
    host: &Host,
    installation: &Installation,
    units: &Units,
    record: &Record,
    to_disable: &[String],
) -> Vec<String> {
    let mut problems = Vec::new();
    let freed = Vec::from_iter(to_disable.iter().flat_map(|it| distribution::ports(it)));
    for unit in &installation.units {
        let name = unit.name.as_str();
        let stays = units.is_running(name) && !to_disable.contains(&unit.name);
        // A proxy opens its ports itself if their socket is stopped.
        let is_open = stays || (name.ends_with(".socket") && units.is_running(PROXY_UNIT));
        if units.is_running(name) && record.name.is_none() && name != ETCD_UNIT {
            problems.push(format!(
                "{name} runs already: if no cluster needs it, stop it"
            ));
        }
        for port in unit.ports.iter().filter(|_| !is_open) {
            let address = match freed.contains(&port) {
                true => host.address,
                false => Ipv4Addr::UNSPECIFIED,
            };
            if TcpListener::bind((address, *port)).is_err() {
                let other = match unit.package {
                    "codis-server" => ", or change that port in cluster.toml and repeat `init`",
                    _ => "",
                };
                problems.push(format!(
                    "port {port} of {name} is in use: stop what `ss -ltnp sport = :{port}` \
                     shows{other}"
                ));
            }
        }
    }
    problems
}

/// Checks the memory and the server program, if a server gets a new file.
pub(crate) fn unfit_for_servers(
    bundle: &Bundle,
    actions: &BTreeMap<String, Action>,
) -> Vec<String> {
    let mut written = actions.iter().filter(|it| it.1.writes());
    if !written.any(|it| it.0.starts_with("/etc/codis/server/") || it.0 == SERVER_VARIABLES) {
        return Vec::new();
    }
    let Layout { wanted, cluster } = &bundle.layout;
    let (needed, total) = (wanted.memory_of(cluster, &bundle.host), memory());
    let memory = (total < needed).then(|| {
        format!(
            "this host has {} of memory, and needs {} for {} servers with a maxmemory of {}: add \
             memory, or repeat `init` with a lower --data",
            bytes(total),
            bytes(needed),
            wanted.server_ports(&bundle.host).len(),
            cluster.maxmemory
        )
    });
    let program = match server_program(bundle).map(|it| it.1.number) {
        Some(version) if version >= REDIS_MIN => None,
        Some([major, minor]) => Some(format!(
            "Redis {major}.{minor} is too old: install 6.2 or newer"
        )),
        None => Some(format!(
            "{} does not run here: install it",
            server_programs(bundle).join(" or ")
        )),
    };
    memory.into_iter().chain(program).collect()
}

/// Returns the memory of the machine, or the limit of its container.
fn memory() -> u64 {
    let system = rustix::system::sysinfo();
    let total = system.totalram * u64::from(system.mem_unit);
    let measured = codis_runtime::usage::measure_memory(Path::new("/"), std::process::id());
    let limit = measured.and_then(|it| it.0.container);
    limit.map_or(total, |it| it.1)
}

/// The version of a server's program.
pub(crate) struct Version {
    number: [u32; 2],
    is_valkey: bool,
    /// With the patch number.
    pub exact: Option<ServerVersion>,
}

impl Version {
    /// Reads `Redis server v=7.0.15 sha=...`.
    fn parse(program: &str, text: &str) -> Option<Self> {
        let version = text.split(' ').find_map(|it| it.strip_prefix("v="))?;
        let mut numbers = version.split('.').map(|it| it.parse().ok());
        let is_valkey = !text.starts_with("Redis") || program.contains("valkey");
        Some(Self {
            number: [numbers.next()??, numbers.next()??],
            is_valkey,
            exact: ServerVersion::parse(version, is_valkey),
        })
    }

    pub(crate) fn abilities(&self) -> Abilities {
        let field = if self.is_valkey {
            "valkey_version"
        } else {
            "redis_version"
        };
        let number = format!("{}.{}", self.number[0], self.number[1]);
        Abilities::read(|name| (name == field).then_some(&*number))
    }
}

/// Returns the programs that `codis-server-start` tries.
fn server_programs(bundle: &Bundle) -> Vec<String> {
    let table = bundle
        .layout
        .cluster
        .settings_at(&bundle.host, Program::Server);
    let named = table.get(SERVER_PROGRAM).map(|it| it.arguments());
    named.unwrap_or_else(|| vec!["redis-server".to_owned(), "valkey-server".to_owned()])
}

pub(crate) fn server_program(bundle: &Bundle) -> Option<(String, Version)> {
    server_programs(bundle).into_iter().find_map(|program| {
        let version = Version::parse(&program, &printed(&program, &["--version"])?)?;
        Some((program, version))
    })
}

/// Creates the folder of the backups, unless it exists.
pub(crate) fn create_target(bundle: &Bundle, accounts: &Accounts) -> anyhow::Result<()> {
    let backup = bundle.layout.cluster.backup.iter();
    let mut own =
        backup.filter(|it| bundle.layout.follows_backup(&bundle.host) && !it.is_in_bucket());
    let Some(target) = own
        .next()
        .map(|it| Path::new(&it.target))
        .filter(|it| !it.exists())
    else {
        return Ok(());
    };
    let create = || {
        let missing = Vec::from_iter(target.ancestors().take_while(|it| !it.exists()));
        for folder in missing.into_iter().rev() {
            fs::create_dir(folder)?;
            let mode = if folder == target { 0o750 } else { 0o755 };
            fs::set_permissions(folder, fs::Permissions::from_mode(mode))?;
        }
        std::os::unix::fs::chown(target, Some(accounts.codis), Some(accounts.codis_group))
    };
    create().with_context(|| format!("cannot create {}", target.display()))
}
