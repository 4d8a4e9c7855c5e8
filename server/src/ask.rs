//! Queries all sentinels concurrently, once a second, until the server's role is decided.

mod probes;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::identity::{Binding, ID_PREFIX, Seal, ServerId};
use codis_core::topology::parking;
use codis_runtime::peer::Login;
use codis_runtime::{identity, tls};
use sd_notify::NotifyState;
use tokio::time::{Instant, sleep_until};

use crate::admit::{
    Facts, Offer, SetKnowledge, admit, awaits_member, is_set_unknown, is_unconfirmed, is_unwatched,
    must_park, replica_epoch, resumed_group, sets_aside, starts_parked, to_probe,
};
use crate::decide::{Before, Decision, Group, Role, is_majority};
use crate::endpoint::{Endpoint, resolve};
use crate::listing::{Listing, ask_all};
use crate::locate::{Disk, Place, ids, locate};
pub(crate) use probes::probe;
use probes::{check_followers, check_linked, probe_all};

/// How long a sentinel may take to answer.
pub(crate) const ANSWER_MAX: Duration = Duration::from_secs(1);
/// The interval between queries.
const ROUND: Duration = Duration::from_secs(1);
/// How far each round extends the start timeout of systemd.
const SIGN_OF_LIFE: Duration = Duration::from_secs(15);

/// The sentinels to query, and for how long.
#[derive(Clone, Debug)]
pub(crate) struct Question {
    /// The addresses of all sentinels.
    pub sentinels: Vec<String>,
    /// The login at the sentinels.
    pub login: Login,
    /// The time after which a server with data starts in its last role.
    pub wait: Duration,
}

/// The role in which the server starts, and the group that it is in.
pub(crate) type Settled = (Role, Option<String>);

/// What is known of the server that starts.
#[derive(Clone, Debug)]
pub(crate) struct Starting<'a> {
    /// Its address.
    pub endpoint: &'a Endpoint,
    /// What it was before.
    pub before: &'a Before,
    /// It will load data from its disk.
    pub has_data: bool,
    /// The file by which an operator allows it to open as master without data.
    pub permit: &'a Path,
    /// Its login at the other servers.
    pub login: &'a Login,
    /// The certificate of its port.
    pub tls: &'a tls::Settings,
}

/// How the server starts.
#[derive(Clone, Debug)]
pub(crate) struct Settlement {
    pub(crate) role: Role,
    pub(crate) group: Option<String>,
    pub(crate) binding: Option<Binding>,
    /// The server whose lost disk it replaces.
    pub(crate) replaces: Option<ServerId>,
    /// It is a master that follows [`parking`] until a leader opens it.
    pub(crate) is_parked: bool,
    /// See [`replica_epoch`].
    pub(crate) replica_at: Option<Epoch>,
}

/// What the previous run has left on the disk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Previous<'a> {
    /// The host had other addresses. It may now have that of the server's successor, so a master
    /// does not start without the sentinels.
    pub(crate) has_moved: bool,
    /// The time since the last write to the data files.
    pub(crate) data_age: Duration,
    /// The seals of the data files.
    pub(crate) seals: &'a [Seal],
    /// The dashboard has noted that a master starts parked.
    pub(crate) parks: bool,
}

impl Settlement {
    /// Returns that of a server without sentinels, which keeps its last role.
    pub(crate) fn unasked(before: Before, disk: Disk) -> Self {
        Self {
            role: before.role,
            group: before.master_of,
            binding: disk.binding,
            replaces: None,
            is_parked: false,
            replica_at: None,
        }
    }
}

