//! Manifests: versions, lints and package data stand in the root manifest alone.

use toml::de::{DeTable, DeValue, Error};

use super::files::Tree;

/// Reads a TOML text.
pub(crate) fn parse(text: &str) -> Result<DeTable<'_>, Error> {
    DeTable::parse(text).map(toml::Spanned::into_inner)
}

/// What members state by themselves and should not, one line each.
pub(crate) fn deviations(tree: &Tree) -> Vec<String> {
    let read = |path: &str| {
        let file = tree.files.iter().find(|file| file.path == path);
        let file = file.unwrap_or_else(|| panic!("{path} is missing"));
        parse(&file.text).unwrap()
    };
    let root = read("Cargo.toml");
    let members = root["workspace"].get_ref()["members"].get_ref();
    let mut found = Vec::new();
    for member in members.as_array().unwrap().iter() {
        let member = member.get_ref().as_str().unwrap();
        let manifest = read(&format!("{member}/Cargo.toml"));
        let mut say = |what: &str| found.push(format!("{member}/Cargo.toml: {what}"));
        if !from_workspace(manifest["lints"].get_ref()) {
            say("[lints] must say workspace = true");
        }
        for key in ["version", "edition", "rust-version", "license", "publish"] {
            let package = manifest["package"].get_ref();
            if !package
                .get(key)
                .is_some_and(|value| from_workspace(value.get_ref()))
            {
                say(&format!("{key} must say workspace = true"));
            }
        }
        for table in ["dependencies", "dev-dependencies", "build-dependencies"] {
            let table = manifest
                .get(table)
                .and_then(|table| table.get_ref().as_table());
            let entries = table.into_iter().flatten();
            for (name, _) in entries.filter(|(_, value)| !from_workspace(value.get_ref())) {
                say(&format!("{} must say workspace = true", name.get_ref()));
            }
        }
    }
    found
}

fn from_workspace(value: &DeValue<'_>) -> bool {
    value
        .get("workspace")
        .and_then(|value| value.get_ref().as_bool())
        == Some(true)
}
