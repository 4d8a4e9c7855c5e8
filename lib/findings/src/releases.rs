//! Programs that are older than the last release.

use super::{Code, Symptom};
use codis_core::api::Severity::Warning;

pub(super) fn too_old(addr: &str) -> Symptom {
    Symptom::new(Warning, Code::TooOld, "")
        .summary(format!("{addr} runs a version before 0.6.0."))
        .effect("The other programs do not support it, so a failover may wait or lose writes.")
        .advice("Upgrade it.")
}
