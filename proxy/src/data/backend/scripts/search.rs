//! Asks the other proxies for a script that neither this proxy nor a server has.
//!
//! Meanwhile its calls wait with the other refused requests. Each is then retried, or receives the
//! server's `NOSCRIPT`.

use std::rc::Rc;

use bytes::Bytes;

use super::called_script;
use crate::data::backend::pool::Backends;
use crate::data::shared::pubsub::Question;
use crate::data::shared::scripts::Name;

/// Searches of one worker that may be in progress.
const SEARCHES_MAX: usize = 1024;

impl Backends {
    /// Starts a search, unless one is in progress. Returns true if a call should wait for it.
    pub(super) fn search_script(self: &Rc<Self>, name: Name) -> bool {
        let mut searches = self.script_searches.borrow_mut();
        if searches.len() < SEARCHES_MAX && searches.insert(name) {
            tokio::task::spawn_local(self.clone().search(name));
        }
        searches.contains(&name)
    }

    /// Asks for the text of a script that a server has, once, and without waiting.
    pub(crate) fn learn_script(self: &Rc<Self>, name: Name) {
        if self.known_scripts().asked.insert(name) {
            self.search_script(name);
        }
    }

    /// Asks for the scripts that other proxies offer, until the worker ends.
    pub(crate) async fn learn_offered_scripts(self: Rc<Self>) {
        let offered = &self.shared.scripts.offered;
        let mut changes = offered.subscribe();
        while changes.wait_for(|it| !it.is_empty()).await.is_ok() {
            for name in offered.send_replace(Vec::new()) {
                self.search_script(name);
            }
        }
    }

    /// Returns the text of a script if another proxy has it, and keeps it.
    pub(crate) async fn fetch_script(&self, name: Name) -> Option<Bytes> {
        let question = Question::Script(Bytes::copy_from_slice(&name));
        let clears = self.shared.scripts.clears();
        let answers = self.shared.pubsub.ask(question).await.unwrap_or_default();
        let text = answers.received.into_iter().flatten().next();
        // An answer from before a flush must not bring the script back.
        let text = text.filter(|_| clears == self.shared.scripts.clears())?;
        self.shared.scripts.keep_fetched(&name, text.clone());
        Some(text)
    }

    async fn search(self: Rc<Self>, name: Name) {
        let text = self.fetch_script(name).await;
        self.script_searches.borrow_mut().remove(&name);
        self.local.tick();
        if text.is_some() {
            return self.sweep_refused();
        }
        self.deliver_refusals(|request| {
            let called = called_script(&request.raw);
            called.is_some_and(|it| it.eq_ignore_ascii_case(&name))
        });
    }
}
