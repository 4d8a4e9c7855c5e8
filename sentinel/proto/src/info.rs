//! Parser for the INFO fields that a sentinel uses.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::applies::{Abilities, Capacity, has_expected_errors};
use codis_core::fsync;
use codis_core::identity::{
    INFO_FIELD, REWRITTEN_PREFIX, ServerId, Shown, WRITTEN_PREFIX, find_in_path,
};
use codis_core::time::Time;

/// A parsed INFO reply.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Info {
    /// `run_id`, empty when absent.
    pub run_id: String,
    /// `role`.
    pub role: Role,
    /// The `slaveN:` lines.
    pub replicas: Vec<Addr>,
    /// Replicas that have not acknowledged an offset since they connected. A replica does so up to
    /// a second after its own INFO shows the link as up.
    pub unconfirmed: Vec<Addr>,
    /// The offsets that the other replicas have acknowledged.
    pub confirmed: Vec<(Addr, u64)>,
    /// The id on its disk.
    pub id: Option<ServerId>,
    /// `uptime_in_seconds`.
    pub uptime: Option<Duration>,
    /// `master_host` and `master_port`.
    pub master: Option<Addr>,
    /// `master_link_status:up`.
    pub master_link_up: bool,
    /// `master_link_down_since_seconds` in milliseconds, 0 when absent, -1000 when the link was
    /// never up since the process started.
    pub master_link_down_ms: i64,
    /// `slave_priority`, 100 when absent.
    pub priority: u32,
    /// `slave_repl_offset` of a replica, `master_repl_offset` of a master.
    pub offset: u64,
    /// `slave_read_repl_offset`, which also advances within a large command; 0 when absent.
    pub received: u64,
    /// `repl_backlog_active:0`. A replica drops its backlog when a full sync replaces its data.
    pub lacks_backlog: bool,
    /// It has become a master outside an election. The sentinel infers this from two reports.
    pub is_detached: bool,
    /// It has lost all keys as a detached replica. The sentinel infers this from two reports.
    pub is_flushed: bool,
    /// `latest_fork_usec`.
    pub fork: Duration,
    /// Its version, and the replicated commands that it has skipped.
    pub abilities: Abilities,
    /// See [`has_expected_errors`].
    pub has_expected_errors: bool,
    /// Its memory and its limit.
    pub capacity: Capacity,
    /// `replica_announced`, true when absent.
    pub announced: bool,
    /// `loading:1` or `async_loading:1`. The data fields are not valid until loading ends.
    pub loading: bool,
    /// The replication ids, offsets and key counts.
    pub data: Data,
    /// `aof_current_size`; `None` without an append-only file, or during its rewrite.
    pub aof_bytes: Option<u64>,
    /// `server_time_usec`, as the time since 1970.
    pub clock: Option<Duration>,
    /// When the files that it has loaded were last written, by that clock.
    pub loaded_files: Option<Duration>,
    /// When they were last rewritten.
    pub rewritten_at: Option<Duration>,
    /// A rewrite of its append-only file runs or is scheduled. After a full sync, its disk has the
    /// old data until then.
    pub rewrites_aof: bool,
    /// How it syncs its append-only file.
    pub fsync: fsync::Shown,
    /// Conditions under which the server refuses writes.
    pub trouble: Trouble,
    /// `master_failover_state`.
    pub hand_over: HandOver,
    /// The major version in `redis_version`, 0 when absent.
    pub version_major: u32,
    /// The raw reply, for `SENTINEL INFO-CACHE`.
    pub text: String,
}

/// Returns when a replica's link was last up, according to its INFO received at `at`.
pub(crate) fn linked_at(at: Time, info: &Info) -> Option<Time> {
    let down = Duration::from_millis(info.master_link_down_ms.max(0).unsigned_abs());
    let ever = info.role == Role::Replica && info.master_link_down_ms >= 0;
    ever.then(|| at.before(down))
}

