//! Redacts secrets in webhook URLs from the audit log.

use bytes::Bytes;
use serde_json::Value;

use aerodb_api_http::error::Problem;

/// The scheme and host of a URL. Its user info, path and query often contain a secret.
pub fn redact_url(url: &str) -> String {
    let uri = url.parse::<http::Uri>().unwrap_or_default();
    let (scheme, host) = (uri.scheme_str().unwrap_or_default(), uri.host().unwrap_or_default());
    format!("{scheme}://{host}")
}

/// A URL without its user info and query.
fn strip_credentials(url: &str) -> String {
    let url = url.split('?').next().unwrap_or_default();
    let Some((scheme, rest)) = url.split_once("://") else { return redact_url(url) };
    let authority = rest.split('/').next().unwrap_or_default();
    format!("{scheme}://{}", &rest[authority.rfind('@').map_or(0, |at| at + 1)..])
}

/// Redacts an entry for display. Earlier versions stored whole webhook URLs, and stored entries
/// cannot change because the hash chain covers them. Owners still get the port and the path, since
/// they can read the stored entries from a backup anyway.
pub fn redact_entry(stored: Bytes, is_for_owner: bool) -> Result<Bytes, Problem> {
    let mut entry: Value = serde_json::from_slice(&stored).map_err(Problem::internal)?;
    let is_webhook = entry["action"] == "webhook_changed";
    match entry.pointer_mut("/detail/url") {
        Some(Value::String(url)) if is_webhook => {
            *url = if is_for_owner { strip_credentials(url) } else { redact_url(url) };
        }
        _ => return Ok(stored),
    }
    Ok(entry.to_string().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origin_of_a_webhook_has_no_secret() {
        for (url, expected) in [
            ("https://hooks.example/services/T0/hush", "https://hooks.example"),
            ("http://ada:hush@hooks.example:8080/?key=hush", "http://hooks.example"),
        ] {
            assert_eq!(redact_url(url), expected);
        }
    }
}
