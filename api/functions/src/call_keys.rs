//! The temporary `SUPABASE_ANON_KEY` and `SUPABASE_SERVICE_ROLE_KEY` of one function invocation.
//!
//! They are not real API keys. When the function sends a request, [`CallKeys::take`] removes them
//! from its headers, and records which role they stood for. If the request calls another function,
//! [`issue_replacement_tokens`] puts short-lived *invocation tokens* in their place.
//!
//! The temporary service key depends on how the client invoked the function:
//!
//! - With a real service key: an invocation token hides that key from the function. The token is
//!   also the temporary service key, and has the client's identity.
//! - In any other way: the temporary key is random, and has the node's service identity.
//!
//! If top-level code has read a random key into a memory image, the invocations that start from
//! that image share it (`startup.rs`). Only their own gateway resolves it.

use std::sync::Arc;

use aerodb_proto as proto;
use axum::extract::Request;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderName, HeaderValue};

use super::database_socket::generate_database_host;
use super::operator_credentials::ServiceToken;
use aerodb_api_core::caller::{Identity, InvocationGrant, InvocationToken};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

pub(super) const API_KEY: &str = "apikey";

/// The random values by which an invocation's gateway recognizes its requests.
#[derive(Clone)]
pub(super) struct GatewaySecrets {
    anonymous: String,
    service: String,
    pub(super) database_host: String,
}

impl GatewaySecrets {
    pub(super) fn generate() -> Self {
        Self {
            anonymous: generate_key("anon"),
            service: generate_key("service"),
            database_host: generate_database_host(),
        }
    }

    pub(super) fn list(&self) -> [&str; 3] {
        [&self.anonymous, &self.service, &self.database_host]
    }

    /// Keeps the secrets that `is_kept` selects, and replaces the others.
    pub(super) fn renew_except(&self, is_kept: impl Fn(&str) -> bool) -> Self {
        let choose = |old: &String, new| if is_kept(old) { old.clone() } else { new };
        let new = Self::generate();
        Self {
            anonymous: choose(&self.anonymous, new.anonymous),
            service: choose(&self.service, new.service),
            database_host: choose(&self.database_host, new.database_host),
        }
    }
}

/// The keys of one invocation.
pub(super) struct CallKeys {
    pub(super) anonymous: String,
    pub(super) service: String,
    /// The identity of the client's real service key, or `None` if `service` is random.
    service_caller: Option<proto::Caller>,
    /// Whether an admin with the developer role deployed the function. `service` then lacks owner
    /// permissions, so that deploying code cannot raise that admin's rights.
    pub(super) by_developer: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum KeyRole {
    Anonymous,
    Service,
}

/// The keys that were taken out of a request. This value travels in the request's extensions, so
/// that [`issue_replacement_tokens`] knows which headers to fill in.
#[derive(Clone)]
pub(super) struct TakenKeys {
    keys: Arc<CallKeys>,
    headers: Vec<(HeaderName, KeyRole)>,
    /// The service key authenticates the request.
    pub(super) is_service: bool,
}

fn generate_key(role: &str) -> String {
    let random: [u8; 24] = rand::random();
    format!("aerodb_call_{role}_{}", URL_SAFE_NO_PAD.encode(random))
}

impl CallKeys {
    /// Creates the keys. Reusing `caller_token` lets a function authenticate its client by
    /// comparing the `Authorization` header with `SUPABASE_SERVICE_ROLE_KEY`.
    pub(super) fn new(
        secrets: &GatewaySecrets,
        caller_token: Option<&ServiceToken>,
        by_developer: bool,
    ) -> Self {
        Self {
            anonymous: secrets.anonymous.clone(),
            service: caller_token
                .map_or(secrets.service.as_str(), |it| it.token.as_str())
                .to_owned(),
            service_caller: caller_token.map(|it| it.caller.clone()),
            by_developer,
        }
    }

    /// The identity behind the service key.
    pub(super) fn identify_service(&self, state: &ApiState) -> Result<Arc<Identity>, Problem> {
        let identity = match self.service_caller.clone() {
            Some(caller) => Arc::new(Identity::of(caller, None, &*state.local()?, state.clock())?),
            None => state.service_caller()?,
        };
        Ok(if self.by_developer { Arc::new(identity.for_developers()) } else { identity })
    }

    /// Removes these keys from `headers`. Other credentials stay, such as a user's token.
    pub(super) fn take(self: &Arc<Self>, headers: &mut HeaderMap) -> TakenKeys {
        // As everywhere, `apikey` counts only without `Authorization`.
        let api_key = HeaderName::from_static(API_KEY);
        let authenticating_header =
            if headers.contains_key(AUTHORIZATION) { AUTHORIZATION } else { api_key.clone() };
        let mut taken = Vec::new();
        for name in [AUTHORIZATION, api_key] {
            let value = headers.get(&name).and_then(|value| value.to_str().ok());
            let role = match value.and_then(|value| value.split_whitespace().next_back()) {
                Some(key) if key == self.service => KeyRole::Service,
                Some(key) if key == self.anonymous => KeyRole::Anonymous,
                _ => continue,
            };
            headers.remove(&name);
            taken.push((name, role));
        }
        let is_service = taken.contains(&(authenticating_header, KeyRole::Service));
        TakenKeys { keys: self.clone(), headers: taken, is_service }
    }
}

/// Puts invocation tokens in the place of the keys that a calling function has sent. They are valid
/// until they are dropped.
pub(super) fn issue_replacement_tokens(
    state: &ApiState,
    request: &mut Request,
    wall_ms_max: u64,
) -> Result<Vec<InvocationToken>, Problem> {
    let mut tokens = Vec::new();
    let Some(taken) = request.extensions_mut().remove::<TakenKeys>() else { return Ok(tokens) };
    for (name, role) in taken.headers {
        let caller = match role {
            KeyRole::Anonymous => proto::Caller::default(),
            KeyRole::Service => {
                let service = taken.keys.identify_service(state)?;
                service.identity().clone()
            }
        };
        let is_limited = role == KeyRole::Service && taken.keys.by_developer;
        let grant = InvocationGrant::new(caller, is_limited, state.now_ms() + wall_ms_max);
        let token = InvocationToken::issue_opaque(state, grant);
        let scheme = if name == AUTHORIZATION { "Bearer " } else { "" };
        let value = HeaderValue::try_from(format!("{scheme}{}", token.as_str()));
        request.headers_mut().insert(name, value.map_err(Problem::internal)?);
        tokens.push(token);
    }
    Ok(tokens)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outbound_requests_never_carry_the_keys_of_a_call() {
        let keys = Arc::new(CallKeys {
            anonymous: "anon".into(),
            service: "service".into(),
            service_caller: None,
            by_developer: false,
        });
        // Returns whether the request has service rights, and the number of remaining headers.
        let check = |authorization: Option<&'static str>, apikey: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(API_KEY, HeaderValue::from_static(apikey));
            if let Some(value) = authorization {
                headers.insert(AUTHORIZATION, HeaderValue::from_static(value));
            }
            (keys.take(&mut headers).is_service, headers.len())
        };
        assert_eq!(check(Some("Bearer service"), "service"), (true, 0));
        assert_eq!(check(None, "service"), (true, 0));
        assert_eq!(check(Some("Bearer anon"), "anon"), (false, 0));
        assert_eq!(check(Some("Bearer token of a user"), "service"), (false, 1));
        assert_eq!(check(Some("Bearer token of a user"), "another key"), (false, 2));
    }
}
