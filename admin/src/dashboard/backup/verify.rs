//! `backup verify`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::catalog::{self, Backup, Damaged};
use super::spool::Spool;
use super::stage::{self, Staged};
use super::target::Target;
use crate::dashboard::import::sources::keys_at;
use crate::output::Answer;
use crate::progress::Bar;

pub async fn run(target: &Target, id: Option<&str>) -> anyhow::Result<Answer> {
    let (spool, mut text, mut values) = (Spool::temporary(u64::MAX)?, String::new(), Vec::new());
    let mut all = Vec::new();
    for (id, backup) in catalog::some(target, id).await? {
        let mut problems = Vec::new();
        let checked = async { check(target, &backup?, &spool, &mut problems).await };
        let keys = checked.await.unwrap_or_else(|error| {
            problems.push(format!("{error:#}"));
            0
        });
        if problems.is_empty() {
            text += &format!("{id}: intact, {keys} keys\n");
        }
        values.push(json!({"id": id, "keys": keys}));
        all.extend(problems.iter().map(|it| format!("\n  {id}: {it}")));
    }
    anyhow::ensure!(
        all.is_empty(),
        "not all backups can be restored:{}\n{text}",
        all.concat()
    );
    Answer::lines(text, &values)
}

/// Loads each snapshot up to its last cut, and checks the other files. Returns the number of keys
/// at the last cut.
async fn check(
    target: &Target,
    backup: &Backup,
    spool: &Spool,
    problems: &mut Vec<String>,
) -> anyhow::Result<usize> {
    if let Some(number) = backup.hole {
        let error = catalog::read(target, &backup.prefix, number).await.err();
        problems.extend(error.map(|it| format!("{it:#}")));
    }
    let indexes = backup.indexes(target, i64::MAX).await?;
    let cuts = || indexes.iter().flat_map(|it| &it.cuts);
    let places = cuts().flat_map(|it| &it.groups);
    let places = BTreeMap::from_iter(places.map(|(group, place)| ((*group, &place.base), place)));
    let (bar, mut checked, mut keys) = (
        Bar::new("snapshots loaded", places.len()),
        BTreeSet::new(),
        0,
    );
    for ((group, _), place) in places {
        let needed = stage::needed(&indexes, group, place)?;
        let source = match Staged::new((target, backup), &needed, spool).await {
            // It is named below.
            Err(error) if error.is::<Damaged>() => continue,
            staged => staged?.load().await?,
        };
        checked.extend(needed.files.iter().map(|it| &it.0.name));
        if cuts()
            .next_back()
            .is_some_and(|it| it.groups.get(&group) == Some(place))
        {
            keys += keys_at(&source.addr, &source.login).await?;
        }
        bar.step();
    }
    for file in indexes
        .iter()
        .flat_map(|it| &it.files)
        .filter(|it| !checked.contains(&it.name))
    {
        match stage::copy((target, backup), file, 0, &mut std::io::sink()).await {
            Err(error) if error.is::<Damaged>() => problems.push(error.to_string()),
            outcome => outcome?,
        }
    }
    Ok(keys)
}
