//! What clients subscribe to, and the channels that the product keeps for itself.

use bytes::Bytes;
use codis_core::command::Channels;
use codis_core::glob;
use codis_core::pins::Pins;
use codis_core::slot::SlotId;

use crate::data::reply;

/// Proxies publish their questions here.
pub(crate) const ASK: &str = "codis:pubsub:ask";
/// A proxy receives answers on this channel, followed by its id.
pub(crate) const ANSWER: &str = "codis:pubsub:answer:";
/// Nothing is published here: its subscribers only notice the end of their connection.
pub(crate) const WITNESS: &str = "codis:pubsub:witness";
/// The dashboard publishes `gained 12,13` here, at a target whose copy of these slots is complete,
/// and `lost 12,13` before it deletes their old keys.
pub(crate) const SLOTS: &str = "codis-transfer:slots";

const HIDDEN_PREFIXES: [&str; 4] = [
    "__sentinel__:",
    "codis:ack:",
    "codis:pubsub:",
    "codis-transfer:",
];
/// The prefix of the keys that the product creates for a short time.
const TEMPORARY_KEYS: &[u8] = b"codis:tmp:";

/// All kinds of subscriptions, in the order of their discriminants.
pub(crate) const KINDS: [Channels; 3] = [Channels::Plain, Channels::Pattern, Channels::Shard];

/// The longest name of a channel or pattern.
const NAME_BYTES_MAX: usize = 64 * 1024;

/// Returns the kind of a channel.
pub(crate) const fn kind(is_shard: bool) -> Channels {
    if is_shard {
        Channels::Shard
    } else {
        Channels::Plain
    }
}

/// Returns the command that subscribes, as its confirmation spells it.
pub(crate) const fn subscribe(kind: Channels) -> &'static str {
    ["subscribe", "psubscribe", "ssubscribe"][kind as usize]
}

/// Returns the command that unsubscribes, as its confirmation spells it.
pub(crate) const fn unsubscribe(kind: Channels) -> &'static str {
    ["unsubscribe", "punsubscribe", "sunsubscribe"][kind as usize]
}

/// A channel, pattern or shard channel.
pub(crate) type Topic = (Channels, Bytes);

/// Returns true for a channel of the sentinels or of the product.
pub(crate) fn is_hidden(channel: &[u8]) -> bool {
    let has = |prefix: &&str| channel.starts_with(prefix.as_bytes());
    channel == b"codis:ack" || HIDDEN_PREFIXES.iter().any(has)
}

/// Returns the error for a name that clients may not publish on or subscribe to.
pub(crate) fn check(kind: Channels, name: &[u8]) -> Result<(), Bytes> {
    if name.len() > NAME_BYTES_MAX {
        return Err(reply::error(
            "ERR the name of a channel or pattern exceeds 64 KiB: use a shorter one",
        ));
    }
    if kind == Channels::Pattern && !glob::is_bounded(name) {
        return Err(reply::error(&format!(
            "ERR the pattern is too long: use at most {} bytes after its first *",
            glob::TAIL_BYTES_MAX
        )));
    }
    if kind == Channels::Pattern || !is_hidden(name) {
        return Ok(());
    }
    let channel = String::from_utf8_lossy(&name[..name.len().min(128)]);
    Err(reply::error(&format!(
        "NOPERM the channel '{channel}' is reserved for the cluster: use another name"
    )))
}

/// The key that a keyspace notification is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Notification<'a> {
    pub db: u16,
    pub key: &'a [u8],
}

impl<'a> Notification<'a> {
    /// Parses a message on `__keyspace@DB__:KEY` or `__keyevent@DB__:EVENT`.
    pub(crate) fn parse(channel: &'a [u8], payload: &'a [u8]) -> Option<Self> {
        let (family, rest) = channel.strip_prefix(b"__key")?.split_at_checked(6)?;
        let digits = rest.iter().take_while(|it| it.is_ascii_digit()).count();
        let db = std::str::from_utf8(&rest[..digits]).ok()?.parse().ok()?;
        let name = rest[digits..].strip_prefix(b"__:")?;
        match family {
            b"space@" => Some(Self { db, key: name }),
            b"event@" => Some(Self { db, key: payload }),
            _ => None,
        }
    }

    pub(crate) fn slot(self, pins: &Pins) -> SlotId {
        pins.slot_of(self.db, self.key)
    }

    pub(crate) fn is_temporary(self) -> bool {
        self.key.starts_with(TEMPORARY_KEYS)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_the_names_that_the_product_uses_are_hidden() {
        let own = [ASK, ANSWER, SLOTS, codis_core::topology::PROMOTED_CHANNEL];
        for name in own
            .iter()
            .chain(&["__sentinel__:hello", "codis:ack", "codis:ack:1f"])
        {
            assert!(is_hidden(name.as_bytes()), "{name}");
        }
        for name in [
            "",
            "codis",
            "codis:news",
            "codis:acknowledged",
            "__keyspace@0__:k",
        ] {
            assert!(!is_hidden(name.as_bytes()), "{name}");
        }
    }

    #[test]
    fn other_channels_are_not_notifications() {
        for name in [
            "news",
            "__key",
            "__keyspace@__:k",
            "__keyspace@70000__:k",
            "__keyspace@1",
        ] {
            assert_eq!(Notification::parse(name.as_bytes(), b"set"), None, "{name}");
        }
    }

    proptest! {
        #[test]
        fn both_forms_of_a_notification_name_the_key(db: u16, key: Vec<u8>) {
            let expected = Some(Notification { db, key: &key });
            let channel = [format!("__keyspace@{db}__:").as_bytes(), &key].concat();
            prop_assert_eq!(Notification::parse(&channel, b"set"), expected);
            let channel = format!("__keyevent@{db}__:set");
            prop_assert_eq!(Notification::parse(channel.as_bytes(), &key), expected);
        }
    }
}
