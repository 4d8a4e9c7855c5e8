//! A client that keeps a product busy while a test changes it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use crate::plain::Client;

/// A client that repeats a step until it is dropped.
pub struct Load(Arc<AtomicBool>, Option<JoinHandle<()>>);

impl Load {
    pub fn start(addr: &str, mut step: impl FnMut(&mut Client) + Send + 'static) -> Self {
        let (stop, mut client) = (Arc::new(AtomicBool::new(false)), Client::connect(addr));
        let is_stopped = stop.clone();
        let thread = std::thread::spawn(move || {
            while !is_stopped.load(Ordering::Relaxed) {
                step(&mut client);
            }
        });
        Self(stop, Some(thread))
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
        let ended = self.1.take().unwrap().join();
        assert!(
            ended.is_ok() || std::thread::panicking(),
            "the client failed"
        );
    }
}