/// The INFO fields that identify a server's data set.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Data {
    /// `master_replid`: the replication history of the data; empty when absent.
    pub history: String,
    /// `master_replid2`: the previous history, which the current one continues; empty if none.
    pub history_before: String,
    /// `second_repl_offset` minus one: the offset reached in `history_before`.
    pub offset_before: u64,
    /// `master_repl_offset`: the offset reached in `history`. A replica that waits for a full sync
    /// keeps this value, while its `slave_repl_offset` is reset.
    pub offset: u64,
    /// The number of keys in all databases; `None` when there is no keyspace section.
    pub keys: Option<u64>,
    /// The number of keys that have an expiry.
    pub expires: u64,
}

/// Conditions under which a server refuses writes, or would refuse them as a master.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Trouble {
    /// `aof_enabled:1` and `aof_last_write_status:err`.
    pub append_failed: bool,
    /// `rdb_last_bgsave_status:err`. The reply to PING shows whether this blocks writes.
    pub snapshot_failed: bool,
    /// Memory use exceeds `maxmemory`, and the policy is `noeviction`.
    pub out_of_memory: bool,
}

/// The state of a server's own `FAILOVER` command.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum HandOver {
    /// The field is absent: the server is older than Redis 6.2.
    #[default]
    Unsupported,
    /// `no-failover`.
    Idle,
    /// `waiting-for-sync` or `failover-in-progress`.
    UnderWay,
}

/// The role that a server reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Role {
    /// `role:master`.
    #[default]
    Master,
    /// `role:slave`.
    Replica,
}

/// The priority assumed when `slave_priority` is absent.
const PRIORITY_DEFAULT: u32 = 100;

/// For a link that was never up, Redis reports -1 seconds, or before 6.2 the seconds since 1970.
/// This threshold is about half of the latter, and longer than any process runs.
const DOWN_SINCE_EVER_SECS: i64 = 1_000_000_000;

impl Info {
    /// Parses an INFO reply. Unknown fields and malformed values are ignored, because the set of
    /// fields differs between server versions.
    pub fn parse(text: &str) -> Self {
        let fields = Vec::from_iter(fields(text));
        let mut info = Self::with_parts(text, &fields);
        let (mut host, mut port) = (None, None);
        let (mut master_offset, mut replica_offset) = (0, 0);
        let mut without_offset = Vec::new();
        for (key, value) in fields {
            match key {
                INFO_FIELD => info.id = Shown::of_path(value).id,
                "run_id" => value.clone_into(&mut info.run_id),
                "uptime_in_seconds" => info.uptime = value.parse().ok().map(Duration::from_secs),
                "role" if value == "slave" => info.role = Role::Replica,
                "master_host" => host = Some(value),
                "master_port" => port = value.parse().ok(),
                "master_link_status" => info.master_link_up = value == "up",
                "master_link_down_since_seconds" => {
                    info.master_link_down_ms = link_down_ms(value);
                }
                "slave_priority" => info.priority = value.parse().unwrap_or(PRIORITY_DEFAULT),
                "slave_repl_offset" => replica_offset = value.parse().unwrap_or(0),
                "slave_read_repl_offset" => info.received = value.parse().unwrap_or(0),
                "latest_fork_usec" => info.fork = Duration::from_micros(value.parse().unwrap_or(0)),
                "master_repl_offset" => master_offset = value.parse().unwrap_or(0),
                "master_failover_state" if value == "no-failover" => {
                    info.hand_over = HandOver::Idle;
                }
                "master_failover_state" => info.hand_over = HandOver::UnderWay,
                "redis_version" => {
                    let major = value.split('.').next().unwrap_or_default();
                    info.version_major = major.parse().unwrap_or(0);
                }
                "aof_current_size" if !text.contains("aof_rewrite_in_progress:1") => {
                    info.aof_bytes = value.parse().ok();
                }
                "aof_rewrite_in_progress" | "aof_rewrite_scheduled" => {
                    info.rewrites_aof |= value == "1";
                }
                "replica_announced" => info.announced = value != "0",
                "loading" | "async_loading" => info.loading |= value == "1",
                other => {
                    if let Some(replica) = replica_line(other, value) {
                        if value.contains(",state=") && !value.contains(",state=online") {
                            info.unconfirmed.push(replica.clone());
                        } else if value.contains(",offset=0,") {
                            without_offset.push(replica.clone());
                        }
                        let offset = confirmed_offset(value);
                        info.confirmed
                            .extend(offset.map(|it| (replica.clone(), it)));
                        info.replicas.push(replica);
                    }
                }
            }
        }
        // Offset 0 counts as acknowledged as long as the master has written nothing.
        if master_offset > 0 {
            info.unconfirmed.extend(without_offset);
        }
        if info.role == Role::Replica {
            info.master = host.zip(port).map(|(host, port)| Addr::new(host, port));
        }
        info.offset = match info.role {
            Role::Master => master_offset,
            Role::Replica => replica_offset,
        };
        info
    }

