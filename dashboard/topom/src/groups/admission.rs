//! Decides whether a server may join a group.
//!
//! A server that is added by mistake may be a master whose keys a sync deletes, a sentinel, or a
//! server of another product. Each finding has a weight and a next step: a server that cannot work
//! is refused, one that the operator may have intended needs `?force=1`, and the rest are warnings.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::topology::parking;

use crate::Cluster;
use crate::sentinels::watchlist::Fields;

/// How many slots with unexpected keys a warning names.
const SAMPLE_MAX: usize = 5;

/// What speaks against a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// It does not speak as a Redis server does.
    NotRedis {
        /// What was wrong with its answer.
        why: String,
    },
    /// It is a sentinel.
    Sentinel,
    /// It is a node of Redis Cluster and answers for its own slots alone.
    ClusterMode,
    /// It is codis-server 3.2, and the product has pinned databases.
    NoPins,
    /// It does not take the password of the product.
    WrongPassword {
        /// What it said.
        why: String,
    },
    /// It is a server of the product, by another address.
    SameServer {
        /// The address on record.
        addr: String,
        /// The group that has it.
        group: u32,
    },
    /// Another product has it.
    OtherProduct {
        /// The product.
        product: String,
        /// The group there.
        group: u32,
    },
    /// Another product has it as a spare.
    OtherSpare {
        /// The product.
        product: String,
    },
    /// It is bound to a group of another product.
    Bound {
        /// The product.
        product: String,
        /// The group there.
        group: u32,
    },
    /// It could not be found out whether another product has it.
    ProductsUnknown {
        /// Why.
        why: String,
    },
    /// It follows a master that is not of the group.
    ReplicaOf {
        /// That master.
        master: String,
    },
    /// It is loading its data.
    Loading,
    /// It holds keys that no client can read there, or that the first sync deletes.
    UnexpectedKeys {
        /// How many.
        keys: u64,
        /// Some of their slots, if the server reports them.
        slots: Vec<u16>,
        /// Another server is the group's master already.
        joins: bool,
    },
    /// The server itself says that another product has it as a spare.
    Owned {
        /// The product.
        product: String,
    },
}

/// What a finding means for the one who asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weight {
    /// The reply has a warning.
    Warn,
    /// He must say that he means it.
    Force,
    /// It cannot work.
    Refuse,
}

impl Finding {
    /// How much it weighs.
    pub const fn weight(&self) -> Weight {
        match self {
            Self::NotRedis { .. }
            | Self::Sentinel
            | Self::ClusterMode
            | Self::NoPins
            | Self::WrongPassword { .. } => Weight::Refuse,
            Self::SameServer { .. }
            | Self::OtherProduct { .. }
            | Self::OtherSpare { .. }
            | Self::Bound { .. }
            | Self::Owned { .. }
            | Self::ProductsUnknown { .. }
            | Self::ReplicaOf { .. }
            | Self::Loading => Weight::Force,
            Self::UnexpectedKeys { .. } => Weight::Warn,
        }
    }

    /// What was found and what to do about it.
    pub fn text(&self, group: u32) -> String {
        match self {
            Self::NotRedis { why } => {
                format!("it is not a Redis server ({why}): check the address")
            }
            Self::Sentinel => "it is a sentinel, not a Redis server: add it to the sentinels \
                (sentinels/add, codis-admin sentinel add)"
                .to_owned(),
            Self::ClusterMode => "it runs in cluster mode: restart it with cluster-enabled no \
                and without the data of a cluster"
                .to_owned(),
            Self::NoPins => "it is codis-server 3.2, which does not support the pinned databases \
                of this product: use Redis or Valkey"
                .to_owned(),
            Self::WrongPassword { why } => format!(
                "it refuses the password of the product ({why}): set its requirepass to \
                 product_auth of dashboard.toml, or leave both empty. With product_auth_user, it \
                 needs that user, and a default user that is off or has a password"
            ),
            Self::SameServer { addr, group } => format!(
                "it is server-[{addr}] of group-[{group}] under another address: remove that first \
                 (group/del)"
            ),
            Self::OtherProduct { product, group } => format!(
                "it belongs to group-[{group}] of product [{product}] in the same store: remove \
                 it there first"
            ),
            Self::OtherSpare { product } => format!(
                "it is a spare of product [{product}] in the same store: remove it there first"
            ),
            Self::Owned { product } => format!(
                "it is a spare of another cluster, [{product}]: remove it there first, unless \
                 that cluster is gone"
            ),
            Self::Bound { product, group } => format!(
                "its disk belongs to group-[{group}] of product [{product}]: remove it there \
                 first, or run codis-admin records recover if those records are lost"
            ),
            Self::ProductsUnknown { why } => {
                format!("cannot check whether another product has it ({why}): try again")
            }
            Self::ReplicaOf { master } => format!(
                "it is a replica of {master}, which is not in group-[{group}]: add that server \
                 first, or run SLAVEOF NO ONE on the new one"
            ),
            Self::Loading => "it is loading its data: try again when it has finished".to_owned(),
            Self::UnexpectedKeys { keys, slots, joins } => {
                let slots: Vec<String> = slots.iter().map(u16::to_string).collect();
                let at = match slots.as_slice() {
                    [] => String::new(),
                    some => format!(" (slots {}, ..)", some.join(", ")),
                };
                if *joins {
                    format!(
                        "it holds {keys} keys of its own{at}: a sync action deletes them; save \
                         them first if they matter"
                    )
                } else {
                    format!(
                        "it holds {keys} keys{at} of slots that group-[{group}] doesn't own: \
                         clients can't read them there; assign those slots to the group, or \
                         delete the keys"
                    )
                }
            }
        }
    }
}

