//! Refuses a cluster in which a program runs that is too old
//! (`docs/design/0064-supported-versions.md`).

use codis_core::release::Release;
use codis_runtime::http::ClientError;
use codis_runtime::peer::{self, Peer};
use futures_util::future::join_all;
use serde_json::Value;

use super::layout::Layout;
use super::running::ANSWER_MAX;
use super::secrets::{Secret, Secrets};
use crate::apply::cluster::{DASHBOARD_PORT, PROXY_ADMIN_PORT, Role};
use crate::changes::Changes;
use crate::command::Common;
use crate::dashboard::releases::{TooOld, of_dashboard};
use crate::verbose_client::{VerboseClient, is_locked};

/// The addresses of the programs.
struct Programs<'a> {
    dashboards: &'a [String],
    proxies: &'a [String],
    sentinels: &'a [String],
}

/// What a program has shown of itself.
#[derive(Debug, PartialEq, Eq)]
enum Shown {
    Version(Release),
    /// It runs, and rejects our password.
    Locked,
    Nothing,
}

/// Asks the programs themselves, so it needs no dashboard. The TLS policy must be set.
pub(crate) async fn check(
    layout: &Layout,
    secrets: &Secrets,
    admin_password: &str,
    common: &Common,
) -> Result<(), TooOld> {
    let client = crate::client(admin_password, common, &Changes::default()).within(ANSWER_MAX);
    let programs = Programs {
        dashboards: &layout.cluster.addrs(Role::Dashboard, DASHBOARD_PORT),
        proxies: &layout.cluster.addrs(Role::Proxy, PROXY_ADMIN_PORT),
        sentinels: layout.wanted.all_sentinels(),
    };
    let password = secrets.get(Secret::Sentinel).unwrap_or_default();
    let answers = ask(&programs, &client, password).await;
    let those = |wanted: Shown| {
        let matching = answers.iter().filter(|(_, shown)| *shown == wanted);
        matching.map(|(name, _)| name.clone()).collect::<Vec<_>>()
    };
    TooOld::refuse(those(Shown::Version(Release::TooOld)))?;
    let locked = those(Shown::Locked);
    // A bundle without these passwords is that of a host that talks to no such program.
    if !locked.is_empty() && !admin_password.is_empty() && !password.is_empty() {
        super::warn(&format!(
            "cannot read the version of {}: the password was rejected. If one is older than \
             0.6.0, see \"An older cluster\" in docs/upgrade.md",
            locked.join(", ")
        ));
    }
    Ok(())
}

async fn ask(
    programs: &Programs<'_>,
    client: &VerboseClient,
    sentinel_password: &str,
) -> Vec<(String, Shown)> {
    let of_http = |answer: Result<Release, ClientError>| match answer {
        Ok(release) => Shown::Version(release),
        Err(error) if is_locked(&error) => Shown::Locked,
        Err(_) => Shown::Nothing,
    };
    let dashboards = programs.dashboards.iter().map(async |addr| {
        let answer = of_dashboard(client, addr).await;
        (format!("dashboard {addr}"), of_http(answer))
    });
    let proxies = programs.proxies.iter().map(async |addr| {
        let overview = client.get::<Value>(addr, "/proxy").await;
        let answer = overview.map(|it| Release::of(it["version"].as_str().unwrap_or_default()));
        (format!("proxy {addr}"), of_http(answer))
    });
    let sentinels = programs.sentinels.iter().map(async |addr| {
        let info = async {
            let mut sentinel = Peer::connect(addr, sentinel_password, ANSWER_MAX).await?;
            sentinel.info().await
        };
        let shown = match info.await {
            Ok(info) => Shown::Version(Release::of_sentinel(&info)),
            Err(peer::Error::WrongPassword { .. } | peer::Error::Refused(_)) => Shown::Locked,
            Err(_) => Shown::Nothing,
        };
        (format!("sentinel {addr}"), shown)
    });
    let (dashboards, proxies, sentinels) =
        tokio::join!(join_all(dashboards), join_all(proxies), join_all(sentinels));
    [dashboards, proxies, sentinels]
        .into_iter()
        .flatten()
        .collect()
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::TcpListener;

    use super::*;

    /// Starts a server that has one answer for each request.
    fn answering(answer: String) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                while stream.read(&mut [0; 4096]).is_ok_and(|bytes| bytes > 0) {
                    stream.write_all(answer.as_bytes()).unwrap();
                }
            }
        });
        addr
    }

    fn http(code: u16, body: &str) -> String {
        let length = body.len();
        answering(format!(
            "HTTP/1.1 {code} X\r\ncontent-length: {length}\r\n\r\n{body}"
        ))
    }

    #[tokio::test]
    async fn each_program_shows_its_version_or_that_it_is_locked() {
        let info = "codis_version:0.5.0\r\n";
        let programs = Programs {
            dashboards: &[
                http(200, "codis_dashboard_build_info{version=\"0.5.0\"} 1"),
                http(401, ""),
            ],
            proxies: &[http(200, r#"{"version":"0.6.0"}"#), http(500, "")],
            sentinels: &[
                answering(format!("${}\r\n{info}\r\n", info.len())),
                answering("-NOAUTH Authentication required.\r\n".to_owned()),
            ],
        };
        let client = codis_runtime::http::Client::new(ANSWER_MAX, ANSWER_MAX);
        let client = VerboseClient::new(client, false, Changes::default());
        let answers = ask(&programs, &client, "").await;
        let (old, current) = (Release::TooOld, Release::Current);
        assert_eq!(
            Vec::from_iter(answers.into_iter().map(|(_, shown)| shown)),
            [
                Shown::Version(old),
                Shown::Locked,
                Shown::Version(current),
                Shown::Nothing,
                Shown::Version(old),
                Shown::Locked
            ]
        );
    }
}
