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
    /// The master that the promotion has replaced. An older sentinel does not name it.
    replaced: Option<Tenure>,
    /// Messages after an earlier marker were dropped.
    has_dropped: bool,
}

impl Kept {
    /// Starts at a marker, which may follow an `earlier` one.
    pub fn new(marker: &[u8], earlier: Option<Self>) -> Self {
        Self {
            messages: Vec::new(),
            bytes: 0,
            replaced: Tenure::parse(marker),
            has_dropped: earlier.is_some_and(|it| it.has_dropped || !it.messages.is_empty()),
        }
    }

    /// Returns false if the messages exceed the limit.
    pub fn push(&mut self, message: Message) -> bool {
        self.bytes += message.frame.len() + size_of::<Message>();
        self.messages.push(message);
        self.bytes <= BYTES_MAX
    }

    /// Returns true if these messages directly follow those of the `followed` master.
    pub fn follows(&self, followed: Tenure) -> bool {
        let replaced = self.replaced;
        replaced.map_or(!self.has_dropped, |it| it.is_same_as(followed))
    }
}