/// All that speaks against a server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Probe {
    /// In no order.
    pub findings: Vec<Finding>,
}

impl Probe {
    /// The warnings, when the server may be added; `force` says that the operator means it.
    ///
    /// # Errors
    /// It cannot be added, or takes `force`.
    pub fn judge(&self, addr: &str, group: u32, force: bool) -> Result<Vec<String>, String> {
        let worst = self.findings.iter().max_by_key(|finding| finding.weight());
        let line = |text: &str| format!("server-[{addr}] can't be added: {text}");
        if let Some(worst) = worst {
            match worst.weight() {
                Weight::Refuse => return Err(line(&worst.text(group))),
                Weight::Force if !force => {
                    let text = worst.text(group);
                    return Err(line(&format!(
                        "{text}; to add it anyway, use ?force=1 (codis-admin: --force)"
                    )));
                }
                Weight::Force | Weight::Warn => {}
            }
        }
        let warning = |finding: &Finding| format!("server-[{addr}]: {}", finding.text(group));
        Ok(self.findings.iter().map(warning).collect())
    }
}

/// The keys of a server.
#[derive(Debug, PartialEq, Eq)]
pub enum Keys {
    /// By slot, from a server that counts them so.
    BySlot(BTreeMap<u16, u64>),
    /// Together, from one that does not.
    Total(u64),
}

/// What the server is, if not a Redis server as a group needs it.
pub fn kind(info: &Fields) -> Option<Finding> {
    let field = |name: &str| info.get(name).map_or("", String::as_str);
    // Valkey has a name of its own for it.
    let mode = match field("redis_mode") {
        "" => field("server_mode"),
        mode => mode,
    };
    match mode {
        "sentinel" => Some(Finding::Sentinel),
        "cluster" => Some(Finding::ClusterMode),
        _ if field("cluster_enabled") == "1" => Some(Finding::ClusterMode),
        _ if field("redis_version").is_empty() || field("role").is_empty() => {
            Some(Finding::NotRedis {
                why: "its INFO has no redis_version and no role".to_owned(),
            })
        }
        _ => None,
    }
}

/// The keys of all databases, as `INFO` counts them.
pub fn total_keys(info: &Fields) -> u64 {
    let database = |(name, value): (&String, &String)| {
        name.strip_prefix("db")?.parse::<u32>().ok()?;
        let counted = value.split(',').find_map(|part| part.strip_prefix("keys="));
        counted?.parse::<u64>().ok()
    };
    info.iter().filter_map(database).sum()
}

/// What its `INFO` and its keys say against it.
pub fn judge_info(
    cluster: &Cluster,
    group: u32,
    info: &Fields,
    master: Option<String>,
    keys: &Keys,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    if info.get("loading").is_some_and(|loading| loading != "0") {
        findings.push(Finding::Loading);
    }
    if cluster.has_pins() && matches!(keys, Keys::BySlot(_)) {
        findings.push(Finding::NoPins);
    }
    let record = cluster.group(group).ok();
    let has = |addr: &str| {
        record.is_some_and(|group| group.servers.iter().any(|server| server.addr == addr))
    };
    let joins = record.is_some_and(|group| !group.servers.is_empty());
    match master.filter(|it| *it != parking().to_string()) {
        Some(master) if has(&master) => return findings,
        Some(master) => findings.push(Finding::ReplicaOf { master }),
        None => {}
    }
    let owned: BTreeSet<u16> = cluster.slots_of(group).map(|slot| slot.id).collect();
    let (keys, slots) = match keys {
        Keys::Total(keys) if joins || owned.is_empty() => (*keys, Vec::new()),
        Keys::Total(_) => (0, Vec::new()),
        Keys::BySlot(counted) => {
            let stray = counted
                .iter()
                .filter(|(slot, _)| joins || !owned.contains(slot));
            let slots = stray.clone().map(|(slot, _)| *slot);
            (
                stray.clone().map(|(_, keys)| keys).sum(),
                slots.take(SAMPLE_MAX).collect(),
            )
        }
    };
    if keys > 0 {
        findings.push(Finding::UnexpectedKeys { keys, slots, joins });
    }
    findings
}

#[cfg(test)]
mod tests;
