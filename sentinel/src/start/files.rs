//! Reads the operator's file and the state at startup.

use std::path::Path;

use codis_runtime::config::Text;

use super::Error;
use crate::args::Arguments;
use crate::conf::load::Loader;
use crate::conf::rewrite::Line;
use crate::conf::{Config, Configured, layers};
use crate::state::Store;
use crate::state::lock::Refused;
use crate::state::seal::{self, Stored};

pub(super) struct Loaded {
    pub(super) config: Config,
    pub(super) default_script: Option<String>,
    /// The copy of the operator's settings that a separate state file must keep.
    pub(super) said: Vec<Line>,
    pub(super) store: Store,
}

/// Reads the configuration, and locks the file or directory that holds the state.
pub(super) fn load(arguments: &Arguments) -> Result<Loaded, Error> {
    let in_use = |path: &Path| {
        let path = path.to_owned();
        |error: Refused| Error::InUse { path, error }
    };
    match (&arguments.state_dir, &arguments.file) {
        (Some(dir), _) => {
            let operator = operator(arguments).configure()?;
            let store = Store::in_dir(dir).map_err(in_use(dir))?;
            with_state(operator, store)
        }
        (None, Some(path)) => {
            let Configured {
                mut config,
                default_script,
            } = operator(arguments).configure()?;
            let store = Store::of_operator(path).map_err(in_use(path))?;
            if let Some(what) = forgotten(&config, path) {
                config.rejoining = true;
                config.warnings.push(format!("{what}: {ABSTAINS}"));
            }
            let said = Vec::new();
            Ok(Loaded {
                config,
                default_script,
                said,
                store,
            })
        }
        (None, None) => Err(Error::Usage(
            "a sentinel needs a config file to keep its state in, or --state-dir; try --help"
                .into(),
        )),
    }
}

/// The end of the warning that votes may have been lost.
const ABSTAINS: &str = "it does not vote until enough other sentinels have answered";

/// Reads the operator's file, standard input and the options.
pub(super) fn operator(arguments: &Arguments) -> Loader {
    let mut loader = Loader::default();
    if let Some(file) = &arguments.file {
        loader.file(file);
    }
    if arguments.stdin {
        loader.stdin();
    }
    loader.words(&arguments.lines);
    loader
}

fn with_state(configured: Configured, store: Store) -> Result<Loaded, Error> {
    let Configured {
        config: operator,
        default_script,
    } = configured;
    let mut loader = Loader::over(&operator);
    let origin = store.path.display().to_string();
    let loss = match seal::read(&store.path)? {
        Stored::Whole(text) => {
            loader.lines(&origin, &text);
            None
        }
        Stored::Previous(text, why) => {
            loader.lines(
                &seal::previous_path(&store.path).display().to_string(),
                &text,
            );
            Some(format!("Using the previous version of {origin}, as {why}"))
        }
        Stored::Nothing => Some(format!("There is no state yet in {origin}")),
    };
    let state = loader.finish()?;
    let said = layers::said(&operator);
    let mut config = layers::resolve(operator, state).map_err(Error::Usage)?;
    if let Some(loss) = loss {
        config.rejoining = true;
        config.warnings.push(format!("{loss}: {ABSTAINS}"));
    }
    Ok(Loaded {
        config,
        default_script,
        said,
        store,
    })
}

/// Returns why a rewritten config file must be incomplete: it has an id, so the sentinel may have
/// voted, but it lacks something that every rewrite writes.
fn forgotten(config: &Config, path: &Path) -> Option<String> {
    config.myid.as_ref()?;
    let what = config.missing_epochs().or_else(|| {
        let text = Text::decode(&std::fs::read(path).ok()?).lossy();
        (!text.ends_with('\n')).then(|| "its last line is incomplete".to_owned())
    })?;
    Some(format!(
        "{} was truncated or edited ({what})",
        path.display()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use codis_core::epoch::Epoch;

    const FILE: &str = "\
port 26379
sentinel myid 0123456789012345678901234567890123456789
sentinel monitor m 127.0.0.1 6379 2
sentinel config-epoch m 12
sentinel leader-epoch m 17
sentinel known-replica m 127.0.0.1 6380
sentinel monitor n 127.0.0.1 6379 2
sentinel config-epoch n 2
sentinel leader-epoch n 15
sentinel current-epoch 17
";

    /// Wherever a rewritten file is truncated, the sentinel refuses to start, keeps its votes, or
    /// detects that it may have lost some.
    #[test]
    fn a_file_that_was_cut_off_is_noticed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("s.conf");
        let (mut refused, mut rejoining) = (0, 0);
        for end in FILE.find("myid").unwrap()..=FILE.len() {
            std::fs::write(&path, &FILE[..end]).unwrap();
            let arguments = Arguments {
                file: Some(path.clone()),
                ..Arguments::default()
            };
            let Ok(Loaded { config, .. }) = load(&arguments) else {
                refused += 1;
                continue;
            };
            rejoining += usize::from(config.rejoining);
            let epoch = |name: &str| config.masters.get(name).map(|it| it.leader_epoch);
            let knows = (epoch("m"), epoch("n")) == (Some(Epoch(17)), Some(Epoch(15)));
            assert!(knows || config.rejoining || config.myid.is_none(), "{end}");
        }
        assert!(refused > 50 && rejoining > 20, "{refused} {rejoining}");
    }
}
