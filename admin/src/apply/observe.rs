//! Builds the [`State`] from the dashboard's statistics, and from the answers of the servers and
//! sentinels that the dashboard does not poll yet.

use std::time::Duration;

use codis_core::api::{RemoteError, Stats};
use codis_core::applies::Abilities;
use codis_core::model::{self, ActionState};
use codis_core::topology::parking;
use codis_core::write_ack::WriteAck;
use codis_runtime::peer::{self, Error, Fields, Login};
use futures_util::{StreamExt as _, stream};

use super::file::Description;
use super::state::{Answer, Group, Info, Slot, State};

const PROBE_MAX: Duration = Duration::from_secs(3);
const PROBES_AT_ONCE: usize = 32;

/// Converts the statistics.
pub(crate) fn state(stats: &Stats) -> State {
    let servers = stats.group.stats.iter();
    let servers = servers.map(|(addr, it)| (addr, polled(&it.stats, &it.error, it.timeout)));
    let sentinels = stats.sentinels.stats.iter();
    let sentinels = sentinels.map(|(addr, it)| (addr, polled(&it.stats, &it.error, it.timeout)));
    let answers = servers.chain(sentinels);
    let slot = |it: &model::SlotMapping| Slot {
        owner: it.group_id,
        target: (it.action.state != ActionState::Nothing).then_some(it.action.target_id),
    };
    let groups = stats.group.models.iter();
    let mut errors = stats.slot_action.slots.iter().map(|it| &it.error);
    let servers = groups.clone().flat_map(|it| &it.servers).map(|it| &it.addr);
    let proxies = stats
        .proxy
        .models
        .iter()
        .flat_map(|it| [&it.admin_addr, &it.proxy_addr]);
    let others = stats
        .sentinels
        .model
        .servers
        .iter()
        .chain(&stats.placement.spares);
    let polled_proxy = |proxy: &model::Proxy| {
        let poll = stats.proxy.stats.get(&proxy.token);
        let answers =
            poll.is_some_and(|it| it.stats.is_some() && it.error.is_none() && !it.timeout);
        (proxy.admin_addr.clone(), answers)
    };
    let zones = stats.placement.zones_of(&stats.group.models).into_iter();
    let datacenters = zones.filter(|(host, _)| !stats.placement.zones.contains_key(*host));
    State {
        datacenters: datacenters
            .map(|it| (it.0.to_owned(), it.1.to_owned()))
            .collect(),
        processes: servers.chain(proxies).chain(others).cloned().collect(),
        groups: groups.map(|it| (it.id, group(stats, it))).collect(),
        sentinels: stats.sentinels.model.servers.clone(),
        proxies: stats.proxy.models.iter().map(polled_proxy).collect(),
        slots: stats.slots.iter().map(slot).collect(),
        pins: stats.pins.iter().map(|it| (it.0, it.1.get())).collect(),
        write_ack: stats.write_ack.mode,
        is_write_ack_default: stats.write_ack.is_default,
        write_ack_pending: stats.write_ack.pending.clone(),
        min_sync: stats
            .write_ack
            .sets
            .values()
            .map(|it| it.min)
            .max()
            .unwrap_or(0),
        quorum: codis_topom::judge::quorum(stats),
        drained: stats.drained.keys().cloned().collect(),
        placement: stats.placement.clone(),
        are_migrations_paused: stats.slot_action.disabled,
        migration_error: errors.find(|it| !it.is_empty()).cloned(),
        answers: answers
            .filter_map(|(addr, answer)| Some((addr.clone(), answer?)))
            .collect(),
    }
}

fn group(stats: &Stats, record: &model::Group) -> Group {
    let id = record.id.to_string();
    let with = |states: &[ActionState]| {
        let servers = record.servers.iter();
        let servers = servers.filter(|it| states.contains(&it.action.state));
        servers.map(|it| it.addr.clone()).collect()
    };
    let servers: Vec<String> = record.servers.iter().map(|it| it.addr.clone()).collect();
    let elected = stats.sentinels.masters.get(&id);
    let is_replaced = servers.iter().skip(1).any(|it| Some(it) == elected);
    let needs_set =
        stats.write_ack.mode == WriteAck::Sync && !stats.sentinels.model.servers.is_empty();
    let members = stats.write_ack.sets.get(&id).map(|it| it.members.clone());
    Group {
        servers,
        queued: with(&[ActionState::Pending, ActionState::Syncing]),
        ordered: with(&[ActionState::Synced]),
        members: members.or(needs_set.then(Vec::new)),
        is_changing: is_replaced || record.promoting.state != ActionState::Nothing,
    }
}

