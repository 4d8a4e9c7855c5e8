//! The address, the login and the transport in one item of `--from`.

use std::path::PathBuf;

use anyhow::{bail, ensure};
use codis_runtime::peer::Login;
use codis_runtime::tls::{Mode, Options};

/// A server that `--from` names.
#[derive(Debug)]
pub(crate) struct Location {
    pub addr: String,
    /// The logins to try there.
    pub logins: Vec<Login>,
    /// What the scheme of a URL asks for. Without one, `--tls-redis` applies.
    pub tls: Option<Options>,
}

/// Parses `HOST:PORT` or a URL; `auth` is the value of `--from-auth`.
pub(crate) fn locate(item: &str, auth: &str) -> anyhow::Result<Location> {
    let login = |user: &str, password: &str| Login {
        user: user.to_owned(),
        password: password.to_owned(),
    };
    // A password may have a colon too.
    let mut logins = vec![Login::with_password(auth)];
    logins.extend(auth.split_once(':').map(|(user, it)| login(user, it)));
    let Some((scheme, rest)) = item.split_once("://") else {
        ensure!(
            item.contains(':') && !item.contains('/'),
            "{item} is neither an existing file nor HOST:PORT"
        );
        let (addr, tls) = (item.to_owned(), None);
        return Ok(Location { addr, logins, tls });
    };
    let (credentials, place) = rest.rsplit_once('@').unwrap_or(("", rest));
    let (place, query) = place.split_once('?').unwrap_or((place, ""));
    let tls = Some(transport(scheme, query)?);
    let (host, db) = place.split_once('/').unwrap_or((place, ""));
    if !matches!(db, "" | "0") {
        bail!("an import copies all databases of {host}: remove /{db} from the URL");
    }
    match credentials.split_once(':') {
        Some((user, password)) => logins = vec![login(&decode(user), &decode(password))],
        None if credentials.is_empty() => {}
        None if auth.is_empty() => logins = vec![Login::with_password(&decode(credentials))],
        None => logins = vec![login(&decode(credentials), auth)],
    }
    let has_port = host.contains(':') && !host.ends_with(']');
    let port = if has_port { "" } else { ":6379" };
    let addr = format!("{host}{port}");
    Ok(Location { addr, logins, tls })
}

/// Returns the TLS options of a URL. They share nothing with those of the product.
fn transport(scheme: &str, query: &str) -> anyhow::Result<Options> {
    let mut options = Options::default();
    match scheme {
        "redis" | "valkey" => ensure!(query.is_empty(), "options after `?` need rediss://"),
        "rediss" | "valkeys" => options.redis = Mode::On,
        _ => bail!("{scheme}:// is not supported: use redis://, or rediss:// for TLS"),
    }
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let file = |value: &str| Some(PathBuf::from(decode(value)));
        match pair.split_once('=').filter(|(_, value)| !value.is_empty()) {
            Some(("ca", value)) => options.ca_file = file(value),
            Some(("cert", value)) => options.cert_file = file(value),
            Some(("key", value)) => options.key_file = file(value),
            Some(("verify_name", "true")) => options.verify_name = true,
            Some(("verify_name", "false")) => options.verify_name = false,
            // The pair is not quoted: it may have a password.
            _ => bail!("a rediss:// URL takes only ?ca=FILE&cert=FILE&key=FILE&verify_name=false"),
        }
    }
    ensure!(
        options.cert_file.is_some() == options.key_file.is_some(),
        "a client certificate in a rediss:// URL needs both cert=FILE and key=FILE"
    );
    ensure!(
        options.verify_name || options.ca_file.is_some(),
        "verify_name=false needs ca=FILE, or any public certificate would be accepted"
    );
    Ok(options)
}

/// Decodes the `%XX` escapes of a URL.
fn decode(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        match part.get(..2).and_then(|it| u8::from_str_radix(it, 16).ok()) {
            Some(byte) => bytes.extend([byte].into_iter().chain(part.bytes().skip(2))),
            None => bytes.extend([b'%'].into_iter().chain(part.bytes())),
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_password_and_path_survive(password in "[^%,]+", path in "[^%,&@]+") {
            let found = locate(&format!("rediss://u:{password}@h/0?ca={path}"), "").unwrap();
            prop_assert_eq!(found.addr, "h:6379");
            prop_assert_eq!(&found.logins[0].password, &password);
            prop_assert_eq!(found.tls.unwrap().ca_file, Some(path.into()));
        }
    }

    #[test]
    fn the_scheme_decides_the_transport() {
        let mode = |item| locate(item, "").unwrap().tls.map(|it| it.redis);
        assert_eq!(mode("h:1"), None);
        assert_eq!(mode("redis://h:1"), Some(Mode::Off));
        assert_eq!(mode("rediss://h:1"), Some(Mode::On));
        for bad in [
            "redis://h?ca=f",
            "rediss://h?cert=f",
            "rediss://h?ca=",
            "rediss://h?verify_name=false",
            "rediss://h?password=s3cret",
        ] {
            let error = locate(bad, "").unwrap_err().to_string();
            assert!(!error.contains("s3cret"), "{error}");
        }
    }
}
