//! From the command line to the running server.

mod files;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::env;
use std::fs::File;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Component, Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use codis_core::addr::Addr;
use codis_core::fsync;
use codis_core::identity::REPLICA_PREFIX;
use codis_core::topology::{CAN_PARK, PARKED_MASTER};
use codis_runtime::peer::Login;
use codis_runtime::secret::Secret;
use codis_runtime::{build, host, signals, telemetry, tls};
use rustix::fs::Mode;
use rustix::process::umask;
use tokio::runtime::Builder;

use self::files::{evidence, keep_files, last_run, repair, replace_damaged, rewritten, sync};
use crate::args::{Arguments, HELP, Invocation, parse};
use crate::ask::{Previous, Question, Settlement, Starting, settle};
use crate::data::DataFiles;
use crate::decide::Role;
use crate::identity::{Identity, binding_lines};
use crate::local::Local;
use crate::locate::Disk;
use crate::operator::{Operator, WILDCARDS};
use crate::running::Running;
use crate::seal::SealFile;
use crate::state::{State, parking_lines};
use crate::tls::Directives;
use crate::{companion, followers, owner, product, stopper};

pub(crate) const SENTINELS: &str = "CODIS_SENTINELS";
const SENTINEL_AUTH: &str = "CODIS_SENTINEL_AUTH";
const SENTINEL_AUTH_USER: &str = "CODIS_SENTINEL_AUTH_USER";
const SENTINEL_WAIT: &str = "CODIS_SENTINEL_WAIT";
const STOP_WAIT: &str = "CODIS_STOP_WAIT";
const TLS_REDIS: &str = "CODIS_TLS_REDIS";
const TLS_KEY_PASS: &str = "CODIS_TLS_KEY_FILE_PASS";
const PROGRAM: &str = "CODIS_SERVER_PROGRAM";
/// Set by systemd for a unit with a `StateDirectory`, and for one that notifies.
const STATE_DIRECTORY: &str = "STATE_DIRECTORY";
const NOTIFY_SOCKET: &str = "NOTIFY_SOCKET";

/// The file in the state directory that allows one start as master without data.
const START_EMPTY: &str = "start-empty";

const WAIT_DEFAULT: Duration = Duration::from_secs(30);
const STOP_WAIT_DEFAULT: Duration = Duration::from_secs(60);
const WAIT_SECONDS_MAX: u64 = 3600;

