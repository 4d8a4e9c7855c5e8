//! Commands for a server as a whole.

use crate::command::row::{
    KEY_2, NONE, Row, databases, keyspace, local, masters, parts, read_master, refuse, special,
};
use crate::command::{Access, Acl, Cluster, Databases, Keyspace, Local, Masters, Special};

pub(super) const SERVER: &[Row] = &[
    parts("ACL", -2, &ACL),
    cluster("ASKING", 1, Cluster::Mode),
    refuse("BGREWRITEAOF"),
    refuse("BGSAVE"),
    cluster("CLUSTER", -2, Cluster::Query),
    refuse("CLUSTERSCAN"),
    local("COMMAND", -1, Local::Command),
    refuse("COMMANDLOG"),
    parts("CONFIG", -2, &CONFIG),
    keyspace("DBSIZE", 1, Access::ReadMaster, Keyspace::DbSize),
    refuse("DEBUG"),
    refuse("FAILOVER"),
    keyspace("FLUSHALL", -1, Access::Write, Keyspace::FlushAll),
    keyspace("FLUSHDB", -1, Access::Write, Keyspace::FlushDb),
    refuse("HOST:"),
    refuse("HOTKEYS"),
    special("INFO", -1, Access::Read, Special::Info),
    masters("LASTSAVE", 1, Masters::LastSave),
    parts("LATENCY", -2, &LATENCY),
    local("LOLWUT", -1, Local::Lolwut),
    parts("MEMORY", -2, &MEMORY),
    parts("MODULE", -2, &MODULE),
    local("MONITOR", 1, Local::Monitor),
    refuse("POST"),
    refuse("PSYNC"),
    cluster("READONLY", 1, Cluster::Mode),
    cluster("READWRITE", 1, Cluster::Mode),
    refuse("REPLCONF"),
    refuse("REPLICAOF"),
    special("ROLE", 1, Access::Read, Special::Role),
    refuse("SAVE"),
    refuse("SENTINEL"),
    refuse("SHUTDOWN"),
    refuse("SLAVEOF"),
    local("SLOWLOG", -2, Local::SlowLog),
    databases("SWAPDB", 3, NONE, Databases::SwapDb),
    refuse("SYNC"),
    local("TIME", 1, Local::Time),
    refuse("TRIMSLOTS"),
];

const ACL: [Row; 13] = [
    local("CAT", -2, Local::Acl(Acl::Cat)),
    local("DELUSER", -3, Local::Acl(Acl::Change)),
    local("DRYRUN", -4, Local::Acl(Acl::DryRun)),
    local("GENPASS", -2, Local::Acl(Acl::GenPass)),
    local("GETUSER", 3, Local::Acl(Acl::GetUser)),
    local("HELP", 2, Local::Acl(Acl::Help)),
    local("LIST", 2, Local::Acl(Acl::List)),
    local("LOAD", 2, Local::Acl(Acl::Load)),
    local("LOG", -2, Local::Acl(Acl::Log)),
    local("SAVE", 2, Local::Acl(Acl::Change)),
    local("SETUSER", -3, Local::Acl(Acl::Change)),
    local("USERS", 2, Local::Acl(Acl::Users)),
    local("WHOAMI", 2, Local::Acl(Acl::WhoAmI)),
];

const LATENCY: [Row; 1] = [masters("LATEST", 2, Masters::LatestLatency)];

const MODULE: [Row; 1] = [read_master("LIST", 2, NONE)];

const MEMORY: [Row; 1] = [read_master("USAGE", -3, KEY_2)];

const CONFIG: [Row; 2] = [
    special("GET", -3, Access::ReadMaster, Special::ConfigGet),
    special("SET", -4, Access::ReadMaster, Special::ConfigSet),
];

const fn cluster(name: &'static str, arity: i8, kind: Cluster) -> Row {
    special(name, arity, Access::Read, Special::Cluster(kind))
}
