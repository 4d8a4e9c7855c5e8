//! Reports the result of comparing a restarted master with its replicas.

use crate::core::Core;
use crate::master::Master;
use crate::schedule::{Key, Who};

impl Master {
    pub(super) fn lacks(&mut self, core: &mut Core, what: String) {
        let now = core.now;
        let Some(restart) = &mut self.restart else {
            return;
        };
        if let Some((_, text)) = &mut restart.verdict {
            *text = what;
            return;
        }
        self.restart_loss = None;
        restart.told = true;
        restart.verdict = Some((now, what.clone()));
        let payload = format!("{} #{what}", self.inst(&Who::Master));
        self.tell(core, "+master-lost-data", payload);
        core.touch(Key::Node(self.id, Who::Master));
    }

    /// No promotion can restore the data: reports that once, and accepts the master.
    pub(super) fn gone(&mut self, core: &mut Core, what: &str) {
        if self.restart.as_ref().is_some_and(|it| !it.told) {
            let payload = format!("{} #{what}", self.inst(&Who::Master));
            self.tell(core, "+master-lost-data", payload);
        }
        let news = self
            .restart
            .as_ref()
            .is_some_and(|it| !it.told || it.verdict.is_some());
        if let Some(restart) = &mut self.restart {
            restart.told = true;
            restart.verdict = None;
        }
        if news {
            self.restart_loss = Some((core.now, what.to_owned()));
            self.tell_followed(core, what);
        }
    }

    pub(super) fn accept(&mut self, core: &mut Core, why: &str) {
        let verdict = self.restart.as_mut().and_then(|it| it.verdict.take());
        if verdict.is_some() {
            self.tell_followed(core, why);
        }
    }

    fn tell_followed(&self, core: &mut Core, why: &str) {
        let payload = format!("{} #followed: {why}", self.inst(&Who::Master));
        self.tell(core, "-master-lost-data", payload);
        core.touch(Key::Node(self.id, Who::Master));
    }
}
