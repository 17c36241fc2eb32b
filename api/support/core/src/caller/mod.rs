//! The caller of a request: a service key, a scoped or publishable key, or a user's access token.
//! `Authorization: Bearer <key>` takes precedence over `apikey: <key>`.
//!
//! The caller is checked three times: on arrival, so that unauthorized requests are cheap; in the
//! view that serves a read ([`Caller::confirm`]); and when the leader decides a write.

mod access;
mod database_logins;
pub(crate) mod invocation_tokens;
pub(crate) mod keys;
mod operators;
mod read_only_keys;
mod third_party;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::credential::{ADMIN, AccessOperation, Principal};
use aerodb_engine::view::{ReadNotifications, StateView};
use aerodb_proto as proto;
use aerodb_raft::{Clock, SystemClock};
use arc_swap::ArcSwapOption;
use axum::extract::FromRequestParts;
use http::request::Parts;
use http::{HeaderMap, header};
use subtle::ConstantTimeEq;

use crate::rate_limits::RequestMeter;
use aerodb_api_http::address::client_network;
use aerodb_api_http::budget::{self, BudgetCaller};
use aerodb_api_http::error::{Code, Problem};

pub use access::{AccessTable, RouteAccess};
pub use database_logins::{DATABASE_LOGINS, DatabaseLogin, ScramVerifier};
pub use invocation_tokens::{
    InvocationGrant, InvocationToken, NODE_CLAIM, opaque_token_issuer, serve_token_lookups,
};
pub use keys::{AUDIENCE, KeySet, KeySetCache, RefreshToken, TokenClaims, create as create_keys};
pub use third_party::{ThirdPartyToken, ThirdPartyVerifier};

/// The request header that keeps SQL triggers from firing for the request's writes.
pub const SKIP_TRIGGERS: &str = "aerodb-skip-triggers";
/// Maximum length of an API key.
pub const KEY_BYTES_MAX: usize = 1_024;
/// Maximum staleness of the state that a node uses to authorize a caller.
pub(crate) const RIGHTS_AGE_MAX: Duration = Duration::from_secs(5);
/// State that is recent enough to authorize users.
pub(crate) const RECENT_STATE: aerodb_raft::ReadConsistency =
    aerodb_raft::ReadConsistency::Stale { max_staleness: Some(RIGHTS_AGE_MAX) };
/// Maximum length of an access token, which includes the user's metadata.
pub const TOKEN_BYTES_MAX: usize = 16 << 10;

/// A caller that is authorized for the route. Cheap to clone.
#[derive(Clone)]
pub struct Caller {
    known: Arc<Identity>,
    access: RouteAccess,
    /// The client network of an anonymous caller, used for quotas.
    network: Option<IpAddr>,
    /// The request has [`SKIP_TRIGGERS`]. The leader checks whether the caller may send it.
    pub(crate) skips_triggers: bool,
    /// The request settings that are visible to SQL policies and triggers.
    pub request_settings: Option<Arc<BTreeMap<String, String>>>,
    /// Receives the `pg_notify` calls of policies, if the request sends them.
    pub notifications: Option<ReadNotifications>,
    /// The user name of its PostgreSQL connection.
    login: Option<Arc<str>>,
    meter: RequestMeter,
}

/// Marks an internal request from an already authenticated caller. Requests from the network never
/// have this extension.
#[derive(Clone)]
pub struct Preauthenticated(pub Arc<Identity>);

/// The identity behind a credential.
pub struct Identity {
    /// The caller as recorded in commands.
    identity: proto::Caller,
    /// Identity to which cursors are bound.
    id: Arc<str>,
    who: Principal,
    /// The epoch and revision at which the identity was resolved.
    valid_at: (u64, u64),
    /// When the access token expires.
    until_ms: Option<u64>,
    /// The cluster clock.
    clock: Arc<dyn Clock>,
    /// Set for requests of a function that a developer deployed.
    limit: Option<RightsLimit>,
    /// The credential is an invocation token.
    is_invocation: bool,
}

