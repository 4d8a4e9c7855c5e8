//! Error replies that deny a right to the proxy's own user at a server.

use codis_core::resp::{Limits, Value};
use codis_runtime::peer::explain_denial;

use crate::settings::Settings;

/// The command name is parsed for the log only from requests up to this size.
const PARSED_BYTES_MAX: usize = 4096;

/// Returns true if a reply denies a command, a key or a channel.
pub(crate) fn is_denial(reply: &[u8]) -> bool {
    reply.starts_with(b"-NOPERM")
}

/// Returns an error reply as text, without its `-`. A denial is explained, and logged.
#[cold]
pub(crate) fn explain(settings: &Settings, address: &str, command: &str, reply: &[u8]) -> String {
    let reply = String::from_utf8_lossy(reply.strip_prefix(b"-").unwrap_or(reply));
    explain_denial(address, &settings.product_auth_user, command, reply.trim())
}

/// Logs a reply if it is a denial.
#[inline]
pub(crate) fn note(settings: &Settings, address: &str, command: &str, reply: &[u8]) {
    if is_denial(reply) {
        explain(settings, address, command, reply);
    }
}

/// Like [`note`], for an encoded request.
pub(crate) fn note_request(settings: &Settings, address: &str, request: &[u8], reply: &[u8]) {
    if is_denial(reply) {
        explain(settings, address, &name_of(request), reply);
    }
}

/// Returns the name of a single command, or nothing for a transaction or a large request.
fn name_of(request: &[u8]) -> String {
    let start = &request[..request.len().min(PARSED_BYTES_MAX)];
    let parsed = Value::parse(start, &Limits::default()).ok().flatten();
    let whole = parsed.filter(|(_, len)| *len == request.len());
    let name = whole.and_then(|(words, _)| Some(words.as_array()?.first()?.as_str()?.to_owned()));
    name.unwrap_or_default().to_ascii_uppercase()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::request::raw::encode;

    #[test]
    fn only_the_name_of_a_request_is_logged() {
        assert_eq!(name_of(&encode(&["set", "key", "secret"])), "SET");
        let transaction = [encode(&["MULTI"]), encode(&["EXEC"])].concat();
        assert_eq!(name_of(&transaction), "");
        assert_eq!(name_of(&encode(&["SET", "k", &"v".repeat(5000)])), "");
    }
}
