//! Slots on their way, with keys.

use codis_core::api::Stats;
use codis_core::slot::SlotId;

use super::stage::CrashRun;
use super::{Operation, Plan};
use codis_bed::double::Double;
use codis_bed::plain::Server;
use codis_bed::product::free_port;
use codis_bed::proxy_double::ProxyDouble;

/// Groups of servers that speak SLOTS*, and the slots that move between them.
const FIRST: u32 = 3;
const SECOND: u32 = 4;
const SLOT: u16 = 1000;

/// A server with data behind one that knows its slots. It ends with the stage.
type SlotServer = (Server, Double);

/// Groups 3 and 4, of which the first has [`SLOT`].
async fn sites(stage: &mut CrashRun) -> [SlotServer; 2] {
    let sites = [FIRST, SECOND].map(|_| {
        let data = Server::start(&[]);
        // A port that no other product of the store has: its records outlive its servers.
        let double = Double::listen(&data, free_port());
        (data, double)
    });
    for (group, (_, double)) in (FIRST..).zip(&sites) {
        stage.put(&format!("group/create/X/{group}")).await;
        stage
            .put(&format!("group/add/X/{group}/{}", double.addr))
            .await;
    }
    stage.give(SLOT..=SLOT, FIRST).await;
    sites
}

/// Puts keys of a slot where the slot is, and has the stage look after them.
fn fill(stage: &mut CrashRun, slot: u16, count: usize, site: &SlotServer) {
    let of_slot = |key: &String| SlotId::of_key(key.as_bytes()).get() == slot;
    let keys = (0_u32..).map(|number| format!("key-{number}"));
    for key in keys.filter(of_slot).take(count) {
        site.0.client().text(&["SET", &key, "value"]);
        stage.keys.push(key);
    }
}

fn other(group: u32) -> u32 {
    FIRST + SECOND - group
}

fn owner(stats: &Stats) -> u32 {
    stats.slots[usize::from(SLOT)].group_id
}

pub(super) async fn one_slot(plan: Plan) {
    let mut stage = CrashRun::new(plan, "").await;
    let sites = sites(&mut stage).await;
    // Keys move by commands only beside a proxy of Codis 3.2.
    let old = ProxyDouble::start("codis-3.2").await;
    stage.put(&format!("proxy/create/X/{}", old.addr)).await;
    fill(&mut stage, SLOT, 5, &sites[0]);
    stage.at_each_write("move a slot", OneSlot).await;
}

/// A slot that moves is at its new group with its keys, or still at the old one with them.
struct OneSlot;

impl Operation for OneSlot {
    async fn prepare(&mut self, _: &mut CrashRun) {}

    async fn begin(&mut self, stage: &CrashRun) -> Option<u16> {
        // It may be gone: what was armed may meet a write of its own.
        let to = other(owner(&stage.stats().await?));
        let path = format!("slots/action/create/X/{SLOT}/{to}");
        stage.ask(&path, "").await
    }
}
