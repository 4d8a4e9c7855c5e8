//! The command line, in the syntax of redis-server: a config file, then settings as options.

use std::path::PathBuf;

use codis_core::lex::quote;

/// What the command line asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Invocation {
    /// Print the version.
    Version,
    /// Print the help.
    Help,
    /// Start a server.
    Start(Arguments),
    /// Have a running master replaced.
    HandOver(Arguments),
    /// Check that a running server is a master, or in sync.
    Ready(Arguments),
}

/// How to start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Arguments {
    /// The operator's file.
    pub file: PathBuf,
    /// Where the `redis.conf` of this start is written.
    pub state_dir: Option<PathBuf>,
    /// Settings from the command line, one per line.
    pub lines: String,
}

/// The text of `--help`.
pub(crate) const HELP: &str = "\
Starts a stock Redis or Valkey server in the role that the sentinels assign to it

Usage: codis-server-start FILE [options]
       codis-server-start --hand-over|--ready FILE [options]

With the arguments of its start, for a server that is running:
  --hand-over       before a stop: if it is a master, promote a replica, and wait until that
                    has its data on disk; always exits with 0
  --ready           exit with 0 if it is a master, or a replica in sync, with its data on disk

Arguments:
  FILE              settings of the server, in the form of redis.conf; never written

Options:
  --state-dir DIR   directory of the data, and of the redis.conf that the server rewrites
                    (default: $STATE_DIRECTORY of systemd, else `dir` of FILE)
  --NAME VALUE...   a setting of the server, applied after FILE, e.g. --maxmemory 1gb
  -v, --version     print the version
  -h, --help        print this help

Environment:
  CODIS_SENTINELS           comma-separated addresses of all sentinels; if unset, the server
                            starts immediately in its last role
  CODIS_SENTINEL_AUTH       password of the sentinels
  CODIS_SENTINEL_AUTH_FILE  or the file that holds it
  CODIS_SENTINEL_AUTH_USER  ACL user at the sentinels (default: the default user)
  CODIS_SENTINEL_WAIT       seconds to wait for a majority, 0 to 3600 (default: 30)
  CODIS_STOP_WAIT           seconds without progress after which a stop is forced (default: 60)
  CODIS_SERVER_MEMORY       memory that data and buffers must fit into, such as 2gb
  CODIS_SERVER_PROGRAM      the server (default: redis-server or valkey-server in PATH)
  CODIS_TLS_REDIS           TLS to sentinels and other servers: off, mixed or on
                            (default: mixed with `tls-replication yes`, else off)
  CODIS_TLS_CA_FILE         trusted CAs (default: tls-ca-cert-file of the server)
  CODIS_TLS_CERT_FILE       client certificate (default: that of the server)
  CODIS_TLS_KEY_FILE        its key; CODIS_TLS_KEY_FILE_PASS has the password of an encrypted one
  CODIS_TLS_VERIFY_NAME     false: certificates need not name their host
";

/// Parses the arguments after the program's name. An error is a message for the user.
///
/// # Errors
/// No file is named, or a word is neither an option nor a value.
pub(crate) fn parse(words: &[String]) -> Result<Invocation, String> {
    let (first, mut rest) = match words {
        [first, rest @ ..] => (first.as_str(), rest),
        [] => return Err("no settings file; try --help".to_owned()),
    };
    match first {
        "-v" | "--version" => return Ok(Invocation::Version),
        "-h" | "--help" => return Ok(Invocation::Help),
        "--hand-over" | "--ready" => {
            return Ok(match parse(rest)? {
                Invocation::Start(it) if first == "--ready" => Invocation::Ready(it),
                Invocation::Start(it) => Invocation::HandOver(it),
                other => other,
            });
        }
        _ if first.starts_with('-') => {
            let first = without_value(first);
            return Err(format!(
                "`{first}`: the settings file comes first; try --help"
            ));
        }
        _ => {}
    }
    let mut arguments = Arguments {
        file: absolute(first)?,
        ..Arguments::default()
    };
    while let [word, tail @ ..] = rest {
        let name = word.strip_prefix("--").filter(|name| !name.is_empty());
        let Some(name) = name else {
            let word = without_value(word);
            return Err(format!("`{word}`: expected `--name value`; try --help"));
        };
        // As in Redis, the first word after a name is its value, even if it looks like an option.
        // One word may also hold a whole line.
        let is_line = name.contains(' ');
        let sure = usize::from(!is_line && !tail.is_empty());
        let others = tail.iter().skip(sure);
        let count = sure + others.take_while(|word| !word.starts_with("--")).count();
        let (values, tail) = tail.split_at(count);
        match (name, values) {
            ("state-dir", [dir]) => arguments.state_dir = Some(absolute(dir)?),
            ("state-dir", _) => return Err("--state-dir needs one directory".to_owned()),
            ("sentinel", _) => return Err("--sentinel: run codis-sentinel instead".to_owned()),
            (name, []) if !is_line => {
                return Err(format!(
                    "--{} needs a value, after a space",
                    without_value(name)
                ));
            }
            (name, values) => {
                let values: Vec<String> = values.iter().map(|value| quote(value)).collect();
                let line = format!("{name} {}", values.join(" "));
                arguments.lines += line.trim_end();
                arguments.lines.push('\n');
            }
        }
        rest = tail;
    }
    Ok(Invocation::Start(arguments))
}

/// The value in `--name=value` may be a password.
fn without_value(word: &str) -> &str {
    word.split(['=', ' ']).next().unwrap_or_default()
}

fn absolute(path: &str) -> Result<PathBuf, String> {
    std::path::absolute(path).map_err(|error| format!("`{path}`: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(line: &str) -> Result<Invocation, String> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        parse(&words)
    }

    #[test]
    fn settings_become_lines() {
        let line = "/s.conf --port 6380 --bind 10.0.0.1 -::1 --state-dir /var/s --save  --hz 10";
        let expected = Arguments {
            file: "/s.conf".into(),
            state_dir: Some("/var/s".into()),
            lines: "port 6380\nbind 10.0.0.1 -::1\nsave \"\"\nhz 10\n".to_owned(),
        };
        assert_eq!(of(line), Ok(Invocation::Start(expected)));
        assert_eq!(of("--version"), Ok(Invocation::Version));
        let words = ["/s.conf", "--port 1", "--hz", "5"].map(str::to_owned);
        let Ok(Invocation::Start(arguments)) = parse(&words) else {
            panic!("{words:?}");
        };
        assert_eq!(arguments.lines, "port 1\nhz 5\n");
    }

    #[test]
    fn other_words_are_refused() {
        for bad in [
            "--port 1 /s.conf",
            "/s.conf stray",
            "/s.conf -",
            "/s.conf --hz",
        ] {
            assert!(of(bad).is_err(), "{bad}");
        }
        assert!(parse(&[]).is_err());
        assert!(of("/s.conf --state-dir").is_err());
    }
}
