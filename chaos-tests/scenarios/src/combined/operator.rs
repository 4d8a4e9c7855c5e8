//! What an operator sees and does: `codis-admin` of the version under test, and `/ready`.

use std::path::PathBuf;
use std::time::Duration;

use codis_cluster::layout::Layout;
use codis_cluster::programs::Programs;
use codis_core::addr::Addr;
use codis_core::api::{Finding, Status};

const COMMAND_MAX: Duration = Duration::from_secs(15);
/// The heading in the status above the groups and proxies whose writes fail.
const FAILING_WRITES: &str = "Writes are failing";

#[derive(Clone, Debug)]
pub(crate) struct Operator {
    program: PathBuf,
    dashboards: String,
    patience: Duration,
}

/// The result of a command.
#[derive(Clone, Debug, Default)]
pub(crate) struct Printed {
    pub is_ok: bool,
    pub table: String,
    pub notes: String,
}

impl Operator {
    pub(super) fn new(layout: &Layout, programs: &Programs) -> Self {
        Self {
            program: programs.file("codis-admin"),
            dashboards: format!("--dashboard={}", layout.dashboard_list()),
            patience: COMMAND_MAX,
        }
    }

    /// Returns an operator who calls only this dashboard, and waits so long for a command.
    pub(crate) fn at(&self, dashboard: &Addr, patience: Duration) -> Self {
        Self {
            program: self.program.clone(),
            dashboards: format!("--dashboard={dashboard}"),
            patience,
        }
    }

    /// Runs `codis-admin` with the words of `line`.
    pub(super) async fn run(&self, line: &str) -> Printed {
        let words: Vec<_> = line.split_whitespace().collect();
        self.run_words(&words).await
    }

    pub(crate) async fn run_words(&self, words: &[&str]) -> Printed {
        let output = tokio::process::Command::new(&self.program)
            .arg(&self.dashboards)
            .args(words)
            .kill_on_drop(true)
            .output();
        let failed = |notes| Printed {
            notes,
            ..Printed::default()
        };
        match tokio::time::timeout(self.patience, output).await {
            Ok(Ok(output)) => Printed {
                is_ok: output.status.success(),
                table: String::from_utf8_lossy(&output.stdout).into_owned(),
                notes: String::from_utf8_lossy(&output.stderr).into_owned(),
            },
            Ok(Err(error)) => failed(error.to_string()),
            Err(_) => failed("no result in time".to_owned()),
        }
    }

    /// Returns true if `codis-admin status` exits 0, or the listings of Codis 3.2 show nothing
    /// wrong.
    pub(crate) async fn sees_nothing_wrong(&self) -> bool {
        let (status, listings) = tokio::join!(self.run("status"), self.status());
        status.is_ok || listings.is_clean()
    }

    /// Returns the findings of `codis-admin status`, or `None` if it fails without naming one.
    pub(super) async fn findings(&self) -> Option<Vec<Finding>> {
        Some(self.whole_status().await?.findings)
    }

    /// Returns all of `codis-admin status`, or `None` if no dashboard has answered.
    pub(crate) async fn whole_status(&self) -> Option<Status> {
        let printed = self.run("status --output json").await;
        let status: Status = serde_json::from_str(&printed.table).ok()?;
        (printed.is_ok || !status.findings.is_empty()).then_some(status)
    }

    /// `--group-status` and `--proxy-status` together.
    pub(super) async fn status(&self) -> Printed {
        let (groups, proxies) =
            tokio::join!(self.run("--group-status"), self.run("--proxy-status"));
        Printed {
            is_ok: groups.is_ok && proxies.is_ok,
            table: groups.table + &proxies.table,
            notes: groups.notes + &proxies.notes,
        }
    }
}

impl Printed {
    /// Whether a status says that all is well.
    fn is_clean(&self) -> bool {
        let is_fine = |line: &str| line.starts_with("[ ]");
        self.is_ok && self.notes.is_empty() && self.table.lines().all(is_fine)
    }

    pub(crate) fn reports_failing_writes(&self) -> bool {
        self.notes.contains(FAILING_WRITES)
    }

    /// The arguments of the complete command with which a status offers to accept a loss.
    pub(crate) fn advised_promotion(&self) -> Option<&str> {
        self.notes.lines().find_map(|line| {
            let command = &line[line.find("group promote ")?..];
            Some(&command[..command.find("--force")? + "--force".len()])
        })
    }
}
