//! Routes that assign slots to groups and take them offline.

use axum::Router;
use axum::routing::put;
use codis_core::model::SlotMapping;
use codis_runtime::http::JsonBody;
use codis_topom::Cluster;
use codis_topom::Edit;
use codis_topom::edit::{self};

use super::call::Call;
use super::mappings::Mappings;
use super::{App, Reply};
use crate::operations::{assignments, groups};
use crate::peers::slot_copies;

/// Returns the routes of slots.
pub(crate) fn routes() -> Router<App> {
    Router::new()
        .route("/slots/assign/{xauth}", put(assign))
        .route("/slots/assign/{xauth}/offline", put(offline))
}

async fn assign(call: Call, JsonBody(Mappings(slots)): JsonBody<Mappings>) -> Reply {
    let context = call.context.clone();
    change(call, slots, move |cluster, slots| {
        edit::assign_doubted_slots(cluster, slots, &context.copying.doubted())
    })
    .await
}

async fn offline(call: Call, JsonBody(Mappings(slots)): JsonBody<Mappings>) -> Reply {
    change(call, slots, edit::offline_slots).await
}

/// Stores the change atomically, then waits for the reachable proxies. An unreachable proxy is
/// reported, and is updated as soon as it answers.
async fn change(
    call: Call,
    slots: Vec<SlotMapping>,
    decide: impl Fn(&Cluster, &[SlotMapping]) -> Edit + Send + 'static,
) -> Reply {
    let context = &call.context;
    let ids: Vec<u16> = slots.iter().map(|slot| slot.id).collect();
    let before = context.state.cluster();
    if call.guards_keys {
        let hidden = assignments::hidden_keys(context, &before, &slots).await;
        if !hidden.is_empty() {
            return Err(Call::refusal(&hidden));
        }
    }
    let warnings = call.judge(|product| {
        for new in &slots {
            product.assign_slot(
                before.slot(new.id).map_or(0, |it| it.group_id),
                new.group_id,
            );
        }
        // The search above is exact.
        for group in product.groups.values_mut() {
            group.may_have_keys &= !call.guards_keys;
        }
    })?;
    let stored = context
        .state
        .edit(call.audit(), move |cluster| decide(cluster, &slots));
    let revision = stored.await?.revision;
    slot_copies::spread_libraries(context, &before);
    let settled = groups::settled(context, &ids, revision, call.patience).await;
    super::done_with(settled, warnings)
}
