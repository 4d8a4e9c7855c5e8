//! Finds a key that an older target cannot store, before an import writes the others.

use bytes::Bytes;
use codis_core::resp::Value;
use codis_runtime::peer::Login;

use crate::error::{Error, Refusal};
use crate::features::Features;
use crate::link::Link;
use crate::obstacle::{Obstacle, Unsupported};
use crate::read::Kind;
use crate::scan::Page;
use crate::slots::Slots;
use crate::target::PROBE_KEY;
use crate::{format, sweep};

const COUNT: &str = "1000";
/// The types that commands can rebuild at any target, besides those of a [`Kind`].
const PLAIN: [&str; 4] = ["none", "string", "list", "stream"];

/// Returns the first key of these slots that the `target` cannot store. Keys are scanned only if
/// the target is older than the source, or another product.
///
/// # Errors
/// A server cannot be reached, or refuses a command.
pub async fn find_unstorable(
    source: (&str, &Login),
    target: (&str, &Login),
    slots: &Slots,
) -> Result<Option<Obstacle>, Error> {
    let mut from = Link::open(source.0, source.1).await?;
    let mut to = Link::open(target.0, target.1).await?;
    let info = from.info("default").await?;
    let (own, theirs) = (Features::of(&info), Features::of(&to.info("server").await?));
    let versions = own.version.zip(theirs.version);
    if versions
        .is_none_or(|(own, it)| own.is_valkey == it.is_valkey && own.number[..2] <= it.number[..2])
    {
        return Ok(None);
    }
    let has_ttls = has_element_ttls(&info);
    let databases = sweep::databases_in(&info).into_iter().map(|(db, _)| db);
    for db in databases.filter(|db| slots.has_database(*db)) {
        from.call(&["SELECT", &db.to_string()]).await?;
        let mut cursor = Some("0".to_owned());
        while let Some(at) = cursor {
            let page = Page::call(&mut from, (&at, COUNT), |key| slots.has_key(db, key)).await?;
            let types = from.ask_each(&page.keys, &[&[b"TYPE"]]).await?;
            for (key, name) in page.keys.iter().zip(&types) {
                let name = name.as_str().unwrap_or("none");
                let what = match Kind::named(name, own) {
                    Some(kind) => match theirs.lacks_ttls_of(kind).filter(|_| has_ttls) {
                        Some(what) if has_ttl(&mut from, kind, key).await? => what,
                        _ => continue,
                    },
                    None if PLAIN.contains(&name) => continue,
                    None => match reads_dump(&mut from, &mut to, key).await? {
                        Some(true) => return Ok(None),
                        Some(false) => Unsupported::Type(name.to_owned()),
                        None => continue,
                    },
                };
                let (target, key) = (target.0.to_owned(), key.escape_ascii().to_string());
                return Ok(Some(Obstacle::Key {
                    target,
                    db,
                    key,
                    what,
                }));
            }
            cursor = Some(page.cursor).filter(|it| it != "0");
        }
    }
    Ok(None)
}

/// Returns true if `INFO` counts a key whose fields or members have a TTL.
fn has_element_ttls(info: &str) -> bool {
    let mut counts = info
        .split([',', '\r', '\n'])
        .filter_map(|it| it.split_once('='));
    counts.any(|it| matches!(it.0, "subexpiry" | "keys_with_volatile_items") && it.1 != "0")
}

async fn has_ttl(link: &mut Link, kind: Kind, key: &Bytes) -> Result<bool, Error> {
    let (mut cursor, words) = (Some("0".to_owned()), kind.expiry().map_or(1, |it| it.words));
    while let Some(at) = cursor {
        link.push(&[
            kind.scan().as_bytes(),
            key,
            at.as_bytes(),
            b"COUNT",
            COUNT.as_bytes(),
        ]);
        link.flush().await?;
        let page = Page::receive(link, |_| true).await?;
        let (names, mut command) = (
            Vec::from_iter(page.keys.into_iter().step_by(words)),
            Vec::new(),
        );
        kind.read_ttls(key, &names, &mut |words| {
            command.extend(words.iter().map(|it| it.to_vec()));
        });
        if !command.is_empty() {
            let ttls = link.call(&command).await?;
            let mut ttls = ttls.as_array().unwrap_or_default().iter();
            if ttls.any(|it| it.as_int() >= Some(0)) {
                return Ok(true);
            }
        }
        cursor = Some(page.cursor).filter(|it| it != "0");
    }
    Ok(false)
}

/// Returns whether the target reads the source's dumps; `None` if the key is gone.
async fn reads_dump(from: &mut Link, to: &mut Link, key: &Bytes) -> Result<Option<bool>, Error> {
    let dump: Value = from.call(&[b"DUMP", &key[..]]).await?;
    let Some(version) = dump.as_bytes().and_then(format::version) else {
        return Ok(None);
    };
    let probe = [b"RESTORE", PROBE_KEY, b"0", &format::probe(version)];
    let refusal = to.call(&probe).await.err().and_then(|it| it.refusal());
    Ok(Some(refusal != Some(Refusal::DumpVersion)))
}
