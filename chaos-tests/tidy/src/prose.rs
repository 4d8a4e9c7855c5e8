//! Extracts the text that people read from a file: messages, help, docs and comments.

use std::path::Path;

use crate::files::File;

/// Replaces code in a passage. It is punctuation, so no phrase matches across it.
const GAP: char = '|';

/// Text with its line breaks preserved.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Passage {
    /// The line of the file on which it starts, from 1.
    pub line: usize,
    pub text: String,
}

/// Returns the passages of `file` to which the word list applies.
pub(crate) fn passages(file: &File) -> Vec<Passage> {
    let path = file.path.as_str();
    let whole = |text| vec![Passage { line: 1, text }];
    match Path::new(path).extension().and_then(|text| text.to_str()) {
        Some("rs") => rust(&file.text, !is_test(path)),
        Some("md") if path.starts_with("docs/") || !path.contains('/') => {
            whole(without_code(&file.text))
        }
        Some("js" | "html") if path.starts_with("fe/ui/") => whole(without_comments(&file.text)),
        _ if path.starts_with("conf/") => whole(without_code(&file.text)),
        _ => Vec::new(),
    }
}

fn is_test(path: &str) -> bool {
    const CRATES: [&str; 3] = ["chaos-tests/bed/", "chaos-tests/sim/", "chaos-tests/tidy/"];
    let is_test_part = |part: &str| {
        ["tests", "benches", "fuzz", "tests.rs"].contains(&part) || part.ends_with("_tests.rs")
    };
    path.split('/').any(is_test_part) || CRATES.iter().any(|name| path.starts_with(name))
}

/// Masks the code blocks, code spans and link targets of Markdown.
fn without_code(text: &str) -> String {
    let mut kept = String::new();
    let (mut in_block, mut closer) = (false, None);
    for line in text.lines() {
        let is_fence = line.trim_start().starts_with("```");
        in_block ^= is_fence;
        if is_fence || in_block || line.trim().is_empty() {
            // An unmatched backtick must not hide more than its paragraph.
            closer = None;
            kept.extend([GAP, '\n']);
            continue;
        }
        let mut previous = ' ';
        for c in line.chars() {
            let was_code = closer.is_some();
            closer = match (closer, c) {
                (None, '`') => Some('`'),
                (None, '(') if previous == ']' => Some(')'),
                _ => closer.filter(|closer| *closer != c),
            };
            kept.push(if was_code { GAP } else { c });
            previous = c;
        }
        kept.push('\n');
    }
    kept
}

