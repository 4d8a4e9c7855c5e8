//! The commands of the sessions. Words are separated by spaces, and `~` is a space within a word.
//!
//! | Placeholder | Replaced by |
//! |---|---|
//! | `$s`, `$l`, `$e`, `$z`, `$x`, `$h` | the key of a string, list, set, sorted set, stream, HLL |
//! | `$k` | a key of any of the first four kinds |
//! | `$v`, `$u` | a small number; a word that is unique in the session |
//! | `$d` | a database |
//! | `$c`, `$t`, `$p` | a channel, a shard channel, a pattern |

/// Commands that work with any keys, unless they are in a transaction.
pub(super) const ANYWHERE: &[&[&str]] = &[ONE_KEY, ONE_KEY, ACROSS, KEYSPACE, SCRIPTS, PUBLISH];

const ONE_KEY: &[&str] = &[
    "SET $s $v",
    "INCR $s",
    "GET $k",
    "APPEND $s $v",
    "RPUSH $l $u $u",
    "LPOP $l",
    "LRANGE $k 0 -1",
    "SADD $e $v $v m$v",
    "SREM $e $v",
    "ZADD $z $v m$v 1.5 m$v",
    "ZRANGE $z 0 -1 WITHSCORES",
    "XADD $x 1-* f $u",
    "PFADD $h $u $v",
    "TYPE $k",
    "DEL $k",
    "INCR $l",
    "PING",
    "ECHO $u",
];

const ACROSS: &[&str] = &[
    "MGET $s $k $s",
    "MSET $s $v $s $v",
    "EXISTS $k $k $k",
    "UNLINK $k $k",
    "SUNION $e $e $e",
    "SINTER $e $e",
    "SDIFF $e $k",
    "SINTERCARD 2 $e $e",
    "SUNIONSTORE $e $e $e",
    "SINTERSTORE $e $e $e",
    "ZUNION 2 $z $z WITHSCORES",
    "ZDIFF 2 $z $z",
    "ZUNIONSTORE $z 2 $z $e WEIGHTS 1 $v",
    "ZINTERSTORE $z 2 $z $k AGGREGATE MAX",
    "ZRANGESTORE $z $z 0 1",
    "PFCOUNT $h $h",
    "PFMERGE $h $h $h",
    "BITOP XOR $s $s $s",
    "BITOP NOT $s $k",
    "LCS $s $s",
    "COPY $l $l",
    "MOVE $k $d",
];

const KEYSPACE: &[&str] = &["DBSIZE", "KEYS *", "KEYS *l?", "RANDOMKEY"];

const SCRIPTS: &[&str] = &[
    "EVAL return{KEYS[1],ARGV[1],3.7,false} 1 $k $u",
    "EVAL return~redis.call('lpush',KEYS[1],ARGV[1]) 1 $k $u",
    "EVAL return~redis.error_reply('MY~error') 0",
    "EVAL_RO return~redis.call('get',KEYS[1]) 1 $s",
    "EVAL redis.call('publish',ARGV[1],ARGV[2]) 1 $k $c $u",
    "EVALSHA cdfa1f513b6162411a3ed3ed3f16dd208cc4c26b 1 $s $u",
    "FCALL push 1 $l $u",
];

const PUBLISH: &[&str] = &["PUBLISH $c $u", "PUBLISH $c $u", "SPUBLISH $t $u"];

/// Commands that a sharded database refuses if their keys are on several groups.
pub(super) const ONE_GROUP: &[&str] = &[
    "RENAME $s $s",
    "RENAMENX $l $l",
    "MSETNX $s $v $s $v",
    "SMOVE $e $e $v",
    "COPY $s $s DB $d REPLACE",
    "LMOVE $l $l LEFT RIGHT",
    "BLMOVE $l $l RIGHT LEFT 0.01",
    "EVAL return~redis.call('rpoplpush',KEYS[1],KEYS[2]) 2 $l $l",
    "FCALL push 2 $l $l $u",
];

/// Commands that only a database on one group runs exactly.
pub(super) const PINNED: &[&str] = &[
    "SWAPDB $d $d",
    "EVAL return~redis.call('incr',ARGV[1]) 0 $s",
    "EVAL return~redis.call('dbsize') 0",
    "SORT $e ALPHA GET {g}s* GET #",
];

