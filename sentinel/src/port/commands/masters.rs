//! Queries about masters, replicas and sentinels.

use codis_core::fsync::RESTORES_FIELD;
use codis_core::orders::{DENYING_FIELD, TESTED_FIELD, UNFENCED_FIELD};
use codis_core::resp::Value;
use codis_core::sites::{AGES_FIELD, REMOVED_OPTION, SITES_OPTION, format_ages};
use codis_sentinel_proto::machine::OrderError;

use super::super::render::{self, bulk};
use super::{Context, Outcome};
use codis_core::glob;

pub(super) fn masters(context: &Context<'_>) -> Outcome {
    let names = context.machine.master_names();
    Value::array(names.iter().filter_map(|name| entry(context, name))).into()
}

pub(super) fn master(context: &Context<'_>, name: &str) -> Outcome {
    entry(context, name).map_or_else(no_such_master, Outcome::from)
}

fn entry(context: &Context<'_>, name: &str) -> Option<Value> {
    let mut fields = render::master_fields(&context.machine.master(context.now, name)?);
    if let Some(unfenced) = context.machine.unfenced(name) {
        let addrs = Vec::from_iter(unfenced.iter().map(ToString::to_string));
        fields.text(UNFENCED_FIELD, addrs.join(","));
        fields.text(RESTORES_FIELD, context.machine.restorable(name).join(","));
    }
    let is_tested = context.machine.has_tested_fence(name);
    fields.text(TESTED_FIELD, if is_tested { "yes" } else { "no" });
    let denying = context.machine.denying_fence(name);
    if !denying.is_empty() {
        let addrs = Vec::from_iter(denying.iter().map(ToString::to_string));
        fields.text(DENYING_FIELD, addrs.join(","));
    }
    let (settings, _) = context.machine.settings_of(name)?;
    fields.text(SITES_OPTION, settings.product_sites.to_string());
    fields.text(REMOVED_OPTION, settings.removed_sentinels.to_string());
    if let Some(ages) = context.machine.replica_ages(context.now, name) {
        fields.text(AGES_FIELD, format_ages(&ages));
    }
    let verdict = context.machine.restart_verdict(name)?;
    fields.text(codis_core::copies::FIELD, verdict.to_string());
    // In `notification-script`, a dashboard would take it for a setting to remove.
    if let Some(path) = context.machine.default_script() {
        fields.text(crate::conf::DEFAULT_SCRIPT, path);
    }
    Some(fields.into())
}

/// Lists the replicas, except those with `replica-announced no`.
pub(super) fn replicas(context: &Context<'_>, name: &str) -> Outcome {
    match context.machine.replicas(context.now, name) {
        Some(views) => {
            let shown = views.iter().filter(|view| view.announced);
            Value::array(shown.map(render::replica)).into()
        }
        None => no_such_master(),
    }
}

pub(super) fn sentinels(context: &Context<'_>, name: &str) -> Outcome {
    match context.machine.sentinels(context.now, name) {
        Some(views) => Value::array(views.iter().map(render::sentinel)).into(),
        None => no_such_master(),
    }
}

pub(super) fn address(context: &Context<'_>, name: &str) -> Outcome {
    match context.machine.current(name) {
        Some((_, addr)) => {
            let port = addr.port().to_string();
            Value::array([bulk(addr.host()), bulk(port)]).into()
        }
        None => Value::Array(None).into(),
    }
}

pub(super) fn topology(context: &Context<'_>, words: &[String]) -> Outcome {
    let pattern = match words {
        [] => "*",
        [pattern] => pattern,
        _ => {
            return Outcome::error("ERR wrong number of arguments for 'sentinel|topology' command");
        }
    };
    let mut names = context.machine.master_names();
    names.retain(|name| glob::matches(pattern.as_bytes(), name.as_bytes()));
    let records = names
        .iter()
        .filter_map(|name| context.machine.topology(context.now, name));
    // Serialization cannot fail: a record is plain data with string keys.
    let texts = records.filter_map(|record| serde_json::to_string(&record).ok());
    Value::array(texts.map(bulk)).into()
}

pub(super) fn no_such_master() -> Outcome {
    Outcome::error(OrderError::NoSuchMaster.to_string())
}
