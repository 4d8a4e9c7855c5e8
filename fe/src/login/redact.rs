//! Removes the addresses and names of clients from what a viewer reads.

use axum::body::{Body, to_bytes};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use codis_core::api::WRITERS_FIELD;
use codis_findings::without_clients;
use codis_runtime::http::RESPONSE_BYTES_MAX;
use serde_json::Value;

/// Returns the response without clients. Its body must not be compressed.
pub(super) async fn response(response: Response) -> Response {
    let kind = response.headers().get(header::CONTENT_TYPE);
    if !kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/json")) {
        return response;
    }
    let (mut head, body) = response.into_parts();
    let Ok(mut bytes) = to_bytes(body, RESPONSE_BYTES_MAX).await else {
        return (
            StatusCode::BAD_GATEWAY,
            "the dashboard's answer is incomplete\n",
        )
            .into_response();
    };
    if let Ok(mut value) = serde_json::from_slice(&bytes)
        && redact(&mut value)
    {
        bytes = codis_core::json::encode(&value).into();
        head.headers.remove(header::CONTENT_LENGTH);
    }
    Response::from_parts(head, Body::from(bytes))
}

/// Returns true if it has changed something.
fn redact(value: &mut Value) -> bool {
    let members = match value {
        Value::Array(all) => return all.iter_mut().fold(false, |any, one| redact(one) | any),
        Value::Object(members) => members,
        _ => return false,
    };
    let text = |name| {
        members
            .get(name)
            .and_then(Value::as_str)
            .unwrap_or_default()
    };
    let mut has_changed = without_clients(text("code"), text("summary"))
        .and_then(|summary| members.insert("summary".to_owned(), summary.into()))
        .is_some();
    for name in [WRITERS_FIELD, "cross_slot"] {
        has_changed |= members.remove(name).is_some();
    }
    members
        .values_mut()
        .fold(has_changed, |any, one| redact(one) | any)
}