    /// Returns the defaults, and the parts that have parsers of their own.
    fn with_parts(text: &str, fields: &[(&str, &str)]) -> Self {
        let field = |name: &str| fields.iter().find(|it| it.0 == name).map(|it| it.1);
        let clock = field("server_time_usec").and_then(|it| it.parse().ok());
        let time = |prefix| find_in_path(field(INFO_FIELD)?, prefix).map(Duration::from_millis);
        Self {
            priority: PRIORITY_DEFAULT,
            announced: true,
            clock: clock.map(Duration::from_micros),
            loaded_files: time(WRITTEN_PREFIX),
            rewritten_at: time(REWRITTEN_PREFIX),
            abilities: Abilities::read(field),
            has_expected_errors: has_expected_errors(field),
            capacity: Capacity::read(field),
            fsync: fsync::Shown::read(field),
            lacks_backlog: text.contains("repl_backlog_active:0"),
            data: Data::parse(text, fields),
            trouble: Trouble::parse(fields),
            text: text.to_owned(),
            ..Self::default()
        }
    }
}

/// Returns the offset in a `slaveN:` line, once the replica has acknowledged one.
fn confirmed_offset(value: &str) -> Option<u64> {
    let offset = value.split(',').find_map(|it| it.strip_prefix("offset="))?;
    let offset = offset.parse().ok()?;
    (offset > 0 && value.contains(",state=online")).then_some(offset)
}

fn link_down_ms(value: &str) -> i64 {
    match value.parse() {
        Ok(secs @ 0..DOWN_SINCE_EVER_SECS) => secs * 1000,
        Ok(_) => -1000,
        Err(_) => 0,
    }
}

/// Iterates over the `key:value` lines of an INFO reply.
fn fields(text: &str) -> impl Iterator<Item = (&str, &str)> {
    // Keys are too short for `split_once` to pay for its set-up.
    text.lines().filter_map(|line| {
        let (key, rest) = line.split_at(line.bytes().position(|it| it == b':')?);
        Some((key, rest[1..].trim_end()))
    })
}

/// Returns false for the all-zero id that stands for "no replication id".
fn is_history(id: &str) -> bool {
    id.bytes().any(|byte| byte != b'0')
}

impl Data {
    /// Returns true if the later report `now` has this data or a continuation of it.
    ///
    /// Key counts are compared if the replication ids differ or are absent: a replica that loads
    /// its append-only file gets a new id, and servers before Redis 4 report none.
    pub(crate) fn is_kept_by(&self, now: &Self) -> bool {
        if !self.history.is_empty() && self.history == now.history {
            return self.offset <= now.offset;
        }
        self.keys_are_in(now) == Some(true)
    }

    /// Returns whether `now` has enough keys to contain this data. Only keys with an expiry may be
    /// missing. Returns `None` if either key count is unknown.
    pub(crate) fn keys_are_in(&self, now: &Self) -> Option<bool> {
        let (had, has) = (self.keys?, now.keys?);
        let lasting = had.saturating_sub(self.expires);
        Some(has >= lasting && (has > 0 || had == 0))
    }

