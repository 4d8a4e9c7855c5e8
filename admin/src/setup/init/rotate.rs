//! `init --rotate`, `--advance` and `--finish`.

use std::time::Duration;

use anyhow::ensure;

use crate::apply::Waiting;
use crate::command::{Common, Init};
use crate::setup::content::Content;
use crate::setup::folder::Folder;
use crate::setup::rotation::cluster::{self, Confirmation};
use crate::setup::warn;

pub(crate) const fn is_asked(command: &Init) -> bool {
    command.rotate.is_some() || command.finish.is_some() || !command.advance.is_empty()
}

/// Changes the passwords in `content`. The caller stores them.
pub(crate) async fn run(
    folder: &Folder,
    content: &mut Content,
    command: &Init,
    common: &Common,
) -> anyhow::Result<()> {
    ensure!(
        content.state.is_created || !is_asked(command),
        "the cluster does not exist yet: create it with `deploy` first. If no host has joined, \
         delete the folder instead, and `init` creates new passwords"
    );
    let before = content.secrets.clone();
    if let Some(passwords) = &command.rotate {
        content.begin_rotation(passwords)?;
    } else if let Some(passwords) = &command.finish {
        content.finish_rotation(passwords)?;
        if content.secrets == before {
            warn("the folder has no old password to end");
        }
    }
    if content.secrets != before {
        cluster::check(content, common).await?;
    } else if !command.advance.is_empty() {
        ensure!(
            content.state.rotation.needs_receipts(),
            "no rotation waits for receipts"
        );
        let confirmation = Confirmation {
            receipts: &command.advance,
            skipped: &command.skip,
        };
        let mut waiting = Waiting::new(None);
        let deadline = waiting.deadline(Duration::ZERO);
        cluster::advance(
            (folder, content),
            confirmation,
            common,
            (&mut waiting, deadline),
        )
        .await?;
    }
    Ok(())
}
