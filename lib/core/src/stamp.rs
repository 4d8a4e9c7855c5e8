//! The id of a product and the version of its records (`docs/design/0033-older-state.md`).
//!
//! Proxies and sentinels keep the newest stamp that they have seen. So they can show that records
//! have gone back in time, or belong to another product with the same name.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::identity::ServerId;

/// The HTTP header with the id of the dashboard's product, or [`NO_ID`].
pub const PRODUCT_HEADER: &str = "x-codis-product";
/// The text of a missing id.
pub(crate) const NO_ID: &str = "none";
/// A part of every error of a dashboard whose records a witness contradicts.
pub const CONTRADICTED: &str = "the running product contradicts the records";
/// The error of a dashboard that cannot know yet whether its records are current.
pub const UNWITNESSED: &str = "the dashboard sends no slots until its records are confirmed; \
    start the missing sentinels, or see codis-admin status if all are running";

/// The random id of a product: 16 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ProductId(pub u64);

/// The error from parsing a [`ProductId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a product id has 16 hexadecimal digits, or is `none`")]
pub struct InvalidId;

impl ProductId {
    /// Parses an id, or [`NO_ID`].
    ///
    /// # Errors
    /// The text is neither.
    pub fn parse_optional(text: &str) -> Result<Option<Self>, InvalidId> {
        (text != NO_ID).then(|| text.parse()).transpose()
    }

    /// Returns the text that [`ProductId::parse_optional`] reads.
    pub fn format_optional(id: Option<Self>) -> String {
        id.map_or_else(|| NO_ID.to_owned(), String::from)
    }
}

impl FromStr for ProductId {
    type Err = InvalidId;

    fn from_str(text: &str) -> Result<Self, InvalidId> {
        text.parse().map(|ServerId(id)| Self(id)).or(Err(InvalidId))
    }
}

impl fmt::Display for ProductId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        ServerId(self.0).fmt(f)
    }
}

impl From<ProductId> for String {
    fn from(id: ProductId) -> Self {
        id.to_string()
    }
}

impl TryFrom<String> for ProductId {
    type Error = InvalidId;

    fn try_from(text: String) -> Result<Self, InvalidId> {
        text.parse()
    }
}

/// Which records a process has seen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stamp {
    /// The product; `None` before it has an id, and at programs of Codis 3.2.
    pub id: Option<ProductId>,
    /// Increases with each commit that changes what the product serves; 0 if unknown.
    pub version: u64,
}

/// Why a witness contradicts the records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Conflict {
    /// It has seen later records.
    Newer,
    /// It belongs to another product, or the records of its product are lost.
    Foreign,
}

impl Stamp {
    /// Compares the records, which have this stamp, with what a witness has seen.
    pub fn conflict(self, witness: Self) -> Option<Conflict> {
        if witness.id.is_some_and(|id| self.id != Some(id)) {
            Some(Conflict::Foreign)
        } else {
            (witness.version > self.version).then_some(Conflict::Newer)
        }
    }
}

/// The record `ha/product`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProductRecord {
    /// The stamp of all records.
    #[serde(flatten)]
    pub stamp: Stamp,
    /// A hash of what the version covers. It reveals changes by dashboards that keep no stamp.
    pub digest: u32,
}

/// A running process that contradicts the records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Objection {
    /// What differs.
    pub conflict: Conflict,
    /// The process, as in `proxy 10.0.10.23:11080`.
    pub witness: String,
}

impl fmt::Display for Objection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let knows = match self.conflict {
            Conflict::Newer => "has seen newer ones",
            Conflict::Foreign => "has the id of other records",
        };
        write!(
            f,
            "{CONTRADICTED}: {} {knows}, so this dashboard changes nothing; run codis-admin \
             records recover",
            self.witness
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp(id: u64, version: u64) -> Stamp {
        let id = (id > 0).then_some(ProductId(id));
        Stamp { id, version }
    }

    #[test]
    fn only_another_id_or_a_higher_version_conflicts() {
        for (records, witness, expected) in [
            (stamp(1, 5), stamp(1, 5), None),
            (stamp(1, 5), stamp(1, 4), None),
            (stamp(1, 5), stamp(0, 0), None),
            (stamp(1, 5), stamp(1, 6), Some(Conflict::Newer)),
            (stamp(1, 5), stamp(0, 6), Some(Conflict::Newer)),
            (stamp(1, 5), stamp(2, 1), Some(Conflict::Foreign)),
            (stamp(0, 0), stamp(2, 0), Some(Conflict::Foreign)),
        ] {
            assert_eq!(records.conflict(witness), expected, "{witness:?}");
        }
    }

    #[test]
    fn ids_and_records_are_read_as_they_are_written() {
        let mut random = crate::rng::SplitMix64::new(33);
        for id in (0..100)
            .map(|_| stamp(random.below(u64::MAX), 0).id)
            .chain([None])
        {
            let text = ProductId::format_optional(id);
            assert_eq!(ProductId::parse_optional(&text), Ok(id));
            assert_eq!(ProductId::parse_optional(&text[1..]), Err(InvalidId));
            let stamp = Stamp { id, version: 7 };
            let record = ProductRecord { stamp, digest: 9 };
            let read: ProductRecord = crate::json::decode(&crate::json::encode(&record)).unwrap();
            assert_eq!(read, record);
        }
    }
}
