//! Which settings a description may have, and which of them remove a protection.

use codis_core::lex;
use codis_core::server_settings::{self, ALLOWED, Setting, parameter};
use codis_topom::servers::settings::warning;

use super::{Program, SERVER_PROGRAM, SHIPPED_DASHBOARD, SHIPPED_PROXY, Value, shipped_directives};

const PAGE_FLAGS: [&str; 5] = [
    "admin-hosts",
    "log-level",
    "ncpu",
    "trusted-proxies",
    "user-header",
];
/// The endings of the keys of passwords and logins.
const SECRET: [&str; 6] = [
    "auth",
    "pass",
    "password",
    "auth_previous",
    "auth-pass",
    "user",
];
const BY_INIT: &str = "`init` sets it itself";
/// The default number of databases, at servers and proxies.
pub(crate) const DATABASES: i64 = 16;

/// The keys that `init` manages, separated by spaces, and what to do instead. `*` is any ending.
const MANAGED: [(&str, &str); 12] = [
    ("maxmemory", "set it in [cluster], or with --data"),
    ("migration_allow_eviction", "set `cache` in [cluster]"),
    (
        "proxy_sentinel_addr proxy_sentinel_masters",
        "set `sentinel_masters` in [cluster]",
    ),
    (
        "proxy_acl_file users",
        "the files users.acl and web-users in the folder turn users on",
    ),
    (
        "port tls-port",
        "change the addresses in [[groups]] or `sentinels`",
    ),
    (
        "replicaof monitor quorum sentinel_quorum",
        "`apply` and the sentinels decide that",
    ),
    (
        "down-after-* failover-timeout parallel-syncs",
        "set the keys sentinel_* in [dashboard]",
    ),
    (
        "notification-script default-notification-script",
        "put alerts.conf into the folder",
    ),
    (
        "dir dbfilename appendfilename appenddirname",
        "a server would start without its data",
    ),
    (
        "bind unixsocket* include logfile pidfile daemonize supervised cluster-enabled aclfile \
         ignore-warnings replica-announce-* announce-ip announce-port metrics-bind metrics-port \
         myid sentinel tls-replication tls-cluster tls-cert-file tls-key-file tls-ca-cert-* \
         tls-client-cert-file tls-client-key-file",
        BY_INIT,
    ),
    (
        "product_name coordinator_* admin_addr proxy_addr proto_type ha_cache proxy_tls_addr \
         proxy_tls_only tls_*",
        BY_INIT,
    ),
    ("listen etcd zookeeper filesystem", BY_INIT),
];

/// A key, the values that are safe or (after `!`) unsafe, and the effect of an unsafe one.
const PROTECTIONS: [(&str, &str, &str); 24] = [
    (
        "appendonly",
        "yes",
        "a restart of all copies of a group loses its data",
    ),
    (
        "appendfsync",
        "always",
        "a power cut can lose acknowledged writes",
    ),
    (
        "no-appendfsync-on-rewrite",
        "no",
        "a power cut during a rewrite loses more writes",
    ),
    (
        "aof-load-truncated",
        "yes",
        "a server may not start after a power cut",
    ),
    (
        "replica-read-only",
        "yes",
        "replicas accept writes, which are then lost",
    ),
    ("replica-priority", "!0", "these servers are never promoted"),
    (
        "rename-command",
        "",
        "failovers and migrations fail if they need that command",
    ),
    (
        "enable-debug-command",
        "no",
        "clients of the servers can crash them",
    ),
    (
        "enable-module-command",
        "no",
        "clients of the servers can make them load any code",
    ),
    (
        "enable-protected-configs",
        "no",
        "clients of the servers can make them write any file",
    ),
    (
        "tls-auth-clients",
        "yes",
        "these ports accept clients without a certificate",
    ),
    (
        "deny-scripts-reconfig",
        "yes",
        "any client of a sentinel can make it run any program",
    ),
    (
        "ha_read_lease",
        "yes",
        "a proxy that is cut off can return old data",
    ),
    (
        "proxy_read_ack",
        "yes",
        "a failover can take back what a client has read",
    ),
    (
        "ha_resend",
        "yes",
        "writes in flight during a failover fail",
    ),
    (
        "ha_cache_alone",
        "no",
        "a replaced master can receive writes",
    ),
    (
        "session_break_on_unready",
        "yes",
        "clients stay with a proxy that cannot serve them",
    ),
    (
        "proxy_allow_flush",
        "no",
        "one command of a client can delete all keys",
    ),
    (
        "proxy_acl_script_users",
        "\"\"",
        "the scripts of these users can reach every key",
    ),
    (
        "proxy_cross_slot",
        "refuse",
        "a command can write keys to a group that does not own them",
    ),
    (
        "proxy_multi",
        "refuse",
        "a transaction across groups is not atomic",
    ),
    (
        "ha_lease",
        "!off",
        "a proxy that is cut off can write to a replaced master",
    ),
    (
        "ha_unclean_after",
        "off",
        "a failover can lose acknowledged writes",
    ),
    (
        "sentinel_unreachable_after",
        "!off",
        "the failover after a lost host takes longer",
    ),
];

/// Returns the name that Redis has for a directive today.
fn current_name(key: &str) -> String {
    key.replace("slave", "replica").replace("primary", "master")
}

