//! Finds the command of a request, or the error to reply with.

use bytes::Bytes;

use super::{Spec, get};

/// The most bytes of an invalid request that an error echoes.
const ECHO_BYTES_MAX: usize = 128;

/// Returns the row of a request whose name and arity are valid.
///
/// # Errors
///
/// Returns the text of the error reply, as Redis words it.
pub(crate) fn find(args: &[Bytes]) -> Result<&'static Spec, String> {
    let spec = resolve(args)?;
    if spec.fits(args.len()) {
        return Ok(spec);
    }
    let name = &spec.name;
    Err(format!(
        "ERR wrong number of arguments for '{name}' command"
    ))
}

/// Like [`find`], without the arity check.
pub(crate) fn resolve(args: &[Bytes]) -> Result<&'static Spec, String> {
    let name = args.first().map(|name| String::from_utf8_lossy(name));
    let name = name.unwrap_or_default();
    // The `command|subcommand` form is valid in rules and documentation, but not in requests.
    let known = get(&name).filter(|spec| !spec.is_subcommand());
    let container = known.ok_or_else(|| unknown(args))?;
    let Some(word) = args.get(1) else {
        return Ok(container);
    };
    if !container.is_container() {
        return Ok(container);
    }
    let full = format!("{}|{}", container.name, String::from_utf8_lossy(word));
    get(&full).ok_or_else(|| {
        let (word, help) = (echo(word, ECHO_BYTES_MAX), container.name.to_uppercase());
        format!("ERR unknown subcommand '{word}'. Try {help} HELP.")
    })
}

/// Returns the error for an unknown command.
pub(crate) fn unknown(args: &[Bytes]) -> String {
    let name = args
        .first()
        .map(|name| echo(name, ECHO_BYTES_MAX))
        .unwrap_or_default();
    let mut echoed = String::new();
    for arg in args.iter().skip(1) {
        if echoed.len() >= ECHO_BYTES_MAX {
            break;
        }
        let arg = echo(arg, ECHO_BYTES_MAX - echoed.len());
        echoed.push_str(&format!("'{arg}' "));
    }
    format!("ERR unknown command '{name}', with args beginning with: {echoed}")
}

/// Truncates a word of a request for use in an error.
fn echo(bytes: &[u8], bytes_max: usize) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(bytes_max)]).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(line: &str) -> Result<&'static str, String> {
        let args: Vec<Bytes> = line.split(' ').map(|w| Bytes::from(w.to_owned())).collect();
        find(&args).map(|spec| spec.name.as_str())
    }

    #[test]
    fn requests_lead_to_their_row() {
        assert_eq!(found("PING"), Ok("ping"));
        assert_eq!(found("ping hello"), Ok("ping"));
        assert_eq!(found("COMMAND"), Ok("command"));
        assert_eq!(found("Command Count"), Ok("command|count"));
        assert_eq!(found("sentinel PRIMARIES"), Ok("sentinel|masters"));
        assert_eq!(found("sentinel topology"), Ok("sentinel|topology"));
    }

    #[test]
    fn errors_are_those_of_redis() {
        for (line, error) in [
            (
                "foo a b",
                "ERR unknown command 'foo', with args beginning with: 'a' 'b' ",
            ),
            (
                "sentinel|masters",
                "ERR unknown command 'sentinel|masters', with args beginning with: ",
            ),
            ("role x", "ERR wrong number of arguments for 'role' command"),
            (
                "sentinel",
                "ERR wrong number of arguments for 'sentinel' command",
            ),
            (
                "sentinel FOO",
                "ERR unknown subcommand 'FOO'. Try SENTINEL HELP.",
            ),
            (
                "sentinel MASTER",
                "ERR wrong number of arguments for 'sentinel|master' command",
            ),
        ] {
            assert_eq!(found(line).unwrap_err(), error);
        }
        let long = "x".repeat(300);
        let error = found(&format!("{long} {long} {long}")).unwrap_err();
        assert!(error.len() < 400, "{error}");
    }
}
