//! The notes below the status tables: the problems that the dashboard has found.

use std::collections::BTreeMap;

use codis_core::api::Problem;

/// The headings, worst first.
const HEADINGS: [(&str, &str); 4] = [
    (Problem::WRITES_FAIL, "Writes are failing"),
    (Problem::DATA_LOST, "Data was lost"),
    (Problem::DATA_AT_RISK, "One more fault would lose data"),
    (Problem::NOT_FENCED, "Not covered by the slot fence"),
];
/// The most groups that one line names.
const GROUPS_NAMED_MAX: usize = 8;

/// Returns a line for each text and proxy, with the groups that it applies to.
pub(crate) fn notes<'a>(problems: impl Iterator<Item = &'a Problem> + Clone) -> String {
    let mut notes = String::new();
    for (kind, heading) in HEADINGS {
        let mut lines: BTreeMap<(&str, &str), Vec<u32>> = BTreeMap::new();
        for problem in problems.clone().filter(|problem| problem.kind == kind) {
            let groups = lines.entry((&problem.proxy, &problem.text)).or_default();
            groups.extend((problem.group != 0).then_some(problem.group));
        }
        if !lines.is_empty() {
            notes.push_str(&format!("\n{heading}:\n"));
        }
        for ((proxy, text), mut groups) in lines {
            groups.dedup();
            let mut names = group_names(&groups);
            names.extend((!proxy.is_empty()).then(|| format!("proxy {proxy}")));
            let separator = if names.is_empty() { "" } else { ": " };
            notes.push_str(&format!("  {}{separator}{text}\n", names.join(", ")));
        }
    }
    notes
}

/// Returns a line for each proxy that has an error, given the address and the error of all.
pub(crate) fn slots_errors<'a>(proxies: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let failing = proxies.filter(|(_, error)| !error.is_empty());
    let lines: String = failing
        .map(|(addr, error)| format!("  proxy {addr}: {error}\n"))
        .collect();
    if lines.is_empty() {
        return lines;
    }
    format!("\nNot accepting slots:\n{lines}")
}

/// Returns the names of the first groups, and the number of the others.
pub(crate) fn group_names(groups: &[u32]) -> Vec<String> {
    let named = groups.iter().take(GROUPS_NAMED_MAX);
    let mut names: Vec<String> = named.map(|group| format!("group-{group}")).collect();
    let more = groups.len().saturating_sub(GROUPS_NAMED_MAX);
    names.extend((more > 0).then(|| format!("{more} more")));
    names
}

/// Changes the mark of a line that is otherwise fine to `!` if writes fail.
pub(crate) fn mark(mark: &mut char, problems: &[Problem]) {
    if *mark == ' ' && problems.iter().any(|it| it.kind == Problem::WRITES_FAIL) {
        *mark = '!';
    }
}
