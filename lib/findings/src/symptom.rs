//! A finding before it is attributed to its cause.

use super::Code;
use super::observed::{Down, host};
use codis_core::addr::Addr;
use codis_core::api::{Finding, Problem, Severity};
use codis_core::escape::shell_word;
use codis_core::identity::MISMATCH;

#[derive(Debug)]
pub(super) struct Symptom {
    pub code: Code,
    pub finding: Finding,
    /// When it began, if that is known.
    pub began: Option<i64>,
    /// The ids of the findings that would explain it; the first that exists does.
    pub causes: Vec<String>,
    /// It compares a poll with the records, so it may be only the delay of a change.
    pub needs_new_poll: bool,
    problems: Vec<Problem>,
}

impl Symptom {
    pub(crate) fn new(severity: Severity, code: Code, object: &str) -> Self {
        Self {
            code,
            finding: Finding {
                id: code.id(object),
                code: code.as_str().to_owned(),
                severity,
                object: object.to_owned(),
                ..Finding::default()
            },
            began: None,
            causes: Vec::new(),
            needs_new_poll: false,
            problems: Vec::new(),
        }
    }

    /// Creates a symptom whose object is a group.
    pub(crate) fn of_group(severity: Severity, code: Code, group: u32) -> Self {
        Self::new(severity, code, &group_name(group)).group(group)
    }

    pub(crate) fn group(mut self, group: u32) -> Self {
        self.finding.groups.push(group);
        self
    }

    pub(crate) fn summary(mut self, text: impl Into<String>) -> Self {
        self.finding.summary = text.into();
        self
    }

    pub(crate) fn effect(mut self, text: impl Into<String>) -> Self {
        self.finding.effect = text.into();
        self
    }

    pub(crate) fn advice(mut self, text: impl Into<String>) -> Self {
        self.finding.advice = text.into();
        self
    }

    /// Replaces the advice and its commands, also in the problems.
    pub(crate) fn replace_advice(&mut self, text: &str) {
        text.clone_into(&mut self.finding.advice);
        self.finding.command.clear();
        self.finding.last_resort.clear();
        for problem in &mut self.problems {
            problem.text = format!("{} {text}", self.finding.summary);
        }
    }

    pub(crate) fn detail(mut self, text: impl Into<String>) -> Self {
        self.finding.detail = text.into();
        self
    }

    /// Sets a sub-command of `codis-admin`, with its arguments.
    pub(crate) fn admin(mut self, arguments: impl AsRef<str>) -> Self {
        self.finding.command = format!("codis-admin {}", arguments.as_ref());
        self
    }

    /// Sets a command of `codis-admin` that must not be pasted without thought.
    pub(crate) fn last_resort(mut self, arguments: impl AsRef<str>) -> Self {
        self.finding.last_resort = format!("codis-admin {}", arguments.as_ref());
        self
    }

    /// Sets a command for the server, sentinel or proxy at `addr`.
    pub(crate) fn redis_cli(mut self, addr: &str, command: &str) -> Self {
        if let Some(command) = redis_cli(addr, command) {
            self.finding.command = command;
        }
        self
    }

    pub(crate) const fn began(mut self, at: i64) -> Self {
        self.began = Some(at);
        self
    }

    /// Notes that the process at `addr` does not answer, which TLS or a dead host explains.
    pub(crate) fn down(self, addr: &str, down: Down<'_>) -> Self {
        let symptom = self.began(down.since).detail(down.error);
        match down.is_tls() {
            true => symptom.caused_by(Code::TlsFails, ""),
            false if down.error.contains(MISMATCH) => symptom.caused_by(Code::WrongServer, addr),
            false => symptom.caused_by(Code::HostDown, host(addr)),
        }
    }

    pub(crate) fn caused_by(mut self, code: Code, object: &str) -> Self {
        self.causes.push(code.id(object));
        self
    }

    pub(crate) const fn needs_new_poll(mut self) -> Self {
        self.needs_new_poll = true;
        self
    }

    /// Also reports it as a [`Problem`], with the sentences and the command that are set by now.
    pub(crate) fn problem(self, kind: &str, reason: &str) -> Self {
        let Finding {
            summary,
            advice,
            command,
            last_resort,
            groups,
            ..
        } = &self.finding;
        let text = match [last_resort, command].into_iter().find(|it| !it.is_empty()) {
            None => format!("{summary} {advice}"),
            Some(command) => format!("{summary} {} ({command})", advice.trim_end_matches('.')),
        };
        let group = groups.first().copied().unwrap_or(0);
        self.with_problem(Problem::new(kind, reason, group, text))
    }

    pub(crate) fn with_problem(mut self, problem: Problem) -> Self {
        self.problems.push(problem);
        self
    }

    /// Makes it a symptom of a group that has no slots, and so no clients.
    pub(crate) fn without_clients(mut self) -> Self {
        self.finding.severity = self.finding.severity.min(Severity::Warning);
        self.problems.clear();
        self.effect("The group has no slots, so clients are not affected.")
    }
}

/// Returns the problems of these symptoms, without those of a proxy that all proxies have.
pub(super) fn problems<'a>(symptoms: impl Iterator<Item = &'a Symptom> + Clone) -> Vec<Problem> {
    let all = symptoms.flat_map(|symptom| &symptom.problems);
    let common: Vec<&Problem> = all.clone().filter(|it| it.proxy.is_empty()).collect();
    let is_repeated = |own: &Problem| {
        let is_same = |it: &&Problem| (it.group, &it.reason) == (own.group, &own.reason);
        !own.proxy.is_empty() && common.iter().any(is_same)
    };
    all.filter(|it| !is_repeated(it)).cloned().collect()
}

/// Returns the line that sends `command` to the process at `addr`.
pub(super) fn redis_cli(addr: &str, command: &str) -> Option<String> {
    let addr = addr.parse::<Addr>().ok()?;
    let (host, port) = (shell_word(addr.host()), addr.port());
    Some(format!("redis-cli -h {host} -p {port} {command}"))
}

pub(super) fn group_name(group: u32) -> String {
    format!("group-{group}")
}
