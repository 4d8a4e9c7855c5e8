//! Writes that every group must run: flushes, and changes of functions.
//!
//! They are sent by slots, so they obey holds, leases and write acknowledgements. They are not
//! atomic: if a group fails, the others have run them.

use bytes::Bytes;
use codis_core::command::{Access, Function};
use codis_core::copy::RECEIPT_LIBRARY;

use super::accepted;
use super::owners::{self, Owner};
use crate::data::jobs::{Answer, Task};
use crate::data::reply::{self, Failure};
use crate::data::request::raw::encode;

const REPEAT: &str = "Repeat it when that group works";
const REPEAT_REPLACING: &str = "Repeat it with REPLACE when that group works";

/// Runs `FLUSHDB` or `FLUSHALL`.
pub(crate) async fn flush(task: Task, raw: Bytes) -> Answer {
    conclude(&run(&task, &raw).await?, REPEAT)
}

/// Runs a sub-command of `FUNCTION` that changes libraries.
pub(crate) async fn change_functions(task: Task, kind: Function, raw: Bytes) -> Answer {
    let restores = matches!(kind, Function::Restore);
    if restores {
        delete_receipts(&task).await?;
    }
    let mut answers = run(&task, &raw).await?;
    if restores {
        delete_receipts(&task).await?;
    }
    let succeeded = answers.iter().filter(|(_, answer)| answer.is_ok());
    let succeeded: Vec<_> = succeeded.map(|(owner, _)| owner.master).collect();
    answers.retain(|(owner, answer)| {
        let Err(Failure(error, _)) = answer else {
            return true;
        };
        // A group that receives a slot meanwhile gets the command twice.
        let is_repeated = succeeded.contains(&owner.master) && error.ends_with(b" exists\r\n");
        let is_gone = !succeeded.is_empty() && error.ends_with(b" Library not found\r\n");
        !is_repeated && !is_gone
    });
    let adds = matches!(kind, Function::Load | Function::Restore);
    conclude(&answers, if adds { REPEAT_REPLACING } else { REPEAT })
}

/// A dump may contain the receipt of a migration. It must neither collide with that of a master,
/// nor stay there as proof of keys that the dump does not have.
async fn delete_receipts(task: &Task) -> Result<(), Failure> {
    let delete = encode(&["FUNCTION", "DELETE", RECEIPT_LIBRARY]);
    run(task, &delete).await.map(drop)
}

async fn run(task: &Task, raw: &Bytes) -> Result<Vec<(Owner, Answer)>, Failure> {
    let answers = owners::run_on_all(task, Access::Write, raw).await?;
    Ok(answers
        .into_iter()
        .map(|it| (it.0, accepted(it.1)))
        .collect())
}

/// Returns the common answer, or an error about the first group that has failed.
fn conclude(answers: &[(Owner, Answer)], advice: &str) -> Answer {
    let first = answers.first().map_or(Ok(reply::OK), |it| it.1.clone());
    let is_common = answers.iter().all(|(_, answer)| *answer == first);
    let mut failures = answers
        .iter()
        .filter_map(|it| Some((&it.0, it.1.as_ref().err()?)));
    let Some((owner, Failure(error, _))) = failures.next().filter(|_| !is_common) else {
        return first;
    };
    let (group, error) = (owner.group, String::from_utf8_lossy(error));
    let error = error
        .trim_start_matches('-')
        .trim_end()
        .trim_end_matches('.');
    Err(Failure::failed(reply::error(&format!(
        "ERR not every group has run the command: group {group}: {error}. {advice}"
    ))))
}
