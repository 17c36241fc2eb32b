//! Removes credentials from the output of functions: viewers can read it.

use http::HeaderMap;

/// What is shown instead of a secret.
pub(super) const REDACTED: &str = "***";
pub(super) const SERVICE_KEY_PREFIX: &str = "aerodb_service_";
/// Prefixes of the secret keys that this cluster generates.
const KEY_PREFIXES: [&str; 5] =
    [SERVICE_KEY_PREFIX, "aero_sk_", "aerodb_scoped_", "aerodb_read_only_", "aerodb_call_"];
/// Every JWT starts with the base64 of `{"`.
const JWT_PREFIX: &str = "eyJ";
/// Generated keys and JWTs are longer than this.
const TOKEN_BYTES_MIN: usize = 40;
/// Shorter secrets are not redacted: they would match everywhere.
const SECRET_BYTES_MIN: usize = 6;

/// Whether generated keys and JWTs can contain `c`.
pub(super) fn is_token_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-')
}

/// The credentials in the headers of a request, whoever issued them.
pub(super) fn header_secrets(headers: &HeaderMap) -> Vec<String> {
    let values = |name| headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    let keys = ["apikey", "x-api-key", "cookie"].into_iter().flat_map(values);
    let with_scheme = ["authorization", "proxy-authorization"].into_iter().flat_map(values);
    let credentials = with_scheme.map(|value| value.split_once(' ').map_or(value, |(_, key)| key));
    keys.chain(credentials).map(|secret| secret.trim().to_owned()).collect()
}

/// `text` without `secrets`, generated keys and JWTs.
pub(super) fn redact<'a>(text: String, secrets: impl IntoIterator<Item = &'a String>) -> String {
    let mut text = text;
    for secret in secrets.into_iter().filter(|secret| secret.len() >= SECRET_BYTES_MIN) {
        if text.contains(secret.as_str()) {
            text = text.replace(secret.as_str(), REDACTED);
        }
    }
    let mut redacted = String::with_capacity(text.len());
    for piece in text.split_inclusive(|c| !is_token_char(c)) {
        let word = piece.trim_end_matches(|c| !is_token_char(c));
        match find_token(word) {
            Some(start) => redacted.extend([&word[..start], REDACTED, &piece[word.len()..]]),
            None => redacted.push_str(piece),
        }
    }
    redacted
}

/// Where a generated key or a JWT starts in `word`.
fn find_token(word: &str) -> Option<usize> {
    let jwt = word.find(JWT_PREFIX).filter(|start| word[*start..].matches('.').count() >= 2);
    let keys = KEY_PREFIXES.iter().filter_map(|prefix| word.find(prefix));
    keys.chain(jwt).min().filter(|start| word.len() - start >= TOKEN_BYTES_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_jwts_are_redacted_by_their_form() {
        let random = "x".repeat(32);
        for (text, expected) in [
            (format!("token=eyJhbGci.eyJzdWIi.{random}; é"), "token=***; é"),
            (format!("key aero_sk_{random}"), "key ***"),
            (format!("Bearer%20aerodb_service_{random}"), "Bearer%20***"),
            (format!("[\"aerodb_call_anon_{random}\"]"), "[\"***\"]"),
            ("aerodb_service_name eyJ.a.b é".to_owned(), "aerodb_service_name eyJ.a.b é"),
        ] {
            assert_eq!(redact(text, []), expected);
        }
    }
}
