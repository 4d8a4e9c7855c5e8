//! Named rules that mask the values in which two sentinels necessarily differ.

use codis_core::resp::Value;

use crate::support::{Sentinel, field, show};

/// Rule "time": ages and moving offsets. The value must be a number in both replies.
const TIMES: &[&str] = &[
    "link-pending-commands",
    "last-ping-sent",
    "last-ok-ping-reply",
    "last-ping-reply",
    "s-down-time",
    "o-down-time",
    "info-refresh",
    "role-reported-time",
    "slave-repl-offset",
    "last-hello-message",
    "pid",
    "id",
];

/// Rule "own field": the fields that ours appends to a master or a replica.
const OWN_FIELDS: &[&str] = &[
    "failover-blocked",
    "in-sync-min",
    "lease-milliseconds",
    "lease-floor",
    "master-wait-milliseconds",
    "failover-paused-until",
    "leased-version",
    "product-id",
    "product-ids",
    "product-version",
    "product-sentinels",
    "product-servers",
    "product-sites",
    "removed-sentinels",
    "promotion-refused",
    "refused-after-milliseconds",
    "restart-loss",
    "restart-loss-time",
    "restart-verdict",
    "servers-fsync-always",
    "fence-tested",
    "unclean-after-milliseconds",
    "unreachable-after-milliseconds",
    "write-ack-replicas",
    "write-ack-sync",
];

/// Rule "client line": the fields of CLIENT LIST that are compared.
const CLIENT_FIELDS: &[&str] = &[
    "name",
    "flags",
    "db",
    "sub",
    "psub",
    "ssub",
    "multi",
    "multi-mem",
    "oll",
    "events",
    "cmd",
    "user",
    "redir",
    "resp",
];

/// The masking rules, with the addresses and ids to replace.
pub(super) struct Masks {
    /// Strings and their placeholders.
    replacements: Vec<(String, &'static str)>,
}

impl Masks {
    /// Rule "address": replaces each sentinel's address and id with a placeholder.
    pub(super) fn new(sentinels: &[&Sentinel]) -> Self {
        // Ours reports version 7.2, whose commands it lists.
        let mut replacements = vec![
            ("7.2.4".to_owned(), "<version>"),
            ("7.0.15".to_owned(), "<version>"),
        ];
        for sentinel in sentinels {
            let id = show(&sentinel.call("SENTINEL MYID"));
            replacements.push((id, "<id>"));
            replacements.push((sentinel.host.clone(), "<host>"));
            replacements.push((sentinel.port.to_string(), "<port>"));
        }
        Self { replacements }
    }

    /// Returns a reply as text, with the masks applied.
    pub(super) fn apply(&self, request: &str, value: &Value) -> String {
        let request = request.to_ascii_lowercase();
        if request.ends_with(" help") && request.matches(' ').count() == 1 {
            return help(value);
        }
        let value = if request.starts_with("sentinel masters") || request.starts_with("sentinel s")
        {
            sorted(value)
        } else {
            value.clone()
        };
        let value = if request == "role" {
            with_sorted_names(value)
        } else {
            value
        };
        // Rule "own id": the connection id.
        if request == "client id" {
            return typed(&number(&value));
        }
        if request.starts_with("sentinel info-cache") {
            return self.leaf(&infos(&value));
        }
        self.leaf(&masked(&value))
    }

