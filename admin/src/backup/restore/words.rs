//! What a restore prints.

use anyhow::anyhow;
use codis_backup::catalog::Backup;
use codis_backup::index::Point;
use codis_backup::plan::{Choice, Plan, Reason, Refusal, Request};
use codis_backup::slots::SlotSet;
use codis_core::escape::shell_word;
use serde::Serialize;

use super::super::report;
use super::super::target::Target;
use crate::cli::DASHBOARD_VARIABLE;
use crate::command::BackupRestore;
use crate::import::evictions;
use crate::output::{elapsed, printable, zoned_time};

/// What a restore has done, or would do.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Outcome {
    pub id: String,
    time_ms: i64,
    owner: String,
    confirmed: bool,
    /// The keys that are written.
    pub keys: u64,
    /// The keys that the product has already. A restore that overwrites them does not count them.
    present: u64,
    /// The keys whose TTLs have ended by now.
    expired: u64,
    /// The keys that clients may have changed before the comparison.
    pub unverified: u64,
    /// All keys that a cache has evicted meanwhile.
    pub evictions: u64,
    /// The restored keys among them, when their group was compared.
    pub evicted: u64,
    /// Why the result is not verified.
    pub doubts: Vec<String>,
    older: Vec<Older>,
    /// The slots that no backup has.
    absent_slots: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub newer: Option<super::newer::Summary>,
}

/// Slots that are older than the time that was asked for.
#[derive(Debug, Serialize)]
struct Older {
    slots: String,
    time_ms: i64,
    by_ms: i64,
}

impl Outcome {
    pub(super) fn new(plan: &Plan<'_>, cuts: &[Point], wanted: &BackupRestore) -> Self {
        let older = plan.pieces.iter().zip(cuts).filter_map(|(piece, cut)| {
            let slots = (piece.slots & wanted.slots.unwrap_or(SlotSet::ALL)).to_string();
            Some(Older {
                slots,
                time_ms: cut.time_ms,
                by_ms: piece.older_ms?,
            })
        });
        Self {
            id: plan.pieces[0].backup.id.clone(),
            time_ms: cuts[0].time_ms,
            owner: plan.pieces[0].backup.owner().to_owned(),
            confirmed: wanted.confirm,
            older: older.collect(),
            absent_slots: plan.absent.to_string(),
            ..Self::default()
        }
    }

    pub(crate) const fn add(&mut self, keys: u64, present: u64, expired: u64) {
        self.keys += keys;
        self.present += present;
        self.expired += expired;
    }

    /// Describes the request for the audit log.
    pub(super) fn summary(&self, target: &Target, wanted: &BackupRestore) -> String {
        format!(
            "{}{} from {target}{}",
            self.id,
            as_of(self.time_ms),
            flags(wanted, None)
        )
    }

    pub(crate) fn describe(&self, wanted: &BackupRestore) -> String {
        let Self {
            id,
            keys,
            present,
            expired,
            unverified,
            absent_slots,
            ..
        } = self;
        let what = match (wanted.confirm, wanted.missing) {
            (true, true) => format!("restored {keys} keys, and left {present} that exist"),
            (true, false) => format!("restored {keys} keys"),
            (false, true) => format!("would create {keys} keys, and leave {present} that exist"),
            (false, false) => format!("would create {keys} keys, and overwrite {present}"),
        };
        let mut lines = vec![format!("backup {id}{}: {what}", as_of(self.time_ms))];
        lines.extend(
            (*unverified > 0 && self.doubts.is_empty())
                .then(|| format!("{unverified} of them differ by now, and clients were writing.")),
        );
        lines.extend(
            (*expired > 0).then(|| format!("{expired} keys have expired since, and are left out.")),
        );
        lines.extend(evictions::describe(self.evictions, self.evicted));
        lines.extend_from_slice(&self.doubts);
        lines.extend(self.newer.iter().flat_map(super::newer::Summary::lines));
        for Older {
            slots,
            time_ms,
            by_ms,
        } in &self.older
        {
            lines.push(format!(
                "Slots {slots} are {} older{}.",
                elapsed((by_ms + 999) / 1000),
                as_of(*time_ms)
            ));
        }
        lines.extend(
            (!absent_slots.is_empty()).then(|| format!("No backup has slots {absent_slots}.")),
        );
        lines.extend((!wanted.confirm).then(|| "Nothing was changed; add --confirm.".to_owned()));
        lines.join("\n") + "\n"
    }
}

