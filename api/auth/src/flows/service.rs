//! Reads and writes that the handlers of this service share.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use aerodb_engine::StateView;
use aerodb_engine::credential::{Principal, SessionUser, USERS};
use aerodb_engine::filter::Filter;
use aerodb_engine::json::Value;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_engine::view::ListQuery;
use aerodb_raft::ReadConsistency;
use axum::extract::{FromRequest, FromRequestParts, Request};
use bytes::Bytes;
use http::header;
use http::request::Parts;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use super::credential_domains::AskingPage;
use super::rate_limits::AttemptLimiter;
use super::sign_in_failures::SignInFailureLog;
use crate::model::account::{SECRETS, UserAccount, UserSecrets, identity_key};
use crate::model::error::{AuthError, AuthFailure};
use crate::model::password::HashWorker;
use crate::model::phone::PHONE_PROVIDER;
use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::address;
use aerodb_api_http::error::{Code, Problem};

/// Users whose answers are kept.
const SHOWN_MAX: usize = 500;
/// Users that may claim one new address: each one's code is compared.
const CLAIMANTS_MAX: usize = 5;
/// Attempts of a write that conflicts with other writes.
pub(crate) const ATTEMPTS: usize = 8;
/// The codes of a write that lost a race: a document that it read has changed or been deleted.
pub(crate) const RACE_CODES: &[Code] = &[Code::Conflict, Code::NotFound];
/// Bytes of a body of this service.
const BODY_BYTES_MAX: usize = 256 << 10;

/// Users as clients see them, by their documents: apps ask for their user with every page.
#[derive(Clone, Default)]
pub struct UserCache(Arc<Mutex<HashMap<Bytes, Bytes>>>);

impl UserCache {
    /// The answer for a user's document.
    pub(crate) fn of(&self, document: &Bytes) -> Result<Bytes, AuthFailure> {
        if let Some(known) = self.0.lock().get(document) {
            return Ok(known.clone());
        }
        let shown = read::<UserAccount>(document)?.user_json();
        let shown = Bytes::from(serde_json::to_vec(&shown).map_err(Problem::internal)?);
        let mut known = self.0.lock();
        if known.len() >= SHOWN_MAX {
            known.clear();
        }
        known.insert(document.clone(), shown.clone());
        Ok(shown)
    }
}

/// State shared by all requests of this service.
#[derive(Clone)]
pub(crate) struct AuthServiceState {
    pub(crate) shown: UserCache,
    pub(crate) hasher: HashWorker,
    pub(crate) attempts: AttemptLimiter,
    pub(crate) failures: SignInFailureLog,
}

/// This service, as a request finds it.
#[derive(Clone)]
pub(crate) struct AuthService {
    pub(crate) state: ApiState,
    pub(crate) shown: UserCache,
    pub(crate) hasher: HashWorker,
    pub(crate) attempts: AttemptLimiter,
    pub(crate) failures: SignInFailureLog,
    /// Where the client is.
    pub(crate) address: Option<IpAddr>,
    pub(crate) caller: Caller,
    pub(crate) user_agent: String,
    pub(crate) page: AskingPage,
}

impl FromRequestParts<ApiState> for AuthService {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &ApiState) -> Result<Self, Problem> {
        let shared = parts.extensions.get::<AuthServiceState>().cloned();
        let AuthServiceState { shown, hasher, attempts, failures } =
            shared.ok_or_else(|| Problem::internal("an auth route is missing its middleware"))?;
        let user_agent =
            parts.headers.get(header::USER_AGENT).and_then(|value| value.to_str().ok());
        Ok(Self {
            state: state.clone(),
            shown,
            hasher,
            attempts,
            failures,
            address: address::client(
                &parts.extensions,
                &parts.headers,
                &state.options().trusted_proxies,
            ),
            user_agent: user_agent.unwrap_or_default().to_owned(),
            page: AskingPage::of(parts),
            caller: Caller::from_request_parts(parts, state).await?,
        })
    }
}

impl AuthService {
    /// Linearizable view, with everything that any client was told before now: each call may come
    /// to another node.
    pub(crate) async fn fresh(&self) -> Result<Arc<StateView>, Problem> {
        Ok(self.state.fresh(ReadConsistency::Linearizable).await?.view)
    }

    /// Builds a write from a linearizable view and commits it on behalf of the caller. If it fails
    /// with one of the `retried` codes, builds it again from a newer view.
    pub(crate) async fn write_with_retry<T>(
        &self,
        retried: &[Code],
        build: impl Fn(&StateView) -> Result<(SystemWrite, T), AuthFailure>,
    ) -> Result<T, AuthFailure> {
        for _ in 0..ATTEMPTS {
            let view = self.fresh().await?;
            let (write, result) = build(&view)?;
            match self.state.write_as_service(write, Some(&self.caller)).await {
                Ok(_) => return Ok(result),
                Err(problem) if retried.contains(&problem.code()) => {}
                Err(problem) => return Err(problem.into()),
            }
        }
        Err(contended().into())
    }

    /// Commits `write` on behalf of the caller. Returns false if it lost a race with another write.
    pub(crate) async fn try_write(&self, write: SystemWrite) -> Result<bool, AuthFailure> {
        match self.state.write_as_service(write, Some(&self.caller)).await {
            Ok(_) => Ok(true),
            Err(problem) if RACE_CODES.contains(&problem.code()) => Ok(false),
            Err(problem) => Err(problem.into()),
        }
    }

