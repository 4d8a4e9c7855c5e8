//! The compare-and-swap of the stored description (`docs/design/0057-one-description.md`).
//!
//! No decision of the dashboard depends on that record, so it is no part of the cluster's value.

use codis_core::description::{NO_REVISION, StoredDescription};
use codis_core::json;

/// Well below the limit of each coordinator.
const RECORD_BYTES_MAX: usize = 512 * 1024;
const ID_BYTES_MAX: usize = 128;

/// Why a description is not stored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DescriptionRefusal {
    /// The id of its revision is empty, too long or reserved.
    #[error("invalid revision id: expected 1 to {ID_BYTES_MAX} bytes, other than `{NO_REVISION}`")]
    Id,
    /// The record is too large.
    #[error("the description has more than {} KiB: shorten it", RECORD_BYTES_MAX / 1024)]
    TooLarge,
    /// The caller has missed the revision with this id.
    #[error("the stored description has changed, and its revision is now {0}: read it again")]
    Changed(String),
}

/// Returns true if `new` must be written, and false if it is stored already.
///
/// # Errors
/// `new` is invalid, or the id of the stored revision is not `expected`.
pub fn replace_description(
    stored: Option<&StoredDescription>,
    expected: &str,
    new: &StoredDescription,
) -> Result<bool, DescriptionRefusal> {
    let id = &new.revision.id;
    if !(1..=ID_BYTES_MAX).contains(&id.len()) || id == NO_REVISION {
        return Err(DescriptionRefusal::Id);
    }
    if json::encode(new).len() > RECORD_BYTES_MAX {
        return Err(DescriptionRefusal::TooLarge);
    }
    if stored == Some(new) {
        return Ok(false);
    }
    match stored.map_or(NO_REVISION, |it| &it.revision.id) {
        current if current == expected => Ok(true),
        current => Err(DescriptionRefusal::Changed(current.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(id: &str, text: &str) -> StoredDescription {
        let mut record = StoredDescription::default();
        (record.revision.id, record.text) = (id.to_owned(), text.to_owned());
        record
    }

    #[test]
    fn only_the_expected_revision_is_replaced() {
        let (old, new) = (record("a", "old"), record("b", "new"));
        let changed = |id: &str| Err(DescriptionRefusal::Changed(id.to_owned()));
        for (stored, expected, outcome) in [
            (None, NO_REVISION, Ok(true)),
            (None, "a", changed(NO_REVISION)),
            (Some(&old), "a", Ok(true)),
            (Some(&old), NO_REVISION, changed("a")),
            (Some(&old), "b", changed("a")),
            (Some(&new), "a", Ok(false)),
            (Some(&record("b", "other")), "a", changed("b")),
            (Some(&record("b", "other")), "b", Ok(true)),
        ] {
            let found = replace_description(stored, expected, &new);
            assert_eq!(found, outcome, "{stored:?} {expected}");
        }
    }

    #[test]
    fn an_invalid_record_is_refused() {
        let store = |new| replace_description(None, NO_REVISION, &new);
        for id in ["", NO_REVISION, &"a".repeat(129)] {
            assert_eq!(store(record(id, "")), Err(DescriptionRefusal::Id));
        }
        let of_kib = |kib: usize| store(record("a", &"x".repeat(kib * 1024)));
        assert_eq!(of_kib(511), Ok(true));
        assert_eq!(of_kib(512), Err(DescriptionRefusal::TooLarge));
    }
}
