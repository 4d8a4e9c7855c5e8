//! Events that report what a sentinel observed and did. Names and payloads match Redis Sentinel,
//! because subscribers and scripts rely on them.

use crate::scripts::ScriptFacts;

/// An event to log, publish and pass to the notification script.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Event {
    /// The name, such as `+sdown` or `+switch-master`. It is also the pub/sub channel.
    pub name: &'static str,
    /// The text after the name.
    pub payload: String,
    /// The log level. Debug events are logged but not published.
    pub level: Level,
    /// The notification script to run, if the event is a warning and its master has a script.
    pub script: Option<Notification>,
}

/// An invocation of a notification script.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub struct Notification {
    pub path: String,
    /// The script's standard input, if `script-stdin-json` is enabled for the master.
    pub stdin: Option<ScriptFacts>,
}

/// The log levels of Redis Sentinel.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Level {
    /// Not published.
    Debug,
    /// Routine details.
    Verbose,
    /// Normal changes.
    Notice,
    /// Needs an operator's attention.
    Warning,
}

impl Event {
    /// Creates an event with the level that belongs to its name.
    pub(crate) fn new(name: &'static str, payload: String, script: Option<Notification>) -> Self {
        let level = level(name);
        Self {
            name,
            payload,
            level,
            script: script.filter(|_| level == Level::Warning),
        }
    }
}

/// Returns the level of an event. The default is `Warning`, so that an unlisted name is noticed.
fn level(name: &str) -> Level {
    match name {
        "-cmd-link-reconnection" | "-pubsub-link-reconnection" => Level::Debug,
        "+role-change" | "-role-change" => Level::Verbose,
        "+slave"
        | "-slave"
        | "+sentinel"
        | "-sentinel"
        | "+sentinel-address-switch"
        | "+sentinel-address-update"
        | "+sentinel-invalid-addr"
        | "+reboot"
        | "+in-sync"
        | "-in-sync"
        | "+master-yields"
        | "+master-unreachable"
        | "+master-lost-data"
        | "-master-lost-data"
        | "+failover-state-send-slaveof-noone"
        | "+failover-state-wait-promotion"
        | "+slave-reconf-sent"
        | "+slave-reconf-inprog"
        | "+slave-reconf-done"
        | "+slave-reconf-sent-be"
        | "-slave-reconf-sent-timeout"
        | "+convert-to-slave"
        | "+fix-slave-config" => Level::Notice,
        _ => Level::Warning,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_warnings_run_the_script() {
        let script = Some(Notification {
            path: "/bin/notify".to_owned(),
            stdin: None,
        });
        let loud = Event::new("+sdown", String::new(), script.clone());
        assert_eq!((loud.level, &loud.script), (Level::Warning, &script));
        let quiet = Event::new("+slave", String::new(), script);
        assert_eq!((quiet.level, quiet.script), (Level::Notice, None));
    }
}
