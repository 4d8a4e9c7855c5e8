//! Replaces a link that a firewall or a NAT has forgotten.
//!
//! Missing acknowledgements alone may be a short partition, after which the writes in flight get
//! their replies. So the link ends only if it stays silent although new connections work.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::data::backend::conn::Conn;
use crate::data::backend::dial;
use crate::data::backend::pool::Backends;

/// The unanswered retransmissions after which a new connection is tried.
pub(super) const SUSPECT_AFTER: u8 = 2;
/// The least number that ends a link. They take about 3 s, which random loss rarely does.
const LOST_AFTER: u8 = 4;
const CONNECT_MAX: Duration = Duration::from_secs(1);
/// The time for an acknowledgement to arrive and be noticed.
const PAUSE: Duration = Duration::from_millis(300);

const REASON: &str = "the connection gets no acknowledgements although new ones work: check for a \
                      firewall that drops established connections";

/// Runs until the present link of `conn` gets an acknowledgement or ends.
pub(super) async fn watch(backends: Rc<Backends>, conn: Rc<Conn>) -> Option<()> {
    let link = conn.state.borrow().link_number;
    let unanswered = async || {
        sleep(PAUSE).await;
        let state = conn.state.borrow();
        (state.link_number == link && state.retransmissions > 0).then_some(state.retransmissions)
    };
    let connect = || {
        timeout(
            CONNECT_MAX,
            dial::connect(&conn.address, backends.settings()),
        )
    };
    while !matches!(connect().await, Ok(Ok(_))) {
        unanswered().await?;
    }
    let needed = unanswered().await?.saturating_add(1).max(LOST_AFTER);
    while unanswered().await? < needed {}
    unanswered().await?;
    conn.kill(REASON);
    Some(())
}
