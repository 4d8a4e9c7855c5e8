//! `--config-restore`: writes a dump into a product that has no groups and no proxies.
//!
//! The records are written in atomic pieces. A mark record identifies the dump that is being
//! written, and guards every piece. Repeating the command finishes an interrupted restore: it finds
//! its mark and writes all pieces again. The mark is deleted at the end.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use codis_coordinator::Expected;
use codis_core::model::{ActionState, SlotMapping, Topom};
use codis_core::{json, paths};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::dump::Dump;
use super::plan::{self, ExistingRecords};
use super::records::{self, Records};
use super::{check, dump, file};
use crate::command;
use crate::output::Answer;
use crate::progress::Bar;
use crate::verbose_client::VerboseClient;

/// The name of the mark below `ha/`.
pub(crate) const MARK: &str = "restore";
/// The timeout for checking whether the product's dashboard is running.
const DASHBOARD_MAX: Duration = Duration::from_secs(3);
/// The maximum number of problems that an error lists.
const PROBLEMS_SHOWN_MAX: usize = 10;

/// What the mark holds.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Mark {
    /// Identifies the dump.
    digest: String,
    /// How many records it has.
    records: usize,
}

/// The reply of a Codis HA dashboard to `GET /topom/leader`.
#[derive(Deserialize)]
struct Who {
    leading: bool,
}

/// Shows what would be restored, and with `--confirm` restores it.
pub(crate) async fn run(
    client: &VerboseClient,
    records: &Records,
    options: &command::Restore,
) -> anyhow::Result<Answer> {
    let product = options.product.as_str();
    paths::check_product_name(product)?;
    let dump = load(&options.file)?;
    for note in notes(&dump, product) {
        eprintln!("codis-admin: {note}");
    }
    if !options.confirm {
        eprintln!("codis-admin: nothing was changed; add --confirm to write this to {product}");
        return Answer::json(&dump);
    }
    let force = options.force;
    if !force {
        check_no_dashboard(client, records, product).await?;
    }
    let mark = Restore::begin(records, product, &dump, force).await?;
    mark.write(&dump).await?;
    Ok(Answer::Done)
}

/// Reads and validates a dump.
fn load(file: &str) -> anyhow::Result<Dump> {
    parse(file, &file::read(file)?)
}

fn parse(file: &str, text: &str) -> anyhow::Result<Dump> {
    let text = text.as_bytes();
    let raw: Value = json::decode(text).with_context(|| format!("{file} is not JSON"))?;
    ensure!(
        raw.get("servers").is_none(),
        "{file} is a dump of Codis 1 or 2: restore the output of --config-convert={file} instead"
    );
    ensure!(
        raw.get("group").is_some() || raw.get("proxy").is_some(),
        "{file} is not a dump: it has neither `group` nor `proxy`"
    );
    let mut problems = check::nameless(&raw);
    let dump = json::decode(text).with_context(|| format!("{file} is not a dump"))?;
    problems.extend(check::problems(&dump));
    if problems.is_empty() {
        return Ok(dump);
    }
    let more = problems.len().saturating_sub(PROBLEMS_SHOWN_MAX);
    problems.truncate(PROBLEMS_SHOWN_MAX);
    let mut message = problems.join("; ");
    if more > 0 {
        let _ = write!(message, "; and {more} more");
    }
    bail!("{file} cannot be restored: {message}; fix the file and try again")
}

/// Returns notes on what will resume, or need attention, after the restore.
fn notes(dump: &Dump, product: &str) -> Vec<String> {
    let mut notes = Vec::new();
    let acting = |slot: &&SlotMapping| slot.action.state != ActionState::Nothing;
    let acting = dump.slots.iter().filter(acting).count();
    if acting > 0 {
        notes.push(format!(
            "the dump has {acting} slots with a queued or running migration; the dashboard will \
             continue it"
        ));
    }
    for group in &dump.group {
        if group.promoting.state != ActionState::Nothing {
            notes.push(format!(
                "group-{:04} has an unfinished promotion; the dashboard will continue it",
                group.id
            ));
        }
    }
    if dump.ha.contains_key("product") {
        let text = "slots may have migrated since the dump; start a dashboard, and run codis-admin \
                    records recover before you start any proxy";
        notes.push(text.to_owned());
    }
    let foreign = |name: &&str| !name.is_empty() && *name != product;
    let mut names = dump.proxy.iter().map(|proxy| proxy.product_name.as_str());
    if let Some(other) = names.find(foreign) {
        notes.push(format!(
            "the dump has proxies of cluster {other}, which will refuse the dashboard of {product}"
        ));
    }
    notes
}

