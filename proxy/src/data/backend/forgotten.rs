//! Detects a connection that a firewall or a NAT has forgotten.
//!
//! Missing acknowledgements alone may be a short partition, after which the writes in flight get
//! their replies. So a connection ends only if it stays silent although new connections work.

use std::os::fd::RawFd;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::data::backend::conn::Conn;
use crate::data::backend::dial;
use crate::data::backend::pool::Backends;
use crate::data::net::stream::retransmissions;
use crate::settings::Settings;

/// The unanswered retransmissions after which a new connection is tried.
pub(super) const SUSPECT_AFTER: u8 = 2;
/// The least number that ends a connection. They take about 3 s, which random loss rarely does.
const LOST_AFTER: u8 = 4;
const CONNECT_MAX: Duration = Duration::from_secs(1);
/// The time for an acknowledgement to arrive and be noticed.
const PAUSE: Duration = Duration::from_millis(300);

const REASON: &str = "the connection gets no acknowledgements although new ones work: check for a \
                      firewall that drops established connections";

/// Runs until the present link of `conn` gets an acknowledgement or ends.
pub(super) async fn watch_link(backends: Rc<Backends>, conn: Rc<Conn>) {
    let link = conn.state.borrow().link_number;
    let count = || {
        let state = conn.state.borrow();
        if state.link_number == link {
            state.retransmissions
        } else {
            0
        }
    };
    if let Some(reason) = detect(&conn.address, backends.settings(), count).await {
        conn.kill(reason);
        backends.exclusive.close_idle(conn.backend);
    }
}

/// Returns the reason if what was last sent on `socket` shows that it is forgotten.
pub(super) async fn watch_socket(
    socket: RawFd,
    address: &str,
    settings: &Settings,
) -> Option<&'static str> {
    sleep(2 * PAUSE).await;
    if retransmissions(socket) == 0 {
        return None;
    }
    // A dial needs much more state than a task that waits.
    Box::pin(detect(address, settings, || retransmissions(socket))).await
}

/// Returns `None` as soon as `count`, the number of unanswered retransmissions, is 0.
async fn detect(
    address: &str,
    settings: &Settings,
    count: impl Fn() -> u8,
) -> Option<&'static str> {
    let unanswered = async || {
        sleep(PAUSE).await;
        Some(count()).filter(|count| *count > 0)
    };
    while !matches!(
        timeout(CONNECT_MAX, dial::connect(address, settings)).await,
        Ok(Ok(_))
    ) {
        unanswered().await?;
    }
    let needed = unanswered().await?.saturating_add(1).max(LOST_AFTER);
    while unanswered().await? < needed {}
    unanswered().await.and(Some(REASON))
}
