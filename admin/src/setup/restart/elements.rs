//! Refuses a version of Redis that would crash on the data of the running one.

use anyhow::bail;
use codis_core::pins::Pins;
use codis_core::server_version::ServerVersion;
use codis_core::slot::SlotId;
use codis_runtime::peer::Login;
use codis_transfer::{Accepted, Caveat, Search, Slots, find_caveats};

use crate::import::sources::info;

/// Fails if the server at `addr` has an element that the `installed` version misreads. Returns why
/// that is unknown, if it is.
pub(super) async fn check(
    addr: &str,
    login: &Login,
    installed: ServerVersion,
) -> anyhow::Result<Result<(), String>> {
    let unknown = |error: String| {
        Ok(Err(format!(
            "its data cannot be checked for {installed}: {error}"
        )))
    };
    let fields = match info(addr, login).await {
        Ok(fields) => fields,
        // A server that hangs may need its restart, and most versions misread nothing.
        Err(_) if !installed.is_narrow() => return Ok(Ok(())),
        Err(error) => return unknown(format!("{error:#}")),
    };
    let running = ServerVersion::read(|name| fields.get(name).map(String::as_str));
    let Some(running) = running.filter(|it| !installed.reads_elements_of(*it)) else {
        return Ok(Ok(()));
    };
    let search = Search {
        source: (addr, login),
        slots: &Slots::new(&Pins::default(), SlotId::all()),
        targets: &[installed],
        accepted: &Accepted::default(),
    };
    let found = match find_caveats(search).await {
        Ok(found) => found,
        Err(error) => return unknown(error.to_string()),
    };
    if let Some((_, caveat)) = found.iter().find(|it| matches!(it.1, Caveat::Element(..))) {
        bail!(
            "{addr} cannot change from {running} to {installed}, because {caveat}. Install a \
             version with the fix, or delete that element. `codis-admin restart --force` on this \
             host accepts the crash"
        );
    }
    Ok(Ok(()))
}
