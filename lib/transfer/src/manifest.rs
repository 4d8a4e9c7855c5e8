//! The names of the keys that were copied, for targets that have keys of their own.
//!
//! Only a listed key is ever deleted there: an argument of an unknown command may look like a key
//! that the source lacks. And a key that is deleted at the source between two tries of an import is
//! in no replication stream that is followed, so only the list finds its copy.

use std::collections::HashSet;
use std::fs::File;
use std::hash::BuildHasher as _;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::{Buf as _, BufMut as _, Bytes};
use codis_core::resp::Value;
use codis_runtime::peer::Login;
use tokio::sync::{mpsc, oneshot};

use crate::error::{Error, Refusal};
use crate::link::{Link, broken};
use crate::obstacle::Obstacle;
use crate::request::Request;

/// Batches of names in a file, and their hashes in memory. Its calls block for the disk.
#[derive(Debug)]
pub struct Manifest {
    file: File,
    listed: Mutex<Listed>,
}

#[derive(Debug, Default)]
struct Listed {
    hashes: HashSet<u64>,
    /// The length of the file.
    end: u64,
}

impl Listed {
    fn hash(&self, db: u32, key: &[u8]) -> u64 {
        self.hashes.hasher().hash_one((db, key))
    }

    fn has(&self, db: u32, key: &[u8]) -> bool {
        self.hashes.contains(&self.hash(db, key))
    }
}

impl Manifest {
    /// Uses an empty file.
    pub fn new(file: File) -> Self {
        let listed = Mutex::default();
        Self { file, listed }
    }

    fn listed(&self) -> MutexGuard<'_, Listed> {
        self.listed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The position after the names so far.
    pub fn end(&self) -> u64 {
        self.listed().end
    }

    pub(crate) fn has(&self, db: u32, key: &[u8]) -> bool {
        self.listed().has(db, key)
    }

    pub(crate) fn add(&self, db: u32, mut keys: Vec<&Bytes>) -> Result<(), Error> {
        let mut listed = self.listed();
        keys.retain(|key| !listed.has(db, key));
        if keys.is_empty() {
            return Ok(());
        }
        let mut batch = db.to_be_bytes().to_vec();
        for key in &keys {
            batch.put_u64(key.len() as u64);
            batch.put_slice(key);
        }
        let framed = [&(batch.len() as u64).to_be_bytes()[..], &batch].concat();
        self.file
            .write_all_at(&framed, listed.end)
            .map_err(failed)?;
        listed.end += framed.len() as u64;
        for key in keys {
            let hash = listed.hash(db, key);
            listed.hashes.insert(hash);
        }
        Ok(())
    }

    /// Reads the batch at a position, and advances the position.
    fn batch(&self, at: &mut u64) -> io::Result<(u32, Vec<Bytes>)> {
        let mut read = |len: u64| {
            let mut bytes = vec![0; len as usize];
            self.file.read_exact_at(&mut bytes, *at)?;
            *at += len;
            io::Result::Ok(Bytes::from(bytes))
        };
        let len = read(8)?.get_u64();
        let mut batch = read(len)?;
        let (db, mut keys) = (batch.get_u32(), Vec::new());
        while let Ok(len) = batch.try_get_u64() {
            keys.push(batch.split_to(len as usize));
        }
        Ok((db, keys))
    }

    /// Makes a copier delete the copies of the keys before `end` that its source lacks.
    ///
    /// # Errors
    /// The file or the source cannot be read, or the copier has ended.
    pub async fn prune(
        &self,
        end: u64,
        (source, login): (&str, &Login),
        copier: &mpsc::Sender<Request>,
    ) -> Result<(), Error> {
        let mut link = Link::open(source, login).await?;
        let mut at = 0;
        while at < end {
            let (db, keys) = self.batch(&mut at).map_err(failed)?;
            let keys = missing(&mut link, db, keys).await?;
            if !keys.is_empty() {
                let (done, answer) = oneshot::channel();
                drop(copier.send(Request::Reread { db, keys, done }).await);
                if answer.await != Ok(Ok(())) {
                    return Err(broken(source, &"the copy ended"));
                }
            }
        }
        Ok(())
    }
}

async fn missing(link: &mut Link, db: u32, keys: Vec<Bytes>) -> Result<Vec<Bytes>, Error> {
    link.push(&["SELECT", &db.to_string()]);
    keys.iter()
        .for_each(|key| link.push(&[&b"EXISTS"[..], key]));
    link.flush().await?;
    link.expect(1).await?;
    let mut missing = Vec::new();
    for key in keys {
        match link.reply().await {
            Ok(Value::Integer(0)) => missing.push(key),
            Ok(_) => {}
            Err(error) if error.refusal() == Some(Refusal::Redirect) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(missing)
}

fn failed(error: io::Error) -> Error {
    Obstacle::Manifest(error.to_string()).into()
}
