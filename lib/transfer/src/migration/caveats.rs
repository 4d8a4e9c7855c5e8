//! Searches a source for caveats once for all slots that leave it together.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use codis_core::slot::SlotId;

use super::{Product, Shared, lock};
use crate::caveats::{Accepted, Caveat, Search, find_caveats};
use crate::error::Error;
use crate::features::Features;
use crate::link::Link;
use crate::obstacle::Obstacle;
use crate::request::Failure;
use crate::slots::Slots;

/// How long the result of a search is used, besides the time of the search itself.
const VALID_FOR: Duration = Duration::from_secs(1);

#[derive(Debug)]
struct Searched {
    began: Instant,
    until: Instant,
    accepted: Accepted,
    found: Result<Vec<(Option<SlotId>, Caveat)>, Failure>,
}

type Last = Arc<tokio::sync::Mutex<Option<Searched>>>;

/// The last search for each source and target.
#[derive(Debug, Default)]
pub(super) struct Caveats(Mutex<BTreeMap<[String; 2], Last>>);

impl Caveats {
    /// Fails if the copy of a slot has a caveat that the operator has not accepted. The search must
    /// have begun after `since`, if that is set.
    pub(super) async fn check<P: Product>(
        &self,
        shared: &Shared<P>,
        slot: SlotId,
        servers: [&str; 2],
        since: Option<Instant>,
    ) -> Result<(), Failure> {
        let last = Arc::clone(lock(&self.0).entry(servers.map(str::to_owned)).or_default());
        let (mut last, accepted) = (last.lock().await, shared.product.accepted());
        let is_valid = |it: &Searched| {
            Instant::now() < it.until && since <= Some(it.began) && it.accepted == accepted
        };
        let searched = match last.take().filter(is_valid) {
            Some(searched) => searched,
            None => {
                let began = Instant::now();
                let found = search(shared, servers, &accepted).await;
                Searched {
                    began,
                    until: Instant::now() + VALID_FOR + began.elapsed(),
                    accepted,
                    found: found.map_err(|error| Failure::of(&error)),
                }
            }
        };
        let found = last.insert(searched).found.as_ref().map_err(Clone::clone)?;
        match found.iter().find(|it| it.0.is_none_or(|own| own == slot)) {
            Some((_, caveat)) => Err(Failure::Stopped(Obstacle::Caveat(caveat.clone()))),
            None => Ok(()),
        }
    }
}

async fn search<P: Product>(
    shared: &Shared<P>,
    [source, target]: [&str; 2],
    accepted: &Accepted,
) -> Result<Vec<(Option<SlotId>, Caveat)>, Error> {
    let mut target = Link::open(target, &shared.login).await?;
    let version = Features::of(&target.info("server").await?).version;
    let search = Search {
        source: (source, &shared.login),
        slots: &Slots::new(&shared.product.pins(), SlotId::all()),
        targets: version.as_slice(),
        accepted,
    };
    find_caveats(search).await
}
