//! What `init` prints: the layout, and the next commands.

use std::collections::BTreeMap;
use std::fmt;

use codis_core::write_ack::WriteAck;
use jiff::civil::Date;
use serde::Serialize;

use crate::apply::cluster::{Host, Role};
use crate::apply::note_line;
use crate::output::{Answer, bytes, table};
use crate::setup::content::Content;
use crate::setup::folder::{Folder, authorities};
use crate::setup::layout::Layout;
use crate::setup::rotation::cluster::reminders;
use crate::setup::secrets::Secret;
use codis_core::escape::shell_word;

const SHARDED: &str = "\
Database 0 is sharded: a transaction or a script there needs a common {tag} in its keys.
Frameworks and queues need a pinned database, such as 1, or a cluster of `init --unsharded`.";

const REPAIR: &str = "\
If two hosts with etcd are lost, continue with \"Two lost hosts\" in docs/runbook.md.
   Otherwise restart what `join` names, and see \"A group is lost\" in docs/restore.md.
   Only then finish here:";

/// What the operator does next.
pub(crate) enum Next {
    Create,
    /// These hosts get other files.
    Change(Vec<Host>),
    Replace {
        lost: Box<Host>,
        new: Box<Host>,
        /// The other hosts get other files too.
        concerns_others: bool,
        /// The operator has given up a copy, so a group may have no master.
        accepts_loss: bool,
    },
    /// These hosts must confirm a round of a rotation. The text says what it does.
    Round(Vec<Host>, Option<String>),
    /// All hosts get the CAs of `--recover`.
    Trust,
}

/// Also the value of `--output json`.
#[derive(Serialize)]
pub(crate) struct Report {
    name: String,
    groups: usize,
    /// `sharded`, `unsharded` or `pinned`.
    database_0: &'static str,
    maxmemory: u64,
    hosts: Vec<Row>,
    /// The last day of the certificates for `etcd` and for `tls`.
    certificates: BTreeMap<&'static str, String>,
    steps: Vec<Step>,
    warnings: Vec<String>,
    #[serde(skip)]
    folder: String,
    /// `deploy` can take the steps.
    #[serde(skip)]
    can_deploy: bool,
}

#[derive(Serialize)]
struct Row {
    host: String,
    address: String,
    zone: Option<String>,
    roles: Vec<&'static str>,
    /// Each port, with its group.
    servers: Vec<String>,
    /// The bytes that the host needs.
    memory: u64,
    bundle: String,
}

#[derive(Serialize)]
struct Step {
    text: String,
    commands: Vec<String>,
}

impl Report {
    pub(super) fn new(folder: &Folder, content: &Content, next: Next, today: Date) -> Self {
        let (layout, cluster) = (&content.layout, &content.layout.cluster);
        let keeps_old = content.state.unconfirmed_ca.is_some();
        let issued = authorities(cluster)
            .filter(|it| !(keeps_old && it.identity == Secret::TlsIdentity))
            .filter(|_| !matches!(next, Next::Trust));
        let certificates = issued.map(|it| {
            let is_etcd = it.identity == Secret::EtcdIdentity;
            (
                if is_etcd { "etcd" } else { "tls" },
                it.expiry(today).to_string(),
            )
        });
        let mut warnings = warnings(folder, content);
        if let Next::Replace { lost, .. } = &next {
            warnings.push(format!(
                "the lost machine must stay off until its disk is erased: {} still has the \
                 secrets, and its services start when it boots",
                lost.label()
            ));
        }
        Self {
            name: cluster.name.clone(),
            groups: layout.wanted.groups.len(),
            database_0: match layout.wanted.groups.len() {
                _ if layout.pins_db0() => "pinned",
                1 => "unsharded",
                _ => "sharded",
            },
            maxmemory: cluster.maxmemory.bytes().unsigned_abs(),
            hosts: cluster
                .hosts
                .iter()
                .map(|it| row(folder, layout, it))
                .collect(),
            certificates: certificates.collect(),
            can_deploy: !matches!(next, Next::Replace { accepts_loss, .. } if accepts_loss),
            steps: steps(folder, layout, next),
            warnings,
            folder: folder.path.display().to_string(),
        }
    }

