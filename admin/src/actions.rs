//! Every action of the tool, with its required and optional options.
//!
//! Codis 3.2 describes its command line as a list of usage patterns. The same patterns are the rows
//! of [`ACTIONS`], so an option that an action would ignore is reported as an error.

mod table;
#[cfg(test)]
mod tests;

pub use table::ACTIONS;

use codis_coordinator::BACKENDS;

/// What an action operates on, which an option selects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    /// `--proxy=ADDR`.
    Proxy,
    /// `--dashboard=ADDR`, or `CODIS_DASHBOARD` in the environment.
    Dashboard,
    /// `--filesystem=ROOT`, `--zookeeper=ADDR` or `--etcd=ADDR`.
    Store,
    /// A local file.
    File,
}

/// One usage pattern.
#[derive(Debug)]
pub struct Action {
    /// What the action operates on.
    pub target: Target,
    /// The option that chooses it; empty for the overview.
    pub verb: &'static str,
    /// The option that distinguishes it from other patterns with the same verb; empty for the plain
    /// one.
    pub form: &'static str,
    /// Required options.
    pub needs: &'static [&'static str],
    /// Options of which exactly one is required.
    pub one_of: &'static [&'static str],
    /// Optional options.
    pub may: &'static [&'static str],
}

/// Returns the options that every action of a target accepts.
pub(crate) const fn common(target: Target) -> &'static [&'static str] {
    match target {
        Target::Proxy => &["proxy", "auth", "admin-auth", "verbose", "output"],
        Target::Dashboard => &["dashboard", "admin-auth", "verbose", "output"],
        // A restore checks whether a dashboard is running.
        Target::Store => &["admin-auth", "verbose", "output"],
        Target::File => &["verbose", "output"],
    }
}

/// Finds the action that the given options describe. `has_dashboard` is true if the environment
/// names a default dashboard.
///
/// # Errors
/// An option is missing or not allowed; the message names it.
pub(crate) fn resolve(given: &[&str], has_dashboard: bool) -> Result<&'static Action, String> {
    let target = target(given, has_dashboard)?;
    let has = |option: &str| given.contains(&option);
    let mut verbs: Vec<&str> = of(target)
        .map(|action| action.verb)
        .filter(|verb| !verb.is_empty() && has(verb))
        .collect();
    verbs.dedup();
    let verb = match verbs.as_slice() {
        [] => "",
        [verb] => verb,
        [one, two, ..] => return Err(format!("--{one} and --{two} exclude each other")),
    };
    let action = pattern(target, verb, given)?;
    check(action, given)?;
    Ok(action)
}

fn of(target: Target) -> impl Iterator<Item = &'static Action> {
    ACTIONS.iter().filter(move |action| action.target == target)
}

/// Returns the target that the options select.
fn target(given: &[&str], has_dashboard: bool) -> Result<Target, String> {
    let has = |option: &str| given.contains(&option);
    let stores = BACKENDS.iter().filter(|store| has(store.flag())).count();
    for store in BACKENDS {
        let auth = store.user.as_ref().map(|user| user.flag);
        if let Some(auth) = auth.filter(|auth| has(auth) && !has(store.flag())) {
            return Err(format!("option --{auth} needs --{}", store.flag()));
        }
    }
    match (has("proxy"), has("dashboard"), stores) {
        (true, false, 0) => Ok(Target::Proxy),
        (false, true, 0) => Ok(Target::Dashboard),
        (false, false, 1) => Ok(Target::Store),
        (false, false, 2..) => {
            let names: Vec<&str> = codis_coordinator::flag_names().collect();
            Err(format!("{} exclude each other", list(&names)))
        }
        (false, false, 0) if of(Target::File).any(|action| has(action.verb)) => Ok(Target::File),
        (false, false, 0) if has_dashboard => Ok(Target::Dashboard),
        (false, false, 0) => Err(format!(
            "no target given: add --dashboard=ADDR (or set CODIS_DASHBOARD in the environment), \
             --proxy=ADDR, {}",
            codis_coordinator::usage()
        )),
        _ => Err("--dashboard, --proxy and a coordinator exclude each other".to_owned()),
    }
}

