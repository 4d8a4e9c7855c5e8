//! Fills: planned changes of slots.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use codis_core::api::Slot;
use codis_core::table::Layout;

use super::fill_order::FillNumber;
use super::fill_queue::FillPermit;
use super::witness::Sender;
use super::{APPLY_MAX, Control, Error};
use crate::data::shared::Port;
use crate::route::{Hold, RouteState};

/// How long a fill waits for the subscriptions at a new master.
const SUBSCRIBE_MAX: Duration = Duration::from_secs(1);

impl Control {
    /// Applies a dashboard's fill. Once started it runs to completion, even if the caller
    /// disconnects.
    ///
    /// # Errors
    /// A slot cannot be applied (then none is), or the workers are stalled.
    pub async fn fill(
        self: &Arc<Self>,
        slots: Vec<Slot>,
        number: Option<FillNumber>,
    ) -> Result<(), Error> {
        self.fill_at(slots, number, None).await
    }

    /// Fills slots like [`Control::fill`], with the layout that they belong to.
    ///
    /// # Errors
    /// As for [`Control::fill`], or a newer layout contradicts the slots.
    pub(crate) async fn fill_at(
        self: &Arc<Self>,
        slots: Vec<Slot>,
        number: Option<FillNumber>,
        layout: Option<Layout>,
    ) -> Result<(), Error> {
        self.fill_from(Sender::Unknown, slots, number, layout).await
    }

    pub(super) async fn fill_from(
        self: &Arc<Self>,
        sender: Sender,
        slots: Vec<Slot>,
        number: Option<FillNumber>,
        layout: Option<Layout>,
    ) -> Result<(), Error> {
        self.check_open()?;
        RouteState::check(&slots)?;
        let is_unaware = |slot: &Slot| slot.forward_method != Slot::FORWARD_PINNED;
        if layout.is_none() && slots.iter().any(is_unaware) && self.route_state().is_pinned() {
            return Err(Error::Pinned);
        }
        let control = self.clone();
        let filled = tokio::spawn(async move {
            control
                .fill_to_the_end(sender, &slots, number, layout.as_ref())
                .await
        });
        filled
            .await
            .unwrap_or_else(|error| Err(Error::Interrupted(error.to_string())))
    }

    async fn fill_to_the_end(
        &self,
        sender: Sender,
        slots: &[Slot],
        number: Option<FillNumber>,
        layout: Option<&Layout>,
    ) -> Result<(), Error> {
        let _permit = self.permit_for(slots).await?;
        if number.is_some_and(|number| !self.fill_order.take(number, slots)) {
            return Err(Error::Overtaken);
        }
        let (moving, version) = {
            let mut routes = self.route_state();
            self.check_records(&routes, sender, layout)?;
            routes.announce(layout);
            let moving = routes.barrier(slots);
            routes.hold(&moving, Hold::Held);
            let version = if moving.is_empty() {
                0
            } else {
                self.publish(&mut routes)
            };
            (moving, version)
        };
        let mut outcome = Ok(());
        if !moving.is_empty() {
            outcome = self.drain(&moving, version).await;
        }
        let version = {
            let mut routes = self.route_state();
            if layout.is_some_and(|layout| !routes.admits(layout.revision, slots)) {
                outcome = Err(Error::Overtaken);
            }
            if outcome.is_err() {
                // The fill is refused, so the slots keep their routes.
                routes.release(&moving);
                self.publish(&mut routes);
                return outcome;
            }
            routes.fill_at(slots, layout);
            routes.release(&moving);
            let version = self.publish(&mut routes);
            self.note_records(sender, layout);
            version
        };
        tracing::debug!(
            slots = slots.len(),
            moving = moving.len(),
            version,
            "slots filled"
        );
        // Other proxies may publish at a new group as soon as this fill is confirmed.
        let _ = tokio::time::timeout(SUBSCRIBE_MAX, self.shared.pubsub.connect(None)).await;
        if self
            .wait(
                |port| port.applied.load(Ordering::Acquire) >= version,
                APPLY_MAX,
            )
            .await
        {
            Ok(())
        } else {
            Err(Error::Workers(APPLY_MAX))
        }
    }

    /// Waits for the earlier fills of `slots`, or of all slots if pins change.
    async fn permit_for(&self, slots: &[Slot]) -> Result<FillPermit<'_>, Error> {
        let own = slots.iter().map(|slot| slot.id).collect();
        let permit = self.fill_queue.take(own).await.ok_or(Error::Crowded)?;
        if !self.route_state().changes_pins(slots) {
            return Ok(permit);
        }
        drop(permit);
        self.permit_for_all().await
    }

    /// Waits until no request for `slots` is in flight. A hung backend cannot block this: the
    /// remaining requests are aborted after half of the hold time, which leaves parked requests the
    /// other half.
    async fn drain(&self, slots: &[u16], version: u64) -> Result<(), Error> {
        let limit = self.settings().ha_hold.duration() / 2;
        let set = slots.iter().copied().collect();
        let is_drained = |port: &Port| port.drained.is_drained(version, &set);
        if self.wait(is_drained, limit).await {
            return Ok(());
        }
        tracing::warn!(
            slots = slots.len(),
            ?limit,
            "requests in flight did not finish in time: aborted, so that their slots can change"
        );
        let version = {
            let mut routes = self.route_state();
            routes.hold(slots, Hold::Cut);
            self.publish(&mut routes)
        };
        let is_cut = |port: &Port| port.drained.is_drained(version, &set);
        if self.wait(is_cut, APPLY_MAX).await {
            Ok(())
        } else {
            Err(Error::Workers(APPLY_MAX))
        }
    }
}