/// A restriction on requests from a function that a developer deployed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RightsLimit {
    /// The function's own service key: everything that is not reserved for owners.
    NoOwnerRights,
    /// An admin's invocation token, limited to what a developer can do.
    Developer,
}

impl Identity {
    /// Resolves `identity` in `view`, or fails if it is not valid. An access token expires at
    /// `until_ms` according to `clock`, the cluster clock.
    pub fn of(
        identity: proto::Caller,
        until_ms: Option<u64>,
        view: &StateView,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, Problem> {
        let who = look_up(&identity, view, clock.now_ms())?;
        let id = match &who {
            Principal::Service => identity.key_id.as_str().into(),
            Principal::Scoped(_) => identity.client_key_id.as_str().into(),
            Principal::User(user) => format!("user {}", user.id).into(),
            Principal::Login(role) => format!("role {role}").into(),
            Principal::Anonymous => "anonymous".into(),
        };
        Ok(Self {
            identity,
            id,
            who,
            valid_at: state_position(view),
            until_ms,
            clock,
            limit: None,
            is_invocation: false,
        })
    }
}

impl Identity {
    /// The caller as recorded in commands.
    pub fn identity(&self) -> &proto::Caller {
        &self.identity
    }

    /// The caller ID used in logs and the audit log.
    pub(crate) fn shared_id(&self) -> &Arc<str> {
        &self.id
    }

    /// Whether the credential is an invocation token, which can expire without a revision change.
    pub(crate) fn is_invocation(&self) -> bool {
        self.is_invocation
    }

    /// Returns this identity without owner permissions, for functions that a developer deployed.
    pub fn for_developers(&self) -> Self {
        Self {
            identity: self.identity.clone(),
            id: self.id.clone(),
            who: self.who.clone(),
            clock: self.clock.clone(),
            limit: Some(RightsLimit::NoOwnerRights),
            ..*self
        }
    }
}

fn look_up(identity: &proto::Caller, view: &StateView, now_ms: u64) -> Result<Principal, Problem> {
    view.identify_caller(identity, now_ms)?.map_err(|invalid| {
        let code = Code::from_name(invalid.code()).unwrap_or(Code::Unauthorized);
        Problem::new(code, invalid.detail())
    })
}

/// Caches the most recently authenticated caller, to avoid repeated lookups at the same revision.
#[derive(Default)]
pub(crate) struct LastCaller(ArcSwapOption<(Box<str>, Arc<Identity>)>);

impl LastCaller {
    /// Returns the cached identity if it belongs to `secret` and was resolved at `place`, an epoch
    /// and revision.
    pub(crate) fn at(&self, secret: &str, place: (u64, u64)) -> Option<Arc<Identity>> {
        let last = self.0.load();
        let (known, caller) = last.as_deref()?;
        let is_known = caller.valid_at == place && is_same(known, secret);
        (is_known && caller.until_ms.is_none_or(|until| caller.clock.now_ms() < until))
            .then(|| caller.clone())
    }

    /// Caches `known` as the identity of `secret`.
    pub(crate) fn keep(&self, secret: &str, known: Arc<Identity>) {
        self.0.store(Some(Arc::new((secret.into(), known))));
    }

    /// Evicts a key that is no longer valid.
    pub(crate) fn forget(&self, secret: &str) {
        if self.0.load().as_deref().is_some_and(|(known, _)| is_same(known, secret)) {
            self.0.store(None);
        }
    }
}

/// Compares in constant time, revealing only the length.
fn is_same(known: &str, secret: &str) -> bool {
    known.as_bytes().ct_eq(secret.as_bytes()).into()
}

impl fmt::Debug for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Caller").field(&self.id()).finish()
    }
}

impl Caller {
    /// Authorizes `known` for a route.
    pub fn authorized(known: Arc<Identity>, access: RouteAccess) -> Result<Self, Problem> {
        access.check(&known.who)?;
        let exceeds_limit = match known.limit {
            Some(RightsLimit::NoOwnerRights) => access.is_for_owners(),
            Some(RightsLimit::Developer) => !access.admits_developers(),
            None => false,
        };
        if exceeds_limit {
            return Err(Problem::new(
                Code::Forbidden,
                "functions deployed by a developer cannot use this route; ask an owner to deploy \
                 the function",
            ));
        }
        let meter = RequestMeter::default();
        Ok(Self {
            known,
            access,
            network: None,
            skips_triggers: false,
            request_settings: None,
            notifications: None,
            login: None,
            meter,
        })
    }

