//! Executes the machine's effects.

use std::collections::BTreeMap;
use std::time::SystemTime;

use codis_core::addr::Addr;
use codis_core::topology::{self, Topology};
use codis_sentinel_proto::event::{Event, Level, Notification};
use codis_sentinel_proto::ids::LinkId;
use codis_sentinel_proto::{Auth, Command, Effect, Input, ReconfigScript};
use jiff::Timestamp;

use super::{End, Node};
use crate::links::connect::Target;
use crate::log;
use crate::port::Stats;
use crate::scripts::{Order, record};
use crate::wall;

/// Longer event payloads are truncated.
const PAYLOAD_BYTES_MAX: usize = 1024;

/// How many characters of our id appear in connection names.
const NAME_ID_LEN: usize = 8;

impl Node {
    /// Executes all pending effects, including those that they cause.
    pub(super) fn execute_effects(&mut self) {
        while self.end != Some(End::Simulated) {
            match self.machine.poll_effect() {
                None => return,
                Some(effect) => self.execute_effect(effect),
            }
        }
    }

    fn execute_effect(&mut self, effect: Effect) {
        match effect {
            Effect::Connect {
                link,
                channel,
                addr,
                auth,
            } => {
                let mut sentinel = None;
                if channel == codis_sentinel_proto::Channel::Command {
                    if matches!(auth, Auth::Sentinel) {
                        sentinel = self.peer_at(&self.machine.shown(&addr));
                    }
                    let (addr, at) = (addr.clone(), self.now());
                    self.requested
                        .insert(link, super::probes::Requested { addr, at });
                }
                let target = self.target(link, addr, auth, channel);
                self.links.connect(link, channel, target, sentinel);
            }
            Effect::Resolve { host } => self.resolve(host),
            Effect::Request { link, id, request } => {
                if let Some(lost) = self.links.request(link, id, request) {
                    self.machine.handle_input(self.now(), lost);
                }
            }
            Effect::Disconnect { link, channel } => self.links.disconnect(link, channel),
            Effect::ProbeHost { link, channel } => self.links.probe_host(link, channel),
            Effect::Send { link, id, command } => {
                let promotes = matches!(command, Command::Reconfigure { follow: None });
                let lost = match promotes.then(|| self.machine.marker_behind(link)).flatten() {
                    Some(replaced) => self.links.promote(link, id, replaced),
                    None => self.links.send(link, id, &command),
                };
                if let Some(lost) = lost {
                    self.machine.handle_input(self.now(), lost);
                }
            }
            Effect::Persist { id, snapshot } => {
                let state = self.shared.access.state();
                let lines = self.written.lines(&snapshot, &self.globals, &state.users);
                drop(state);
                self.writer.write(id, lines);
            }
            Effect::Answer { request, opinion } => self.waits.answered(request, opinion),
            Effect::Event(event) => self.emit_event(&event),
            Effect::Topology(topology) => self.publish_topology(&topology),
            Effect::ReconfigScript(script) => self.reconfigure_clients(script),
            Effect::Failover { zero, mut record } => {
                let age = self.now().since(zero);
                record.start_unix_ms = wall::millis_before(SystemTime::now(), age);
                self.history.keep(*record);
            }
        }
    }

    /// Logs an event, publishes it, and runs its notification script.
    pub(super) fn emit_event(&mut self, event: &Event) {
        let Event {
            name,
            payload,
            level,
            script,
        } = event;
        let payload = &payload[..payload.floor_char_boundary(PAYLOAD_BYTES_MAX)];
        self.log
            .write(log_level(*level), &format!("{name} {payload}"));
        if *level > Level::Debug {
            self.publish(name, payload);
        }
        if let Some(Notification { path, stdin }) = script {
            let argv = vec![path.clone(), (*name).to_owned(), payload.to_owned()];
            let (myid, now) = (&self.process.myid, Timestamp::now());
            let record = stdin.as_ref();
            let stdin = record.map(|facts| record::of_event(event, facts, myid, now));
            self.scripts.push_message(Order { argv, stdin });
        }
        *self.events.entry(*name).or_default() += 1;
        match *name {
            "+tilt" => {
                self.tilt_since = Some(self.now());
                self.tilts += 1;
            }
            "-tilt" => self.tilt_since = None,
            _ => {}
        }
        if self.simulated.strikes_at(name) {
            self.log.warning(&format!("Simulated failure after {name}"));
            self.end = Some(End::Simulated);
        }
    }