    fn parse(text: &str, fields: &[(&str, &str)]) -> Self {
        let mut data = Self::default();
        if text
            .lines()
            .rev()
            .any(|line| line.trim_end() == "# Keyspace")
        {
            data.keys = Some(0);
        }
        for &(key, value) in fields {
            match key {
                "master_replid" if is_history(value) => value.clone_into(&mut data.history),
                "master_replid2" if is_history(value) => value.clone_into(&mut data.history_before),
                "second_repl_offset" => {
                    let next: i64 = value.parse().unwrap_or(0);
                    data.offset_before = next.saturating_sub(1).max(0).unsigned_abs();
                }
                "master_repl_offset" => data.offset = value.parse().unwrap_or(0),
                other => data.count(other, value),
            }
        }
        data
    }

    /// Adds the counts of a line such as `db0:keys=3,expires=1,...`.
    fn count(&mut self, key: &str, value: &str) {
        let number = key.strip_prefix("db").unwrap_or_default();
        if number.is_empty() || !number.bytes().all(|b| b.is_ascii_digit()) {
            return;
        }
        let field = |name| {
            let mut all = value.split(',');
            let text = all.find_map(|field| field.strip_prefix(name));
            text.and_then(|text| text.parse().ok()).unwrap_or(0)
        };
        self.keys = Some(self.keys.unwrap_or(0).saturating_add(field("keys=")));
        self.expires = self.expires.saturating_add(field("expires="));
    }
}

impl Trouble {
    fn parse(fields: &[(&str, &str)]) -> Self {
        let (mut appends, mut append_failed, mut snapshot_failed) = (false, false, false);
        let (mut used, mut uncounted, mut limit) = (0_u64, 0, 0);
        let (mut policy, mut has_ttls) = ("", false);
        for &(key, value) in fields {
            let bytes = || value.parse().unwrap_or(0);
            match key {
                "aof_enabled" => appends = value == "1",
                "aof_last_write_status" => append_failed = value == "err",
                "rdb_last_bgsave_status" => snapshot_failed = value == "err",
                "used_memory" => used = bytes(),
                "mem_not_counted_for_evict" => uncounted = bytes(),
                "maxmemory" => limit = bytes(),
                "maxmemory_policy" => policy = value,
                _ => has_ttls |= value.starts_with("keys=") && !value.contains(",expires=0"),
            }
        }
        let evicts = policy.starts_with("allkeys") || policy.starts_with("volatile") && has_ttls;
        Self {
            append_failed: appends && append_failed,
            snapshot_failed,
            out_of_memory: limit > 0 && !evicts && used.saturating_sub(uncounted) > limit,
        }
    }
}

