//! Reads `proxy_acl_file`: at the start, when its content changes, and for `ACL LOAD`.

use std::fs::{self, File};
use std::io::{self, Read};
use std::sync::{Arc, Weak};
use std::time::Duration;

use codis_acl::proxy::{self, FILE_BYTES_MAX};
use codis_acl::{DEFAULT, Digest};

use super::default_passwords;
use crate::data::shared::Shared;
use crate::settings::Settings;

const POLL_PERIOD: Duration = Duration::from_secs(1);

/// Why the file cannot be used. The text has no password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Error(String);

/// The digest of the file's content, or why it cannot be read.
type Fingerprint = Result<Digest, Error>;

/// What earlier reads have found.
#[derive(Debug, Default)]
pub(super) struct Seen {
    /// At the last attempt to load the file.
    loaded: Option<Fingerprint>,
    /// At the last read.
    latest: Option<Fingerprint>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trigger {
    Order,
    Poll,
}

/// Checks the file, if there is one, and returns true if clients need no login.
pub(crate) fn is_open(settings: &Settings) -> Result<bool, Error> {
    if !settings.has_users() {
        return Ok(settings.session_auth.is_empty());
    }
    Ok(parse(settings, &read(&settings.proxy_acl_file)?)?
        .0
        .is_open())
}

/// Loads the file now. After an error the earlier rules stay in force.
pub(crate) async fn load(shared: Arc<Shared>) -> Result<(), Error> {
    run(shared, Trigger::Order).await
}

/// Loads the file whenever it has changed, for as long as the proxy exists.
pub(crate) async fn watch(shared: Weak<Shared>) {
    loop {
        tokio::time::sleep(POLL_PERIOD).await;
        let Some(shared) = shared.upgrade() else {
            return;
        };
        // An error is logged and counted where it occurs.
        let _ = run(shared, Trigger::Poll).await;
    }
}

async fn run(shared: Arc<Shared>, trigger: Trigger) -> Result<(), Error> {
    let mut seen = shared.users.file.clone().lock_owned().await;
    let done = tokio::task::spawn_blocking(move || reload(&shared, &mut seen, trigger)).await;
    done.unwrap_or_else(|error| Err(Error(error.to_string())))
}

fn reload(shared: &Shared, seen: &mut Seen, trigger: Trigger) -> Result<(), Error> {
    let settings = &shared.settings;
    let content = read(&settings.proxy_acl_file);
    let fingerprint = content.as_deref().map(Digest::of).map_err(Error::clone);
    let is_new = seen.loaded.as_ref() != Some(&fingerprint);
    if !seen.is_due(fingerprint, trigger) {
        return Ok(());
    }
    let parsed = content.and_then(|bytes| parse(settings, &bytes));
    let error = parsed.as_ref().err().map(|it| Arc::new(it.to_string()));
    shared.users.error.store(error);
    let (users, digest) = parsed.inspect_err(|error| {
        if is_new && shared.users.version() > 0 {
            tracing::error!(%error, "cannot load proxy_acl_file: the earlier rules stay in force");
        }
    })?;
    if is_new {
        announce(&users, settings);
    }
    shared.users.replace(users, settings);
    shared.users.digest.store(Some(Arc::new(digest)));
    shared.wake_workers();
    Ok(())
}

impl Seen {
    /// Records a read, and returns true if its content is to be loaded. A poll waits until a new
    /// content has been read twice, because the file may be half written.
    fn is_due(&mut self, now: Fingerprint, trigger: Trigger) -> bool {
        let now = Some(now);
        let is_due = trigger == Trigger::Order || (now == self.latest && now != self.loaded);
        if is_due {
            self.loaded.clone_from(&now);
        }
        self.latest = now;
        is_due
    }
}

fn read(path: &str) -> Result<Vec<u8>, Error> {
    let read = || -> io::Result<Vec<u8>> {
        // Opening a pipe would block.
        if !fs::metadata(path)?.is_file() {
            return Err(io::Error::other("not a regular file"));
        }
        let mut bytes = Vec::new();
        let mut file = File::open(path)?.take(FILE_BYTES_MAX as u64 + 1);
        file.read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    read().map_err(|error| {
        Error(format!(
            "Error loading ACLs, opening file '{path}': {error}"
        ))
    })
}

/// Returns the users of a file, and their digest. After that digest, the default user gets the
/// passwords of the settings, and is disabled if neither they nor the file mention it.
fn parse(settings: &Settings, bytes: &[u8]) -> Result<(proxy::Users, String), Error> {
    let parsed = proxy::parse_file(&settings.proxy_acl_file, bytes);
    let mut users = parsed.map_err(|errors| Error(errors.to_string()))?;
    let digest = proxy::digest_of(&users, &settings.product_auth);
    let passwords = default_passwords(settings).map(|digest| format!("#{digest}"));
    let mut rules: Vec<String> = passwords.collect();
    if rules.is_empty() && !users.defines_default() {
        rules.extend(["off", "resetpass"].map(String::from));
    }
    let rules: Vec<&[u8]> = rules.iter().map(String::as_bytes).collect();
    if users.set(DEFAULT.as_bytes(), &rules).is_err() {
        let text = "the default user has too many passwords to add session_auth";
        return Err(Error(text.to_owned()));
    }
    Ok((users, digest))
}

fn announce(users: &proxy::Users, settings: &Settings) {
    let (file, count) = (&settings.proxy_acl_file, users.iter().count());
    tracing::info!(file, users = count, "loaded proxy_acl_file");
    if users.is_open() {
        tracing::warn!(
            "the default user needs no password, so any client has its rights: set session_auth, \
             or remove nopass from its line in proxy_acl_file"
        );
    } else if !users.default_user().is_enabled() {
        tracing::info!("the default user is off: clients must log in with a user name");
    }
    for user in settings.script_users() {
        if users.get(user).is_none() {
            tracing::warn!(user, "proxy_acl_script_users names an unknown user");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn users(session_auth: &str, text: &str) -> proxy::Users {
        let settings = Settings {
            session_auth: session_auth.to_owned(),
            session_auth_previous: "previous".to_owned(),
            ..Settings::default()
        };
        parse(&settings, text.as_bytes()).unwrap().0
    }

    #[test]
    fn the_default_user_is_open_only_if_the_file_says_so() {
        let unlisted = users("", "user app on >pw +@all");
        assert!(!unlisted.is_open() && !unlisted.accepts(DEFAULT, b"previous"));
        let open = "user default on nopass +ping";
        assert!(users("", open).is_open());
        for text in ["user app", open] {
            let users = users("current", text);
            assert!(users.accepts(DEFAULT, b"current") && users.accepts(DEFAULT, b"previous"));
            assert!(!users.is_open() && !users.accepts(DEFAULT, b"other"));
            assert_eq!(users.default_user().is_unrestricted(), text != open);
        }
        assert!(users("current", "user default on >own").accepts(DEFAULT, b"own"));
        assert!(!users("current", "user default off").accepts(DEFAULT, b"current"));
    }

    #[test]
    fn a_poll_loads_a_new_content_once_after_it_was_read_twice() {
        let mut seen = Seen::default();
        assert!(seen.is_due(Ok(Digest::of(b"old")), Trigger::Order));
        let contents = ["old", "old", "n", "ne", "new", "new", "new"];
        let poll = |text: &str| seen.is_due(Ok(Digest::of(text.as_bytes())), Trigger::Poll);
        let due = contents.map(poll);
        assert_eq!(due, [false, false, false, false, false, true, false]);
    }
}
