//! Makes the allocator return its cached memory to the system.

#![allow(unsafe_code, reason = "the allocator is written in C")]

// It is linked although only the program allocates with it.
use mimalloc as _;

unsafe extern "C" {
    fn mi_collect(force: bool);
}

/// Returns the free memory of this thread, and memory that no thread owns, to the system.
pub(crate) fn give_back() {
    // SAFETY: it may be called at any time, from any thread.
    unsafe { mi_collect(true) };
}
