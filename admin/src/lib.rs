//! `codis-admin`: the command line of a Codis cluster.
//!
//! [`cli`] reads sub-commands, or the flags of Codis 3.2 whose patterns [`actions`] lists, into one
//! [`command::Command`]. One module for each target executes it, and the result is printed in one
//! place. Stdout carries data only; notes and progress go to stderr.

#![forbid(unsafe_code)]

mod actions;
mod apply;
mod backup;
mod changes;
mod cli;
mod command;
mod dashboard;
mod dispatch;
mod host_variables;
mod import;
mod kubernetes;
mod output;
mod progress;
mod proxy;
mod setup;
mod spare;
mod start;
mod store;
mod verbose_client;

pub use actions::{ACTIONS, Action};
pub use cli::parse;
pub use start::main;

use std::process::ExitCode;
use std::task::{Context, Poll};
use std::time::Duration;

use codis_core::audit::USER_HEADER;
use codis_runtime::http::change::Outcome;
use codis_runtime::http::{Client, percent_encoded};
use codis_runtime::secret::{Secret, check_address};
use codis_runtime::tls::Role;

use crate::changes::Changes;
use crate::command::{Command, Common, DashboardCommand, Format, Request, SetupCommand};
use crate::output::Answer;
use crate::setup::Folder;
use crate::verbose_client::VerboseClient;

/// How long to wait for a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long to wait for an answer.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs a request, and prints its result or its error, with what it has changed before that. The
/// exit code is also a failure if `status` has found something wrong.
async fn execute(request: &Request) -> ExitCode {
    if let Command::Setup(command) = &request.command {
        return Box::pin(set_up(command, &request.common)).await;
    }
    let changes = Changes::default();
    let work = Box::pin(run(request, &changes));
    report(
        work,
        request.command.has_outcome(),
        &request.common,
        &changes,
    )
    .await
}

/// Runs `work`, and prints its error and what it has changed.
async fn report(
    work: impl Future<Output = anyhow::Result<ExitCode>>,
    has_outcome: bool,
    common: &Common,
    changes: &Changes,
) -> ExitCode {
    let mut failure = ExitCode::FAILURE;
    let result = tokio::select! {
        biased;
        result = work => result,
        Some(signal) = interruption(changes), if has_outcome => {
            // As a shell reports a program that the signal has ended.
            failure = ExitCode::from(128 + signal as u8);
            Err(anyhow::anyhow!("interrupted by {}", codis_runtime::signals::name(signal)))
        }
    };
    let summary = changes.summary(result.is_err());
    let is_shown = match result {
        Ok(_) => summary.is_warning(),
        Err(_) => has_outcome || summary.is_warning(),
    };
    let summary = is_shown.then_some(summary);
    let error = result.as_ref().err().map(|error| format!("{error:#}"));
    output::report(error, summary, common.output == Format::Json);
    result.unwrap_or(failure)
}

async fn set_up(command: &SetupCommand, common: &Common) -> ExitCode {
    let as_json = common.output == Format::Json;
    let answer = match command {
        SetupCommand::Init(init) => setup::init(init, common).await,
        SetupCommand::Join(join) => setup::join(join, common).await,
        SetupCommand::Restart(restart) => setup::restart(restart, common).await,
        SetupCommand::Deploy(deploy) => Box::pin(setup::deploy(deploy, common)).await,
    };
    let shown = answer.and_then(|it| it.show(as_json).map(|()| it.exit_code()));
    shown.unwrap_or_else(|error| {
        output::report(Some(format!("{error:#}")), None, as_json);
        ExitCode::FAILURE
    })
}

/// Returns the signal that interrupts a command after its first change. Until then a signal ends
/// the process, which may be blocked on its input.
async fn interruption(changes: &Changes) -> Option<i32> {
    // The command runs in this task and is polled first, so this needs no wake-up of its own.
    let begun = |_: &mut Context<'_>| {
        if changes.have_begun() {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    };
    std::future::poll_fn(begun).await;
    Some(import::stop_signals().ok()?.next().await)
}

