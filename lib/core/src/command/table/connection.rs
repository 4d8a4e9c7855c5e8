//! Commands that depend on connection state.

use crate::command::row::{ALL, KEY, NONE, Row, family, local, parts, special};
use crate::command::{
    Access, Channels, Client, Handling, Keys, Local, PubSub, Special, Transaction,
};

/// The client's connection, which ends at the proxy.
pub(super) const CONNECTION: &[Row] = &[
    local("AUTH", -2, Local::Auth),
    parts("CLIENT", -2, &CLIENT),
    local("ECHO", 2, Local::Echo),
    local("HELLO", -1, Local::Hello),
    special("PING", -1, Access::Read, Special::Ping),
    local("QUIT", -1, Local::Quit),
    local("RESET", 1, Local::Reset),
    local("SELECT", 2, Local::Select),
];

/// Pub/sub. Redis lists shard channels as keys.
pub(super) const PUBSUB: &[Row] = &[
    subscribe("PSUBSCRIBE", NONE, Channels::Pattern),
    pubsub("PUBLISH", 3, Access::Write, NONE, PubSub::Publish),
    pubsub("PUBSUB", -2, Access::Read, NONE, PubSub::Query),
    unsubscribe("PUNSUBSCRIBE", NONE, Channels::Pattern),
    pubsub("SPUBLISH", 3, Access::Write, KEY, PubSub::ShardPublish),
    subscribe("SSUBSCRIBE", ALL, Channels::Shard),
    subscribe("SUBSCRIBE", NONE, Channels::Plain),
    unsubscribe("SUNSUBSCRIBE", ALL, Channels::Shard),
    unsubscribe("UNSUBSCRIBE", NONE, Channels::Plain),
];

/// Transactions.
pub(super) const TRANSACTIONS: &[Row] = &[
    transaction("DISCARD", 1, NONE, Transaction::Discard),
    transaction("EXEC", 1, NONE, Transaction::Exec),
    transaction("MULTI", 1, NONE, Transaction::Multi),
    transaction("UNWATCH", 1, NONE, Transaction::Unwatch),
    transaction("WATCH", -2, ALL, Transaction::Watch),
];

const CLIENT: [Row; 18] = [
    local("CACHING", 3, Local::Client(Client::Caching)),
    local("CAPA", -3, Local::Client(Client::Capa)),
    local("GETNAME", 2, Local::Client(Client::GetName)),
    local("GETREDIR", 2, Local::Client(Client::GetRedir)),
    local("ID", 2, Local::Client(Client::Id)),
    local("INFO", 2, Local::Client(Client::Info)),
    local("KILL", -3, Local::Client(Client::Kill)),
    local("LIST", -2, Local::Client(Client::List)),
    local("NO-EVICT", 3, Local::Client(Client::NoEvict)),
    local("NO-TOUCH", 3, Local::Client(Client::NoTouch)),
    local("PAUSE", -3, Local::Client(Client::Pause)),
    local("REPLY", 3, Local::Client(Client::Reply)),
    local("SETINFO", 4, Local::Client(Client::SetInfo)),
    local("SETNAME", 3, Local::Client(Client::SetName)),
    local("TRACKING", -3, Local::Client(Client::Tracking)),
    local("TRACKINGINFO", 2, Local::Client(Client::TrackingInfo)),
    local("UNBLOCK", -3, Local::Client(Client::Unblock)),
    local("UNPAUSE", 2, Local::Client(Client::Unpause)),
];

const fn pubsub(name: &'static str, arity: i8, access: Access, keys: Keys, kind: PubSub) -> Row {
    family(name, arity, access, keys, Handling::PubSub(kind))
}

const fn subscribe(name: &'static str, keys: Keys, kind: Channels) -> Row {
    pubsub(name, -2, Access::ReadMaster, keys, PubSub::Subscribe(kind))
}

const fn unsubscribe(name: &'static str, keys: Keys, kind: Channels) -> Row {
    pubsub(
        name,
        -1,
        Access::ReadMaster,
        keys,
        PubSub::Unsubscribe(kind),
    )
}

const fn transaction(name: &'static str, arity: i8, keys: Keys, kind: Transaction) -> Row {
    family(
        name,
        arity,
        Access::ReadMaster,
        keys,
        Handling::Transaction(kind),
    )
}
