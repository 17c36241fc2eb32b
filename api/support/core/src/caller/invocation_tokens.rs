//! Invocation tokens: what a function receives instead of its caller's credential.
//!
//! The node that runs the function keeps the token in memory until the invocation ends. The token
//! identifies that node, so other nodes can ask it to verify the token. Nothing is written to the
//! log.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::StateView;
use aerodb_engine::view::api_key_id;
use aerodb_proto as proto;
use aerodb_raft::MessageError;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Identity, RightsLimit};
use crate::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// Prefix of an opaque token. The id of the issuing node follows.
const PREFIX: &str = "aerodb_call_caller_";
/// The claim of a JWT that names the issuing node.
pub const NODE_CLAIM: &str = "aerodb_node";
/// Topic of lookups between nodes.
const TOPIC: &str = "invocation-tokens";
const LOOKUP_TIME_MAX: Duration = Duration::from_secs(5);

/// The permissions that a token grants.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InvocationGrant {
    key_id: String,
    client_key_id: String,
    session_id: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    external_claims: String,
    is_limited_to_developer: bool,
    /// When the invocation times out. It bounds streams that were opened with the token.
    until_ms: u64,
}

impl InvocationGrant {
    /// Grants the permissions of `caller`, optionally limited to those of a developer.
    pub fn new(caller: proto::Caller, is_limited_to_developer: bool, until_ms: u64) -> Self {
        let proto::Caller { key_id, client_key_id, session_id, external_claims, .. } = caller;
        Self {
            key_id,
            client_key_id,
            session_id,
            external_claims,
            is_limited_to_developer,
            until_ms,
        }
    }

    /// Resolves the grant in `view`. It is valid only as long as the caller's key or session is.
    pub(crate) fn identify(&self, state: &ApiState, view: &StateView) -> Result<Identity, Problem> {
        let Self { key_id, client_key_id, session_id, external_claims, .. } = self.clone();
        let caller = proto::Caller {
            key_id,
            client_key_id,
            session_id,
            external_claims,
            ..Default::default()
        };
        let identity = Identity::of(caller, Some(self.until_ms), view, state.clock())?;
        let limit = self.is_limited_to_developer.then_some(RightsLimit::Developer);
        Ok(Identity { limit, is_invocation: true, ..identity })
    }
}

/// Grants of the invocations that run on this node, by the digest of their tokens.
#[derive(Default)]
struct ActiveGrants(Mutex<HashMap<String, InvocationGrant>>);

/// A token that is valid until this value is dropped.
pub struct InvocationToken {
    text: String,
    grants: Arc<ActiveGrants>,
}

impl InvocationToken {
    /// Issues a token that looks like an API key.
    pub fn issue_opaque(state: &ApiState, grant: InvocationGrant) -> Self {
        let random = URL_SAFE_NO_PAD.encode(rand::random::<[u8; 24]>());
        Self::register(state, format!("{PREFIX}{}_{random}", state.handle().node_id()), grant)
    }

    /// Issues a JWT with `claims`, for functions that verify or read a user's token. The claims
    /// must be unique and name no session.
    pub async fn issue_jwt(
        state: &ApiState,
        grant: InvocationGrant,
        mut claims: Value,
    ) -> Result<Self, Problem> {
        claims[NODE_CLAIM] = state.handle().node_id().into();
        let text = state.token_keys().await?.sign(&claims, state.now_ms())?;
        Ok(Self::register(state, text, grant))
    }

    fn register(state: &ApiState, text: String, grant: InvocationGrant) -> Self {
        let grants = state.service::<ActiveGrants>();
        grants.0.lock().insert(api_key_id(&text), grant);
        Self { text, grants }
    }

    /// The token string to send in requests.
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

impl Drop for InvocationToken {
    fn drop(&mut self) {
        self.grants.0.lock().remove(&api_key_id(&self.text));
    }
}

/// The node that issued `token`, if it has the form of an opaque invocation token.
pub fn opaque_token_issuer(token: &str) -> Option<u64> {
    token.strip_prefix(PREFIX)?.split_once('_')?.0.parse().ok()
}

/// The grant of the token with this digest, if its invocation runs on this node.
pub(crate) fn find_local_grant(state: &ApiState, digest: &str) -> Option<InvocationGrant> {
    state.service::<ActiveGrants>().0.lock().get(digest).cloned()
}

/// The grant of a token that `node` issued.
pub(crate) async fn find_grant(
    state: &ApiState,
    node: u64,
    token: &str,
) -> Result<InvocationGrant, Problem> {
    let digest = api_key_id(token);
    let grant = if node == state.handle().node_id() {
        find_local_grant(state, &digest)
    } else {
        match state.handle().messages().ask(node, TOPIC, digest, LOOKUP_TIME_MAX).await {
            Ok(response) => serde_json::from_slice(&response).map_err(Problem::internal)?,
            Err(MessageError::UnknownNode(_) | MessageError::NotServed(_)) => None,
            Err(error) => {
                let detail = format!("failed to verify the function invocation token: {error}");
                return Err(Problem::new(Code::NodeUnanswered, detail));
            }
        }
    };
    grant.ok_or_else(|| {
        let detail = "the invocation token has expired because its function invocation has ended";
        Problem::new(Code::Unauthorized, detail)
    })
}

/// Responds to lookups from other nodes until this node stops.
pub async fn serve_token_lookups(state: ApiState) {
    let mut inbox = state.handle().messages().inbox(TOPIC);
    let stopped = state.handle().watch_stop();
    while let Some(Some(message)) = stopped.run_until_cancelled(inbox.next()).await {
        let grant = find_local_grant(&state, &String::from_utf8_lossy(&message.body));
        message.answer(serde_json::to_vec(&grant).unwrap_or_default());
    }
}
