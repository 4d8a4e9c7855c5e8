//! Requests the lookups of host names.

use codis_core::addr::Addr;

use crate::core::Core;
use crate::effect::Effect;
use crate::link::{Dial, Link};
use crate::schedule::Key;

impl Core {
    /// Returns true if a server has shown its id at the present address of a name.
    pub(crate) fn is_located(&self, host: &str) -> bool {
        let is_named = |link: &&Link| link.addr.host().eq_ignore_ascii_case(host);
        let mut named = self.links.values().filter(is_named);
        named.any(|link| link.identity.is_located())
    }

    /// Reconnects the links to a name whose IP address has changed.
    pub(crate) fn reconnect_to(&mut self, host: &str) {
        let awake = self.awake();
        let concerned = |addr: &Addr| addr.host().eq_ignore_ascii_case(host);
        let mut ids = Vec::new();
        for link in self.links.values_mut() {
            if concerned(&link.addr) {
                link.close(awake, &mut self.out);
                // This evidence is about the previous address.
                link.dial = Dial::default();
                link.refusals = None;
                link.reach.note_answer();
                ids.push(link.id);
            }
        }
        for id in ids {
            self.touch(Key::Link(id));
            self.touch_users(id);
        }
    }

    /// Requests a lookup, unless `host` is an IP address.
    pub(crate) fn resolve(&mut self, host: &str) {
        if self.hosts.is_name(host) {
            self.out.push(Effect::Resolve {
                host: host.to_owned(),
            });
        }
    }
}
