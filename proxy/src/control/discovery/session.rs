//! The commands and events of one client of the Sentinel port. No clock, no I/O.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use bytes::Bytes;
use codis_acl::Digest;
use codis_core::addr::Addr;
use codis_core::command::sentinel_subcommand;
use codis_core::escape::escape;
use codis_core::glob;
use codis_core::resp::{Protocol, Value};

use super::instances;
use super::roster::{ClientKey, View};
use super::standing::Transport;
use crate::settings::ProxySentinel;

/// A connection is closed after this many failed logins.
const FAILED_LOGINS_MAX: u8 = 16;
const SUBSCRIPTIONS_MAX: usize = 128;
/// The longest channel or pattern, and the longest text of a client that an error repeats.
const NAME_BYTES_MAX: usize = 256;
/// The version whose sentinel this port imitates.
const VERSION: &str = "7.0.0";

const NO_AUTH: &str = "NOAUTH Authentication required.";
const WRONG_PASSWORD: &str = "WRONGPASS invalid username-password pair or user is disabled.";
const NO_SUCH_MASTER: &str = "ERR No such master with that name";

/// What a session needs to answer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Context<'a> {
    pub settings: &'a ProxySentinel,
    /// The announced address of the port.
    pub own: &'a Addr,
    pub view: &'a View,
    /// The proxy of this client.
    pub master: &'a Addr,
}

/// What the port does after a command, besides sending its replies.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Close,
    /// Logs that the client has asked for this name.
    UnknownMaster(String),
    FailedLogin,
}

#[derive(Debug)]
pub(super) struct Session {
    pub key: ClientKey,
    pub transport: Transport,
    id: i64,
    protocol: Protocol,
    is_logged_in: bool,
    failed_logins: u8,
    name: Option<Bytes>,
    /// The channels and the patterns.
    topics: [BTreeSet<Bytes>; 2],
    /// Its proxy at the time of its last command or event.
    master: Option<Addr>,
    effect: Option<Effect>,
    output: Vec<u8>,
}

/// An error without its leading `-`.
type Refusal = String;

impl Session {
    pub(super) fn new(
        id: i64,
        key: ClientKey,
        transport: Transport,
        settings: &ProxySentinel,
    ) -> Self {
        Self {
            key,
            transport,
            id,
            protocol: Protocol::Resp2,
            is_logged_in: settings.auth.is_empty(),
            failed_logins: 0,
            name: None,
            topics: Default::default(),
            master: None,
            effect: None,
            output: Vec::new(),
        }
    }

    pub(crate) const fn is_logged_in(&self) -> bool {
        self.is_logged_in
    }

    pub(crate) fn subscriptions(&self) -> usize {
        self.topics.iter().map(BTreeSet::len).sum()
    }

