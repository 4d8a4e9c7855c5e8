//! One set of permissions: commands, keys, channels and databases.
//!
//! A user has a root selector and may have more in parentheses. A request is allowed if one
//! selector allows all of it.

use std::collections::BTreeMap;
use std::fmt;

use codis_core::command::Args;

use crate::databases::Databases;
use crate::pattern::{Pattern, allow_channel};
use crate::table::CommandSet;
use crate::{Catalog, KeyAccess, Needs, PubsubDefault, RuleError};

/// The maximum number of key patterns, of channel patterns and of command rules in a selector.
pub(crate) const RULES_MAX: usize = 1024;

/// A set of permissions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selector {
    /// No command has been forbidden since `+@all`.
    all_commands: bool,
    /// The rules start from `+@all` rather than `-@all`.
    from_all: bool,
    commands: CommandSet,
    /// First arguments that allow a command which is otherwise forbidden.
    first_args: BTreeMap<usize, Vec<String>>,
    /// The command rules in the order in which they apply.
    rules: Vec<String>,
    all_keys: bool,
    keys: Vec<(Pattern, KeyAccess)>,
    all_channels: bool,
    channels: Vec<Pattern>,
    pub(crate) databases: Databases,
}

/// Why a selector denies a request. Of several selectors, the greatest refusal is reported: that of
/// the selector which came closest to allowing the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Refusal {
    /// The argument that names the database, if any.
    Database(Option<usize>),
    Command,
    /// The argument with the key; `None` if the keys cannot be located.
    Key(Option<usize>),
    /// The argument with the channel.
    Channel(usize),
    SortPattern(&'static str),
}

impl Selector {
    /// Creates a selector without commands or keys.
    pub(crate) fn new(pubsub: PubsubDefault) -> Self {
        Self {
            all_channels: pubsub == PubsubDefault::AllChannels,
            ..Self::default()
        }
    }

    /// Creates a selector that allows everything.
    pub(crate) fn unrestricted() -> Self {
        let mut selector = Self::default();
        selector.allow_all_commands();
        selector.allow_all_keys();
        selector.allow_all_channels();
        selector
    }

    pub(crate) fn allow_all_commands(&mut self) {
        self.forbid_all_commands();
        self.all_commands = true;
        self.from_all = true;
        self.commands = CommandSet::ALL;
    }

    pub(crate) fn forbid_all_commands(&mut self) {
        self.all_commands = false;
        self.from_all = false;
        self.commands = CommandSet::default();
        self.first_args.clear();
        self.rules.clear();
    }

    pub(crate) fn allow_all_keys(&mut self) {
        self.all_keys = true;
        self.keys.clear();
    }

    pub(crate) fn reset_keys(&mut self) {
        self.all_keys = false;
        self.keys.clear();
    }

    pub(crate) fn allow_all_channels(&mut self) {
        self.all_channels = true;
        self.channels.clear();
    }

    pub(crate) fn reset_channels(&mut self) {
        self.all_channels = false;
        self.channels.clear();
    }

    /// Allows or forbids a command with all its subcommands.
    pub(crate) fn permit(&mut self, row: usize, allow: bool, catalog: &Catalog) {
        self.permit_row(row, allow);
        for &part in catalog.subcommands(row) {
            self.permit_row(part, allow);
        }
    }

    fn permit_row(&mut self, number: usize, allow: bool) {
        self.commands.put(number, allow);
        self.all_commands &= allow;
        self.first_args.remove(&number);
    }

    /// Allows a command when it has this first argument.
    pub(crate) fn permit_first_arg(&mut self, number: usize, arg: &str) {
        let args = self.first_args.entry(number).or_default();
        if !args.iter().any(|known| known.eq_ignore_ascii_case(arg)) {
            args.push(arg.to_owned());
        }
    }

