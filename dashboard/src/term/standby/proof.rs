//! A standby's periodic check that the leader is still leading.
//!
//! The store names the leader, but a standby that has lost the store receives no updates, and the
//! store notices a hung leader too late. A load balancer needs to know whether calls to this
//! standby would be executed now, which only the leader can confirm.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use codis_core::probes::Failure;
use codis_runtime::http::{Client, ClientError, percent_encoded};

use super::{DIAL_MAX, LEADER_PATH, OFFER_HEADER, READ_MAX, STANDBY_HEADER, Who};
use crate::term::probes::FAILURES_HEADER;

/// How often the leader is asked.
pub(super) const ASK_EVERY: Duration = Duration::from_secs(1);
/// How long a confirmation is valid; this tolerates one lost response.
const GOOD_MAX: Duration = Duration::from_millis(2500);

/// The leader's last confirmation.
#[derive(Debug)]
pub(super) struct Proof {
    client: Client,
    last: Mutex<LastSeen>,
}

#[derive(Debug, Default)]
struct LastSeen {
    /// The address that confirmed its leadership, and when the request was sent.
    leads: Option<(String, Instant)>,
    /// The error of the last request that brought no confirmation.
    why: String,
}

impl Proof {
    /// Creates a proof without a confirmation. `password` is the dashboards' `admin_auth`, and
    /// `own` the admin address of this one.
    pub(super) fn new(password: &str, own: &str) -> Self {
        let client = Client::new(DIAL_MAX, READ_MAX).with_password(password);
        Self {
            client: client.with_header(STANDBY_HEADER, own),
            last: Mutex::default(),
        }
    }

    /// Asks the dashboard at `addr` whether it leads, and records the result. The call also
    /// reports the `failures` of this dashboard's probes, and whether it offers to lead.
    pub(super) async fn ask(&self, addr: &str, failures: &[Failure], offers_to_lead: bool) {
        let failures = percent_encoded(&serde_json::json!(failures).to_string());
        let mut client = self.client.with_header(FAILURES_HEADER, &failures);
        if offers_to_lead {
            client = client.with_header(OFFER_HEADER, "1");
        }
        let asked = Instant::now();
        let why = match client.get::<Who>(addr, LEADER_PATH).await {
            Ok(who) if who.leading => None,
            Ok(_) => Some("it reports that it is not the leader".to_owned()),
            // Codis 3.2 does not have this route, but an error response shows that it runs.
            Err(ClientError::Status { .. } | ClientError::Remote(_)) => None,
            Err(error) => Some(error.to_string()),
        };
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        match why {
            None => last.leads = Some((addr.to_owned(), asked)),
            Some(why) => last.why = why,
        }
    }

    /// Checks that the dashboard at `addr` leads.
    ///
    /// # Errors
    /// It has not confirmed that recently.
    pub(super) fn check(&self, addr: &str) -> Result<(), String> {
        let last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let said = last.leads.as_ref().filter(|(who, _)| who == addr);
        match said {
            Some((_, at)) if at.elapsed() <= GOOD_MAX => Ok(()),
            Some((_, at)) => Err(format!(
                "the leader at {addr} has not confirmed its leadership for {} s: {}",
                at.elapsed().as_secs(),
                last.why
            )),
            None => Err(format!(
                "the leader at {addr} has not confirmed its leadership yet: {}",
                last.why
            )
            .trim_end_matches(": ")
            .to_owned()),
        }
    }
}
