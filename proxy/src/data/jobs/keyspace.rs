//! Commands for a whole database or server, which run on all masters.

pub(crate) mod config;
mod cursor;
pub(crate) mod info;
mod key_list;
pub(crate) mod keys;
pub(crate) mod members;
mod owners;
pub(crate) mod scan;
pub(crate) mod survey;
pub(crate) mod visible;
pub(crate) mod wait;
pub(crate) mod writes;

use codis_core::resp::Value;

use super::Answer;
use crate::data::reply::{self, Failure, Outcome};

/// Turns the error reply of a server into a failure, which passes it on to the client.
fn accepted(answer: Answer) -> Answer {
    match answer {
        Ok(reply) if reply.starts_with(b"-") => Err(Failure(reply, Outcome::Answered)),
        other => other,
    }
}

/// Parses a reply that is not an error.
fn parse(answer: Answer) -> Result<Value, Failure> {
    let value = Value::of_reply(&accepted(answer)?);
    value.ok().flatten().ok_or_else(bad_reply)
}

fn parse_count(answer: Answer) -> Result<u64, Failure> {
    let number = parse(answer)?.as_int();
    number
        .and_then(|it| it.try_into().ok())
        .ok_or_else(bad_reply)
}

fn parse_number<T: std::str::FromStr>(text: &[u8]) -> Option<T> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

fn bad_reply() -> Failure {
    Failure::failed(reply::backend_failure("unexpected type of reply"))
}
