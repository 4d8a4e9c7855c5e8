//! The HTTP routes in the code of the daemons, and those on the page that lists them.

use std::collections::BTreeSet;

use crate::files::Tree;

/// Where the API of a dashboard is nested: its files name paths from there on.
const DASHBOARD_API: (&str, &str) = ("dashboard/src/api", "/api/topom");
/// Paths of a dashboard that are not nested.
const DASHBOARD_PAGES: [&str; 2] = ["/topom", "/debug"];
/// Code that serves no user.
const TESTS: [&str; 3] = ["chaos-tests/", "/tests/", "/benches/"];

/// `METHOD path` of every route that a daemon serves.
pub(crate) fn served(tree: &Tree) -> BTreeSet<String> {
    let files = tree.with_extension(&["rs"]);
    let files = files.filter(|file| !TESTS.iter().any(|part| file.path.contains(part)));
    let routes = files.flat_map(|file| {
        let calls = file.text.split(".route(").skip(1);
        calls.filter_map(|call| {
            let (path, handler) = call.trim_start().split_once(',')?;
            let path = match path.strip_prefix('"') {
                Some(path) => path.strip_suffix('"')?.to_owned(),
                None => constant(tree, path)?,
            };
            let method = handler.trim_start().split('(').next()?;
            let method = if method == "any" {
                "any".to_owned()
            } else {
                method.to_uppercase()
            };
            let is_page = path == "/" || DASHBOARD_PAGES.iter().any(|page| path.starts_with(page));
            let nest = if file.path.starts_with(DASHBOARD_API.0) && !is_page {
                DASHBOARD_API.1
            } else {
                ""
            };
            Some(format!("{method} {nest}{path}"))
        })
    });
    routes.collect()
}

/// The text of a constant; nothing for another expression.
fn constant(tree: &Tree, name: &str) -> Option<String> {
    let start = format!("const {name}: &str = \"");
    let mut files = tree.with_extension(&["rs"]);
    let rest = files.find_map(|file| Some(file.text.split_once(&start)?.1))?;
    Some(rest.split_once('"')?.0.to_owned())
}

/// `METHOD path` of every row `| METHOD | `path` | ...` of a page.
pub(crate) fn listed(page: &str) -> BTreeSet<String> {
    let rows = page.lines().filter_map(|line| {
        let (method, rest) = line.strip_prefix("| ")?.split_once(" | `/")?;
        let (path, _) = rest.split_once('`')?;
        Some(format!("{method} /{path}"))
    });
    rows.collect()
}
