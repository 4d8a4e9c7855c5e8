//! `backup list`.

use jiff::Timestamp;
use serde_json::{Value, json};

use super::catalog::{self, Backup};
use super::index;
use super::target::Target;
use crate::output::{Answer, bytes, local_time, table};

pub async fn run(target: &Target) -> anyhow::Result<Answer> {
    anyhow::ensure!(
        target.folder().is_none_or(|it| it.is_dir()),
        "{target} is no folder: check its name"
    );
    let (mut rows, mut values, mut is_damaged) = (Vec::new(), Vec::new(), false);
    for (id, backup) in catalog::all(target).await? {
        match backup {
            Ok(backup) => {
                is_damaged |= backup.hole.is_some();
                rows.extend(rows_of(&backup));
                values.push(value(&backup));
            }
            Err(error) => {
                is_damaged = true;
                let cells = [&id, "-", "-", "-", &format!("unusable: {error:#}")];
                rows.push(cells.map(str::to_owned).into());
                values.push(json!({"id": id, "error": format!("{error:#}")}));
            }
        }
    }
    Ok(Answer::lines(table("ID FROM TO SIZE NOTE", rows), &values)?.unwell_if(is_damaged))
}

/// Returns the first and the last whole second of a span, in the local time zone.
pub fn seconds((from_ms, to_ms): (i64, i64)) -> [String; 2] {
    let from = (from_ms + 999) / 1000;
    [from, from.max(to_ms / 1000)].map(local_time)
}

fn rows_of(backup: &Backup) -> Vec<Vec<String>> {
    let last = &backup.last;
    let mut note = match (last.tails.is_empty(), &*last.doubt) {
        (false, _) => "followed".to_owned(),
        (true, "") => "one instant".to_owned(),
        (true, doubt) => format!("not one instant: {doubt}"),
    };
    if let Some(number) = backup.hole {
        note += &format!("; {} is damaged or missing", index::name(number));
    }
    let (mut rows, mut end) = (Vec::new(), None);
    for span in &last.spans_ms {
        let [from, to] = seconds(*span).map(|it| if span.0 == 0 { "?".to_owned() } else { it });
        rows.push(match end.replace(span.1) {
            None => vec![backup.id.clone(), from, to, bytes(last.bytes), note.clone()],
            Some(end) => {
                let note = format!("after a gap of {} s", (span.0 - end + 500) / 1000);
                vec![backup.id.clone(), from, to, String::new(), note]
            }
        });
    }
    rows
}

fn value(backup: &Backup) -> Value {
    let time = |millis| {
        Timestamp::from_millisecond(millis)
            .unwrap_or_default()
            .to_string()
    };
    let last = &backup.last;
    let span = |&(from, to): &(i64, i64)| {
        let (first, last) = (time(from), time(to));
        json!({"from": first, "to": last, "from_ms": from, "to_ms": to})
    };
    json!({
        "id": backup.id, "time_ms": last.start_ms(), "bytes": last.bytes,
        "exact": last.doubt.is_empty(), "doubt": last.doubt, "followed": !last.tails.is_empty(),
        "spans": Vec::from_iter(last.spans_ms.iter().map(span)),
        "damaged_index": backup.hole.map(index::name),
    })
}