    /// The caller as recorded in commands.
    pub fn identity(&self) -> proto::Caller {
        proto::Caller { operates: self.access.is_for_operators(), ..self.known.identity.clone() }
    }

    /// Identity to which cursors are bound.
    pub fn id(&self) -> &str {
        &self.known.id
    }

    /// Whether the caller's access token has expired.
    pub fn has_expired(&self) -> bool {
        self.known.until_ms.is_some_and(|until| until < self.now_ms())
    }

    /// The caller's role in policies.
    pub fn role(&self) -> &str {
        match &self.known.who {
            Principal::Anonymous => "anon",
            Principal::User(user) => &user.role,
            Principal::Scoped(_) => "scoped",
            Principal::Login(_) => "login",
            Principal::Service => "service_role",
        }
    }

    /// The user ID, if the caller is a user.
    pub fn user_id(&self) -> Option<&str> {
        match &self.known.who {
            Principal::User(user) => Some(&user.id),
            _ => None,
        }
    }

    /// Whether the caller is a user of a third-party issuer, who has no account or session here.
    pub fn is_third_party(&self) -> bool {
        !self.known.identity.external_claims.is_empty()
    }

    /// Whether the caller has claims from a third-party issuer or an access token hook. They are
    /// renewed only with the token, so they must not outlive it.
    pub(crate) fn has_token_bound_claims(&self) -> bool {
        #[derive(serde::Deserialize)]
        struct SessionClaims {
            role: Option<serde::de::IgnoredAny>,
            claims: Option<serde::de::IgnoredAny>,
        }
        let Principal::User(user) = &self.known.who else { return false };
        serde_json::from_slice::<SessionClaims>(&user.session)
            .is_ok_and(|session| session.role.is_some() || session.claims.is_some())
            || self.is_third_party()
    }

    /// Whether this is a service key.
    pub fn is_service(&self) -> bool {
        matches!(self.known.who, Principal::Service)
    }

    /// Whether this is a service key or an admin who can manage collections.
    pub fn is_developer(&self) -> bool {
        self.known.who.is_developer()
    }

    /// The SQL role that has logged in with its password.
    pub fn login_role(&self) -> Option<&str> {
        self.known.who.login_role()
    }

    /// Whether it can send SQL statements that write.
    pub fn can_run_transactions(&self) -> bool {
        self.known.who.can_run_transactions()
    }

    /// Whether this is a read-only key.
    pub fn is_read_only_key(&self) -> bool {
        self.known.who.is_read_only_key()
    }

    /// Whether this is a service key or an owner.
    pub fn is_owner(&self) -> bool {
        self.known.who.is_owner() && self.known.limit.is_none()
    }

    /// Whether this is a service key or an admin, including one who has yet to pass MFA.
    pub fn is_operator_account(&self) -> bool {
        self.is_service() || self.role() == ADMIN
    }

    /// Whether the credential, if there is one, is an end user's token or a publishable key.
    pub fn has_app_credential(&self) -> bool {
        let Identity { who, is_invocation, .. } = &*self.known;
        let is_of_app = match who {
            Principal::User(_) => !self.is_operator_account(),
            Principal::Anonymous => true,
            Principal::Scoped(_) | Principal::Login(_) | Principal::Service => false,
        };
        is_of_app && !is_invocation
    }

    /// Whether the credential is an invocation token.
    pub fn has_invocation_token(&self) -> bool {
        self.known.is_invocation
    }

    /// Whether the credential is an admin's invocation token that is limited to developer
    /// rights.
    pub fn is_limited_to_developer(&self) -> bool {
        self.known.limit == Some(RightsLimit::Developer)
    }

    /// The cluster time, in milliseconds since the Unix epoch.
    pub fn now_ms(&self) -> u64 {
        self.known.clock.now_ms()
    }

