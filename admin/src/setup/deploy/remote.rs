//! The steps of `deploy` on one host.

use std::cell::{Cell, OnceCell};
use std::fs;

use anyhow::{Context as _, bail, ensure};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::packages::{Facts, LOCK, Packages, UPLOADS};
use super::ssh::{Input, Shell, line};
use crate::output::bytes;
use crate::setup::secrets::random;
use crate::setup::{join, restart};

pub(crate) struct Remote<'a> {
    pub shell: Shell<'a>,
    /// Those that it lacks.
    pub packages: Option<&'a Packages>,
    /// Its own `codis-admin` can do the steps. Otherwise a copy of this program does.
    has_tool: Cell<bool>,
    /// The path of that copy, once it is there.
    copy: OnceCell<String>,
}

impl<'a> Remote<'a> {
    /// Checks the login, and that the host has or can get the packages.
    pub(super) async fn open(
        shell: Shell<'a>,
        all: Option<&'a [Packages]>,
    ) -> anyhow::Result<Self> {
        let (facts, host) = (
            Facts::parse(&shell.run(&Facts::script(), Input::NONE).await?.stdout),
            shell.host.label(),
        );
        let fitting = all.map(|all| {
            let found = all.iter().find(|it| Some(it.family) == facts.family);
            found.with_context(|| format!("--packages has no files for the system of {host}"))
        });
        let packages = fitting
            .transpose()?
            .filter(|it| facts.installed.as_ref() != Some(&it.digest));
        ensure!(
            facts.has_packages || packages.is_some(),
            "{host} lacks the packages: add --packages with their folder"
        );
        let needed = packages.map_or(0, Packages::room);
        ensure!(
            facts.free_bytes >= needed,
            "the disk of {host} is full: the packages need {} in /var/lib and /usr, and {} is free",
            bytes(needed),
            bytes(facts.free_bytes)
        );
        Ok(Self {
            shell,
            has_tool: Cell::new(facts.has_packages && packages.is_none()),
            packages,
            copy: OnceCell::new(),
        })
    }

    pub(super) fn label(&self) -> String {
        self.shell.host.label()
    }

    async fn tool(&self) -> anyhow::Result<&str> {
        if self.has_tool.get() {
            return Ok("codis-admin");
        } else if let Some(copy) = self.copy.get() {
            return Ok(copy);
        }
        let program = fs::read("/proc/self/exe").context("cannot read this program")?;
        let copy = format!("{UPLOADS}/codis-admin-{}", random(4)?);
        let script = format!(
            "mkdir -p {UPLOADS} && cat >{copy} && chmod 700 {copy} && {copy} --version || \
             {{ rm -f {copy}; exit 1; }}"
        );
        let sent = self.shell.run(&script, Input::Whole(&program)).await?;
        ensure!(
            sent.is_success,
            "a copy of this codis-admin does not run there ({}): free its disk, or run `deploy` \
             on a machine of the same kind",
            sent.stderr
        );
        Ok(self.copy.get_or_init(|| copy))
    }

    /// Runs `codis-admin`, and returns its JSON. `variables` precede the command.
    async fn call<T: DeserializeOwned>(
        &self,
        variables: &str,
        words: &[&str],
        input: Input<'_>,
    ) -> anyhow::Result<T> {
        let words = line(words);
        let script = format!("{variables} {} --output json {words}", self.tool().await?);
        let output = self.shell.run(&script, input).await?;
        if let Ok(value) = serde_json::from_str(&output.stdout) {
            return Ok(value);
        }
        let json = output
            .stderr
            .find('{')
            .map_or("", |at| &output.stderr[at..]);
        let error = serde_json::from_str::<Value>(json).unwrap_or_default();
        match error["error"].as_str() {
            Some(error) => bail!(error.replace(&format!("; {}", join::REPEAT), "")),
            None if output.stderr.is_empty() => bail!("codis-admin was killed there"),
            None => bail!("{}", output.stderr),
        }
    }

    /// Returns what `join` would do. Only the packages of this version can check all of that.
    pub(crate) async fn preview(
        &self,
        bundle: &[u8],
        flags: &[&str],
    ) -> anyhow::Result<join::Report> {
        let mode = if self.has_tool.get() {
            "--dry-run"
        } else {
            "--inspect"
        };
        self.join(bundle, &[flags, &[mode]].concat()).await
    }

    pub(super) async fn join(&self, bundle: &[u8], flags: &[&str]) -> anyhow::Result<join::Report> {
        self.call("", &[&["join", "-"], flags].concat(), Input::Whole(bundle))
            .await
    }

    pub(super) async fn restart(
        &self,
        words: &[&str],
        password: &str,
    ) -> anyhow::Result<restart::Report> {
        let variables = "read -r CODIS_ADMIN_AUTH; export CODIS_ADMIN_AUTH;";
        self.call(
            variables,
            &[&["restart", "--attached"], words].concat(),
            Input::Open(format!("{password}\n").as_bytes()),
        )
        .await
    }

    pub(crate) async fn install(&self, packages: &Packages) -> anyhow::Result<()> {
        let script = packages.script(&self.shell.host);
        let installed = self
            .shell
            .run(&script, Input::Whole(&packages.archive))
            .await?;
        ensure!(
            installed.is_success,
            "the packages are not installed, and no process was restarted for them:\n{}",
            installed.stderr
        );
        self.has_tool.set(true);
        Ok(())
    }

    /// Deletes this run's copy. `all` includes the uploads of interrupted runs.
    pub(crate) async fn clean_up(&self, all: bool) {
        let script = match self.copy.get() {
            _ if all => format!("flock -n {LOCK} rm -rf {UPLOADS}"),
            Some(copy) => format!("rm -f {copy}; rmdir {UPLOADS}"),
            None => return,
        };
        // The next complete run tries it again.
        let _ = self.shell.run(&script, Input::NONE).await;
    }
}