/// Pipelines that change or read the script cache. They have no other commands, because a proxy
/// retries an `EVALSHA` with the cache as it is after the rest of the pipeline. A script that was
/// only sent with `EVAL` is known at once only to the proxy that has seen it.
pub(super) const SCRIPT_CACHE: &[&[&str]] = &[
    &["SCRIPT LOAD return{redis.call('incr',KEYS[1]),ARGV[1]}"],
    &["SCRIPT LOAD return{redis.call('incr',KEYS[1]),ARGV[1]}"],
    &["SCRIPT EXISTS cdfa1f513b6162411a3ed3ed3f16dd208cc4c26b"],
    &["SCRIPT FLUSH"],
    &[
        "EVAL return{redis.call('get',KEYS[1]),ARGV[1]} 1 $s $u",
        "EVALSHA a21a6526aa19936818e7fbe6096d47f0d97c3064 1 $s $u",
    ],
];

/// Commands about the whole product, which are not sent in a transaction.
pub(super) const PRODUCT: &[&str] = &[
    LIBRARY,
    LIBRARY,
    "FUNCTION DELETE lib",
    "FUNCTION LIST",
    "PUBSUB NUMSUB $c $c",
    "PUBSUB SHARDNUMSUB $t",
    "PUBSUB CHANNELS",
    "PUBSUB NUMPAT",
    "WAIT 0 0",
];

const LIBRARY: &str = "FUNCTION LOAD #!lua~name=lib\nredis.register_function('push',\
                       function(keys,args)return~redis.call('rpush',keys[1],args[1])end)";

/// Reads that end by their timeout if they find nothing.
pub(super) const TIMEOUTS: &[&str] = &[
    "BLPOP $l $l 0.01",
    "BRPOP $k 0.01",
    "BZPOPMAX $z $z 0.01",
    "BLMPOP 0.01 2 $l $l RIGHT COUNT 2",
    "XREAD BLOCK 10 STREAMS $x $",
    "BLPOP $l -1",
    "BLPOP $l soon",
];

/// Requests that are rejected before they run, which aborts a transaction.
pub(super) const MISTAKES: &[&str] = &["GET", "SET $s", "LPUSH $l"];

/// Requests that fail without aborting a transaction, or are wrong outside of one.
pub(super) const NESTED: &[&str] = &["MULTI", "WATCH $k", "UNWATCH"];

/// What subscribers send.
pub(super) const SUBSCRIBERS: &[&str] = &[
    "SUBSCRIBE $c",
    "SUBSCRIBE $c $c",
    "PSUBSCRIBE $p",
    "PSUBSCRIBE $p $p",
    "SSUBSCRIBE $t",
    "UNSUBSCRIBE $c",
    "UNSUBSCRIBE",
    "PUNSUBSCRIBE $p",
    "PUNSUBSCRIBE",
    "SUNSUBSCRIBE $t",
    "SUNSUBSCRIBE",
    "PING",
    "GET $s",
];

/// Blocking reads of one kind of key. `$1` and `$2` are the keys of the scene.
pub(super) struct Waits {
    /// The placeholder of the keys.
    pub kind: char,
    /// Reads that need one group for their keys, or wait differently on several.
    pub on_one_group: &'static [&'static str],
    /// Reads that work with keys on several groups.
    pub anywhere: &'static [&'static str],
    /// Adds an element to `$1`.
    pub feed: &'static str,
}

pub(super) const WAITS: &[Waits] = &[
    Waits {
        kind: 'l',
        on_one_group: &[
            "BLMOVE $1 $2 LEFT RIGHT 0",
            "BRPOPLPUSH $1 $2 0",
            "BLPOP $1 0",
        ],
        anywhere: &[
            "BLPOP $1 $2 0",
            "BRPOP $2 $1 600",
            "BLMPOP 0 2 $1 $2 LEFT COUNT 2",
        ],
        feed: "RPUSH $1 $u $u",
    },
    Waits {
        kind: 'z',
        on_one_group: &["BZPOPMAX $1 0"],
        anywhere: &["BZPOPMIN $1 $2 0", "BZMPOP 0 2 $2 $1 MAX COUNT 2"],
        feed: "ZADD $1 $v $u",
    },
    Waits {
        kind: 'x',
        on_one_group: &[
            "XREAD BLOCK 0 STREAMS $1 $",
            "XREADGROUP GROUP g c$v COUNT 1 BLOCK 0 STREAMS $1 >",
        ],
        anywhere: &["XREAD COUNT 1 BLOCK 0 STREAMS $1 $2 0 0"],
        feed: "XADD $1 1-* f $u",
    },
];

/// Reads that show the whole value of a key of each kind.
pub(super) const CONTENTS: [(char, &str); 6] = [
    ('s', "GET $1"),
    ('l', "LRANGE $1 0 -1"),
    ('e', "SMEMBERS $1"),
    ('z', "ZRANGE $1 0 -1 WITHSCORES"),
    ('x', "XRANGE $1 - +"),
    ('h', "PFCOUNT $1"),
];
