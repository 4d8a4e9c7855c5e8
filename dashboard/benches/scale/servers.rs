//! Servers that answer `INFO` and `CONFIG GET`, hundreds in one process.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use codis_bed::fake::{Fake, bulk};
use codis_core::resp::Value;
use tokio::time::Instant;

/// All servers.
pub(crate) struct Servers {
    pub addrs: Vec<String>,
    _fakes: Vec<Fake>,
    /// The numbers of the servers that have received `INFO`.
    asked: Arc<Mutex<BTreeSet<usize>>>,
}

impl Servers {
    pub(crate) fn start(count: usize) -> Self {
        let asked: Arc<Mutex<BTreeSet<usize>>> = Arc::default();
        let server = |number| {
            let (info, asked) = (bulk(&info(number)), asked.clone());
            Fake::start(move |words, client| match words[0] {
                "INFO" => {
                    let mut asked = asked.lock().unwrap_or_else(PoisonError::into_inner);
                    asked.insert(number);
                    client.reply(&info);
                }
                "CONFIG" => client.reply(&Value::array(["maxmemory", "1073741824"].map(bulk))),
                "HELLO" => client.reply(&Value::error("ERR unknown command 'HELLO'")),
                _ => client.reply(&Value::ok()),
            })
        };
        let fakes: Vec<Fake> = (0..count).map(server).collect();
        Self {
            addrs: fakes.iter().map(|it| it.addr.clone()).collect(),
            _fakes: fakes,
            asked,
        }
    }

    /// Waits until the dashboard has polled each server.
    pub(crate) async fn until_asked(&self) -> anyhow::Result<()> {
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            let asked = self
                .asked
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .len();
            if asked == self.addrs.len() {
                return Ok(());
            }
            anyhow::ensure!(Instant::now() < deadline, "{asked} servers were polled");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

/// Returns an INFO reply as long as that of a real server, with constant values.
fn info(number: usize) -> String {
    let mut info = format!(
        "# Server\r\nredis_version:6.2.14\r\nredis_mode:standalone\r\nrun_id:{number:040x}\r\n\
         # Replication\r\nrole:master\r\nconnected_slaves:1\r\nmaster_repl_offset:{number}\r\n\
         # Memory\r\nused_memory:{number}\r\nused_memory_rss:{number}\r\nmaxmemory:1073741824\r\n\
         # Keyspace\r\ndb0:keys=1000,expires=0,avg_ttl=0\r\n# Others\r\n"
    );
    for field in 0..110 {
        info.push_str(&format!(
            "a_field_of_information_{field}:{}\r\n",
            number * field
        ));
    }
    info
}
