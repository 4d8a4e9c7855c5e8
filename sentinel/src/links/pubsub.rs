//! The task of a pub/sub connection, which receives the hellos published on a server.

use std::borrow::Cow;
use std::io;
use std::os::fd::AsRawFd;

use bytes::BytesMut;
use codis_core::addr::Addr;
use codis_core::resp::{Value, encode_command};
use codis_sentinel_proto::hello::{CHANNEL, Hello};
use tokio::io::AsyncReadExt;

use super::command::renamed;
use super::connect::{self, Opened, Target};
use super::wire::next_value;
use super::{HOST_PROBE, News, Reporter};
use crate::conf::hosts;

pub(super) async fn run(target: Target, reporter: Reporter) {
    let reason = match connect::open(&target).await {
        Ok(opened) => target.failed(&listen(opened, &target, &reporter).await),
        Err(reason) => reason,
    };
    reporter.send(News::Gone(reason)).await;
}

/// Receives hellos until the connection ends. Returns the error that ended it.
async fn listen(opened: Opened, target: &Target, reporter: &Reporter) -> io::Error {
    let Opened {
        mut stream,
        local_ip,
    } = opened;
    let mut greeting = target.greeting();
    let subscribe = renamed(&target.renames, "SUBSCRIBE");
    greeting.push(vec![subscribe, CHANNEL.as_bytes().to_vec()]);
    let mut out = Vec::new();
    for words in &greeting {
        encode_command(&mut out, words);
    }
    if let Err(error) = stream.send(&out).await {
        return error;
    }
    let (mut unread, mut unanswered) = (BytesMut::new(), greeting.len());
    loop {
        let read = tokio::select! {
            read = stream.read_buf(&mut unread) => read,
            () = reporter.probes.notified() => {
                reporter.send_acks(stream.tcp().as_raw_fd()).await;
                match stream.send(HOST_PROBE).await {
                    Ok(()) => continue,
                    Err(error) => Err(error),
                }
            }
        };
        match read {
            Ok(0) => return io::ErrorKind::UnexpectedEof.into(),
            Ok(_) => {}
            Err(error) => return error,
        }
        if unanswered == 0 {
            reporter.send(News::Activity).await;
        }
        loop {
            match next_value(&mut unread) {
                Ok(Some(_)) if unanswered > 1 => unanswered -= 1,
                Ok(Some(value)) if unanswered == 1 => {
                    let error = value.as_error();
                    // The server rejected our credentials.
                    if let Some(error) = error.as_ref().filter(|text| text.starts_with("NOAUTH")) {
                        return io::Error::other(error.clone().into_owned());
                    }
                    unanswered = 0;
                    let (local_ip, error) = (local_ip.clone(), error.map(Cow::into_owned));
                    reporter.send(News::Listens { local_ip, error }).await;
                }
                Ok(Some(value)) => {
                    if let Some(news) = message(&value, target) {
                        reporter.send(news).await;
                    }
                }
                Ok(None) => break,
                Err(error) => return error,
            }
        }
    }
}

/// Extracts a checkpoint, or the hello of another sentinel.
fn message(value: &Value, target: &Target) -> Option<News> {
    let [kind, _, payload] = value.as_array()? else {
        return None;
    };
    if kind.as_bytes() != Some(b"message") {
        return None;
    }
    let payload = payload.as_str()?;
    match payload.parse() {
        Ok(announced) => Some(News::Checkpoint(announced)),
        Err(_) => foreign_hello(payload, &target.myid, target.names).map(News::Hello),
    }
}

/// Parses a hello. Returns `None` if it contains our id anywhere, or has an unusable address. The
/// master may have a name even without `names`, because a roster may allow it.
pub(crate) fn foreign_hello(payload: &str, myid: &str, names: bool) -> Option<Hello> {
    if payload.contains(myid) {
        return None;
    }
    let hello = Hello::parse(payload)?;
    let usable = |addr: &Addr, names| addr.port() != 0 && hosts::is_usable(addr.host(), names);
    (usable(&hello.from, names) && usable(&hello.master, true)).then_some(hello)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn our_own_hellos_and_those_without_an_address_are_dropped() {
        let hello = |payload: &str| foreign_hello(payload, "me", false).is_some();
        assert!(hello("127.0.0.1,26379,peer,7,m,127.0.0.2,6379,5"));
        assert!(!hello("127.0.0.1,26379,me,7,m,127.0.0.2,6379,5"));
        assert!(!hello(",26379,peer,7,m,127.0.0.2,6379,5"));
        assert!(!hello("127.0.0.1,26379,peer,7,m,127.0.0.2,0,5"));
        assert!(!hello("127.0.0.1,26379,peer,7,m,not an address,6379,5"));
    }
}