    pub(crate) fn answer(&self) -> anyhow::Result<Answer> {
        let notes = self
            .warnings
            .iter()
            .map(|it| note_line(&format!("warning: {it}")));
        Answer::lines_and_notes(self.to_string(), notes.collect(), self)
    }
}

fn warnings(folder: &Folder, content: &Content) -> Vec<String> {
    let Content { layout, state, .. } = content;
    let mut warnings = layout.cluster.risks();
    warnings.extend(reminders(folder, content));
    if let Some(mode) = layout.wanted.write_ack.filter(|it| *it != WriteAck::Sync) {
        warnings.push(format!(
            "write_ack = {mode} removes a protection: one fault can lose or stop writes"
        ));
    }
    warnings.extend(layout.critical_zone().map(|zone| {
        format!("zone {zone} has most sentinels, so its loss stops the cluster: use three zones")
    }));
    let backup = layout.cluster.backup.iter().filter(|it| !it.is_in_bucket());
    let follower = layout
        .cluster
        .hosts
        .iter()
        .filter(|it| layout.follows_backup(it));
    warnings.extend(backup.zip(follower).map(|(backup, host)| {
        let (target, host) = (&backup.target, host.label());
        format!(
            "the backups in {target} are lost with {host}, unless that folder is a network mount"
        )
    }));
    if let Some(unconfirmed) = &state.unconfirmed_ca {
        warnings.push(format!(
            "the hosts keep their old certificates for TLS, which still expire. Give {} to all \
             applications, browsers and Prometheus. Then run: codis-admin init {} --confirm-ca",
            folder.file(Secret::TlsCa).display(),
            folder.word()
        ));
        let withheld = unconfirmed
            .withheld
            .iter()
            .filter_map(|it| layout.cluster.host(*it));
        warnings.extend(withheld.map(|it| format!("{} runs no proxy until then", it.label())));
    }
    warnings
}

fn row(folder: &Folder, layout: &Layout, host: &Host) -> Row {
    let wanted = &layout.wanted;
    let server = |port: u16| {
        let mut groups = wanted.groups.iter();
        match groups.find(|it| it.1.contains(&host.addr(port))) {
            Some((id, _)) => format!("{port} (group {id})"),
            None => format!("{port} (spare)"),
        }
    };
    let sentinel = wanted.sentinel_port(host).map(|_| "sentinel");
    let roles = host.roles.iter().copied().map(Role::as_str);
    let roles = roles.chain(layout.follows_backup(host).then_some("backup"));
    Row {
        host: host.label(),
        address: host.address.to_string(),
        zone: wanted.zone_of(host).cloned(),
        roles: sentinel.into_iter().chain(roles).collect(),
        servers: wanted.server_ports(host).into_iter().map(server).collect(),
        memory: wanted.memory_of(&layout.cluster, host),
        bundle: folder.bundle(host).display().to_string(),
    }
}

fn steps(folder: &Folder, layout: &Layout, next: Next) -> Vec<Step> {
    let step = |text: &str, commands: Vec<String>| Step {
        text: text.to_owned(),
        commands,
    };
    let joins = |hosts: &[Host], flag: &str| {
        let join = |it: &Host| format!("sudo codis-admin join {}.tar{flag}", it.label());
        hosts.iter().map(join).collect()
    };
    let word = |path: &std::path::Path| shell_word(&path.display().to_string());
    let apply = |wait| {
        vec![format!(
            "codis-admin apply {} --wait {wait}",
            word(&folder.description())
        )]
    };
    let (all, path) = (&layout.cluster.hosts, folder.word());
    let copy = &format!(
        "Copy each of these bundles to its host, and run there (on this one, after `cd {path}`):"
    );
    match next {
        Next::Create => vec![
            step(copy, joins(all, " --new")),
            step("Finish here:", apply("2m")),
        ],
        Next::Change(hosts) if hosts.is_empty() => vec![step("Finish here:", apply("30m"))],
        Next::Change(hosts) => vec![
            step(copy, joins(&hosts, "")),
            step("Finish here:", apply("30m")),
        ],
        Next::Replace {
            new,
            concerns_others,
            accepts_loss,
            ..
        } => {
            let first = "Copy the bundle to the new host, and run there:";
            let (others, last) = match accepts_loss {
                true => (
                    "Do the same on each other host. Skip one that is lost:",
                    REPAIR,
                ),
                false => (
                    "On each other host, one at a time, do the same, and restart what it names:",
                    "Finish here:",
                ),
            };
            let mut steps = vec![step(first, joins(std::slice::from_ref(&new), ""))];
            if concerns_others {
                let survivors = Vec::from_iter(all.iter().filter(|it| **it != *new).cloned());
                steps.push(step(others, joins(&survivors, "")));
            }
            steps.push(step(last, apply("30m")));
            steps
        }
        Next::Round(hosts, round) => round_steps(folder, &hosts, round, apply("2m")),
        Next::Trust => vec![
            step(
                "Copy each bundle to its host. On one at a time, run this, and restart what it \
                 names. Skip a host that is lost:",
                joins(all, ""),
            ),
            step(
                "Continue here, with --replace for a lost host:",
                vec![format!("codis-admin init {path}")],
            ),
        ],
    }
}

