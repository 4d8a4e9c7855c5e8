//! The keys of a request by group, and the exchanges with each group.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::guard::Effect;
use codis_core::resp::Value;
use codis_core::slot::SlotId;
use futures_util::future::{join_all, try_join_all};

use super::plan::Plan;
use super::{Stop, results};
use crate::data::backend::exclusive::Exclusive;
use crate::data::jobs::{Order, Task, To, encode};
use crate::data::reply::Failure;
use crate::route::BackendId;

/// The keys of a request that one master has.
#[derive(Debug)]
pub(super) struct Group {
    pub master: BackendId,
    pub slots: Rc<[SlotId]>,
    pub sources: Vec<Bytes>,
    pub destination: Option<Bytes>,
}

/// A connection on which keys of a group are watched.
#[derive(Debug)]
pub(super) struct Watch<'a> {
    pub group: &'a Group,
    pub connection: Exclusive,
}

impl Group {
    /// Waits until the master of each key can be read, and returns the groups ordered by master.
    /// Jobs take exclusive connections in that order, so they cannot deadlock.
    pub(super) async fn all(task: &Task, plan: &Plan) -> Result<Vec<Self>, Failure> {
        let mut found = BTreeMap::<BackendId, (BTreeSet<SlotId>, Vec<Bytes>)>::new();
        let mut masters = BTreeMap::new();
        for key in plan.sources().into_iter().chain(&plan.destination) {
            let slot = SlotId::of_key(key);
            let master = match masters.get(&slot) {
                Some(master) => *master,
                None => task.admit(&Rc::from([slot]), Effect::Read).await?.master(),
            };
            masters.insert(slot, master);
            let (slots, keys) = found.entry(master).or_default();
            slots.insert(slot);
            keys.push(key.clone());
        }
        let group = |(master, (slots, mut sources)): (_, (BTreeSet<_>, Vec<_>))| Self {
            master,
            slots: slots.into_iter().collect(),
            destination: sources.pop_if(|key| plan.destination.as_ref() == Some(&*key)),
            sources,
        };
        Ok(found.into_iter().map(group).collect())
    }

    pub(crate) fn to(&self) -> To {
        To::Slots(self.slots.clone())
    }

    /// Runs read-only commands as one transaction. A full server before Redis 7.2 refuses that.
    pub(crate) async fn read_atomically(
        &self,
        task: &Task,
        commands: &[Bytes],
    ) -> Result<Vec<Value>, Stop> {
        let order = Order::transaction(self.to(), Access::ReadMaster, commands);
        results(&task.submit(order).await?)
    }

    /// Sends a read-only command for each source at once, and returns a future for their replies.
    pub(crate) fn read_each<C: Fn(&[u8]) -> Bytes>(
        &self,
        task: &Task,
        command: C,
    ) -> impl Future<Output = Result<Vec<Value>, Stop>> + use<C> {
        let send = |key: &Bytes| {
            let to = To::master(&[SlotId::of_key(key)]);
            task.submit(Order::new(to, Access::ReadMaster, command(key)))
        };
        let answers: Vec<_> = self.sources.iter().map(send).collect();
        async {
            let mut replies = Vec::with_capacity(answers.len());
            for answer in answers {
                let reply = answer.await?;
                if reply.starts_with(b"-") {
                    return Err(Stop::refused_by_server(reply));
                }
                let value = Value::of_reply(&reply).ok().flatten();
                replies.push(value.ok_or_else(Stop::bad_reply)?);
            }
            Ok(replies)
        }
    }

    /// Returns a future for the memory of the sources. `samples` is the number of elements from
    /// which the server estimates it, and 0 for all.
    pub(crate) fn measure(
        &self,
        task: &Task,
        samples: &'static [u8],
    ) -> impl Future<Output = Result<u64, Stop>> + use<> {
        let usage = move |key: &[u8]| encode(&[&b"MEMORY"[..], b"USAGE", key, b"SAMPLES", samples]);
        let replies = self.read_each(task, usage);
        async {
            let replies = replies.await?;
            let sizes = replies.iter().filter_map(Value::as_int);
            Ok(sizes.fold(0, |sum: u64, it| sum.saturating_add(it.unsigned_abs())))
        }
    }
}

impl<'a> Watch<'a> {
    /// Watches the destination, and the sources of all groups but one.
    pub(super) async fn begin(
        task: &Task,
        groups: &'a [Group],
        unwatched: usize,
    ) -> Result<Vec<Self>, Stop> {
        let (mut watches, mut requests) = (Vec::new(), Vec::new());
        for (index, group) in groups.iter().enumerate() {
            let sources = group.sources.iter().filter(|_| index != unwatched);
            let mut words = vec![&b"WATCH"[..]];
            words.extend(sources.chain(&group.destination).map(|key| &key[..]));
            if words.len() > 1 {
                let (connection, _) = task.exclusive(&group.slots).await?;
                if connection.backend() != group.master {
                    return Err(Stop::Retry(None));
                }
                watches.push(Self { group, connection });
                requests.push(Order::new(group.to(), Access::ReadMaster, encode(&words)));
            }
        }
        let requests = watches.iter_mut().zip(requests);
        let replies = requests.map(|(watch, order)| watch.call(task, Effect::Inspect, order));
        let mut replies = try_join_all(replies).await?.into_iter();
        match replies.find(|reply| reply.starts_with(b"-")) {
            Some(error) => Err(Stop::refused_by_server(error)),
            None => Ok(watches),
        }
    }

    /// Ends the watches, and fails unless all keys are unchanged and still at these servers.
    pub(crate) async fn verify(task: &Task, watches: Vec<Self>) -> Result<(), Stop> {
        let verify = async |mut watch: Self| {
            let group = watch.group;
            let order = Order::transaction(group.to(), Access::ReadMaster, &[]);
            let reply = watch.call(task, Effect::Read, order).await?;
            if reply.starts_with(b"-") {
                return Err(Stop::Retry(None));
            }
            watch.connection.release();
            if reply != b"*0\r\n"[..] || task.is_cut(group.master, &group.slots) {
                return Err(Stop::Retry(Some(group.master)));
            }
            Ok(())
        };
        let verdicts = join_all(watches.into_iter().map(verify)).await;
        verdicts.into_iter().collect()
    }

    async fn call(&mut self, task: &Task, effect: Effect, order: Order) -> Result<Bytes, Stop> {
        let ticket = task.admit(&self.group.slots, effect).await?;
        let answer = task.submit_on(&mut self.connection, ticket, order).await;
        answer.map_err(|_| Stop::Retry(None))
    }
}
