//! A product without sentinels, and a codis-ha that watches it.

use std::path::PathBuf;
use std::process::Command;

use codis_bed::process::{Process, free_port, neighbour};
use codis_bed::product::Product;
pub(crate) use codis_bed::product::Redis;
use codis_bed::wait::eventually;
pub(crate) use codis_bed::wait::until;
use codis_core::api::Stats;

/// Everything that a test starts.
pub(crate) struct Watched {
    pub product: Product,
}

impl Watched {
    /// An empty product with a dashboard.
    pub(crate) async fn new() -> Self {
        let product = Product::groups(&[])
            .without_sentinels()
            .slots(&[])
            .start()
            .await;
        Self { product }
    }

    /// Kills the dashboard and starts it again.
    pub(crate) async fn restart_dashboard(&mut self) {
        self.product.board.process.restart().unwrap();
        self.product.board.online().await;
    }

    pub(crate) fn addr(&self) -> String {
        self.product.board.addr.clone()
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.product.bed.path(name)
    }

    /// A change that must succeed; `X` stands for the secret.
    pub(crate) async fn put(&self, path: &str) {
        self.product.board.put(path).await;
    }

    pub(crate) async fn stats(&self) -> Stats {
        self.product.board.stats().await
    }

    /// The entry of this call in the audit log, once the call has ended.
    pub(crate) async fn audited(&self, what: &str) -> serde_json::Value {
        eventually("the call is in the audit log", || async {
            let calls = self.product.board.audit("call").await;
            calls.into_iter().find(|entry| entry["what"] == what)
        })
        .await
    }

    /// The servers of group 1 in order.
    pub(crate) async fn order(&self) -> Vec<String> {
        self.product.board.order(1).await
    }

    /// Group 1 of a master with one replica that is in sync; both are known to the dashboard.
    pub(crate) async fn pair(&self) -> [Redis; 2] {
        let pair = [self.redis().await, self.redis().await];
        self.product.board.fill_group(1, &pair).await;
        let [master, replica] = pair;
        self.put(&format!("group/action/create/X/{}", replica.addr))
            .await;
        until("the replica is in sync", async || {
            let stats = self.stats().await.group.stats;
            let field = |name: &str| stats.get(&replica.addr)?.stats.get(name).cloned();
            field("master_link_status").as_deref() == Some("up")
        })
        .await;
        [master, replica]
    }

    /// A real Redis server that keeps nothing on disk.
    pub(crate) async fn redis(&self) -> Redis {
        self.redis_at(free_port()).await
    }

    pub(crate) async fn redis_at(&self, port: u16) -> Redis {
        self.redis_with(port, "").await
    }

    /// The same with these lines in its file.
    pub(crate) async fn redis_with(&self, port: u16, lines: &str) -> Redis {
        Redis::up(
            &self
                .product
                .bed
                .redis_spec(port)
                .sync_at_once()
                .lines(lines),
        )
        .await
    }

    /// A sentinel of ours.
    pub(crate) async fn sentinel(&self) -> Redis {
        self.product
            .bed
            .sentinel(&neighbour("codis-sentinel"))
            .await
    }

    /// A real proxy that is online.
    pub(crate) async fn proxy(&self) -> Process {
        self.product
            .bed
            .online_proxy(&self.product.board)
            .await
            .process
    }

    /// A codis-ha that polls each second.
    pub(crate) fn ha(&self, flags: &[&str]) -> Process {
        let mut command = Command::new(env!("CARGO_BIN_EXE_codis-ha"));
        command.arg(format!("--dashboard={}", self.addr()));
        command.arg("--interval=1").args(flags);
        Process::start(command, &self.path("ha.log"))
    }
}

/// Waits until codis-ha has written `text`.
pub(crate) async fn says(ha: &Process, text: &str) {
    until(&format!("codis-ha says `{text}`"), async || {
        ha.log().contains(text)
    })
    .await;
}

/// Waits until codis-ha has logged `line` so many more times.
pub(crate) async fn sees(ha: &Process, line: &str, times: usize) {
    let seen = || ha.log().matches(line).count();
    let before = seen();
    until(&format!("codis-ha sees `{line}`"), async || {
        seen() >= before + times
    })
    .await;
}
