//! Checks the files that an operator adds to the folder. `join` runs the programs' own checks too.

use std::collections::BTreeMap;

use anyhow::{anyhow, bail, ensure};
use object_store::aws::AmazonS3ConfigKey;

use super::layout::Layout;
use super::secrets::{Secret, Secrets};
use crate::apply::cluster::Backup;

const METADATA: &str = "CODIS_BACKUP_METADATA_CREDENTIALS";
const KEYS: [&str; 2] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];

/// Returns the digest that a proxy reports for these users, or why it would refuse them.
pub(crate) fn users_digest(text: &str, secrets: &Secrets) -> anyhow::Result<String> {
    let key = secrets.require(Secret::Server)?;
    codis_acl::proxy::users_digest(text.as_bytes(), key).map_err(|it| anyhow!("{it}"))
}

/// Reads `bucket.env`. No error quotes the file.
pub(crate) fn bucket_variables(text: &str) -> anyhow::Result<BTreeMap<String, String>> {
    let mut variables = BTreeMap::new();
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let line = line.strip_prefix("export ").unwrap_or(line);
        let (name, value) = line.split_once('=').unwrap_or_default();
        let (name, value) = (name.trim().to_ascii_uppercase(), value.trim());
        let is_known = name
            .to_ascii_lowercase()
            .parse::<AmazonS3ConfigKey>()
            .is_ok();
        ensure!(
            (is_known && name.starts_with("AWS_")) || [METADATA, "AWS_CA_BUNDLE"].contains(&&*name),
            "line {number} must set a variable of S3, such as {}, AWS_REGION or AWS_ENDPOINT",
            KEYS.join(", ")
        );
        let unquoted = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
        let value = unquoted('"').or(unquoted('\'')).unwrap_or(value);
        let is_plain = |c: char| c.is_ascii_graphic() && !"\"'\\".contains(c);
        ensure!(
            !value.is_empty() && value.chars().all(is_plain),
            "line {number}: the value must be ASCII, without spaces, quotes and backslashes. A \
             comment needs a line of its own"
        );
        let earlier = variables.insert(name, value.to_owned());
        ensure!(earlier.is_none(), "line {number} sets a variable again");
    }
    ensure!(
        variables.contains_key(METADATA) || KEYS.iter().all(|it| variables.contains_key(*it)),
        "it must set {}, or {METADATA}=yes",
        KEYS.join(" and ")
    );
    Ok(variables)
}

/// Returns why a program would refuse one of [`Secret::EXTRAS`].
pub(crate) fn check(extra: Secret, text: &str, secrets: &Secrets) -> anyhow::Result<()> {
    match extra {
        Secret::Users => users_digest(text, secrets).map(drop),
        Secret::Bucket => bucket_variables(text).map(drop),
        _ => Ok(()),
    }
}

/// Refuses a bucket without keys, and keys without a bucket.
pub(crate) fn check_bucket(layout: &Layout, secrets: &Secrets) -> anyhow::Result<()> {
    let has_bucket = layout.cluster.backup.iter().any(Backup::is_in_bucket);
    match (has_bucket, secrets.get(Secret::Bucket).is_some()) {
        (true, false) => {
            bail!("[backup] names a bucket: put its keys into bucket.env in the folder")
        }
        (false, true) => bail!(
            "the folder has bucket.env, but no [backup] names a bucket: add that, or delete the \
             file"
        ),
        _ => Ok(()),
    }
}

/// Returns the file that an operator has probably meant by `name`, which `init` would ignore.
pub(crate) fn meant(name: &str) -> Option<Secret> {
    let name = name.to_lowercase();
    let name = name.trim_end_matches(".txt").trim();
    let is_backup = name.ends_with('~') || name.starts_with(['.', '#']);
    Secret::EXTRAS.into_iter().find(|extra| {
        let is_as_on_host = extra.on_host().ends_with(&format!("/{name}"));
        !is_backup && (is_as_on_host || strsim::damerau_levenshtein(name, extra.file_name()) <= 2)
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    use super::*;

    #[test]
    fn the_keys_of_a_bucket_work_as_people_write_them() {
        let text = "# keys\nexport AWS_ACCESS_KEY_ID=\"a\"\n\n aws_secret_access_key = b#$=/\n";
        let values = Vec::from_iter(bucket_variables(text).unwrap().into_values());
        assert_eq!(values, ["a", "b#$=/"]);
        for (more, cause) in [
            ("AWS_REGOIN=hunter2", "line 5 must set"),
            ("hunter2", "line 5 must set"),
            ("TARGET=hunter2", "line 5 must set"),
            ("AWS_REGION=hunter2 # here", "line of its own"),
            ("AWS_ACCESS_KEY_ID=hunter2", "again"),
        ] {
            let error = bucket_variables(&format!("{text}{more}"))
                .unwrap_err()
                .to_string();
            assert!(
                error.contains(cause) && !error.contains("hunter2"),
                "{error}"
            );
        }
        assert!(bucket_variables("AWS_ACCESS_KEY_ID=a").is_err());
    }

    proptest! {
        #![proptest_config(Config { rng_seed: RngSeed::Fixed(57), ..Config::default() })]

        #[test]
        fn no_accepted_value_can_leave_its_quotes(value in "[ -~\n]{0,6}") {
            let read = bucket_variables(&format!("{METADATA}={value}")).unwrap_or_default();
            prop_assert!(read.values().all(|it| !it.contains(['\'', '\\', '\n'])));
        }
    }
}