    /// The calling user's account, as `view` has it, and the id of the session. Everything that
    /// manages the caller's own account starts here.
    pub(crate) fn signed_in(&self, view: &StateView) -> Result<(UserAccount, String), AuthFailure> {
        let user = user_of(&self.caller, view)?;
        // With a new password or passkey the function's deployer could sign in as this operator.
        if self.caller.is_limited_to_developer() {
            let message = "A function deployed by a developer cannot manage an operator's account";
            return Err(AuthError::new(403, "not_admin", message).into());
        }
        Ok((read(&user.user)?, user.session_id))
    }
}

/// The calling user, as it is stored in `view`.
pub(crate) fn user_of(caller: &Caller, view: &StateView) -> Result<SessionUser, AuthFailure> {
    if caller.is_third_party() {
        let message = "This user is managed by a third-party issuer and has no account here";
        return Err(AuthError::new(403, "user_not_found", message).into());
    }
    match caller.who(view)? {
        Principal::User(user) => Ok(user),
        _ => Err(AuthError::new(
            401,
            "no_authorization",
            "This endpoint requires a user access token",
        )
        .into()),
    }
}

/// An extractor for the JSON body and the query parameters. See [`read_body`].
pub(crate) struct AuthBody<T>(pub(crate) T, pub(crate) QueryParams);

impl<T: DeserializeOwned + Send> FromRequest<ApiState> for AuthBody<T> {
    type Rejection = AuthFailure;

    async fn from_request(request: Request, state: &ApiState) -> Result<Self, AuthFailure> {
        let (body, params) = read_body(state, request).await?;
        Ok(Self(body, params))
    }
}

/// Parses the body as JSON, regardless of its `Content-Type`. An empty body is an empty object.
pub(crate) async fn read_body<T: DeserializeOwned>(
    state: &ApiState,
    request: Request,
) -> Result<(T, QueryParams), AuthFailure> {
    let (parts, body) = request.into_parts();
    let params = QueryParams::parse(parts.uri.query())?;
    let body = body::read_body(state, &parts.headers, body, BODY_BYTES_MAX).await?;
    let text = if body.bytes.trim_ascii().is_empty() { b"{}" } else { &body.bytes[..] };
    let read = serde_json::from_slice(text);
    Ok((
        read.map_err(|error| {
            AuthError::new(400, "bad_json", format!("Could not read the body: {error}"))
        })?,
        params,
    ))
}

/// The document `id` of a system collection.
pub(crate) fn find_document<T: DeserializeOwned>(
    view: &StateView,
    collection: &SystemCollection,
    id: &str,
) -> Result<Option<T>, AuthFailure> {
    Ok(collection.get(view, id)?)
}

pub(crate) fn read<T: DeserializeOwned>(document: &[u8]) -> Result<T, AuthFailure> {
    Ok(serde_json::from_slice(document).map_err(Problem::internal)?)
}

pub(crate) fn find_account(view: &StateView, id: &str) -> Result<Option<UserAccount>, AuthFailure> {
    find_document(view, &USERS, id)
}

/// Returns a user's secrets, which are empty if none are stored.
pub(crate) fn secrets_of(view: &StateView, user: &str) -> Result<UserSecrets, AuthFailure> {
    Ok(SECRETS.get::<UserSecrets>(view, user)?.unwrap_or_default())
}

/// Accounts whose field `name` has this value, at most `limit`. Each of these fields has an index.
fn find_by(
    view: &StateView,
    name: &str,
    value: &str,
    limit: usize,
) -> Result<Vec<UserAccount>, AuthFailure> {
    let Some(collection) = view.system_collection(USERS.name) else { return Ok(Vec::new()) };
    let filter = Filter::parse(&Value::Object(vec![(name.to_owned(), value.into())]))
        .map_err(Problem::internal)?;
    let page = view.list(
        &collection,
        &ListQuery { filter: Some(filter), ..ListQuery::of(limit) },
        &|| false,
    )?;
    page.items.iter().map(|document| read(document)).collect()
}

pub(crate) fn find_by_email(
    view: &StateView,
    email: &str,
) -> Result<Option<UserAccount>, AuthFailure> {
    Ok(find_by(view, "email", email, 1)?.pop())
}

/// Users that have asked for this address and not confirmed it yet.
pub(crate) fn find_by_new_email(
    view: &StateView,
    email: &str,
) -> Result<Vec<UserAccount>, AuthFailure> {
    find_by(view, "new_email", email, CLAIMANTS_MAX)
}

/// The user that signs in with this identity.
pub(crate) fn find_by_identity(
    view: &StateView,
    provider: &str,
    subject: &str,
) -> Result<Option<UserAccount>, AuthFailure> {
    Ok(find_by(view, "identity_keys", &identity_key(provider, subject), 1)?.pop())
}

/// The user who has this number, confirmed or not.
pub(crate) fn find_by_phone(
    view: &StateView,
    phone: &str,
) -> Result<Option<UserAccount>, AuthFailure> {
    find_by_identity(view, PHONE_PROVIDER, phone)
}

/// The user with this email address, or with this phone number after a `+`.
pub(crate) fn find_by_login(
    view: &StateView,
    login: &str,
) -> Result<Option<UserAccount>, AuthFailure> {
    match login.strip_prefix('+').filter(|_| !login.contains('@')) {
        Some(phone) => find_by_phone(view, phone),
        None => find_by_email(view, login),
    }
}

/// Random id, which cannot be guessed.
pub(crate) fn random_id() -> String {
    uuid::Builder::from_random_bytes(rand::random()).into_uuid().to_string()
}

/// Error of a write that has conflicted with other writes too often.
pub(crate) fn contended() -> Problem {
    Problem::new(Code::Overloaded, "the account is being modified concurrently: retry the request")
}
