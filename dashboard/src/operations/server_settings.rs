//! Applies the settings of the product to its servers. [`codis_topom::servers::settings`] decides.

mod left;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use codis_core::fsync::SKIPS_SETTING;
use codis_core::server_settings::{
    CLIENTS_LIMIT, FILE_SETTINGS, Invalid, NORMAL_LIMIT, NOTE_SETTING, Setting, Values, argument,
    parameter, parse, reported,
};
use codis_findings::SettingDiffers;
use codis_runtime::beat;
use codis_runtime::peer::{Error, Peer};
use codis_topom::Cluster;
use codis_topom::groups::inquiry::ServerState;
use codis_topom::judge::Promise;
use codis_topom::servers::settings::{self as rules, MAXMEMORY, Order, POLICY, Server};
use futures_util::future::join_all;
use redis::{Value, cmd};
use tokio::time::Instant;

use self::left::left_over;
use crate::base::failure::{Failure, Kind};
use crate::peers::identities::setting;
use crate::peers::{orders, servers};
use crate::term::context::Context;
use crate::term::state::Audit;
use crate::watchers::replication;

/// How often the records and the polls are checked for a reason to read a group's settings.
const CHECK_EVERY: Duration = Duration::from_millis(500);
/// How often they are read without one, to find changes by hand.
const READ_EVERY: Duration = Duration::from_secs(5);
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// The servers of a group, master first, with their answers.
type Group = Vec<(String, Result<(Peer, Server), Error>)>;

/// Why a server does not have the settings of the product, or has not saved them.
enum Unapplied {
    /// It does not answer, or the value is in force.
    Later(String),
    /// It runs with another value.
    Refused(String),
}

impl Unapplied {
    async fn of(addr: &str, error: &Error) -> Self {
        let is_running = match error {
            Error::Refused(_) | Error::WrongPassword { .. } => true,
            // At `maxclients` it closes each new connection.
            Error::Broken { .. } => servers::knock(addr).await == ServerState::Listens,
            Error::TimedOut { .. } => false,
        };
        match is_running {
            true => Self::Refused(format!(
                "the change is stored, but is not in force at {addr}: {error}; it gets the change \
                 when it accepts the dashboard again"
            )),
            false => Self::Later(format!(
                "{addr} gets the change when it answers again: {error}"
            )),
        }
    }
}

/// Keeps the servers' settings current until the term ends.
pub(crate) async fn manage(context: Arc<Context>) {
    let (mut last, mut read_at) = (BTreeMap::new(), Instant::now());
    let mut unsure = BTreeSet::new();
    loop {
        beat::next(CHECK_EVERY).await;
        let _turn = context.configuring.acquire().await;
        let cluster = context.state.cluster();
        let is_time = read_at.elapsed() >= READ_EVERY;
        let (mut due, mut known) = (Vec::new(), std::mem::take(&mut last));
        let differences = context.polls.setting_differences();
        for group in cluster.groups() {
            let wanted = cluster.server_settings().of_group(group.id);
            let servers = group.servers.iter().map(|it| &it.addr);
            let runs = Vec::from_iter(servers.map(|it| (it.clone(), context.polls.run_id(it))));
            let (is_empty, seen) = (wanted.is_empty(), (wanted, runs));
            let before = known.remove(&group.id);
            // A server with an id may have the note of another group, or of an earlier record.
            let may_have_note = cluster.identity(group.id).is_some()
                || before
                    .as_ref()
                    .is_some_and(|(old, _): &(Values, _)| !old.is_empty());
            let has_changed = before.as_ref() != Some(&seen);
            let is_watched = !is_empty || differences.iter().any(|it| it.group == group.id);
            let is_watched = is_watched || unsure.contains(&group.id);
            if (has_changed && may_have_note) || (is_watched && (has_changed || is_time)) {
                due.push(group.id);
            }
            last.insert(group.id, seen);
        }
        if is_time {
            read_at = Instant::now();
        }
        let audit = Audit::own("server/set");
        let order = Order::default();
        let all = join_all(due.iter().map(|it| apply(&context, &audit, *it, order))).await;
        unsure.retain(|it| !due.contains(it));
        unsure.extend(due.iter().zip(all).filter(|it| it.1.1).map(|it| *it.0));
    }
}

/// Checks, stores and applies a value for all servers or those of one group. Returns warnings.
pub(crate) async fn set(
    context: &Context,
    audit: Audit,
    (group, name, value): (Option<u32>, &str, &str),
    is_forced: bool,
) -> Result<Vec<String>, Failure> {
    let mut warnings = Vec::new();
    let values = parse(name, value).map_err(invalid)?;
    let stored = context
        .state
        .cluster()
        .server_settings()
        .of_group(group.unwrap_or(0));
    for (name, value) in &values {
        // A tool may repeat a value that an operator has forced.
        let is_accepted = is_forced || stored.get(name) == Some(value);
        if let Some(risk) = rules::warning(name, value).filter(|_| !is_accepted) {
            let text = format!("nothing was changed, because {risk}; --force accepts that");
            return Err(Failure::new(text));
        }
    }
    for (name, value) in values {
        let name = Setting::find(&name).map_err(invalid)?.name;
        warnings.extend(set_one(context, audit.clone(), (group, name, value), is_forced).await?);
    }
    Ok(warnings)
}

