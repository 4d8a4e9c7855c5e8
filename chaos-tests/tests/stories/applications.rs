//! What applications can use besides the commands of `differential.rs`, and their turns.

use std::process::Command;

use codis_bed::certs::Authority;
use codis_bed::plain::{Client, Text as _};
use codis_bed::product::{Product, free_port};
use codis_bed::tool::stdout;

#[tokio::test(flavor = "multi_thread")]
async fn clients_use_sentinel_mode_tls_users_and_their_own_caches() {
    let (authority, folder) = (Authority::new(), tempfile::tempdir().unwrap());
    let issued = authority.issue("proxy", &["127.0.0.1"]);
    let users = folder.path().join("users.acl");
    let rules = "user default on nopass ~* &* +@all\nuser shop on >secret ~shop:* +@all\n";
    std::fs::write(&users, rules).unwrap();
    let (tls_port, sentinel) = (free_port(), format!("127.0.0.1:{}", free_port()));
    let settings = format!(
        "proxy_tls_addr = \"127.0.0.1:{tls_port}\"\nproxy_tls_cert_file = {:?}\n\
         proxy_tls_key_file = {:?}\nproxy_acl_file = {users:?}\nproxy_sentinel_addr = {sentinel:?}",
        issued.cert, issued.key
    );
    let builder = Product::groups(&[1]).proxy_settings(&settings);
    let _product = builder.proxies(1).start().await;

    let master = ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"];
    let mut cache = Client::connect(&Client::connect(&sentinel).text(&master).replace(' ', ":"));
    cache.run(&["HELLO", "3"]);
    assert_eq!(cache.text(&["CLIENT", "TRACKING", "ON"]), "OK");
    assert_eq!(cache.text(&["EXISTS", "shop:price"]), "0");

    let set_with_tls = |key: &str| {
        let mut cli = Command::new("redis-cli");
        cli.args(["--tls", "--cacert"]).arg(authority.ca_file());
        cli.args(["-p", &tls_port.to_string(), "--user", "shop"]);
        cli.env("REDISCLI_AUTH", "secret").args(["SET", key, "7"]);
        stdout(&cli.output().unwrap())
    };
    assert!(set_with_tls("other:price").starts_with("NOPERM"));
    assert_eq!(set_with_tls("shop:price"), "OK\n");
    assert_eq!(cache.read().text(), "invalidate shop:price");
    assert_eq!(cache.text(&["GET", "shop:price"]), "7");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_job_does_not_stop_its_group() {
    const BATCH: usize = 2000;
    /// Takes about a millisecond.
    const SLOW: &str = "for i = 1, 2e5 do end return redis.call('INCR', KEYS[1])";
    let product = Product::groups(&[1]).proxies(1).start().await;
    // Some of these share the worker, and so the connection, of the job.
    let mut neighbours = [(); 8].map(|()| Client::connect(product.data()));
    let mut job = Client::connect(product.data());
    (0..BATCH).for_each(|_| job.send(&["EVAL", SLOW, "1", "runs"]));
    assert_eq!(job.read().text(), "1");
    for neighbour in &mut neighbours {
        neighbour.send(&["GET", "runs"]);
    }
    for mut neighbour in neighbours {
        let runs: usize = neighbour.read().text().parse().unwrap();
        assert!(runs < BATCH, "it has waited for the whole batch");
    }
    (2..=BATCH).for_each(|run| assert_eq!(job.read().text(), run.to_string()));
}
