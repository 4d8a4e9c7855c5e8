//! `--rebalance`: a plan of migrations that evens the groups out.

use std::collections::BTreeMap;

use anyhow::bail;
use codis_core::api::MemoryForecast;
use codis_runtime::http::ClientError;
use serde_json::Value;

use super::{Dashboard, flag, wait};
use crate::changes::failed_to;
use crate::output::{Answer, bytes, note, table};

/// How far a rebalance goes, and how its plan is printed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Options {
    pub move_pinned: bool,
    pub confirm: bool,
    pub wait: bool,
    /// Migrate slots even to a group that cannot serve them.
    pub force: bool,
    pub as_json: bool,
}

/// Shows the plan, and with `--confirm` starts it.
pub(crate) async fn run(
    dashboard: &Dashboard,
    by: Option<&str>,
    options: Options,
) -> anyhow::Result<Answer> {
    let confirm = options.confirm;
    if options.wait && !confirm {
        bail!("--wait needs --confirm: without it no slot is migrated");
    }
    let mut path = dashboard.path("slots/rebalance", &[flag(confirm)]);
    if by.is_some() {
        knows_weights(dashboard).await?;
    }
    let by = by.map(|it| format!("by={it}"));
    let pinned = options.move_pinned.then_some("pinned=1");
    let check = dashboard.check(options.force).filter(|_| confirm);
    for (index, pair) in [by.as_deref(), pinned, check].iter().flatten().enumerate() {
        path.extend([if index == 0 { "?" } else { "&" }, pair]);
    }
    let plan: BTreeMap<u16, u32> = dashboard
        .put_path(&path)
        .await
        .map_err(failed_to("rebalance the slots"))?;
    if !plan.is_empty() {
        show_forecast(dashboard, &plan).await;
    }
    if !confirm && !plan.is_empty() {
        eprintln!(
            "codis-admin: nothing was changed; add --confirm to migrate these {} slots",
            plan.len()
        );
    }
    let answer = Answer::lines(lines(&plan), &plan)?;
    if options.wait {
        answer.show(options.as_json)?;
        wait::until_moved(dashboard, &plan).await?;
        return Ok(Answer::Printed);
    }
    Ok(answer)
}

/// Prints the expected memory of the groups to stderr, because programs read the plan on stdout.
async fn show_forecast(dashboard: &Dashboard, plan: &BTreeMap<u16, u32>) {
    let forecast = dashboard.try_query::<Vec<MemoryForecast>>("slots/forecast", plan);
    match forecast.await {
        Ok(groups) => note(&forecast_table(&groups)),
        Err(ClientError::Status { code: 404, .. }) => {}
        Err(error) => eprintln!("codis-admin: cannot estimate the memory of the groups: {error}"),
    }
}

fn forecast_table(groups: &[MemoryForecast]) -> String {
    let row = |it: &MemoryForecast| {
        let shown = |used: u64| match used.saturating_mul(100).checked_div(it.limit) {
            Some(percent) => format!("{} ({percent}%)", bytes(used)),
            None => bytes(used),
        };
        vec![it.group.to_string(), shown(it.used), shown(it.expected)]
    };
    table("GROUP MEMORY EXPECTED", groups.iter().map(row).collect())
}

/// Refuses `--by` for a Codis 3.2 dashboard, which would ignore it and plan by slots. Such a
/// dashboard is recognized by a route that it lacks.
async fn knows_weights(dashboard: &Dashboard) -> anyhow::Result<()> {
    let page: Result<Value, _> = dashboard.get_path("/topom/slots/ranges").await;
    match page {
        Err(ClientError::Status { code: 404, .. }) => bail!(
            "this dashboard can only balance by the number of slots: remove --by, or upgrade the \
             dashboard"
        ),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Formats runs of slots with the same target, followed by a closing line.
fn lines(plan: &BTreeMap<u16, u32>) -> String {
    let mut runs: Vec<(u16, u16, u32)> = Vec::new();
    for (slot, group) in plan {
        match runs.last_mut() {
            Some((_, end, target)) if target == group && *end + 1 == *slot => *end = *slot,
            _ => runs.push((*slot, *slot, *group)),
        }
    }
    if runs.is_empty() {
        return "nothing changes\n".to_owned();
    }
    let mut text = String::new();
    for (beg, end, group) in runs {
        text.push_str(&format!("[{beg:04},{end:04}] => {group}\n"));
    }
    text.push_str("done\n");
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_are_printed_as_the_original_prints_them() {
        let first = (0..512).map(|slot| (slot, 1));
        let plan = first.chain((512..1024).map(|slot| (slot, 2))).collect();
        assert_eq!(
            lines(&plan),
            "[0000,0511] => 1\n[0512,1023] => 2\ndone\n",
            "two groups that were made a moment ago"
        );
        let plan = BTreeMap::from([(7, 3), (8, 3), (10, 3), (11, 12)]);
        assert_eq!(
            lines(&plan),
            "[0007,0008] => 3\n[0010,0010] => 3\n[0011,0011] => 12\ndone\n"
        );
        assert_eq!(lines(&BTreeMap::new()), "nothing changes\n");
    }
}
