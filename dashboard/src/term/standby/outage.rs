//! Finds out which members of the coordinator are missing while no dashboard can lead.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use axum::response::{IntoResponse as _, Response};
use codis_coordinator::Member;
use codis_findings::CoordinatorOutage;
use futures_util::future::join_all;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::Standby;
use crate::base::failure::Failure;

const CHECK_EVERY: Duration = Duration::from_secs(1);
const CONNECT_MAX: Duration = Duration::from_secs(1);

impl Standby {
    /// Checks the members periodically, while there is no leader or the records cannot be read.
    pub(crate) async fn keep_checking_members(&self, leads: watch::Receiver<bool>) {
        loop {
            sleep(CHECK_EVERY).await;
            let is_vacant = self.known.borrow().leader.is_none();
            let is_doubted = !*leads.borrow() && (is_vacant || self.has_read_failed.load(Relaxed));
            let outage = match is_doubted {
                true => self.find_outage().await,
                false => None,
            };
            self.outage.send_replace(outage);
        }
    }

    /// Returns the text of the coordinator's outage, if there is one.
    pub(super) fn outage(&self) -> Option<String> {
        self.outage.borrow().as_ref().map(ToString::to_string)
    }

    /// Adds that outage to the text of an error.
    pub(super) fn with_outage(&self, text: String) -> String {
        match self.outage() {
            Some(outage) => format!("{text}: {outage}"),
            None => text,
        }
    }

    /// Like [`Self::with_outage`], for the response to a call.
    pub(super) fn explain(&self, failure: &Failure) -> Response {
        let text = self.with_outage(failure.to_string());
        failure.kind().failure(text).into_response()
    }

    async fn find_outage(&self) -> Option<CoordinatorOutage> {
        let members = self.store.members().await;
        // A member serves a request only as part of a quorum.
        if members.is_empty() || members.iter().any(|it| it.is_working) {
            return None;
        }
        let kind = match self.settings.coordinator_name.as_str() {
            "zk" | "zookeeper" => "ZooKeeper",
            other => other,
        };
        let mut outage = CoordinatorOutage {
            kind: kind.to_owned(),
            ..CoordinatorOutage::default()
        };
        for (addr, is_listening) in join_all(members.into_iter().map(knock)).await {
            match is_listening {
                true => outage.listening.push(addr),
                false => outage.silent.push(addr),
            }
        }
        Some(outage)
    }
}

/// Returns the address of a member, and whether it accepts a connection.
async fn knock(member: Member) -> (String, bool) {
    let connected = timeout(CONNECT_MAX, TcpStream::connect(&member.addr)).await;
    (member.addr, matches!(connected, Ok(Ok(_))))
}
