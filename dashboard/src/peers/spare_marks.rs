//! Marks a spare as this product's in the server's own note, which other coordinators lack.

use codis_core::server_settings::{NOTE_SETTING, OWNER_PREFIX, Values, read_pairs, write_pairs};
use codis_runtime::peer::{Error, Peer};
use redis::cmd;

use crate::peers::identities::setting;
use crate::peers::orders;
use crate::term::context::Context;

fn own(context: &Context) -> Values {
    let id = context.state.cluster().stamp().id;
    Values::from_iter(id.map(|it| (context.settings.product_name.clone(), it.to_string())))
}

/// Returns the name of another product that has the server.
pub(crate) async fn foreign(context: &Context, peer: &mut Peer) -> Result<Option<String>, Error> {
    let note = setting(peer, NOTE_SETTING).await?.unwrap_or_default();
    let owner = Some(read_pairs(&note, OWNER_PREFIX)).filter(|it| *it != own(context));
    Ok(owner.and_then(|it| it.into_keys().next()))
}

/// Marks a server that has no owner.
pub(crate) async fn claim(context: &Context, peer: &mut Peer) -> Result<(), Error> {
    replace(context, peer, &own(context), Values::is_empty).await
}

/// Removes this product's mark. `is_forced` also removes that of another one.
pub(crate) async fn release(context: &Context, addr: &str, is_forced: bool) -> Result<(), Error> {
    let login = context.settings.server_login();
    let (mut peer, _) =
        codis_runtime::peer::first_login(addr, &login, crate::peers::servers::ANSWER_MAX).await?;
    replace(context, &mut peer, &Values::new(), |it| {
        is_forced || *it == own(context)
    })
    .await
}

async fn replace(
    context: &Context,
    peer: &mut Peer,
    owner: &Values,
    may_replace: impl Fn(&Values) -> bool,
) -> Result<(), Error> {
    let is_due = |note: &String| {
        let present = read_pairs(note, OWNER_PREFIX);
        present != *owner && may_replace(&present)
    };
    let Some(note) = setting(peer, NOTE_SETTING).await?.filter(is_due) else {
        return Ok(());
    };
    orders::may_order(context)?;
    let note = write_pairs(&note, OWNER_PREFIX, owner);
    peer.call::<()>(cmd("CONFIG").arg(&["SET", NOTE_SETTING, &note]))
        .await?;
    match peer.call(cmd("CONFIG").arg("REWRITE")).await {
        // A server without a file is marked again after its restart.
        Err(error) if error.is_refusal() => Ok(()),
        saved => saved,
    }
}