/// Queries the sentinels until the role is decided.
pub(crate) async fn settle(
    question: &Question,
    server: &Starting<'_>,
    disk: &Disk,
    previous: Previous<'_>,
) -> Settlement {
    let begun = Instant::now();
    sign_of_life("asking the sentinels for the master");
    loop {
        let round = Instant::now();
        let Listing {
            answers,
            failures,
            compared,
            sets,
            offers,
            all_can_open,
        } = ask_all(question).await;
        let failures = match failures.is_empty() {
            true => String::new(),
            false => format!(" ({})", failures.join("; ")),
        };
        let is_confirmed = is_majority(question.sentinels.len(), &answers);
        let round_of = Round {
            question,
            server,
            answers: &answers,
            compared: &compared,
            sets: &sets,
            offers: &offers,
            all_can_open,
            previous,
            failures: &failures,
            waited: begun.elapsed(),
        };
        let outcome = if previous.has_moved && !is_confirmed && server.before.master_of.is_some() {
            Err(format!(
                "this host has a new address, and too few sentinels answer{failures}; waiting \
                 indefinitely"
            ))
        } else {
            round_of.decide(disk).await
        };
        let status = match outcome {
            Ok(settled) => return settled,
            Err(status) => status,
        };
        tracing::info!("{status}");
        sign_of_life(&status);
        let (next, limit) = (round + ROUND, begun + question.wait);
        sleep_until(if limit > Instant::now() {
            next.min(limit)
        } else {
            next
        })
        .await;
    }
}

/// One query of all sentinels.
struct Round<'a> {
    question: &'a Question,
    server: &'a Starting<'a>,
    answers: &'a [Vec<Group>],
    /// See [`Listing::compared`].
    compared: &'a [String],
    /// See [`Listing::sets`].
    sets: &'a [SetKnowledge],
    offers: &'a [Offer],
    /// See [`Listing::all_can_open`].
    all_can_open: bool,
    previous: Previous<'a>,
    /// The errors of the other sentinels, for messages.
    failures: &'a str,
    waited: Duration,
}