/// Parses `slave0:ip=127.0.0.1,port=6380,...`, or `slave0:127.0.0.1,6380,...` (before Redis 2.8).
fn replica_line(key: &str, value: &str) -> Option<Addr> {
    let number = key.strip_prefix("slave")?;
    if number.is_empty() || !number.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let mut fields = value.split(',');
    let (ip, port) = if value.contains("ip=") {
        let field = |name| {
            let mut all = value.split(',');
            all.find_map(|field| field.strip_prefix(name))
        };
        (field("ip=")?, field("port=")?)
    } else {
        (fields.next()?, fields.next()?)
    };
    let port = port.parse().ok().filter(|port| *port != 0)?;
    (!ip.is_empty()).then(|| Addr::new(ip, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_lists_its_replicas() {
        let info = Info::parse(
            "# Server\r\nrun_id:abc\r\n# Replication\r\nrole:master\r\nconnected_slaves:2\r\n\
             slave0:ip=127.0.0.1,port=6380,state=online,offset=0,lag=0\r\n\
             slave1:10.0.0.9,6381,online\r\nslave_read_repl_offset:1\r\nmaster_repl_offset:70\r\n",
        );
        assert_eq!(info.role, Role::Master);
        assert_eq!(info.run_id, "abc");
        assert_eq!(
            info.replicas,
            [Addr::new("127.0.0.1", 6380), Addr::new("10.0.0.9", 6381)]
        );
        assert_eq!(info.unconfirmed, [Addr::new("127.0.0.1", 6380)]);
        assert_eq!(
            (info.offset, info.priority, info.announced),
            (70, 100, true)
        );
        assert_eq!((info.master, info.master_link_down_ms), (None, 0));
    }

    #[test]
    fn a_replica_reports_its_master_and_offset() {
        let info = Info::parse(
            "role:slave\nmaster_host:127.0.0.2\nmaster_port:6379\nmaster_link_status:down\n\
             master_link_down_since_seconds:-1\nslave_repl_offset:55\nslave_priority:0\n\
             replica_announced:0\nmaster_repl_offset:60\n",
        );
        assert_eq!(info.role, Role::Replica);
        assert_eq!(info.master, Some(Addr::new("127.0.0.2", 6379)));
        assert_eq!(
            (info.master_link_up, info.master_link_down_ms),
            (false, -1000)
        );
        assert_eq!((info.offset, info.priority, info.announced), (55, 0, false));
    }

    /// Covers how Redis 3.2, and Redis 6.2 to Valkey 9, report a replica that never reached its
    /// master.
    #[test]
    fn a_link_that_was_never_up_is_the_same_in_each_version() {
        for (told, ms) in [
            ("1797615023", -1000),
            ("-1", -1000),
            ("0", 0),
            ("86400", 86_400_000),
        ] {
            let info = Info::parse(&format!("master_link_down_since_seconds:{told}\r\n"));
            assert_eq!(info.master_link_down_ms, ms, "{told}");
        }
    }

    #[test]
    fn a_server_reports_its_data() {
        let info = Info::parse(
            "loading:0\r\nasync_loading:0\r\nmaster_replid:ab\r\nmaster_replid2:cd\r\n\
             master_repl_offset:70\r\nsecond_repl_offset:51\r\n\r\n# Keyspace\r\n\
             db0:keys=5,expires=2,avg_ttl=0\r\ndb7:keys=3,expires=1,avg_ttl=9\r\n",
        );
        let expected = Data {
            history: "ab".into(),
            history_before: "cd".into(),
            offset_before: 50,
            offset: 70,
            keys: Some(8),
            expires: 3,
        };
        assert_eq!((info.data, info.loading), (expected, false));
        let empty =
            Info::parse("loading:1\nmaster_replid2:0000\nsecond_repl_offset:-1\n# Keyspace\n");
        assert_eq!((empty.data.keys, empty.loading), (Some(0), true));
        assert_eq!(empty.data.history_before, "");
        assert_eq!(Info::parse("role:master").data.keys, None);
    }

    #[test]
    fn a_server_reports_why_it_refuses_writes() {
        let trouble = |text: &str| Info::parse(text).trouble;
        assert!(trouble("aof_enabled:1\naof_last_write_status:err").append_failed);
        assert!(!trouble("aof_enabled:0\naof_last_write_status:err").append_failed);
        assert!(trouble("rdb_last_bgsave_status:err").snapshot_failed);
        let full = "used_memory:90\nmaxmemory:50\nmem_not_counted_for_evict:10\n";
        assert!(trouble(&format!("{full}maxmemory_policy:noeviction")).out_of_memory);
        assert!(!trouble(&format!("{full}maxmemory_policy:allkeys-lru")).out_of_memory);
        assert!(!trouble("used_memory:90\nmaxmemory:0").out_of_memory);
    }

    #[test]
    fn a_server_reports_whether_it_can_hand_over() {
        let told = |text: &str| Info::parse(text).hand_over;
        assert_eq!(told("role:master"), HandOver::Unsupported);
        assert_eq!(told("master_failover_state:no-failover"), HandOver::Idle);
        for state in ["waiting-for-sync", "failover-in-progress"] {
            assert_eq!(
                told(&format!("master_failover_state:{state}")),
                HandOver::UnderWay
            );
        }
    }

    #[test]
    fn nonsense_is_passed_over() {
        let info = Info::parse("slave:1\nslave0:\nslavex:ip=1,port=2\nslave1:ip=h,port=0\nrole\n:");
        assert!(info.replicas.is_empty());
    }
}
