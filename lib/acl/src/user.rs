//! One user: its state, passwords and selectors.

use std::fmt;
use std::marker::PhantomData;

use bytes::Bytes;
use codis_core::command::{Args, Name};

use crate::selector::Refusal;
use crate::{Denied, Digest, Needs, PubsubDefault, RuleError, Selector, Table};

/// The maximum number of passwords of a user.
const PASSWORDS_MAX: usize = 128;

/// The maximum number of selectors of a user, excluding the root selector.
const SELECTORS_MAX: usize = 128;

/// A user of a program whose command table is `T`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User<T> {
    name: String,
    enabled: bool,
    nopass: bool,
    /// Stored for display only: it has no effect.
    sanitize_payload: Option<bool>,
    passwords: Vec<Digest>,
    root: Selector,
    selectors: Vec<Selector>,
    table: PhantomData<T>,
}

/// Returns the name if it is valid, that is, if it can be written to a file.
pub fn checked_name(name: &[u8]) -> Option<&str> {
    let name = std::str::from_utf8(name).ok()?;
    let bad = |c: char| c.is_ascii_whitespace() || c == '\u{b}' || c == '\0';
    (!name.contains(bad)).then_some(name)
}

impl<T: Table> User<T> {
    /// Creates a disabled user without permissions.
    pub fn new(name: &str, pubsub: PubsubDefault) -> Self {
        Self {
            name: name.to_owned(),
            enabled: false,
            nopass: false,
            sanitize_payload: None,
            passwords: Vec::new(),
            root: Selector::new(pubsub),
            selectors: Vec::new(),
            table: PhantomData,
        }
    }

    /// Creates a user that may do everything and needs no password.
    pub(crate) fn unrestricted(name: &str) -> Self {
        Self {
            enabled: true,
            nopass: true,
            root: Selector::unrestricted(),
            ..Self::new(name, PubsubDefault::AllChannels)
        }
    }

    /// Returns the name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns true if the user is `on`.
    pub const fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// Returns true if no request can be denied, so that callers can skip the checks.
    pub fn is_unrestricted(&self) -> bool {
        self.all_selectors().any(Selector::is_unrestricted)
    }

    /// Returns true if a connection can be this user without `AUTH`.
    pub(crate) const fn lets_in_without_password(&self) -> bool {
        self.nopass && self.enabled
    }

    /// Returns true if any password is accepted.
    pub const fn needs_no_password(&self) -> bool {
        self.nopass
    }

    /// Replaces all passwords. `None` sets `nopass`.
    pub(crate) fn require(&mut self, password: Option<&[u8]>) {
        self.nopass = password.is_none();
        self.passwords = password.into_iter().map(Digest::of).collect();
    }

    /// Checks a password. All digests are compared, so the timing reveals nothing.
    pub(crate) fn accepts(&self, given: &Digest) -> bool {
        let known = self
            .passwords
            .iter()
            .fold(false, |found, password| found | (password == given));
        self.enabled && (self.nopass || known)
    }

    /// Applies one rule.
    ///
    /// # Errors
    /// The rule is invalid. The user may be partly changed.
    pub fn apply(&mut self, rule: &[u8], pubsub: PubsubDefault) -> Result<(), RuleError> {
        match rule.first() {
            None => return Ok(()),
            Some(b'>') => return self.add_password(Digest::of(&rule[1..])),
            Some(b'<') => return self.remove_password(Digest::of(&rule[1..])),
            Some(b'#') => {
                let digest = Digest::from_hex(&rule[1..]).ok_or(RuleError::BadHash)?;
                return self.add_password(digest);
            }
            Some(b'!') => {
                let digest = Digest::from_hex(&rule[1..]).ok_or(RuleError::BadHash)?;
                return self.remove_password(digest);
            }
            Some(_) => {}
        }
        let rule = std::str::from_utf8(rule).map_err(|_| RuleError::Syntax)?;
        if rule.starts_with('(') && rule.ends_with(')') {
            return self.add_selector(rule, pubsub);
        }
        if !self.apply_flag(rule, pubsub) {
            return self.root.apply(rule, T::catalog());
        }
        Ok(())
    }

