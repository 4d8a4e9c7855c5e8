//! Confirms that this host runs with the passwords of a round.

use anyhow::bail;
use codis_runtime::http::ClientError;

use crate::apply::cluster::{
    DASHBOARD_PORT, PAGE_PORT, PROXY_ADMIN_PORT, Role, SENTINEL_METRICS_PORT,
};
use crate::changes::Changes;
use crate::command::Common;
use crate::setup::join::{Record, Survey, retry};
use crate::setup::rotation::Password;
use crate::setup::running::ANSWER_MAX;
use crate::setup::secrets::Secret;

/// Returns `None` unless `join` has completed a round here, and no process is outdated.
pub(crate) async fn earned(common: &Common) -> anyhow::Result<Option<String>> {
    if Record::load()?.receipt.is_none() {
        return Ok(None);
    }
    let survey = Survey::installed()?;
    if !survey.due().is_empty() {
        return Ok(None);
    }
    let (host, secrets) = (&survey.bundle.host, &survey.bundle.secrets);
    let has_sentinel = survey.bundle.layout.wanted.sentinel_port(host).is_some();
    let has_login = secrets.get(Secret::WebUsers).is_some();
    let ports = [
        (has_sentinel, SENTINEL_METRICS_PORT),
        (host.has(Role::Proxy), PROXY_ADMIN_PORT),
        (host.has(Role::Dashboard), DASHBOARD_PORT),
        (host.has(Role::Dashboard) && !has_login, PAGE_PORT),
    ];
    for addr in ports.iter().filter(|it| it.0).map(|it| host.addr(it.1)) {
        let check = async || {
            for value in secrets.accepted(Password::Admin) {
                if !accepts(&addr, value, common).await? {
                    bail!(
                        "it refuses a valid one: compare `systemctl cat` with the package's unit"
                    );
                }
            }
            match secrets.former(Password::Admin).next() {
                Some(old) if accepts(&addr, old, common).await? => bail!("it accepts an old one"),
                _ => Ok(()),
            }
        };
        retry(&format!("verify the passwords of {addr}"), check).await?;
    }
    Ok(survey.record.receipt)
}

async fn accepts(addr: &str, password: &str, common: &Common) -> anyhow::Result<bool> {
    let client = crate::client(password, common, &Changes::default()).within(ANSWER_MAX);
    match client.get::<()>(addr, "/metrics").await {
        // The body of a success is text.
        Ok(()) | Err(ClientError::Answer { .. }) => Ok(true),
        Err(ClientError::Status { code: 401, .. }) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
