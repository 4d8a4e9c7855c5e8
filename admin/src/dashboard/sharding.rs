//! `db check`: what would break if the slots of one group were spread over several.

use anyhow::{Context as _, bail};
use codis_core::api::{Risk, RiskyRequests, ShardingCheck, Stats};
use codis_core::model::ActionState;
use codis_runtime::http::ClientError;

use super::Dashboard;
use crate::changes::failed_to;
use crate::command::DbCheck;
use crate::output::{Answer, elapsed, note, printable, table};

const FAILS: &str = "\
Those that fail need their keys on one group. Put a common {tag} in those keys, or move the
application to a pinned database (codis-admin db list).
";
const SCRIPTS: &str = "\
Scripts and functions cannot be judged. One that uses a key which it does not declare, and which
has no tag in common with its other keys, would use it on the wrong group, without an error.
";
const RESET: &str = "After a correction, reset the counts: codis-admin db check --reset\n";
const CLEAN: &str = "\
The check is clean: no request so far needs one group. Make sure that the proxies have watched for
long enough to see your rarest jobs.
";

/// Prints the check. The exit code is a failure unless it is clean.
pub(crate) async fn run(dashboard: &Dashboard, command: &DbCheck) -> anyhow::Result<Answer> {
    let check: ShardingCheck = match command.reset {
        true => {
            let path = dashboard.path("db/recheck", &[]);
            let reset = dashboard.put_path(&path).await;
            reset.map_err(failed_to("reset the check"))?
        }
        false => dashboard.query("db/check", &()).await?,
    };
    Ok(Answer::lines(text(&check), &check)?.unwell_if(!check.is_clean))
}

/// Calls [`show_risks`] if one group has all slots. A failure is left to the command that follows.
pub(crate) async fn warn(dashboard: &Dashboard) {
    if dashboard.stats().await.is_ok_and(|it| may_spread(&it)) {
        show_risks(dashboard).await;
    }
}

/// Prints the check as a warning, if it has something to show.
pub(crate) async fn show_risks(dashboard: &Dashboard) {
    let warning = match dashboard.try_query::<ShardingCheck>("db/check", &()).await {
        Ok(check) if check.requests.is_empty() && check.missing.is_empty() => return,
        Err(ClientError::Status { code: 404, .. }) => return,
        Ok(check) => format!(
            "one group has all slots so far, and applications may depend on that:\n{}",
            text(&check)
        ),
        Err(error) => format!("cannot check what needs one group: {error}\n"),
    };
    note(&format!("codis-admin: warning: {warning}"));
}

/// Prints the check, and fails unless it is clean or `force` is set.
pub(crate) async fn require_clean(
    dashboard: anyhow::Result<&Dashboard>,
    force: bool,
) -> anyhow::Result<()> {
    let check = async { dashboard?.query::<ShardingCheck>("db/check", &()).await };
    let check = match check.await {
        Ok(check) => check,
        Err(error) if force => {
            let error = printable(&format!("{error:#}"));
            note(&format!(
                "codis-admin: warning: cannot check what needs one group: {error}\n"
            ));
            return Ok(());
        }
        Err(error) => {
            return Err(error)
                .context("cannot check what needs one group; --force shards without that");
        }
    };
    note(&text(&check));
    if !check.is_clean && !force {
        bail!(
            "the check is not clean, so sharding may break applications: correct them, or use \
             --force"
        );
    }
    Ok(())
}

/// Returns true if one group has all slots, and another one could receive some.
fn may_spread(stats: &Stats) -> bool {
    let owner = stats.slots.first().map_or(0, |it| it.group_id);
    let mut slots = stats.slots.iter();
    let mut others = stats.group.models.iter().filter(|it| it.id != owner);
    owner != 0
        && slots.all(|it| it.group_id == owner && it.action.state == ActionState::Nothing)
        && others.any(|it| !it.servers.is_empty())
}

fn text(check: &ShardingCheck) -> String {
    let has = |risk| check.requests.iter().any(|it| it.risk == risk);
    let row = |it: &RiskyRequests| {
        let verdict = if it.risk == Risk::Fails {
            "fails"
        } else {
            "unknown"
        };
        let (db, count) = (it.db.to_string(), it.count.to_string());
        vec![
            db,
            it.command.clone(),
            it.client.clone(),
            count,
            verdict.to_owned(),
        ]
    };
    let mut text = String::new();
    if !check.requests.is_empty() {
        let rows = check.requests.iter().map(row).collect();
        text += &(table("DB COMMAND CLIENT REQUESTS IF-SHARDED", rows) + "\n");
    }
    for (proxy, seconds) in &check.watched {
        let span = elapsed(i64::try_from(*seconds).unwrap_or(i64::MAX));
        text += &(printable(&format!("Proxy {proxy} has watched for {span}.")) + "\n");
    }
    for (proxy, why) in &check.missing {
        text += &(printable(&format!("Proxy {proxy} is missing: {why}")) + "\n");
    }
    let has_no_proxy = check.watched.is_empty() && check.missing.is_empty();
    let advice = [
        (
            has_no_proxy,
            "The cluster has no proxy, so no request was watched.\n",
        ),
        (has(Risk::Fails), FAILS),
        (has(Risk::Script), SCRIPTS),
        (!check.requests.is_empty(), RESET),
        (check.is_clean, CLEAN),
    ];
    text.extend(advice.into_iter().filter(|it| it.0).map(|it| it.1));
    text
}
