//! [`query`] for tests: addresses are strings, and the timeout allows for a busy machine.

use std::time::Duration;

use codis_cluster::query;
use redis::{RedisResult, Value, from_redis_value};

const REPLY_MAX: Duration = Duration::from_secs(10);

/// Sends one command on a new connection.
pub async fn call(addr: &str, words: &[&str]) -> RedisResult<Value> {
    let addr = addr.parse().map_err(std::io::Error::other)?;
    query::ask_within(REPLY_MAX, &addr, words).await
}

/// Returns one field of `INFO`.
pub async fn info(addr: &str, field: &str) -> Option<String> {
    let text: String = from_redis_value(call(addr, &["INFO"]).await.ok()?).ok()?;
    query::parse_info(&text).remove(field)
}
