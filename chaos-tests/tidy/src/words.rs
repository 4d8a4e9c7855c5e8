//! Words that messages, comments and docs must not use, and the test that looks for them.
//!
//! The list is short on purpose: it has words for which the field has a more usual one, and
//! synonyms of terms that have one name in this project.

use crate::files::{Tree, fail_if_any};
use crate::prose;

/// Phrases of one or two words, and what to write instead.
const AVOIDED: &[(&[&str], &str)] = &[
    (&["gives"], "returns, provides"),
    (&["anew"], "again, restart, retry"),
    (&["told", "tells"], "notified, sends, reports, shows"),
    (&["hears", "heard"], "receives, received"),
    (&["under way"], "in progress, in flight"),
    (&["in step"], "in sync"),
    (&["mend", "mends", "mended"], "fix"),
    (&["go on", "goes on", "went on"], "continue"),
    (&["for good"], "permanently"),
    (&["at rest"], "idle"),
    (
        &["nobody", "somebody", "whoever"],
        "a noun: no sentinel, another client, any proxy",
    ),
    (
        &["slot move", "slot moves", "slot transfer", "carrier"],
        "migration",
    ),
    (
        &["codis-server", "codis-servers"],
        "codis-server 3.2, codis-server-start or server",
    ),
];

/// An occurrence of an avoided phrase.
#[derive(Debug, PartialEq, Eq)]
struct Hit {
    /// Line breaks before the phrase.
    lines_before: usize,
    phrase: String,
    replacement: &'static str,
}

/// A word of a text. Paths, flags, unit names and placeholders count as one word each.
struct Word<'a> {
    text: &'a str,
    offset: usize,
    /// No punctuation separates it from the previous word.
    is_joined: bool,
}

fn words(text: &str) -> Vec<Word<'_>> {
    let is_in_word = |at: usize, c: char| {
        let is_inner_dot = c == '.' && text[at + 1..].starts_with(char::is_alphanumeric);
        c.is_alphanumeric() || "_-/@{".contains(c) || is_inner_dot
    };
    let mut found = Vec::new();
    let (mut start, mut is_joined) = (None, false);
    for (at, c) in text.char_indices().chain([(text.len(), ' ')]) {
        if is_in_word(at, c) {
            start = start.or(Some(at));
            continue;
        }
        if let Some(offset) = start.take() {
            found.push(Word {
                text: &text[offset..at],
                offset,
                is_joined,
            });
            is_joined = true;
        }
        // Comment markers, emphasis and line continuations do not end a phrase.
        is_joined &= c.is_whitespace() || "#*>\\".contains(c);
    }
    found
}

/// Whether the word after `phrase` makes it acceptable.
fn is_excused(phrase: &str, next: &str) -> bool {
    match phrase {
        "codis-server" => next == "3.2",
        "in step" => next.starts_with(|c: char| c.is_ascii_digit()),
        _ => false,
    }
}

fn hits(text: &str) -> Vec<Hit> {
    let words = words(text);
    let joined = |index: usize| words.get(index).filter(|word| word.is_joined);
    let mut found = Vec::new();
    for (index, word) in words.iter().enumerate() {
        let one = word.text.to_lowercase();
        let two = joined(index + 1).map(|next| format!("{one} {}", next.text.to_lowercase()));
        for (length, phrase) in (1..).zip([one].into_iter().chain(two)) {
            let entry = AVOIDED
                .iter()
                .find(|(phrases, _)| phrases.contains(&phrase.as_str()));
            let next = joined(index + length).map_or("", |word| word.text);
            if let Some(&(_, replacement)) = entry.filter(|_| !is_excused(&phrase, next)) {
                found.push(Hit {
                    lines_before: text[..word.offset].matches('\n').count(),
                    phrase,
                    replacement,
                });
            }
        }
    }
    found
}

#[test]
fn messages_and_docs_use_standard_words() {
    let tree = Tree::read();
    let mut found = Vec::new();
    for file in &tree.files {
        for passage in prose::passages(file) {
            found.extend(hits(&passage.text).into_iter().map(|hit| {
                let (path, line) = (&file.path, passage.line + hit.lines_before);
                format!("{path}:{line}: {:?}: write {}", hit.phrase, hit.replacement)
            }));
        }
    }
    fail_if_any("words to avoid", found.into_iter());
}

fn phrases(text: &str) -> Vec<String> {
    hits(text).into_iter().map(|hit| hit.phrase).collect()
}

#[test]
fn only_whole_words_match() {
    assert_eq!(phrases("Gives up; recommend, amended, {heard}"), ["gives"]);
    assert!(phrases("they go. On a host, in steps, in step 3").is_empty());
}

#[test]
fn a_phrase_matches_across_a_line_break() {
    let hit = Hit {
        lines_before: 1,
        phrase: "under way".to_owned(),
        replacement: "in progress, in flight",
    };
    assert_eq!(hits("# a\n# copy is under\n# way."), [hit]);
    assert_eq!(phrases("it goes \\\n    on"), ["goes on"]);
}

#[test]
fn the_name_of_two_programs_needs_a_qualifier() {
    let qualified = "codis-server\n3.2, codis-server-start, codis-server@6379, /etc/codis-server";
    assert!(phrases(qualified).is_empty());
    let bare = "two codis-servers, a codis-server.";
    assert_eq!(phrases(bare), ["codis-servers", "codis-server"]);
}
