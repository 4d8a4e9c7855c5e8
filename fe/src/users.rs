//! The file of `--users`: one `NAME:HASH:ROLE` per line.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use codis_runtime::config::read_text;
use serde::Serialize;

/// bcrypt ignores what follows.
const PASSWORD_BYTES_MAX: usize = 72;
const COST: u32 = 10;
/// A hash with a higher cost would take minutes to check.
const COST_MAX: u32 = 17;

/// What a user may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Role {
    /// Read everything.
    Viewer,
    /// Also change everything.
    Operator,
}

/// A line of the file.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct User {
    /// The bcrypt hash of the password; `None` for a user that only a reverse proxy can name.
    pub hash: Option<String>,
    pub role: Role,
}

/// By name.
pub(crate) type Users = BTreeMap<String, User>;

/// Reads the file.
///
/// # Errors
/// It cannot be read, has no user, or has an invalid line.
pub(crate) fn load(file: &Path) -> anyhow::Result<Users> {
    read(file).with_context(|| format!("--users={}", file.display()))
}

/// Runs `--check-users`.
///
/// # Errors
/// As [`load`].
pub(crate) fn check(file: &Path) -> anyhow::Result<()> {
    let users = read(file).with_context(|| file.display().to_string())?;
    println!("{} is valid; users: {}", file.display(), users.len());
    Ok(())
}

fn read(file: &Path) -> anyhow::Result<Users> {
    parse(&read_text(file)?)
}

/// An error has one line for each invalid line of the text.
fn parse(text: &str) -> anyhow::Result<Users> {
    let (mut users, mut problems) = (Users::new(), Vec::new());
    for (number, line) in (1..).zip(text.replace("\r\n", "\n").split(['\n', '\r'])) {
        let line = without_comment(line).trim();
        if line.is_empty() {
            continue;
        }
        let added = parse_line(line).and_then(|(name, user)| {
            let is_new = users.insert(name.to_owned(), user).is_none();
            ensure!(is_new, "user `{name}` is listed twice");
            Ok(())
        });
        problems.extend(added.err().map(|error| format!("line {number}: {error}")));
    }
    ensure!(problems.is_empty(), "{}", problems.join("\n"));
    ensure!(
        !users.is_empty(),
        "no user is listed: add a line NAME:HASH:ROLE"
    );
    Ok(users)
}

/// A comment begins with `#` at the start of the line or after white space.
fn without_comment(line: &str) -> &str {
    let mut marks = line.match_indices('#').map(|(at, _)| &line[..at]);
    let begins_comment = |before: &&str| before.chars().last().is_none_or(char::is_whitespace);
    marks.find(begins_comment).unwrap_or(line)
}

/// An error never quotes the line, which may have a password by mistake.
fn parse_line(line: &str) -> anyhow::Result<(&str, User)> {
    let fields: Vec<&str> = line.split(':').map(str::trim).collect();
    let (name, hash, role) = match fields[..] {
        [name, hash] => (name, hash, "viewer"),
        [name, hash, role] => (name, hash, role),
        _ => bail!("expected NAME:HASH:ROLE"),
    };
    ensure!(
        !name.is_empty() && !name.contains(char::is_control),
        "the name is empty or has a control character"
    );
    let role = match role.to_ascii_lowercase().as_str() {
        "viewer" => Role::Viewer,
        "operator" => Role::Operator,
        _ => bail!("the role must be viewer or operator"),
    };
    let is_bcrypt = |parts: bcrypt::HashParts| (4..=COST_MAX).contains(&parts.get_cost());
    ensure!(
        hash == "-" || hash.parse().is_ok_and(is_bcrypt),
        "the hash is not bcrypt with a cost of at most {COST_MAX}: create it with \
         `codis-fe --make-hash`, or write - for no password"
    );
    let hash = (hash != "-").then(|| hash.to_owned());
    Ok((name, User { hash, role }))
}

/// Returns the hash of a password for the file.
///
/// # Errors
/// The password is empty or too long.
pub(crate) fn hash(password: &str) -> anyhow::Result<String> {
    ensure!(
        (1..=PASSWORD_BYTES_MAX).contains(&password.len()),
        "the password must have 1 to {PASSWORD_BYTES_MAX} bytes"
    );
    Ok(bcrypt::hash(password, COST)?)
}

/// Checks a password. It takes as long without a hash, so as not to reveal who has one.
pub(crate) fn verify(password: &str, hash: Option<&str>) -> bool {
    match hash {
        Some(hash) => bcrypt::verify(password, hash).unwrap_or(false),
        None => {
            drop(bcrypt::hash(password, COST));
            false
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn lines_have_a_name_a_hash_and_a_role() {
        let hash = bcrypt::hash("pässword", 4).unwrap();
        let users = parse(&format!(
            "# ours\r\n\r\n 张伟 : {hash} : Operator # on call\rbo:-\r\n"
        ))
        .unwrap();
        assert_eq!(users["张伟"].role, Role::Operator);
        assert!(verify("pässword", users["张伟"].hash.as_deref()));
        assert!(!verify("password", Some(&hash)) && !verify("", None));
        let expected = User {
            hash: None,
            role: Role::Viewer,
        };
        assert_eq!(users["bo"], expected);
    }

    #[test]
    fn an_error_names_the_line_but_not_its_secret() {
        for (text, cause) in [
            ("", "no user is listed"),
            ("a:-\nsecret", "line 2: expected NAME:HASH:ROLE"),
            ("a:secret:viewer", "line 1: the hash is not bcrypt"),
            ("a:-:secret", "line 1: the role must be"),
            ("a:-\na:-:operator", "line 2: user `a` is listed twice"),
        ] {
            let error = format!("{:#}", parse(text).unwrap_err());
            assert!(
                error.starts_with(cause) && !error.contains("secret"),
                "{error}"
            );
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn only_the_word_operator_makes_an_operator(
            text in "([ab: #-]|\\$2b\\$04\\$|é|viewer|\n){0,12}"
        ) {
            let users = parse(&text).unwrap_or_default();
            prop_assert!(users.values().all(|user| user.role == Role::Viewer));
        }
    }
}
