//! Makes the allocator keep no more memory than the sentinel uses.
//!
//! By default it takes huge pages, and returns free ones only at a later allocation. Each burst of
//! failovers would then leave a process of a few MB ten times as large.

#![allow(unsafe_code, reason = "the allocator is written in C")]

use std::ffi::{c_int, c_long, c_ulong};

/// `mi_option_purge_delay`. New versions of mimalloc keep the numbers of their options.
const PURGE_DELAY: c_int = 15;

unsafe extern "C" {
    fn mi_option_set(option: c_int, value: c_long);
}

/// Must be called before other threads start.
pub(crate) fn keep_small() {
    let (on, unused): (c_ulong, c_ulong) = (1, 0);
    // SAFETY: the request takes only integers. If the kernel refuses it, huge pages stay in use.
    unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, on, unused, unused, unused) };
    // SAFETY: it takes only integers, and no other thread reads the options yet.
    unsafe { mi_option_set(PURGE_DELAY, 0) };
}
