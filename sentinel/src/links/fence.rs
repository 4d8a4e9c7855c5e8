//! Encodes the requests of the order fence, and decodes their replies.

use std::collections::BTreeMap;

use codis_core::api::MasterFields;
use codis_core::buffers::LIMIT_SETTING;
use codis_core::copies::Verdict;
use codis_core::epoch::Epoch;
use codis_core::fsync;
use codis_core::orders::{MARK, Refusal, marked_ids};
use codis_core::resp::{Value, encode_command};
use codis_core::server_settings::NOTE_SETTING;
use codis_sentinel_proto::fence::{Request, Response};
use codis_sentinel_proto::ids::CommandId;
use codis_sentinel_proto::machine::OrderError;

use super::command::renamed;
use super::wire::{Decoder, Queued};

/// The id of no client.
const UNUSED_ID: &str = "9223372036854775807";

/// Encodes a request for the connection whose usual client name is `name`.
pub(super) fn encode(
    id: CommandId,
    request: Request,
    name: &str,
    renames: &BTreeMap<String, String>,
) -> Queued {
    let (mut bytes, mut replies) = (Vec::new(), 0);
    let mut add = |command: &str, arguments: &[&str]| {
        let mut words = vec![renamed(renames, command)];
        words.extend(arguments.iter().map(|word| word.as_bytes().to_vec()));
        encode_command(&mut bytes, &words);
        replies += 1;
    };
    match &request {
        Request::Mark => add("CLIENT", &["SETNAME", &format!("{name}{MARK}")]),
        Request::Unmark => add("CLIENT", &["SETNAME", name]),
        Request::List => add("CLIENT", &["LIST"]),
        Request::Kill(client) => add("CLIENT", &["KILL", "ID", &client.to_string()]),
        Request::ProbeServer => {
            add("CLIENT", &["SETNAME", name]);
            add("CLIENT", &["LIST", "ID", UNUSED_ID]);
            add("CLIENT", &["KILL", "ID", UNUSED_ID]);
        }
        Request::ProbePeer => add("SENTINEL", &["PROMISE", ""]),
        Request::Promise(master) => add("SENTINEL", &["PROMISE", master]),
        Request::Resign(master, epoch) => add("SENTINEL", &["RESIGN", master, &epoch.to_string()]),
        Request::Verdict(master) => add("SENTINEL", &["MASTER", master]),
        Request::ReadFsync => {
            add("CONFIG", &["GET", fsync::SETTING]);
            add("CONFIG", &["GET", NOTE_SETTING]);
        }
        Request::RestoreFsync { saves } => {
            add("CONFIG", &["SET", fsync::SETTING, fsync::ALWAYS]);
            if *saves {
                add("CONFIG", &["REWRITE"]);
            }
        }
        Request::ProbeFsync => {
            add("CONFIG", &["GET", fsync::SETTING]);
            // It sets the limits of no class of clients.
            add("CONFIG", &["SET", LIMIT_SETTING, ""]);
        }
    }
    let decoder = Decoder::Fence { request, replies };
    Queued { id, bytes, decoder }
}

/// Decodes the replies to a request. One of an unexpected form is a failure, never a success.
pub(super) fn decode(request: &Request, values: &[Value]) -> Response {
    let required = match request {
        Request::RestoreFsync { .. } => 1,
        _ => values.len(),
    };
    if let Some(error) = values.iter().take(required).find_map(Value::as_error) {
        return if let Some(refusal) = Refusal::of(&error) {
            match refusal {
                Refusal::Denied => Response::Denied,
                Refusal::Missing => Response::Unsupported,
            }
        } else if *request == Request::ProbePeer && error == OrderError::NoSuchMaster.to_string() {
            Response::Done
        } else {
            Response::Failed
        };
    }
    let decoded = values.first().and_then(|value| match request {
        Request::List => {
            marked_ids(&String::from_utf8_lossy(value.as_bytes()?)).map(Response::Marked)
        }
        Request::Promise(_) => Some(Response::Promised(Epoch(value.as_int()?.try_into().ok()?))),
        Request::Verdict(_) => {
            Some(Verdict::of(&fields_in(value)?).map_or(Response::Unsupported, Response::Judged))
        }
        Request::ReadFsync => {
            let (own, note) = (fields_in(value)?, fields_in(values.get(1)?)?);
            let note = note.get(NOTE_SETTING).map_or("", String::as_str);
            Some(match fsync::is_relaxed(own.get(fsync::SETTING)?, note) {
                true => Response::Relaxed,
                false => Response::Done,
            })
        }
        _ => Some(Response::Done),
    });
    decoded.unwrap_or(Response::Failed)
}

/// Reads the names and values in a reply to `SENTINEL MASTER` or `CONFIG GET`.
fn fields_in(reply: &Value) -> Option<MasterFields> {
    let text = |word: &Value| Some(String::from_utf8_lossy(word.as_bytes()?).into_owned());
    let pairs = reply.as_array()?.chunks_exact(2);
    Some(MasterFields::from_iter(
        pairs.filter_map(|pair| text(&pair[0]).zip(text(&pair[1]))),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::links::wire::next_value;

    #[test]
    fn a_missing_command_a_denial_and_a_failure_are_told_apart() {
        let promise = || Request::Promise("demo".into());
        let no_master = "-ERR No such master with that name";
        for (request, reply, expected) in [
            (promise(), ":7", Response::Promised(Epoch(7))),
            (promise(), ":-1", Response::Failed),
            (promise(), "+OK", Response::Failed),
            (promise(), no_master, Response::Failed),
            (promise(), "-ERR unknown subcommand", Response::Unsupported),
            (Request::ProbePeer, no_master, Response::Done),
            (Request::List, ":0", Response::Failed),
            (Request::List, "-NOPERM no right", Response::Denied),
            (Request::Kill(1), "-BUSY a script", Response::Failed),
        ] {
            let value = next_value(&mut format!("{reply}\r\n").as_str().into());
            assert_eq!(decode(&request, &[value.unwrap().unwrap()]), expected);
        }
    }
}
