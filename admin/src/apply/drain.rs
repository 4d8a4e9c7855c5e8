//! `group drain`, which runs the steps by which `apply --prune` removes a group.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use codis_runtime::peer::Login;

use super::file::{Description, Roles};
use super::plan::Permits;
use super::state::State;
use super::step::Step;
use super::{Dashboard, Run, UNCHANGED, Waiting, lines, observe};
use crate::dashboard::wait;
use crate::output::{self, Answer};

pub(crate) async fn drain(
    dashboard: &Dashboard,
    group: u32,
    is_dry_run: bool,
    force: bool,
    as_json: bool,
) -> anyhow::Result<Answer> {
    let state = observe::state(&dashboard.fresh_stats().await?);
    let wanted = without(&state, group).context(UNCHANGED)?;
    let steps = [Step::Drain { group }, Step::RemoveGroup { group }];
    if !as_json {
        output::print(lines(&steps).as_bytes())?;
    }
    let mut run = Run {
        dashboard,
        wanted: &wanted,
        permits: Permits {
            force,
            ..Permits::default()
        },
        login: Login::default(),
        waiting: Waiting::new(None),
    };
    for step in steps.iter().filter(|_| !is_dry_run) {
        let migrations = run.state().await?.migrations().collect();
        wait::until_moved(dashboard, &migrations).await?;
        let done = run.execute(step).await;
        done.with_context(|| format!("cannot {step}; the next run continues"))?;
    }
    Answer::lines(String::new(), &steps)
}

/// Returns the groups that take the slots, after checking that the migrations can run.
fn without(state: &State, group: u32) -> anyhow::Result<Description> {
    let exists = state.groups.contains_key(&group);
    ensure!(
        exists,
        "group {group} does not exist: see codis-admin group list"
    );
    let has_slots = state.slot_count(group) > 0;
    let others = state
        .groups
        .iter()
        .filter(|(id, it)| **id != group && !it.servers.is_empty());
    let wanted = Description {
        groups: others.map(|(id, it)| (*id, it.servers.clone())).collect(),
        sentinels: None,
        spares: None,
        zones: None,
        roles: Roles::default(),
        pins: None,
        write_ack: None,
        rebalance: false,
        returning: BTreeSet::new(),
        cluster: None,
    };
    ensure!(
        !has_slots || !wanted.groups.is_empty(),
        "no other group could take its slots: add one"
    );
    ensure!(
        !has_slots || !state.are_migrations_paused,
        "migrations are paused: run codis-admin slots resume"
    );
    let involved = state
        .groups
        .iter()
        .filter(|(id, _)| has_slots || **id == group);
    for master in involved.filter_map(|(_, it)| it.servers.first()) {
        ensure!(
            state.info(master).is_some(),
            "{}: see codis-admin status",
            state.silence(master)
        );
    }
    Ok(wanted)
}
