//! Proxies of the product.

use anyhow::bail;
use codis_core::json;
use codis_core::model::Proxy;

use super::{Dashboard, flag, views};
use crate::command::{ProxyCommand, ProxyName};
use crate::output::{Answer, print};
use crate::progress::Bar;

/// Runs a command for proxies.
pub(crate) async fn run(
    dashboard: &Dashboard,
    command: &ProxyCommand,
    as_json: bool,
) -> anyhow::Result<Answer> {
    match command {
        ProxyCommand::List => views::proxies(dashboard).await,
        ProxyCommand::Add { addr } => dashboard.put("proxy/create", &[addr]).await,
        ProxyCommand::Online { addr } => dashboard.put("proxy/online", &[addr]).await,
        ProxyCommand::Remove { proxy, force } => {
            for proxy in chosen(dashboard, Some(proxy), *force).await? {
                dashboard
                    .put_judged("proxy/remove", &[&proxy.token, flag(*force)], *force)
                    .await?;
            }
            Ok(Answer::Done)
        }
        ProxyCommand::Resync { proxy, force } => {
            reinit(dashboard, proxy.as_ref(), *force, as_json).await
        }
    }
}

/// Sends all slots to one proxy again, or to all. With `force`, continues after a proxy that fails.
async fn reinit(
    dashboard: &Dashboard,
    name: Option<&ProxyName>,
    force: bool,
    as_json: bool,
) -> anyhow::Result<Answer> {
    let proxies = chosen(dashboard, name, force).await?;
    let bar = Bar::new("proxies filled", proxies.len());
    let told = name.is_none() && !as_json;
    for proxy in &proxies {
        if told {
            let record = String::from_utf8_lossy(&json::encode(proxy)).into_owned();
            bar.aside(|| print(format!("reinit proxy: {record}\n").as_bytes()))?;
        }
        let outcome = dashboard.put("proxy/reinit", &[&proxy.token]).await;
        match outcome {
            Err(error) if force => bar.note(&format!("{error:#}; continuing with the next proxy")),
            other => {
                other?;
            }
        }
        bar.step();
    }
    if name.is_none() && as_json {
        return Answer::json(&proxies);
    }
    Ok(Answer::Done)
}

/// Returns the named proxy, or all. With `force` a missing proxy is not an error.
async fn chosen(
    dashboard: &Dashboard,
    name: Option<&ProxyName>,
    force: bool,
) -> anyhow::Result<Vec<Proxy>> {
    let mut proxies = dashboard.stats().await?.proxy.models;
    let shown = match name {
        None => return Ok(proxies),
        Some(ProxyName::Addr(addr)) => {
            proxies.retain(|proxy| proxy.admin_addr == *addr);
            format!("addr = {addr}")
        }
        Some(ProxyName::Token(token)) => {
            proxies.retain(|proxy| proxy.token == *token);
            format!("token = {token}")
        }
        Some(ProxyName::Id(id)) => {
            proxies.retain(|proxy| proxy.id == *id);
            format!("id = {id}")
        }
    };
    if proxies.is_empty() && !force {
        bail!(
            "can't find specific proxy with {shown}; run codis-admin proxy list to see the \
             registered proxies"
        );
    }
    Ok(proxies)
}
