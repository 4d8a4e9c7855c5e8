//! Parts of the cluster by themselves. The whole of it is tested with `codis-drill`, which runs it.

#![allow(clippy::unwrap_used, reason = "a test that cannot continue fails")]

mod conf;
