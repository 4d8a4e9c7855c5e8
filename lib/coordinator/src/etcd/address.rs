//! The address of etcd: `host:port,host:port`, or
//! `https://host:port,...?ca=FILE&cert=FILE&key=FILE`.

use codis_core::addr::to_dial;

use crate::tls::{Certificates, Files};

const PORT_DEFAULT: u16 = 2379;

/// The endpoints of one cluster, and the certificates for them.
#[derive(Clone, Debug)]
pub(super) struct Address {
    /// `scheme://host:port` each; at least one.
    pub endpoints: Vec<String>,
    /// Set for `https`.
    pub tls: Option<Certificates>,
}

impl Address {
    /// Parses a list of servers, and loads the files that it names.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (list, options) = Files::split(text)?;
        let mut endpoints = Vec::new();
        let mut schemes = Vec::new();
        for server in list.split(',') {
            let (scheme, rest) = match server.trim().split_once("://") {
                Some((scheme @ ("http" | "https"), rest)) => (scheme, rest),
                Some((other, _)) => {
                    return Err(format!("`{other}` is not http or https"));
                }
                None if options.is_some() => ("https", server.trim()),
                None => ("http", server.trim()),
            };
            endpoints.push(format!("{scheme}://{}", with_port(rest)?));
            schemes.push(scheme);
        }
        let secure = schemes.contains(&"https");
        if secure && schemes.contains(&"http") {
            return Err("http and https cannot be mixed".to_owned());
        }
        if options.is_some() && !secure {
            return Err("ca, cert and key need https".to_owned());
        }
        let tls = secure.then(|| options.load()).transpose()?;
        Ok(Self { endpoints, tls })
    }
}

/// Returns `host:port`, adding etcd's default port if there is none.
fn with_port(server: &str) -> Result<String, String> {
    let server = &*to_dial(server.strip_suffix('/').unwrap_or(server));
    let invalid = || format!("`{server}` is not host:port");
    let plain = |c: char| c.is_ascii_alphanumeric() || ".-_:[]%".contains(c);
    if server.is_empty() || !server.chars().all(plain) {
        return Err(invalid());
    }
    let end_of_host = server.rfind(']').map_or(0, |at| at + 1);
    match server[end_of_host..].rsplit_once(':') {
        None => Ok(format!("{server}:{PORT_DEFAULT}")),
        Some((_, port)) => match port.parse::<u16>() {
            Ok(port) if port > 0 => Ok(server.to_owned()),
            _ => Err(invalid()),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoints(text: &str) -> Vec<String> {
        Address::parse(text).unwrap().endpoints
    }

    #[test]
    fn servers_are_listed_with_or_without_scheme_and_port() {
        assert_eq!(
            endpoints("a:1, http://b,[::1]:3,[::1]"),
            [
                "http://a:1",
                "http://b:2379",
                "http://[::1]:3",
                "http://[::1]:2379"
            ]
        );
        assert_eq!(endpoints("https://a:1/"), ["https://a:1"]);
        assert_eq!(endpoints(":2379"), ["http://127.0.0.1:2379"]);
        assert!(Address::parse("https://a").unwrap().tls.is_some());
        assert!(Address::parse("a").unwrap().tls.is_none());
    }

    #[test]
    fn mistakes_are_reported() {
        for (text, part) in [
            ("", "host:port"),
            ("a,", "host:port"),
            ("a:0", "host:port"),
            ("a:x", "host:port"),
            ("a/v2/keys", "host:port"),
            ("ftp://a", "http or https"),
            ("http://a,https://b", "cannot be mixed"),
            ("http://a?ca=/etc/hostname", "need https"),
            ("https://a?cert=/x", "given together"),
            ("https://a?ca=/nonexistent", "read /nonexistent"),
            ("https://a?cacert=/x", "unknown option"),
        ] {
            let told = Address::parse(text).unwrap_err();
            assert!(told.contains(part), "{text}: {told}");
        }
    }
}
