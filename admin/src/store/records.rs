//! Reads and writes the decoded records of a coordinator. With `-v`, logs each access to stderr.

use anyhow::Context;
use codis_coordinator::{COMMIT_WRITES_MAX, Expected, Guard, Shared, VALUE_BYTES_MAX, Write};
use codis_core::json;
use serde::de::DeserializeOwned;

/// A coordinator, with optional logging.
pub(crate) struct Records {
    store: Shared,
    verbose: bool,
}

/// One record to write or delete.
pub(crate) struct Change {
    /// The full path of the record.
    pub path: String,
    /// Whether the record must not exist yet.
    pub is_new: bool,
    /// The new value; `None` deletes the record.
    pub value: Option<Vec<u8>>,
}

impl Records {
    /// Wraps `store`; `verbose` logs each access to stderr.
    pub(super) const fn new(store: Shared, verbose: bool) -> Self {
        Self { store, verbose }
    }

    /// The full paths of the children of a directory, sorted.
    pub(super) async fn list(&self, path: &str) -> anyhow::Result<Vec<String>> {
        self.log("list", path);
        Ok(self.store.list(path).await?)
    }

    /// Like [`Self::list`], but returns no children for a record.
    pub(crate) async fn children(&self, path: &str) -> anyhow::Result<Vec<String>> {
        self.log("list", path);
        match self.store.list(path).await {
            Err(codis_coordinator::Error::Kind { .. }) => Ok(Vec::new()),
            listed => Ok(listed?),
        }
    }

    /// The bytes of a record.
    pub(super) async fn bytes(&self, path: &str) -> anyhow::Result<Option<Vec<u8>>> {
        self.log("read", path);
        Ok(self.store.read(path).await?)
    }

    /// A record.
    pub(super) async fn read<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<Option<T>> {
        let text = self.bytes(path).await?;
        text.map(|text| decode(path, &text)).transpose()
    }

    /// The children of a directory that hold a record: full path and record.
    pub(super) async fn read_dir<T: DeserializeOwned>(
        &self,
        dir: &str,
    ) -> anyhow::Result<Vec<(String, T)>> {
        self.log("read all of", dir);
        let found = self.store.read_dir(dir).await?;
        let decoded = found.into_iter().map(|(path, text)| {
            let record = decode(&path, &text)?;
            Ok((path, record))
        });
        decoded.collect()
    }

    /// Removes a record; a missing one is not an error.
    pub(super) async fn delete(&self, path: &str) -> anyhow::Result<()> {
        self.log("delete", path);
        Ok(self.store.delete(path).await?)
    }

    /// Writes one record, or deletes it for `None`, if it holds what is expected.
    pub(crate) async fn write_if(
        &self,
        path: &str,
        expected: Expected<'_>,
        value: Option<&[u8]>,
    ) -> anyhow::Result<()> {
        self.log("write", path);
        Ok(self.store.write_if(path, expected, value, &[]).await?)
    }

    /// Applies all changes atomically, if the guard record has its value.
    pub(crate) async fn commit(
        &self,
        changes: &[Change],
        guard: (&str, &[u8]),
    ) -> anyhow::Result<()> {
        for change in changes {
            self.log("write", &change.path);
        }
        let writes: Vec<Write<'_>> = changes
            .iter()
            .map(|change| Write {
                path: &change.path,
                expected: if change.is_new {
                    Expected::Missing
                } else {
                    Expected::Anything
                },
                value: change.value.as_deref(),
            })
            .collect();
        let (path, value) = guard;
        Ok(self.store.commit(&writes, &[Guard { path, value }]).await?)
    }

    fn log(&self, what: &str, path: &str) {
        if self.verbose {
            eprintln!("{what} {path}");
        }
    }
}

/// Splits changes into pieces that each fit one commit.
pub(crate) fn pieces(changes: &[Change]) -> impl Iterator<Item = &[Change]> {
    let mut rest = changes;
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fits = rest.iter().take(COMMIT_WRITES_MAX).take_while(|change| {
            bytes += change.value.as_ref().map_or(0, Vec::len);
            bytes <= VALUE_BYTES_MAX
        });
        // An oversized change gets its own piece, so that the store's error names it.
        let count = fits.count().max(1).min(rest.len());
        let (piece, left) = rest.split_at(count);
        rest = left;
        (!piece.is_empty()).then_some(piece)
    })
}

fn decode<T: DeserializeOwned>(path: &str, text: &[u8]) -> anyhow::Result<T> {
    json::decode(text).with_context(|| format!("cannot decode {path}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_are_what_one_commit_takes() {
        let change = |bytes: usize| Change {
            path: "/p".to_owned(),
            is_new: false,
            value: Some(vec![0; bytes]),
        };
        let lens = |changes: &[Change]| pieces(changes).map(<[Change]>::len).collect::<Vec<_>>();
        let small: Vec<Change> = (0..70).map(|_| change(1)).collect();
        assert_eq!(lens(&small), [32, 32, 6]);
        let large = VALUE_BYTES_MAX / 2 + 1;
        assert_eq!(lens(&[change(large), change(large), change(1)]), [1, 2]);
        assert_eq!(lens(&[change(2 * VALUE_BYTES_MAX), change(1)]), [1, 1]);
        assert_eq!(lens(&[]), Vec::<usize>::new());
    }
}
