//! Removes secrets from invalid config lines before they appear in errors and logs.
//!
//! A misspelt directive may carry a password too, and a password may have slipped onto its own
//! line. A value is therefore shown only if its directive is known and takes no secret.

use super::directives::UNRECOGNIZED;
use super::load::UNBALANCED;
use super::server::is_known;

/// The replacement for a secret.
const HIDDEN: &str = "***";

/// Parts of the names of directives that take a secret, or of their misspellings.
const SECRET: [&str; 8] = [
    "masterauth",
    "primaryauth",
    "requirepass",
    "rename-command",
    "-pass",
    "_pass",
    "authpas",
    "sentinelpas",
];

/// Returns the line and its error message, with secrets replaced in both.
pub(crate) fn redact(line: &str, reason: &str) -> (String, String) {
    let words: Vec<&str> = line.split_ascii_whitespace().collect();
    let shown = match words.first() {
        Some(first) if first.eq_ignore_ascii_case("user") => redact_rules(&words),
        _ => redact_values(&words, reason),
    };
    if shown == words {
        return (line.to_owned(), reason.to_owned());
    }
    let mut reason = reason.to_owned();
    for quote in ['`', '\''] {
        let Some(start) = reason.find(quote).map(|at| at + 1) else {
            continue;
        };
        // The quoted value may contain quotes itself.
        let is_end = |at: &usize| matches!(reason[at + 1..].chars().next(), None | Some(':' | ' '));
        let quotes = reason[start..].match_indices(quote);
        if let Some(end) = quotes.map(|(at, _)| start + at).find(is_end)
            && !shown.iter().any(|word| *word == reason[start..end])
        {
            reason.replace_range(start..end, HIDDEN);
        }
    }
    (shown.join(" "), reason)
}

/// Returns true if a valid line sets a password.
pub(crate) fn has_password(line: &str) -> bool {
    let mut words = line.split_ascii_whitespace();
    match words
        .next()
        .unwrap_or_default()
        .to_ascii_lowercase()
        .as_str()
    {
        "user" => words.any(|rule| rule.trim_start_matches(['"', '\'']).starts_with('>')),
        "sentinel" => words.next().is_some_and(takes_secret),
        first => !first.starts_with('#') && takes_secret(first),
    }
}

fn takes_secret(word: &str) -> bool {
    let word = word.to_ascii_lowercase();
    SECRET.iter().any(|part| word.contains(part))
}

/// Returns true for a word that has the form of a directive or a user name.
fn is_name(word: &str) -> bool {
    let is_plain = |c: char| c.is_alphanumeric() || "-_.".contains(c);
    word.starts_with(char::is_alphabetic) && word.chars().all(is_plain)
}

fn redact_values(words: &[&str], reason: &str) -> Vec<String> {
    let first = words.first().copied().unwrap_or_default();
    let first = first.to_ascii_lowercase();
    let is_sentinel = first == "sentinel";
    let names = 1 + usize::from(is_sentinel);
    let is_understood = match is_sentinel {
        // `sentinel sentinel-psas PASSWORD` would be parsed as a directive about a master.
        true => {
            words.len() > 3
                && !words[1].to_ascii_lowercase().starts_with("auth")
                && ![UNRECOGNIZED, UNBALANCED].contains(&reason)
        }
        false => is_known(&first) || first.starts_with("tls-"),
    };
    let is_global = is_sentinel && words.len() == 3 && reason.starts_with('`');
    let is_keyword = |word: &str| is_name(word) && !word.contains(|c: char| c.is_ascii_digit());
    let is_trivial = |word: &str| matches!(word, "yes" | "no") || word.len() == 1;
    let mut shown = Vec::new();
    for (index, &word) in words.iter().enumerate() {
        let is_last = index + 1 == words.len();
        let is_safe = match index.checked_sub(1).map(|before| words[before]) {
            // Two lines may have been joined by mistake.
            Some(before) if takes_secret(before) || before.eq_ignore_ascii_case("user") => false,
            _ if word.contains(['@', '=']) || word.contains("-----") => false,
            _ if takes_secret(word) => {
                is_known(&word.to_ascii_lowercase()) || (is_keyword(word) && !is_last)
            }
            _ if is_understood || is_global || (is_sentinel && index == 0) => true,
            _ if index < names => is_keyword(word) && !is_last,
            _ => is_trivial(word),
        };
        if !is_safe {
            shown.push(HIDDEN.to_owned());
            break;
        }
        shown.push(word.to_owned());
    }
    shown
}

/// Redacts a `user` line. A word that is not a rule may be a password without its `>` prefix, and a
/// quoted password may contain spaces.
fn redact_rules(words: &[&str]) -> Vec<String> {
    const FLAGS: &str = "user on off nopass reset resetpass allkeys resetkeys allchannels \
                         resetchannels allcommands nocommands";
    let mut shown = Vec::new();
    let mut is_quoted = false;
    for (index, &word) in words.iter().enumerate() {
        let bare = word.trim_start_matches(['"', '\'']);
        if is_quoted {
            is_quoted = !word.ends_with(['"', '\'']);
            continue;
        }
        is_quoted = bare != word && !bare.ends_with(['"', '\'']);
        let is_flag = FLAGS.split(' ').any(|it| it.eq_ignore_ascii_case(word));
        let is_rule = word.starts_with(['+', '-', '~', '&', '%']) && !word.contains(['>', '<']);
        shown.push(match bare.chars().next() {
            Some(sign @ ('>' | '<' | '#' | '!')) => format!("{sign}{HIDDEN}"),
            _ if is_flag || is_rule || (index == 1 && is_name(word)) => word.to_owned(),
            _ => HIDDEN.to_owned(),
        });
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_hidden() {
        for (line, shown) in [
            ("port x", "port x"),
            ("requirepass a b", "requirepass ***"),
            ("REQUIREPASS", "REQUIREPASS"),
            ("requirpass secret", "requirpass ***"),
            ("requirepass=secret", "***"),
            ("secret", "***"),
            ("port 1 requirepass a", "port 1 requirepass ***"),
            ("sentinel auth-pass m a b", "sentinel auth-pass ***"),
            ("sentinel auth-pass secret", "sentinel auth-pass ***"),
            ("sentinel sentinel-pass x y", "sentinel sentinel-pass ***"),
            ("sentinel parallel-syncs m x", "sentinel parallel-syncs m x"),
            ("user bob on >x #abc +ping", "user bob on >*** #*** +ping"),
            ("user bob \">a b c\" +ping", "user bob >*** +ping"),
            ("user bob on secret", "user bob on ***"),
        ] {
            assert_eq!(redact(line, "wrong").0, shown);
        }
        let reason = redact("sentinel auth-pass se`cret", "no master `se`cret`").1;
        assert_eq!(reason, "no master `***`");
    }
}
