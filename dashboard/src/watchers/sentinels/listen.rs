//! Listening to the sentinels on record.

use std::sync::Arc;

use codis_runtime::sentinels::{Listening, SAID_MAX, Said};
use codis_topom::dashboard;
use tokio::sync::mpsc;

use crate::term::context::Context;

/// Hands over what the sentinels on record say, in the order in which they say it.
pub(crate) async fn listen_all(context: Arc<Context>) {
    let (said, mut sayings) = mpsc::channel(SAID_MAX);
    let mut views = context.state.subscribe();
    let login = context.settings.sentinel_login();
    let mut servers = Vec::new();
    let mut _listening = Listening::default();
    loop {
        let on_record = views.borrow_and_update().cluster.sentinel().servers.clone();
        if on_record != servers {
            _listening =
                Listening::start(&context.settings.product_name, &on_record, &login, &said);
            servers = on_record;
        }
        tokio::select! {
            changed = views.changed() => if changed.is_err() { return },
            Some(saying) = sayings.recv() => {
                context.state.handle_said(by_record(&context, saying)).await;
            }
        }
    }
}

/// Translates the addresses of masters to those in the records.
fn by_record(context: &Context, said: Said) -> dashboard::Said {
    match said {
        Said::Record(mut record) => {
            let known = known_as(context, &record.master.to_string(), &record.run_id);
            if let Some(Ok(known)) = known.map(|known| known.parse()) {
                record.master = known;
            }
            dashboard::Said::Record(record)
        }
        Said::Answer {
            sentinel,
            mut groups,
        } => {
            for listed in &mut groups {
                let said = &mut listed.mastership;
                if let Some(known) = known_as(context, &said.master, &said.run_id) {
                    said.master = known;
                }
            }
            dashboard::Said::List { sentinel, groups }
        }
        Said::Lost { sentinel, .. } => dashboard::Said::Lost { sentinel },
    }
}

/// The server on record that is at an address, or has a run id.
fn known_as(context: &Context, addr: &str, run_id: &str) -> Option<String> {
    let by_run_id = || {
        let is_known = !run_id.is_empty();
        is_known.then(|| context.polls.server_of(run_id)).flatten()
    };
    context.polls.on_record(addr).or_else(by_run_id)
}
