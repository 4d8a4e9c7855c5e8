//! Confirms that a port closed a plaintext connection because it requires TLS.

use super::{Error, TLS_HINT};
use crate::tls;

const REQUIRES_TLS: &str = "TLS: the peer requires TLS on this port: set tls_redis to `on` \
                            (--tls-redis, CODIS_TLS_REDIS)";

/// Returns the outcome of a request, with the cause if it was plaintext and the port requires TLS.
///
/// # Errors
/// The request has failed.
pub async fn diagnose<T>(outcome: Result<T, Error>) -> Result<T, Error> {
    let error = match outcome {
        Ok(value) => return Ok(value),
        Err(error) => error,
    };
    if let Error::Broken { addr, reason } = error.clone().at_first_request()
        && reason.ends_with(TLS_HINT)
        && tls::is_tls_port(&addr).await
    {
        let reason = REQUIRES_TLS.to_owned();
        return Err(Error::Broken { addr, reason });
    }
    Err(error)
}
