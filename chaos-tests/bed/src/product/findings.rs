//! Reads a finding everywhere that an operator can.

use std::process::Command;

use codis_core::api::{Finding, Severity, Status};

use super::{Dashboard, call, neighbour};
use crate::wait::eventually;

impl Dashboard {
    /// Waits until the API, the command line and the metrics all show a finding with `code`, by
    /// itself or as a consequence of another one.
    pub async fn finding(&self, code: &str) -> Finding {
        self.finding_with(code, "").await
    }

    /// The same for one whose advice or commands contain `text`.
    pub async fn finding_with(&self, code: &str, text: &str) -> Finding {
        let is_wanted = |it: &&Finding| {
            let texts = [&it.advice, &it.command, &it.last_resort];
            it.code == code && texts.iter().any(|it| it.contains(text))
        };
        let find = |status: Status| {
            status.findings.into_iter().find_map(|cause| {
                let found = cause.with_consequences().find(is_wanted)?.clone();
                Some((cause, found))
            })
        };
        eventually(&format!("the finding {code} {text}"), || async {
            let (cause, finding) = find(self.status().await)?;
            let series = format!(
                "codis_dashboard_finding{{code=\"{}\",severity=\"{}\",object=\"{}\"",
                cause.code, cause.severity, cause.object
            );
            let metrics = call(&self.addr, "GET", "/metrics", "").await.unwrap();
            metrics.body.contains(&series).then_some(())?;
            find(self.printed_status().await).map(|_| finding)
        })
        .await
    }

    /// `GET /topom/status`.
    pub async fn status(&self) -> Status {
        serde_json::from_str(&self.read("/topom/status").await.body).unwrap()
    }

    /// Runs `codis-admin status`, and checks its exit code.
    pub async fn printed_status(&self) -> Status {
        let mut admin = Command::new(neighbour("codis-admin"));
        admin.args(["status", "--output=json", "--dashboard", &self.addr]);
        let output = tokio::task::spawn_blocking(move || admin.output());
        let output = output.await.unwrap().unwrap();
        let status: Status = serde_json::from_slice(&output.stdout).unwrap();
        let is_harmless = |it: &Finding| it.severity == Severity::Info && it.code != "settling";
        let is_well = status.findings.iter().all(is_harmless);
        assert_eq!(
            output.status.code(),
            Some(i32::from(!is_well)),
            "{output:?}"
        );
        status
    }
}
