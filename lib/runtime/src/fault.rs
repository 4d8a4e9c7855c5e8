//! Fault points, at which a test kills the process, as `kill -9` does, or stops it.
//!
//! The module and its callers exist only in debug builds: a release build has neither the points
//! nor the variable. The points are active only in a process that was started with [`VARIABLE`],
//! which names a file. A test writes `POINT COUNT` to that file, such as `store.write.before 3`.
//! The third time that the process then reaches the point, it appends [`DUE`] to the file's name,
//! so that the fault occurs only once, and kills itself. With `stop` after the count it sends
//! itself SIGSTOP instead, and resumes on SIGCONT. Without the file nothing happens.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, Mutex, PoisonError};

use rustix::process::{Signal, getpid, kill_process};

/// The environment variable with the name of the file.
pub const VARIABLE: &str = "CODIS_FAULT_POINTS";
/// The suffix that the file gets when its fault has been triggered.
pub(crate) const DUE: &str = ".due";

/// The time within which a SIGSTOP that the process sends itself takes effect.
const STOP_TAKES_MAX: std::time::Duration = std::time::Duration::from_millis(50);

/// The contents of the file, and how often its point has been reached since they were written.
static PASSED: Mutex<(String, u32)> = Mutex::new((String::new(), 0));

/// Returns true if fault points are enabled in this process.
pub fn is_armed() -> bool {
    file().is_some()
}

/// The fault that a test requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Blow {
    Kill,
    Stop,
}

/// Kills or stops the process if a test has requested a fault at this point.
pub fn point(name: &str) {
    match file().and_then(|file| due_by(file, name)) {
        None => {}
        Some(Blow::Kill) => die(),
        Some(Blow::Stop) => sleep(),
    }
}

/// Counts a visit of the point, and returns true if a test has requested a fault for it.
pub fn is_due(name: &str) -> bool {
    file().is_some_and(|file| due_by(file, name).is_some())
}

fn file() -> Option<&'static Path> {
    static FILE: LazyLock<Option<PathBuf>> =
        LazyLock::new(|| std::env::var_os(VARIABLE).map(PathBuf::from));
    FILE.as_deref()
}

fn due_by(file: &Path, name: &str) -> Option<Blow> {
    let mut passed = PASSED.lock().unwrap_or_else(PoisonError::into_inner);
    let told = std::fs::read_to_string(file).unwrap_or_default();
    if passed.0 != told {
        *passed = (told.clone(), 0);
    }
    let words: Vec<&str> = told.split_whitespace().collect();
    let (point, count, blow) = match words[..] {
        [point, count] => (point, count, Blow::Kill),
        [point, count, "stop"] => (point, count, Blow::Stop),
        _ => return None,
    };
    if point != name {
        return None;
    }
    passed.1 += 1;
    let is_due = count.parse() == Ok(passed.1) && std::fs::rename(file, due(file)).is_ok();
    if is_due {
        // A test may request the same fault again.
        *passed = (String::new(), 0);
    }
    is_due.then_some(blow)
}

fn due(file: &Path) -> PathBuf {
    let mut name = OsString::from(file);
    name.push(DUE);
    PathBuf::from(name)
}

/// Kills the process without flushing or closing anything.
fn die() {
    let _ = kill_process(getpid(), Signal::KILL);
    loop {
        std::thread::park();
    }
}

/// Returns when the process is continued.
fn sleep() {
    let _ = kill_process(getpid(), Signal::STOP);
    // The signal may reach another thread first, so wait until it has taken effect.
    std::thread::sleep(STOP_TAKES_MAX);
}
