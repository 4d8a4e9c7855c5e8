//! Checks the sources and the product before an import writes anything.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use anyhow::{bail, ensure};
use codis_core::escape::shell_word;
use codis_runtime::peer::Login;
use codis_transfer::{Accepted, Caveat, Error, Obstacle, Survey, Watcher, duplicates};
use serde_json::{Value, json};

use super::Masters;
use super::sentinels::{self, Danger};
use super::sources::{self, Source};

/// What the preflight found.
#[derive(Default)]
pub(crate) struct Report {
    /// One line for each server.
    pub text: String,
    /// The same for `--output=json`.
    pub servers: Vec<Value>,
    /// Why the import cannot succeed.
    pub obstacles: Vec<String>,
}

impl Report {
    fn add(&mut self, role: &str, name: &str, survey: &Survey, note: &str) -> &mut Value {
        let _infallible = writeln!(self.text, "{role} {name}: {survey}{note}");
        let (number, memory) = (self.servers.len(), &survey.memory);
        let refused = [&survey.denied[..], &survey.denied_to_follow].concat();
        self.servers.push(json!({
            "role": role, "server": name, "version": survey.version,
            "databases": survey.databases, "keys": survey.keys, "used_memory": memory.used,
            "maxmemory": memory.limit, "maxmemory_policy": memory.policy,
            "refused_commands": refused,
        }));
        &mut self.servers[number]
    }

    fn refuse(&mut self, obstacles: impl IntoIterator<Item = Obstacle>) {
        let texts = obstacles.into_iter().map(|it| it.to_string());
        self.obstacles.extend(texts);
    }
}

/// Refuses servers of the product, under any address, and replicas: to pause a replica does not
/// stop the writes at its master.
pub(crate) async fn check_roles(
    sources: &[Source],
    product: &Login,
    masters: &Masters,
) -> anyhow::Result<()> {
    let mut own = BTreeMap::new();
    for addr in masters.addrs() {
        let info = sources::info(addr, product).await?;
        own.extend(info.get("run_id").map(|id| (id.clone(), addr)));
    }
    for Source { addr, login, .. } in sources {
        let info = sources::info(addr, login).await?;
        if let Some(server) = info.get("run_id").and_then(|id| own.get(id)) {
            bail!("{addr} is a server of this cluster: {server}");
        }
        let field = |name: &str| info.get(name).map_or("?", String::as_str);
        ensure!(
            field("role") == "master",
            "{addr} is a replica: name its master, {}:{}",
            field("master_host"),
            field("master_port")
        );
    }
    Ok(())
}

/// Surveys all servers, and marks the sources whose writes cannot be followed. If the operator
/// `is_asked` before the cut-over, a source may keep its failover until then.
pub(crate) async fn run(
    sources: &mut [Source],
    (product, masters): (&Login, &Masters),
    accepted: &Accepted,
    is_asked: bool,
) -> anyhow::Result<Report> {
    let (mut report, mut last_db) = (Report::default(), 0);
    for source in &mut *sources {
        let survey = Survey::of_source(&source.addr, &source.login).await?;
        last_db = last_db.max(survey.keys.keys().last().copied().unwrap_or(0));
        let watchers = match sentinels::find(source).await {
            Err(Error::Stopped(obstacle)) => {
                report.refuse([obstacle]);
                None
            }
            found => Some(found?),
        };
        let describe =
            |all: &Vec<Watcher>| Vec::from_iter(all.iter().map(|it| it.description.clone()));
        let sentinels = watchers.as_ref().map(describe);
        let mut note = match sentinels.as_deref() {
            None => "; sentinels: unknown".to_owned(),
            Some([]) => "; sentinels: none".to_owned(),
            Some(some) => format!("; sentinels: {}", some.join(", ")),
        };
        match sentinels::check(source, &watchers.unwrap_or_default()).await {
            Ok(()) => {}
            Err(Danger::Armed(..)) if is_asked => {}
            Err(replaced @ Danger::Replaced { .. }) => report.obstacles.push(replaced.to_string()),
            Err(danger) => {
                let (server, sentinels) = (source.addr.clone(), sentinels.clone());
                let sentinels = sentinels.unwrap_or_default();
                report.refuse([Obstacle::Watched { server, sentinels }]);
                report.obstacles.push(danger.to_string());
            }
        }
        if !survey.denied_to_follow.is_empty() {
            source.require_idle().await?;
            note.push_str("; its writes cannot be followed, so it must be idle");
        }
        report.add("source", &source.name, &survey, &note)["sentinels"] = json!(sentinels);
        report.refuse(survey.obstacles());
        report.refuse(survey.state_obstacle());
    }
    let is_readable = report.obstacles.is_empty();
    survey_targets(&mut report, (sources, last_db), product, masters).await?;
    if is_readable {
        report.obstacles.extend(collisions(sources).await?);
        for source in &*sources {
            for caveat in masters.caveats(source, product, accepted).await? {
                let (name, advice) = (&source.name, advice(&caveat));
                report.obstacles.push(format!("{name}: {caveat}; {advice}"));
            }
            let unstorable = masters.unstorable(source, product).await?;
            (report.obstacles).extend(unstorable.map(|it| it.to_string()));
        }
    }
    Ok(report)
}

/// Says how an import continues despite a caveat.
pub(super) fn advice(caveat: &Caveat) -> String {
    let word = caveat.word();
    format!("`import run --accept {}` accepts that", shell_word(&word))
}

async fn survey_targets(
    report: &mut Report,
    (sources, last_db): (&[Source], u32),
    product: &Login,
    masters: &Masters,
) -> anyhow::Result<()> {
    let is_readable = report.obstacles.is_empty();
    for addr in masters.addrs() {
        let survey = masters.survey(addr, product).await?;
        let (mut needed, mut note) = (0, String::new());
        let slots = masters.slots_of(addr);
        for source in sources.iter().filter(|_| is_readable) {
            let keys = (source.server(), &slots);
            if let Some(bytes) = survey.needed_room(product, keys, masters.may_evict).await? {
                needed += bytes;
                note = format!("; receives about {} KiB", needed >> 10);
            }
        }
        if masters.may_evict && survey.memory.is_cache() && !note.is_empty() {
            note.push_str("; only keys without a TTL count");
        }
        report.add("target", addr, &survey, &note);
        report.refuse(survey.obstacles_as_target(last_db, needed));
        report.refuse(survey.state_obstacle());
    }
    Ok(())
}

/// Describes the keys that several sources have, if there are any.
pub(crate) async fn collisions(sources: &[Source]) -> anyhow::Result<Option<String>> {
    let servers: Vec<_> = sources.iter().map(Source::server).collect();
    let found = duplicates(&servers).await?;
    let mut named = found.named.join("\n  ");
    for source in sources.iter().filter(|it| it.is_file()) {
        named = named.replace(&source.addr, &source.name);
    }
    Ok((found.count > 0).then(|| {
        format!(
            "{} keys are in more than one source, and this cluster can keep only one value of \
             each: delete or rename the outdated ones, or import the sources one by one, the \
             newest last\n  {named}",
            found.count
        )
    }))
}