    fn reconfigure_clients(&mut self, script: ReconfigScript) {
        let (myid, now) = (&self.process.myid, Timestamp::now());
        let facts = script.stdin.as_ref();
        let stdin = facts.map(|facts| record::of_reconfig(&script, facts, myid, now));
        let argv = reconfig_argv(script);
        self.scripts.push(Order { argv, stdin });
    }

    fn publish_topology(&mut self, record: &Topology) {
        match serde_json::to_string(record) {
            Ok(json) => self.publish(topology::CHANNEL, &json),
            Err(error) => self
                .log
                .warning(&format!("Cannot encode a topology as JSON: {error}")),
        }
    }

    fn publish(&mut self, channel: &str, payload: &str) {
        let cut = self.hub.publish(channel, payload);
        if cut > 0 {
            Stats::add(&self.shared.stats.output_limited, cut);
            let text = format!("Closed {cut} subscribers of {channel} that read too slowly");
            self.log.warning(&text);
        }
    }

    /// Starts a lookup. If an earlier lookup of the name still hangs, reports a failure
    /// immediately.
    pub(super) fn resolve(&mut self, host: String) {
        if !self.resolver.resolve(&host) {
            let answers = Vec::new();
            self.machine
                .handle_input(self.now(), Input::Resolved { host, answers });
        }
    }

    pub(super) fn target(
        &self,
        link: LinkId,
        addr: Addr,
        auth: Auth,
        channel: codis_sentinel_proto::Channel,
    ) -> Target {
        let suffix = match channel {
            codis_sentinel_proto::Channel::Command => "cmd",
            codis_sentinel_proto::Channel::PubSub => "pubsub",
            codis_sentinel_proto::Channel::Probe => "probe",
        };
        let (credentials, renames) = match auth {
            Auth::Data { user, pass } => (pass.map(|p| (user, p)), self.renames_behind(link)),
            Auth::Sentinel => (self.peer_credentials(), BTreeMap::new()),
        };
        let myid = self.process.myid.clone();
        let short: String = myid.chars().take(NAME_ID_LEN).collect();
        Target {
            ip: self.machine.dialed(link),
            addr,
            source: self.source,
            credentials,
            client_name: format!("sentinel-{short}-{suffix}"),
            renames,
            myid,
            names: self.globals.resolve_hostnames,
            dialer: self.tls.dialer(),
            tls_log: self.tls_log.clone(),
        }
    }

    /// Returns the credentials for connections to other sentinels.
    fn peer_credentials(&self) -> Option<(Option<String>, String)> {
        let own = || self.shared.requirepass.clone().map(|pass| (None, pass));
        let configured = self.globals.sentinel_pass.clone();
        configured
            .map(|pass| (self.globals.sentinel_user.clone(), pass))
            .or_else(own)
    }

    /// Returns the renamed commands of the master to which a link's server belongs.
    fn renames_behind(&self, link: LinkId) -> BTreeMap<String, String> {
        let settings = self.machine.settings_behind(link);
        settings.map_or_else(BTreeMap::new, |it| it.renamed_commands.clone())
    }

    /// Applies the current renamed commands to open links, after an operator's change.
    pub(super) fn refresh_renames(&mut self) {
        for link in self.links.ids() {
            let renames = self.renames_behind(link);
            self.links.rename(link, renames);
        }
    }
}

fn log_level(level: Level) -> log::Level {
    match level {
        Level::Debug => log::Level::Debug,
        Level::Verbose => log::Level::Verbose,
        Level::Notice => log::Level::Notice,
        Level::Warning => log::Level::Warning,
    }
}

fn reconfig_argv(script: ReconfigScript) -> Vec<String> {
    let role = script.role();
    let ReconfigScript {
        path,
        master,
        from,
        to,
        ..
    } = script;
    vec![
        path,
        master,
        role.to_owned(),
        "start".to_owned(),
        from.host().to_owned(),
        from.port().to_string(),
        to.host().to_owned(),
        to.port().to_string(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reconfig_script_gets_the_arguments_of_redis() {
        let argv = reconfig_argv(ReconfigScript {
            path: "/s".into(),
            master: "m".into(),
            leader: true,
            from: Addr::new("127.0.0.1", 1),
            to: Addr::new("127.0.0.2", 2),
            stdin: None,
        });
        assert_eq!(argv.join(" "), "/s m leader start 127.0.0.1 1 127.0.0.2 2");
    }
}
