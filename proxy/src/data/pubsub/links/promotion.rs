//! The messages of a promoted replica, from its marker until the proxy adopts it.

use codis_core::guard::gaps::Tenure;

use crate::data::shared::pubsub::message::Message;

/// The size of the messages that may wait.
const BYTES_MAX: usize = 32 * 1024 * 1024;

/// The messages since the last marker.
#[derive(Debug)]
pub(super) struct Kept {
    pub messages: Vec<Message>,
    bytes: usize,
    /// The master that the promotion has replaced; `None` if the marker is unreadable.
    replaced: Option<Tenure>,
}

impl Kept {
    /// Starts at a marker.
    pub(super) fn new(marker: &[u8]) -> Self {
        Self {
            messages: Vec::new(),
            bytes: 0,
            replaced: Tenure::parse(marker),
        }
    }

    /// Returns false if the messages exceed the limit.
    pub(super) fn push(&mut self, message: Message) -> bool {
        self.bytes += message.frame.len() + size_of::<Message>();
        self.messages.push(message);
        self.bytes <= BYTES_MAX
    }

    /// Returns true if these messages directly follow those of the `followed` master.
    pub(crate) fn follows(&self, followed: Tenure) -> bool {
        self.replaced.is_some_and(|it| it.is_same_as(followed))
    }
}
