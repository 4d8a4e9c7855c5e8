//! Slots without an owner, and migrations.

use super::observed::Observed;
use super::{Code, Symptom};
use codis_core::api::Problem;
use codis_core::api::Severity::{Critical, Info, Warning};
use codis_core::model::ActionState;

pub(super) fn check(seen: &Observed<'_>, out: &mut Vec<Symptom>) {
    owners(seen, out);
    migrations(seen, out);
}

fn owners(seen: &Observed<'_>, out: &mut Vec<Symptom>) {
    let groups = &seen.stats.group.models;
    if groups.is_empty() && seen.owners().next().is_none() {
        return out.push(
            Symptom::new(Warning, Code::NoGroup, "")
                .summary("There is no group yet.")
                .effect("No key can be stored.")
                .advice(
                    "Create a group, add servers to it, and assign the slots. If the product has \
                     had groups, its records are lost: run records recover --from with a proxy or \
                     sentinel instead.",
                )
                .admin("group create 1"),
        );
    }
    let count = seen.slots_of(0);
    if count > 0 {
        let symptom = Symptom::new(Critical, Code::SlotsOffline, "")
            .summary(format!("{count} of 1024 slots have no group."))
            .effect("Requests for their keys fail.")
            .advice("Assign them to groups.")
            .admin("slots rebalance --confirm");
        // A product without any owner is being set up, and has no clients yet.
        out.push(match seen.owners().next() {
            Some(_) => symptom.problem(Problem::WRITES_FAIL, "slots-offline"),
            None => symptom,
        });
    }
    let is_missing = |gid: &u32| groups.iter().all(|group| group.id != *gid);
    out.extend(seen.owners().filter(is_missing).map(|gid| {
        let count = seen.slots_of(gid);
        Symptom::of_group(Critical, Code::SlotsLost, gid)
            .summary(format!(
                "{count} of 1024 slots belong to group {gid}, which does not exist."
            ))
            .effect("Requests for their keys fail.")
            .advice("Create the group again, and add its servers.")
            .admin(format!("group create {gid}"))
    }));
}

fn migrations(seen: &Observed<'_>, out: &mut Vec<Symptom>) {
    let section = &seen.stats.slot_action;
    let slots = seen.stats.slots.iter();
    let count = slots
        .filter(|it| it.action.state != ActionState::Nothing)
        .count();
    let moving = |severity| {
        Symptom::new(severity, Code::SlotsMove, "")
            .effect("Clients are served meanwhile.")
            .caused_by(Code::MigrationFails, "")
    };
    if count > 0 && section.disabled {
        out.push(
            moving(Warning)
                .summary(format!("The migration of {count} of 1024 slots is paused."))
                .advice("Resume it, or cancel it.")
                .admin("slots resume"),
        );
    } else if count > 0 {
        out.push(
            moving(Info)
                .summary(format!("{count} of 1024 slots are migrating or queued."))
                .advice("Wait until it has finished."),
        );
    }
    let mut errors = section.slots.iter().map(|it| it.error.as_str());
    let error = errors.find(|error| !error.is_empty());
    let error = error.or(section.progress.status.strip_prefix("[ERROR] "));
    out.extend(error.filter(|_| count > 0).map(|error| {
        Symptom::new(Warning, Code::MigrationFails, "")
            .summary("A slot migration is making no progress.")
            .effect(
                "The slots stay where they are. Requests for a slot that is partly migrated may \
                 fail.",
            )
            .advice("Remove the cause that the detail names, or cancel the migration.")
            .admin("slots list")
            .last_resort("slots cancel 0-1023")
            .detail(error)
    }));
    let count = seen.facts.doubted_slots;
    if count > 0 {
        out.push(
            Symptom::new(Critical, Code::CopyInDoubt, "")
                .summary(format!(
                    "The new owners of {count} migrated slots may be missing keys."
                ))
                .effect("Clients may miss keys that the old owners still have.")
                .advice("The errors under slot_action name the choices.")
                .admin("stats")
                .problem(Problem::DATA_AT_RISK, "copy-in-doubt"),
        );
    }
}