    /// Sets the caller's client network from its IP `address`.
    pub fn with_address(self, address: Option<IpAddr>) -> Self {
        Self { network: address.map(client_network), ..self }
    }

    /// Whether the caller has not signed in.
    pub fn is_anonymous(&self) -> bool {
        matches!(self.known.who, Principal::Anonymous)
    }

    /// The key for per-caller quotas. Service keys have no quota.
    pub(crate) fn quota_key(&self) -> Option<Cow<'_, str>> {
        match self.known.who {
            Principal::Service | Principal::Login(_) => None,
            Principal::Anonymous => Some(self.network?.to_string().into()),
            Principal::User(_) | Principal::Scoped(_) => Some(self.id().into()),
        }
    }

    /// Counts the caller's request against the rate limit rules.
    pub fn meter(&self) -> &RequestMeter {
        &self.meter
    }

    pub(crate) fn with_meter(self, meter: RequestMeter) -> Self {
        Self { meter, ..self }
    }

    /// The caller for one of several independent writes in a request, such as a line of NDJSON.
    /// Rate limits count each of them.
    pub fn for_next_write(&self) -> Self {
        self.clone().with_meter(self.meter.split_off())
    }

    /// Whether the request has the [`SKIP_TRIGGERS`] header, as those of a migration do.
    pub fn skips_triggers(&self) -> bool {
        self.skips_triggers
    }

    /// Applies the request's [`SKIP_TRIGGERS`] header to this caller's writes.
    pub fn with_trigger_header(self, headers: &HeaderMap) -> Result<Self, Problem> {
        let skips_triggers = match headers.get(SKIP_TRIGGERS).map(|value| value.as_bytes()) {
            None | Some(b"false") => false,
            Some(b"true") => true,
            Some(_) => {
                return Err(Problem::header("Aerodb-Skip-Triggers", "expected `true` or `false`"));
            }
        };
        Ok(Self { skips_triggers, ..self })
    }

    /// Sets what `current_setting` returns in policies, and in the triggers of this caller's
    /// writes.
    pub fn with_request_settings(self, settings: BTreeMap<String, String>) -> Self {
        Self { request_settings: Some(Arc::new(settings)), ..self }
    }

    /// `view` with the settings and notifications of this caller's request, for its policies.
    pub fn attach_settings(&self, view: &Arc<StateView>) -> Arc<StateView> {
        let attached = self.request_settings.as_ref().and_then(|it| view.with_request_settings(it));
        let view = attached.map_or_else(|| view.clone(), Arc::new);
        match &self.notifications {
            Some(notifications) => Arc::new(view.with_notifications(notifications)),
            None => view,
        }
    }

    /// Admins and admin routes are never limited, so no rule can lock them out.
    pub(crate) fn is_exempt_from_rate_limits(&self) -> bool {
        self.access.is_for_operators()
            || (!self.is_service() && self.known.who.operator().is_some())
    }

    /// Charges the current request to this caller's share of the memory budgets. Anonymous requests
    /// stay charged to their IP address.
    pub fn charge_request(&self) {
        if !self.is_anonymous() {
            budget::charge_to(self.budget_caller());
        }
    }

    pub(crate) fn budget_caller(&self) -> BudgetCaller {
        match self.known.who {
            Principal::Anonymous => BudgetCaller::Network(self.network),
            Principal::Service | Principal::Login(_) => {
                BudgetCaller::Service(self.known.id.clone())
            }
            Principal::User(_) | Principal::Scoped(_) => {
                BudgetCaller::Client(self.known.id.clone())
            }
        }
    }

    /// Whether column privileges hide the primary key of `collection` from the caller. This only
    /// chooses how a request runs; the engine enforces the privileges.
    pub fn is_key_hidden(&self, collection: &proto::Collection) -> bool {
        aerodb_engine::field_access::is_key_hidden(collection, &self.known.who)
    }

    /// Whether row-level security policies apply to this caller.
    pub fn is_bound_by_policies(&self) -> bool {
        self.known.who.is_bound_by_policies()
    }

    /// The error for an operation that this caller is not allowed to perform.
    pub fn operation_denied(&self, operation: AccessOperation, collection: &str) -> Problem {
        let operation = operation.name();
        match self.known.who {
            Principal::Anonymous => {
                let detail = format!(
                    "no policy of {collection:?} allows anonymous callers to {operation} \
                     documents: sign in or send an API key"
                );
                Problem::new(Code::Unauthorized, detail)
            }
            Principal::User(_) => {
                let detail = format!(
                    "no policy of {collection:?} allows this user to {operation} documents"
                );
                Problem::new(Code::Forbidden, detail)
            }
            Principal::Scoped(_) | Principal::Login(_) | Principal::Service => {
                let detail = format!(
                    "this API key is not allowed to {operation} documents in {collection:?}"
                );
                Problem::new(Code::Forbidden, detail)
            }
        }
    }

    /// The error for an operation that no policy of `collection` allows. For a SQL table, it names
    /// the `GRANT` if one is missing.
    pub(crate) fn report_closed(
        &self,
        view: &StateView,
        collection: &proto::Collection,
        operation: AccessOperation,
    ) -> Problem {
        let problem = self.operation_denied(operation, &collection.name);
        match view.suggest_grant(collection, &self.known.who, operation) {
            Some(hint) => Problem::new(
                problem.code(),
                format!("permission denied for table {}. {hint}", collection.name),
            ),
            None => problem,
        }
    }

    /// The error for a missing collection. Anonymous callers are told to sign in instead.
    pub(crate) fn no_collection(&self, collection: &str) -> Problem {
        match self.known.who {
            Principal::Anonymous => self.operation_denied(AccessOperation::Select, collection),
            _ => Problem::collection_not_found(collection),
        }
    }

    /// This caller on a PostgreSQL connection with the user name `login`.
    pub fn with_login(self, login: &str) -> Self {
        Self { login: Some(login.into()), ..self }
    }

    /// The user name of its PostgreSQL connection. `None` for an HTTP request.
    pub fn login(&self) -> Option<&str> {
        self.login.as_deref()
    }

    /// A caller with a revoked key, for tests.
    pub fn revoked() -> Self {
        let identity = proto::Caller { key_id: "revoked".into(), ..Default::default() };
        let known = Identity {
            identity,
            id: "revoked".into(),
            who: Principal::Service,
            valid_at: (0, 0),
            until_ms: None,
            clock: Arc::new(SystemClock::new()),
            limit: None,
            is_invocation: false,
        };
        Self {
            known: Arc::new(known),
            access: RouteAccess::default(),
            network: None,
            skips_triggers: false,
            request_settings: None,
            notifications: None,
            login: None,
            meter: RequestMeter::default(),
        }
    }

    /// The revision that this node had applied when it authenticated the request.
    pub fn arrival_revision(&self) -> u64 {
        self.known.valid_at.1
    }

    /// Checks that the caller is still authorized in `view`.
    pub fn confirm(&self, view: &StateView) -> Result<(), Problem> {
        // An epoch and revision identify the same state on every node.
        if state_position(view) == self.known.valid_at {
            return Ok(());
        }
        match self.known.who {
            Principal::Service if view.has_api_key(&self.known.identity.key_id)? => Ok(()),
            Principal::Service => Err(invalid_key()),
            _ => self.who(view).map(drop),
        }
    }

    /// Identifies the caller in `view`, if it is still valid.
    pub fn who(&self, view: &StateView) -> Result<Principal, Problem> {
        let who = match state_position(view) == self.known.valid_at {
            true => self.known.who.clone(),
            false => look_up(&self.known.identity, view, self.now_ms())?,
        };
        self.access.check(&who)?;
        Ok(who)
    }

    /// Resolves the caller again in `view`. Returns `None` if nothing has changed.
    pub fn resolve_again(&self, view: &StateView) -> Result<Option<Self>, Problem> {
        if state_position(view) == self.known.valid_at {
            return Ok(None);
        }
        let Identity { identity, until_ms, who, clock, .. } = &*self.known;
        let known = Identity::of(identity.clone(), *until_ms, view, clock.clone())?;
        let known =
            Identity { limit: self.known.limit, is_invocation: self.known.is_invocation, ..known };
        self.access.check(&known.who)?;
        Ok((known.who != *who).then(|| Self {
            known: Arc::new(known),
            access: self.access,
            network: self.network,
            skips_triggers: self.skips_triggers,
            request_settings: self.request_settings.clone(),
            notifications: self.notifications.clone(),
            login: self.login.clone(),
            meter: self.meter.clone(),
        }))
    }

    /// Rejects a scoped key whose scope excludes `operation` on `collection`, whether or not the
    /// collection exists.
    pub fn check(
        &self,
        who: &Principal,
        operation: AccessOperation,
        collection: &str,
    ) -> Result<(), Problem> {
        match who.is_bound_by_policies() || who.may(operation, collection) {
            true => Ok(()),
            false => Err(self.operation_denied(operation, collection)),
        }
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Caller {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        let caller = parts.extensions.get::<Caller>().cloned();
        let caller = caller.ok_or_else(|| {
            Problem::internal(
                "the route requires a caller but is not wrapped in `authenticate::require`",
            )
        })?;
        caller.with_trigger_header(&parts.headers)
    }
}

