//! Commands with keys in several slots that are not split.

use codis_core::api::Risk;
use codis_core::command::{Access, Args, Command};
use codis_core::slot::SlotId;

use super::call::{Action, Call, Destination};
use crate::data::jobs::Job;
use crate::data::jobs::across::{self, Plan};
use crate::route::Hold;
use crate::settings::CrossSlots;

impl Call<'_> {
    #[cold]
    pub(super) fn forward_cross_slot(&self, command: Command) -> Action {
        let is_first = self.settings().proxy_cross_slot == CrossSlots::First;
        let is_valid = command.takes(self.count());
        let plan = || Plan::new(command, &self.args().collect::<Vec<_>>());
        let plan = (is_valid && !is_first && self.max_collected() > 0)
            .then(plan)
            .flatten();
        if is_valid && plan.as_ref().is_none_or(|it| it.keys() > across::KEYS_MAX) {
            self.note_risk(Risk::Fails, self.client.db, command);
        }
        // Any server rejects a wrong number of arguments.
        if is_first || !is_valid {
            return Action::Forward(self.access(command), command.slot(self));
        }
        let slots = command.slots(self);
        if let Some(plan) = plan.filter(|_| self.may_collect(&slots)) {
            if plan.keys() <= across::KEYS_MAX {
                if !self.env.is_answered() {
                    return Action::Wait;
                }
                return Action::Run(Job::new(|task| across::run(task, plan)));
            }
            if self.env.table().common_master(&slots).is_none() {
                return Action::refuse(across::too_many_keys(plan.keys()));
            }
        }
        let access = match command.access() {
            // Slots may have replicas of their own, but the master has all of them.
            Access::Read | Access::ReadMaster => Access::ReadMaster,
            Access::Write => Access::Write,
        };
        Action::Send(access, Destination::Together(slots))
    }

    /// Returns true if the slots are on several groups, or may be after a hold, and keys may be
    /// collected from them. During a key-by-key migration a key may be on either group.
    fn may_collect(&self, slots: &[SlotId]) -> bool {
        let table = self.env.table();
        let routes = || slots.iter().map(|slot| table.route(*slot));
        (table.common_master(slots).is_none()
            || routes().any(|it| it.hold_for(self.client.db).is_held()))
            && routes().all(|it| it.hold != Hold::Moving)
    }

    fn max_collected(&self) -> usize {
        self.settings().proxy_cross_group_max_bytes.as_usize()
    }
}
