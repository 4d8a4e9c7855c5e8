//! Finds the caveats of a server before a copy. Most servers need only `INFO` for that.

use std::collections::BTreeSet;

use bytes::Bytes;
use codis_core::applies::modules;
use codis_core::resp::Value;
use codis_core::server_version::{DISPUTED_LENGTHS, ServerVersion};
use codis_core::slot::SlotId;
use codis_runtime::peer::Login;

use super::{Accepted, Caveat, NamedKey, SERIES, has_unknown_module};
use crate::error::{Error, Refusal};
use crate::features::Features;
use crate::link::Link;
use crate::read::command;
use crate::scan::Page;
use crate::slots::Slots;
use crate::sweep;

const SCAN_COUNT: &str = "1000";
/// The elements of a list or a stream that are read together.
const ELEMENTS: usize = 200;

/// What to search.
#[derive(Clone, Copy, Debug)]
pub struct Search<'a> {
    /// The address and the login of the source.
    pub source: (&'a str, &'a Login),
    /// The slots whose keys are copied.
    pub slots: &'a Slots,
    /// The versions that will load these keys.
    pub targets: &'a [ServerVersion],
    /// These caveats are not searched for.
    pub accepted: &'a Accepted,
}

struct Searcher<'a> {
    search: Search<'a>,
    link: Link,
    db: u32,
    found: Vec<(Option<SlotId>, Caveat)>,
    seen: BTreeSet<(Option<SlotId>, String)>,
}

/// Returns the first caveat of each kind in each slot. One without a slot concerns all keys.
///
/// # Errors
/// The source cannot be reached, or refuses a command.
pub async fn find_caveats(search: Search<'_>) -> Result<Vec<(Option<SlotId>, Caveat)>, Error> {
    let mut link = Link::open(search.source.0, search.source.1).await?;
    let info = link.info("default").await?;
    let features = Features::of(&info);
    let mut searcher = Searcher {
        search,
        link,
        db: 0,
        found: Vec::new(),
        seen: BTreeSet::new(),
    };
    if !features.version.is_some_and(ServerVersion::is_known) {
        searcher.add(None, Caveat::Version(features.version));
    }
    let any = || NamedKey::new(0, b"");
    let is_open = |caveat| !search.accepted.allows(&caveat);
    let is_unfit = |it: &ServerVersion| features.version.is_some_and(|v| !it.reads_elements_of(v));
    let unfit = search.targets.iter().copied().find(is_unfit);
    let unfit = unfit.filter(|it| is_open(Caveat::Element(any(), *it)));
    let has_series = modules(&info).contains("timeseries") && is_open(Caveat::Rules(any()));
    let databases = sweep::databases_in(&info).into_iter().map(|(db, _)| db);
    for db in databases.filter(|db| search.slots.has_database(*db)) {
        if std::mem::replace(&mut searcher.db, db) != db {
            searcher.link.call(&["SELECT", &db.to_string()]).await?;
        }
        if features.has_eviction_flags() && is_open(Caveat::Blessed(any())) {
            match searcher.find_blessed().await {
                // A server without that command has no such keys.
                Err(Error::Refused { reply, .. })
                    if Refusal::of(&reply) == Refusal::UnknownCommand => {}
                Err(Error::Refused { reply, .. }) if Refusal::of(&reply).is_denial() => {
                    let denial = reply.split(" (").next().unwrap_or_default();
                    return Err(searcher.link.refused("BLESS|SCAN", denial));
                }
                found => found?,
            }
        }
        if unfit.is_some() || has_unknown_module(&info) {
            searcher.scan(&[], unfit).await?;
        } else if has_series {
            searcher.scan(&["TYPE", SERIES], None).await?;
        }
    }
    Ok(searcher.found)
}

