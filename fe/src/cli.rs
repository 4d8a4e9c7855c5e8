//! The command line of codis-fe.

use std::io::BufRead;
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use axum::http::HeaderName;
use clap::{ArgGroup, Parser};
use codis_runtime::config::Text;
use codis_runtime::daemon::{self, Base, Threads};
use codis_runtime::http::Guard;
use codis_runtime::secret::{self, Secret};
use codis_runtime::tls::{self, Role};

use crate::login::{Login, TrustedProxy};
use crate::{run, users};

const PASSWORD: Secret = Secret::of("CODIS_ADMIN_AUTH");
/// `--make-hash` stops reading here; a password is much shorter.
const INPUT_BYTES_MAX: usize = 4096;

/// Serves a web page with all clusters, and forwards its calls to their dashboards
#[derive(Parser, Clone, Debug, Default)]
#[command(
    name = "codis-fe",
    infer_long_args = true,
    disable_version_flag = true,
    mut_arg("tls_redis", tls::unused_flag),
    group(
        ArgGroup::new("products")
            .required(true)
            .args(codis_coordinator::flag_names())
            .args(["dashboard_list", "version", "make_hash"])
    )
)]
pub(crate) struct Options {
    /// Address to listen on, such as 0.0.0.0:18090
    #[arg(long, value_name = "ADDR", required_unless_present_any = ["version", "make_hash"])]
    pub listen: Option<String>,
    /// File with the list of clusters: the output of `codis-admin --dashboard-list`
    #[arg(short, long, value_name = "FILE")]
    pub dashboard_list: Option<PathBuf>,
    /// Where the products are, when no file lists them
    #[command(flatten)]
    pub store: codis_coordinator::Flags,
    /// Directory with a custom page (index.html) [default: the embedded page]
    // `--a` was unique before there was --admin-auth.
    #[arg(long, value_name = "PATH", alias = "a")]
    pub assets_dir: Option<PathBuf>,
    /// Password that browsers must send, with any user name; with --users, the password that
    /// codis-fe sends to dashboards. Visible in `ps`: prefer CODIS_ADMIN_AUTH in the environment,
    /// or CODIS_ADMIN_AUTH_FILE with the path of a file
    #[arg(long, value_name = "AUTH")]
    pub admin_auth: Option<String>,
    /// Additional host names that browsers may use in the address, separated by commas
    #[arg(long, value_name = "NAMES")]
    pub admin_hosts: Option<String>,
    /// File with the users who may log in, one NAME:HASH:ROLE per line; ROLE is viewer or operator
    #[arg(long, value_name = "FILE")]
    pub users: Option<PathBuf>,
    /// Header in which a reverse proxy names the user; a user not in --users is a viewer
    #[arg(long, value_name = "NAME", requires_all = ["users", "trusted_proxies"])]
    pub user_header: Option<HeaderName>,
    /// IP addresses of that reverse proxy, separated by commas
    #[arg(
        long,
        value_name = "IPS",
        value_delimiter = ',',
        alias = "t",
        requires = "user_header"
    )]
    pub trusted_proxies: Vec<IpAddr>,
    /// Read a password from standard input, and print its HASH for --users
    #[arg(long)]
    pub make_hash: bool,
    /// Worker threads, at most 1024 [default: 0, one for each CPU]
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub ncpu: Option<i64>,
    /// TLS
    #[command(flatten)]
    pub tls: tls::Flags,
    /// What every daemon has
    #[command(flatten)]
    pub base: Base,
}

/// Serves a web page with all clusters, and forwards its calls to their dashboards
#[derive(Parser, Debug)]
#[command(
    name = "codis-fe",
    mut_arg("listen", |it| it.required_unless_present("check_users")),
    mut_group("products", |it| it.arg("check_users"))
)]
struct CommandLine {
    #[command(flatten)]
    options: Options,
    /// Check a file for --users, and exit: with 1 if it is invalid or has no user
    #[arg(long, value_name = "FILE", help_heading = None)]
    check_users: Option<PathBuf>,
}

/// Runs codis-fe. Exits with 0 after a clean shutdown and 1 on any error, like Codis 3.2.
pub fn main() -> ExitCode {
    let version = |line: &CommandLine| line.options.base.version;
    daemon::main_of(version, |line| match &line.check_users {
        Some(file) => users::check(file),
        None => start(&line.options),
    })
}

impl Options {
    /// Returns the guard that decides which callers are served.
    ///
    /// # Errors
    /// The password cannot be read.
    pub(crate) fn guard(&self) -> anyhow::Result<Guard> {
        let hosts = self.admin_hosts.as_deref().unwrap_or_default();
        Ok(match self.users {
            Some(_) => Guard::new("", hosts).before_login(),
            None => Guard::new(&PASSWORD.read_for_port(self.admin_auth.as_deref())?, hosts),
        })
    }

    /// Returns the login, if `--users` is given.
    ///
    /// # Errors
    /// The users or the password cannot be read.
    pub(crate) fn login(&self) -> anyhow::Result<Option<Login>> {
        let proxy = self.user_header.clone().map(|header| TrustedProxy {
            header,
            addrs: self.trusted_proxies.clone(),
        });
        let login = |file| Login::new(file, proxy, &self.password()?);
        self.users.clone().map(login).transpose()
    }

    fn password(&self) -> anyhow::Result<String> {
        let password = PASSWORD.read(self.admin_auth.as_deref())?;
        Ok(password.unwrap_or_default())
    }
}

/// Returns the first line that is not blank. A terminal or pipe may stay open after it.
fn read_password(mut input: impl BufRead) -> anyhow::Result<String> {
    let mut bytes = Vec::new();
    let text = loop {
        let chunk = input.fill_buf()?;
        let count = chunk.len();
        bytes.extend_from_slice(chunk);
        input.consume(count);
        let text = Text::decode(&bytes);
        let has_line = text.clone().lossy().trim_start().contains('\n');
        if has_line || count == 0 || bytes.len() > INPUT_BYTES_MAX {
            break text.strict()?;
        }
    };
    let lines = secret::without_blank_lines(&text);
    let first = lines.split(['\n', '\r']).next().unwrap_or_default();
    if first.len() < lines.len() {
        eprintln!("warning: standard input has several lines: the first one is the password");
    }
    secret::warn_if_odd("standard input", first);
    Ok(first.to_owned())
}

fn start(options: &Options) -> anyhow::Result<()> {
    if options.make_hash {
        let password = read_password(std::io::stdin().lock()).context("standard input")?;
        println!("{}", users::hash(&password)?);
        return Ok(());
    }
    // Checks what clap does not: it waives a required option that conflicts with a given one.
    options.store.named()?;
    let log = options.base.start_log()?;
    options.tls.options()?.install(Role::Server)?;
    let run = run::run(options.clone(), log.clone());
    options.base.run(Threads::Many(options.ncpu), &log, run)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_read_as_editors_save_it() {
        let utf16 = "\u{feff}pä ß\r\n".encode_utf16().flat_map(u16::to_le_bytes);
        let texts = ["pä ß", "\u{feff}pä ß\r\n", "\n\npä ß\n\n", "pä ß\r"];
        let texts = texts.map(|text| text.as_bytes().to_vec());
        for bytes in texts.into_iter().chain([utf16.collect()]) {
            assert_eq!(read_password(&bytes[..]).unwrap(), "pä ß", "{bytes:?}");
        }
        let error = read_password(&b"p\xe4\n"[..]).unwrap_err().to_string();
        assert!(error.contains("save the file as UTF-8"), "{error}");
    }
}
