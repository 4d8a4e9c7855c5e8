//! The families of commands that a proxy runs in several steps, or with state of the connection.

/// Transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transaction {
    /// `DISCARD`.
    Discard,
    /// `EXEC`.
    Exec,
    /// `MULTI`.
    Multi,
    /// `UNWATCH`.
    Unwatch,
    /// `WATCH key ...`.
    Watch,
}

/// Commands that wait for an element.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blocking {
    /// `BLMOVE source destination LEFT|RIGHT LEFT|RIGHT timeout`.
    BlMove,
    /// `BLMPOP timeout numkeys key ... LEFT|RIGHT [COUNT count]`.
    BlmPop,
    /// `BLPOP key ... timeout`.
    BlPop,
    /// `BRPOP key ... timeout`.
    BrPop,
    /// `BRPOPLPUSH source destination timeout`.
    BrPopLPush,
    /// `BZMPOP timeout numkeys key ... MIN|MAX [COUNT count]`.
    BzmPop,
    /// `BZPOPMAX key ... timeout`.
    BzPopMax,
    /// `BZPOPMIN key ... timeout`.
    BzPopMin,
}

/// Pub/sub.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PubSub {
    /// `PUBLISH channel message`.
    Publish,
    /// `PUBSUB` with a sub-command.
    Query,
    /// `SPUBLISH channel message`.
    ShardPublish,
    /// `SUBSCRIBE`, `PSUBSCRIBE` or `SSUBSCRIBE`.
    Subscribe(Channels),
    /// `UNSUBSCRIBE`, `PUNSUBSCRIBE` or `SUNSUBSCRIBE`.
    Unsubscribe(Channels),
}

/// The kinds of subscriptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Channels {
    /// Channels by name.
    Plain,
    /// Channels by a glob-style pattern.
    Pattern,
    /// Shard channels.
    Shard,
}

/// Commands for all keys of a database, or for all earlier writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keyspace {
    /// `DBSIZE`.
    DbSize,
    /// `FLUSHALL [ASYNC|SYNC]`.
    FlushAll,
    /// `FLUSHDB [ASYNC|SYNC]`.
    FlushDb,
    /// `KEYS pattern`.
    Keys,
    /// `RANDOMKEY`.
    RandomKey,
    /// `SCAN cursor ...`.
    Scan,
    /// `WAIT replicas timeout`.
    Wait,
    /// `WAITAOF local replicas timeout`.
    WaitAof,
}

/// Commands about a server as a whole that all masters answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Masters {
    /// `SCRIPT KILL` or `FUNCTION KILL`.
    Kill,
    /// `LASTSAVE`.
    LastSave,
    /// `LATENCY LATEST`.
    LatestLatency,
}

/// Commands that may name a second database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Databases {
    /// `COPY source destination [DB database] [REPLACE]`.
    Copy,
    /// `MOVE key database`.
    Move,
    /// `SWAPDB database database`.
    SwapDb,
}

/// Sub-commands of `FUNCTION`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Function {
    /// `DELETE library`.
    Delete,
    /// `DUMP`.
    Dump,
    /// `FLUSH [ASYNC|SYNC]`.
    Flush,
    /// `LIST [LIBRARYNAME pattern] [WITHCODE]`.
    List,
    /// `LOAD [REPLACE] code`.
    Load,
    /// `RESTORE payload [FLUSH|APPEND|REPLACE]`.
    Restore,
    /// `STATS`.
    Stats,
}

/// Commands of Redis Cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cluster {
    /// `CLUSTER` with a sub-command.
    Query,
    /// `ASKING`, `READONLY` or `READWRITE`.
    Mode,
}

/// Sub-commands of `ACL`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acl {
    /// `CAT [category]`.
    Cat,
    /// `SETUSER`, `DELUSER` or `SAVE`, which are refused with advice.
    Change,
    /// `DRYRUN user command ...`.
    DryRun,
    /// `GENPASS [bits]`.
    GenPass,
    /// `GETUSER user`.
    GetUser,
    /// `HELP`.
    Help,
    /// `LIST`.
    List,
    /// `LOAD`.
    Load,
    /// `LOG [count|RESET]`.
    Log,
    /// `USERS`.
    Users,
    /// `WHOAMI`.
    WhoAmI,
}
