//! The settings of S3: the variables `AWS_*`, and below them the profile that `AWS_PROFILE` names.

use std::collections::BTreeMap;
use std::{env, fs, io};

use anyhow::{Context as _, anyhow, ensure};
use codis_runtime::config::{TEXT_MAX, Text};
use configparser::ini::Ini;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::{Certificate, ClientOptions, RetryConfig};

/// Allows the credentials of a cloud's metadata service.
const METADATA: &str = "CODIS_BACKUP_METADATA_CREDENTIALS";
const KEY: &str = "aws_access_key_id";
const ENDPOINTS: [&str; 3] = ["aws_endpoint", "aws_endpoint_url", "aws_endpoint_url_s3"];
/// What a profile can set. Any variable of a row overrides the profile's whole row.
const OF_PROFILE: [&[&str]; 4] = [
    &[KEY, "aws_secret_access_key", "aws_session_token"],
    &["aws_region", "aws_default_region"],
    &ENDPOINTS,
    &["aws_ca_bundle"],
];

/// By the name of the variable, in lower case.
type Settings = BTreeMap<String, String>;

pub(crate) fn open(bucket: &str) -> anyhow::Result<AmazonS3> {
    let settings = read()?;
    let has = |name: &str| settings.contains_key(name);
    ensure!(
        has(KEY)
            || has("aws_web_identity_token_file") && has("aws_role_arn")
            || env::var(METADATA).is_ok_and(|it| it == "yes"),
        "no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, or \
         {METADATA}=yes for those of this machine"
    );
    let mut endpoints = ENDPOINTS.iter().filter_map(|it| settings.get(*it));
    let is_plain = endpoints.any(|it| it.starts_with("http://"));
    let mut options = ClientOptions::new()
        .with_timeout_disabled()
        // A minimal system has none, and the client would then refuse to start.
        .with_no_system_certificates(is_plain && has(KEY))
        .with_allow_http(is_plain);
    if let Some(path) = settings.get("aws_ca_bundle") {
        let all = certificates(path).with_context(|| format!("read AWS_CA_BUNDLE {path}"))?;
        options = all
            .into_iter()
            .fold(options, ClientOptions::with_root_certificate);
    }
    // The bucket retries by itself, and not every store deletes in bulk.
    let mut builder = AmazonS3Builder::new()
        .with_client_options(options)
        .with_retry(RetryConfig {
            max_retries: 0,
            ..RetryConfig::default()
        })
        .with_disable_bulk_delete(true);
    for (name, value) in settings {
        if let Ok(key) = name.parse() {
            builder = builder.with_config(key, value);
        }
    }
    // An error means that it is installed already.
    let _ = rustls::crypto::ring::default_provider().install_default();
    Ok(builder.with_bucket_name(bucket).build()?)
}

fn certificates(path: &str) -> anyhow::Result<Vec<Certificate>> {
    let all = Certificate::from_pem_bundle(text_of(&fs::read(path)?)?.as_bytes())?;
    ensure!(!all.is_empty(), "it has no certificate in PEM format");
    Ok(all)
}

fn text_of(bytes: &[u8]) -> anyhow::Result<String> {
    Ok(Text::read(bytes, TEXT_MAX)?.lossy().replace(
        '\r', "
",
    ))
}

fn read() -> anyhow::Result<Settings> {
    let all =
        env::vars_os().filter_map(|it| Some((it.0.into_string().ok()?, it.1.into_string().ok()?)));
    let own = all.filter(|(name, value)| name.starts_with("AWS_") && !value.is_empty());
    let mut settings = Settings::from_iter(own.map(|(name, value)| (name.to_lowercase(), value)));
    let Some(name) = settings.get("aws_profile").cloned() else {
        return Ok(settings);
    };
    let home = env::var("HOME").unwrap_or_default();
    let paths = [
        ("aws_config_file", "config"),
        ("aws_shared_credentials_file", "credentials"),
    ]
    .map(|(variable, file)| {
        settings
            .get(variable)
            .cloned()
            .unwrap_or(format!("{home}/.aws/{file}"))
    });
    let mut profile = Settings::new();
    for path in &paths {
        let parsed = match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            bytes => bytes.map_err(Into::into).and_then(|it| section(&it, &name)),
        };
        profile.extend(parsed.with_context(|| format!("read {path}"))?);
    }
    ensure!(
        !profile.is_empty(),
        "AWS_PROFILE is {name}, but neither {} has it",
        paths.join(" nor ")
    );
    for row in OF_PROFILE {
        if !row.iter().any(|it| settings.contains_key(*it)) {
            settings.extend(row.iter().filter_map(|it| profile.remove_entry(*it)));
        }
    }
    ensure!(
        settings.contains_key(KEY) && settings.contains_key("aws_secret_access_key"),
        "the profile {name} lacks a key or secret: set the variables that `aws configure \
         export-credentials --format env` prints"
    );
    Ok(settings)
}

/// Returns the settings of a profile in one file.
fn section(bytes: &[u8], name: &str) -> anyhow::Result<Settings> {
    let mut ini = Ini::new_cs();
    // A secret may have these signs.
    ini.set_inline_comment_symbols(Some(&[]));
    let mut all = ini.read(text_of(bytes)?).map_err(|it| anyhow!(it))?;
    let section = all
        .remove(&format!("profile {name}"))
        .or_else(|| all.remove(name));
    let setting = |(name, value): (String, Option<String>)| {
        Some((
            format!("aws_{}", name.to_lowercase().trim_start_matches("aws_")),
            value
                .map(|it| it.trim_matches(['"', '\'']).to_owned())
                .filter(|it| !it.is_empty())?,
        ))
    };
    Ok(section.into_iter().flatten().filter_map(setting).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_is_read_as_editors_save_it() {
        let text = "\u{feff}[profile b]\r\n# c\r\nRegion = x \
             \r\naws_session_token=a#b=\r\n[c]\r\nregion=y";
        let read = section(text.as_bytes(), "b").unwrap();
        assert_eq!(
            [&read["aws_region"], &read["aws_session_token"]],
            ["x", "a#b="]
        );
        assert!(
            section(b"[\0b\0", "b")
                .unwrap_err()
                .to_string()
                .contains("UTF-16")
        );
    }
}