async fn run(request: &Request, changes: &Changes) -> anyhow::Result<ExitCode> {
    let common = &request.common;
    let folder = match &request.command {
        Command::Dashboard(DashboardCommand::Apply(it)) => Folder::of_description(&it.file),
        _ => None,
    };
    let password = match folder {
        Some(folder) => folder.log_in()?,
        None => log_in(urls(request), common)?,
    };
    let client = client(&password, common, changes);
    let ask = async || answer(request, client.clone()).await;
    show(ask, request.command.prints_outcome(), common, changes).await
}

/// Prints the answer once, or repeatedly for `--watch`.
async fn show(
    ask: impl AsyncFn() -> anyhow::Result<Answer>,
    prints_outcome: bool,
    common: &Common,
    changes: &Changes,
) -> anyhow::Result<ExitCode> {
    let as_json = common.output == Format::Json;
    let Some(seconds) = common.watch else {
        let mut answer = ask().await?;
        let outcome = changes.summary(matches!(answer, Answer::Unwell(_))).outcome;
        if prints_outcome && outcome != Outcome::Refused {
            answer.add_outcome(outcome);
        }
        answer.show(as_json)?;
        return Ok(answer.exit_code());
    };
    while output::refresh(ask().await, as_json)? {
        tokio::time::sleep(Duration::from_secs(seconds.into())).await;
    }
    Ok(ExitCode::SUCCESS)
}

fn client(password: &str, common: &Common, changes: &Changes) -> VerboseClient {
    let mut users = ["SUDO_USER", "USER"].into_iter();
    let user = users.find_map(|name| std::env::var(name).ok());
    let client = Client::new(CONNECT_TIMEOUT, CALL_TIMEOUT)
        .as_program("codis-admin")
        .with_header(USER_HEADER, &percent_encoded(&user.unwrap_or_default()))
        .with_password(password)
        .with_warnings(|text| eprintln!("codis-admin: warning: {text}"));
    VerboseClient::new(client, common.verbose, changes.clone())
}

/// Returns the addresses that a command calls by HTTP; `None` if it opens no connection.
fn urls(request: &Request) -> Option<&str> {
    match &request.command {
        Command::Dashboard(_) => Some(request.common.dashboard.as_deref().unwrap_or_default()),
        Command::Proxy(call) => Some(&call.addr),
        Command::Store(..) => Some(""),
        Command::Setup(_) | Command::Convert(_) | Command::Completions { .. } | Command::Flags => {
            None
        }
    }
}

/// Sets the TLS policy for these addresses, and returns the password of the admin ports.
fn log_in(urls: Option<&str>, common: &Common) -> anyhow::Result<String> {
    if let Some(urls) = urls {
        check_address("the address", urls)?;
        let urls: Vec<&str> = urls.split(',').collect();
        let options = common.tls.options()?.for_urls(&urls)?;
        options.install(Role::Client)?;
    }
    let password = Secret::of("CODIS_ADMIN_AUTH").read(common.admin_auth.as_deref())?;
    Ok(password.unwrap_or_default())
}

async fn answer(request: &Request, client: VerboseClient) -> anyhow::Result<Answer> {
    let printed = |bytes: &[u8]| output::print(bytes).map(|()| Answer::Printed);
    match &request.command {
        Command::Dashboard(command) => dispatch::run(client, command, &request.common).await,
        Command::Proxy(call) => proxy::run(client, call).await,
        Command::Store(named, action) => {
            store::run(client, named, action, request.common.verbose).await
        }
        Command::Setup(_) => unreachable!("it logs in by itself"),
        Command::Convert(file) => store::convert(file),
        Command::Completions { shell } => printed(&cli::completions(*shell)),
        Command::Flags => printed(cli::command().render_help().to_string().as_bytes()),
    }
}
