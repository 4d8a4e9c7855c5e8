//! The file of products: what `codis-admin --dashboard-list` prints and people edit.

use std::path::Path;

use anyhow::Context as _;
use codis_core::json;
use codis_runtime::config::read_text;
use codis_runtime::secret::check_address;
use serde::Deserialize;
use serde_json::Value;

use super::directory::Dashboards;

/// An entry of the file.
#[derive(Debug, Deserialize)]
struct Row {
    name: String,
    #[serde(default)]
    dashboard: String,
}

/// The parsed file.
#[derive(Debug, Default)]
pub(crate) struct List {
    /// The products of all valid entries.
    pub dashboards: Dashboards,
    /// A warning for each invalid entry.
    pub doubts: Vec<String>,
}

/// Reads the file.
///
/// # Errors
/// It cannot be read, or is not a list.
pub(crate) fn load(file: &Path) -> anyhow::Result<List> {
    let text = read_text(file).map_err(anyhow::Error::from);
    text.and_then(|text| parse(&text))
        .with_context(|| format!("cannot read {}", file.display()))
}

fn parse(text: &str) -> anyhow::Result<List> {
    let rows: Vec<Value> = json::decode_file(text)
        .context("expected the output of `codis-admin --dashboard-list`: [{name, dashboard}]")?;
    let mut list = List::default();
    for (index, row) in rows.into_iter().enumerate() {
        let number = index + 1;
        match serde_json::from_value::<Row>(row) {
            Ok(Row { name, .. }) if name.trim().is_empty() => {
                let doubt = format!("entry {number} has an empty name and is ignored");
                list.doubts.push(doubt);
            }
            Ok(Row { name, dashboard }) => {
                if let Err(error) = check_address("its address", &dashboard) {
                    let doubt = format!("entry {number} is ignored: {error}");
                    list.doubts.push(doubt);
                    continue;
                }
                let (name, dashboard) = (name.trim().to_owned(), dashboard.trim().to_owned());
                if list.dashboards.contains_key(&name) {
                    let doubt = format!("cluster {name} is listed twice: using entry {number}");
                    list.doubts.push(doubt);
                }
                list.dashboards.insert(name, dashboard);
            }
            Err(error) => {
                let doubt =
                    format!("entry {number} does not have the form {{name, dashboard}}: {error}");
                list.doubts.push(doubt);
            }
        }
    }
    Ok(list)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(text: &str) -> (String, Vec<String>) {
        let List { dashboards, doubts } = parse(text).unwrap();
        let rows: Vec<_> = dashboards.iter().collect();
        (format!("{rows:?}"), doubts)
    }

    #[test]
    fn the_file_has_the_form_of_dashboard_list() {
        let text = r#"[{"name": "b ", "dashboard": " h:1"}, {"Name": "a", "more": 1},]"#;
        let rows = r#"[("a", ""), ("b", "h:1")]"#.to_owned();
        assert_eq!(shown(text), (rows, Vec::new()));
        for bad in ["", "{}", r#"[{"name": "a"}"#] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn an_entry_that_cannot_be_used_takes_nothing_from_the_others() {
        let text = r#"[{"name": "a", "dashboard": "h:1"}, {"dashboard": "h:2"}, 7, {"name": ""},
                       {"name": "a", "dashboard": "h:3"}]"#;
        let (rows, doubts) = shown(text);
        assert_eq!(rows, r#"[("a", "h:3")]"#);
        assert_eq!(doubts.len(), 4);
        assert_eq!(
            doubts[0],
            "entry 2 does not have the form {name, dashboard}: missing field `name`"
        );
        assert_eq!(doubts[3], "cluster a is listed twice: using entry 5");
    }
}