/// Runs the command line. Returns only if no server was started.
pub fn main() -> ExitCode {
    signals::exit_as_init();
    let words: Vec<String> = env::args_os()
        .skip(1)
        .map(|word| word.to_string_lossy().into_owned())
        .collect();
    if let [flag, server, dir] = words.as_slice()
        && flag == companion::FLAG
    {
        return fail(companion::run(server, Path::new(dir)));
    }
    let printed = match parse(&words) {
        Ok(Invocation::Version) => build::text() + "\n",
        Ok(Invocation::Help) => HELP.to_owned(),
        Ok(Invocation::Start(arguments)) => return fail(start(&arguments)),
        Ok(Invocation::HandOver(arguments)) => match of_running(&arguments, Running::hand_over) {
            Ok(result) => format!("{result}\n"),
            Err(error) => format!("the server stops without a hand-over: {error:#}\n"),
        },
        Ok(Invocation::Ready(arguments)) => match of_running(&arguments, Running::check_ready) {
            Ok(()) => "ready\n".to_owned(),
            Err(error) => return fail(Err(error.context("not ready"))),
        },
        Err(error) => return fail(Err(anyhow!(error))),
    };
    match std::io::stdout().write_all(printed.as_bytes()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

fn fail(Err(error): anyhow::Result<Infallible>) -> ExitCode {
    eprintln!("codis-server-start: {error:#}");
    ExitCode::FAILURE
}

/// Runs `ask` for the server that was started with these arguments. It changes no file.
fn of_running<T>(
    arguments: &Arguments,
    ask: impl AsyncFnOnce(&Running) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let operator = Operator::read(&arguments.file, &arguments.lines)?;
    let dir = state_dir(arguments.state_dir.as_deref(), &operator)?;
    let state = State::open(&dir)?;
    let running = Running {
        endpoint: operator.endpoint()?,
        id: Identity::find(&dir)?.map(|it| it.id),
        is_open_master: state.before(&operator)?.role == Role::Master && !state.is_parked(),
        question: question()?,
        local: Local::new(&dir, &operator, &operator)?,
        login: state.login(&operator),
    };
    install_tls(&Directives::new(&operator, &dir))?;
    block_on(ask(&running))
}

pub(crate) fn block_on<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("start the async runtime")?;
    let outcome = runtime.block_on(work);
    // Do not wait for a pending name lookup.
    runtime.shutdown_background();
    outcome
}

/// Decides the role, writes the `redis.conf`, and executes the server.
fn start(arguments: &Arguments) -> anyhow::Result<Infallible> {
    let log = telemetry::init(telemetry::Options::default())?;
    let operator = Operator::read(&arguments.file, &arguments.lines)?;
    let (server, program, question) = (operator.endpoint()?, program()?, question()?);
    stop_wait()?;
    let budget = crate::memory::budget()?;
    let dir = state_dir(arguments.state_dir.as_deref(), &operator)?;
    crate::default_user::check_not_open(&operator, &dir)?;
    crate::encodings::check(&operator, &dir)?;
    let (state, lock) = open_state(&dir, &operator)?;
    let data_lock = owner::lock_data(&operator, &dir, state.is_appending(&operator))?;
    let permit = dir.join(START_EMPTY);
    let mut files = DataFiles::of_form(&operator, &dir, state.is_appending(&operator))?;
    warn_of_settings(&state, &operator, &dir);
    crate::reserve::release_if_needed(operator.data_dir(&dir), &files);
    let last = last_run(&state, &files);
    let is_outdated = repair(arguments, &operator, &dir, &files)?;
    sync(&files)?;
    let before = state.before(&operator)?;
    let (identity, login) = (Identity::open(&dir)?, state.login(&operator));
    let disk = disk(&identity, &state, files.has_data() && before.is_saved);
    let settled = match question {
        Some(question) => {
            let starting = Starting {
                endpoint: &server,
                before: &before,
                has_data: files.has_data() && !is_outdated,
                permit: &permit,
                login: &login,
                tls: &install_tls(&Directives::new(&operator, &dir))?,
            };
            block_on(async {
                let previous = Previous {
                    has_moved: identity.has_moved(),
                    data_age: files.age(),
                    seals: &SealFile::new(&dir).read(&files),
                    parks: state.parks(),
                };
                let settled = settle(&question, &starting, &disk, previous).await;
                followers::announce_full_disk(operator.data_dir(&dir), &starting).await;
                // After the role is decided: a snapshot may be old, so a replica with data must be
                // preferred to it.
                files.adopt_snapshot(&operator)?;
                keep_files(&files, &starting, &settled, &dir).await?;
                Ok(settled)
            })?
        }
        None => {
            let role = &before.role;
            tracing::info!("starts as {role}, its last role: {SENTINELS} is not set");
            files.adopt_snapshot(&operator)?;
            Settlement::unasked(before.clone(), disk)
        }
    };
    if identity.has_failed_early(last) && files.are_damaged(&program) {
        block_on(replace_damaged(&mut files, &settled.role, &login))?;
    }
    check_start(&operator, &files, &settled.role, &permit)?;
    let is_synced = identity.note_synced(last, is_outdated);
    let is_deposed = before.role == Role::Master && settled.role != Role::Master;
    let mut evidence = evidence((&dir, &identity), &files, is_outdated || is_deposed);
    evidence.extend(flags(&operator, is_synced, &settled).chain(rewritten(&files)));
    let file = identity.record(&state.file(), settled.replaces, last, &evidence)?;
    let memory = crate::memory::measure(std::process::id(), budget).map(|it| it.0);
    let product = product::lines(&state, &operator, &program, memory, settled.is_parked);
    state.write(&(settings(&state, &operator, &dir, &settled) + &product))?;
    log.flush();
    start_companion(&operator, &identity, &dir, (lock, data_lock))?;
    execute(&program, &file)
}

/// Returns the names of the directories that show how this run starts.
fn flags(
    operator: &Operator,
    is_synced: bool,
    settled: &Settlement,
) -> impl Iterator<Item = String> {
    let flags = [
        (CAN_PARK, true),
        (PARKED_MASTER, settled.is_parked),
        (fsync::SUPPLIED, product::supplies_fsync(operator)),
        (fsync::SYNCED, is_synced),
    ];
    let set = flags.into_iter().filter(|it| it.1);
    let epoch = settled
        .replica_at
        .map(|it| format!("{REPLICA_PREFIX}{}", it.0));
    set.map(|it| it.0.to_owned()).chain(epoch)
}

fn disk(identity: &Identity, state: &State, has_own_data: bool) -> Disk {
    Disk {
        id: identity.id,
        binding: state.binding(),
        is_blank: !has_own_data,
        hostname: host::hostname(),
    }
}

/// Starts the companion, and sets what it and the server inherit.
fn start_companion(
    operator: &Operator,
    identity: &Identity,
    dir: &Path,
    locks: (File, Option<File>),
) -> anyhow::Result<()> {
    // The server would rewrite the file as world-readable, and it may contain passwords.
    umask(umask(Mode::empty()) | Mode::RWXO);
    stopper::defer_signal(operator)?;
    // Otherwise no process would record the stop.
    identity.set_running(stopper::is_deferred());
    companion::spawn(operator, dir, locks)
}

fn warn_of_settings(state: &State, operator: &Operator, dir: &Path) {
    if state.drops_tls_port(operator) {
        let file = operator.file.display();
        tracing::warn!("the server last ran with TLS, and starts without: {file} has no tls-port");
    }
    if state.is_appending(operator) {
        crate::default_user::warn_if_restricted(operator, dir);
    }
}

/// Returns the text of the `redis.conf` for this start.
fn settings(state: &State, operator: &Operator, dir: &Path, settled: &Settlement) -> String {
    let is_notified = env::var_os(NOTIFY_SOCKET).is_some();
    let mut text = state.render(
        operator,
        &settled.role,
        settled.group.as_deref(),
        is_notified,
    );
    if settled.is_parked {
        text += &parking_lines();
    }
    // The group's user at the other servers may not have a new password yet. The dashboard binds
    // this server again when it has.
    let has_new_password = state.has_new_password(operator);
    if let Some(binding) = settled.binding.as_ref().filter(|_| !has_new_password) {
        text += &binding_lines(binding, operator, dir, &state.login(operator).password);
    }
    text
}

/// Runs the checks that depend on the role, and uses up the permit to start empty.
fn check_start(
    operator: &Operator,
    files: &DataFiles,
    role: &Role,
    permit: &Path,
) -> anyhow::Result<()> {
    operator.check_copy(role)?;
    if *role == Role::Master {
        files.check_no_newer_log(operator)?;
        if files.are_outdated(operator) {
            files.accept().context("mark the data files as current")?;
        }
    }
    if permit.exists() {
        std::fs::remove_file(permit).with_context(|| format!("remove {}", permit.display()))?;
    }
    Ok(())
}

/// Replaces this process with the server, which must not inherit the secrets of the start.
fn execute(program: &Path, file: &Path) -> anyhow::Result<Infallible> {
    let mut command = Command::new(program);
    command.env_remove(SENTINEL_AUTH).env_remove(TLS_KEY_PASS);
    if env::var_os(NOTIFY_SOCKET).is_some() && !can_notify(program) {
        // systemd would wait forever.
        sd_notify::notify(&[sd_notify::NotifyState::Ready]).context("notify systemd")?;
    }
    let error = command.arg(file).exec();
    Err(anyhow!("run {}: {error}", program.display()))
}

/// Returns true if the program is linked with libsystemd, and so reports when it is ready.
fn can_notify(program: &Path) -> bool {
    let bytes = std::fs::read(program).unwrap_or_default();
    // The name of the function is also in the message of a build without it.
    bytes.windows(13).any(|it| it == b"libsystemd.so")
}

/// Sets the TLS policy of this process, and returns the TLS settings of the server's port.
fn install_tls(directives: &Directives<'_>) -> anyhow::Result<tls::Settings> {
    let options = tls_options(directives)?;
    options.install(tls::Role::Client).context(
        "set up TLS to the sentinels by the CODIS_TLS_* variables and the server's tls-* settings",
    )?;
    Ok(directives.port(&options))
}

/// Returns the TLS options of the variables, completed by the server's settings.
pub(crate) fn tls_options(directives: &Directives<'_>) -> anyhow::Result<tls::Options> {
    let has_mode = variable(TLS_REDIS)?.is_some();
    Ok(directives.complete(tls::Flags::default().options()?, has_mode))
}

/// Locks and opens the state directory, if it is this server's and can hold its settings.
fn open_state(dir: &Path, operator: &Operator) -> anyhow::Result<(State, File)> {
    ensure!(
        !std::path::absolute(dir)?
            .to_string_lossy()
            .contains(WILDCARDS),
        "the server would treat the path {} as a pattern, and ignore its settings: name a \
         directory without `*`, `?` and `[` with --state-dir",
        dir.display()
    );
    let lock = owner::lock(dir)?;
    let state = State::open(dir)?;
    let is_generated = state.file().canonicalize().ok() == operator.file.canonicalize().ok();
    ensure!(
        !is_generated,
        "{} is written at each start: name your own settings file instead",
        operator.file.display()
    );
    owner::check(&state, operator)?;
    Ok((state, lock))
}

/// Reads an environment variable; an empty one counts as not set.
pub(crate) fn variable(name: &str) -> anyhow::Result<Option<String>> {
    match env::var(name) {
        Ok(value) if value.trim().is_empty() => Ok(None),
        Ok(value) => Ok(Some(value.trim().to_owned())),
        Err(env::VarError::NotPresent) => Ok(None),
        Err(env::VarError::NotUnicode(_)) => {
            bail!("the variable {name} is not UTF-8: set it again")
        }
    }
}

/// Reads a variable with at least `min` seconds.
fn seconds(name: &str, min: u64) -> anyhow::Result<Option<Duration>> {
    let parse = |text: String| {
        let seconds = text.parse().ok();
        let seconds = seconds.filter(|it| (min..=WAIT_SECONDS_MAX).contains(it));
        seconds
            .map(Duration::from_secs)
            .ok_or_else(|| anyhow!("{name}={text}: expected seconds, {min} to {WAIT_SECONDS_MAX}"))
    };
    variable(name)?.map(parse).transpose()
}

/// Returns for how long a server that must stop may make no progress.
pub(crate) fn stop_wait() -> anyhow::Result<Duration> {
    Ok(seconds(STOP_WAIT, 1)?.unwrap_or(STOP_WAIT_DEFAULT))
}

/// Returns the sentinels to query; `None` if there are none.
fn question() -> anyhow::Result<Option<Question>> {
    let wait = seconds(SENTINEL_WAIT, 0)?.unwrap_or(WAIT_DEFAULT);
    let Some(listed) = variable(SENTINELS)? else {
        return Ok(None);
    };
    codis_runtime::secret::check_address(SENTINELS, &listed)?;
    // A sentinel that is listed twice counts once.
    let mut sentinels = BTreeSet::new();
    for sentinel in listed
        .split(',')
        .map(str::trim)
        .filter(|one| !one.is_empty())
    {
        let addr: Addr = sentinel.parse().context(SENTINELS)?;
        sentinels.insert(addr.to_string());
    }
    if sentinels.is_empty() {
        bail!("{SENTINELS}={listed}: expected comma-separated addresses, such as 10.0.10.23:26379");
    }
    let login = Login {
        user: variable(SENTINEL_AUTH_USER)?.unwrap_or_default(),
        password: Secret::of(SENTINEL_AUTH).read(None)?.unwrap_or_default(),
    };
    Ok(Some(Question {
        sentinels: sentinels.into_iter().collect(),
        login,
        wait,
    }))
}

/// The server's program.
fn program() -> anyhow::Result<PathBuf> {
    if let Some(program) = variable(PROGRAM)? {
        return Ok(program.into());
    }
    let path = env::var_os("PATH").unwrap_or_default();
    let dirs: Vec<PathBuf> = env::split_paths(&path).collect();
    let names = ["redis-server", "valkey-server"].into_iter();
    let mut files = names.flat_map(|name| dirs.iter().map(move |dir| dir.join(name)));
    files.find(|file| file.is_file()).ok_or_else(|| {
        anyhow!(
            "no redis-server or valkey-server in PATH: install one, or set {PROGRAM} to its path"
        )
    })
}

/// Returns the state directory: the requested one, else that of systemd, else the data directory.
fn state_dir(wanted: Option<&Path>, operator: &Operator) -> anyhow::Result<PathBuf> {
    let of_systemd = || {
        // Several directories are separated by colons.
        let dirs = env::var_os(STATE_DIRECTORY)?;
        let first = env::split_paths(&dirs).next()?;
        first.is_absolute().then_some(first)
    };
    let dir = operator.dir();
    let Some(state) = wanted.map(Path::to_owned).or_else(of_systemd) else {
        let here = env::current_dir().context("read the working directory")?;
        return Ok(dir.map_or_else(|| here.clone(), |(dir, _)| here.join(dir)));
    };
    if let Some((dir, place)) = dir
        && dir.is_relative()
        && !dir.components().all(|part| part == Component::CurDir)
    {
        bail!(
            "{place}: dir {}: expected an absolute path. Without this line the data is in {}",
            dir.display(),
            state.display()
        );
    }
    Ok(state)
}
