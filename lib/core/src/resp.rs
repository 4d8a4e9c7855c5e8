//! RESP, the protocol of Redis, as a proxy needs it.
//!
//! Requests are the same in both protocol versions; replies are read and written in either
//! ([`Protocol`]). RESP3 attributes and streamed strings are not supported, because Redis sends
//! neither.
//!
//! Most bytes are forwarded without being parsed: a router only needs to know where a request ends,
//! where its name and key are, and where a reply ends. So the two scanners only find boundaries.
//! They resume where they stopped when more bytes arrive, so a value that arrives in a thousand
//! pieces is still scanned once. [`Value`] holds the parsed content of a reply, and the `write_*`
//! functions encode one.
//!
//! Headers are not trusted: an announced length is checked against [`Limits`], and memory is
//! allocated only for bytes that have arrived.

mod build;
mod encode;
mod inline;
mod number;
mod protocol;
mod reply;
mod request;
mod value;

pub use encode::{encode_command, write_array, write_bulk, write_integer, write_simple};
pub(crate) use encode::{write_error, write_null_array, write_null_bulk};
pub use protocol::Protocol;
pub use reply::ReplyScanner;
pub use request::RequestScanner;
pub use value::Value;

/// Size limits for requests and replies. The defaults are those of Codis 3.2, which however does
/// not limit the length of lines or the depth of replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Elements of one array, in requests and replies; a map has two for each pair.
    pub array_len_max: usize,
    /// Bytes of one bulk string.
    pub bulk_bytes_max: usize,
    /// Bytes of one line, without its end: an inline request, or a simple string or error of a
    /// reply.
    pub inline_bytes_max: usize,
    /// How deep aggregates may nest in a reply; an array of plain values has depth 1.
    pub depth_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            array_len_max: 1024 * 1024,
            bulk_bytes_max: 512 * 1024 * 1024,
            inline_bytes_max: 64 * 1024,
            depth_max: 64,
        }
    }
}

/// Bytes that are not RESP, or are beyond the limits. The text may be sent to a client after
/// `-ERR Protocol error: `.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{fault} at byte {offset}")]
pub struct ProtocolError {
    /// What is wrong.
    pub fault: Fault,
    /// The offset from the start of the request or reply.
    pub offset: usize,
}

/// What can be wrong with the bytes of a request or reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// A length or integer is malformed, or does not fit 64 bits.
    #[error("invalid number")]
    Number,
    /// A header has no CRLF within the maximum length of a number.
    #[error("header line too long")]
    HeaderTooLong,
    /// A line or bulk string that does not end with CRLF.
    #[error("expected CRLF")]
    LineEnd,
    /// An element of a request is not a bulk string.
    #[error("expected '$', got '{}'", .0.escape_ascii())]
    NotBulk(u8),
    /// A reply starts with an unknown type byte.
    #[error("unknown reply type '{}'", .0.escape_ascii())]
    UnknownType(u8),
    /// A request with a count of arguments below one or above the limit, or a reply array with a
    /// count below -1 or above the limit.
    #[error("invalid multibulk length")]
    ArrayLength,
    /// A bulk length is below -1 or above the limit. In a request, -1 is invalid too.
    #[error("invalid bulk length")]
    BulkLength,
    /// A quote in an inline request is not closed, or a closing quote is not followed by white
    /// space.
    #[error("unbalanced quotes in request")]
    Quotes,
    /// An inline request above the limit.
    #[error("too big inline request")]
    InlineTooLong,
    /// A simple string or error above the limit.
    #[error("too big line")]
    LineTooLong,
    /// A malformed null, boolean, double or verbatim string.
    #[error("invalid value")]
    Value,
    /// Arrays nested above the limit.
    #[error("arrays nested too deep")]
    TooDeep,
}

impl Fault {
    pub(crate) const fn at(self, offset: usize) -> ProtocolError {
        ProtocolError {
            fault: self,
            offset,
        }
    }
}

#[cfg(test)]
mod tests;
