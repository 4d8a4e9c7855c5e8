//! Words and paths in texts. Words that must not occur are put together here from halves, so that
//! this file does not hold them.

/// Extensions of the files that are held to the rules of texts; no extension is a script or the
/// Makefile.
pub(crate) const OURS: &[&str] = &["rs", "js", "sh", "toml", "md", "conf", ""];

/// Marks of unfinished work.
pub(crate) fn leftovers() -> Vec<String> {
    [
        ("TO", "DO"),
        ("FIX", "ME"),
        ("todo", "!("),
        ("unimplemented", "!("),
    ]
    .iter()
    .map(|(head, tail)| format!("{head}{tail}"))
    .collect()
}

/// Directories that differ between machines.
pub(crate) fn machine_roots() -> Vec<String> {
    ["work", "home", "root", "Users"]
        .iter()
        .map(|name| format!("/{name}/"))
        .collect()
}

/// Whether `line` names a file below `root`: the slash must start a path, not continue one.
pub(crate) fn has_path_below(line: &str, root: &str) -> bool {
    line.match_indices(root).any(|(at, _)| {
        let before = line[..at].chars().next_back();
        before.is_none_or(|c| !c.is_alphanumeric() && !"._-/}".contains(c))
    })
}

/// Paths of files that a Markdown text names as code: "`", then folders and a name with an
/// extension.
pub(crate) fn named_files(text: &str) -> Vec<&str> {
    let words = text.split('`').skip(1).step_by(2);
    let is_file = |word: &&str| {
        let plain = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
        let name = word.rsplit_once('/').map(|(_, name)| name);
        word.chars().all(plain) && name.is_some_and(|name| name.contains('.'))
    };
    words.filter(is_file).collect()
}

#[test]
fn files_are_distinguished_from_other_code() {
    let text = "`a/b.rs` `a/b` `x.rs` `GET /a.b?c` a/c.rs `d/e-f.toml`";
    assert_eq!(named_files(text), ["a/b.rs", "d/e-f.toml"]);
}

#[test]
fn a_machine_path_is_distinguished_from_a_part_of_one() {
    let root = &machine_roots()[0];
    assert!(has_path_below(&format!("at {root}x"), root));
    assert!(!has_path_below(&format!("net{root}x"), root));
}
