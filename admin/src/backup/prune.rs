//! `backup prune` and `backup release`.

use std::collections::BTreeSet;

use anyhow::{bail, ensure};
use codis_backup::catalog::{Backup, Catalog};
use codis_backup::index::{MANIFEST, RELEASED, SUMS};
use codis_backup::prune::{Retention, Warning, prune};
use serde_json::json;

use super::catalog::{self, Damaged, Depth};
use super::target::Target;
use super::{now_ms, reader, report, spool};
use crate::command::Keep;
use crate::output::Answer;

/// Also returns the backups that are left, if any were deleted.
pub(crate) async fn run(
    target: &Target,
    keep: Keep,
    is_confirmed: bool,
) -> anyhow::Result<(Answer, Option<Catalog>)> {
    ensure!(
        !catalog::ids(target).await?.is_empty(),
        "{target} has no backups: check its name"
    );
    let mut catalog = catalog::read(target, Depth::All).await?;
    if let Some(newer) = catalog.unusable.iter().find(|it| it.is_newer) {
        bail!("{}", newer.error);
    }
    report(format_args!("keeping {keep}"));
    let (retention, count) = match keep {
        Keep::Count(count) => (Retention::Count(count), count),
        Keep::Seconds(seconds) => (Retention::Millis(seconds.cast_signed() * 1000), 1),
    };
    find_damage(target, &mut catalog, count).await;
    let verdict = prune(&catalog, retention, now_ms());
    let describe = |&(id, warning): &(&str, Warning)| match warning.needs_release() {
        true => format!(
            "kept {id}, which {warning}. If it is not needed, run: {} --id {id}",
            target.command("release")
        ),
        false => format!("{id} {warning}"),
    };
    let warnings = Vec::from_iter(verdict.warnings.iter().map(describe));
    warnings
        .iter()
        .for_each(|it| report(format_args!("warning: {it}")));
    let deleted = Vec::from_iter(verdict.deleted.into_iter().map(str::to_owned));
    if is_confirmed {
        target.folder().inspect(|it| spool::remove_abandoned(it));
        // An interruption must not make an older backup the last one of its owner.
        for id in deleted.iter().rev() {
            delete(target, id).await?;
        }
    } else if !deleted.is_empty() {
        report("nothing was deleted; add --confirm");
    }
    let verb = if is_confirmed {
        "deleted"
    } else {
        "would delete"
    };
    let text = deleted
        .iter()
        .map(|id| format!("{verb} {target}/{id}\n"))
        .collect();
    let value = json!({"deleted": deleted, "confirmed": is_confirmed, "warnings": warnings});
    catalog.backups.retain(|it| !deleted.contains(&it.id));
    Ok((
        Answer::lines(text, &value)?,
        (is_confirmed && !deleted.is_empty()).then_some(catalog),
    ))
}

/// Tests the first files of the backups that count.
async fn find_damage(target: &Target, catalog: &mut Catalog, count: usize) {
    let mut checked = BTreeSet::new();
    loop {
        let counted = prune(catalog, Retention::Count(count), now_ms()).counted;
        let next = counted
            .into_iter()
            .find(|it| checked.insert((*it).to_owned()));
        let Some(place) = catalog.backups.iter().position(|it| Some(&*it.id) == next) else {
            return;
        };
        match test_files(target, &catalog.backups[place]).await {
            Ok(()) => {}
            Err(error) if error.is::<Damaged>() => {
                catalog.backups[place].damage = Some(error.to_string())
            }
            Err(error) => {
                let Backup { id, prefix, .. } = catalog.backups.remove(place);
                catalog
                    .unusable
                    .push(catalog::describe(target, (id, prefix, error)).await);
            }
        }
    }
}

/// A bucket has checksums of its own, but it may have archived the large files.
async fn test_files(
    target: &Target,
    Backup {
        prefix, manifest, ..
    }: &Backup,
) -> anyhow::Result<()> {
    if target.folder().is_some() {
        return reader::check((target, prefix), &manifest.files).await;
    }
    for file in &manifest.files {
        target
            .require(&format!("{prefix}{}", file.name), 0..1)
            .await?;
    }
    Ok(())
}

/// Deletes a backup. It is off the list before any of its data is deleted.
pub(crate) async fn delete(target: &Target, id: &str) -> anyhow::Result<()> {
    for name in [SUMS, MANIFEST, "slots.json", ""] {
        target.remove(&format!("{id}/{name}")).await?;
    }
    Ok(())
}

pub(crate) async fn release(target: &Target, id: &str) -> anyhow::Result<Answer> {
    let exists = catalog::ids(target).await?.iter().any(|it| it == id);
    ensure!(
        exists,
        "{target} has no backup {id}: see {}",
        target.command("list")
    );
    target
        .create(&format!("{id}/{RELEASED}"), b"released\n")
        .await?;
    Answer::lines(
        format!("released {target}/{id}; prune may now delete it\n"),
        &json!({"released": id}),
    )
}
