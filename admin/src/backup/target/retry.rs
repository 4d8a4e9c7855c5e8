//! Retries the requests to S3 that may succeed later, and explains the others.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use anyhow::anyhow;
use object_store::Error;
use object_store::client::HttpError;
use tokio::time::{Instant, sleep, sleep_until};

use super::super::report;

/// How long a request is retried without progress.
const PATIENCE: Duration = Duration::from_secs(300);
/// The same before the store's first answer. Its address may be wrong.
const FIRST_PATIENCE: Duration = Duration::from_secs(15);
/// How long the first attempt may show no progress. Each timeout doubles that.
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// An upload shows no progress until its end, so it also gets a second for this many bytes.
const BYTES_PER_SECOND_MIN: usize = 32 * 1024;
const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(2));
/// Words of an error, and what helps then.
const ADVICE: [(&[&str], &str); 5] = [
    (
        &["content-md5", "x-amz-checksum"],
        "the bucket needs checksums, as with object lock: set AWS_CHECKSUM_ALGORITHM=sha256",
    ),
    (
        &["invalidobjectstate"],
        "the object is archived: restore it at the store first",
    ),
    (
        &["certificate"],
        "the store's certificate is not trusted: set AWS_CA_BUNDLE",
    ),
    (
        &["secondleveldomain", "virtual host"],
        "set AWS_VIRTUAL_HOSTED_STYLE_REQUEST=true, and put the bucket into the host of \
         AWS_ENDPOINT",
    ),
    (
        &["403 forbidden"],
        "the store refuses this: check the key and its rights",
    ),
];

#[derive(Default)]
pub(crate) struct Retries {
    has_answered: Cell<bool>,
    /// Why the last request has failed; empty if it has not.
    pub trouble: RefCell<String>,
}

/// Returns the HTTP status of an error. The library has it only as text.
pub(crate) fn status_of(error: &Error) -> Option<u16> {
    error
        .to_string()
        .split_once("status code: ")?
        .1
        .get(..3)?
        .parse()
        .ok()
}

fn is_transient(error: &anyhow::Error) -> bool {
    let has = |word| format!("{error:#}").contains(word);
    match error.downcast_ref().map(status_of) {
        None | Some(Some(408 | 409 | 429 | 500 | 502..)) => true,
        _ if error.chain().any(|it| it.is::<HttpError>()) => !has("certificate"),
        _ => ["RequestTimeout", "InternalError", "SlowDown"]
            .into_iter()
            .any(has),
    }
}

/// Returns an error in one line. Each of the library's causes repeats the next one.
fn explain(error: &anyhow::Error) -> String {
    let (mut text, root) = (error.to_string(), error.root_cause().to_string());
    if !text.contains(&root) {
        text = format!("{text}: {root}");
    }
    let lower = text.to_lowercase();
    let advice = ADVICE
        .iter()
        .find(|it| it.0.iter().any(|word| lower.contains(word)));
    let advice = advice.map(|it| format!("{}. ", it.1)).unwrap_or_default();
    advice + &text.replace(char::is_control, " ")
}

impl Retries {
    /// Runs a request that sends `bytes`. It calls its argument whenever it makes progress.
    pub(super) async fn run<T>(
        &self,
        bytes: usize,
        mut request: impl AsyncFnMut(&dyn Fn()) -> Result<T, Error>,
    ) -> anyhow::Result<T> {
        let mut limit = SILENCE_MAX + Duration::from_secs((bytes / BYTES_PER_SECOND_MIN) as u64);
        let (mut pause, failing_since) = (PAUSES.0, Cell::new(None));
        loop {
            let deadline = Cell::new(Instant::now() + limit);
            let progress = || {
                deadline.set(Instant::now() + limit);
                failing_since.set(None);
            };
            let silence = async {
                while Instant::now() < deadline.get() {
                    sleep_until(deadline.get()).await;
                }
            };
            let outcome = tokio::select! {
                biased;
                outcome = request(&progress) => Some(outcome),
                () = silence => None,
            };
            let error = match outcome {
                Some(Ok(value)) => {
                    self.has_answered.set(true);
                    self.trouble.take();
                    return Ok(value);
                }
                Some(Err(error)) => {
                    self.has_answered
                        .update(|it| it || status_of(&error).is_some());
                    anyhow!(error)
                }
                None => {
                    limit *= 2;
                    anyhow!("the store has not answered for {} s", limit.as_secs() / 2)
                }
            };
            let (since, text) = (
                failing_since.get().unwrap_or_else(Instant::now),
                explain(&error),
            );
            let patience = if self.has_answered.get() {
                PATIENCE
            } else {
                FIRST_PATIENCE
            };
            anyhow::ensure!(is_transient(&error) && since.elapsed() < patience, text);
            failing_since.set(Some(since));
            if pause == PAUSES.1 && self.trouble.replace(text.clone()).is_empty() {
                report(format_args!("{text}; retrying"));
            }
            sleep(pause).await;
            pause = (pause * 2).min(PAUSES.1);
        }
    }
}
