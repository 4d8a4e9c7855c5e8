//! The ACL users of a server, as far as replication needs them.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::identity::{Binding, NO_PASSWORD};

const NOPASS: &str = "nopass";
const DEFAULT: &str = "default";

/// The password rules of each enabled user: hashes, or `nopass`.
#[derive(Clone, Default)]
pub struct Users(BTreeMap<String, BTreeSet<String>>);

impl Users {
    /// Reads the reply to `ACL LIST`.
    pub fn parse(lines: &[String]) -> Self {
        let user = |line: &String| {
            let mut words = line.split(' ').skip(1);
            let name = words.next()?.to_owned();
            words.clone().find(|it| *it == "on")?;
            let passwords = words.filter(|it| *it == NOPASS || it.starts_with('#'));
            Some((name, passwords.map(str::to_owned).collect()))
        };
        Self(lines.iter().filter_map(user).collect())
    }

    pub(super) fn passwords_of(&self, user: &str) -> Option<&BTreeSet<String>> {
        self.0.get(user)
    }

    /// Returns the users of groups.
    pub(super) fn of_groups(&self) -> impl Iterator<Item = &str> {
        let names = self.0.keys().map(String::as_str);
        names.filter(|it| Binding::parse(it).is_some())
    }

    /// Returns the operator's users that accept `password`.
    fn accepting(&self, password: &str) -> impl Iterator<Item = (&String, &BTreeSet<String>)> {
        let rule = Binding::password_rule(password);
        self.0.iter().filter(move |(name, rules)| {
            let is_open = *name == DEFAULT && rules.contains(NOPASS);
            Binding::parse(name).is_none() && (is_open || rules.contains(&rule))
        })
    }

    /// Returns all passwords of the users that accept one of `passwords`. During a rotation, the
    /// group's user then accepts the old and the new one. An open server yields `passwords`
    /// themselves, so that the group's user does not stay open when the server gets a password.
    pub(super) fn replication_passwords(&self, passwords: &[&str]) -> BTreeSet<String> {
        let users = passwords.iter().flat_map(|it| self.accepting(it));
        let mut all: BTreeSet<String> = users.flat_map(|(_, rules)| rules).cloned().collect();
        if all.remove(NOPASS) {
            let used = passwords.iter().copied().filter(|it| !it.is_empty());
            all.extend(used.chain([NO_PASSWORD]).map(Binding::password_rule));
        }
        all
    }

    /// Returns the `masteruser` for a password, if exactly one user accepts it.
    pub(super) fn owner_of(&self, password: &str) -> Option<&str> {
        let mut users = self.accepting(password).map(|(name, _)| name.as_str());
        let only = users.next().filter(|_| users.next().is_none())?;
        Some(if only == DEFAULT { "" } else { only })
    }
}
