//! Copies the libraries of functions: a client may call them on any server that has its keys.

use codis_core::copy::RECEIPT_LIBRARY;
use codis_core::resp::Value;
use codis_runtime::peer::Login;

use crate::error::{Error, Refusal};
use crate::link::{Link, broken, field};
use crate::obstacle::Obstacle;

/// A library of functions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Library {
    name: Vec<u8>,
    code: Vec<u8>,
}

/// A change of the libraries at a target.
#[derive(Debug, PartialEq, Eq)]
enum Step<'a> {
    Delete(&'a Library),
    Load(&'a Library),
    Replace(&'a Library),
}

/// Loads the libraries of one server that another one lacks.
///
/// # Errors
/// A server cannot be reached, or the target refuses a library or has other code under its name.
pub async fn copy_libraries(source: &str, target: &str, login: &Login) -> Result<(), Error> {
    let wanted = libraries(&mut Link::open(source, login).await?).await?;
    if wanted.is_empty() {
        return Ok(());
    }
    let mut target = Link::open(target, login).await?;
    update(&mut target, &wanted, &mut Vec::new()).await
}

/// Makes a target have the `wanted` libraries. Only those in `own` may be replaced or deleted for
/// that, and each library that is loaded is added to them.
pub(crate) async fn update(
    target: &mut Link,
    wanted: &[Library],
    own: &mut Vec<Library>,
) -> Result<(), Error> {
    if wanted.is_empty() && own.is_empty() {
        return Ok(());
    }
    let known = libraries(target).await?;
    own.retain(|library| known.contains(library));
    let conflict = |library| refuse(target, library, "it has other code under that name");
    for step in plan(wanted, &known, own).map_err(conflict)? {
        match step {
            Step::Delete(library) => delete(target, library).await?,
            Step::Load(library) | Step::Replace(library) => {
                load(target, library, step == Step::Replace(library)).await?;
                own.push(library.clone());
            }
        }
    }
    Ok(())
}

/// Returns the steps from the `known` libraries to the `wanted` ones, or a wanted library whose
/// name is taken by code that is not in `own`. Deletions come first: they free names of functions.
fn plan<'a>(
    wanted: &'a [Library],
    known: &'a [Library],
    own: &[Library],
) -> Result<Vec<Step<'a>>, &'a Library> {
    let is_obsolete = |it: &&Library| own.contains(it) && named(wanted, it).is_none();
    let mut steps: Vec<_> = known.iter().filter(is_obsolete).map(Step::Delete).collect();
    for library in wanted {
        match named(known, library) {
            None => steps.push(Step::Load(library)),
            Some(other) if other == library => {}
            Some(other) if own.contains(other) => steps.push(Step::Replace(library)),
            Some(_) => return Err(library),
        }
    }
    Ok(steps)
}

fn named<'a>(libraries: &'a [Library], like: &Library) -> Option<&'a Library> {
    libraries.iter().find(|it| it.name == like.name)
}

async fn delete(target: &mut Link, library: &Library) -> Result<(), Error> {
    let (server, name) = (target.addr(), library.name.escape_ascii());
    tracing::info!(server, %name, "deleting a library that the source does not have");
    match target
        .call(&[b"FUNCTION", &b"DELETE"[..], &library.name])
        .await
    {
        // The copy of another source may have deleted it meanwhile.
        Err(error) if error.refusal() == Some(Refusal::Invalid) => Ok(()),
        outcome => outcome.map(drop),
    }
}

async fn load(target: &mut Link, library: &Library, replaces: bool) -> Result<(), Error> {
    let mut command = vec![&b"FUNCTION"[..], b"LOAD"];
    command.extend(replaces.then_some(&b"REPLACE"[..]));
    command.push(&library.code);
    let Err(error) = target.call(&command).await else {
        return Ok(());
    };
    match error.refusal() {
        Some(Refusal::UnknownCommand) => Err(refuse(target, library, "functions need Redis 7")),
        // The copy of another source may have loaded it meanwhile.
        Some(Refusal::Invalid) if libraries(target).await?.contains(library) => Ok(()),
        Some(Refusal::Invalid) => Err(refuse(target, library, &error.to_string())),
        _ => Err(error),
    }
}

fn refuse(target: &Link, library: &Library, reason: &str) -> Error {
    Error::Stopped(Obstacle::Library {
        target: target.addr().to_owned(),
        name: library.name.escape_ascii().to_string(),
        reason: reason.to_owned(),
    })
}

/// Returns the libraries of clients; none before Redis 7.
pub(crate) async fn libraries(link: &mut Link) -> Result<Vec<Library>, Error> {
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
    let is_of_clients = |it: &&Value| {
        value(it, "library_name").is_none_or(|name| name != RECEIPT_LIBRARY.as_bytes())
    };
    let libraries = list
        .as_array()
        .and_then(|it| it.iter().filter(is_of_clients).map(library).collect());
    libraries.ok_or_else(|| broken(link.addr(), &"unexpected reply to FUNCTION LIST"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a library: a letter for its name, and a digit for its code.
    fn parse(text: &str) -> Vec<Library> {
        let library = |word: &str| Library {
            name: word[..1].into(),
            code: word.into(),
        };
        text.split_whitespace().map(library).collect()
    }

    #[test]
    fn only_own_libraries_are_replaced_or_deleted() {
        let (wanted, known) = (parse("a2 b1 c1"), parse("a1 b1 d1 e1"));
        let steps = vec![
            Step::Delete(&known[2]),
            Step::Replace(&wanted[0]),
            Step::Load(&wanted[2]),
        ];
        assert_eq!(plan(&wanted, &known, &parse("a1 d1 e0")), Ok(steps));
        assert_eq!(plan(&wanted, &known, &parse("a0 d1")), Err(&wanted[0]));
    }
}
