//! Validators for the settings that are text. An error says what is expected.

use codis_coordinator::BACKENDS;
use codis_core::addr::lone_port;
use codis_core::paths::check_product_name;

pub(super) fn not_empty(text: &str) -> Result<(), String> {
    if text.is_empty() {
        Err("it must not be empty".to_owned())
    } else {
        Ok(())
    }
}

/// Redis splits a command line at whitespace, and ACL user names contain none.
pub(super) fn one_word(text: &str) -> Result<(), String> {
    if text.contains(char::is_whitespace) {
        Err("it must not contain whitespace".to_owned())
    } else {
        Ok(())
    }
}

pub(super) fn coordinator_name(text: &str) -> Result<(), String> {
    match codis_coordinator::backend(text) {
        Some(_) => Ok(()),
        None => {
            let known: Vec<&str> = BACKENDS.iter().map(|kind| kind.names[0]).collect();
            Err(format!(
                "invalid coordinator name = {text}, expected {}",
                known.join(", ")
            ))
        }
    }
}

pub(super) fn credentials(text: &str) -> Result<(), String> {
    let valid = text.is_empty()
        || text
            .split_once(':')
            .is_some_and(|(user, _)| !user.is_empty());
    if valid {
        Ok(())
    } else {
        Err("invalid auth, expected user:password".to_owned())
    }
}

pub(super) fn one_line(text: &str) -> Result<(), String> {
    if text.contains(['\r', '\n']) {
        Err("it must be one line".to_owned())
    } else {
        Ok(())
    }
}

/// Accepts host names without a port. `.example.com` stands for all subdomains.
pub(super) fn host_names(text: &str) -> Result<(), String> {
    let is_name = |name: &str| {
        !name.is_empty()
            && name
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_'))
    };
    match text.split(',').map(str::trim).find(|name| !is_name(name)) {
        Some(name) if !text.trim().is_empty() => Err(format!(
            "\"{name}\" is not a host name: expected names without a port, separated by commas"
        )),
        _ => Ok(()),
    }
}

pub(super) fn listen_addr(text: &str) -> Result<(), String> {
    if lone_port(text).is_some() {
        return Ok(());
    }
    text.parse::<codis_core::addr::Addr>()
        .map(drop)
        .map_err(|error| error.to_string())
}

pub(super) fn product_name(text: &str) -> Result<(), String> {
    check_product_name(text).map_err(|error| error.to_string())
}