impl Round<'_> {
    /// Returns how the server starts, or what it waits for.
    async fn decide(&self, disk: &Disk) -> Result<Settlement, String> {
        let (server, place) = (self.server, self.locate(disk).await?);
        let facts = Facts {
            sentinels: self.question.sentinels.len(),
            answers: &place.answers,
            own: &place.own,
            before: server.before,
            has_data: server.has_data || server.permit.exists(),
            servers: &BTreeMap::new(),
            waited: self.waited,
            wait: self.question.wait,
        };
        let resumed = resumed_group(&facts, self.offers, self.previous.seals);
        let resumes = resumed.is_some();
        let (role, group) = match resumed {
            Some(name) => {
                tracing::info!(
                    "starts as master of {name} from a clean stop: the sentinels open it"
                );
                (Role::Master, Some(name))
            }
            None => self.choose(facts, &place, disk).await?,
        };
        let role = place.role(role);
        let is_noted = self.previous.parks && !server.permit.exists() && !self.has_left(&place);
        let is_parked =
            role == Role::Master && (resumes || starts_parked(&facts, is_noted, self.all_can_open));
        if is_parked && !resumes {
            tracing::info!(
                "it is parked, and serves nothing until a majority of the sentinels opens it. If \
                 they are gone permanently, restart it without CODIS_SENTINELS, which can erase \
                 newer writes at its replicas"
            );
        }
        Ok(Settlement {
            replica_at: replica_epoch(&role, group.as_deref(), &place.answers),
            role,
            group: group.or_else(|| server.before.master_of.clone()),
            binding: place.binding,
            replaces: place.replaces,
            is_parked,
        })
    }

    /// Returns true if a majority has groups, and their rosters exclude this server.
    fn has_left(&self, place: &Place) -> bool {
        let informed = self.answers.iter().filter(|groups| !groups.is_empty());
        informed.count() > self.question.sentinels.len() / 2
            && place.answers.iter().all(Vec::is_empty)
    }

    /// Returns the role of a server that does not resume, or what it waits for.
    async fn choose(
        &self,
        facts: Facts<'_>,
        place: &Place,
        disk: &Disk,
    ) -> Result<Settled, String> {
        let (server, failures) = (self.server, self.failures);
        let servers = &probe_all(to_probe(&facts), server.login).await;
        let mut decision = admit(&Facts { servers, ..facts });
        if is_unwatched(
            &Facts {
                answers: self.answers,
                ..facts
            },
            &decision,
        ) {
            decision = check_followers(server).await.unwrap_or(decision);
        }
        if let Some(doubt) = self.doubt(&facts, &decision)
            && !(server.permit.exists() || place.is_removed)
            && let Some(why) = check_linked(server).await
        {
            return Err(format!(
                "{doubt}{failures}, and {why}; waiting indefinitely. To open anyway, which can \
                 erase newer writes there, run: touch {}",
                server.permit.display()
            ));
        }
        let (role, group, reason) = match decision {
            Decision::Start {
                role,
                group,
                reason,
            } => (role, group, reason),
            Decision::AskAgain(missing) => return Err(self.status(&facts, &(missing + failures))),
        };
        if place.is_removed {
            tracing::warn!(
                "this server was removed from its group: it follows no master, and keeps its data \
                 (see codis-admin spare list)"
            );
        } else if group.is_some() || is_majority(facts.sentinels, self.answers) {
            tracing::info!("starts as {role}: {reason}");
        } else {
            tracing::warn!(
                "starts as {role}, {reason}{failures}. If another server was promoted meanwhile, \
                 the sentinels reconfigure this one later"
            );
        }
        Ok((self.to_follow(role, group.as_deref(), disk).await, group))
    }

    /// Returns why the sentinels cannot tell that this master has all acknowledged writes.
    fn doubt(&self, facts: &Facts<'_>, decision: &Decision) -> Option<&'static str> {
        if is_unconfirmed(facts, decision) && !is_majority(facts.sentinels, self.answers) {
            Some("too few sentinels answer")
        } else if is_set_unknown(facts, decision, self.sets) {
            Some("too few sentinels know the in-sync set")
        } else {
            None
        }
    }

    async fn locate(&self, disk: &Disk) -> Result<Place, String> {
        let groups = self.answers.iter().flatten();
        let listed = groups.flat_map(|it| {
            it.replicas
                .iter()
                .chain([&it.master])
                .chain(it.roster.servers.keys())
        });
        let here = self.server.endpoint.own(listed).await;
        let mut place = locate(disk, self.answers, &here, self.waited)?;
        // Groups that were left out may be the only ones that count the sentinels.
        if !is_majority(self.question.sentinels.len(), &place.answers)
            && place.answers.iter().all(Vec::is_empty)
            && is_majority(self.question.sentinels.len(), self.answers)
        {
            place
                .answers
                .resize(self.question.sentinels.len(), Vec::new());
        }
        identity::expect(ids(self.answers));
        if let Some(addr) = &place.elsewhere
            && probe(addr, self.server.login).await.is_some()
        {
            return Err(format!(
                "{addr} runs with the id of this server, {}: if this disk is a copy, remove its \
                 directory {ID_PREFIX}{}",
                disk.id, disk.id
            ));
        }
        Ok(place)
    }

    /// Returns the role to write into the server's settings.
    async fn to_follow(&self, role: Role, group: Option<&str>, disk: &Disk) -> Role {
        let server = self.server;
        let is_sealed = !self.previous.seals.is_empty();
        let may_be_member = is_sealed || server.before.role != Role::Master;
        if (server.has_data || is_sealed)
            && (must_park(may_be_member, &role, group, self.compared)
                || self.may_outlast_master(&role, disk).await)
        {
            tracing::info!(
                "its master is down or has restarted: it syncs when the sentinels have compared \
                 the two"
            );
            return Role::ReplicaOf(parking());
        }
        not_of_itself(self.by_ip(role).await, server.endpoint)
    }

    /// Returns true if this replica starts without the sentinels, and its master has not run since
    /// its last write. Only a group that a dashboard manages is certain to have it unparked.
    async fn may_outlast_master(&self, role: &Role, disk: &Disk) -> bool {
        let Role::ReplicaOf(master) = role else {
            return false;
        };
        if disk.binding.is_none() || is_majority(self.question.sentinels.len(), self.answers) {
            return false;
        }
        let probed = probe(master, self.server.login).await;
        let data_age = self.previous.data_age.saturating_add(self.waited);
        sets_aside(self.server.before, role, probed.as_ref(), data_age)
    }

    /// Replaces the name of a master that the sentinels follow. A replica would block while it
    /// resolves the name, and could not be promoted then.
    async fn by_ip(&self, role: Role) -> Role {
        let Role::ReplicaOf(master) = &role else {
            return role;
        };
        let groups = self.answers.iter().flatten();
        let named: Vec<_> = groups
            .filter(|it| it.master == *master && it.roster.id_at(master).is_some())
            .collect();
        let ip = match named.iter().find_map(|it| it.master_ip) {
            None if !named.is_empty() => {
                codis_runtime::resolver::answering(master, &resolve(master.host()).await).await
            }
            ip => ip,
        };
        match (ip, &self.server.before.role) {
            (Some(ip), _) => Role::ReplicaOf(Addr::new(ip.to_string(), master.port())),
            (None, last @ Role::ReplicaOf(_)) if !named.is_empty() => last.clone(),
            (None, _) => role,
        }
    }

    fn status(&self, facts: &Facts<'_>, missing: &str) -> String {
        let left = self.question.wait.saturating_sub(self.waited);
        let (last, seconds) = (&facts.before.role, left.as_secs_f64().ceil());
        if awaits_member(facts).is_some() {
            format!("{missing}; waiting indefinitely (see codis-admin status)")
        } else if facts.has_data {
            format!("{missing}; retrying for {seconds} s, then starting as {last}")
        } else {
            format!(
                "{missing}. This server has no data, or only outdated files, and as master it \
                 would empty its replicas. If no server of its group has data, run: touch {}",
                self.server.permit.display()
            )
        }
    }
}