/// Returns the pattern of a verb that the other options select.
fn pattern(target: Target, verb: &str, given: &[&str]) -> Result<&'static Action, String> {
    let patterns = || of(target).filter(|action| action.verb == verb);
    let mut formed = patterns().filter(|action| given.contains(&action.form));
    match (formed.next(), formed.next()) {
        (Some(action), None) => return Ok(action),
        (Some(one), Some(two)) => {
            let (one, two) = (one.form, two.form);
            return Err(format!("--{one} and --{two} exclude each other"));
        }
        (None, _) => {}
    }
    if let Some(plain) = patterns().find(|action| action.form.is_empty()) {
        return Ok(plain);
    }
    if verb.is_empty() {
        let mut verbs: Vec<_> = of(target).map(|action| action.verb).collect();
        verbs.dedup();
        return Err(format!(
            "no action given for the coordinator: add one of {}",
            list(&verbs)
        ));
    }
    let forms: Vec<_> = patterns().map(|action| action.form).collect();
    Err(format!("--{verb} needs one of {}", list(&forms)))
}

fn check(action: &Action, given: &[&str]) -> Result<(), String> {
    let shown = if action.verb.is_empty() {
        "the overview".to_owned()
    } else {
        format!("--{}", action.verb)
    };
    if let Some(missing) = action.needs.iter().find(|option| !given.contains(option)) {
        let others: Vec<_> = of(action.target)
            .filter(|other| other.verb == action.verb && action.form.is_empty())
            .map(|other| other.form)
            .filter(|form| !form.is_empty())
            .collect();
        let or = if others.is_empty() {
            String::new()
        } else {
            format!(", or pass {}", list(&others))
        };
        return Err(format!("option --{missing} is required by {shown}{or}"));
    }
    let choices = action.one_of.iter().filter(|option| given.contains(option));
    let choices = choices.count();
    if choices != 1 && !action.one_of.is_empty() {
        let list = list(action.one_of);
        return Err(format!(
            "{shown} takes exactly one of {list}; {choices} given"
        ));
    }
    let belongs = |option: &&str| {
        [action.verb, action.form].contains(option)
            || (action.target == Target::Store && codis_coordinator::Flags::has(option))
            || [
                action.needs,
                action.one_of,
                action.may,
                common(action.target),
            ]
            .iter()
            .any(|list| list.contains(option))
    };
    match given.iter().find(|option| !belongs(option)) {
        Some(&"part") => Err(format!("{shown} takes no further argument")),
        Some(stray) => Err(stray_option(stray, action, &shown)),
        None => Ok(()),
    }
}

/// Explains why an option is not allowed. If it belongs to another target, the message names that.
fn stray_option(stray: &str, action: &Action, shown: &str) -> String {
    let elsewhere = ACTIONS
        .iter()
        .find(|other| other.verb == stray && other.target != action.target);
    let dashed = dashed(stray);
    match elsewhere.map(|other| other.target) {
        Some(Target::Store) => format!(
            "{dashed} works on a coordinator: name one with {}, without --dashboard or --proxy",
            codis_coordinator::usage()
        ),
        Some(Target::Dashboard) => {
            format!("{dashed} works on a dashboard: name it with --dashboard=ADDR")
        }
        Some(Target::Proxy) => format!("{dashed} works on a proxy: name it with --proxy=ADDR"),
        Some(Target::File) => format!(
            "{dashed} only reads a file: remove the option that names a dashboard, proxy or \
             coordinator"
        ),
        None => format!("option {dashed} cannot be used with {shown}"),
    }
}

/// Returns an option with its dashes.
fn dashed(option: &str) -> String {
    match option {
        "verbose" => "-v".to_owned(),
        "legacy" => "-1".to_owned(),
        long => format!("--{long}"),
    }
}

fn list(options: &[&str]) -> String {
    let options: Vec<_> = options.iter().map(|option| dashed(option)).collect();
    options.join(", ")
}
