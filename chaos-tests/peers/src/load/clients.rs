//! Client threads that run until they are stopped.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{Builder, JoinHandle};

/// Threads that each return a `T`. Dropping this stops them without waiting.
#[derive(Debug)]
pub struct Clients<T> {
    control: Arc<Control>,
    threads: Vec<JoinHandle<T>>,
}

/// What the threads share with their owner.
#[derive(Debug, Default)]
pub struct Control {
    is_stopped: AtomicBool,
    progress: AtomicU64,
}

impl<T: Send + 'static> Clients<T> {
    /// Runs `work` in one thread for each input. It must return once [`Control::is_running`] is
    /// false.
    pub fn start<I: Send + 'static>(
        inputs: impl IntoIterator<Item = I>,
        work: impl Fn(I, &Control) -> T + Clone + Send + 'static,
    ) -> Self {
        Self::try_start(inputs, work).expect("start a client thread")
    }

    /// Returns the number of calls to [`Control::advance`].
    pub fn progress(&self) -> u64 {
        self.control.progress.load(Ordering::Relaxed)
    }

    /// Stops the threads and returns their results, in the order of the inputs.
    pub fn stop(self) -> Vec<T> {
        self.try_stop().expect("stop the clients")
    }

    /// Like [`Clients::start`], but fails if a thread cannot be started.
    pub fn try_start<I: Send + 'static>(
        inputs: impl IntoIterator<Item = I>,
        work: impl Fn(I, &Control) -> T + Clone + Send + 'static,
    ) -> io::Result<Self> {
        let mut clients = Self {
            control: Arc::default(),
            threads: Vec::new(),
        };
        for input in inputs {
            let (work, control) = (work.clone(), clients.control.clone());
            let builder = Builder::new().name("client".to_owned());
            let thread = builder.spawn(move || work(input, &control))?;
            clients.threads.push(thread);
        }
        Ok(clients)
    }

    /// Like [`Clients::stop`], but fails if a thread has panicked.
    pub fn try_stop(mut self) -> io::Result<Vec<T>> {
        let threads = std::mem::take(&mut self.threads);
        drop(self);
        let results: Result<_, _> = threads.into_iter().map(JoinHandle::join).collect();
        results.map_err(|_| io::Error::other("a client thread panicked"))
    }
}

impl<T> Drop for Clients<T> {
    fn drop(&mut self) {
        self.control.is_stopped.store(true, Ordering::Relaxed);
    }
}

impl Control {
    /// Returns true until the clients are stopped.
    pub fn is_running(&self) -> bool {
        !self.is_stopped.load(Ordering::Relaxed)
    }

    /// Adds one to [`Clients::progress`].
    pub fn advance(&self) {
        self.progress.fetch_add(1, Ordering::Relaxed);
    }
}
