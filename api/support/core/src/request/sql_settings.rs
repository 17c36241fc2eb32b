//! The request settings that SQL functions and policies read with `current_setting`. The engine
//! adds `request.jwt.claims`.

use http::HeaderMap;
use http::header::AUTHORIZATION;
use http::request::Parts;
use serde_json::{Map, Value};

use crate::caller::{Caller, Preauthenticated, secret};

/// Headers that carry credentials.
const CREDENTIAL_HEADERS: [&str; 5] =
    ["apikey", "authorization", "cookie", "proxy-authorization", "x-api-key"];
/// The start of every secret key that a cluster generates.
const KEY_PREFIXES: [&str; 5] =
    ["aero_sk_", "aerodb_service_", "aerodb_scoped_", "aerodb_read_only_", "aerodb_call_"];
const JWT_PREFIX: &str = "eyJ";

/// The names and values of the settings.
pub fn describe_request(
    caller: &Caller,
    parts: &Parts,
    path: &str,
    time_zone: Option<&str>,
) -> Vec<(String, String)> {
    let mut headers = describe_headers(&parts.headers, caller.has_app_credential());
    // Expose `Authorization`, because triggers forward it to functions. A preauthenticated request
    // is excluded, because its header was never verified.
    if caller.has_app_credential()
        && parts.extensions.get::<Preauthenticated>().is_none()
        && let Some(Ok(verified)) = parts.headers.get(AUTHORIZATION).map(|it| it.to_str())
    {
        headers[AUTHORIZATION.as_str()] = verified.into();
    }
    let settings = [
        ("request.headers", headers.to_string()),
        ("request.method", parts.method.to_string()),
        ("request.path", path.to_owned()),
    ];
    let settings = settings.into_iter().chain(time_zone.map(|name| ("timezone", name.to_owned())));
    settings.map(|(name, value)| (name.to_owned(), value)).collect()
}

/// The headers without credentials. A developer's function could otherwise store the key of an
/// owner who calls it. An app's clients can send the app's own keys and tokens in `x-` headers.
fn describe_headers(headers: &HeaderMap, is_of_app: bool) -> Value {
    let api_key = headers.get("apikey").and_then(|value| value.to_str().ok());
    let secrets = [secret(headers).unwrap_or_default(), api_key].into_iter().flatten();
    let secrets: Vec<&str> =
        secrets.filter(|secret| !secret.is_empty()).chain(KEY_PREFIXES).collect();
    let mut described = Map::new();
    for name in headers.keys() {
        let values = headers.get_all(name).iter();
        let values: Vec<_> = values.map(|it| String::from_utf8_lossy(it.as_bytes())).collect();
        let value = values.join(", ");
        let is_credential =
            CREDENTIAL_HEADERS.contains(&name.as_str()) || value.contains(JWT_PREFIX);
        let is_custom = is_of_app && name.as_str().starts_with("x-");
        if (is_custom || !is_credential) && !secrets.iter().any(|secret| value.contains(secret)) {
            described.insert(name.as_str().to_owned(), value.into());
        }
    }
    Value::Object(described)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn functions_see_no_credentials_in_any_header() {
        let request = http::Request::builder()
            .header("Authorization", "Bearer configured-key")
            .header("Cookie", "session=1")
            .header("X-Copy", "key=configured-key")
            .header("Referer", "https://app.example/?token=eyJhbGci")
            .header("X-Other-Key", "aero_sk_0123")
            .header("X-Api-Key", "eyJ0")
            .header("X-Tenant", "a")
            .header("X-Tenant", "b");
        let described = describe_headers(request.headers_ref().unwrap(), false);
        assert_eq!(described, serde_json::json!({ "x-tenant": "a, b" }));
        let of_app = describe_headers(request.headers_ref().unwrap(), true);
        assert_eq!(of_app, serde_json::json!({ "x-api-key": "eyJ0", "x-tenant": "a, b" }));
    }
}
