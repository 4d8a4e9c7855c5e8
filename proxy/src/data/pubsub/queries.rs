//! `PUBSUB`. Each master has the channels and patterns of all proxies, but counts a proxy as one
//! subscriber.

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::resp::Value;
use codis_core::slot::SlotId;

use crate::data::jobs::{Answer, Task};
use crate::data::reply::Failure;
use crate::data::shared::pubsub::{Answers, Question, names, portions};

/// Sends `request`, and returns its reply together with its elements if it is an array.
async fn list(task: &Task, home: SlotId, request: Bytes) -> Result<(Bytes, Vec<Value>), Failure> {
    let reply = task.send(home, Access::ReadMaster, request).await?;
    match Value::of_reply(&reply) {
        Ok(Some(Value::Array(Some(elements)))) => Ok((reply, elements)),
        _ => Ok((reply, Vec::new())),
    }
}

/// Returns true if the client may learn about a channel.
fn is_visible(task: &Task, channel: &[u8]) -> bool {
    !names::is_hidden(channel) && task.session.sees_channel(channel)
}

/// Runs `PUBSUB CHANNELS` or `SHARDCHANNELS`.
pub(crate) async fn channels(task: Task, home: SlotId, request: Bytes) -> Answer {
    let (reply, mut channels) = list(&task, home, request).await?;
    if channels.is_empty() {
        return Ok(reply);
    }
    channels.retain(|channel| is_visible(&task, channel.as_bytes().unwrap_or_default()));
    Ok(Value::array(channels).to_bytes())
}

/// Runs `PUBSUB NUMSUB` or `SHARDNUMSUB`.
pub(crate) async fn subscribers(
    task: Task,
    home: SlotId,
    request: Bytes,
    is_shard: bool,
) -> Answer {
    let (reply, pairs) = list(&task, home, request).await?;
    if pairs.is_empty() {
        return Ok(reply);
    }
    let pubsub = &task.router.local.shared.pubsub;
    // Each channel with its subscribers, and the indexes of those that other proxies have.
    let (mut counts, mut shared) = (Vec::new(), Vec::new());
    for [channel, count] in pairs.as_chunks().0 {
        let channel = Bytes::copy_from_slice(channel.as_bytes().unwrap_or_default());
        let mut clients = None;
        if is_visible(&task, &channel) {
            clients = pubsub.counts().of(names::kind(is_shard), &channel);
            let proxies = count.as_int().unwrap_or(0) as usize;
            let others = proxies.saturating_sub(usize::from(clients.is_some()));
            shared.extend((others > 0).then(|| (counts.len(), channel.clone(), others)));
        }
        counts.push((channel, clients.unwrap_or(0)));
    }
    for part in portions(&shared, |it| it.1.len()) {
        let names = part.iter().map(|it| it.1.clone()).collect();
        let answers = pubsub.ask(Question::Subscribers { is_shard, names }).await;
        let answers = answers.map_err(Failure::failed)?;
        for (number, (index, _, others)) in part.iter().enumerate() {
            counts[*index].1 += elsewhere(&answers, number, *others);
        }
    }
    let pair =
        |(channel, count): (Bytes, usize)| [Value::bulk(channel), Value::Integer(count as i64)];
    Ok(Value::array(counts.into_iter().flat_map(pair)).to_bytes())
}

/// Returns the subscribers of channel number `index` at other proxies, of which `proxies` are
/// subscribed to it. One that has not answered counts as one subscriber.
fn elsewhere(answers: &Answers, index: usize, proxies: usize) -> usize {
    let parse = |values: &Vec<Bytes>| std::str::from_utf8(values.get(index)?).ok()?.parse().ok();
    let counts = answers.received.iter().filter_map(parse);
    let counts: Vec<u32> = counts.filter(|count| *count > 0).collect();
    let silent = proxies.saturating_sub(counts.len()).min(answers.missing);
    counts.iter().map(|count| *count as usize).sum::<usize>() + silent
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_proxy_counts_once_for_each_channel_that_it_has() {
        let answer = |counts: [&'static str; 2]| counts.map(Bytes::from).to_vec();
        let answers = Answers {
            received: vec![answer(["3", "0"]), answer(["2", "4"]), Vec::new()],
            missing: 1,
        };
        assert_eq!(elsewhere(&answers, 0, 2), 5);
        assert_eq!(elsewhere(&answers, 1, 2), 5);
        assert_eq!(elsewhere(&answers, 1, 1), 4);
    }
}
