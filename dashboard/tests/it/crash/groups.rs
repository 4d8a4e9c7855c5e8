//! Slots that change hands without their keys.

use codis_core::api::Stats;

use super::stage::{CrashRun, KEPT};
use super::{Operation, Plan};

pub(super) async fn assign(plan: Plan) {
    let mut stage = CrashRun::new(plan, "").await;
    stage.at_each_write("assign slots", Assign).await;
}

/// The replica of group 1 has all that its master has.
pub(super) async fn in_step(stage: &CrashRun) {
    stage
        .until("the replica is in step", async || {
            let (mut up, mut offsets) = (0, Vec::new());
            for server in &stage.servers[..2] {
                let link = server.info("master_link_status").await;
                up += usize::from(link.as_deref() == Some("up"));
                offsets.push(server.info("master_repl_offset").await);
            }
            up == 1 && offsets[0] == offsets[1]
        })
        .await;
}

/// All slots of a call change hands, or none; more than the store takes in one commit.
struct Assign;

const ASSIGNED: usize = 80;
const _: () = assert!(ASSIGNED <= KEPT as usize);

impl Operation for Assign {
    async fn prepare(&mut self, _: &mut CrashRun) {}

    async fn begin(&mut self, stage: &CrashRun) -> Option<u16> {
        let stats = stage.stats().await?;
        let group = 3 - stats.slots[0].group_id;
        stage.assign(0..=ASSIGNED as u16 - 1, group).await
    }

    async fn has_ended(&self, _: &CrashRun, stats: &Stats) -> bool {
        let slots = &stats.slots[..ASSIGNED];
        slots.iter().all(|slot| slot.group_id == slots[0].group_id)
    }
}
