//! The source and the target of an import.

use std::time::Duration;

use crate::plain::Server;
use crate::product::{HALVES, Product};

/// After so long without an answer a server takes no writes any more.
pub const SILENT: Duration = Duration::from_secs(1);

/// Starts the standard product with two groups, which have half of the slots each.
pub async fn two_groups() -> Product {
    Product::groups(&[1, 1]).slots(&HALVES).start().await
}

/// Writes 902 keys of several types, in two databases.
pub fn fill(server: &Server) {
    let mut client = server.client();
    for n in 0..300 {
        let n = n.to_string();
        client.run(&["SET", &format!("s:{n}"), &n]);
        client.run(&["HSET", &format!("h:{n}"), "field", &n, "other", &n]);
        client.run(&["SET", &format!("t:{n}"), &n, "PX", "1000000"]);
    }
    client.run(&["XADD", "stream", "*", "f", "v"]);
    client.run(&["SELECT", "2"]);
    client.run(&["RPUSH", "list", "a", "b"]);
}
