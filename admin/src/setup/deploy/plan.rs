//! What `deploy` is going to do, for the operator. Nothing here does I/O.

use std::fmt;

use codis_core::addr::host_of;
use serde::Serialize;

use crate::apply::state::State;
use crate::apply::step::Step;
use crate::setup::join::Report;
use crate::setup::layout::Layout;
use crate::setup::restart::decide::{self, Member, View};
use crate::spare::Kind;

/// Also the value of `--output json`.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Plan {
    pub hosts: Vec<HostPlan>,
    /// What changes in the records.
    pub records: Vec<String>,
    /// In their order.
    pub restarts: Vec<String>,
    pub skipped: Vec<String>,
}

#[derive(Debug, Serialize)]
pub(crate) struct HostPlan {
    pub host: String,
    pub installs: bool,
    #[serde(flatten)]
    pub join: Report,
}

impl Plan {
    /// Adds what `apply` changes in a running cluster, and the copies that empty hosts need.
    pub(crate) fn add_records(&mut self, layout: &Layout, state: &State, steps: &[Step]) {
        const FULL: &str = "in a full sync";
        let is_empty = |addr: &&String| {
            let host = (layout.cluster.hosts.iter()).find(|it| it.is_named(host_of(addr)));
            let mut plans = self.hosts.iter().filter(|it| !it.join.has_joined);
            host.is_some_and(|host| plans.any(|it| host.is_named(&it.host)))
        };
        let copies = state.groups.iter().flat_map(|(id, group)| {
            let empty = group.servers.iter().filter(is_empty);
            empty.map(move |it| format!("copy group {id} to {it} {FULL}"))
        });
        let steps = steps.iter().map(|step| match step {
            Step::AddServer { group, .. } if state.groups.contains_key(group) => {
                format!("{step}, {FULL}")
            }
            _ => step.to_string(),
        });
        let lines = Vec::from_iter(copies.chain(steps));
        self.records.extend(lines);
    }

    pub(crate) fn add_restarts(&mut self, layout: &Layout, view: Option<&View>) {
        let members = self.hosts.iter().flat_map(|plan| {
            let host = layout
                .cluster
                .hosts
                .iter()
                .filter(|it| it.is_named(&plan.host));
            host.flat_map(|host| {
                plan.join
                    .restart
                    .iter()
                    .map(move |it| Member::of(host, it, view))
            })
        });
        let line = |it: Member| {
            let label = layout
                .cluster
                .hosts
                .iter()
                .find(|host| host.is_named(&it.host));
            let handover = if it.kind == Kind::Master {
                ", after a hand-over"
            } else {
                ""
            };
            format!(
                "{} on {}{handover}",
                it.unit,
                label.map_or(it.host.clone(), |it| it.label())
            )
        };
        self.restarts = decide::ordered(members, view)
            .into_iter()
            .map(line)
            .collect();
    }

    pub(super) fn is_empty(&self) -> bool {
        let is_idle = |it: &HostPlan| !it.installs && it.join.changes.is_empty();
        self.hosts.iter().all(is_idle) && self.records.is_empty() && self.restarts.is_empty()
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "The plan:")?;
        for HostPlan {
            host,
            installs,
            join,
        } in &self.hosts
        {
            let mut lines = Vec::from_iter(installs.then_some("install the packages"));
            match join.has_joined {
                true => lines.extend(join.changes.iter().map(String::as_str)),
                false => lines.push("write its files, and start its services"),
            }
            lines
                .iter()
                .try_for_each(|it| writeln!(f, "  {host}: {it}"))?;
            for port in &join.former_servers {
                writeln!(
                    f,
                    "  {host}: stop the server at port {port}, once no group has it"
                )?;
            }
        }
        self.skipped
            .iter()
            .try_for_each(|it| writeln!(f, "  {it}: skip"))?;
        self.records
            .iter()
            .try_for_each(|it| writeln!(f, "  {it}"))?;
        self.restarts
            .iter()
            .try_for_each(|it| writeln!(f, "  restart {it}"))?;
        if self
            .hosts
            .iter()
            .any(|it| it.installs && it.join.has_joined)
        {
            writeln!(
                f,
                "  restart each other process whose program the packages change"
            )?;
        }
        match self.skipped.is_empty() {
            true => writeln!(f, "  apply the description, and verify the cluster"),
            false => writeln!(f, "  apply the description"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::state::Group;
    use crate::setup::layout::tests::{ip, layout};

    #[test]
    fn the_plan_names_each_full_sync() {
        let layout = layout(3);
        let group = |(id, servers): (&u32, &Vec<String>)| {
            let servers = servers.clone();
            (
                *id,
                Group {
                    servers,
                    ..Group::default()
                },
            )
        };
        let state = State {
            groups: layout.wanted.groups.iter().map(group).collect(),
            ..State::default()
        };
        let mut plan = Plan::default();
        plan.add_records(&layout, &state, &[]);
        assert!(plan.is_empty());
        plan.hosts.push(HostPlan {
            host: ip(2).to_string(),
            installs: true,
            join: Report::default(),
        });
        let add = |group| Step::AddServer {
            group,
            server: "a:1".to_owned(),
            force: false,
        };
        plan.add_records(&layout, &state, &[add(3), add(4)]);
        let expected = [
            "copy group 1 to 10.0.0.2:6380 in a full sync",
            "copy group 2 to 10.0.0.2:6379 in a full sync",
            "add a:1 to group 3, in a full sync",
            "add a:1 to group 4",
        ];
        assert_eq!(plan.records, expected);
    }
}
