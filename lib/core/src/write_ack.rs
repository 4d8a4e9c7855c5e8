//! The values of `proxy_write_ack`.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// When a proxy acknowledges a write. In JSON it is a number or `"sync"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "Json", try_from = "Json")]
pub enum WriteAck {
    /// When this many replicas have it.
    Replicas(u8),
    /// When all members of the group's in-sync set have it.
    Sync,
}

impl WriteAck {
    /// Returns the fixed number of replicas; 0 for [`Self::Sync`].
    pub const fn replicas(self) -> u8 {
        match self {
            Self::Replicas(count) => count,
            Self::Sync => 0,
        }
    }
}

impl Default for WriteAck {
    fn default() -> Self {
        Self::Replicas(0)
    }
}

/// The string is not a valid value of `proxy_write_ack`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("must be \"sync\" or a number of replicas from 0 to 255")]
pub struct Invalid;

impl FromStr for WriteAck {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        match text.trim() {
            word if word.eq_ignore_ascii_case("sync") => Ok(Self::Sync),
            number => number.parse().map(Self::Replicas).map_err(|_| Invalid),
        }
    }
}

impl fmt::Display for WriteAck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Replicas(count) => count.fmt(f),
            Self::Sync => f.write_str("sync"),
        }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Json {
    Number(u8),
    Text(String),
}

impl From<WriteAck> for Json {
    fn from(mode: WriteAck) -> Self {
        match mode {
            WriteAck::Replicas(count) => Self::Number(count),
            WriteAck::Sync => Self::Text(mode.to_string()),
        }
    }
}

impl TryFrom<Json> for WriteAck {
    type Error = Invalid;

    fn try_from(json: Json) -> Result<Self, Invalid> {
        match json {
            Json::Number(count) => Ok(Self::Replicas(count)),
            Json::Text(text) => text.parse(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_stay_numbers_in_json() {
        for (text, json) in [("0", "0"), ("2", "2"), (" Sync", "\"sync\"")] {
            let mode: WriteAck = text.parse().unwrap();
            assert_eq!(serde_json::to_string(&mode).unwrap(), json);
            assert_eq!(serde_json::from_str::<WriteAck>(json).unwrap(), mode);
        }
        for text in ["", "-1", "256", "async"] {
            assert_eq!(text.parse::<WriteAck>(), Err(Invalid));
        }
    }
}