impl Searcher<'_> {
    fn add(&mut self, key: Option<&[u8]>, caveat: Caveat) {
        let slot = key.map(|key| self.search.slots.slot_of(self.db, key));
        if !self.search.accepted.allows(&caveat) && self.seen.insert((slot, caveat.word())) {
            self.found.push((slot, caveat));
        }
    }

    /// Returns the keys of the next page, and moves the `cursor`. That is `None` after the last.
    async fn page(
        &mut self,
        (name, options): (&[&str], &[&str]),
        cursor: &mut Option<String>,
    ) -> Result<Option<Vec<Bytes>>, Error> {
        let Some(at) = cursor.take() else {
            return Ok(None);
        };
        self.link
            .push(&[name, &[&at], options, &["COUNT", SCAN_COUNT]].concat());
        self.link.flush().await?;
        let is_wanted = |key: &[u8]| self.search.slots.has_key(self.db, key);
        let page = Page::receive(&mut self.link, is_wanted).await?;
        *cursor = Some(page.cursor).filter(|it| it != "0");
        Ok(Some(page.keys))
    }

    async fn find_blessed(&mut self) -> Result<(), Error> {
        let mut cursor = Some("0".to_owned());
        while let Some(keys) = self
            .page((&["BLESS", "SCAN"], &["NO-EVICT"]), &mut cursor)
            .await?
        {
            for key in keys {
                self.add(Some(&key), Caveat::Blessed(NamedKey::new(self.db, &key)));
            }
        }
        Ok(())
    }

    /// Checks the keys by their types. `unfit` is a target that misreads some elements.
    async fn scan(&mut self, options: &[&str], unfit: Option<ServerVersion>) -> Result<(), Error> {
        let mut cursor = Some("0".to_owned());
        while let Some(keys) = self.page((&["SCAN"], options), &mut cursor).await? {
            let types = self.ask(&keys, &[b"TYPE"]).await?;
            let types = Vec::from_iter(types.iter().map(|it| it.as_str().unwrap_or("none")));
            let those = |wanted: &str| {
                let pairs = keys.iter().zip(&types).filter(|(_, it)| **it == wanted);
                Vec::from_iter(pairs.map(|(key, _)| key.clone()))
            };
            for (key, name) in keys.iter().zip(&types) {
                if let Some(caveat) = Caveat::of_type(self.db, key, name) {
                    self.add(Some(key), caveat);
                }
            }
            self.find_rules(&those(SERIES)).await?;
            if let Some(target) = unfit {
                self.find_elements(&those("list"), false, target).await?;
                self.find_elements(&those("stream"), true, target).await?;
            }
        }
        Ok(())
    }

    /// Sends a command for each key. Any error but a denial is that of a key that has changed.
    async fn ask(&mut self, keys: &[Bytes], words: &[&[u8]]) -> Result<Vec<Value>, Error> {
        let replies = self.link.ask_each(keys, &[words]).await?;
        let mut errors = replies.iter().filter_map(Value::as_error);
        let is_failure =
            |text: &str| Refusal::of(text).is_denial() || codis_runtime::peer::is_state(text);
        match errors.find(|it| is_failure(it)) {
            Some(text) => Err(self.link.refused(&String::from_utf8_lossy(words[0]), &text)),
            None => Ok(replies),
        }
    }

    async fn find_rules(&mut self, keys: &[Bytes]) -> Result<(), Error> {
        for (key, info) in keys.iter().zip(self.ask(keys, &[b"TS.INFO"]).await?) {
            let mut fields = info.as_array().unwrap_or_default().chunks_exact(2);
            let has_rule = fields.any(|pair| match pair[0].as_str() {
                Some("rules") => pair[1].as_array().is_some_and(|it| !it.is_empty()),
                Some("sourceKey") => pair[1].as_bytes().is_some(),
                _ => false,
            });
            if has_rule {
                self.add(Some(key), Caveat::Rules(NamedKey::new(self.db, key)));
            }
        }
        Ok(())
    }

    async fn find_elements(
        &mut self,
        keys: &[Bytes],
        is_stream: bool,
        target: ServerVersion,
    ) -> Result<(), Error> {
        for keys in keys.chunks(ELEMENTS) {
            let first = range(is_stream, 0, None);
            let pages = self.ask(keys, &command(&[], &first)).await?;
            for (key, mut page) in keys.iter().zip(pages) {
                let mut read = 0;
                while let Some(full) = page.as_array().filter(|it| it.len() == ELEMENTS)
                    && !has_disputed(&page)
                {
                    read += ELEMENTS;
                    let next = range(is_stream, read, full.last());
                    let (key, words) = (std::slice::from_ref(key), command(&[], &next));
                    page = self.ask(key, &words).await?.pop().unwrap_or(Value::Null);
                }
                if has_disputed(&page) {
                    self.add(
                        Some(key),
                        Caveat::Element(NamedKey::new(self.db, key), target),
                    );
                }
            }
        }
        Ok(())
    }
}

/// Returns the command, without its key, for the page after `read` elements that end with `last`.
fn range(is_stream: bool, read: usize, last: Option<&Value>) -> Vec<String> {
    let id = last.and_then(|it| it.as_array()?.first()?.as_str());
    let (first, end) = (read.to_string(), (read + ELEMENTS - 1).to_string());
    let count = ELEMENTS.to_string();
    let words = match is_stream {
        true => vec!["XRANGE", id.unwrap_or("-"), "+", "COUNT", &count],
        false => vec!["LRANGE", &first, &end],
    };
    words.into_iter().map(str::to_owned).collect()
}

fn has_disputed(value: &Value) -> bool {
    match value.as_array() {
        Some(values) => values.iter().any(has_disputed),
        None => (value.as_bytes()).is_some_and(|it| DISPUTED_LENGTHS.contains(&it.len())),
    }
}