    /// Records a command rule for display. It replaces earlier rules for the same command or
    /// category, and for the command's subcommands.
    pub(crate) fn keep_rule(&mut self, subject: &str, allow: bool) -> Result<(), RuleError> {
        let subject = subject.to_ascii_lowercase();
        self.rules.retain(|rule| {
            let rest = rule[1..].strip_prefix(&subject);
            !rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('|'))
        });
        if self.rules.len() >= RULES_MAX {
            return Err(RuleError::TooMany);
        }
        let sign = if allow { '+' } else { '-' };
        self.rules.push(format!("{sign}{subject}"));
        Ok(())
    }

    pub(crate) fn add_keys(&mut self, pattern: &str, access: KeyAccess) -> Result<(), RuleError> {
        if self.all_keys {
            return Err(RuleError::AfterAllKeys);
        }
        let mut keys = self.keys.iter_mut();
        if let Some((_, known)) = keys.find(|(known, _)| known.as_str() == pattern) {
            known.read |= access.read;
            known.write |= access.write;
            return Ok(());
        }
        if self.keys.len() >= RULES_MAX {
            return Err(RuleError::TooMany);
        }
        self.keys.push((Pattern::new(pattern), access));
        Ok(())
    }

    pub(crate) fn has_all_keys(&self) -> bool {
        self.all_keys
    }

    pub(crate) fn has_all_channels(&self) -> bool {
        self.all_channels
    }

    pub(crate) fn channel_patterns(&self) -> &[Pattern] {
        &self.channels
    }

    pub(crate) fn add_channels(&mut self, pattern: &str) -> Result<(), RuleError> {
        if self.channels.iter().any(|known| known.as_str() == pattern) {
            return Ok(());
        }
        if self.channels.len() >= RULES_MAX {
            return Err(RuleError::TooMany);
        }
        self.channels.push(Pattern::new(pattern));
        Ok(())
    }

    /// Returns true if no request can be denied.
    pub(crate) fn is_unrestricted(&self) -> bool {
        self.allows_unknown_commands() && self.all_channels
    }

    fn allows_unknown_commands(&self) -> bool {
        self.all_commands && self.covers_all_keys(KeyAccess::BOTH) && self.databases.is_all()
    }

    /// Returns true if commands that the catalog does not list are allowed.
    pub(crate) const fn has_unlisted_commands(&self) -> bool {
        self.from_all
    }

    /// Returns the first row of `commands` that is not allowed.
    pub(crate) fn first_lacking(&self, commands: &CommandSet) -> Option<usize> {
        commands.first_outside(&self.commands)
    }

    /// Checks a request from a session that has selected `db`.
    pub(crate) fn check<A: Args + ?Sized>(
        &self,
        needs: &Needs,
        db: u32,
        args: &A,
    ) -> Result<(), Refusal> {
        self.check_databases(needs, db, args)?;
        if !self.allows_command(needs, args) {
            return Err(Refusal::Command);
        }
        self.check_keys(needs, args)?;
        let literal = needs.channels_are_patterns;
        let mut channels = needs.channels.clone();
        if let Some(index) = channels.find(|&at| !self.allows_channel(args.get(at), literal)) {
            return Err(Refusal::Channel(index));
        }
        match needs.key_pattern_option {
            Some(option) if !self.covers_all_keys(KeyAccess::READ) => {
                Err(Refusal::SortPattern(option))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn check_databases<A: Args + ?Sized>(
        &self,
        needs: &Needs,
        db: u32,
        args: &A,
    ) -> Result<(), Refusal> {
        if self.databases.is_all() {
            return Ok(());
        }
        if needs.all_databases || (needs.current_database && !self.databases.contains(db)) {
            return Err(Refusal::Database(None));
        }
        // The command itself rejects an argument that is not a database number.
        let number = |index| {
            let text = std::str::from_utf8(args.get(index)).ok()?;
            u32::try_from(text.parse::<i64>().ok()?).ok()
        };
        let mut named = needs.named_databases.clone();
        match named.find(|&index| number(index).is_some_and(|db| !self.databases.contains(db))) {
            Some(index) => Err(Refusal::Database(Some(index))),
            None => Ok(()),
        }
    }

    fn allows_command<A: Args + ?Sized>(&self, needs: &Needs, args: &A) -> bool {
        let Some(row) = needs.row else {
            return self.allows_unknown_commands();
        };
        if needs.exempt || self.commands.contains(row) {
            return true;
        }
        let is_first = |known: &String| known.as_bytes().eq_ignore_ascii_case(args.get(1));
        let known = self.first_args.get(&row);
        known.is_some_and(|known| known.iter().any(is_first))
    }

    fn check_keys<A: Args + ?Sized>(&self, needs: &Needs, args: &A) -> Result<(), Refusal> {
        if self.all_keys {
            return Ok(());
        }
        let Some(positions) = needs.keys.positions(args) else {
            // A server that parses the request more leniently could use any argument as a key.
            let covered = [needs.first_key, needs.other_keys].map(|it| self.covers_all_keys(it));
            return if covered == [true; 2] {
                Ok(())
            } else {
                Err(Refusal::Key(None))
            };
        };
        let mut access = needs.first_key;
        for index in positions {
            if !self.allows_key(args.get(index), access) {
                return Err(Refusal::Key(Some(index)));
            }
            access = needs.other_keys;
        }
        Ok(())
    }

    /// As in Redis, one pattern must grant all of `needed`.
    pub(crate) fn allows_key(&self, key: &[u8], needed: KeyAccess) -> bool {
        self.all_keys || self.key_patterns(needed).any(|it| it.matches(key))
    }

    pub(crate) fn covers_all_keys(&self, needed: KeyAccess) -> bool {
        self.all_keys || self.key_patterns(needed).any(Pattern::matches_everything)
    }

    fn key_patterns(&self, needed: KeyAccess) -> impl Iterator<Item = &Pattern> {
        let keys = self.keys.iter();
        keys.filter_map(move |(pattern, access)| access.covers(needed).then_some(pattern))
    }

    pub(crate) fn allows_channel(&self, channel: &[u8], literal: bool) -> bool {
        self.all_channels || allow_channel(&self.channels, channel, literal)
    }

    /// Returns the command rules, starting with `+@all` or `-@all`.
    pub fn commands(&self) -> String {
        let base = if self.from_all { "+@all" } else { "-@all" };
        let rules = self.rules.iter().map(String::as_str);
        let all: Vec<&str> = std::iter::once(base).chain(rules).collect();
        all.join(" ")
    }

    /// Returns the key rules.
    pub fn keys(&self) -> String {
        if self.all_keys {
            return "~*".into();
        }
        let text = |(pattern, access): &(Pattern, KeyAccess)| match (access.read, access.write) {
            (true, false) => format!("%R~{}", pattern.as_str()),
            (false, true) => format!("%W~{}", pattern.as_str()),
            _ => format!("~{}", pattern.as_str()),
        };
        let texts: Vec<String> = self.keys.iter().map(text).collect();
        texts.join(" ")
    }

    /// Returns the channel rules.
    pub fn channels(&self) -> String {
        if self.all_channels {
            return "&*".into();
        }
        let text = |pattern: &Pattern| format!("&{}", pattern.as_str());
        let texts: Vec<String> = self.channels.iter().map(text).collect();
        texts.join(" ")
    }
}

/// Writes the rules that define the selector.
impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keys = self.keys();
        if !keys.is_empty() {
            write!(f, "{keys} ")?;
        }
        if !self.all_channels {
            f.write_str("resetchannels ")?;
        }
        let channels = self.channels();
        if !channels.is_empty() {
            write!(f, "{channels} ")?;
        }
        self.databases.fmt(f)?;
        f.write_str(&self.commands())
    }
}