    /// Applies a rule about the user as a whole. Returns false for any other rule.
    fn apply_flag(&mut self, rule: &str, pubsub: PubsubDefault) -> bool {
        match rule.to_ascii_lowercase().as_str() {
            "on" => self.enabled = true,
            "off" => self.enabled = false,
            "nopass" => {
                self.nopass = true;
                self.passwords.clear();
            }
            "resetpass" => {
                self.nopass = false;
                self.passwords.clear();
            }
            "sanitize-payload" => self.sanitize_payload = Some(true),
            "skip-sanitize-payload" => self.sanitize_payload = Some(false),
            "clearselectors" => self.selectors.clear(),
            "reset" => {
                *self = Self {
                    sanitize_payload: Some(true),
                    ..Self::new(&self.name, pubsub)
                };
            }
            _ => return false,
        }
        true
    }

    fn add_password(&mut self, digest: Digest) -> Result<(), RuleError> {
        if !self.passwords.contains(&digest) {
            if self.passwords.len() >= PASSWORDS_MAX {
                return Err(RuleError::TooMany);
            }
            self.passwords.push(digest);
        }
        self.nopass = false;
        Ok(())
    }

    fn remove_password(&mut self, digest: Digest) -> Result<(), RuleError> {
        let at = self.passwords.iter().position(|known| *known == digest);
        self.passwords.remove(at.ok_or(RuleError::NoSuchPassword)?);
        Ok(())
    }

    fn add_selector(&mut self, rule: &str, pubsub: PubsubDefault) -> Result<(), RuleError> {
        let selector = Selector::from_text(rule, Selector::new(pubsub), T::catalog())?;
        if self.selectors.len() >= SELECTORS_MAX {
            return Err(RuleError::TooMany);
        }
        self.selectors.push(selector);
        Ok(())
    }

    /// Checks a request in database 0. `args` includes the command name.
    ///
    /// # Errors
    /// The permission that the closest selector lacks.
    pub fn check(&self, command: &T::Command, args: &[Bytes]) -> Result<(), Denied> {
        self.check_needs(&T::needs(command, args), 0, args)
    }

    pub(crate) fn check_needs<A: Args + ?Sized>(
        &self,
        needs: &Needs,
        db: u32,
        args: &A,
    ) -> Result<(), Denied> {
        let mut closest = Refusal::Database(None);
        for selector in self.all_selectors() {
            match selector.check(needs, db, args) {
                Ok(()) => return Ok(()),
                Err(refusal) => closest = closest.max(refusal),
            }
        }
        let command = || match needs.row {
            Some(row) => T::catalog().name(row).to_owned(),
            None => Name::shown(Name::first_word(args.get(0))).to_ascii_lowercase(),
        };
        let arg = |index| Bytes::copy_from_slice(args.get(index));
        Err(match closest {
            Refusal::Database(None) => Denied::Database(command()),
            Refusal::Database(Some(index)) => Denied::Database(Name::shown(args.get(index))),
            Refusal::Command => Denied::Command(command()),
            Refusal::Key(index) => Denied::Key(index.map(arg).unwrap_or_default()),
            Refusal::Channel(index) => Denied::Channel(arg(index)),
            Refusal::SortPattern(option) => Denied::SortPattern(option),
        })
    }

    /// Returns the root selector, followed by the others.
    pub(crate) fn all_selectors(&self) -> impl Iterator<Item = &Selector> {
        std::iter::once(&self.root).chain(&self.selectors)
    }

    /// Returns the permissions outside parentheses.
    pub(crate) const fn root(&self) -> &Selector {
        &self.root
    }

    /// Returns the permissions in parentheses.
    pub fn selectors(&self) -> &[Selector] {
        &self.selectors
    }

    /// Returns the password digests.
    pub fn passwords(&self) -> &[Digest] {
        &self.passwords
    }

    /// Returns the rules that define the user.
    pub fn rules(&self) -> String {
        let flags = self.flags().into_iter().map(str::to_owned);
        let passwords = self.passwords.iter().map(|digest| format!("#{digest}"));
        let root = std::iter::once(self.root.to_string());
        let selectors = self.selectors.iter().map(|it| format!("({it})"));
        let all = flags.chain(passwords).chain(root).chain(selectors);
        all.collect::<Vec<_>>().join(" ")
    }

    /// Returns the user's flags in the order of Redis.
    pub fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.enabled { "on" } else { "off" }];
        if self.nopass {
            flags.push("nopass");
        }
        match self.sanitize_payload {
            None => {}
            Some(true) => flags.push("sanitize-payload"),
            Some(false) => flags.push("skip-sanitize-payload"),
        }
        flags
    }
}

/// Writes the name and the rules.
impl<T: Table> fmt::Display for User<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name, self.rules())
    }
}