/// The epoch and revision of a view.
pub fn state_position(view: &StateView) -> (u64, u64) {
    (view.epoch(), view.revision())
}

/// The error for an unknown or revoked key.
pub fn invalid_key() -> Problem {
    Problem::new(Code::Unauthorized, "the API key is invalid or has been revoked")
}

/// Extracts the API key or access token from the request headers.
pub fn secret(headers: &HeaderMap) -> Result<Option<&str>, Problem> {
    let value = match headers.get(header::AUTHORIZATION) {
        Some(value) => {
            let text = value.to_str().map_err(|_| invalid_key())?;
            let (scheme, key) = text.split_once(' ').unwrap_or((text, ""));
            if !scheme.eq_ignore_ascii_case("bearer") {
                return Err(Problem::new(
                    Code::Unauthorized,
                    "invalid Authorization header: expected `Bearer <key>`",
                ));
            }
            Some(key.trim())
        }
        None => match headers.get("apikey") {
            Some(value) => Some(value.to_str().map_err(|_| invalid_key())?.trim()),
            None => None,
        },
    };
    match value {
        Some(key) if key.is_empty() || key.len() > TOKEN_BYTES_MAX => Err(invalid_key()),
        other => Ok(other),
    }
}

#[cfg(test)]
mod tests {
    use http::{HeaderName, HeaderValue};