fn polled(fields: &Fields, error: &Option<RemoteError>, timeout: bool) -> Option<Answer> {
    match error {
        Some(error) => Some(Answer::Down(error.cause.clone())),
        None if timeout => Some(Answer::Down("timeout".to_owned())),
        None => (!fields.is_empty()).then(|| answer(fields)),
    }
}

fn answer(fields: &Fields) -> Answer {
    let text = |name: &str| fields.get(name).cloned().unwrap_or_default();
    // The dashboard adds `master_addr`, with the address that its records have for that server.
    let master = fields.get("master_addr").cloned();
    let master = master.or_else(|| peer::master_of(fields));
    if master.is_none() && text("loading") == "1" {
        return Answer::Down("it is loading its data".to_owned());
    }
    let database = |(name, line): (&String, &String)| {
        let db = name.strip_prefix("db")?.parse::<u16>().ok()?;
        let count = line.strip_prefix("keys=")?.split(',').next()?;
        Some((db, count.parse::<u64>().ok()?))
    };
    Answer::Up(Info {
        run_id: text("run_id"),
        master,
        is_linked: text("master_link_status") == "up",
        stream: text("master_replid"),
        keys: fields.iter().filter_map(database).collect(),
        has_functions: !["", "0"].contains(&&*text("number_of_libraries")),
        has_priority_zero: text("slave_priority") == "0",
        abilities: Abilities::read(|name| fields.get(name).map(String::as_str)),
    })
}

/// Adds the answers of the listed servers and sentinels that the product does not have.
pub(crate) async fn probe_new(state: &mut State, wanted: &Description, login: &Login) {
    let servers = wanted.groups.values().flatten();
    let servers = servers.filter(|it| state.group_of(it).is_none());
    let spares = wanted.spares.iter().flatten();
    let servers = servers.chain(spares.filter(|it| !state.placement.spares.contains(*it)));
    let sentinels = wanted.sentinels.iter().flatten();
    let sentinels = sentinels.filter(|it| !state.sentinels.contains(it));
    let all = (servers.map(|it| (it, false))).chain(sentinels.map(|it| (it, true)));
    let probes = all.map(|(addr, is_sentinel)| async move {
        let answer = match is_sentinel {
            true => probe_sentinel(addr).await,
            false => probe_server(addr, login).await,
        };
        (addr.clone(), answer)
    });
    let probes = stream::iter(probes).buffer_unordered(PROBES_AT_ONCE);
    let answers: Vec<_> = probes.collect().await;
    state.answers.extend(answers);
}

async fn probe_server(addr: &str, login: &Login) -> Answer {
    let unfit = |why: &str| Answer::Unfit(why.to_owned());
    match ask(addr, login).await {
        Ok(fields) => match mode(&fields) {
            "sentinel" => unfit("is a sentinel, not a server: list it in `sentinels`"),
            "cluster" => unfit("runs in cluster mode: restart it with cluster-enabled no"),
            _ => unparked(answer(&fields)),
        },
        Err(error) if is_login_refused(&error) => Answer::Unfit(format!(
            "refuses the login ({}), so its keys cannot be counted: set CODIS_PRODUCT_AUTH or \
             CODIS_PRODUCT_AUTH_FILE to the password of the servers",
            reason(addr, &error)
        )),
        Err(error) => Answer::Down(reason(addr, &error)),
    }
}

/// A server that was removed while it was down starts as a replica of no server.
fn unparked(mut answer: Answer) -> Answer {
    if let Answer::Up(info) = &mut answer {
        info.master.take_if(|it| *it == parking().to_string());
    }
    answer
}

/// A sentinel that asks for a password has started; the dashboard checks the rest.
async fn probe_sentinel(addr: &str) -> Answer {
    match ask(addr, &Login::default()).await {
        Ok(fields) if matches!(mode(&fields), "sentinel" | "") => answer(&fields),
        Ok(_) => Answer::Unfit("is a server, not a sentinel: list it in a group".to_owned()),
        Err(error) if is_login_refused(&error) => Answer::Up(Info::default()),
        Err(error) => Answer::Down(reason(addr, &error)),
    }
}

async fn ask(addr: &str, login: &Login) -> Result<Fields, Error> {
    let (_, fields) = peer::first_login(addr, login, PROBE_MAX).await?;
    Ok(fields)
}

pub(crate) fn is_login_refused(error: &Error) -> bool {
    matches!(error, Error::WrongPassword { .. }) || error.is_denial()
}

/// Returns the text of an error without the address.
fn reason(addr: &str, error: &Error) -> String {
    error.to_string().replacen(&format!("{addr}: "), "", 1)
}

/// Returns `standalone`, `sentinel` or `cluster`. Valkey has its own name for the field.
fn mode(fields: &Fields) -> &str {
    let mode = fields.get("redis_mode").or(fields.get("server_mode"));
    mode.map_or("", String::as_str)
}
