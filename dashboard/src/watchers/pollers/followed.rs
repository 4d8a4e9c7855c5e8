//! Masters that replicas follow by an address which is not on record.

use std::time::Duration;

use codis_runtime::peer::{self, Fields, master_of};
use tokio::time::Instant;

use super::ANSWER_MAX;
use crate::term::context::Context;

/// How often an unknown master is asked for its run id.
const IDENTIFY_EVERY: Duration = Duration::from_secs(10);

/// Identifies the master of a replica that replicates an unknown address.
#[derive(Debug, Default)]
pub(crate) struct Followed {
    /// The address that was asked last, and when it is asked again.
    asked: Option<(String, Instant)>,
}

impl Followed {
    /// Returns the master of a replica whose link is up. The replica has then already sent that
    /// master the password of the product.
    pub(crate) fn master_in(info: &Fields) -> Option<String> {
        let is_up = info.get("master_link_status")? == "up";
        master_of(info).filter(|_| is_up)
    }

    /// Asks the server at `master` who it is, unless that is known.
    pub(crate) async fn identify(&mut self, context: &Context, master: &str) {
        let is_new = |(addr, until): &(String, Instant)| addr != master || *until <= Instant::now();
        if context.polls.on_record(master).is_some() || !self.asked.as_ref().is_none_or(is_new) {
            return;
        }
        let login = context.settings.server_login();
        let asked = peer::first_login(master, &login, ANSWER_MAX);
        if let Ok(Ok((_, shown))) = tokio::time::timeout(ANSWER_MAX, asked).await {
            context.polls.learn_one(master, &shown);
        }
        self.asked = Some((master.to_owned(), Instant::now() + IDENTIFY_EVERY));
    }
}
