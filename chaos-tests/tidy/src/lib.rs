//! Tests of what compilers do not check in this repository: sizes, words, links, manifests.

#![cfg(test)]
#![allow(clippy::unwrap_used, reason = "a test that cannot continue fails")]

mod files;
mod layers;
mod manifests;
mod manual;
mod prose;
mod routes;
mod rust;
mod texts;
mod words;

use files::{Tree, fail_if_any};

#[test]
fn files_are_short() {
    const LINES_MAX: usize = 500;
    let tree = Tree::read();
    let long = tree
        .with_extension(&["rs", "js", "sh", ""])
        .filter_map(|file| {
            let lines = file.text.lines().count();
            (lines > LINES_MAX).then(|| format!("{}: {lines} lines, split it", file.path))
        });
    fail_if_any("files of more than 500 lines", long);
}

#[test]
fn playbooks_use_the_shipped_down_after() {
    let tree = Tree::read();
    let value = |path: &str, key: &str| {
        let text = std::fs::read_to_string(tree.root.join(path)).unwrap();
        let value = text.lines().find_map(|line| line.strip_prefix(key));
        value.unwrap().trim_matches('"').to_owned()
    };
    let shipped = value("conf/dashboard.toml", "sentinel_down_after = ");
    let defaults = "playbooks/roles/codis/defaults/main.yml";
    let used = value(defaults, "codis_down_after: ");
    assert_eq!(used, shipped);
    let tested = value("playbooks/tests/story.py", "DOWN_AFTER_SECONDS = ");
    assert_eq!(tested.replace(".0", "s"), shipped);
}

#[test]
fn no_file_is_empty() {
    let tree = Tree::read();
    let empty = tree.with_extension(texts::OURS).filter_map(|file| {
        let is_empty = file.text.trim().is_empty();
        is_empty.then(|| file.path.clone())
    });
    fail_if_any("files with nothing in them", empty);
}

#[test]
fn rust_lines_fit_the_width() {
    const WIDTH_MAX: usize = 100;
    let tree = Tree::read();
    let wide = tree.lines(&["rs"]).filter_map(|(place, line)| {
        let width = line.chars().count();
        (width > WIDTH_MAX).then(|| format!("{place}: {width} columns"))
    });
    fail_if_any("lines of more than 100 columns", wide);
}

#[test]
fn functions_fit_a_screen() {
    const LINES_MAX: usize = 70;
    let tree = Tree::read();
    let long = tree.with_extension(&["rs"]).flat_map(|file| {
        let functions = rust::functions(&file.text).into_iter();
        functions.filter_map(|function| {
            let (line, lines) = (function.line, function.lines);
            let text = format!("{}:{line}: {} has {lines} lines", file.path, function.name);
            (lines > LINES_MAX).then_some(text)
        })
    });
    fail_if_any("functions of more than 70 lines", long);
}

#[test]
fn unsafe_code_is_only_in_files_that_say_so() {
    let tree = Tree::read();
    let hidden = tree.lines(&["rs"]).filter_map(|(place, line)| {
        let has = ["unsafe {", "unsafe fn", "unsafe impl"]
            .iter()
            .any(|words| {
                line.trim_start().starts_with(words) || line.contains(&format!(" {words}"))
            });
        let said = place.contains("unsafe") || place.contains("tidy/src");
        (has && !said && !line.trim_start().starts_with("//")).then_some(place)
    });
    fail_if_any("unsafe code in files whose name does not say so", hidden);
}

#[test]
fn integration_tests_can_be_skipped() {
    // The simulator needs nothing. The tests of the attribute must not depend on it.
    const EXEMPT: [&str; 2] = ["chaos-tests/sim/", "chaos-tests/tests/it/skips.rs"];
    let tree = Tree::read();
    let plain = tree.lines(&["rs"]).filter_map(|(place, line)| {
        let is_plain = line.contains("#[test]") || line.contains("#[tokio::test");
        let is_exempt = EXEMPT.iter().any(|path| place.starts_with(path));
        (is_plain && place.contains("/tests/it/") && !is_exempt).then_some(place)
    });
    fail_if_any("integration tests without #[codis_bed::test]", plain);
}

#[test]
fn nothing_is_left_unfinished() {
    let tree = Tree::read();
    let words = texts::leftovers();
    let found = tree.lines(texts::OURS).filter_map(|(place, line)| {
        let word = words.iter().find(|word| line.contains(word.as_str()))?;
        Some(format!("{place}: {word}"))
    });
    fail_if_any("unfinished places", found);
}

#[test]
fn no_line_ends_in_blanks() {
    let tree = Tree::read();
    let loose = tree.lines(texts::OURS).filter_map(|(place, line)| {
        let ends = line.ends_with([' ', '\t']) || line.ends_with('\r');
        ends.then_some(place)
    });
    let open = tree.with_extension(texts::OURS).filter_map(|file| {
        let ends =
            file.text.is_empty() || (file.text.ends_with('\n') && !file.text.ends_with("\n\n"));
        (!ends).then(|| format!("{}: must end in one line break", file.path))
    });
    fail_if_any("loose line ends", loose.chain(open));
}

#[test]
fn no_path_belongs_to_one_machine() {
    let tree = Tree::read();
    let roots = texts::machine_roots();
    let found = tree.lines(texts::OURS).filter_map(|(place, line)| {
        let root = roots
            .iter()
            .find(|root| texts::has_path_below(line, root))?;
        Some(format!("{place}: {root}"))
    });
    fail_if_any("paths of one machine", found);
}

#[test]
fn the_map_of_the_code_names_files_that_exist() {
    let tree = Tree::read();
    for page in ["ARCHITECTURE.md", "docs/internals/code-map.md"] {
        let map = std::fs::read_to_string(tree.root.join(page)).unwrap();
        let named = texts::named_files(&map).into_iter();
        let gone = named.filter(|path| !tree.root.join(path).exists());
        let what = format!("files in {page} that do not exist");
        fail_if_any(&what, gone.map(str::to_owned));
    }
}

#[test]
fn every_http_route_is_listed() {
    const PAGE: &str = "docs/reference/http-api.md";
    let tree = Tree::read();
    let page = std::fs::read_to_string(tree.root.join(PAGE)).unwrap();
    let (served, listed) = (routes::served(&tree), routes::listed(&page));
    assert!(served.len() > 50, "found only {served:?}");
    let missing = served.difference(&listed);
    fail_if_any(&format!("routes without a row in {PAGE}"), missing.cloned());
    let gone = listed.difference(&served);
    fail_if_any(&format!("rows of {PAGE} without a route"), gone.cloned());
}

#[test]
fn scripts_can_be_run() {
    use std::os::unix::fs::PermissionsExt as _;
    let tree = Tree::read();
    let broken = tree.with_extension(&["sh", ""]).filter_map(|file| {
        let mode = std::fs::metadata(tree.root.join(&file.path))
            .unwrap()
            .permissions()
            .mode();
        let is_script = file.text.starts_with("#!");
        (is_script != (mode & 0o100 != 0)).then(|| file.path.clone())
    });
    fail_if_any("scripts that are not executable, or the reverse", broken);
}

#[test]
fn toml_files_parse() {
    let tree = Tree::read();
    let broken = tree.with_extension(&["toml"]).filter_map(|file| {
        let error = manifests::parse(&file.text).err()?;
        Some(format!("{}: {error}", file.path))
    });
    fail_if_any("broken TOML", broken);
}

#[test]
fn manifests_take_everything_from_the_workspace() {
    let tree = Tree::read();
    fail_if_any(
        "manifests with settings of their own",
        manifests::deviations(&tree).into_iter(),
    );
}
