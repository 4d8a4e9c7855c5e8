//! Subscribes to the product's sentinels and applies their updates.
//!
//! One task handles all updates in order. Nothing here waits for a dashboard.

mod pace;
mod seen;

use std::collections::BTreeMap;
use std::sync::Arc;

use codis_core::belief::Answers;
use codis_core::mastership::Mastership;
use codis_runtime::peer::Login;
use codis_runtime::sentinels::{Listening, SAID_MAX, Said};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::Control;
use crate::settings::Failovers;
use seen::Seen;

/// The watched sentinels, and the task that watches them.
#[derive(Debug, Default)]
pub(crate) struct Watching {
    servers: Vec<String>,
    seen: Seen,
    task: Option<JoinHandle<()>>,
}

impl Watching {
    /// The watched sentinels.
    pub(crate) fn servers(&self) -> &[String] {
        &self.servers
    }

    /// Returns the subscription state of each.
    pub(crate) fn seen(&self) -> &Seen {
        &self.seen
    }
}

impl Control {
    /// Replaces the set of watched sentinels.
    pub(crate) fn watch(self: &Arc<Self>, servers: Vec<String>) {
        let mut watching = self.watching();
        let is_alive = |task: &JoinHandle<()>| !task.is_finished();
        if watching.servers == servers && watching.task.as_ref().is_some_and(is_alive) {
            return;
        }
        watching.servers = servers;
        self.restart(&mut watching);
    }

    pub(super) fn sentinel_login(&self) -> Login {
        Login {
            user: self.settings().sentinel_auth_user.clone(),
            password: self.settings().sentinel_auth_pass.clone(),
        }
    }

    /// Restarts the subscriptions.
    pub(crate) fn rewatch(self: &Arc<Self>) {
        self.restart(&mut self.watching());
    }

    fn restart(self: &Arc<Self>, watching: &mut Watching) {
        if let Some(task) = watching.task.take() {
            task.abort();
        }
        tracing::info!(
            servers = watching.servers.join(","),
            "following the sentinels"
        );
        watching.seen.restart(&watching.servers);
        self.follow_pace(watching);
        self.judge().follow(watching.servers.len());
        if watching.servers.is_empty() {
            self.set_monitored(Default::default());
        } else {
            self.route_state().lose_sentinels(Default::default());
        }
        self.leases.follow(&watching.servers);
        self.confirmed.send_replace(Default::default());
        self.changed.notify_one();
        if !watching.servers.is_empty() {
            let task = follow(self.clone(), watching.servers.clone());
            watching.task = Some(tokio::spawn(task));
        }
    }

    /// Returns a warning if no sentinel is followed. Clients are still served, but only a dashboard
    /// can announce a new master.
    pub(crate) fn remark(&self) -> Option<String> {
        let watching = self.watching();
        let why = watching.seen.all_lost()?;
        let count = watching.servers.len();
        Some(format!(
            "follows 0 of {count} sentinels ({why}): new masters are found only while a dashboard \
             runs"
        ))
    }

    /// Holds requests for as long as the sentinels take to replace a master.
    fn follow_pace(&self, watching: &Watching) {
        let failovers = if watching.servers.is_empty() {
            Failovers::Nobody
        } else {
            Failovers::Sentinels(watching.seen.down_after())
        };
        if let Some(hold) = self.shared.hold.follow(failovers) {
            tracing::info!(
                ?hold,
                ?failovers,
                "maximum wait for a new master has changed"
            );
        }
    }

    /// Records whether a sentinel answers.
    fn mark(&self, sentinel: &str, follows: Result<(), String>) {
        let mut watching = self.watching();
        let had_lost_all = watching.seen.all_lost().is_some();
        watching.seen.mark(sentinel, follows);
        if let Some(why) = watching.seen.all_lost().filter(|_| !had_lost_all) {
            tracing::error!(
                why,
                "cannot follow any sentinel: new masters are found only while a dashboard runs"
            );
        }
    }
}

/// Applies the updates of these sentinels until it is aborted.
async fn follow(control: Arc<Control>, servers: Vec<String>) {
    let settings = control.settings();
    let product = settings.product_name.clone();
    let login = control.sentinel_login();
    let (said, mut sayings) = mpsc::channel(SAID_MAX);
    let _listening = Listening::start_lazy(&product, &servers, &login, &said);
    let _asking = pace::ask_all(&control, &servers, &login);
    let _renewing = control.renew_leases(&servers, &login);
    let mut answers = Answers::default();
    // By group, the last master that a sentinel has named for another product with this name.
    let mut foreign = BTreeMap::new();
    while let Some(saying) = sayings.recv().await {
        match saying {
            Said::Record(record) => {
                match Mastership::of_record(&product, &record) {
                    Some(it) if control.route_state().is_foreign(it.group, &record.roster) => {
                        foreign.insert(it.group, it.master);
                    }
                    mastership => {
                        control.record_vote(&record);
                        if let Some(it) = mastership {
                            foreign.retain(|_, master| *master != it.master);
                            // A record can precede the first answer of any sentinel.
                            control.route_state().note_monitored(it.group);
                            control.adopt(it);
                        }
                    }
                }
                continue;
            }
            Said::Answer {
                sentinel,
                mut groups,
            } => {
                groups
                    .retain(|it| foreign.get(&it.mastership.group) != Some(&it.mastership.master));
                control.mark(&sentinel, Ok(()));
                answers.set(&sentinel, groups);
                control.set_monitored(answers.monitored());
            }
            Said::Lost { sentinel, why } => {
                control.mark(&sentinel, Err(why));
                answers.remove(&sentinel);
                control.route_state().lose_sentinels(answers.monitored());
            }
        }
        let masters = answers.by_majority(servers.len());
        let named = masters.keys().copied().collect();
        for mastership in masters.into_values() {
            control.adopt(mastership);
        }
        control.confirmed.send_replace(named);
    }
}
