//! Renders the ordinary server directives for a config rewrite.
//!
//! As in Redis, a directive that the file lacks is added only if its value differs from a data
//! server's default. So `port`, `dir` and `protected-mode no` are always present. Lines that Redis
//! adds but a sentinel does not use (`latency-tracking-info-percentiles`) are kept but never added,
//! so that older versions can read the file.

use super::rewrite::Line;
use super::server::{self, Server, Supervised};

/// Directives that have an effect but are never rewritten.
const LEFT_ALONE: &[&str] = &["tls-port", "unixsocket", "unixsocketperm"];

/// Returns true if a rewrite regenerates this directive's lines. Other lines are left unchanged.
pub(super) fn is_written(keyword: &str) -> bool {
    keyword == "user" || (server::is_own(keyword) && !LEFT_ALONE.contains(&keyword))
}

/// Returns the lines of all rewritten directives that have a value.
pub(super) fn lines(server: &Server) -> Vec<Line> {
    let default = Server::default();
    let mut out = numbers(server, &default);
    out.extend(switches(server, &default));
    out.extend(texts(server, &default));
    if server.bind != default.bind {
        let words = server.bind.iter().map(ToString::to_string);
        out.push(Line::server("bind", words.collect()));
    }
    out
}

fn numbers(server: &Server, default: &Server) -> Vec<Line> {
    let table = [
        // Always added: even a sentinel's default port differs from a data server's.
        ("port", u64::from(server.port), None),
        (
            "tcp-backlog",
            u64::from(server.tcp_backlog),
            Some(u64::from(default.tcp_backlog)),
        ),
        ("timeout", server.timeout_secs, Some(default.timeout_secs)),
        (
            "tcp-keepalive",
            server.tcp_keepalive_secs,
            Some(default.tcp_keepalive_secs),
        ),
        (
            "maxclients",
            server.maxclients as u64,
            Some(default.maxclients as u64),
        ),
    ];
    let line = |(key, value, default): (&str, u64, Option<u64>)| {
        Line::server(key, vec![value.to_string()]).optional(default == Some(value))
    };
    table.into_iter().map(line).collect()
}

fn switches(server: &Server, default: &Server) -> Vec<Line> {
    let yes_no = |yes: bool| if yes { "yes" } else { "no" };
    let words = [
        // A data server's default is `yes`.
        ("protected-mode", yes_no(server.protected_mode), "yes"),
        ("daemonize", yes_no(server.daemonize), "no"),
        ("syslog-enabled", yes_no(server.syslog_enabled), "no"),
        (
            "syslog-facility",
            server.syslog_facility.as_str(),
            default.syslog_facility.as_str(),
        ),
        (
            "supervised",
            server.supervised.name(),
            Supervised::No.name(),
        ),
        ("loglevel", server.loglevel.name(), default.loglevel.name()),
    ];
    let line = |(key, value, default): (&str, &str, &str)| {
        Line::server(key, vec![value.to_owned()]).optional(value == default)
    };
    words.into_iter().map(line).collect()
}

fn texts(server: &Server, default: &Server) -> Vec<Line> {
    let path = |path: &Option<std::path::PathBuf>| {
        let path = path.as_ref()?;
        Some(path.to_string_lossy().into_owned())
    };
    let table = [
        ("logfile", Some(server.logfile.clone()), ""),
        (
            "syslog-ident",
            Some(server.syslog_ident.clone()),
            &default.syslog_ident,
        ),
        ("dir", path(&server.dir), ""),
        ("pidfile", path(&server.pidfile), ""),
        ("bind-source-addr", server.bind_source.clone(), ""),
        ("requirepass", server.requirepass.clone(), ""),
    ];
    let line = |(key, value, default): (&str, Option<String>, &str)| {
        let value = value?;
        let is_default = value == default;
        Some(Line::server(key, vec![value]).quoted().optional(is_default))
    };
    table.into_iter().filter_map(line).collect()
}
