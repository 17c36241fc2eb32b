//! The variables that a function finds beside its own. They have the names of Supabase's.

use std::collections::BTreeMap;

use aerodb_api_core::request::authenticate;
use aerodb_api_core::state::ApiState;
use http::HeaderMap;
use serde_json::json;

use super::call_keys::{API_KEY, CallKeys};
use super::database_socket::format_database_url;
use super::own_url::OwnUrl;
use super::record::FunctionDocument;

/// The keys by which a function tells its callers apart. Those of the call serve its requests;
/// where the caller has brought a key of the same kind, it is what the `apikey` header has.
struct KnownKeys {
    publishable: String,
    secret: String,
}

/// The variables of one call.
pub(super) fn variables(
    state: &ApiState,
    function: &FunctionDocument,
    keys: &CallKeys,
    headers: &HeaderMap,
    own_url: &OwnUrl,
    database_host: &str,
) -> BTreeMap<String, String> {
    let known = known_keys(state, keys, headers);
    // A call does not wait for the leader: without signing keys there are no tokens to verify.
    let signing = state.known_token_keys().ok().flatten();
    let published = signing
        .map_or_else(|| r#"{"keys":[]}"#.to_owned(), |keys| keys.published_text().to_owned());
    let ours = [
        ("SUPABASE_URL", own_url.base()),
        ("SUPABASE_DB_URL", format_database_url(database_host)),
        ("SUPABASE_ANON_KEY", keys.anonymous.clone()),
        ("SUPABASE_SERVICE_ROLE_KEY", keys.service.clone()),
        ("SUPABASE_PUBLISHABLE_KEYS", json!({ "default": known.publishable }).to_string()),
        ("SUPABASE_SECRET_KEYS", json!({ "default": known.secret }).to_string()),
        ("SUPABASE_JWKS", published),
        ("AERODB_FUNCTION_NAME", function.name.clone()),
        ("AERODB_FUNCTION_VERSION", function.version.to_string()),
    ];
    ours.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

fn known_keys(state: &ApiState, keys: &CallKeys, headers: &HeaderMap) -> KnownKeys {
    let mut known = KnownKeys { publishable: keys.anonymous.clone(), secret: keys.service.clone() };
    let Some(brought) = brought_key(headers) else { return known };
    // The function may have keys of its own in this header, which mean nothing here.
    match authenticate::key_holder(state, &brought) {
        Ok(holder) if holder.is_service() && (keys.by_developer || holder.is_owner()) => {
            known.secret = brought
        }
        Ok(holder) if holder.is_anonymous() => known.publishable = brought,
        _ => {}
    }
    known
}

/// The key that a request brings.
fn brought_key(headers: &HeaderMap) -> Option<String> {
    let key = headers.get(API_KEY)?.to_str().ok()?.trim();
    (!key.is_empty()).then(|| key.to_owned())
}
