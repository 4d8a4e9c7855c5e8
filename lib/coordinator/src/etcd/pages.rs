//! Reads all keys below a path in pages, at one revision, because the size of a reply is limited.

use etcd_client::{GetOptions, GetResponse, KeyValue, Txn, TxnOp};

/// The maximum number of records in one reply. Records of Codis are small, so a page stays far
/// below the client's limit of 4 MiB.
const PAGE_RECORDS: usize = 512;

/// A cursor over the pages.
pub(crate) struct Pages {
    from: Vec<u8>,
    /// The first key that is not below the path.
    end: Vec<u8>,
    /// The revision of the first page, at which the other pages are read.
    revision: Option<i64>,
    done: bool,
}

impl Pages {
    /// Starts reading the keys below `prefix`, which ends with `/`.
    pub(super) fn of(prefix: &str) -> Self {
        let from = prefix.as_bytes().to_vec();
        let mut end = from.clone();
        if let Some(last) = end.last_mut() {
            *last += 1;
        }
        Self {
            from,
            end,
            revision: None,
            done: false,
        }
    }

    /// Returns a transaction that reads the next page and checks whether `path` itself is a record,
    /// or `None` after the last page.
    pub(super) fn next(&mut self, path: &str) -> Option<Txn> {
        if self.done {
            return None;
        }
        let revision = self.revision.unwrap_or(0);
        let page = GetOptions::new()
            .with_range(self.end.clone())
            .with_limit(i64::try_from(PAGE_RECORDS).unwrap_or(i64::MAX))
            .with_revision(revision);
        let count = GetOptions::new().with_count_only().with_revision(revision);
        Some(Txn::new().and_then(vec![
            TxnOp::get(self.from.clone(), Some(page)),
            TxnOp::get(path, Some(count)),
        ]))
    }

    /// Returns the records of a page that was read at `revision`, and advances the cursor.
    pub(super) fn take(&mut self, page: Option<GetResponse>, revision: i64) -> Vec<KeyValue> {
        let records = page.map_or_else(Vec::new, |mut page| page.take_kvs());
        self.revision.get_or_insert(revision);
        match records.last() {
            Some(last) if records.len() >= PAGE_RECORDS => {
                // The smallest key after the last one.
                self.from = [last.key(), &[0]].concat();
            }
            _ => self.done = true,
        }
        records
    }
}
