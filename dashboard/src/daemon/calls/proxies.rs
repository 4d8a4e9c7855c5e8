//! One call of the machine to a proxy.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use codis_core::api::Slot;
use codis_core::model::Proxy;
use codis_core::write_ack::WriteAck;
use codis_runtime::http::ClientError;
use codis_runtime::tls::{self, Mode};
use codis_topom::dashboard::{ProxyAnswer, ProxyCall, ProxyFailure, ProxyFigures};
use codis_topom::proxies::pulse::CallResult;
use codis_topom::sentinels::write_ack;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::term::context::Context;
use crate::term::polls::aged::Failure;
use crate::term::proxies::StatsLine;

/// Connections to proxies that are kept from one call to the next, by token.
#[derive(Debug, Default)]
pub(crate) struct Kept {
    /// The connections for polling statistics.
    lines: Mutex<BTreeMap<String, StatsLine>>,
    /// Those that a kernel took, for the probe that follows.
    probes: Mutex<BTreeMap<String, TcpStream>>,
}

/// Makes a call.
///
/// # Errors
/// The proxy refused or did not answer, or the lease is over.
pub(crate) async fn call(
    context: &Context,
    kept: &Kept,
    proxy: &Proxy,
    call: ProxyCall,
) -> Result<ProxyAnswer, ProxyFailure> {
    let api = &context.proxies;
    let done = |()| ProxyAnswer::Done;
    let outcome = match call {
        ProxyCall::Stats => return stats(context, kept, proxy).await.map_err(failure),
        ProxyCall::Connect { is_kept } => return connect(kept, proxy, is_kept).await,
        ProxyCall::Probe => return probe(kept, proxy).await,
        ProxyCall::LiftFence { stalls } => {
            let lifted = api.lift_fence(proxy, stalls).await;
            return lifted.map(done).map_err(failure);
        }
        ProxyCall::Start(audit) => {
            if context.write_ack().replicas() > 0 {
                send_write_ack(context, proxy).await?;
            }
            crate::watchers::membership::send(context, proxy).await;
            return api.start(&audit, proxy).await.map(done).map_err(failure);
        }
        ProxyCall::Shutdown(audit) => {
            return api.shutdown(&audit, proxy).await.map(done).map_err(failure);
        }
        ProxyCall::Sentinels(audit, sentinel) => {
            send_write_ack(context, proxy).await?;
            let told = api.sentinels(&audit, proxy, &sentinel).await;
            return told.map(done).map_err(failure);
        }
        ProxyCall::Digest => match api.slots_digest(proxy).await {
            // A proxy of Codis does not know the question.
            Err(error) if error.is_answer() => return Err(failure(error)),
            digest => digest.map(ProxyAnswer::Digest),
        },
        ProxyCall::Slots => api.slots(proxy).await.map(ProxyAnswer::Slots),
        ProxyCall::Fill {
            number,
            slots,
            layout,
        } => {
            let slots: Vec<&Slot> = slots.iter().map(|slot| &**slot).collect();
            let to = (proxy, context.state.cluster().stamp().id);
            let filled = api.fill(to, (number, &layout), &slots).await;
            if filled.is_ok() {
                context.counters.fills.inc();
            }
            filled.map(done)
        }
    };
    outcome.map_err(|error| {
        context.counters.fills_failed.inc();
        failure(error)
    })
}

/// Returns the proxy at an address, if it accepts our secret and the mode of the product.
///
/// # Errors
/// The step that failed, and why.
pub(crate) async fn identify(
    context: &Context,
    addr: &str,
) -> Result<Box<Proxy>, (String, String)> {
    let failed = |step: &str, why: String| (step.to_owned(), why);
    let api = &context.proxies;
    let proxy = api.meet(addr).await;
    let proxy = Box::new(proxy.map_err(|it| failed("fetch model", it.to_string()))?);
    // Before the first call with our term, which would lock out the dashboard of another product.
    if proxy.product_name == context.settings.product_name {
        let examined = crate::peers::witnesses::examine_proxy(context, addr).await;
        examined.map_err(|why| failed("check of its slot table", why))?;
    }
    let pinged = api.xping(addr, &proxy.token).await;
    let pinged = pinged.inspect_err(|it| api.note_refusal(it));
    pinged.map_err(|it| failed("check xauth", it.to_string()))?;
    let checked = crate::peers::write_ack::check_proxy(context, &proxy).await;
    checked.map_err(|why| ("check of proxy_write_ack".to_owned(), why))?;
    let checked = crate::operations::pins::check_proxy(context, &proxy).await;
    checked.map_err(|why| ("check of pins".to_owned(), why))?;
    Ok(proxy)
}

