//! One query of all sentinels for their groups.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::identity::Roster;
use codis_core::topology::{COMPARES_MEMBERS, RESUMES_PREFIX, SET_UNKNOWN, Topology};
use codis_runtime::peer::{Error, Fields, Login, Peer, diagnose};
use codis_runtime::sentinels::connect;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::admit::{Offer, SetKnowledge};
use crate::ask::{ANSWER_MAX, Question};
use crate::decide::{FAILING_OVER, Group, is_majority};

/// How long to wait for the other sentinels after a majority has answered. A sentinel on a dead
/// host must not delay a crashed server that could be back before its failover begins.
const OTHERS_MAX: Duration = Duration::from_millis(100);

/// What the sentinels have answered.
pub(crate) struct Listing {
    /// The groups of each one that has answered in time.
    pub(crate) answers: Vec<Vec<Group>>,
    /// The errors of the others.
    pub(crate) failures: Vec<String>,
    /// The groups whose master is down, and will be compared with the members when it returns.
    pub(crate) compared: Vec<String>,
    /// What each sentinel knows of each group that may have an in-sync set.
    pub(crate) sets: Vec<SetKnowledge>,
    /// The offers of all sentinels.
    pub(crate) offers: Vec<Offer>,
    /// No answer is from a stock sentinel, which would leave a master parked.
    pub(crate) all_can_open: bool,
}

/// The reply of one sentinel.
#[derive(Default)]
struct Listed {
    id: Option<String>,
    groups: Vec<Group>,
    compared: Vec<String>,
    sets: Vec<SetKnowledge>,
    offers: Vec<Offer>,
    can_open: bool,
}

/// Asks all sentinels concurrently.
pub(crate) async fn ask_all(question: &Question) -> Listing {
    let mut asked = JoinSet::new();
    let mut silent: BTreeMap<_, _> = BTreeMap::new();
    for sentinel in &question.sentinels {
        let (addr, login) = (sentinel.clone(), question.login.clone());
        let task = asked.spawn(async move { diagnose(list(&addr, &login).await).await });
        silent.insert(task.id(), sentinel);
    }
    let (mut answers, mut failures, mut compared) = (Vec::new(), Vec::new(), Vec::new());
    let (mut sets, mut offers, mut counted) = (Vec::new(), Vec::new(), BTreeSet::new());
    let mut all_can_open = true;
    let mut deadline = Instant::now() + ANSWER_MAX;
    while let Ok(Some(ended)) = timeout_at(deadline, asked.join_next_with_id()).await {
        let Ok((id, outcome)) = ended else { continue };
        let sentinel = silent.remove(&id);
        match (outcome, sentinel) {
            // Two names may lead to one sentinel while addresses change.
            (Ok(Listed { id: Some(id), .. }), _) if !counted.insert(id.clone()) => {}
            (Ok(listed), _) => {
                answers.push(listed.groups);
                compared.extend(listed.compared);
                sets.extend(listed.sets);
                offers.extend(listed.offers);
                all_can_open &= listed.can_open;
            }
            (Err(error @ Error::Refused(_)), Some(sentinel)) => {
                failures.push(format!("{sentinel}: {error}"));
            }
            (Err(error), _) => failures.push(error.to_string()),
        }
        if is_majority(question.sentinels.len(), &answers) {
            deadline = deadline.min(Instant::now() + OTHERS_MAX);
        }
    }
    let silent = silent.values();
    failures.extend(silent.map(|sentinel| format!("{sentinel}: no answer in time")));
    Listing {
        answers,
        failures,
        compared,
        sets,
        offers,
        all_can_open,
    }
}

/// Returns the id and all groups of a sentinel. A stock one needs a request for each group.
async fn list(sentinel: &str, login: &Login) -> Result<Listed, Error> {
    let mut peer = connect(sentinel, login, ANSWER_MAX).await?;
    match peer.topology("*").await {
        Ok(records) => {
            let id = records.first().map(|it| it.sentinel.clone());
            let compared = records.iter().filter(|it| has_flag(it, COMPARES_MEMBERS));
            Ok(Listed {
                id,
                compared: compared.map(|it| it.name.clone()).collect(),
                sets: records.iter().filter_map(knowledge).collect(),
                offers: records.iter().filter_map(offer).collect(),
                can_open: true,
                groups: records.into_iter().map(Group::from).collect(),
            })
        }
        Err(error) if error.is_refusal() => Ok(Listed {
            // Missing rights say nothing about its kind.
            can_open: error.to_string().contains("NOPERM"),
            groups: list_stock(&mut peer).await?,
            ..Listed::default()
        }),
        Err(error) => Err(error),
    }
}

fn has_flag(record: &Topology, flag: &str) -> bool {
    record.flags.iter().any(|it| it == flag)
}

fn offer(record: &Topology) -> Option<Offer> {
    let mut flags = record.flags.iter();
    Some(Offer {
        run_id: flags
            .find_map(|it| it.strip_prefix(RESUMES_PREFIX))?
            .to_owned(),
        name: record.name.clone(),
        epoch: record.epoch,
    })
}

fn knowledge(record: &Topology) -> Option<SetKnowledge> {
    let is_unknown = has_flag(record, SET_UNKNOWN);
    (is_unknown || record.in_sync.is_some()).then(|| SetKnowledge {
        name: record.name.clone(),
        is_known: !is_unknown,
    })
}

async fn list_stock(peer: &mut Peer) -> Result<Vec<Group>, Error> {
    let mut groups = Vec::new();
    for master in peer.masters().await? {
        let name = master.get("name").map(String::as_str).unwrap_or_default();
        let replicas = peer.slaves(name).await?;
        groups.extend(of_fields(name, &master, &replicas));
    }
    Ok(groups)
}

/// A group of `SENTINEL MASTERS` and `SENTINEL REPLICAS`.
fn of_fields(name: &str, master: &Fields, replicas: &[Fields]) -> Option<Group> {
    let addr = |fields: &Fields| {
        let port = fields.get("port")?.parse().ok()?;
        Some(Addr::new(fields.get("ip")?, port))
    };
    let mut flags = master.get("flags")?.split(',');
    let failing_over = flags.any(|flag| flag == FAILING_OVER);
    let epoch = Epoch(master.get("config-epoch")?.parse().ok()?);
    let has_seen_master = master.get("runid").is_some_and(|id| !id.is_empty());
    let others = master.get("num-other-sentinels");
    let others = others.and_then(|count| count.parse::<usize>().ok());
    let knows_others = has_seen_master || !replicas.is_empty();
    Some(Group {
        name: name.to_owned(),
        master: addr(master)?,
        // While it leads a failover, a sentinel lists the new epoch with the old master.
        epoch: (!failing_over).then_some(epoch),
        replicas: replicas.iter().filter_map(addr).collect(),
        failing_over,
        voters: others.filter(|_| knows_others).map(|others| others + 1),
        has_seen_master,
        member_has_acks: None,
        roster: Roster::default(),
        master_ip: None,
    })
}
