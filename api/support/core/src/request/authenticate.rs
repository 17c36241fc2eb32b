//! Authenticates and authorizes requests.

use std::sync::Arc;

use aerodb_engine::StateView;
use aerodb_engine::view::api_key_id;
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{Extensions, HeaderMap};
use tokio::sync::SemaphorePermit;

use crate::caller::invocation_tokens::{find_grant, find_local_grant};
use crate::caller::{
    AccessTable, Caller, Identity, KEY_BYTES_MAX, Preauthenticated, RouteAccess, invalid_key,
    opaque_token_issuer, secret, state_position,
};
use crate::state::{ApiState, CallerQuota, VerifiedToken};
use aerodb_api_http::address;
use aerodb_api_http::budget::isolate_handler;
use aerodb_api_http::error::Problem;
use aerodb_api_http::route::{begin_stage, record_caller, record_route};
use aerodb_telemetry::stages::RequestStage;

/// A larger header, such as the metadata of a file, is as expensive to process as a large body.
const ISOLATED_HEADER_BYTES_MIN: usize = 16 << 10;

/// State for [`require`].
#[derive(Clone)]
pub struct AccessGuard {
    /// Provides access to the cluster's keys.
    pub state: ApiState,
    /// Access rules of each route.
    pub table: &'static AccessTable,
}

/// Middleware that enforces the route's access rules and the node's limit on concurrent requests.
pub async fn require(
    State(guard): State<AccessGuard>,
    route: Option<MatchedPath>,
    mut request: Request,
    next: Next,
) -> Response {
    let access = route
        .as_ref()
        .map(|route| guard.table.access(route.as_str(), request.method()))
        .unwrap_or_default();
    record_route(route.into());
    let answering = async {
        let (_admitted, caller) =
            authorize_request(&guard.state, request.headers(), request.extensions(), access)
                .await?;
        let changes = !request.method().is_safe() && !access.is_without_leader();
        if access.is_for_operators() && !caller.is_service() && changes {
            // Some operations bypass the log, where permissions would be checked again.
            guard.state.read(&caller, ReadConsistency::Linearizable).await?;
        }
        request.extensions_mut().insert(caller);
        Ok::<_, Problem>(next.run(request).await)
    };
    answering.await.into_response()
}

/// Counts a request as in flight until it is dropped.
pub struct RequestPermit<'s> {
    _among_all: SemaphorePermit<'s>,
    _of_caller: Option<CallerQuota>,
}

/// Authorizes a request for a route with `access`. Returns its permit and its caller.
pub async fn authorize_request<'s>(
    state: &'s ApiState,
    headers: &HeaderMap,
    extensions: &Extensions,
    access: RouteAccess,
) -> Result<(RequestPermit<'s>, Caller), Problem> {
    let among_all = state.acquire_request()?;
    let _stage = begin_stage(RequestStage::Authenticate);
    let caller = match extensions.get::<Preauthenticated>() {
        Some(Preauthenticated(known)) => {
            record_caller(known.shared_id());
            Caller::authorized(known.clone(), access)?
        }
        None => authenticate(state, headers, access).await?,
    };
    let caller = match caller.is_anonymous() {
        true => caller.with_address(address::client(
            extensions,
            headers,
            &state.options().trusted_proxies,
        )),
        false => caller,
    };
    let meter = state.meter_for_caller(&caller, || {
        address::client(extensions, headers, &state.options().trusted_proxies)
    })?;
    let caller = caller.with_meter(meter);
    caller.charge_request();
    let of_caller = state.acquire_for(&caller)?;
    state.front().budgets().wait_for_handler_time().await?;
    if headers.values().any(|value| value.len() > ISOLATED_HEADER_BYTES_MIN) {
        isolate_handler().await;
    }
    Ok((RequestPermit { _among_all: among_all, _of_caller: of_caller }, caller))
}

async fn authenticate(
    state: &ApiState,
    headers: &HeaderMap,
    access: RouteAccess,
) -> Result<Caller, Problem> {
    let found = caller(state, secret(headers)?, access).await?;
    // Trust this header only from operators, so that users cannot hide their errors.
    if (found.is_service() || found.is_operator_account())
        && headers.get(CLIENT_INFO).is_some_and(|client| client == DASHBOARD_CLIENT)
    {
        aerodb_api_http::route::record_dashboard_request();
    }
    Ok(found)
}

/// The header in which clients identify themselves, and the dashboard's value.
const CLIENT_INFO: http::HeaderName = http::HeaderName::from_static("x-client-info");
const DASHBOARD_CLIENT: &str = "aerodb-dashboard";

/// Authenticates `secret`, an API key or access token, and authorizes it for a route with `access`.
/// Without a secret, the caller is anonymous.
pub async fn caller(
    state: &ApiState,
    secret: Option<&str>,
    access: RouteAccess,
) -> Result<Caller, Problem> {
    let caller = authorize_secret(state, secret, access).await?;
    if caller.is_bound_by_policies()
        && !access.is_without_leader()
        && state.catalog().awaits_access_conversion()
    {
        Box::pin(state.wait_for_access_conversion()).await?;
    }
    Ok(caller)
}