/// Sends a numeric `proxy_write_ack`. A Codis 3.2 proxy refuses it, and still serves.
async fn send_write_ack(context: &Context, proxy: &Proxy) -> Result<(), ProxyFailure> {
    let written = write_ack::written(&context.state.cluster(), context.settings.write_ack());
    let Some(mode @ WriteAck::Replicas(_)) = written else {
        // The number that it has must stay until the sets are in force.
        return Ok(());
    };
    match context.proxies.write_ack(proxy, mode).await {
        Err(error) if error.is_answer() => {
            if mode.replicas() > 0 {
                let (proxy, error) = (&proxy.admin_addr, error.to_string());
                tracing::warn!(proxy, error, "proxy does not take over proxy_write_ack");
            }
            Ok(())
        }
        outcome => outcome.map_err(failure),
    }
}

/// Polls the statistics of a proxy, and stores them for readers.
async fn stats(context: &Context, kept: &Kept, proxy: &Proxy) -> Result<ProxyAnswer, ClientError> {
    let known = held(&kept.lines).remove(&proxy.token);
    let known = known.filter(|line| line.leads_to(&proxy.admin_addr));
    let mut line = known.unwrap_or_else(|| context.proxies.stats_line(proxy));
    let asked = line.ask().await;
    held(&kept.lines).insert(proxy.token.clone(), line);
    match asked {
        Ok(mut stats) => {
            context.polls.take_details(proxy, &mut stats);
            let figures = ProxyFigures {
                is_idle: !stats.online && !stats.closed,
                stall_fence: stats.stall_fence,
                stalls: stats.stalls,
                table: stats.table_revision,
                is_fenced: stats.fenced,
                stamp: stats.stamp,
            };
            context.polls.handle_proxy(&proxy.token, Ok(stats));
            Ok(ProxyAnswer::Stats(figures))
        }
        Err(error) => {
            // With a higher term, this dashboard would keep deposing the one with newer records.
            if context.lease.objection().is_none() || context.polls.notes().rival.is_none() {
                context.proxies.note_refusal(&error);
            }
            let failed = Err(Failure::from(&error));
            context.polls.handle_proxy(&proxy.token, failed);
            Err(error)
        }
    }
}

/// Opens a connection: the kernel of the proxy takes it, whatever its process does.
async fn connect(kept: &Kept, proxy: &Proxy, is_kept: bool) -> Result<ProxyAnswer, ProxyFailure> {
    let stream = codis_runtime::resolver::connect(&proxy.admin_addr).await;
    let stream = stream.map_err(|error| broken(&error))?;
    if is_kept {
        held(&kept.probes).insert(proxy.token.clone(), stream);
    }
    Ok(ProxyAnswer::Done)
}

/// Asks on the connection that was kept, and waits for the first byte. The call stays out for as
/// long as the proxy is stopped: one place in its queue, which fills up. A TLS port is sent a
/// handshake that it must reject, which is an answer too.
async fn probe(kept: &Kept, proxy: &Proxy) -> Result<ProxyAnswer, ProxyFailure> {
    let stream = held(&kept.probes).remove(&proxy.token);
    let mut stream = stream.ok_or_else(|| ProxyFailure {
        result: CallResult::Broken,
        text: "no connection was kept".to_owned(),
    })?;
    let addr = &proxy.admin_addr;
    let request =
        format!("GET /api/proxy/model HTTP/1.1\r\nHost: {addr}\r\nConnection: close\r\n\r\n");
    let request = match tls::http_dialer().mode() {
        Mode::On => tls::EMPTY_HELLO,
        Mode::Off | Mode::Mixed => request.as_bytes(),
    };
    let asked = async {
        stream.write_all(request).await?;
        stream.read_u8().await
    };
    let answered = asked.await;
    answered
        .map(|_| ProxyAnswer::Done)
        .map_err(|error| broken(&error))
}

fn broken(error: &std::io::Error) -> ProxyFailure {
    let result = match error.kind() {
        std::io::ErrorKind::ConnectionRefused => CallResult::Refused,
        _ => CallResult::Broken,
    };
    let text = error.to_string();
    ProxyFailure { result, text }
}

/// What a failed call shows of the process.
fn failure(error: ClientError) -> ProxyFailure {
    let result = match &error {
        error if error.is_answer() => CallResult::Answer,
        error if error.is_refused() => CallResult::Refused,
        error if error.is_timeout() => CallResult::Timeout,
        _ => CallResult::Broken,
    };
    let text = error.to_string();
    ProxyFailure { result, text }
}

fn held<T>(kept: &Mutex<T>) -> MutexGuard<'_, T> {
    kept.lock().unwrap_or_else(PoisonError::into_inner)
}