fn invalid(error: Invalid) -> Failure {
    Failure::new(error.to_string())
}

async fn set_one(
    context: &Context,
    audit: Audit,
    (group, name, value): (Option<u32>, &'static str, String),
    is_forced: bool,
) -> Result<Vec<String>, Failure> {
    let _turn = context.configuring.acquire().await;
    let (groups, mut warnings) = groups_in(&context.state.cluster(), group, name)?;
    let advice = (!is_forced).then_some("--force accepts that");
    check_hazards(context, &groups, (name, &value), advice).await?;
    warnings.extend(rules::warning(name, &value));
    let store = move |it: &Cluster| rules::store(it, group, name, Some(&value));
    context.state.edit(audit.clone(), store).await?;
    warnings.extend(apply_all(context, &audit, &groups, Order { name, is_forced }).await?);
    Ok(warnings)
}

/// Refuses a harmful value. Without `advice` it is forced, and only a lockout is refused.
async fn check_hazards(
    context: &Context,
    groups: &[u32],
    (name, value): (&str, &str),
    advice: Option<&str>,
) -> Result<(), Failure> {
    let wanted = Values::from([(name.to_owned(), value.to_owned())]);
    let mut answers = join_all(groups.iter().map(|it| read_group(context, *it, &wanted))).await;
    let mut counted = "";
    if name == MAXMEMORY {
        // Writes fill the backlog, which then displaces keys.
        let servers = answers.iter_mut().flatten().flat_map(|it| &mut it.1);
        servers.for_each(|(_, it)| it.used += it.backlog_free);
        counted = " (its whole repl-backlog-size counts)";
    }
    for (id, servers) in groups.iter().zip(&answers) {
        let servers = servers.iter();
        let servers = servers.map(|(addr, it)| (addr.as_str(), it.as_ref().ok().map(|it| &it.1)));
        for harm in rules::harms(name, value, &Vec::from_iter(servers)) {
            let why = match (harm.promise, advice) {
                (Promise::Control, _) => format!("{harm}; choose a higher value"),
                (_, Some(advice)) => {
                    format!(
                        "group {id} could evict keys or refuse writes: {harm}{counted}; {advice}"
                    )
                }
                (_, None) => continue,
            };
            return Err(Failure::new(format!("nothing was changed, because {why}")));
        }
    }
    Ok(())
}

/// Removes a value from the product. Returns warnings.
pub(crate) async fn unset(
    context: &Context,
    audit: Audit,
    (group, name): (Option<u32>, &str),
    is_forced: bool,
) -> Result<Vec<String>, Failure> {
    let (cluster, mut warnings) = (context.state.cluster(), Vec::new());
    let stored = cluster.server_settings().of_group(group.unwrap_or(0));
    let mut settings = Setting::find_all(name).map_err(invalid)?;
    if settings.iter().any(|it| stored.contains_key(it.name)) {
        settings.retain(|it| stored.contains_key(it.name));
    }
    for setting in settings {
        let what = (group, setting.name);
        warnings.extend(unset_one(context, audit.clone(), what, is_forced).await?);
    }
    Ok(warnings)
}

async fn unset_one(
    context: &Context,
    audit: Audit,
    (group, name): (Option<u32>, &'static str),
    is_forced: bool,
) -> Result<Vec<String>, Failure> {
    let _turn = context.configuring.acquire().await;
    let cluster = context.state.cluster();
    let (groups, mut warnings) = groups_in(&cluster, group, name)?;
    let advice = (!is_forced).then_some("--force accepts that");
    match group.and(cluster.server_settings().all.get(name)) {
        Some(value) => check_hazards(context, &groups, (name, value), advice).await?,
        None if is_forced => {}
        None => check_files(context, &groups, name).await?,
    }
    let store = move |it: &Cluster| rules::store(it, group, name, None);
    let view = context.state.edit(audit.clone(), store).await?;
    warnings.extend(apply_all(context, &audit, &groups, Order { name, is_forced }).await?);
    let is_reset = left::all_follow_roles(context, &view.cluster, name);
    if !is_reset && !view.cluster.server_settings().all.contains_key(name) {
        warnings.push(format!(
            "servers keep their {name} until a restart reads their file"
        ));
    }
    Ok(warnings)
}

/// Refuses to leave a setting to a file whose value is harmful.
async fn check_files(context: &Context, groups: &[u32], name: &str) -> Result<(), Failure> {
    let wanted = Values::from([(name.to_owned(), String::new())]);
    for servers in join_all(groups.iter().map(|it| read_group(context, *it, &wanted))).await {
        for (addr, answer) in &servers {
            if answer.is_err() && FILE_SETTINGS.iter().any(|it| it.0 == name) {
                return Err(Failure::new(format!(
                    "nothing was changed, because {addr} does not answer, so the {name} of its \
                     file is unknown; start it, or check that file and repeat this with --force"
                )));
            }
            let server = answer.as_ref().ok().map(|it| &it.1);
            if let Some(why) = server.and_then(|it| rules::harm_of_file(name, it, master(&servers)))
            {
                return Err(Failure::new(format!(
                    "nothing was changed, because at its next start {addr} would get {why}; \
                     change that file, then repeat this with --force"
                )));
            }
        }
    }
    Ok(())
}

/// Returns the groups that a change concerns, and a warning for each that keeps its own value.
fn groups_in(
    cluster: &Cluster,
    group: Option<u32>,
    name: &str,
) -> Result<(Vec<u32>, Vec<String>), Failure> {
    if let Some(group) = group {
        return Ok((vec![cluster.group(group)?.id], Vec::new()));
    }
    let (mut groups, mut warnings) = (Vec::new(), Vec::new());
    for id in cluster.groups().map(|it| it.id) {
        match cluster
            .server_settings()
            .groups
            .get(&id)
            .and_then(|it| it.get(name))
        {
            None => groups.push(id),
            Some(own) => warnings.push(format!(
                "group {id} keeps its own {name} {own}; to remove that, run codis-admin server \
                 unset {} --group {id}",
                parameter(name)
            )),
        }
    }
    Ok((groups, warnings))
}

/// Fails if a server that has the setting has not accepted it.
async fn apply_all(
    context: &Context,
    audit: &Audit,
    groups: &[u32],
    order: Order<'_>,
) -> Result<Vec<String>, Failure> {
    let applied = join_all(groups.iter().map(|it| apply(context, audit, *it, order))).await;
    let mut warnings = Vec::new();
    for warning in applied.into_iter().flat_map(|it| it.0) {
        match warning {
            Unapplied::Later(text) => warnings.push(text),
            Unapplied::Refused(text) => return Err(Kind::Partial.failure(text)),
        }
    }
    let differences = context.polls.setting_differences().into_iter();
    for it in differences.filter(|it| it.name == order.name && groups.contains(&it.group)) {
        if it.obstacle == SettingDiffers::LEFT_OVER {
            continue;
        }
        let (server, name) = (it.server, it.name);
        if it.actual.is_some() {
            let why = it.obstacle;
            return Err(Kind::Partial.failure(format!(
                "the product has {name} {}, but {server} has not accepted it: {why}; set another \
                 value, or remove it with codis-admin server unset",
                it.wanted
            )));
        }
        warnings.push(format!("{server} skips {name}, which its version lacks"));
    }
    Ok(warnings)
}

/// Brings the servers of a group up to date, and records the differences. Returns warnings, and
/// whether to read it again: a change of roles closes connections, which can hide a difference.
async fn apply(
    context: &Context,
    audit: &Audit,
    group: u32,
    order: Order<'_>,
) -> (Vec<Unapplied>, bool) {
    let wanted = context.state.cluster().server_settings().of_group(group);
    let mut servers = read_group(context, group, &wanted).await;
    restore_files(context, audit, (group, &wanted), &mut servers, order).await;
    let is_unsure = servers.iter().any(|(_, answer)| match answer {
        Ok((_, server)) => !rules::left_over(&wanted, server).is_empty(),
        Err(error) => matches!(error, Error::Broken { .. }),
    });
    let master = master(&servers).cloned();
    let (mut warnings, mut differences) = (
        Vec::new(),
        left_over(context, group, &wanted, &mut servers).await,
    );
    let mut values = vec![None; servers.len()];
    for ((addr, answer), values) in servers.into_iter().zip(&mut values) {
        let (mut peer, mut server) = match answer {
            Ok(answer) => answer,
            Err(error) => {
                warnings.push(Unapplied::of(&addr, &error).await);
                continue;
            }
        };
        let mut obstacles = BTreeMap::new();
        for (name, value, hazard) in rules::changes(&wanted, &server, master.as_ref(), order) {
            let outcome = match hazard {
                Some(why) if name == rules::MAXCLIENTS => Err(why),
                Some(why) => Err(format!("{why}; --force accepts that")),
                None => configure(context, audit, &mut peer, name, value).await,
            };
            match outcome {
                Ok(()) => server.values.insert(name.to_owned(), value.to_owned()),
                Err(why) => obstacles.insert(name, why),
            };
        }
        if let Some(note) = rules::note(&wanted, &server)
            && let Err(why) = save(context, audit, &mut peer, &note).await
        {
            let text = format!("{addr} has not saved its settings for a restart: {why}");
            warnings.push(Unapplied::Later(text));
        }
        let other = wanted
            .iter()
            .filter(|it| server.values.get(it.0) != Some(it.1));
        differences.extend(other.map(|(name, value)| SettingDiffers {
            group,
            server: addr.clone(),
            name: name.clone(),
            wanted: value.clone(),
            actual: server.values.get(name).cloned(),
            obstacle: obstacles.remove(name.as_str()).unwrap_or_default(),
        }));
        *values = Some(server.values);
    }
    if let Some(syncs) = rules::syncs_each_write(&values) {
        context.polls.set_syncs_each_write(group, syncs);
    }
    context.polls.set_setting_differences(group, differences);
    (warnings, is_unsure)
}

/// Restores the value of its file at each server that has missed a `server unset`, if that is safe.
async fn restore_files(
    context: &Context,
    audit: &Audit,
    (group, wanted): (u32, &Values),
    servers: &mut Group,
    order: Order<'_>,
) {
    for (peer, server) in servers.iter_mut().flat_map(|it| &mut it.1) {
        let missed = rules::missed_unsets(wanted, server, order);
        for (name, value) in &missed {
            let outcome = match rules::hazard(
                name,
                value,
                master(&read_group(context, group, &missed).await),
            ) {
                Some(why) => Err(why),
                None => configure(context, audit, peer, name, value).await,
            };
            if let Err(why) = outcome {
                tracing::warn!(
                    server = peer.addr(),
                    why,
                    "it keeps its {name} until its next start"
                );
            }
        }
    }
}

async fn configure(
    context: &Context,
    audit: &Audit,
    peer: &mut Peer,
    name: &str,
    value: &str,
) -> Result<(), String> {
    let mut command = cmd("CONFIG");
    command
        .arg("SET")
        .arg(parameter(name))
        .arg(argument(name, value));
    let set = orders::give::<Value>(context, audit, peer, &command).await;
    if [NORMAL_LIMIT, CLIENTS_LIMIT].contains(&name) {
        // The status reports this limit. After a failure, the periodic reading finds it.
        let _ = replication::read(context, peer).await;
    }
    set.map(drop).map_err(|error| error.to_string())
}

async fn save(context: &Context, audit: &Audit, peer: &mut Peer, note: &str) -> Result<(), String> {
    configure(context, audit, peer, NOTE_SETTING, note).await?;
    let saved = peer.call::<Value>(cmd("CONFIG").arg("REWRITE")).await;
    saved.map(drop).map_err(|error| error.to_string())
}

fn master(servers: &Group) -> Option<&Server> {
    Some(&servers.first()?.1.as_ref().ok()?.1)
}

async fn read_group(context: &Context, group: u32, wanted: &Values) -> Group {
    let cluster = context.state.cluster();
    let servers = cluster.group(group).into_iter().flat_map(|it| &it.servers);
    let addrs: Vec<String> = servers.map(|it| it.addr.clone()).collect();
    let answers = join_all(addrs.iter().map(|it| read(context, it, wanted))).await;
    addrs.into_iter().zip(answers).collect()
}

async fn read(context: &Context, addr: &str, wanted: &Values) -> Result<(Peer, Server), Error> {
    let mut peer = context.connect(addr, ANSWER_MAX).await?;
    let mut server = Server {
        note: setting(&mut peer, NOTE_SETTING).await?,
        ..Server::default()
    };
    if wanted.is_empty() {
        return Ok((peer, server));
    }
    for name in wanted
        .keys()
        .map(String::as_str)
        .chain([MAXMEMORY, POLICY, SKIPS_SETTING])
    {
        let pair: Vec<String> = peer
            .call(cmd("CONFIG").arg("GET").arg(parameter(name)))
            .await?;
        let value = pair.get(1).and_then(|it| reported(name, it));
        server.values.extend(value.map(|it| (name.to_owned(), it)));
    }
    let info = peer.info().await?;
    if info.get("loading").is_some_and(|it| it == "1") {
        // It does not have all its keys yet.
        return Err(Error::Refused("it is loading its data".to_owned()));
    }
    let number = |name| {
        info.get(name)
            .and_then(|it| it.parse().ok())
            .unwrap_or(0_u64)
    };
    server.clients = number("connected_clients") + number("connected_slaves");
    let backlog = number("repl_backlog_size") * number("repl_backlog_active");
    server.backlog_free = backlog.saturating_sub(number("repl_backlog_histlen"));
    server.used = number("used_memory").saturating_sub(number("mem_not_counted_for_evict"));
    Ok((peer, server))
}
