//! Direct probes of servers that the dashboard cannot reach.
//!
//! They involve no certificate, so that a bad one cannot make a running server look dead.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_runtime::tls;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::task::JoinSet;

/// How long a server may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// How many probes must fail before it counts as silent.
const TRIES: u32 = 2;

/// Whether each server replied to our probe, even with an error.
pub(crate) type ProbeResults = BTreeMap<String, bool>;

/// Probes all `servers` concurrently.
pub(crate) async fn ask(servers: impl IntoIterator<Item = String>) -> ProbeResults {
    let mut asked = JoinSet::new();
    for addr in servers {
        asked.spawn(async move {
            let answers = answers(&addr).await;
            (addr, answers)
        });
    }
    asked.join_all().await.into_iter().collect()
}

async fn answers(addr: &str) -> bool {
    for _ in 0..TRIES {
        let asked = async { matches!(ping(addr).await, Ok(true)) || tls::is_tls_port(addr).await };
        if tokio::time::timeout(ANSWER_MAX, asked).await == Ok(true) {
            return true;
        }
    }
    false
}

/// Any Redis reply counts: a server that requires a password or is loading its data is alive.
async fn ping(addr: &str) -> std::io::Result<bool> {
    let mut stream = codis_runtime::resolver::connect(addr).await?;
    stream.write_all(b"*1\r\n$4\r\nPING\r\n").await?;
    let kind = stream.read_u8().await?;
    Ok(matches!(kind, b'+' | b'-'))
}
