//! The `CODIS_*` variables of `/etc/environment`, where the playbooks name the dashboards, the
//! password file and the certificates. A login sets them, but `sudo` and systemd do not.
//!
//! A command that names no dashboard otherwise gets the variables that `join` has written.

use std::collections::BTreeMap;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::{env, fs};

use anyhow::Context as _;

use crate::cli::{self, DASHBOARD_VARIABLE};
use crate::setup::{ADMIN_VARIABLES, HEADER, Secret, bucket_variables};

const FILE: &str = "/etc/environment";

/// Executes this program again with the variables of the file that are not set. Returns if there
/// are none. Changing the environment in place would need `unsafe`.
///
/// # Errors
/// The program cannot be executed.
pub(crate) fn adopt() -> anyhow::Result<()> {
    // A login skips a missing or unreadable file too.
    let read = |file: &str| {
        codis_runtime::config::Text::decode(&fs::read(file).unwrap_or_default()).lossy()
    };
    let (text, joined) = (read(FILE), read(ADMIN_VARIABLES));
    let mut variables = parse(&text);
    let bucket = bucket_variables(&read(&Secret::Bucket.on_host())).unwrap_or_default();
    let is_named =
        variables.contains_key(DASHBOARD_VARIABLE) || env::var_os(DASHBOARD_VARIABLE).is_some();
    let words = env::args_os().map(|it| it.to_string_lossy().into_owned());
    if joined.starts_with(HEADER) && !is_named && cli::lacks_dashboard(words.collect()) {
        variables.extend(parse(&joined));
        // The caller's keys may be those of another store.
        if !env::vars_os().any(|it| it.0.to_string_lossy().starts_with("AWS_")) {
            variables.extend(bucket.iter().map(|it| (it.0.as_str(), it.1.as_str())));
        }
    }
    variables.retain(|name, value| applies(name, value, |name| env::var_os(name).is_some()));
    if variables.is_empty() {
        return Ok(());
    }
    let context = || format!("cannot apply the CODIS_* variables of {FILE}: set them yourself");
    let mut command = Command::new(env::current_exe().with_context(context)?);
    let mut words = env::args_os();
    command.arg0(words.next().unwrap_or_default()).args(words);
    Err(command.envs(variables).exec()).with_context(context)
}

/// Returns false if the caller has set the variable, or the other form of the same password. A
/// password file that only root may read is skipped, because many commands need no password.
fn applies(name: &str, value: &str, is_set: impl Fn(&str) -> bool) -> bool {
    let plain = name.strip_suffix("_FILE").unwrap_or(name);
    let is_unreadable = name.ends_with("_AUTH_FILE") && fs::File::open(value).is_err();
    !is_set(plain) && !is_set(&format!("{plain}_FILE")) && !is_unreadable
}

/// Reads lines as `pam_env` does: `#` starts a comment, and the last value of a name counts.
fn parse(text: &str) -> BTreeMap<&str, &str> {
    let assignments = text.lines().filter_map(|line| {
        let line = line.split('#').next()?.trim();
        let line = line.strip_prefix("export ").unwrap_or(line);
        let (name, value) = line.split_once('=')?;
        let unquoted = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
        Some((name, unquoted('"').or(unquoted('\'')).unwrap_or(value)))
    });
    assignments
        .filter(|(name, _)| name.starts_with("CODIS_"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_variables_of_codis_are_read() {
        let text = "PATH=/bin\nCODIS_DASHBOARD=old:1\n# CODIS_ADMIN_AUTH=a\nCODIS_NO_VALUE\n\
                    CODIS_DASHBOARD=a:1,b:2 # both\r\n export CODIS_TLS_CA_FILE=\"/a b=c\"\n\
                    CODIS_TLS_HTTP='on'";
        let expected = [
            ("CODIS_DASHBOARD", "a:1,b:2"),
            ("CODIS_TLS_CA_FILE", "/a b=c"),
            ("CODIS_TLS_HTTP", "on"),
        ];
        assert_eq!(parse(text), expected.into());
    }

    #[test]
    fn a_password_of_the_caller_wins_in_either_form() {
        let (variable, file) = ("CODIS_ADMIN_AUTH", "CODIS_ADMIN_AUTH_FILE");
        for (name, set) in [(variable, file), (file, variable), (file, file)] {
            assert!(applies(name, "/dev/null", |_| false));
            assert!(!applies(name, "/dev/null", |it| it == set));
        }
        assert!(!applies(file, "/nonexistent", |_| false));
    }
}
