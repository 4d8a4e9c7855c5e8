//! Rules for the manual: its links, and references to it from other files.

use std::path::Path;

use crate::files::{Tree, fail_if_any};

/// Returns the targets of the links of a Markdown text that stay in the repository.
fn links(text: &str) -> Vec<&str> {
    let targets = text.split("](").skip(1);
    let targets = targets.map(|after| after.split(')').next().unwrap_or(after));
    let is_local = |target: &&str| !target.contains("://") && !target.starts_with("mailto:");
    targets.filter(is_local).collect()
}

/// Returns the anchors that Markdown viewers derive from the headings of a text.
fn anchors(text: &str) -> Vec<String> {
    let prose = text.split("\n```").step_by(2).flat_map(str::lines);
    let headings = prose.filter_map(|line| line.strip_prefix('#'));
    let anchor = |heading: &str| {
        let title = heading.trim_start_matches('#').trim().to_lowercase();
        let is_kept = |c: &char| c.is_alphanumeric() || " -_".contains(*c);
        let title: String = title.chars().filter(is_kept).collect();
        title.replace(' ', "-")
    };
    headings.map(anchor).collect()
}

/// Whether `link` leads to a file, and to a heading of it if it names one.
fn leads_somewhere(from: &Path, link: &str) -> bool {
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = match path {
        "" => from.to_owned(),
        _ => from.with_file_name(path),
    };
    if anchor.is_empty() {
        return target.exists();
    }
    let text = std::fs::read_to_string(target).unwrap_or_default();
    anchors(&text).iter().any(|known| known == anchor)
}

#[test]
fn links_lead_somewhere() {
    let tree = Tree::read();
    let dead = tree.with_extension(&["md"]).flat_map(|file| {
        let from = tree.root.join(&file.path);
        let links = links(&file.text).into_iter();
        let dead = links.filter(move |link| !leads_somewhere(&from, link));
        dead.map(|link| format!("{}: {link}", file.path))
    });
    fail_if_any("dead links", dead);
}

/// Messages, comments and config files refer to pages by their path in the repository.
#[test]
fn pages_that_other_files_name_exist() {
    let tree = Tree::read();
    let is_other = |path: &str| !path.ends_with(".md") && !path.starts_with("chaos-tests/tidy/");
    let files = tree.files.iter().filter(|file| is_other(&file.path));
    let gone = files.flat_map(|file| {
        let is_in_path = |c: char| c.is_ascii_alphanumeric() || "/.-#".contains(c);
        let words = file.text.split(move |c| !is_in_path(c));
        let pages =
            words.filter_map(|word| Some(word[word.find("docs/")?..].trim_end_matches('.')));
        let readme = tree.root.join("README.md");
        let gone =
            pages.filter(move |page| page.contains(".md") && !leads_somewhere(&readme, page));
        gone.map(|page| format!("{}: {page}", file.path))
    });
    fail_if_any("references to missing pages", gone);
}

#[test]
fn links_and_anchors_are_found() {
    let text = "[a](x.md#part) [b](https://h/y) [c](#here) [d](dir/)";
    assert_eq!(links(text), ["x.md#part", "#here", "dir/"]);
    let text = "# A: `b_c`\n```\n# comment\n```\n## In-sync set\n";
    assert_eq!(anchors(text), ["a-b_c", "in-sync-set"]);
}