fn as_of(time_ms: i64) -> String {
    match time_ms {
        0 => String::new(),
        _ => format!(", as of {}", zoned_time(time_ms / 1000 * 1000)),
    }
}

/// Returns the flags that select keys, each after a blank.
fn flags(wanted: &BackupRestore, slots: Option<SlotSet>) -> String {
    let flags = [
        slots.or(wanted.slots).map(|it| format!(" --slots {it}")),
        wanted.db.map(|it| format!(" --db {it}")),
        wanted
            .pattern
            .as_ref()
            .map(|it| format!(" --match={}", shell_word(it))),
        wanted.missing.then(|| " --missing".to_owned()),
    ];
    flags.into_iter().flatten().collect()
}

fn whose(backup: &Backup, request: &Request) -> String {
    printable(&match backup.owner() {
        "" => "an unknown product".to_owned(),
        id if id == request.product_id => format!("this product (id {id})"),
        id => format!("another product, {} (id {id})", backup.manifest.product),
    })
}

/// Says what is taken, before the first file is loaded.
pub(crate) fn announce(
    plan: &Plan<'_>,
    (target, wanted): (&Target, &BackupRestore),
    request: &Request,
) {
    let backup = plan.pieces[0].backup;
    report(format_args!(
        "backup {} is of {}",
        backup.id,
        whose(backup, request)
    ));
    if wanted.id.is_some() && backup.is_followed() {
        report("warning: --id restores the start of this backup; --time restores its later writes");
    }
    if backup.manifest.files.iter().any(|it| it.sha256.is_empty()) {
        report(format_args!("warning: {target} has no checksums"));
    }
    if !plan.missing.is_empty() && !wanted.mixed {
        report(format_args!(
            "warning: the newest time lacks slots {}, so this takes the last time that has \
             them; --mixed takes the newest copy of each slot",
            plan.missing
        ));
    }
}

/// Explains a refusal, with a command for each alternative.
pub(crate) fn refusal(
    refusal: &Refusal<'_>,
    (target, wanted): (&Target, &BackupRestore),
    request: &Request,
    dashboards: &str,
) -> anyhow::Error {
    // A pasted command must not restore into another product.
    let is_default = std::env::var(DASHBOARD_VARIABLE).is_ok_and(|it| it == dashboards);
    let mut text = format!("{target}: {}", refusal.reason);
    for Choice {
        backup,
        time_ms,
        occurrence,
        is_partial,
        lost,
        ..
    } in &refusal.choices
    {
        let note = match (backup.is_empty(), is_partial) {
            (true, _) => ", which has no keys",
            (false, true) => ", with older copies of its missing slots",
            (false, false) => "",
        };
        let (id, owner) = (&backup.id, whose(backup, request));
        text += &match (lost, occurrence) {
            (Some(slots), _) => format!("\nFor the keys that slots {slots} had before"),
            _ if matches!(*refusal.reason, Reason::Emptied(_)) => {
                "\nThen, if the cluster lacks the other keys and the later writes too".to_owned()
            }
            (None, Some(1)) => format!("\nFor its earliest occurrence, in {id} of {owner}{note}"),
            (None, Some(_)) => format!("\nFor a later occurrence, in {id} of {owner}{note}"),
            (None, None) => format!("\nFor backup {id} of {owner}{note}"),
        };
        text += ", run:\n  ";
        text += &format!(
            "{} --time '{}'",
            target.command("restore"),
            zoned_time(*time_ms)
        );
        text.extend(occurrence.map(|it| format!(" --occurrence {it}")));
        text.extend(is_partial.then_some(" --mixed"));
        text += &flags(wanted, *lost);
        text.extend((!is_default).then(|| format!(" --dashboard {}", shell_word(dashboards))));
        text.extend(wanted.confirm.then_some(" --confirm"));
    }
    if matches!(*refusal.reason, Reason::Unusable(..) | Reason::Future(_)) {
        text += "\nOr choose another backup with --id or --time.";
    }
    anyhow!(text)
}
