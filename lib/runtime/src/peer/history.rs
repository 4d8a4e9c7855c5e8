//! Parses the reply to `SENTINEL HISTORY`.

use std::collections::HashMap;

use codis_core::epoch::Epoch;
use codis_core::history::{Candidate, Loss, Record, Role, Stage, Vote};
use redis::{FromRedisValue, Value};

/// The members of a map, which is a flat array in RESP2.
struct Members(HashMap<String, Value>);

impl Members {
    fn of(value: &Value) -> Option<Self> {
        FromRedisValue::from_redis_value_ref(value).ok().map(Self)
    }

    fn get<T: FromRedisValue>(&self, name: &str) -> Option<T> {
        T::from_redis_value_ref(self.0.get(name)?).ok()
    }

    /// Returns a field, or `None` if it is missing or empty.
    fn text(&self, name: &str) -> Option<String> {
        self.get(name).filter(|text: &String| !text.is_empty())
    }

    fn list<T>(&self, name: &str, one: impl Fn(&Self) -> Option<T>) -> Vec<T> {
        let values: Vec<Value> = self.get(name).unwrap_or_default();
        let members = values.iter().filter_map(Self::of);
        members.filter_map(|members| one(&members)).collect()
    }
}

/// Parses one record. Returns `None` if a field is missing.
pub(super) fn record(value: &Value) -> Option<Record> {
    let members = Members::of(value)?;
    let role: String = members.get("role")?;
    let roles = [Role::Leader, Role::Candidate, Role::Voter, Role::Observer];
    Some(Record {
        name: members.get("name")?,
        epoch: Epoch(members.get("epoch")?),
        first_epoch: Epoch(members.get("first-epoch")?),
        attempts: members.get("attempts")?,
        sentinel: members.get("sentinel")?,
        role: roles.into_iter().find(|known| known.name() == role)?,
        leader: members.text("leader"),
        cause: members.get("cause")?,
        start_unix_ms: members.get("start")?,
        stages: members.list("stages", stage),
        votes: members.list("votes", vote),
        candidates: members.list("candidates", candidate),
        from: members.get::<String>("from")?.parse().ok()?,
        to: members.text("to").and_then(|addr| addr.parse().ok()),
        outcome: members.get("outcome")?,
        loss: members.text("loss").map(|_| Loss {
            bytes: members.get("lost-bytes"),
            keys: members.get("lost-keys"),
        }),
        in_sync: members.get("in-sync").map(|addrs: String| {
            let addrs = addrs.split(',');
            addrs.filter_map(|addr| addr.parse().ok()).collect()
        }),
    })
}

fn stage(members: &Members) -> Option<Stage> {
    let name: String = members.get("stage")?;
    let addr = members.text(Stage::subject(&name));
    Some(Stage {
        ms: members.get("ms")?,
        addr: addr.and_then(|addr| addr.parse().ok()),
        name,
    })
}

fn vote(members: &Members) -> Option<Vote> {
    Some(Vote {
        voter: members.get("voter")?,
        leader: members.get("leader")?,
    })
}

fn candidate(members: &Members) -> Option<Candidate> {
    Some(Candidate {
        addr: members.get::<String>("name")?.parse().ok()?,
        offset: members.get("offset")?,
        priority: members
            .get::<i64>("priority")
            .and_then(|priority| priority.try_into().ok()),
        refused: members.get("refused").unwrap_or_default(),
    })
}