fn round_steps(
    folder: &Folder,
    hosts: &[Host],
    round: Option<String>,
    mut commands: Vec<String>,
) -> Vec<Step> {
    let round = round.map(|it| format!("In this round, the hosts {it}.\n   "));
    let join = |it: &Host| {
        format!(
            "sudo codis-admin join {}.tar && sudo codis-admin restart",
            it.label()
        )
    };
    let receipts = " RECEIPT".repeat(hosts.len());
    commands.push(format!(
        "codis-admin init {} --advance{receipts}",
        folder.word()
    ));
    vec![
        Step {
            text: round.unwrap_or_default()
                + "Copy each bundle to its host, run this there, and note the receipt:",
            commands: hosts.iter().map(join).collect(),
        },
        Step {
            text: "Continue here, with those receipts:".to_owned(),
            commands,
        },
    ]
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, groups, each) = (&self.name, self.groups, bytes(self.maxmemory));
        let plural = if groups == 1 { "" } else { "s" };
        writeln!(
            f,
            "{name} has {groups} group{plural}. Each server has a maxmemory of {each}."
        )?;
        let database_0 = match self.database_0 {
            "sharded" => SHARDED,
            "pinned" => "Database 0 is pinned: it is like one Redis, and stays in one group.",
            _ => "Database 0 is unsharded: it is like one Redis. `init --shard` adds groups later.",
        };
        writeln!(f, "{database_0}\n")?;
        let or_none = |text: String| {
            if text.is_empty() {
                "-".to_owned()
            } else {
                text
            }
        };
        let cells = |it: &Row| {
            let zone = it.zone.iter().map(|zone| format!("@{zone}"));
            let address = (it.host != it.address).then(|| format!("={}", it.address));
            vec![
                [it.host.clone()]
                    .into_iter()
                    .chain(address)
                    .chain(zone)
                    .collect(),
                bytes(it.memory),
                or_none(it.roles.join(", ")),
                or_none(it.servers.join(", ")),
            ]
        };
        let rows = self.hosts.iter().map(cells).collect();
        writeln!(f, "{}", table("HOST NEEDS ROLES SERVERS", rows))?;
        writeln!(
            f,
            "Back up the folder {}: it has all secrets, and the bundles.",
            self.folder
        )?;
        for (kind, day) in &self.certificates {
            writeln!(
                f,
                "The certificates for {kind} expire on {day}. `init` and `join` renew them."
            )?;
        }
        if self.can_deploy {
            let folder = shell_word(&self.folder);
            writeln!(
                f,
                "\nBring the hosts to it over ssh, with --packages DIR if they lack those:"
            )?;
            writeln!(f, "     codis-admin deploy {folder}\n\nWithout ssh:")?;
        } else {
            writeln!(
                f,
                "\nA group may have no master, so take these steps, and not `deploy`:"
            )?;
        }
        for (number, step) in (1..).zip(&self.steps) {
            writeln!(f, "\n{number}. {}", step.text)?;
            step.commands
                .iter()
                .try_for_each(|it| writeln!(f, "     {it}"))?;
        }
        Ok(())
    }
}
