//! A standard product that the blocking tests of one process share.
//!
//! The first test that needs it starts it, and it ends with the process. Tests take turns, and each
//! finds it empty. A test brings its own proxies, so it has its own settings and counters. It must
//! not change anything else but data and scripts.

use std::process::{Command, Stdio};
use std::sync::{Arc, OnceLock, mpsc};

use codis_cluster::testing::end_processes_with_this_thread;
use tokio::runtime::{self, Runtime};
use tokio::sync::{Mutex, MutexGuard};

use crate::plain::{Server, Text as _};
use crate::product::{Product, until_leased};

/// The default `product_name` of a proxy.
const NAME: &str = "codis-demo";
const RESET: [&[&str]; 3] = [&["FLUSHALL"], &["SCRIPT", "FLUSH"], &["FUNCTION", "FLUSH"]];

/// A product with `N` groups of two servers. Slot `s` belongs to group `s % N + 1`.
pub struct Shared<const N: usize> {
    product: OnceLock<&'static Product>,
    turn: Mutex<()>,
}

/// The exclusive use of a [`Shared`] product.
pub struct Turn {
    product: &'static Product,
    runtime: Runtime,
    _guard: MutexGuard<'static, ()>,
}

impl<const N: usize> Shared<N> {
    pub const fn new() -> Self {
        Self {
            product: OnceLock::new(),
            turn: Mutex::const_new(()),
        }
    }

    /// Waits for a turn, and returns the masters. The turn ends when all its users are dropped.
    pub fn masters(&'static self) -> [Server; N] {
        let turn = Arc::new(Turn {
            _guard: self.turn.blocking_lock(),
            product: self.product.get_or_init(|| start(N)),
            runtime: runtime(),
        });
        turn.product.masters().map(|master| {
            let server = Server::of_product(master.port(), turn.clone());
            for command in RESET {
                assert_eq!(server.run(command).text(), "OK", "{command:?}");
            }
            server
        })
    }
}

impl Turn {
    /// A change at the dashboard that must succeed; `X` in `path` stands for the secret.
    pub fn put(&self, path: &str) {
        self.runtime.block_on(self.product.board.put(path));
    }

    /// Registers the proxy with this admin address, and waits until it holds its leases.
    pub fn add_proxy(&self, admin: &str) {
        self.put(&format!("proxy/create/X/{admin}"));
        self.runtime.block_on(until_leased(admin));
    }

    /// Removes a proxy, which stops it.
    pub fn remove_proxy(&self, token: &str) {
        let path = format!("proxy/remove/X/{token}/0");
        let answer = self.runtime.block_on(self.product.board.try_put(&path, ""));
        let is_removed = answer.status == 200;
        assert!(is_removed || std::thread::panicking(), "{}", answer.body);
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let sentinels = self.product.sentinels.iter().map(|it| &it.process);
            for process in sentinels.chain([&self.product.board.process]) {
                let (path, tail) = (process.log_path().display(), process.log_tail(20));
                eprintln!("---- {path}\n{tail}");
            }
        }
    }
}

fn runtime() -> Runtime {
    let mut builder = runtime::Builder::new_current_thread();
    builder.enable_all().build().unwrap()
}

/// Starts the product on a thread that lives as long as the process.
fn start(groups: usize) -> &'static Product {
    let (sender, started) = mpsc::channel();
    std::thread::spawn(move || {
        end_processes_with_this_thread();
        let builder = Product::interleaved(groups).named(NAME);
        let product: &Product = Box::leak(Box::new(runtime().block_on(builder.start())));
        // The shell removes the files when its input is closed, at the end of this process.
        let mut cleaner = Command::new("sh");
        cleaner.args(["-c", r#"read -r _; sleep 1; rm -rf "$0""#]);
        cleaner.arg(product.bed.path("")).stdin(Stdio::piped());
        let cleaner = cleaner.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        std::mem::forget(cleaner.unwrap());
        sender.send(product).unwrap();
        loop {
            std::thread::park();
        }
    });
    started.recv().expect("the shared product starts")
}
