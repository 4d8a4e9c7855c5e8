//! A running product goes from `off` through `mixed` to `on` while a client writes.

use std::sync::Arc;
use std::time::Duration;

use codis_bed::process::{Spec, free_port, local};
use codis_bed::product::{redis_call, until};
use tokio::sync::Mutex;

use super::{Daemon, HOST, Secure};

struct Conversion {
    secure: Secure,
    board: Daemon,
    /// Each with its plaintext settings.
    sentinels: Vec<(Daemon, Spec)>,
    /// Each with its client address.
    proxies: Vec<(Daemon, String)>,
    /// The proxy that the client uses, like the choice of a load balancer; empty to stop it.
    target: Arc<Mutex<String>>,
}

impl Conversion {
    /// Restarts all daemons in `mode`, one after the other.
    async fn restart_in(&mut self, mode: &str) {
        let secure = &self.secure;
        let admin = secure.operator(&[&self.board], "mixed");
        for (sentinel, plain) in &mut self.sentinels {
            let spec = secure.only_tls(plain.clone(), &secure.host);
            let spec = match mode {
                "mixed" => spec
                    .set("port", sentinel.port())
                    .lines("tls-replication mixed"),
                _ => spec,
            };
            sentinel.restart(spec).await;
            until("both proxies ask it for leases", async || {
                let clients = secure.cli(&sentinel.addr, "CLIENT LIST");
                clients.matches("cmd=sentinel|lease").count() >= 2
            })
            .await;
            admin.finds_only(&["shared-host"]).await;
        }
        let spec = secure.configured(self.board.spec.clone(), mode);
        self.board.restart(spec).await;
        for index in 0..2 {
            *self.target.lock().await = self.proxies[1 - index].1.clone();
            let (proxy, data) = &mut self.proxies[index];
            proxy
                .restart(secure.configured(proxy.spec.clone(), mode))
                .await;
            until("the proxy serves", async || {
                redis_call(data, &["SET", "probe", "v"]).await.is_ok()
            })
            .await;
        }
        admin.finds_only(&["shared-host"]).await;
    }
}

/// Increments a counter until the target is empty, and returns how often.
async fn write(target: Arc<Mutex<String>>) -> i64 {
    for count in 0.. {
        let addr = target.lock().await;
        if addr.is_empty() {
            return count;
        }
        let reply = redis_call(&addr, &["INCR", "n"]).await;
        assert_eq!(reply.unwrap(), redis::Value::Int(count + 1));
        drop(addr);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    unreachable!("the range has no end")
}

/// Switches a running server to TLS on the same port.
async fn switch(secure: &Secure, server: &Daemon) {
    let (port, lines) = (server.port(), secure.ca.redis_lines(&secure.host));
    let line = format!("CONFIG SET port 0 tls-port {port} {lines}");
    let words: Vec<&str> = line.split_whitespace().collect();
    redis_call(&server.addr, &words).await.unwrap();
}

#[codis_bed::test(flavor = "multi_thread")]
async fn no_write_fails_during_a_conversion() {
    let secure = Secure::new();
    // Neither a lease nor a server times out on a busy machine.
    let spec = secure.bed.dashboard_spec(HOST, free_port());
    let board = Daemon::up(spec.set("ha_lease", "5s")).await;
    let admin = secure.operator(&[&board], "mixed");
    let server = || Daemon::up(secure.bed.redis_spec(free_port()).sync_at_once());
    let servers = [server().await, server().await];
    admin.succeeds("group list").await;
    admin.group(1, &servers).await;
    admin.done("slots assign 0-1023 --to 1 --confirm");
    let (mut sentinels, mut proxies) = (Vec::new(), Vec::new());
    for _ in 0..3 {
        let spec = secure.sentinel_spec();
        let sentinel = Daemon::up(spec.clone()).await;
        admin.done(&format!("sentinel add {}", sentinel.addr));
        sentinels.push((sentinel, spec));
    }
    for data in [free_port(), free_port()] {
        let spec = secure.bed.proxy_spec(free_port(), data);
        let proxy = Daemon::up(spec.arg(format!("--dashboard={}", board.addr))).await;
        proxies.push((proxy, local(data).to_string()));
    }
    admin.finds_only(&["shared-host"]).await;
    let target = Arc::new(Mutex::new(proxies[0].1.clone()));
    let client = tokio::spawn(write(target.clone()));
    let mut product = Conversion {
        secure,
        board,
        sentinels,
        proxies,
        target,
    };
    product.restart_in("mixed").await;
    for server in &servers {
        switch(&product.secure, server).await;
    }
    // The replica would keep its plaintext link.
    product
        .secure
        .cli(&servers[1].addr, "CLIENT KILL TYPE master");
    product.restart_in("on").await;
    product.target.lock().await.clear();
    let count = client.await.unwrap().to_string();
    assert_ne!(count, "0");
    product
        .secure
        .shows(&servers[1].addr, "GET n", &count)
        .await;
}
