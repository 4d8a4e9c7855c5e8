//! The Sentinel port names the kind of port that its client uses.

use super::{TlsClient, TlsProxy};
use crate::harness::{Client, Server, free_port};

const ASK: &[&str] = &["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"];

#[codis_bed::test]
fn a_tls_client_gets_the_tls_port_and_the_published_name() {
    let (server, port) = (Server::start(&[]), format!("127.0.0.1:{}", free_port()));
    for is_only in [false, true] {
        let lines = format!("proxy_sentinel_addr = {port:?}\nproxy_tls_only = {is_only}");
        let site = TlsProxy::new(&lines);
        let named = |addr: &str| addr.replace("127.0.0.1", "localhost");
        site.write_slots(&server.addr());
        let host = format!("--host-proxy={}", named(&site.place.addr));
        let _proxy = site.place.start(&["--fillslots=slots.json", &host]);
        site.wait_online();
        let mut secure = TlsClient::connect(&port, &site.trusting).unwrap();
        assert_eq!(secure.text(ASK), named(&site.addr).replace(':', " "));
        let expected = match is_only {
            true => "-ERR this port requires TLS: enable TLS in the client".to_owned(),
            false => named(&site.place.addr).replace(':', " "),
        };
        assert_eq!(Client::connect(&port).text(ASK), expected);
    }
}