    /// Returns the replies and events since the last call.
    pub(crate) fn take_output(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.output)
    }

    /// Sends a subscriber the events of a failover, if it has another proxy now.
    pub(super) fn follow(&mut self, context: Context<'_>) {
        let new = context.master;
        let Some(old) = self.master.replace(new.clone()).filter(|old| old != new) else {
            return;
        };
        let [old, new] = [&old, new].map(|addr| format!("{} {}", addr.host(), addr.port()));
        for name in context.settings.master_names() {
            self.publish("+sdown", &format!("master {name} {old}"));
            self.publish("+switch-master", &format!("{name} {old} {new}"));
        }
    }

    fn publish(&mut self, channel: &'static str, text: &str) {
        let [channels, patterns] = &self.topics;
        let direct = channels.contains(channel.as_bytes());
        let direct = direct.then(|| vec![Value::bulk("message")]);
        let matching = patterns
            .iter()
            .filter(|it| glob::matches(it, channel.as_bytes()));
        let matching = matching.map(|it| vec![Value::bulk("pmessage"), Value::bulk(it.clone())]);
        for mut message in direct.into_iter().chain(matching) {
            message.extend([Value::bulk(channel), Value::bulk(text.to_owned())]);
            Value::Push(message).encode_as(self.protocol, &mut self.output);
        }
    }

    /// Answers a request.
    pub(crate) fn handle(&mut self, context: Context<'_>, request: &[&[u8]]) -> Option<Effect> {
        let (command, args) = request.split_first()?;
        match self.execute(context, &word(command), args) {
            Ok(Some(reply)) => self.send(&reply),
            Ok(None) => {}
            Err(refusal) => self.send(&Value::error(refusal)),
        }
        self.effect.take()
    }

    pub(super) fn send(&mut self, value: &Value) {
        value.encode_as(self.protocol, &mut self.output);
    }

    /// Returns `None` for a command that sends its own replies.
    fn execute(
        &mut self,
        context: Context<'_>,
        command: &str,
        args: &[&[u8]],
    ) -> Result<Option<Value>, Refusal> {
        let is_subscribed = self.protocol == Protocol::Resp2 && self.subscriptions() > 0;
        Ok(Some(match (command, args) {
            ("quit", _) => {
                self.effect = Some(Effect::Close);
                Value::ok()
            }
            ("auth", [password] | [_, password]) if !is_subscribed => {
                self.log_in(context, password)?;
                Value::ok()
            }
            ("hello", _) if !is_subscribed => self.hello(context, args)?,
            _ if !self.is_logged_in => return Err(NO_AUTH.to_owned()),
            ("subscribe" | "psubscribe", [_, ..]) => {
                return self.subscribe(command, args).map(|()| None);
            }
            ("unsubscribe" | "punsubscribe", _) => {
                self.unsubscribe(command, args);
                return Ok(None);
            }
            ("ping", [] | [_]) if is_subscribed => {
                Value::array([Value::bulk("pong"), bulk(args.first().unwrap_or(&&[][..]))])
            }
            _ if is_subscribed => {
                return Err(format!(
                    "ERR Can't execute '{command}': only (P)SUBSCRIBE / (P)UNSUBSCRIBE / PING / \
                     QUIT are allowed in this context"
                ));
            }
            ("ping", []) => Value::simple("PONG"),
            ("ping", [text]) => bulk(text),
            ("role", []) => {
                let names = context.settings.master_names();
                let names = Value::array(names.map(|name| bulk(name.as_bytes())));
                Value::array([Value::bulk("sentinel"), names])
            }
            ("info", _) => Value::verbatim(self.info(context, args)),
            ("client", [part, args @ ..]) => self.client(&word(part), args)?,
            ("sentinel", [part, args @ ..]) => self.sentinel(context, &word(part), args)?,
            ("auth" | "client" | "ping" | "psubscribe" | "role" | "sentinel" | "subscribe", _) => {
                return Err(wrong_arguments(command));
            }
            _ => {
                return Err(format!(
                    "ERR unknown command '{command}': this is a Sentinel port, and the keys are \
                     at {}",
                    context.master
                ));
            }
        }))
    }

    /// Accepts any user, and any password if the port has none: libraries send the password of the
    /// data port here.
    fn log_in(&mut self, context: Context<'_>, password: &[u8]) -> Result<(), Refusal> {
        let wanted = context.settings.auth.as_bytes();
        if wanted.is_empty() || Digest::of(wanted) == Digest::of(password) {
            self.is_logged_in = true;
            return Ok(());
        }
        self.failed_logins += 1;
        self.effect = Some(match self.failed_logins {
            FAILED_LOGINS_MAX.. => Effect::Close,
            _ => Effect::FailedLogin,
        });
        Err(WRONG_PASSWORD.to_owned())
    }

    fn hello(&mut self, context: Context<'_>, args: &[&[u8]]) -> Result<Value, Refusal> {
        let (protocol, mut options) = match args {
            [] => (self.protocol, args),
            [b"2", options @ ..] => (Protocol::Resp2, options),
            [b"3", options @ ..] => (Protocol::Resp3, options),
            _ => return Err("NOPROTO unsupported protocol version".to_owned()),
        };
        let mut name = self.name.clone();
        while let Some((option, rest)) = options.split_first() {
            options = match (word(option).as_str(), rest) {
                ("auth", [_, password, rest @ ..]) => {
                    self.log_in(context, password).map(|()| rest)?
                }
                ("setname", [given, rest @ ..]) => {
                    name = Some(Bytes::copy_from_slice(given));
                    rest
                }
                (option, _) => return Err(format!("ERR Syntax error in HELLO option '{option}'")),
            };
        }
        if !self.is_logged_in {
            return Err(NO_AUTH.to_owned());
        }
        (self.protocol, self.name) = (protocol, name);
        let fields = [
            ("server", Value::bulk("redis")),
            ("version", Value::bulk(VERSION)),
            ("proto", Value::Integer(protocol.number())),
            ("id", Value::Integer(self.id)),
            ("mode", Value::bulk("sentinel")),
            ("modules", Value::array([])),
        ];
        let fields = fields.map(|(key, value)| (Value::bulk(key), value));
        Ok(Value::Map(fields.into()))
    }

    fn client(&mut self, part: &str, args: &[&[u8]]) -> Result<Value, Refusal> {
        match (part, args) {
            ("id", []) => return Ok(Value::Integer(self.id)),
            ("getname", []) => return Ok(Value::Bulk(self.name.clone())),
            ("setname", [name]) => self.name = Some(Bytes::copy_from_slice(name)),
            ("setinfo", [_, _]) => {}
            ("id" | "getname" | "setname" | "setinfo", _) => {
                return Err(wrong_arguments(&format!("client|{part}")));
            }
            _ => return Err(format!("ERR unknown subcommand '{part}'")),
        }
        Ok(Value::ok())
    }

    fn sentinel(
        &mut self,
        context: Context<'_>,
        part: &str,
        args: &[&[u8]],
    ) -> Result<Value, Refusal> {
        let (master, transport) = (context.master, self.transport);
        let others = || context.view.sentinels(transport);
        let describe = |name| instances::master(name, master, others().count());
        let mut find = |asked: &[u8]| {
            let mut names = context.settings.master_names();
            names.find(|name| name.as_bytes() == asked).ok_or_else(|| {
                self.effect = Some(Effect::UnknownMaster(shown(asked)));
                NO_SUCH_MASTER.to_owned()
            })
        };
        match (sentinel_subcommand(part), args) {
            ("get-master-addr-by-name", [name]) => Ok(Value::Array(find(name).ok().map(|_| {
                let port = master.port().to_string();
                vec![bulk(master.host().as_bytes()), Value::bulk(port)]
            }))),
            ("master", [name]) => find(name).map(describe),
            ("masters", []) => Ok(Value::array(context.settings.master_names().map(describe))),
            ("replicas" | "slaves", [name]) => find(name).map(|_| Value::array([])),
            ("sentinels", [name]) => find(name).map(|_| {
                Value::array(others().map(|(addr, is_down)| instances::sentinel(addr, is_down)))
            }),
            ("myid", []) => Ok(Value::bulk(instances::run_id(context.own))),
            (
                "get-master-addr-by-name"
                | "master"
                | "masters"
                | "myid"
                | "replicas"
                | "sentinels"
                | "slaves",
                _,
            ) => Err(wrong_arguments(&format!("sentinel|{part}"))),
            _ => Err(format!(
                "ERR unknown subcommand '{part}': this port only names a proxy. Manage the \
                 cluster with codis-admin"
            )),
        }
    }

    fn info(&self, context: Context<'_>, asked: &[&[u8]]) -> String {
        let Context { own, master, .. } = context;
        let (id, port) = (instances::run_id(own), own.port());
        let server = format!(
            "# Server\r\nredis_version:{VERSION}\r\nredis_mode:sentinel\r\nrun_id:{id}\r\n\
             tcp_port:{port}\r\n"
        );
        let sentinels = context.view.sentinels(self.transport).count() + 1;
        let masters = context
            .settings
            .master_names()
            .enumerate()
            .map(|(n, name)| {
                format!(
                    "master{n}:name={name},status=ok,address={master},slaves=0,\
                 sentinels={sentinels}\r\n"
                )
            });
        let masters = Vec::from_iter(masters);
        let named = Vec::from_iter(context.view.named(self.transport).map(Addr::to_string));
        let sentinel = format!(
            "# Sentinel\r\nsentinel_masters:{}\r\nsentinel_tilt:0\r\nnamed_proxies:{}\r\n{}",
            masters.len(),
            named.join(","),
            masters.concat()
        );
        let is_asked = |section: &str| {
            let names = [section, "all", "default", "everything"];
            asked.is_empty() || asked.iter().any(|it| names.contains(&word(it).as_str()))
        };
        let sections = [("server", server), ("sentinel", sentinel)].into_iter();
        Vec::from_iter(sections.filter(|it| is_asked(it.0)).map(|it| it.1)).join("\r\n")
    }

    fn subscribe(&mut self, command: &str, names: &[&[u8]]) -> Result<(), Refusal> {
        let kind = usize::from(command.starts_with('p'));
        let new = names.iter().filter(|it| !self.topics[kind].contains(**it));
        if self.subscriptions() + new.count() > SUBSCRIPTIONS_MAX
            || names.iter().any(|name| name.len() > NAME_BYTES_MAX)
        {
            return Err(format!(
                "ERR the Sentinel port allows {SUBSCRIPTIONS_MAX} subscriptions of up to \
                 {NAME_BYTES_MAX} bytes each"
            ));
        }
        for name in names {
            self.topics[kind].insert(Bytes::copy_from_slice(name));
            self.confirm(command, bulk(name));
        }
        Ok(())
    }

    fn unsubscribe(&mut self, command: &str, names: &[&[u8]]) {
        let kind = usize::from(command.starts_with('p'));
        let names: Vec<Bytes> = match names {
            [] => self.topics[kind].iter().cloned().collect(),
            _ => names.iter().map(|it| Bytes::copy_from_slice(it)).collect(),
        };
        if names.is_empty() {
            self.confirm(command, Value::null());
        }
        for name in names {
            self.topics[kind].remove(&name);
            self.confirm(command, Value::bulk(name));
        }
    }

    fn confirm(&mut self, command: &str, name: Value) {
        let count = Value::Integer(self.subscriptions() as i64);
        self.send(&Value::Push(vec![bulk(command.as_bytes()), name, count]));
    }
}

fn bulk(bytes: &[u8]) -> Value {
    Value::bulk(Bytes::copy_from_slice(bytes))
}

/// Returns a client's text in a form that is safe in a reply or a log line.
fn shown(text: &[u8]) -> String {
    escape(&text[..text.len().min(NAME_BYTES_MAX)])
}

fn word(text: &[u8]) -> String {
    shown(text).to_ascii_lowercase()
}

fn wrong_arguments(command: &str) -> Refusal {
    format!("ERR wrong number of arguments for '{command}' command")
}
