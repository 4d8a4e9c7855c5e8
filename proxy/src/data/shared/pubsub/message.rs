//! What arrives on a subscriber connection.

use bytes::Bytes;
use codis_core::command::Channels;
use codis_core::resp::Value;

use super::names::Topic;

/// A published message, for one subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Message {
    /// The subscription that it matches.
    pub topic: Topic,
    pub channel: Bytes,
    pub payload: Bytes,
    /// The wire form in RESP2.
    pub frame: Bytes,
}

/// A reply or message of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Frame {
    Message(Message),
    /// The reply to a command, with its wire form if it is an error.
    Reply(Option<Bytes>),
}

impl Frame {
    /// Parses one complete frame.
    pub(crate) fn parse(frame: Bytes) -> Self {
        if frame.starts_with(b"-") {
            return Self::Reply(Some(frame));
        }
        Message::parse(frame).map_or(Self::Reply(None), Self::Message)
    }
}

impl Message {
    fn parse(frame: Bytes) -> Option<Self> {
        let value = Value::of_reply(&frame).ok()??;
        let words = value.as_array()?;
        let word = |index: usize| match words.get(index) {
            Some(Value::Bulk(word)) => word.clone(),
            _ => None,
        };
        let (kind, channel) = match words.first()?.as_bytes()? {
            b"message" => (Channels::Plain, 1),
            b"pmessage" => (Channels::Pattern, 2),
            b"smessage" => (Channels::Shard, 1),
            _ => return None,
        };
        Some(Self {
            topic: (kind, word(1)?),
            channel: word(channel)?,
            payload: word(channel + 1)?,
            frame,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn frame(words: &[&[u8]]) -> Bytes {
        Value::array(words.iter().map(|word| Value::bulk(word.to_vec()))).to_bytes()
    }

    proptest! {
        #[test]
        fn a_message_keeps_its_parts(pattern: Vec<u8>, channel: Vec<u8>, payload: Vec<u8>) {
            let frame = frame(&[b"pmessage", &pattern, &channel, &payload]);
            let expected = Message {
                topic: (Channels::Pattern, pattern.into()),
                channel: channel.into(),
                payload: payload.into(),
                frame: frame.clone(),
            };
            prop_assert_eq!(Frame::parse(frame), Frame::Message(expected));
        }

        #[test]
        fn any_other_frame_is_a_reply(name in "[ps]?message|subscribe", word: Vec<u8>) {
            prop_assert_eq!(Frame::parse(frame(&[name.as_bytes(), &word])), Frame::Reply(None));
        }
    }
}
