//! Names of connections that write copies.
//!
//! When a process hangs and another one takes over, the server may still have unread commands of
//! the first one in its buffers. So each connection that writes copies has a unique name, and a new
//! one first kills the connections whose names are not in use. The server drops their commands.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use crate::error::{Error, Refusal};
use crate::link::{Link, broken};

/// The names that one process uses.
#[derive(Clone)]
pub struct Names {
    /// The prefix of all names of this product.
    common: String,
    /// The prefix of the names of this process.
    own: String,
    last: Arc<AtomicU64>,
    held: Arc<Mutex<BTreeSet<String>>>,
    may_write: Arc<dyn Fn() -> Result<(), String> + Send + Sync>,
}

impl fmt::Debug for Names {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Names")
            .field("own", &self.own)
            .field("held", &self.held)
            .finish_non_exhaustive()
    }
}

impl Names {
    /// Names for a product. No other process may ever have the same `process`.
    pub fn new(product: &str, process: &str) -> Self {
        // `CLIENT SETNAME` takes printable ASCII without blanks.
        let plain = |text: &str| -> String {
            let is_plain = |byte: &u8| byte.is_ascii_graphic();
            text.bytes().filter(is_plain).map(char::from).collect()
        };
        let common = format!("codis-transfer:{}:", plain(product));
        Self {
            own: format!("{common}{}:", plain(process)),
            common,
            last: Arc::default(),
            held: Arc::default(),
            may_write: Arc::new(|| Ok(())),
        }
    }

    /// Returns the same names with a guard, such as a check of a lease. The process may write only
    /// while the guard succeeds.
    pub fn guarded(
        mut self,
        may_write: impl Fn() -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        self.may_write = Arc::new(may_write);
        self
    }

    /// A new name, in use until the value is dropped.
    pub fn hold(&self) -> Name {
        let number = self.last.fetch_add(1, Ordering::Relaxed);
        let name = format!("{}{number}", self.own);
        self.names().insert(name.clone());
        Name {
            name,
            names: self.clone(),
        }
    }

    fn names(&self) -> std::sync::MutexGuard<'_, BTreeSet<String>> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The name of connections of one piece of work.
#[derive(Debug)]
pub struct Name {
    name: String,
    names: Names,
}

impl Drop for Name {
    fn drop(&mut self) {
        self.names.names().remove(&self.name);
    }
}

impl Name {
    /// Whether the process may write.
    ///
    /// # Errors
    /// It may not, for the reason given.
    pub fn check(&self) -> Result<(), Error> {
        (self.names.may_write)().map_err(Error::Fenced)
    }

    /// Assigns this name to a connection, and kills those of the product whose names are not in
    /// use.
    pub async fn take(&self, link: &mut Link) -> Result<(), Error> {
        link.call(&["CLIENT", "SETNAME", &self.name]).await?;
        // The next process that may write finds the connection by its name, and kills it.
        self.check()?;
        let list = link.call(&["CLIENT", "LIST"]).await?;
        let list = list.as_bytes().map(String::from_utf8_lossy);
        let list = list.ok_or_else(|| broken(link.addr(), &"unexpected reply to CLIENT LIST"))?;
        for id in self.unused(&list) {
            match link.call(&["CLIENT", "KILL", "ID", id]).await {
                // The connection stays open, so an earlier copier could still write.
                Err(error)
                    if matches!(error.refusal(), Some(Refusal::Forbidden | Refusal::State)) =>
                {
                    return Err(error);
                }
                Ok(_) | Err(Error::Refused { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// The ids of connections in a list whose names are not in use.
    fn unused<'a>(&self, list: &'a str) -> Vec<&'a str> {
        let held = self.names.names();
        let is_unused = |line: &&str| {
            let name = value(line, "name").unwrap_or_default();
            name.starts_with(&self.names.common) && !held.contains(name)
        };
        let lines = list.lines().filter(is_unused);
        lines.filter_map(|line| value(line, "id")).collect()
    }
}

/// A value in a line of `CLIENT LIST`.
pub(crate) fn value<'a>(line: &'a str, key: &str) -> Option<&'a str> {
    line.split(' ')
        .find_map(|word| word.strip_prefix(key)?.strip_prefix('='))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_with_unused_names_are_killed() {
        let names = Names::new("demo", "7");
        let (one, other) = (names.hold(), names.hold());
        let list = format!(
            "id=1 addr=x name=\nid=2 name={}\nid=3 name={}\nid=4 name=codis-transfer:demo:6:0\n\
             id=5 name=codis-transfer:demo2:6:0\n",
            one.name, other.name
        );
        assert_eq!(one.unused(&list), ["4"]);
        drop(other);
        assert_eq!(one.unused(&list), ["3", "4"]);
    }
}
