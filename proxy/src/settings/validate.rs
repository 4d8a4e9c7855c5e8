//! Validators for the settings that are text. An error says what is expected.

use codis_core::addr::Addr;
use codis_core::paths::check_product_name;

pub(super) fn product_name(text: &str) -> Result<(), String> {
    check_product_name(text).map_err(|error| error.to_string())
}

/// Validates the name of one node of a ZooKeeper path; empty means none.
pub(super) fn node_name(text: &str) -> Result<(), String> {
    let is_odd = |c: char| c == '/' || c.is_whitespace() || c.is_control();
    if matches!(text, "." | "..") || text.contains(is_odd) {
        Err("expected the NAME of /redis/proxy/NAME".to_owned())
    } else {
        Ok(())
    }
}

pub(super) fn not_empty(text: &str) -> Result<(), String> {
    if text.is_empty() {
        Err("expected host:port, or a path for a Unix socket".to_owned())
    } else {
        Ok(())
    }
}

/// Validates a host with an optional port; empty means none.
pub(super) fn host_or_address(text: &str) -> Result<(), String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || ".-_:".contains(c);
    let addr = text.parse::<Addr>();
    match addr.or_else(|_| format!("{text}:1").parse()) {
        Ok(addr) if addr.port() > 0 && addr.host().chars().all(is_plain) => Ok(()),
        _ if text.is_empty() => Ok(()),
        _ => Err("expected a host or host:port, with an IPv6 address in brackets".to_owned()),
    }
}

pub(super) fn one_word(text: &str) -> Result<(), String> {
    if text.contains(char::is_whitespace) {
        Err("expected the name of one user, without spaces".to_owned())
    } else {
        Ok(())
    }
}

/// The servers decide which letters they know.
pub(super) fn event_flags(text: &str) -> Result<(), String> {
    let is_flag = |flag: char| flag.is_ascii_alphabetic() || flag == '$';
    if text.is_empty() || (text.chars().all(is_flag) && text.contains(['K', 'E'])) {
        Ok(())
    } else {
        Err("expected flags of notify-keyspace-events that include K or E, such as \"Ex\"".into())
    }
}

pub(super) fn transport(text: &str) -> Result<(), String> {
    match text {
        "tcp" | "tcp4" | "tcp6" | "unix" | "unixpacket" => Ok(()),
        _ => Err(format!(
            "unknown transport \"{text}\": expected tcp, tcp4, tcp6, unix or unixpacket"
        )),
    }
}

pub(super) fn octal(text: &str) -> Result<(), String> {
    match u32::from_str_radix(text, 8) {
        Ok(mode) if mode <= 0o777 => Ok(()),
        Err(_) if text.is_empty() => Ok(()),
        Ok(_) | Err(_) => Err(format!(
            "invalid permissions \"{text}\": expected octal digits such as \"0770\", or an empty \
             string"
        )),
    }
}
