//! TLS for all programs, with rustls.
//!
//! A program reads its [`Options`] and installs them once, in `main`. From then on every connection
//! of [`crate::peer`] and [`crate::http`] follows them. The policy belongs to the process, like its
//! logger, so that no caller can open a plaintext connection by omission.
//!
//! The sentinel and the client port of the proxy have certificates of their own, each a [`Tls`].

mod certificates;
mod detect;
mod dial;
mod explain;
mod files;
mod fitness;
mod flags;
mod foreign;
mod options;
mod policy;
pub mod settings;
mod stream;
mod trust;
mod validity;

pub use certificates::Tls;
pub use detect::{EMPTY_HELLO, is_tls_port};
pub use dial::{Dialer, Mode};
pub use explain::{explain, explained, is_about_certificate, is_failure};
pub use files::Error;
pub use flags::{Flags, unused_flag};
pub use foreign::{REPORT_PREFIX, ServerCertificates};
pub use options::{Options, Role};
pub use policy::{certificates, connect, http_dialer, redis_dialer, set_dialer};
pub use settings::{AuthClients, Settings};
pub use stream::{HANDSHAKE_MAX, Stream, starts_handshake};

pub(crate) use policy::http_port;

#[cfg(test)]
mod tests;
