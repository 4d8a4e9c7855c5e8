//! The flags that select a coordinator, shared by all programs: one for each of [`BACKENDS`].

use clap::{Arg, ArgMatches, Command};
use codis_runtime::secret::SecretError;

use crate::{BACKENDS, Backend};

/// The coordinator flags. A program adds them with `#[command(flatten)]`, and makes them mutually
/// exclusive with a group of [`flag_names`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Flags {
    /// The names of the flags that were given, with their values.
    given: Vec<(&'static str, String)>,
}

/// [`Flags`] without the password flags, which `ps` would show. Passwords come from the
/// environment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddrFlags(Flags);

/// A coordinator that the command line names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Named {
    /// The kind of store, as its flag and the settings spell it.
    pub name: &'static str,
    /// The value of the flag.
    pub addr: String,
    /// `user:password`, from a flag, a variable or a file.
    pub auth: Option<String>,
}

/// Why the flags do not select a usable coordinator.
#[derive(Debug, thiserror::Error)]
pub enum FlagError {
    /// Credentials were given for a store that is not selected.
    #[error("--{0}-auth needs --{0}")]
    Alone(&'static str),
    /// The password cannot be read.
    #[error(transparent)]
    Secret(#[from] SecretError),
}

/// Returns the names of the flags that select a coordinator.
pub fn flag_names() -> impl Iterator<Item = &'static str> {
    BACKENDS.iter().map(|backend| backend.flag())
}

/// Returns the usage text: `--filesystem=ROOT, --zookeeper=ADDR or --etcd=ADDR`.
pub fn usage() -> String {
    let shown = |backend: &&Backend| format!("--{}={}", backend.flag(), backend.value);
    let mut shown: Vec<String> = BACKENDS.iter().map(shown).collect();
    let last = shown.pop().unwrap_or_default();
    format!("{} or {last}", shown.join(", "))
}

fn addr_arg(backend: &&'static Backend) -> Arg {
    let flag = backend.flag();
    let arg = Arg::new(flag).long(flag);
    arg.value_name(backend.value).help(backend.help)
}

fn auth_arg(backend: &&'static Backend) -> Option<Arg> {
    let user = backend.user.as_ref()?;
    let arg = Arg::new(user.flag).long(user.flag).alias(user.alias);
    Some(arg.value_name("AUTH").help(user.help))
}

impl Flags {
    /// Returns all address and credential flags.
    pub fn args() -> impl Iterator<Item = Arg> {
        let users = BACKENDS.iter().filter_map(auth_arg);
        BACKENDS.iter().map(addr_arg).chain(users)
    }

    /// Returns true if `name` is a coordinator flag.
    pub fn has(name: &str) -> bool {
        let is_user = |backend: &Backend| backend.user.as_ref().is_some_and(|u| u.flag == name);
        let mut all = BACKENDS.iter();
        all.any(|backend| backend.flag() == name || is_user(backend))
    }

    /// Extracts the flags from a parsed command line.
    pub fn of(matches: &ArgMatches) -> Self {
        let auth_flag = |backend: &&Backend| Some(backend.user.as_ref()?.flag);
        let names = flag_names().chain(BACKENDS.iter().filter_map(auth_flag));
        let value = |name| {
            // A program may define only the address flags.
            let value = matches.try_get_one::<String>(name).ok().flatten()?;
            Some((name, value.clone()))
        };
        let given = names.filter_map(value).collect();
        Self { given }
    }

    fn value(&self, flag: &str) -> Option<&str> {
        let given = self.given.iter().find(|(name, _)| *name == flag);
        given.map(|(_, value)| value.as_str())
    }

    /// Returns the selected coordinator, if any.
    ///
    /// # Errors
    /// A password is given for another store, or cannot be read.
    pub fn named(&self) -> Result<Option<Named>, FlagError> {
        let mut named = None;
        for backend in BACKENDS {
            let auth = backend
                .user
                .as_ref()
                .map(|user| (user, self.value(user.flag)));
            match (self.value(backend.flag()), auth) {
                (None, Some((_, Some(_)))) => return Err(FlagError::Alone(backend.flag())),
                (Some(addr), auth) if named.is_none() => {
                    backend.check_address(&format!("--{}", backend.flag()), addr)?;
                    let auth = auth.map(|(user, flag)| user.secret.read(flag));
                    named = Some(Named {
                        name: backend.flag(),
                        addr: addr.to_owned(),
                        auth: auth.transpose()?.flatten(),
                    });
                }
                _ => {}
            }
        }
        Ok(named)
    }
}

impl AddrFlags {
    /// Returns the kind and the address of the coordinator, without reading its password.
    pub fn addr(&self) -> Option<(&'static Backend, &str)> {
        let mut backends = BACKENDS.iter().copied();
        backends.find_map(|backend| Some((backend, self.0.value(backend.flag())?)))
    }

    /// As [`Flags::named`].
    ///
    /// # Errors
    /// The password cannot be read.
    pub fn named(&self) -> Result<Option<Named>, FlagError> {
        self.0.named()
    }
}

impl clap::Args for Flags {
    fn augment_args(command: Command) -> Command {
        command.args(Self::args())
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl clap::FromArgMatches for Flags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self::of(matches))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::of(matches);
        Ok(())
    }
}

impl clap::Args for AddrFlags {
    fn augment_args(command: Command) -> Command {
        command.args(BACKENDS.iter().map(addr_arg))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl clap::FromArgMatches for AddrFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(Flags::of(matches)))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0 = Flags::of(matches);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use clap::{ArgGroup, Parser};

    use super::*;

    #[derive(Parser)]
    #[command(infer_long_args = true, group(ArgGroup::new("store").args(flag_names())))]
    struct Program {
        #[command(flatten)]
        store: Flags,
    }

    fn named(words: &[&str]) -> Result<Option<Named>, String> {
        let words = [&["program"], words].concat();
        let program = Program::try_parse_from(words).map_err(|error| error.to_string())?;
        program.store.named().map_err(|error| error.to_string())
    }

    #[test]
    fn one_coordinator_is_named_with_its_user() {
        let found = named(&["--etcd=a:1", "--etcd-auth=u:p"]).unwrap().unwrap();
        let auth = found.auth.as_deref();
        assert_eq!(
            (found.name, found.addr.as_str(), auth),
            ("etcd", "a:1", Some("u:p"))
        );
        let found = named(&["--filesystem", "/x"]).unwrap().unwrap();
        assert_eq!((found.name, found.auth), ("filesystem", None));
        assert_eq!(named(&[]).unwrap(), None);
        let refused = named(&["--zookeeper=a", "--etcd_auth=u:p"]).unwrap_err();
        assert!(refused.contains("--etcd-auth needs --etcd"), "{refused}");
        assert!(named(&["--zookeeper=a", "--etcd=b"]).is_err());
    }

    #[test]
    fn the_usage_shows_every_kind() {
        assert_eq!(
            usage(),
            "--filesystem=ROOT, --zookeeper=ADDR or --etcd=ADDR"
        );
    }
}
