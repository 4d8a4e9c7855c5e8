use std::io::{Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use rustls::pki_types::PrivateKeyDer;
use rustls::{ClientConfig, ClientConnection, RootCertStore, ServerConfig, ServerConnection};

use super::{Connection, Socket};
use crate::data::net::outgoing::Outgoing;
use crate::data::net::stream::Stream;

fn transfer(from: &mut Connection, to: &mut Connection) {
    let wire = ciphertext(from);
    let mut rest = &wire[..];
    while !rest.is_empty() {
        to.read_tls(&mut rest).unwrap();
        to.process_new_packets().unwrap();
    }
}

fn ciphertext(from: &mut Connection) -> Vec<u8> {
    let mut wire = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut wire).unwrap();
    }
    wire
}

/// Returns a client and a server after their handshake.
fn sessions() -> (Connection, Connection) {
    let made = rcgen::generate_simple_self_signed(["t".to_owned()]).unwrap();
    let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(made.cert.der().clone()).unwrap();
    let client = ClientConfig::builder().with_root_certificates(roots);
    let client = Arc::new(client.with_no_client_auth());
    let server = ServerConfig::builder().with_no_client_auth();
    let server = server.with_single_cert(vec![made.cert.der().clone()], key);
    let client = ClientConnection::new(client, "t".try_into().unwrap()).unwrap();
    let server = ServerConnection::new(Arc::new(server.unwrap())).unwrap();
    let (mut client, mut server) = (client.into(), server.into());
    for _ in 0..2 {
        transfer(&mut client, &mut server);
        transfer(&mut server, &mut client);
    }
    client.set_buffer_limit(None);
    (client, server)
}

/// Returns a stream of `session`, and the other end of its socket.
fn stream(session: Connection) -> (Stream, UnixStream) {
    let (near, far) = UnixStream::pair().unwrap();
    near.set_nonblocking(true).unwrap();
    (Stream::new(OwnedFd::from(near), Some(session)), far)
}

/// Reads as a session does after one event. Returns true at the end of the stream.
fn drain(stream: &Stream, room: usize, all: &mut Vec<u8>) -> std::io::Result<bool> {
    loop {
        let mut buf = BytesMut::with_capacity(room);
        let read = stream.read(&mut buf)?;
        all.extend_from_slice(&buf);
        match read {
            Some(0) => return Ok(true),
            Some(len) if stream.may_have_more(len, room) => {}
            Some(_) | None => return Ok(false),
        }
    }
}

fn pieces(sizes: &[usize]) -> impl Iterator<Item = Vec<u8>> {
    sizes.iter().zip(0..).map(|(size, n)| vec![n; *size])
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// One event for each arrival is enough, wherever the arrivals cut the records.
    #[test]
    fn nothing_stays_unread(
        sizes in prop::collection::vec(1usize..40_000, 1..6),
        step in 100usize..50_000,
        room in 1024usize..40_000,
    ) {
        let (mut client, server) = sessions();
        let (stream, mut far) = stream(server);
        pieces(&sizes).for_each(|piece| client.writer().write_all(&piece).unwrap());
        client.send_close_notify();
        let (mut got, mut has_ended) = (Vec::new(), false);
        for part in ciphertext(&mut client).chunks(step) {
            prop_assert!(!has_ended);
            far.write_all(part).unwrap();
            has_ended = drain(&stream, room, &mut got).unwrap();
        }
        prop_assert!(has_ended);
        prop_assert!(got == pieces(&sizes).collect::<Vec<_>>().concat());
    }

    #[test]
    fn bytes_leave_once_through_a_full_socket(
        sizes in prop::collection::vec(1usize..200_000, 1..8),
    ) {
        let (mut client, server) = sessions();
        let (stream, far) = stream(server);
        let mut out = Outgoing::default();
        pieces(&sizes).for_each(|piece| out.push(&Bytes::from(piece)));
        let mut got = Vec::new();
        while got.len() < sizes.iter().sum() {
            while !out.is_empty() && out.write(&stream).unwrap().is_some() {}
            prop_assert_eq!(stream.flush().unwrap(), stream.is_flushed());
            client.read_tls(&mut Socket(far.as_fd())).unwrap();
            client.process_new_packets().unwrap();
            let _would_block = client.reader().read_to_end(&mut got);
        }
        prop_assert!(out.is_empty() && stream.is_flushed());
        prop_assert!(got == pieces(&sizes).collect::<Vec<_>>().concat());
    }
}

#[test]
fn a_request_that_came_with_the_handshake_is_read() {
    let (mut client, mut server) = sessions();
    client.writer().write_all(b"PING").unwrap();
    transfer(&mut client, &mut server);
    let (stream, far) = stream(server);
    drop(far);
    let mut got = Vec::new();
    assert!(drain(&stream, 1024, &mut got).unwrap(), "a normal end");
    assert_eq!(got, b"PING");
}

#[test]
fn the_data_before_a_damaged_record_is_read_before_the_error() {
    let (mut client, server) = sessions();
    let (stream, mut far) = stream(server);
    client.writer().write_all(b"one").unwrap();
    client.writer().write_all(b"two").unwrap();
    let mut wire = ciphertext(&mut client);
    *wire.last_mut().unwrap() ^= 1;
    far.write_all(&wire).unwrap();
    let mut got = Vec::new();
    assert!(drain(&stream, 1024, &mut got).is_err());
    assert_eq!(got, b"one");
}

#[test]
fn a_write_counts_as_sent_even_if_the_socket_fails() {
    let (stream, far) = stream(sessions().1);
    drop(far);
    assert_eq!(stream.write(b"SET").unwrap(), Some(3));
    assert!(stream.flush().is_err());
    assert!(stream.write(b"SET").is_err());
}