/// Returns why a table must not have this setting. It never quotes the value.
pub(crate) fn problem(
    program: Program,
    key: &str,
    value: &Value,
    is_of_host: bool,
) -> Option<String> {
    let name = current_name(key);
    let is_login = |text: &String| text.contains("://") && text.contains('@');
    if SECRET.iter().any(|it| name.ends_with(it)) || value.arguments().iter().any(is_login) {
        return Some(format!(
            "`{key}` is or has a login, and this file must have no secret: `init` creates the \
             passwords, and the users of applications belong in users.acl"
        ));
    }
    let matches = |pattern: &str| match pattern.strip_suffix('*') {
        Some(start) => name.starts_with(start),
        None => name == pattern,
    };
    if let Some((_, advice)) = MANAGED.iter().find(|it| it.0.split(' ').any(matches)) {
        return Some(format!("`{key}` cannot be set here: {advice}"));
    }
    match program {
        Program::Server => of_server(key, value, is_of_host),
        Program::Sentinel => of_directive(key, value),
        Program::Proxy => of_toml(SHIPPED_PROXY, key, value),
        Program::Dashboard if key == "proxy_write_ack" => Some(format!(
            "`{key}` cannot be set here: change `write_ack` at the top of the file"
        )),
        Program::Dashboard => of_toml(SHIPPED_DASHBOARD, key, value),
        Program::Page if !PAGE_FLAGS.contains(&key) => Some(unknown(key, PAGE_FLAGS)),
        Program::Page => of_word(key, value),
    }
}

fn unknown<'a>(key: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    let distances = known
        .into_iter()
        .map(|it| (strsim::levenshtein(key, it), it));
    match distances.min().filter(|it| it.0 <= key.len() / 3) {
        Some((_, meant)) => format!("unknown key `{key}`: did you mean `{meant}`?"),
        None => format!("unknown key `{key}`: see \"Settings\" in docs/reference/hosts.md"),
    }
}

/// Only the server on a host knows all its directives, so `join` checks the rest.
fn of_server(key: &str, value: &Value, is_of_host: bool) -> Option<String> {
    let live = ALLOWED.iter().map(|it| parameter(it.name));
    let known = live.chain(shipped_directives().map(|it| it.0));
    let is_near = |it: &str| it != key && strsim::damerau_levenshtein(key, it) <= 1;
    if key == SERVER_PROGRAM {
        return of_word(key, value);
    } else if (key.contains('_') && !key.contains('.')) || known.clone().any(is_near) {
        return Some(unknown(key, known));
    } else if key == "databases" && (is_of_host || value.count().is_none_or(|it| it < DATABASES)) {
        return Some(format!(
            "`{key}` must be in [server], and at least {DATABASES}: a server cannot load data \
             that has a higher database"
        ));
    } else if Setting::find_all(key).is_err() {
        return of_directive(key, value);
    } else if is_of_host {
        return Some(format!(
            "all servers get `{key}` from the cluster: move it to [server]"
        ));
    }
    let mut arguments = value.arguments().into_iter();
    let invalid = arguments.find_map(|it| server_settings::parse(key, &it).err());
    invalid.map(|it| it.to_string())
}

fn of_directive(key: &str, value: &Value) -> Option<String> {
    let is_split = |it: &String| lex::split_text(it).is_some_and(|words| !words.is_empty());
    (!value.arguments().iter().all(is_split))
        .then(|| format!("the value of `{key}` has unbalanced quotes, or is empty"))
}

/// Checks a value that becomes one word of a command line.
fn of_word(key: &str, value: &Value) -> Option<String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-,:".contains(c);
    match &value.arguments()[..] {
        [word] if word.chars().all(is_plain) => None,
        _ => Some(format!(
            "`{key}` must be one word of letters, digits and `/._-,:`"
        )),
    }
}

/// The shipped file has each key of its program, a few of them as comments.
fn of_toml(shipped: &str, key: &str, value: &Value) -> Option<String> {
    let lines = shipped.lines().map(|it| it.trim_start_matches("# "));
    let settings = lines.filter_map(|it| it.split_once(" = "));
    let settings = settings.filter(|it| !it.0.contains(' '));
    let Some((_, example)) = settings.clone().find(|it| it.0 == key) else {
        return Some(unknown(key, settings.map(|it| it.0)));
    };
    let fits = match value {
        Value::List(_) => false,
        _ => matches!(value, Value::Flag(_)) == ["true", "false"].contains(&example),
    };
    (!fits).then(|| format!("`{key}` has the wrong type: write it as in {key} = {example}"))
}

/// Returns the effect of a setting that removes a protection.
pub(crate) fn risk(key: &str, value: &Value, is_cache: bool) -> Option<&'static str> {
    let (name, arguments) = (current_name(key), value.arguments());
    let mut live = arguments
        .iter()
        .filter_map(|it| server_settings::parse(key, it).ok())
        .flatten();
    if live.any(|(name, limit)| warning(&name, &limit).is_some()) {
        return Some("one large reply fails all requests on a proxy's connection");
    }
    let is_zero = value.is_shown_as("0");
    let value = arguments.join(" ").to_lowercase();
    let effect = match name.as_str() {
        "maxmemory-policy" if value != "noeviction" && !is_cache => {
            "a full server deletes keys, although `cache` is false"
        }
        // `init --cache` writes these.
        "appendfsync" if value == "everysec" && is_cache => return None,
        "proxy_read_ack" if is_cache => return None,
        "session_auth_timeout" if is_zero => "clients without a password can hold all connections",
        "trusted-proxies" if value.split(',').any(|it| it.ends_with("/0")) => {
            "any client of the page can claim to be any user"
        }
        _ => return listed_risk(&name, &value),
    };
    Some(effect)
}

fn listed_risk(name: &str, value: &str) -> Option<&'static str> {
    let (_, rule, effect) = PROTECTIONS.iter().find(|it| it.0 == name)?;
    let is_safe = match rule.strip_prefix('!') {
        Some(unsafe_value) => value != unsafe_value,
        None => value == *rule,
    };
    (!is_safe).then_some(effect)
}
