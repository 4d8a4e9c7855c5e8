//! `codis-drill status`: what each process of a running cluster says of itself, and whether clients
//! reach all slots.

use std::fmt;
use std::process::ExitCode;

use codis_cluster::control::{Control, Who};
use codis_cluster::layout::{Layout, Member, Net, PRODUCT, Role};
use codis_cluster::query;
use codis_cluster::table::table;
use codis_core::api::Slot;
use codis_core::model::SlotMapping;
use codis_core::slot::SLOTS;
use codis_runtime::http::ClientError;
use serde::Serialize;

use super::{EXIT_FAIL, Output, show};

/// The cluster on one net.
#[derive(Serialize)]
struct Status {
    members: Vec<Row>,
    slots: Served,
}

#[derive(Serialize)]
struct Row {
    host: String,
    process: &'static str,
    addr: String,
    /// Whether it answers.
    up: bool,
    /// Whether it also does its work.
    ready: bool,
    /// Its role, or why it does not answer.
    says: String,
}

/// Whether clients reach all slots.
#[derive(Serialize)]
struct Served {
    /// Slots that no group owns; all when no dashboard says.
    offline: usize,
    says: String,
}

/// What a member says of itself.
struct Word {
    says: String,
    ready: bool,
}

impl Word {
    fn ready(says: String) -> Self {
        Self { says, ready: true }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = table(&["host", "process", "address", "state", "details"]);
        for row in &self.members {
            let state = match (row.up, row.ready) {
                (false, _) => "DOWN",
                (true, false) => "NOT READY",
                (true, true) => "up",
            };
            shown.add_row([&row.host, row.process, &row.addr, state, &row.says]);
        }
        write!(f, "{shown}\nslots: {}", self.slots.says)
    }
}

/// Asks every process of the cluster on `net`, which another program has started.
pub(super) async fn run(net: Net, output: Output) -> anyhow::Result<ExitCode> {
    let layout = Layout::six_hosts(net);
    let control = Control::new(layout.dashboards().map(|board| &board.addr));
    let mut members = Vec::new();
    for member in &layout.members {
        let word = ask(&control, member).await;
        members.push(Row {
            host: member.host.name(),
            process: member.role.program(),
            addr: member.addr.to_string(),
            up: word.is_ok(),
            ready: word.as_ref().is_ok_and(|word| word.ready),
            says: word.map_or_else(|error| causes(&error), |word| word.says),
        });
    }
    let slots = served(control.stats().await.map(|stats| stats.slots));
    let all = members.iter().all(|row| row.ready) && slots.offline == 0;
    show(&Status { members, slots }, output)?;
    let code = if all { 0 } else { EXIT_FAIL };
    Ok(ExitCode::from(code))
}

/// What the records say of the slots.
fn served(slots: Result<Vec<SlotMapping>, ClientError>) -> Served {
    let slots = match slots {
        Ok(slots) => slots,
        Err(error) => {
            return Served {
                offline: SLOTS,
                says: format!("unknown, no dashboard answers: {error}"),
            };
        }
    };
    let owned = slots.iter().filter(|slot| slot.group_id != 0).count();
    let offline = SLOTS.saturating_sub(owned);
    let says = match offline {
        0 => format!("all {SLOTS} belong to groups"),
        _ => format!(
            "{offline} of {SLOTS} are OFFLINE, and their keys are refused: wait until \
             `codis-drill up` has assigned them, or run `codis-admin slots rebalance --confirm`"
        ),
    };
    Served { offline, says }
}

/// What a proxy says, and which slots it can send nowhere.
fn proxy(online: bool, slots: &[Slot], admin: u16) -> Word {
    let routed = slots.iter().filter(|slot| !slot.backend_addr.is_empty());
    let offline = SLOTS.saturating_sub(routed.count());
    let mut says = if online { "online" } else { "not online" }.to_owned();
    if offline > 0 {
        says += &format!(", {offline} of {SLOTS} slots are offline");
    }
    Word {
        says: format!("{says}; admin on {admin}"),
        ready: online && offline == 0,
    }
}

