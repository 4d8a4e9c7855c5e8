//! Copies the libraries of functions: a client may call them on any server that has its keys.

use codis_core::resp::Value;
use codis_runtime::peer::Login;

use crate::error::{Error, Refusal};
use crate::link::{Link, broken, field};
use crate::obstacle::Obstacle;

/// A library of functions.
#[derive(PartialEq, Eq)]
struct Library {
    name: Vec<u8>,
    code: Vec<u8>,
}

/// Loads the libraries of the source at a target. A library that the target already has under the
/// same name must have the same code.
pub async fn copy(source: (&str, &Login), (addr, login): (&str, &Login)) -> Result<(), Error> {
    let wanted = libraries(&mut Link::open(source.0, source.1).await?).await?;
    if wanted.is_empty() {
        return Ok(());
    }
    let mut target = Link::open(addr, login).await?;
    let known = libraries(&mut target).await?;
    for library in wanted.iter().filter(|it| !known.contains(it)) {
        let refuse = |reason: String| Obstacle::Library {
            target: addr.to_owned(),
            name: library.name.escape_ascii().to_string(),
            reason,
        };
        if known.iter().any(|it| it.name == library.name) {
            return Err(refuse("it has other code under that name".to_owned()).into());
        }
        let loaded = target
            .call(&[b"FUNCTION", &b"LOAD"[..], &library.code])
            .await;
        match (loaded.as_ref().err().and_then(Error::refusal), loaded) {
            (_, Ok(_)) => {}
            (Some(Refusal::UnknownCommand), _) => {
                return Err(refuse("functions need Redis 7".to_owned()).into());
            }
            // The copy of another source may have loaded it meanwhile.
            (Some(Refusal::Invalid), Err(error)) => {
                if !libraries(&mut target).await?.contains(library) {
                    return Err(refuse(error.to_string()).into());
                }
            }
            (_, Err(error)) => return Err(error),
        }
    }
    Ok(())
}

/// Returns all libraries; none before Redis 7.
async fn libraries(link: &mut Link) -> Result<Vec<Library>, Error> {
    let list = match link.call(&["FUNCTION", "LIST", "WITHCODE"]).await {
        Ok(list) => list,
        Err(error @ Error::Refused { .. }) => {
            let info = link.info("memory").await?;
            let is_empty = field(&info, "number_of_libraries").is_none_or(|it| it == "0");
            return if is_empty { Ok(Vec::new()) } else { Err(error) };
        }
        Err(error) => return Err(error),
    };
    let value = |library: &Value, name: &str| {
        let fields = library.as_array()?;
        let pair = fields.chunks(2).find(|it| it[0].as_str() == Some(name))?;
        pair.get(1)?.as_bytes().map(<[u8]>::to_vec)
    };
    let library = |it| {
        Some(Library {
            name: value(it, "library_name")?,
            code: value(it, "library_code")?,
        })
    };
    let libraries = list
        .as_array()
        .and_then(|it| it.iter().map(library).collect());
    libraries.ok_or_else(|| broken(link.addr(), &"unexpected reply to FUNCTION LIST"))
}
