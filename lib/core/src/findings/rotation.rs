//! Passwords whose change is not complete.

use super::{Code, Symptom};
use crate::api::Severity::Info;
use crate::description::Rotation;

/// It is no warning, because a rotation may take days, and must not hide a fault meanwhile.
pub(super) fn check(rotation: &Rotation) -> Option<Symptom> {
    let symptom = Symptom::new(Info, Code::RotationUnfinished, "")
        .effect("Whoever has an old password may still log in.");
    let deploy = "Run `codis-admin deploy` with the cluster's folder, while all hosts run.";
    Some(if !rotation.changing.is_empty() {
        let names = rotation.changing.join(", ");
        symptom
            .summary(format!("These passwords are being changed: {names}."))
            .advice(deploy)
    } else if !rotation.missed_by.is_empty() {
        let hosts = rotation.missed_by.join(", ");
        symptom
            .summary(format!(
                "Host {hosts} has missed a change of the passwords."
            ))
            .advice(deploy)
    } else if !rotation.unfinished.is_empty() {
        let names = rotation.unfinished.join(", ");
        symptom
            .summary(format!("These old passwords are still valid: {names}."))
            .advice(
                "Once applications and Prometheus have the new ones, run `codis-admin init \
                 --finish` and `codis-admin deploy` with the cluster's folder.",
            )
    } else {
        return None;
    })
}