async fn ask(control: &Control, member: &Member) -> anyhow::Result<Word> {
    let says = match member.role {
        Role::Redis { group } => {
            let info = query::info(&member.addr, "replication").await?;
            let of = |key: &str| info.get(key).map_or("?", String::as_str);
            match of("role") {
                "slave" => {
                    let (host, port) = (of("master_host"), of("master_port"));
                    let link = of("master_link_status");
                    format!("group {group}, follows {host}:{port}, link {link}")
                }
                role => format!("group {group}, {role}"),
            }
        }
        Role::Sentinel => {
            let records = query::topology(&member.addr).await?;
            let masters = records
                .iter()
                .map(|record| format!("{} {} at {}", record.name, record.master, record.epoch));
            let masters: Vec<_> = masters.collect();
            if masters.is_empty() {
                return Ok(Word {
                    says: "monitors no group".to_owned(),
                    ready: false,
                });
            }
            masters.join(", ")
        }
        Role::Proxy => {
            let stats = control.proxy_stats(&member.admin).await?;
            let slots = control.proxy_slots(&member.admin).await?;
            return Ok(proxy(stats.online, &slots, member.admin.port()));
        }
        Role::Dashboard => return Ok(lead(control.who(&member.addr).await?)),
        Role::FrontEnd => {
            let products = control.products(&member.addr).await?;
            anyhow::ensure!(
                products.iter().any(|product| product == PRODUCT),
                "it lists {products:?}, but not {PRODUCT}"
            );
            format!("lists {}", products.join(", "))
        }
    };
    Ok(Word::ready(says))
}

fn lead(who: Who) -> Word {
    Word::ready(match (who.leading, who.term, who.leader) {
        (true, Some(term), _) => format!("leads, term {term}"),
        (true, None, _) => "leads".to_owned(),
        (false, _, Some(leader)) => format!("stands by for {leader}"),
        (false, _, None) => {
            return Word {
                says: "standby, has found no leader".to_owned(),
                ready: false,
            };
        }
    })
}

/// The causes of an error, outermost first. Some libraries repeat one in the text of the next.
fn causes(error: &anyhow::Error) -> String {
    let mut texts: Vec<String> = Vec::new();
    for cause in error.chain().map(ToString::to_string) {
        if !texts.last().is_some_and(|last| last.ends_with(&cause)) {
            texts.push(cause);
        }
    }
    texts.join(": ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn routed(count: usize) -> Vec<Slot> {
        let slot = |id| Slot {
            id: u16::try_from(id).unwrap_or_default(),
            backend_addr: if id < count { "a:1" } else { "" }.to_owned(),
            ..Slot::default()
        };
        (0..SLOTS).map(slot).collect()
    }

    #[test]
    fn a_proxy_is_ready_when_it_can_send_every_slot_somewhere() {
        let word = proxy(true, &routed(SLOTS), 11080);
        assert_eq!(
            (word.says.as_str(), word.ready),
            ("online; admin on 11080", true)
        );
        let word = proxy(true, &routed(1000), 11080);
        assert!(
            word.says
                .starts_with("online, 24 of 1024 slots are offline;")
        );
        assert!(!word.ready);
        assert!(!proxy(false, &routed(SLOTS), 11080).ready);
        assert!(!proxy(true, &[], 11080).ready);
    }

    #[test]
    fn slots_that_no_group_owns_are_counted() {
        let owned = |count: u16| {
            (0..count).map(|id| SlotMapping {
                id,
                group_id: 1,
                ..SlotMapping::default()
            })
        };
        assert_eq!(served(Ok(owned(1024).collect())).offline, 0);
        let some = served(Ok(owned(4).collect()));
        assert_eq!(some.offline, 1020);
        assert!(
            some.says.starts_with("1020 of 1024 are OFFLINE"),
            "{}",
            some.says
        );
        let none = served(Err(ClientError::Url("no dashboard".to_owned())));
        assert_eq!(none.offline, SLOTS);
    }
}
