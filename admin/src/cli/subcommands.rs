//! Reads a command line with a sub-command, and recognizes one.

use clap::{Arg, ArgAction, CommandFactory as _, FromArgMatches as _};

use super::{NO_DASHBOARD, Refusal, grammar, sections};
use crate::actions::ACTIONS;
use crate::command::{Command, DashboardCommand, Request};

/// Words that print a part of the overview when they stand alone.
const PARTS: [&str; 3] = ["group", "proxy", "slots"];
/// The common options that take their value from the next word.
const WITH_VALUE: [&str; 3] = ["--dashboard", "--admin-auth", "--output"];
const NOT_WATCHED: &str = "--watch works only with status, failovers, audit, slowlog and list";
const EXAMPLES: &str = "Examples:
  export CODIS_DASHBOARD=10.0.0.24:18080,10.0.0.25:18080
  codis-admin status
  codis-admin group promote 1 10.0.0.21:6380
  codis-admin slots rebalance --confirm --wait
  codis-admin group --help

Exit codes: 0 done, 1 refused or failed. A failed change says whether it was stored.
`status` exits 0 only if all is well.";

/// Returns true if the arguments have a sub-command, or ask for the general help.
pub(crate) fn is_meant(arguments: &[String]) -> bool {
    let mut words = Vec::new();
    let mut rest = arguments.iter().map(String::as_str);
    while let Some(word) = rest.next() {
        let name = word.split('=').next().unwrap_or_default();
        let has_value = WITH_VALUE.contains(&name) || name.starts_with("--tls-");
        if has_value && word == name {
            rest.next();
        } else if !has_value && !["-v", "--watch"].contains(&name) {
            words.push(word);
        }
    }
    let is_help = |word: &str| ["-h", "--help"].contains(&word);
    match words[..] {
        [] => false,
        [part] if PARTS.contains(&part) => false,
        [part, next, ..] if PARTS.contains(&part) => is_help(next) || !next.starts_with('-'),
        // A misspelt sub-command gets a suggestion.
        [first, ..] => {
            is_help(first) || !(first.starts_with('-') || grammar::PARTS.contains(&first))
        }
    }
}

/// Returns the grammar of the sub-commands.
fn command() -> clap::Command {
    let mut verbs: Vec<&str> = ACTIONS.iter().map(|action| action.verb).collect();
    verbs.sort_unstable();
    verbs.dedup();
    let flags = verbs.iter().filter(|verb| !verb.is_empty());
    let flags: Vec<String> = flags.map(|verb| format!("--{verb}")).collect();
    Request::command().after_help(format!(
        "{EXAMPLES}\n\nThese flags work too, and `codis-admin flags` explains them: --version {}",
        flags.join(" ")
    ))
}

/// Parses the command line; `dashboard` is the default for `--dashboard`.
pub(crate) fn parse(words: Vec<String>, dashboard: Option<String>) -> Result<Request, Refusal> {
    let matches = sections::grouped(command()).try_get_matches_from(words);
    let matches = matches.map_err(Refusal::Grammar)?;
    let refuse = |text: &str| Err(Refusal::Pattern(text.to_owned()));
    let mut request = Request::from_arg_matches(&matches).map_err(Refusal::Grammar)?;
    let common = &mut request.common;
    // The commands that install a cluster find its dashboards in their files.
    if !matches!(request.command, Command::Setup(_)) {
        let dashboard = dashboard.filter(|it| !it.is_empty());
        common.dashboard = common.dashboard.take().or(dashboard);
    }
    if common.watch.is_some() && !request.command.can_be_watched() {
        return refuse(NOT_WATCHED);
    }
    let needs_dashboard = match &request.command {
        Command::Dashboard(DashboardCommand::Backup(command)) => command.needs_dashboard(),
        // Its file may name them.
        Command::Dashboard(DashboardCommand::Apply(_)) => false,
        other => matches!(other, Command::Dashboard(_)),
    };
    if common.dashboard.is_none() && needs_dashboard {
        return refuse(NO_DASHBOARD);
    }
    Ok(request)
}

