//! Keeps passwords in addresses and on command lines out of messages.

use clap::error::{ContextKind, ContextValue, ErrorKind};

use super::SecretError;

/// Parts of the names of URL parameters that hold a secret.
const SECRET_PARAMETERS: [&str; 7] = ["auth", "key", "pass", "pw", "secret", "sig", "token"];

/// A flag of codis-fe that takes no value, and is easily given a password.
const HASH_FLAG: &str = "--make-hash";

/// The error for a path for which [`is_pem`] is true.
pub(crate) const PEM_AS_PATH: &str =
    "expected the path of a file, found the content of a key or certificate: save it to a file";

/// Returns true if a text is the content of a PEM file, also in base64 as Kubernetes stores it.
pub(crate) fn is_pem(text: &str) -> bool {
    text.contains("-----BEGIN") || text.contains("LS0tLS1CRUdJTi")
}

/// Returns a URL without its user and password, and without the values of secret parameters.
pub fn without_login(url: &str) -> String {
    let url = match url.rsplit_once('@') {
        None => url.to_owned(),
        Some((head, rest)) => match head.split_once("://") {
            Some((scheme, _)) if scheme.bytes().all(|byte| byte.is_ascii_alphanumeric()) => {
                // What follows an `@` in the query may be the rest of a secret parameter.
                let rest = if has_secret_parameter(head) {
                    "***"
                } else {
                    rest
                };
                format!("{scheme}://{rest}")
            }
            _ => rest.to_owned(),
        },
    };
    let Some((place, query)) = url.split_once('?') else {
        return url;
    };
    let shown = |pair: &str| match pair.split_once('=') {
        Some((name, _)) if is_secret_parameter(pair) => format!("{name}=***"),
        _ => pair.to_owned(),
    };
    let pairs: Vec<String> = query.split('&').map(shown).collect();
    format!("{place}?{}", pairs.join("&"))
}

/// Returns true if an address, or a list of them, has `USER:PASSWORD@` before a host. An `@` in
/// the path after a valid `HOST:PORT` does not count.
pub(crate) fn has_login(addr: &str) -> bool {
    let Some((head, _)) = addr.rsplit_once('@') else {
        return false;
    };
    let head = head.rsplit_once("://").map_or(head, |(_, rest)| rest);
    let Some((authority, _)) = head.split_once(['/', '?', '#']) else {
        return true;
    };
    let last = authority.rsplit([',', ']']).next().unwrap_or_default();
    let is_port = |text: &str| text.parse::<u16>().is_ok();
    authority.contains('@') || last.split_once(':').is_some_and(|(_, port)| !is_port(port))
}

/// Checks an address that takes no credentials, before any message can quote it. `origin` is its
/// flag or setting.
///
/// # Errors
/// It has a login or a secret parameter.
pub fn check_address(origin: &str, addr: &str) -> Result<(), SecretError> {
    match has_login(addr) || has_secret_parameter(addr) {
        true => Err(SecretError::InAddress(origin.to_owned())),
        false => Ok(()),
    }
}

fn has_secret_parameter(url: &str) -> bool {
    let query = url.split_once('?').map_or("", |(_, query)| query);
    query.split('&').any(is_secret_parameter)
}

fn is_secret_parameter(pair: &str) -> bool {
    let Some((name, value)) = pair.split_once('=') else {
        return false;
    };
    match name.to_ascii_lowercase().as_str() {
        // The password of InfluxDB.
        "p" => true,
        // In the address of a coordinator, this names a file.
        "key" => is_pem(value),
        name => SECRET_PARAMETERS.iter().any(|part| name.contains(part)),
    }
}

/// Replaces a usage error that would quote a password, or a piece of one. `words` is the command
/// line.
pub fn usage_error(error: clap::Error, words: &[String]) -> clap::Error {
    let kinds = [
        ContextKind::InvalidArg,
        ContextKind::InvalidSubcommand,
        ContextKind::InvalidValue,
    ];
    let is_secret = |kind| match error.get(kind) {
        Some(ContextValue::String(quoted)) if !quoted.is_empty() => {
            after_password_flags(words).any(|word| word.starts_with(quoted.as_str()))
        }
        _ => false,
    };
    let is_stray = matches!(
        error.kind(),
        ErrorKind::UnknownArgument | ErrorKind::InvalidSubcommand | ErrorKind::InvalidValue
    );
    let has_hash_flag = words.iter().any(|word| word.starts_with(HASH_FLAG));
    let is_stray_password = is_stray && kinds.into_iter().any(is_secret);
    if has_hash_flag && (is_stray_password || error.kind() == ErrorKind::TooManyValues) {
        let text = format!("{HASH_FLAG} reads the password from standard input\n");
        return clap::Error::raw(error.kind(), text);
    }
    if !is_stray_password {
        return error;
    }
    let text = "unexpected argument after a password flag: write --FLAG='PASSWORD', with the \
                equals sign and the quotes, or see --help\n";
    clap::Error::raw(error.kind(), text)
}

/// Returns the words from each password flag up to the next flag. The first one counts even if it
/// looks like a flag, unless the password came with an equals sign.
fn after_password_flags(words: &[String]) -> impl Iterator<Item = &String> {
    words.iter().enumerate().flat_map(|(index, word)| {
        let name = word.split('=').next().unwrap_or_default();
        let is_flag = name.starts_with("--") && (name.ends_with("auth") || name == HASH_FLAG);
        let rest = if is_flag { &words[index + 1..] } else { &[] };
        let sure = usize::from(name == word).min(rest.len());
        let others = rest[sure..].iter().take_while(|it| !it.starts_with("--"));
        rest[..sure].iter().chain(others)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_in_a_url_is_never_shown() {
        for (url, shown) in [
            ("http://u:secret@h:1/x?y", "http://h:1/x?y"),
            ("u:secret@h", "h"),
            ("u:sec://ret@h", "h"),
            ("h:1", "h:1"),
            ("h/w?db=a&p=secret&Api_Key=b", "h/w?db=a&p=***&Api_Key=***"),
            ("http://h/w?token=sec@ret", "http://***"),
        ] {
            assert_eq!(without_login(url), shown);
        }
    }

    #[test]
    fn only_addresses_with_credentials_are_refused() {
        for addr in [
            "u:p@h:1",
            "http://a:1,http://u:p@b:1",
            "u:p/q@h:1",
            "h:1?password=p",
        ] {
            assert!(check_address("--etcd", addr).is_err(), "{addr}");
        }
        for addr in ["a:1,b/x@y", "[::1]:1/x@y", "/srv/a@b", "h?cert=/a@b&key=k"] {
            assert!(check_address("--etcd", addr).is_ok(), "{addr}");
        }
    }
}
