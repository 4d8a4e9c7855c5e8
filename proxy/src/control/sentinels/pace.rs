//! Polls the sentinels for their down-after time, and for which masters they reach.

use std::sync::Arc;
use std::time::Duration;

use codis_core::paths::monitored_group;
use codis_core::time::Time;
use codis_runtime::peer::{Error, Fields, Login};
use codis_runtime::{beat, sentinels};
use tokio::task::JoinSet;

use crate::control::Control;
use crate::control::readiness::judge::View;

/// The poll interval.
const ASK_EVERY: Duration = Duration::from_secs(10);
/// The interval for a sentinel that did not answer, or monitors no group yet.
const ASK_AGAIN: Duration = Duration::from_secs(1);
/// The interval after a change. It doubles up to [`ASK_EVERY`]. A new monitor has the default
/// down-after only until the dashboard's next command.
const ASK_AFTER_CHANGE: Duration = Duration::from_millis(50);
/// How long an answer may take.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// The interval while the proxy's readiness depends on the answer. It is two lease renewals.
const ASK_IN_TROUBLE: Duration = Duration::from_nanos(1_000_000_000 / 3);

/// Polls each of `sentinels` repeatedly. The tasks end when the set is dropped.
pub(crate) fn ask_all(control: &Arc<Control>, sentinels: &[String], login: &Login) -> JoinSet<()> {
    let asking = |sentinel: &String| ask(control.clone(), sentinel.clone(), login.clone());
    sentinels.iter().map(asking).collect()
}

async fn ask(control: Arc<Control>, sentinel: String, login: Login) {
    let product = &control.settings().product_name;
    let (mut known, mut interval) = (None, ASK_EVERY);
    loop {
        let asked = control.uptime();
        let mut pause = ASK_AGAIN;
        // The last reply of an unreachable sentinel stays valid.
        if let Ok(masters) = masters(&sentinel, &login).await {
            let down_after = longest(product, &masters);
            control.set_pace(&sentinel, down_after);
            interval = if std::mem::replace(&mut known, down_after) == down_after {
                ASK_EVERY.min(interval * 2)
            } else {
                ASK_AFTER_CHANGE
            };
            pause = down_after.map_or(ASK_AGAIN, |_| interval);
            let views = masters.iter().filter_map(|it| view(product, it, asked));
            let now = control.uptime();
            control
                .judge()
                .handle_answer(now, &sentinel, views.collect());
        }
        loop {
            beat::next(ASK_IN_TROUBLE.min(pause)).await;
            if control.uptime().since(asked) >= pause || control.judge().needs_answers() {
                break;
            }
        }
    }
}

/// Reads the state of a group's master from an entry of `SENTINEL MASTERS`.
fn view(product: &str, fields: &Fields, asked: Time) -> Option<(u32, View)> {
    let group = monitored_group(product, fields.get("name")?)?;
    let mut flags = fields.get("flags")?.split(',');
    if flags.any(|flag| matches!(flag, "s_down" | "o_down" | "failover_in_progress")) {
        return Some((group, View::Down));
    }
    let silence = Duration::from_millis(fields.get("last-ok-ping-reply")?.parse().ok()?);
    Some((group, View::Up(asked.before(silence))))
}

impl Control {
    fn set_pace(&self, sentinel: &str, down_after: Option<Duration>) {
        let mut watching = self.watching();
        watching.seen.set_pace(sentinel, down_after);
        self.follow_pace(&watching);
    }
}

async fn masters(sentinel: &str, login: &Login) -> Result<Vec<Fields>, Error> {
    let mut peer = sentinels::connect(sentinel, login, ANSWER_MAX).await?;
    peer.masters().await
}

/// Returns the longest down-after of the product's groups; `None` if the sentinel monitors none.
fn longest(product: &str, masters: &[Fields]) -> Option<Duration> {
    let of_product = |fields: &&Fields| {
        let name = fields.get("name");
        name.is_some_and(|name| monitored_group(product, name).is_some())
    };
    let millis = |fields: &Fields| fields.get("down-after-milliseconds")?.parse().ok();
    let all = masters.iter().filter(of_product).filter_map(millis);
    all.max().map(Duration::from_millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slowest_group_of_the_product_counts() {
        let master = |name: &str, millis: &str| -> Fields {
            let fields = [("name", name), ("down-after-milliseconds", millis)];
            fields
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into()
        };
        let masters = [
            master("demo-1", "1000"),
            master("demo-2", "5000"),
            master("demo-3", "soon"),
            master("other-1", "60000"),
        ];
        assert_eq!(longest("demo", &masters), Some(Duration::from_secs(5)));
        assert_eq!(longest("else", &masters), None);
    }
}
