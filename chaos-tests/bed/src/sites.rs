//! A product with a standby zone. Loopback addresses stand for hosts: 127.0.0.1 is the west, with
//! the sentinels, the dashboard and the proxy, and the hosts from 127.0.0.2 on are the east.

use codis_core::addr::Addr;
use codis_core::api::ZoneRole;

use crate::operator::{admin, json};
use crate::product::{Dashboard, Product, Redis, free_port, until};

/// Starts an empty server on a host of the east.
pub async fn eastern(product: &Product, host: u8) -> Redis {
    let addr = Addr::new(format!("127.0.0.{host}"), free_port());
    let spec = product.bed.identified_spec_at(&addr, &product.sentinels);
    let server = Redis::up(&spec.announced()).await;
    until("it is open", async || server.call(&["PING"]).await.is_ok()).await;
    admin(&product.board, &format!("host zone {} east", addr.host()));
    server
}

/// Starts groups with so many replicas in the west, and one in the standby zone.
pub async fn with_standby(replicas: &[usize], settings: &str) -> (Product, Vec<Redis>) {
    let builder = Product::groups(replicas).server_setting("appendonly", "yes");
    let product = builder.settings(settings).proxies(1).start().await;
    let (board, mut east) = (&product.board, Vec::new());
    admin(board, "host zone 127.0.0.1 west");
    for group in 1..=replicas.len() {
        let server = eastern(&product, 2).await;
        admin(board, &format!("group add-server {group} {}", server.addr));
        admin(board, &format!("group replicate {}", server.addr));
        east.push(server);
    }
    admin(board, "zone standby east");
    until_standby(board, "east", replicas[0]).await;
    (product, east)
}

/// Waits until a standby zone is current, and group 1 has only its so many active members.
pub async fn until_standby(board: &Dashboard, zone: &str, members: usize) {
    until(&format!("{zone} is a current standby"), async || {
        let zones: Vec<ZoneRole> = json(board, "zone list");
        let row = zones.iter().find(|row| row.zone == zone).unwrap();
        let stats = board.stats().await;
        let set = stats.write_ack.sets.get("1").map(|set| set.members.len());
        row.masters == 0 && row.behind_seconds.is_some_and(|it| it < 10) && set == Some(members)
    })
    .await;
}
