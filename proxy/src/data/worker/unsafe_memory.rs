//! Asking the allocator to give back what it keeps for later.

#![allow(unsafe_code, reason = "the allocator is written in C")]

// It is linked although only the program allocates with it.
use mimalloc as _;

unsafe extern "C" {
    fn mi_collect(force: bool);
}

/// Returns free memory of this thread, and what no thread uses, back to the system.
pub fn give_back() {
    // SAFETY: it may be called at any time, from any thread.
    unsafe { mi_collect(true) };
}