/// Replaces a master's former address that this server has now. A replica of itself blocks in the
/// handshake, and would seem down to the sentinels that must reconfigure or promote it.
fn not_of_itself(role: Role, endpoint: &Endpoint) -> Role {
    match &role {
        Role::ReplicaOf(master) if endpoint.listens_on(master) => {
            let nowhere = parking();
            tracing::warn!(
                "the master's last address, {master}, now leads to this server: following \
                 {nowhere} until the sentinels find the master"
            );
            Role::ReplicaOf(nowhere)
        }
        Role::ReplicaOf(_) | Role::Master => role,
    }
}

/// Shows `status` in `systemctl status`, and extends the start timeout.
fn sign_of_life(status: &str) {
    let limit = u32::try_from(SIGN_OF_LIFE.as_micros()).unwrap_or(u32::MAX);
    let state = [
        NotifyState::Status(status),
        NotifyState::ExtendTimeoutUsec(limit),
    ];
    if let Err(error) = sd_notify::notify(&state) {
        tracing::warn!("cannot notify systemd: {error}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_with_its_masters_former_address_does_not_replicate_itself() {
        let endpoint = Endpoint::new(&["127.0.0.7"], 6379);
        let of = |addr: &str| Role::ReplicaOf(addr.parse().unwrap());
        for (role, expected) in [
            (of("127.0.0.7:6379"), of("127.0.0.1:1")),
            (of("127.0.0.7:6380"), of("127.0.0.7:6380")),
            (of("127.0.0.8:6379"), of("127.0.0.8:6379")),
            (Role::Master, Role::Master),
        ] {
            assert_eq!(not_of_itself(role, &endpoint), expected);
        }
        let named = Endpoint::new(&["*"], 6379).announced_as(Some("stale.invalid"), None);
        assert_eq!(
            not_of_itself(of("127.0.0.1:6379"), &named),
            of("127.0.0.1:1")
        );
    }
}