/// Returns the script that completes sub-commands and flags in `shell`.
pub(crate) fn completions(shell: clap_complete::Shell) -> Vec<u8> {
    let (flags, mut all) = (grammar::command(), command());
    let known: Vec<clap::Id> = all.get_arguments().map(Arg::get_id).cloned().collect();
    let named = flags.get_arguments().filter(|arg| !arg.is_positional());
    all = all.args(named.filter(|arg| !known.contains(arg.get_id())).cloned());
    let help = Arg::new("help").short('h').long("help").global(true);
    all = all
        .disable_help_flag(true)
        .arg(help.action(ArgAction::Help));
    let mut script = Vec::new();
    if shell != clap_complete::Shell::Bash {
        clap_complete::generate(shell, &mut all, "codis-admin", &mut script);
        return script;
    }
    // The generator takes a hyphen in the program's name for the start of a sub-command.
    clap_complete::generate(shell, &mut all, "codis_admin", &mut script);
    let script = String::from_utf8_lossy(&script);
    script
        .replace("default codis_admin", "default codis-admin")
        .into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        line.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn lines_of_codis32_are_not_taken_for_sub_commands() {
        for line in [
            "",
            "group",
            "--dashboard h:1 slots",
            "proxy --dashboard h:1 --output json",
            "--proxy h:1 slots",
            "slots --proxy h:1",
            "stats",
            "--dashboard status --group-status",
            "--group-add --gid 1 --addr status",
            "--promote-server --help",
            "--version",
        ] {
            assert!(!is_meant(&words(line)), "{line}");
        }
        for line in [
            "--help",
            "status",
            "-v --dashboard h:1 group list",
            "slots -h",
            "stauts",
        ] {
            assert!(is_meant(&words(line)), "{line}");
        }
    }

    fn printed(line: &str) -> String {
        match parse(words(line), None) {
            Err(Refusal::Grammar(text)) => text.to_string(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_help_lists_each_visible_command_once_and_common_ones_first() {
        let help = printed("codis-admin --help");
        let start = "<COMMAND>\n\nCommon commands:\n  status ";
        assert!(help.contains(start), "{help}");
        for sub in command().get_subcommands() {
            let rows = help.matches(&format!("\n  {} ", sub.get_name())).count();
            assert_eq!(rows, usize::from(!sub.is_hide_set()), "{sub}: {help}");
        }
        assert!(help.lines().all(|line| line.len() <= 100), "{help}");
        assert!(printed("codis-admin stauts").contains("'status'"));
        assert!(printed("codis-admin help group").contains("\n  promote "));
    }

    #[test]
    fn each_example_parses() {
        let root = command();
        root.clone().debug_assert();
        let helps = root.get_subcommands().chain([&root]);
        let helps: Vec<String> = helps
            .flat_map(|it| it.get_after_help())
            .map(|it| it.to_string())
            .collect();
        let lines = helps.iter().flat_map(|help| help.lines());
        let examples =
            lines.filter(|it| it.starts_with("  codis-admin") && !it.ends_with("--help"));
        let mut count = 0;
        for example in examples {
            let line = example.replace("'user:*'", "user:*");
            let line = line.split(['|', '\'']).next().unwrap();
            let line = line.replace("--note", "--note=text");
            assert!(
                parse(words(&line), Some("h:1".to_owned())).is_ok(),
                "{example}"
            );
            count += 1;
        }
        assert!(count > 20, "{count}");
    }

    #[test]
    fn both_syntaxes_become_the_same_command() {
        let read = |line: &str| {
            let line = words(&format!("codis-admin --dashboard=h:1 {line}"));
            let text = format!("{:?}", crate::cli::read(line, None).unwrap());
            text.replace("has_old_flags: true", "has_old_flags: false")
        };
        for (flags, sub_command) in [
            ("--create-group --gid=3", "group create 3"),
            ("--remove-group --gid=3", "group remove 3"),
            (
                "--group-add -g 3 -x a:1 --force",
                "group add-server 3 a:1 --force",
            ),
            ("--group-del -g 3 -x a:1", "group remove-server 3 a:1"),
            (
                "--sync-action --remove -x a:1",
                "group replicate a:1 --cancel",
            ),
            (
                "--replica-groups -g 3 -x a:1 --enable",
                "group reads on 3 a:1",
            ),
            ("--replica-groups --all --disable", "group reads off --all"),
            ("--resync-group --all", "group resync"),
            (
                "--slot-action --create --sid=7 -g 2 --wait",
                "slots move 7 --to 2 --wait",
            ),
            (
                "--slot-action --create-range --beg=0 --end=9 -g 2",
                "slots move 0-9 --to 2",
            ),
            (
                "--slot-action --create-some --gid-from=1 --gid-to=2 --num-slots=5",
                "slots move --from 1 --count 5 --to 2",
            ),
            (
                "--slot-action --cancel-range --beg=0 --end=9",
                "slots cancel 0-9",
            ),
            ("--slot-action --interval=5", "slots interval 5"),
            (
                "--slots-assign --beg=0 --end=9 --offline",
                "slots assign 0-9 --offline",
            ),
            (
                "--rebalance --by=keys --confirm",
                "slots rebalance --by keys --confirm",
            ),
            ("--create-proxy -x a:1", "proxy add a:1"),
            ("--online-proxy -x a:1", "proxy online a:1"),
            ("--remove-proxy --pid=2 --force", "proxy remove 2 --force"),
            ("--reinit-proxy --token=ab", "proxy resync ab"),
            ("--sentinel-add -x a:1", "sentinel add a:1"),
            (
                "--sentinel-del -x a:1 --force",
                "sentinel remove a:1 --force",
            ),
            (
                "--sentinel-resync --output=json",
                "sentinel resync --output json",
            ),
            ("--import --from=a:1 --dry-run", "import run a:1 --dry-run"),
            ("--verify --from=a:1", "import verify a:1"),
            ("--write-ack=sync", "write-ack sync"),
            ("--write-ack=1 --tls-http=on", "--tls-http on write-ack 1"),
        ] {
            assert_eq!(read(flags), read(sub_command));
        }
    }
}