/// Refuses to write while a dashboard serves the product, because it caches the records.
async fn check_no_dashboard(
    client: &VerboseClient,
    records: &Records,
    product: &str,
) -> anyhow::Result<()> {
    let Some(topom): Option<Topom> = records.read(&paths::topom(product)).await? else {
        return Ok(());
    };
    let addr = topom.admin_addr;
    let client = client.within(DASHBOARD_MAX);
    if records.bytes(&paths::ha_restore(product)).await?.is_some() {
        // No dashboard starts leading on a partial dump, so a standby is no obstacle.
        let who: Result<Who, _> = client.get(&addr, "/topom/leader").await;
        if who.is_ok_and(|who| !who.leading) {
            return Ok(());
        }
    }
    let answer: Result<Topom, _> = client.get(&addr, "/api/topom/model").await;
    ensure!(
        !answer.is_ok_and(|model| model.product_name == product),
        "the dashboard at {addr} serves {product} and would not read the restored records: stop it \
         first (codis-admin --dashboard={addr} --shutdown), or add --force and run --reload \
         afterwards"
    );
    Ok(())
}

/// A restore that has its mark in the store.
struct Restore<'a> {
    records: &'a Records,
    product: &'a str,
    /// The mark's path and bytes.
    mark: (String, Vec<u8>),
    /// Whether an earlier command has written a part.
    is_resumed: bool,
}

impl<'a> Restore<'a> {
    /// Starts a restore. The product must be empty, or hold an interrupted restore of the same
    /// dump; with `force`, of any dump.
    async fn begin(
        records: &'a Records,
        product: &'a str,
        dump: &Dump,
        force: bool,
    ) -> anyhow::Result<Self> {
        let path = paths::ha_restore(product);
        let mark = Mark {
            digest: digest(dump),
            records: dump.slots.len() + dump.group.len() + dump.proxy.len(),
        };
        let value = json::encode(&mark);
        let found = records.bytes(&path).await?;
        match &found {
            None => {
                let groups = records.list(&paths::groups(product)).await?;
                let proxies = records.list(&paths::proxies(product)).await?;
                ensure!(
                    groups.is_empty() && proxies.is_empty(),
                    "product {product} is not empty: it has {} groups and {} proxies; remove them \
                     first, or restore under another name",
                    groups.len(),
                    proxies.len()
                );
                let begun = records.write_if(&path, Expected::Missing, Some(&value));
                begun
                    .await
                    .context("another restore of this cluster has just begun")?;
            }
            Some(held) if *held == value => {
                eprintln!("codis-admin: continuing the interrupted restore");
            }
            Some(held) => {
                ensure!(
                    force,
                    "cluster {product} contains part of another dump, whose restore was \
                     interrupted: restore that file again to complete it, or add --force to \
                     replace it with this one"
                );
                let replaced = records.write_if(&path, Expected::Value(held), Some(&value));
                replaced
                    .await
                    .context("the other restore is still running")?;
            }
        }
        Ok(Self {
            records,
            product,
            mark: (path, value),
            is_resumed: found.is_some(),
        })
    }

    /// Writes all records, then deletes the mark.
    async fn write(self, dump: &Dump) -> anyhow::Result<()> {
        let existing = self.existing().await?;
        let changes = plan::changes(self.product, dump, &existing, !self.is_resumed);
        let (mark, value) = &self.mark;
        let bar = Bar::new("records written", changes.len());
        let mut done = 0;
        for piece in records::pieces(&changes) {
            let written = self.records.commit(piece, (mark, value)).await;
            written.with_context(|| {
                format!(
                    "{done} of {} records are written; run the same command again to finish",
                    changes.len()
                )
            })?;
            done += piece.len();
            bar.at(done);
        }
        let ended = self
            .records
            .write_if(mark, Expected::Value(value), None)
            .await;
        ended.context(
            "all records are written, but the marker of the restore is not deleted; run the same \
             command again",
        )
    }

    /// The records of the product that are there already, by path.
    async fn existing(&self) -> anyhow::Result<ExistingRecords> {
        let product = self.product;
        let mut paths = BTreeSet::new();
        for dir in [
            paths::slots(product),
            paths::groups(product),
            paths::proxies(product),
        ] {
            paths.extend(self.records.list(&dir).await?);
        }
        let mut ha = dump::ha(self.records, product).await?;
        paths.extend(ha.keys().map(|name| plan::ha_path(product, name)));
        Ok(ExistingRecords {
            paths,
            leader: ha.remove(plan::LEADER),
        })
    }
}

fn digest(dump: &Dump) -> String {
    hex::encode(Sha256::digest(json::encode(dump)))
}

#[cfg(test)]
mod tests;
