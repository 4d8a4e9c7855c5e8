//! A sentinel that lies or repeats itself, which the real ones do not on demand.

use std::sync::{Arc, Mutex};

use codis_bed::fake::{Fake, bulk};
use codis_bed::product::PRODUCT;
use codis_core::epoch::Epoch;
use codis_core::resp::Value;
use codis_core::topology::{self, Topology};

/// A sentinel that reports the test's topology: in `SENTINEL TOPOLOGY`, and at once on `+topology`.
pub(crate) struct SentinelDouble {
    pub addr: String,
    server: Fake,
    record: Arc<Mutex<Option<String>>>,
}

impl SentinelDouble {
    pub(crate) fn start() -> Self {
        let record = Arc::<Mutex<Option<String>>>::default();
        let shared = record.clone();
        let server = Fake::start(move |words, client| match words {
            ["SUBSCRIBE", channels @ ..] => client.subscribe(channels),
            ["SENTINEL", what, ..] if what.eq_ignore_ascii_case("TOPOLOGY") => {
                let record = shared.lock().unwrap().as_deref().map(bulk);
                client.reply(&Value::array(record));
            }
            ["SENTINEL", what] if what.eq_ignore_ascii_case("MASTERS") => client.send("*0\r\n"),
            ["INFO", ..] => client.reply(&bulk("redis_mode:sentinel\r\n")),
            _ => client.reply(&Value::ok()),
        });
        Self {
            addr: server.addr.clone(),
            server,
            record,
        }
    }

    /// Reports that `master` leads `group` at `epoch`.
    pub(crate) fn say(&self, group: u32, epoch: u64, master: &str) {
        let record = Topology {
            in_sync: None,
            member_has_acks: false,
            roster: Default::default(),
            master_ip: None,
            name: format!("{PRODUCT}-{group}"),
            epoch: Epoch(epoch),
            master: master.parse().unwrap(),
            run_id: String::new(),
            flags: vec!["master".to_owned()],
            replicas: Vec::new(),
            failover_state: "none".to_owned(),
            fence_epoch: Epoch::ZERO,
            sentinel: "double".to_owned(),
            refused: Vec::new(),
            blocked: Vec::new(),
            voters: None,
            unmonitored: Vec::new(),
        };
        let record = serde_json::to_string(&record).unwrap();
        *self.record.lock().unwrap() = Some(record.clone());
        self.server.publish(topology::CHANNEL, &record);
    }
}
