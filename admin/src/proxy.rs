//! Actions on a proxy's admin API.

use anyhow::Context;
use codis_core::api::Slot;
use codis_core::model::Proxy;
use codis_core::probes::is_tls_failure;
use codis_core::xauth;
use codis_runtime::config::read_text;
use codis_runtime::http::{ClientError, without_scheme};
use codis_runtime::secret::Secret;

use crate::command::{ProxyAction, ProxyCall};
use crate::output::Answer;
use crate::verbose_client::{VerboseClient, is_locked};

/// Runs one action on a proxy.
///
/// # Errors
/// The proxy refused the action or cannot be reached.
pub(crate) async fn run(client: VerboseClient, call: &ProxyCall) -> anyhow::Result<Answer> {
    let addr = &without_scheme(&call.addr);
    let (verb, route, value) = match &call.action {
        ProxyAction::Overview(part) => return overview(&client, addr, part.as_deref()).await,
        ProxyAction::FillSlots { file, locked } => {
            let xauth = log_in(&client, call).await?;
            return fill_slots(&client, addr, &xauth, (file, *locked)).await;
        }
        ProxyAction::Start => ("start", "start", String::new()),
        ProxyAction::Shutdown => ("shutdown", "shutdown", String::new()),
        ProxyAction::ForceGc => ("forcegc", "forcegc", String::new()),
        ProxyAction::ResetStats => ("reset-stats", "stats/reset", String::new()),
        ProxyAction::LogLevel(level) => ("log-level", "loglevel", format!("/{level}")),
    };
    let xauth = log_in(&client, call).await?;
    let _: serde_json::Value = client
        .put(addr, &format!("/api/proxy/{route}/{xauth}{value}"))
        .await
        .with_context(|| format!("{verb} at proxy {addr}"))?;
    Ok(Answer::Done)
}

/// Returns the secret of the proxy's API, once the proxy has accepted it.
async fn log_in(client: &VerboseClient, call: &ProxyCall) -> anyhow::Result<String> {
    let addr = &without_scheme(&call.addr);
    let model = client.get::<Proxy>(addr, "/api/proxy/model").await;
    let model = model.map_err(|error| unanswered(addr, error))?;
    let auth = Secret::PRODUCT.read(call.auth.as_deref())?;
    let auth = auth.unwrap_or_default();
    let xauth = xauth::proxy(&model.product_name, &auth, &model.token);
    let _: String = client
        .get(addr, &format!("/api/proxy/xping/{xauth}"))
        .await
        .context(
            "the proxy rejected the password: set its product_auth in CODIS_PRODUCT_AUTH or --auth",
        )?;
    Ok(xauth)
}

async fn overview(
    client: &VerboseClient,
    addr: &str,
    part: Option<&str>,
) -> anyhow::Result<Answer> {
    if let Some(part @ ("group" | "proxy")) = part {
        anyhow::bail!("a proxy has no part `{part}`: use --dashboard instead of --proxy");
    }
    let overview = client.get::<serde_json::Value>(addr, "/proxy").await;
    let overview = overview.map_err(|error| unanswered(addr, error))?;
    match part {
        Some(part) => Answer::json(&overview[part]),
        None => Ok(Answer::Json(overview)),
    }
}

fn unanswered(addr: &str, error: ClientError) -> anyhow::Error {
    let what = if is_locked(&error) || is_tls_failure(&error.to_string()) {
        format!("proxy {addr}")
    } else {
        format!("no proxy answers at {addr}: is codis-proxy running, and is this its admin port?")
    };
    anyhow::Error::new(error).context(what)
}

async fn fill_slots(
    client: &VerboseClient,
    addr: &str,
    xauth: &str,
    (file, locked): (&str, bool),
) -> anyhow::Result<Answer> {
    let text = read_text(file).with_context(|| format!("cannot read {file}"))?;
    let mut slots: Vec<Slot> = codis_core::json::decode(text.as_bytes())
        .with_context(|| format!("{file} is not a JSON array of slots"))?;
    if locked {
        slots.iter_mut().for_each(|slot| slot.locked = true);
    }
    let path = format!("/api/proxy/fillslots/{xauth}");
    let _: serde_json::Value = client
        .put_json(addr, &path, &slots)
        .await
        .with_context(|| format!("cannot fill {} slots", slots.len()))?;
    Ok(Answer::Done)
}
