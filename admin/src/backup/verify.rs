//! `backup verify`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{anyhow, bail, ensure};
use codis_backup::catalog::Backup;
use codis_backup::index::{File, Point};
use codis_backup::log::{self, Chunk};
use futures_util::{StreamExt as _, stream};
use serde_json::json;

use super::catalog::{self, Damaged, Depth};
use super::load::Loading;
use super::reader::{self, Reader};
use super::target::Target;
use crate::import::sources::keys_at;
use crate::output::Answer;
use crate::progress::Bar;

const FILES_AT_ONCE: usize = 4;

pub(crate) async fn run(target: &Target, id: Option<&str>) -> anyhow::Result<Answer> {
    let catalog = catalog::read(target, id.map_or(Depth::All, Depth::One)).await?;
    let is_meant = |other: &str| id.is_none_or(|it| it == other);
    let unusable = catalog.unusable.iter().filter(|it| is_meant(&it.id));
    let mut problems: String = unusable
        .map(|it| format!("\n  {}: {}", it.id, it.error))
        .collect();
    let (mut text, mut values) = (String::new(), Vec::new());
    for backup @ Backup { id, .. } in catalog.backups.iter().filter(|it| is_meant(&it.id)) {
        if let Some(name) = &backup.hole {
            problems += &format!(
                "\n  {id}: {target}/{}{name} is damaged or missing",
                backup.prefix
            );
        }
        match check(target, backup).await {
            Err(error) => problems += &format!("\n  {id}: {error:#}"),
            Ok(_) if backup.hole.is_some() => {}
            Ok(keys) => {
                let missing = Some(backup.last.missing()).filter(|it| !it.is_empty());
                let note = missing
                    .map(|it| format!(", without slots {it}"))
                    .unwrap_or_default();
                text += &format!("{id}: intact, {keys} keys{note}\n");
                values.push(json!({"id": id, "keys": keys}));
            }
        }
    }
    ensure!(
        problems.is_empty(),
        "not all backups can be restored:{problems}\n{text}"
    );
    ensure!(
        !values.is_empty(),
        "{target}: {}",
        codis_backup::plan::why_absent(&catalog, id)
    );
    Answer::lines(text, &values)
}

/// Loads each snapshot up to its last cut, and checks the other files. Returns the number of keys
/// at the last cut.
async fn check(target: &Target, backup: &Backup) -> anyhow::Result<usize> {
    if let Some(damage) = &backup.damage {
        bail!("{damage}");
    }
    let reader = &Reader::new(target, backup, (usize::MAX, 0));
    let note = |(places, last): &mut (BTreeMap<_, _>, Point), cut: Point| {
        places.extend(
            cut.groups
                .iter()
                .map(|(id, it)| ((*id, it.base.clone()), it.clone())),
        );
        *last = cut;
    };
    let (places, last) = reader.fold_cuts(note).await?;
    let (bar, mut loaded, mut keys, mut failure) = (
        Bar::new("snapshots loaded", places.len()),
        Vec::new(),
        0,
        None,
    );
    for (&(group, _), place) in &places {
        let loading = Loading {
            reader,
            group,
            place,
            progress: &|_| {},
        };
        let source = match loading.run(Arc::new(|_, _| false)).await {
            // All damaged files are named below.
            Err(error) if error.is::<Damaged>() => {
                failure = Some(error);
                continue;
            }
            outcome => outcome?.source,
        };
        loaded.push((group, place));
        if last.groups.get(&group) == Some(place) {
            keys += keys_at(&source.addr, &source.login).await?;
        }
        bar.step();
    }
    let check_rest = async |chunks: &[Chunk]| {
        let (key, mut checked) = (
            |it: &File| (it.name.clone(), it.location.clone()),
            BTreeSet::new(),
        );
        for (group, place) in &loaded {
            checked.extend(
                log::needed(chunks, *group, place)?
                    .iter()
                    .map(|it| key(&it.0)),
            );
        }
        let rest = chunks
            .iter()
            .flat_map(|it| &it.files)
            .filter(|it| !checked.contains(&key(it)));
        let outcomes = stream::iter(rest).map(|it| reader::check(reader.folder(), [it]));
        let errors = outcomes
            .buffered(FILES_AT_ONCE)
            .filter_map(async |it| Some(format!("{:#}", it.err()?)));
        match errors.collect::<Vec<_>>().await.join("; ") {
            text if text.is_empty() => Ok(()),
            text => Err(anyhow!(Damaged(text))),
        }
    };
    reader.with_chunks(check_rest).await?;
    failure.map_or(Ok(keys), Err)
}