    fn leaf(&self, value: &Value) -> String {
        let mut text = typed(value);
        for (from, to) in &self.replacements {
            text = text.replace(from, to);
        }
        text
    }
}

/// Rule "help": the wording may differ, but the listed subcommands must match.
fn help(value: &Value) -> String {
    let lines = value.as_array().unwrap_or_default();
    let forms = lines
        .iter()
        .map(show)
        .filter(|line| !line.starts_with("+ "));
    // The first word of a line names the subcommand.
    let mut forms: Vec<String> = forms
        .map(|line| line.split(' ').next().unwrap_or_default().to_owned())
        .collect();
    forms.sort();
    forms.dedup();
    forms.join(" ")
}

/// Rule "order": sorts instances, whose order depends on random ids.
fn sorted(value: &Value) -> Value {
    let Some(views) = value.as_array().filter(|views| views.iter().all(is_view)) else {
        return value.clone();
    };
    let mut views = views.to_vec();
    views.sort_by_key(|view| field(view, "ip").zip(field(view, "name")));
    // The ids are masked later, after which two peers look the same.
    Value::array(views)
}

fn is_view(value: &Value) -> bool {
    field(value, "name").is_some() && field(value, "ip").is_some()
}

/// Sorts the master names in a ROLE reply.
fn with_sorted_names(mut value: Value) -> Value {
    if let Value::Array(Some(parts)) = &mut value
        && let Some(Value::Array(Some(names))) = parts.last_mut()
    {
        names.sort_by_key(show);
    }
    value
}

/// Rule "cached INFO": masks the age and the text, which change constantly.
fn infos(value: &Value) -> Value {
    match value {
        Value::Integer(_) => Value::simple("<age>"),
        Value::Bulk(Some(text)) if text.starts_with(b"# Server\r\n") => Value::simple("<info>"),
        Value::Array(Some(values)) => Value::array(values.iter().map(infos)),
        other => other.clone(),
    }
}

/// Formats a value and its elements with their RESP types.
fn typed(value: &Value) -> String {
    let list = |values: &[Value]| values.iter().map(typed).collect::<Vec<_>>().join(" ");
    match value {
        Value::Bulk(Some(bytes)) => format!("${}", bytes.escape_ascii()),
        Value::Array(Some(values)) => format!("*[{}]", list(values)),
        Value::Set(values) => format!("~[{}]", list(values)),
        Value::Push(values) => format!(">[{}]", list(values)),
        Value::Map(pairs) => {
            let pairs = pairs
                .iter()
                .map(|(k, v)| format!("{}={}", typed(k), typed(v)));
            format!("%[{}]", pairs.collect::<Vec<_>>().join(" "))
        }
        other => show(other),
    }
}

fn masked(value: &Value) -> Value {
    match value {
        Value::Array(Some(values)) => Value::Array(Some(elements(values))),
        Value::Push(values) => Value::Push(elements(values)),
        Value::Map(pairs) => {
            let shared = pairs.iter().filter(|(key, _)| !is_own_field(key));
            let pairs = shared.map(|(key, value)| {
                let timed = key.as_str().is_some_and(|key| TIMES.contains(&key));
                let value = if timed { number(value) } else { masked(value) };
                (key.clone(), value)
            });
            Value::Map(pairs.collect())
        }
        Value::Verbatim { format, text } => Value::Verbatim {
            format: *format,
            text: client_lines(text).into(),
        },
        Value::Bulk(Some(text)) => Value::bulk(client_lines(text)),
        other => other.clone(),
    }
}

fn elements(values: &[Value]) -> Vec<Value> {
    let mut out: Vec<Value> = Vec::new();
    let mut values = values.iter();
    while let Some(value) = values.next() {
        if is_own_field(value) {
            values.next();
            continue;
        }
        let timed = out.last().and_then(Value::as_str);
        let timed = timed.is_some_and(|name| TIMES.contains(&name));
        out.push(if timed { number(value) } else { masked(value) });
    }
    out
}

fn is_own_field(name: &Value) -> bool {
    name.as_str().is_some_and(|name| OWN_FIELDS.contains(&name))
}

/// Replaces a number with a placeholder.
fn number(value: &Value) -> Value {
    match value {
        Value::Integer(_) => Value::simple("<integer>"),
        Value::Bulk(Some(text)) if text.iter().all(u8::is_ascii_digit) => Value::simple("<digits>"),
        other => other.clone(),
    }
}

/// Reduces CLIENT LIST lines to the comparable fields. Other texts are unchanged.
fn client_lines(text: &[u8]) -> Vec<u8> {
    let Some(text) = std::str::from_utf8(text)
        .ok()
        .filter(|t| t.starts_with("id="))
    else {
        return text.to_vec();
    };
    // Connections of sentinels come and go. They have no name before their first command.
    let lines = text
        .lines()
        .filter(|line| !line.contains(" name=sentinel-") && !line.contains(" cmd=NULL "));
    let kept = lines.map(|line| {
        let fields = line.split(' ').filter(|field| {
            let name = field.split('=').next().unwrap_or_default();
            CLIENT_FIELDS.contains(&name)
        });
        fields.collect::<Vec<_>>().join(" ") + "\n"
    });
    kept.collect::<String>().into_bytes()
}
