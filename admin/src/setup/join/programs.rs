//! Runs each program's own check on its new files, before the host has them.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::Context as _;

use super::edits::Action;
use super::host::{self, Accounts};
use crate::apply::settings::{Program, SERVER_PROGRAM};
use crate::setup::bundle::Bundle;
use crate::setup::extras::bucket_variables;
use crate::setup::files::{ALERT_SCRIPT, FOLLOWER_VARIABLES, Installation};
use crate::setup::secrets::Secret;

/// A server without a port prints this once it has accepted all directives.
const ACCEPTED: &str = "Configured to not listen anywhere";
/// The end of a program's output has its error.
const LINES_SHOWN: usize = 6;

/// Describes the files that a program refuses. `has_joined` adds the check of a bucket, which must
/// not delay the replacement of a host.
pub(crate) fn check(
    bundle: &Bundle,
    installation: &Installation,
    actions: &BTreeMap<String, Action>,
    (accounts, has_joined): (&Accounts, bool),
) -> anyhow::Result<Vec<String>> {
    let folder = host::private_folder()?;
    let root = folder.path().display().to_string();
    stage(&root, installation).context("cannot write to /run")?;
    let is_new = |path: &str| {
        actions
            .get(path)
            .is_some_and(|it| ![Action::Same, Action::Keep].contains(it))
    };
    let [users, web_users, alerts] =
        [Secret::Users, Secret::WebUsers, Secret::Alerts].map(Secret::on_host);
    let mut problems = Vec::new();
    for (source, paths, program, words) in [
        (
            "[proxy] or users.acl",
            &["/etc/codis/proxy.toml", &users][..],
            "codis-proxy",
            "--check-config --config=",
        ),
        (
            "[dashboard]",
            &["/etc/codis/dashboard.toml"],
            "codis-dashboard",
            "--check-config --config=",
        ),
        (
            "[sentinel]",
            &["/etc/codis/sentinel.conf"],
            "codis-sentinel",
            " --check-config",
        ),
        ("web-users", &[&web_users], "codis-fe", "--check-users="),
        ("alerts.conf", &[&alerts], ALERT_SCRIPT, "--check"),
    ] {
        if !paths.iter().any(|it| is_new(it)) {
            continue;
        }
        let (file, mut command) = (format!("{root}{}", paths[0]), Command::new(program));
        // The file is the value of the last flag, or the first word.
        let words = words
            .split(' ')
            .map(|it| match it.is_empty() || it.ends_with('=') {
                true => format!("{it}{file}"),
                false => it.to_owned(),
            });
        command
            .args(words)
            .env_clear()
            .envs(std::env::var_os("PATH").map(|it| ("PATH", it)));
        let refusal = refusal(command.env("CODIS_ALERTS_CONF", &file), "", None);
        problems.extend(refusal.map(|it| problem(source, &it.replace(&root, ""))));
    }
    if actions
        .keys()
        .any(|it| it.starts_with("/etc/codis/server/") && is_new(it))
    {
        problems.extend(server_refusal(bundle, accounts).map(|it| problem("[server]", &it)));
    }
    if is_new(FOLLOWER_VARIABLES) && has_joined {
        problems.extend(bucket_refusal(bundle)?.map(|it| problem("[backup] or bucket.env", &it)));
    }
    Ok(problems)
}

fn problem(source: &str, refusal: &str) -> String {
    format!("correct {source} in the folder, and repeat `init`: {refusal}")
}

/// Writes the files below `root`. The settings then name the copies of the other files.
fn stage(root: &str, installation: &Installation) -> std::io::Result<()> {
    let named = [
        Secret::Users,
        Secret::TlsCa,
        Secret::TlsIdentity,
        Secret::EtcdCa,
        Secret::EtcdIdentity,
    ];
    let named = named.map(Secret::on_host).into_iter();
    let named =
        Vec::from_iter(named.filter(|it| installation.files.iter().any(|file| file.path == *it)));
    for file in &installation.files {
        let path = format!("{root}{}", file.path);
        let moved = |text: String, path: &String| text.replace(path, &format!("{root}{path}"));
        Path::new(&path)
            .parent()
            .map(fs::create_dir_all)
            .transpose()?;
        fs::write(&path, named.iter().fold(file.text.clone(), moved))?;
        fs::set_permissions(path, fs::Permissions::from_mode(0o600))?;
    }
    Ok(())
}

/// Returns the end of what a program prints, unless it exits with 0 or prints `accepted`.
fn refusal(command: &mut Command, input: &str, accepted: Option<&str>) -> Option<String> {
    let program = command.get_program().display().to_string();
    let mut run = || {
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.current_dir("/").spawn()?;
        child
            .stdin
            .take()
            .map(|mut it| it.write_all(input.as_bytes()))
            .transpose()?;
        child.wait_with_output()
    };
    let output = match run() {
        Ok(output) => output,
        Err(error) if program == ALERT_SCRIPT => {
            return Some(format!("cannot run {program} ({error}): install python3"));
        }
        Err(error) => return Some(format!("cannot run {program}: {error}")),
    };
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let lines = Vec::from_iter(text.lines().map(str::trim).filter(|it| !it.is_empty()));
    let is_accepted = accepted.map_or(output.status.success(), |it| text.contains(it));
    (!is_accepted).then(|| lines[lines.len().saturating_sub(LINES_SHOWN)..].join(" "))
}

/// Redis has no check of its own. Without a port it exits before it reads or writes any data.
fn server_refusal(bundle: &Bundle, accounts: &Accounts) -> Option<String> {
    let mut table = bundle
        .layout
        .cluster
        .settings_at(&bundle.host, Program::Server);
    table.remove(SERVER_PROGRAM);
    let (program, _) = host::server_program(bundle).filter(|_| !table.is_empty())?;
    let mut lines = Vec::new();
    for (key, value) in &table {
        let arguments = value.arguments();
        // An older server loads its modules later.
        let modules = arguments.iter().filter(|_| key == "loadmodule");
        let mut modules =
            modules.filter_map(|it| codis_core::lex::split_text(it)?.into_iter().next());
        if let Some(module) = modules.find(|it| !Path::new(it).is_file()) {
            return Some(format!("this host lacks the module {module}"));
        }
        lines.extend(arguments.iter().map(|it| format!("{key} {it}\n")));
    }
    let mut command = Command::new(program);
    command
        .arg("-")
        .uid(accounts.codis)
        .gid(accounts.codis_group);
    refusal(
        &mut command,
        &(lines.concat() + "port 0\nloglevel warning\n"),
        Some(ACCEPTED),
    )
}

fn bucket_refusal(bundle: &Bundle) -> anyhow::Result<Option<String>> {
    let Some((backup, keys)) =
        (bundle.layout.cluster.backup.as_ref()).zip(bundle.secrets.get(Secret::Bucket))
    else {
        return Ok(None);
    };
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["backup", "list", &backup.target]).env_clear();
    Ok(refusal(command.envs(bucket_variables(keys)?), "", None))
}