async fn authorize_secret(
    state: &ApiState,
    secret: Option<&str>,
    access: RouteAccess,
) -> Result<Caller, Problem> {
    let Some(secret) = secret else {
        let nobody = Identity::of(proto::Caller::default(), None, &*state.local()?, state.clock())?;
        record_caller(nobody.shared_id());
        return Caller::authorized(Arc::new(nobody), access);
    };
    let view = state.local()?;
    let known = match state.last_caller().at(secret, state_position(&view)) {
        Some(known) => known,
        None => {
            // Boxed to keep the future small when the caller is cached.
            let known = Arc::new(Box::pin(identify(state, secret, &view)).await?);
            state.note_use(known.identity());
            // Neither an invocation's end nor an issuer's key rotation changes the revision.
            if !known.is_invocation() && known.identity().external_claims.is_empty() {
                state.last_caller().keep(secret, known.clone());
            }
            known
        }
    };
    // Record the caller even if authorization fails.
    record_caller(known.shared_id());
    let caller = Caller::authorized(known, access)?;
    if access.is_without_leader() || caller.is_service() {
        return Ok(caller);
    }
    if state.check_age(&caller).await.is_ok() {
        // The node may have caught up only after the view was taken.
        caller.confirm(&*state.local()?)?;
        return Ok(caller);
    }
    state.wait_until_recent().await?;
    // The entries that this node has just applied may have revoked the secret.
    let view = state.local()?;
    let known = Box::pin(identify(state, secret, &view)).await?;
    Caller::authorized(Arc::new(known), access)
}

/// Identifies a secondary API key that accompanies the caller's credential, using this node's local
/// state. It is not recorded as the caller.
pub fn key_holder(state: &ApiState, secret: &str) -> Result<Caller, Problem> {
    let (view, id) = (state.local()?, api_key_id(secret));
    if let Some(grant) = find_local_grant(state, &id) {
        return Caller::authorized(Arc::new(grant.identify(state, &view)?), RouteAccess::OPEN);
    }
    let identity = match find_local_caller(state, secret) {
        Some(identity) => identity,
        None if view.has_api_key(&id)? => proto::Caller { key_id: id, ..Default::default() },
        None => proto::Caller { client_key_id: id, ..Default::default() },
    };
    let known = Identity::of(identity, None, &view, state.clock())?;
    Caller::authorized(Arc::new(known), RouteAccess::OPEN)
}

/// Resolves a well-known key to its caller. Only a node in local mode accepts these keys.
fn find_local_caller(state: &ApiState, secret: &str) -> Option<proto::Caller> {
    state.options().local_mode.as_ref()?.find_caller(secret)
}

/// Verifies any key or token, and returns its holder. It is not recorded as the caller.
pub async fn credential_holder(state: &ApiState, secret: &str) -> Result<Caller, Problem> {
    let known = identify(state, secret, &*state.local()?).await?;
    Caller::authorized(Arc::new(known), RouteAccess::OPEN)
}

/// Resolves `secret` to an identity.
async fn identify(state: &ApiState, secret: &str, local: &StateView) -> Result<Identity, Problem> {
    if let Some(identity) = find_local_caller(state, secret) {
        return Identity::of(identity, None, local, state.clock());
    }
    let token = state.read_token(secret).await?;
    let issuer = match &token {
        Some(VerifiedToken::Own(claims)) => claims.invocation_node,
        Some(VerifiedToken::ThirdParty(_)) => None,
        None => opaque_token_issuer(secret),
    };
    let grant = match issuer {
        Some(node) => Some(find_grant(state, node, secret).await?),
        None => None,
    };
    let find = |view: &StateView| match (&grant, &token) {
        (Some(grant), _) => grant.identify(state, view),
        (None, Some(VerifiedToken::ThirdParty(token))) => {
            let identity =
                proto::Caller { external_claims: token.claims.clone(), ..Default::default() };
            Identity::of(identity, Some(token.until_ms), view, state.clock())
        }
        (None, Some(VerifiedToken::Own(claims))) => {
            let identity =
                proto::Caller { session_id: claims.session_id.clone(), ..Default::default() };
            Identity::of(identity, Some(claims.until_ms()), view, state.clock())
        }
        (None, None) if secret.len() > KEY_BYTES_MAX => Err(invalid_key()),
        (None, None) => {
            let id = api_key_id(secret);
            let identity = match view.has_api_key(&id)? {
                true => proto::Caller { key_id: id, ..Default::default() },
                false => proto::Caller { client_key_id: id, ..Default::default() },
            };
            Identity::of(identity, None, view, state.clock())
        }
    };
    if let Ok(known) = find(local) {
        return Ok(known);
    }
    // This node may not have applied a new key or session yet, so confirm with a linearizable read.
    let fresh = state.fresh(ReadConsistency::Linearizable).await?.view;
    find(&fresh).inspect_err(|_| state.last_caller().forget(secret))
}