/// Empties the comment lines of JavaScript, and removes the keys at the start of lines.
fn without_comments(text: &str) -> String {
    let lines = text.lines().map(|line| {
        let code = line.trim_start();
        let is_comment = ["//", "/*", "*"].iter().any(|mark| code.starts_with(mark));
        // The key of an object may be a name in the API.
        let key = code
            .split_once(": ")
            .filter(|it| it.0.chars().all(char::is_alphanumeric));
        if is_comment {
            ""
        } else {
            key.map_or(line, |it| it.1)
        }
    });
    lines.collect::<Vec<_>>().join("\n")
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Token {
    Comment,
    String,
    Other,
}

/// Returns the kind and the length in bytes of the first token of non-empty Rust source.
fn token(rest: &str) -> (Token, usize) {
    if rest.starts_with("//") {
        return (Token::Comment, rest.find('\n').unwrap_or(rest.len()));
    }
    if let Some(raw) = rest.strip_prefix('r') {
        let hashes = raw.len() - raw.trim_start_matches('#').len();
        if let Some(body) = raw[hashes..].strip_prefix('"') {
            let end = format!("\"{}", &raw[..hashes]);
            let after = body.split_once(&end).map_or("", |(_, after)| after);
            return (Token::String, rest.len() - after.len());
        }
    }
    if rest.starts_with('"') {
        let mut is_escaped = false;
        let end = rest.bytes().skip(1).position(|byte| {
            let is_end = byte == b'"' && !is_escaped;
            is_escaped = byte == b'\\' && !is_escaped;
            is_end
        });
        return (Token::String, end.map_or(rest.len(), |end| end + 2));
    }
    // A quote in a character literal does not open a string.
    let quote = ["'\"'", "'\\\"'"].into_iter().find(|c| rest.starts_with(c));
    let first = rest.chars().next().map_or(1, char::len_utf8);
    (Token::Other, quote.map_or(first, str::len))
}

/// Whether `rest` starts with a module of unit tests, which is the last item of its file.
fn starts_tests(rest: &str) -> bool {
    let module = rest.strip_prefix("\n#[cfg(test)]\nmod ");
    let line = module.and_then(|module| module.lines().next());
    line.is_some_and(|line| line.ends_with('{'))
}

fn rust(source: &str, mut is_product: bool) -> Vec<Passage> {
    let mut found = Vec::new();
    let (mut at, mut line) = (0, 1);
    // Consecutive comment lines form one passage.
    let mut comment: Option<Passage> = None;
    while at < source.len() {
        let rest = &source[at..];
        let (kind, length) = token(rest);
        let text = &rest[..length];
        is_product &= !starts_tests(rest);
        if kind == Token::Comment {
            let passage = comment.get_or_insert_with(|| Passage {
                line,
                text: String::new(),
            });
            passage.text.push_str(text.trim_start_matches(['/', '!']));
        } else if !text.trim().is_empty() {
            found.extend(comment.take());
        } else if let Some(passage) = &mut comment {
            passage.text.push_str(text);
        }
        // A string without a space is a name, and the reason of a lint attribute is no message.
        let is_message = kind == Token::String && text.contains(' ');
        if is_product && is_message && !source[..at].ends_with("reason = ") {
            let text = text.replace("\\n", " ").replace("\\t", " ");
            found.push(Passage { line, text });
        }
        line += text.matches('\n').count();
        at += length;
    }
    found.extend(comment);
    for passage in &mut found {
        passage.text = without_code(&passage.text);
    }
    found
}

fn extracted(path: &str, lines: &[&str]) -> Vec<String> {
    let file = File {
        path: path.to_owned(),
        text: lines.join("\n"),
    };
    let found = passages(&file).into_iter().map(|passage| {
        let words = passage.text.split(|c: char| !c.is_alphanumeric());
        let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
        format!("{}: {}", passage.line, words.join(" "))
    });
    found.collect()
}

#[test]
fn rust_yields_comments_and_the_messages_of_the_product() {
    let source = [
        "// a \"b",
        "// c `d`",
        "fn f() { g('\"', \"name\", \"e \\\" f\", r#\"g \" h\"#) }",
        "/// About",
        "#[derive(Debug, clap::Parser)]",
        "struct Cli {",
        "    /// Help",
        "    flag: bool,",
        "}",
        "/// Private",
        "#[cfg(test)]",
        "mod tests { // i",
        "}",
        "#[cfg(test)]",
        "mod more {",
        "    const A: &str = \"j k\";",
        "}",
    ];
    let mut shown = vec!["1: a b c", "4: About", "7: Help", "10: Private", "12: i"];
    assert_eq!(extracted("a/tests/it/b.rs", &source), shown);
    shown.splice(1..1, ["3: e f", "3: r g h"]);
    assert_eq!(extracted("a/src/b.rs", &source), shown);
}

#[test]
fn code_in_docs_and_comments_of_the_page_are_skipped() {
    let page = ["a `b", "c` [d](e.md)", "```", "f", "```", "g `h", "", "i"];
    assert_eq!(extracted("docs/a.md", &page), ["1: a d g i"]);
    let script = ["// a", "/** b", " * c */", "t(`d`)"];
    assert_eq!(extracted("fe/ui/a.js", &script), ["1: t d"]);
}
