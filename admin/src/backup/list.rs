//! `backup list`.

use codis_backup::catalog::Backup;
use codis_backup::index::{CUTS_APART_MS_MAX, RECORDS, Span};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::catalog::{self, Depth};
use super::target::Target;
use crate::output::{Answer, bytes, table, zoned_time};

pub(crate) async fn run(target: &Target) -> anyhow::Result<Answer> {
    anyhow::ensure!(
        target.folder().is_none_or(|it| it.is_dir()),
        "{target} is no folder: check its name"
    );
    let catalog = catalog::read(target, Depth::All).await?;
    catalog::warn_of_unusable(&catalog);
    let unusable = |id: &str, error: &str| {
        let cells = [id, "-", "-", "-", "-", &format!("unusable: {error}")];
        (
            vec![cells.map(str::to_owned).into()],
            json!({"id": id, "error": error}),
        )
    };
    let mut backups = Vec::from_iter(&catalog.backups);
    backups.sort_by_key(|it| (it.manifest.generation, it.manifest.end()));
    let readable = backups.into_iter().map(|it| match &it.damage {
        Some(damage) => unusable(&it.id, damage),
        None => (rows_of(it), value(it)),
    });
    let all = catalog
        .unusable
        .iter()
        .map(|it| unusable(&it.id, &it.error))
        .chain(readable);
    let (rows, values): (Vec<_>, Vec<_>) = all.unzip();
    let is_unwell = !catalog.backups.iter().all(Backup::is_intact)
        || catalog
            .unusable
            .iter()
            .any(|it| it.is_damaged || it.is_newer || catalog.backups.is_empty());
    Ok(
        Answer::lines(table("ID FROM TO SIZE OWNER NOTE", rows.concat()), &values)?
            .unwell_if(is_unwell),
    )
}

/// Returns the spans of a backup. Those that only a change of pins divides are one.
fn spans(backup: &Backup) -> Vec<Span> {
    let mut spans = backup.spans().to_vec();
    spans.dedup_by(|next, span| {
        let is_close = (0..=CUTS_APART_MS_MAX).contains(&(next.from_ms - span.to_ms));
        let continues = is_close && next.missing == span.missing;
        if continues {
            (span.to_ms, span.last) = (next.to_ms, next.last);
        }
        continues
    });
    spans
}

/// Describes what lies between two spans.
fn between(before: &Span, span: &Span) -> Option<String> {
    let elapsed_ms = before.millis_until(span.first, span.from_ms);
    let step_ms = span.from_ms - before.to_ms - elapsed_ms;
    match step_ms.abs() >= 1000 {
        true => Some(format!(
            "after a clock step of {:+.0} s",
            step_ms as f64 / 1000.0
        )),
        false => (elapsed_ms > CUTS_APART_MS_MAX)
            .then(|| format!("after a gap of {} s", (elapsed_ms + 500) / 1000)),
    }
}

fn rows_of(backup: &Backup) -> Vec<Vec<String>> {
    let mut notes = vec![match (backup.is_followed(), &*backup.last.doubt) {
        (true, _) => "followed".to_owned(),
        (false, "") => "one instant".to_owned(),
        (false, doubt) => format!("not one instant: {doubt}"),
    }];
    notes.extend(
        backup
            .hole
            .as_ref()
            .map(|it| format!("{it} is damaged or missing")),
    );
    notes.extend(backup.is_released.then(|| "released".to_owned()));
    let (mut rows, mut size, mut before) = (Vec::new(), bytes(backup.last.bytes), None);
    let mut whole = None;
    for span in &spans(backup) {
        // The first and the last whole second.
        let from = (span.from_ms + 999) / 1000;
        let time = |it: i64| {
            if it == 0 {
                "?".to_owned()
            } else {
                zoned_time(it * 1000)
            }
        };
        let [from, to] = [from, from.max(span.to_ms / 1000)].map(time);
        // The finding `backup-gap` counts from the last time with all slots too.
        let last = before.replace(span);
        let since = span
            .is_whole()
            .then(|| whole.replace(span))
            .flatten()
            .or(last);
        notes.extend(since.and_then(|it| between(it, span)));
        notes.extend((!span.is_whole()).then(|| format!("without slots {}", span.missing)));
        let (size, note) = (
            std::mem::take(&mut size),
            std::mem::take(&mut notes).join("; "),
        );
        let owner = Some(backup.owner())
            .filter(|it| !it.is_empty())
            .unwrap_or("?");
        rows.push(vec![
            backup.id.clone(),
            from,
            to,
            size,
            owner.to_owned(),
            note,
        ]);
    }
    rows
}

fn value(backup: &Backup) -> Value {
    let time = |millis| {
        Timestamp::from_millisecond(millis)
            .unwrap_or_default()
            .to_string()
    };
    let of_span = |&Span {
                       from_ms,
                       to_ms,
                       missing,
                       ..
                   }: &Span| {
        json!({
            "from": time(from_ms), "to": time(to_ms), "from_ms": from_ms, "to_ms": to_ms,
            "missing_slots": missing.to_string(),
        })
    };
    let (whole, partial): (Vec<_>, Vec<_>) = spans(backup).into_iter().partition(Span::is_whole);
    let last = &backup.last;
    let mut value = json!({
        "id": backup.id, "time_ms": last.start_ms(), "bytes": last.bytes, "owner": backup.owner(),
        "exact": last.doubt.is_empty(), "doubt": last.doubt, "followed": backup.is_followed(),
        "spans": Vec::from_iter(whole.iter().map(of_span)),
        "partial_spans": Vec::from_iter(partial.iter().map(of_span)),
        "records": last.records.as_deref().unwrap_or(RECORDS),
        "damaged_index": backup.hole, "released": backup.is_released,
    });
    // Monitors take each backup without an error for a complete one.
    if whole.is_empty() {
        value["error"] = format!("it lacks slots {}", last.missing()).into();
    }
    value
}