    use super::*;

    fn check(lines: &[(&'static str, &str)]) -> Result<Option<String>, Code> {
        let line = |&(name, value): &(&'static str, &str)| {
            (HeaderName::from_static(name), HeaderValue::from_str(value).unwrap())
        };
        let headers = HeaderMap::from_iter(lines.iter().map(line));
        secret(&headers).map(|key| key.map(str::to_owned)).map_err(|problem| problem.code())
    }

    #[test]
    fn credentials_come_in_authorization_or_apikey_header() {
        assert_eq!(check(&[]), Ok(None));
        assert_eq!(check(&[("authorization", "Bearer k1")]), Ok(Some("k1".into())));
        assert_eq!(check(&[("authorization", "bearer  k1 ")]), Ok(Some("k1".into())));
        assert_eq!(check(&[("apikey", "k2")]), Ok(Some("k2".into())));
        assert_eq!(
            check(&[("authorization", "Bearer k1"), ("apikey", "k2")]),
            Ok(Some("k1".into()))
        );
    }

    #[test]
    fn credentials_in_other_forms_are_refused() {
        let long = format!("Bearer {}", "x".repeat(TOKEN_BYTES_MAX + 1));
        for bad in ["Basic YTpi", "Bearer", "Bearer ", "", &long] {
            assert_eq!(check(&[("authorization", bad)]), Err(Code::Unauthorized), "{bad}");
        }
        assert_eq!(check(&[("apikey", "")]), Err(Code::Unauthorized));
    }
}
