//! Resolves conflicts between the operator's file and the state file.
//!
//! With a state directory, the operator's file is read-only, and `SENTINEL SET` and failovers
//! change the state. The state also keeps a copy of the operator's settings from the last start
//! ([`said`]). Each setting thus has three values: the file's previous one, the file's current one,
//! and the state's.
//!
//! - If the file's value has changed, the operator has edited it, and the file wins.
//! - Otherwise the state wins, because it includes later commands.
//!
//! A deleted line counts as an edit to the default. For `monitor` lines:
//!
//! - A deleted line removes the master; its epoch floor stays.
//!
//! - A line for a master that the state lacks adds it. If the line is unchanged, the master was
//!   removed by a command and stays removed.
//!
//! - A changed address acts like REMOVE and MONITOR. It has no epoch, so peers with a higher one
//!   correct it. Replicas are discovered again; the floor and the vote stay.
//!
//! - A new line for a master that a command already added does not undo an election.
//!
//! Epochs only increase, and known servers come from the state, unless the file has a higher config
//! epoch. In that case another sentinel process has kept its state in the file meanwhile, so the
//! file's address and servers are newer.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_sentinel_proto::persist::PersistedMaster;

use super::rewrite::{Line, setting_lines_of};
use super::{Config, Globals, Server, directives, users};
use crate::acl;

/// The prefix of the state file's lines that copy the operator's settings.
pub(crate) const SAID: &str = "operator-said";

/// Maps the words of a setting, without its value, to the value.
type Settings = BTreeMap<Vec<String>, String>;

/// Returns the lines that copy the operator's settings into the state file.
pub(crate) fn said(operator: &Config) -> Vec<Line> {
    let lines = setting_lines_of(operator).into_iter();
    let lines = lines.chain(users::said(operator));
    lines.map(|line| line.prefixed(SAID)).collect()
}

/// Merges the operator's configuration with the stored state.
///
/// # Errors
///
/// Fails if a setting is no longer valid, for example because its script is missing.
pub(crate) fn resolve(now: Config, state: Config) -> Result<Config, String> {
    let then = Said::of_words(&state.said);
    let said_now = Said::of_lines(&setting_lines_of(&now));
    let held = Said::of_lines(&setting_lines_of(&state));
    let mut merged = Config {
        myid: match now.myid.clone() {
            Some(id) if then.settings.get(&myid_key()) != Some(&id.to_string()) => Some(id),
            told => state.myid.clone().or(told),
        },
        current_epoch: now.current_epoch.max(state.current_epoch),
        epoch_floors: floors(&now, &state),
        known_hosts: state.known_hosts.clone(),
        declared_users: users::made_by(&now.server),
        notes: now.notes.clone(),
        warnings: now.warnings.clone(),
        server: Server {
            acl: acl::Settings {
                declared: users::resolve(&now, &state),
                ..now.server.acl.clone()
            },
            ..now.server.clone()
        },
        rejoining: now.rejoining || state.rejoining,
        globals: Globals::default(),
        masters: BTreeMap::new(),
        ..state.clone()
    };
    let names: BTreeSet<&String> = now.masters.keys().chain(state.masters.keys()).collect();
    for name in names {
        let then = then.monitors.get(name);
        let found = match (now.masters.get(name), state.masters.get(name)) {
            (Some(now), Some(held)) => Some(both(then, now, held, merged.current_epoch)),
            (Some(now), None) => returned(&mut merged, name, then, now),
            (None, Some(_)) if then.is_some() => {
                let note = format!("{name} is no longer in the config file: it is not monitored");
                merged.warnings.push(note);
                None
            }
            (None, held) => held.cloned(),
        };
        if let Some(mut master) = found {
            master.settings = codis_sentinel_proto::settings::MasterSettings::default();
            merged.masters.insert(name.clone(), master);
        }
    }
    apply_settings(&mut merged, &then, &said_now, &held)?;
    Ok(merged)
}

/// Settings in the form of config lines.
#[derive(Default)]
struct Said {
    /// All but `monitor`.
    settings: Settings,
    /// Address and quorum by name.
    monitors: BTreeMap<String, (Addr, u32)>,
}

