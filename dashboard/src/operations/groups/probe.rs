//! Asks a server what it is before it joins a group. [`codis_topom::groups::admission`] judges it.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::identity::{Binding, INFO_FIELD, ServerId, Shown};
use codis_core::model::Group;
use codis_core::probes::is_tls_failure;
use codis_runtime::peer::{self, Error, Fields, Login, Peer, master_of};
use codis_topom::groups::admission::{Finding, Keys, Probe, judge_info, kind, total_keys};

use crate::base::failure::Failure;
use crate::peers::identities;
use crate::term::context::Context;
use crate::watchers::pollers::Followed;

/// How long a new server may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// How long the store may take to tell of other products.
const PRODUCTS_MAX: Duration = Duration::from_secs(2);

/// Asks a server that is to join `group` what it is, and for its id.
///
/// # Errors
/// It does not answer, in its own words or those of the network.
pub(crate) async fn probe(
    context: &Context,
    group: u32,
    addr: &str,
) -> Result<(Probe, Option<ServerId>), Failure> {
    let asked = tokio::time::timeout(ANSWER_MAX, ask(context, addr));
    let asked = asked
        .await
        .unwrap_or_else(|_| Err(Failure::new(format!("{addr}: no answer in time"))))?;
    let (mut findings, mut id) = (Vec::new(), None);
    match asked {
        Asked::Wrong(finding) => findings.push(finding),
        Asked::Server {
            mut info,
            keys,
            binding,
            owner,
        } => {
            findings.extend(owner.map(|product| Finding::Owned { product }));
            name_master(context, &mut info).await;
            let cluster = context.state.cluster();
            let same = info
                .get("run_id")
                .and_then(|run_id| context.polls.server_of(run_id));
            id = info.get(INFO_FIELD).and_then(|it| Shown::of_path(it).id);
            let same = id.and_then(|id| cluster.server_with(id).cloned()).or(same);
            // A group that these records have removed keeps its topology.
            let is_own = |it: &Binding| match cluster.identity(it.group).map(|it| &it.user) {
                _ if it.is_revoked() => true,
                Some(user) if !user.is_empty() => *user == it.to_string(),
                _ => cluster.topology(it.group).is_some(),
            };
            let foreign =
                binding.filter(|it| it.product != context.settings.product_name || !is_own(it));
            findings.extend(
                foreign.map(|Binding { product, group, .. }| Finding::Bound { product, group }),
            );
            let same = same.filter(|known| known != addr).and_then(|known| {
                let group = cluster.find_server(&known)?.0.id;
                Some(Finding::SameServer { addr: known, group })
            });
            findings.extend(same);
            findings.extend(judge_info(&cluster, group, &info, master_of(&info), &keys));
            findings.extend(other_product(context, addr).await);
        }
    }
    Ok((Probe { findings }, id))
}

/// Writes the address of its master as the records do, if it is one of them.
async fn name_master(context: &Context, info: &mut Fields) {
    let Some(master) = Followed::master_in(info) else {
        return;
    };
    Followed::default().identify(context, &master).await;
    let known = context.polls.on_record(&master);
    if let Some(Ok(known)) = known.map(|known| known.parse::<Addr>()) {
        info.insert("master_host".to_owned(), known.host().to_owned());
        info.insert("master_port".to_owned(), known.port().to_string());
    }
}

enum Asked {
    Wrong(Finding),
    Server {
        info: Fields,
        keys: Keys,
        binding: Option<Binding>,
        owner: Option<String>,
    },
}

async fn ask(context: &Context, addr: &str) -> Result<Asked, Failure> {
    // A refused connection is an error, not a finding. Any listener is judged by its replies.
    let parsed: Addr = addr
        .parse()
        .map_err(|error| Failure::new(format!("{error}")))?;
    let connected = codis_runtime::resolver::connect(&parsed.to_string()).await;
    drop(connected.map_err(|error| Failure::new(format!("{addr}: {error}")))?);
    let greeted = greet(addr, &context.settings.server_login()).await;
    let (mut peer, info) = match peer::diagnose(greeted).await {
        Ok(greeted) => greeted,
        Err(Error::WrongPassword { reason, .. }) => {
            return Ok(Asked::Wrong(without_password(addr, reason).await));
        }
        Err(Error::TimedOut { addr }) => return Err(Error::TimedOut { addr }.into()),
        Err(error) if is_tls_failure(&error.to_string()) => return Err(error.into()),
        Err(error) if error.is_state() => {
            let text = format!("server-[{addr}] can't be added now ({error}): try again later");
            return Err(Failure::new(text));
        }
        Err(error) => {
            return Ok(Asked::Wrong(Finding::NotRedis {
                why: error.to_string(),
            }));
        }
    };
    if let Some(finding) = kind(&info) {
        return Ok(Asked::Wrong(finding));
    }
    let counted: Result<Vec<(u16, u64)>, Error> = peer.call(&redis::cmd("SLOTSINFO")).await;
    let keys = match counted {
        Ok(counted) => Keys::BySlot(counted.into_iter().collect()),
        Err(_) => Keys::Total(total_keys(&info)),
    };
    let user = match info.get(INFO_FIELD).and_then(|it| Shown::of_path(it).id) {
        Some(_) => identities::setting(&mut peer, "masteruser").await?,
        None => None,
    };
    let binding = user.as_deref().and_then(Binding::parse);
    Ok(Asked::Server {
        info,
        keys,
        binding,
        owner: crate::peers::spare_marks::foreign(context, &mut peer).await?,
    })
}

async fn greet(addr: &str, login: &Login) -> Result<(Peer, Fields), Error> {
    // The kind of the peer is not known yet.
    peer::first_login(addr, login, ANSWER_MAX).await
}

/// A sentinel has no password as a rule, so it is recognised without one.
async fn without_password(addr: &str, why: String) -> Finding {
    match greet(addr, &Login::default()).await {
        Ok((_, info)) => kind(&info).unwrap_or(Finding::WrongPassword { why }),
        Err(_) => Finding::WrongPassword { why },
    }
}

/// Finds another product in the same store that has the server.
async fn other_product(context: &Context, addr: &str) -> Option<Finding> {
    let read = tokio::time::timeout(PRODUCTS_MAX, async {
        let groups = context.store.other_groups().await?;
        Ok::<_, crate::base::store::Error>((groups, context.store.other_spare(addr).await?))
    })
    .await;
    let why = match read {
        Ok(Ok((_, Some(product)))) => return Some(Finding::OtherSpare { product }),
        Ok(Ok((groups, None))) => {
            let has = |group: &Group| group.servers.iter().any(|server| server.addr == addr);
            let found = groups.into_iter().find(|(_, group)| has(group));
            return found.map(|(product, group)| Finding::OtherProduct {
                product,
                group: group.id,
            });
        }
        Ok(Err(error)) => format!("{error}: {}", error.cause),
        Err(_) => "no answer in time".to_owned(),
    };
    Some(Finding::ProductsUnknown { why })
}
