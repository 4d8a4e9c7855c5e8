//! Makes the server load renewed certificates, once they are checked
//! (`docs/design/0049-new-connections.md`).

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, bail};
use codis_core::probes::NOT_RELOADED;
use codis_runtime::http::percent_encoded;
use codis_runtime::peer::{Connection, Error};
use codis_runtime::probes::Target;
use codis_runtime::tls::{REPORT_PREFIX, ServerCertificates, Settings};
use tokio::time::{sleep, timeout};

use crate::local::Local;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The looks between two reads of the settings, and between two attempts that fail.
const LOOKS_APART: u32 = 5;
const ATTEMPT_MAX: Duration = Duration::from_secs(5);

/// Why the server keeps its old files.
struct Kept {
    reason: String,
    /// Its name shows the reason to the dashboard, for as long as it is open.
    _report: Option<Connection>,
}

/// Runs until the process ends. `server` returns the present settings, if they have TLS.
pub(crate) async fn run(server: impl Fn() -> Option<(Settings, Local)>) {
    let mut last = None;
    loop {
        if let Some((settings, _)) = server() {
            match ServerCertificates::read(&settings) {
                Ok(loaded) => follow(&server, &settings, loaded).await,
                Err(error) if last.replace(error.to_string()) != Some(error.to_string()) => {
                    tracing::warn!("renewed certificates are not loaded automatically: {error}");
                }
                Err(_) => {}
            }
        }
        sleep(LOOK_EVERY * LOOKS_APART).await;
    }
}

/// Follows the files of these settings, until the server has other settings.
async fn follow(
    server: &impl Fn() -> Option<(Settings, Local)>,
    settings: &Settings,
    mut loaded: ServerCertificates,
) {
    let mut kept = None::<Kept>;
    for look in 1_u32.. {
        sleep(LOOK_EVERY).await;
        let is_current = loaded.is_current();
        kept.take_if(|_| is_current);
        if (is_current || kept.is_some()) && !look.is_multiple_of(LOOKS_APART) {
            continue;
        }
        let Some((_, local)) = server().filter(|(now, _)| now == settings) else {
            return;
        };
        if is_current {
            continue;
        }
        // A certificate and its key are replaced one after the other.
        sleep(LOOK_EVERY).await;
        let outcome = timeout(ATTEMPT_MAX, renew(&local, settings, &loaded)).await;
        match outcome.context("the server does not answer").flatten() {
            Ok(renewed) => (loaded, kept) = (renewed, None),
            Err(error) => {
                let reason = format!("{error:#}");
                if kept.as_ref().is_none_or(|kept| kept.reason != reason) {
                    tracing::error!("the server keeps its old certificates: {reason}");
                }
                let _report = timeout(ATTEMPT_MAX, report(&local, &loaded, &reason)).await;
                let _report = _report.ok().flatten();
                kept = Some(Kept { reason, _report });
            }
        }
    }
}

/// Returns the new files once the server has them.
async fn renew(
    local: &Local,
    settings: &Settings,
    old: &ServerCertificates,
) -> anyhow::Result<ServerCertificates> {
    let new = ServerCertificates::read(settings)?;
    // The server may no longer accept the old client certificate, or not yet the new one.
    let mut sessions = log_in(local, old).await;
    if sessions.is_empty() {
        sessions = log_in(local, &new).await;
    }
    let shown = sessions.first().map(Connection::stream);
    let [shows_old, shows_new] = [old, &new].map(|it| shown.is_some_and(|s| it.is_shown_by(s)));
    if let Err(error) = new.check_replaces(old) {
        // An operator may have loaded it.
        return if shows_new && !shows_old {
            Ok(new)
        } else {
            Err(error.into())
        };
    }
    let file = settings.cert_file.as_deref().unwrap_or(Path::new(""));
    for session in &mut sessions {
        match reload(session, (local.dir(), file), &new).await {
            Err(error) if error.downcast_ref().is_some_and(lacks_right) => {}
            outcome => return outcome.map(|()| new),
        }
    }
    if sessions.is_empty() {
        bail!("cannot log in to the server");
    } else if !shows_new {
        bail!(NOT_RELOADED);
    } else if shows_old {
        // No handshake shows whether the server has loaded another CA or client certificate.
        let file = file.display();
        tracing::warn!(
            "TLS files have changed, but {NOT_RELOADED}: run CONFIG SET tls-cert-file {file}"
        );
    }
    Ok(new)
}

fn lacks_right(error: &Error) -> bool {
    matches!(error, Error::Refused(reply) if codis_core::orders::is_unsupported(reply))
}

/// Setting any TLS directive makes the server read all its files.
async fn reload(
    server: &mut Connection,
    (dir, file): (&Path, &Path),
    checked: &ServerCertificates,
) -> anyhow::Result<()> {
    let pair = server.call(&["CONFIG", "GET", "tls-cert-file"]).await?;
    let used = pair.as_array().and_then(|pair| pair.get(1)?.as_str());
    let Some(used) = used.filter(|used| dir.join(used) == file) else {
        tracing::warn!(
            "the server does not use {}, so it is not reloaded",
            file.display()
        );
        return Ok(());
    };
    anyhow::ensure!(checked.is_current(), "the files are still changing");
    server
        .call(&["CONFIG", "SET", "tls-cert-file", used])
        .await?;
    tracing::info!("the server has loaded its renewed certificates");
    Ok(())
}

/// Returns a connection for each login that the server accepts.
async fn log_in(local: &Local, files: &ServerCertificates) -> Vec<Connection> {
    let mut sessions = Vec::new();
    for (addr, login) in local.ways() {
        let addr = addr.to_string();
        if let Ok(stream) = files.local_dialer().redis(&addr).await {
            sessions.extend(Target::server(&addr, login, None).log_in(stream).await);
        }
    }
    sessions
}

/// Every user may name its connection with `HELLO`.
async fn report(local: &Local, loaded: &ServerCertificates, reason: &str) -> Option<Connection> {
    let mut server = log_in(local, loaded).await.into_iter().next()?;
    let name = format!("{REPORT_PREFIX}{}", percent_encoded(reason));
    server.call(&["HELLO", "2", "SETNAME", &name]).await.ok()?;
    Some(server)
}