impl Said {
    fn of_lines(lines: &[Line]) -> Self {
        let words: Vec<Vec<String>> = lines.iter().map(|line| line.words().to_vec()).collect();
        Self::of_words(&words)
    }

    fn of_words(lines: &[Vec<String>]) -> Self {
        let mut said = Self::default();
        for words in lines {
            match words.as_slice() {
                [monitor, name, host, port, quorum] if monitor == "monitor" => {
                    let numbers = (port.parse(), quorum.parse());
                    if let (Ok(port), Ok(quorum)) = numbers {
                        let pair = (Addr::new(host.as_str(), port), quorum);
                        said.monitors.insert(name.clone(), pair);
                    }
                }
                [key @ .., value] => {
                    said.settings.insert(key.to_vec(), value.clone());
                }
                [] => {}
            }
        }
        said
    }
}

fn myid_key() -> Vec<String> {
    vec!["myid".to_owned()]
}

fn floors(now: &Config, state: &Config) -> BTreeMap<String, Epoch> {
    let mut floors = now.epoch_floors.clone();
    let of_masters = state
        .masters
        .iter()
        .map(|(name, it)| (name, &it.config_epoch));
    for (name, floor) in state.epoch_floors.iter().chain(of_masters) {
        let held = floors.entry(name.clone()).or_default();
        *held = (*floor).max(*held);
    }
    floors
}

/// Handles a master that is in the file but not in the state.
fn returned(
    merged: &mut Config,
    name: &str,
    then: Option<&(Addr, u32)>,
    now: &PersistedMaster,
) -> Option<PersistedMaster> {
    if then == Some(&(now.addr.clone(), now.quorum)) {
        let note = format!("{name} was removed with SENTINEL REMOVE: it is not monitored");
        merged.notes.push(note);
        return None;
    }
    let mut master = now.clone();
    if merged.epoch_floors.contains_key(name) {
        // The epochs of earlier votes about this master are no longer known.
        master.leader_epoch = master.leader_epoch.max(merged.current_epoch);
    }
    Some(master)
}

/// Merges a master that is in both the file and the state.
fn both(
    then: Option<&(Addr, u32)>,
    now: &PersistedMaster,
    held: &PersistedMaster,
    current_epoch: Epoch,
) -> PersistedMaster {
    let mut master = held.clone();
    master.leader_epoch = held.leader_epoch.max(now.leader_epoch);
    if then.is_none_or(|(_, quorum)| *quorum != now.quorum) {
        master.quorum = now.quorum;
    }
    if now.config_epoch > held.config_epoch {
        return PersistedMaster {
            leader_epoch: master.leader_epoch,
            quorum: master.quorum,
            ..now.clone()
        };
    }
    let edited = match then {
        Some((addr, _)) => *addr != now.addr,
        None => held.config_epoch == Epoch::ZERO,
    };
    if edited && now.addr != held.addr {
        master.addr = now.addr.clone();
        master.config_epoch = Epoch::ZERO;
        master.leader_epoch = master.leader_epoch.max(current_epoch);
        master.replicas.clear();
        master.replica_lags.clear();
        master.in_sync = None;
    }
    master
}

fn apply_settings(merged: &mut Config, then: &Said, now: &Said, held: &Said) -> Result<(), String> {
    let keys: BTreeSet<&Vec<String>> = now
        .settings
        .keys()
        .chain(held.settings.keys())
        .filter(|key| **key != myid_key())
        .collect();
    for key in keys {
        let is_edited = now.settings.get(key) != then.settings.get(key);
        let value = if is_edited { now } else { held }.settings.get(key);
        let is_about_nobody = key
            .get(1)
            .is_some_and(|it| !merged.masters.contains_key(it));
        let Some(value) = value.filter(|_| !is_about_nobody) else {
            continue;
        };
        let words: Vec<String> = key.iter().chain([value]).cloned().collect();
        directives::apply(merged, &words)
            .map_err(|reason| format!("sentinel {}: {reason}", words.join(" ")))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
