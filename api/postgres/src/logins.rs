//! Finds logins, throttles failed attempts, and audits successful ones.

use std::net::IpAddr;
use std::sync::LazyLock;
use std::time::Duration;

use aerodb_api_core::audit::record_action;
use aerodb_api_core::caller::{Caller, DatabaseLogin, ScramVerifier};
use aerodb_api_core::rate_limits::{BucketCost, LeakyBuckets};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::address::client_network;
use aerodb_api_http::error::Problem;
use aerodb_engine::StateView;
use aerodb_engine::credential::list_login_roles;
use aerodb_engine::view::api_key_id;
use parking_lot::Mutex;
use serde_json::json;

/// The name of the only database.
pub(crate) const DATABASE_NAME: &str = "postgres";
/// The well-known user name and password of the Supabase CLI.
const LOCAL_CREDENTIAL: &str = "postgres";

/// The failed attempts after which a network is throttled.
const FAILURES_MAX: u64 = 10;
/// One failure is forgiven in this time.
const FAILURE_MS: u64 = 30_000;
/// The wait before each attempt of a throttled network. Its valid logins still succeed, because
/// the address can be a load balancer's.
pub(crate) const THROTTLE_DELAY: Duration = Duration::from_secs(1);
/// Pools reconnect constantly, so a node audits a key and network once in this time.
const AUDIT_INTERVAL_MS: u64 = 3_600_000;

/// The connection string of a local development node that listens on `address`.
pub fn build_local_url(address: &str) -> String {
    format!("postgresql://{LOCAL_CREDENTIAL}:{LOCAL_CREDENTIAL}@{address}/{DATABASE_NAME}")
}

/// The service key that the well-known login stands for, if this node accepts it.
pub(crate) fn find_local_key(state: &ApiState) -> Option<&str> {
    let mode = state.options().local_mode.as_ref()?;
    mode.keys.is_some().then_some(mode.service_key.as_str())
}

/// What a client must prove, and the caller that it then is.
pub(crate) struct LoginCredential {
    pub(crate) verifier: ScramVerifier,
    pub(crate) caller: aerodb_proto::Caller,
}

/// Finds the login of `user`. On a local development node, `postgres` is the well-known login for
/// clients on loopback.
pub(crate) fn find_login(
    state: &ApiState,
    view: &StateView,
    user: &str,
    address: IpAddr,
) -> Result<Option<LoginCredential>, Problem> {
    static LOCAL_LOGIN: LazyLock<DatabaseLogin> =
        LazyLock::new(|| DatabaseLogin::new(LOCAL_CREDENTIAL, LOCAL_CREDENTIAL));
    let of_key = match find_local_key(state) {
        Some(key) if user == LOCAL_CREDENTIAL && address.is_loopback() => {
            Some(DatabaseLogin { key_id: api_key_id(key), ..LOCAL_LOGIN.clone() })
        }
        _ => DatabaseLogin::find(view, user)?,
    };
    Ok(match of_key {
        Some(login) => {
            Some(LoginCredential { caller: login.to_caller(), verifier: login.verifier })
        }
        None => find_role_login(state, user),
    })
}

/// Finds the password of the SQL role `user`, unless it has expired.
fn find_role_login(state: &ApiState, user: &str) -> Option<LoginCredential> {
    let catalog = state.catalog();
    let role = list_login_roles(catalog.sql_definitions()).find(|role| role.name == user)?;
    if role.valid_until_micros.is_some_and(|end| end / 1_000 < state.now_ms().cast_signed()) {
        return None;
    }
    let password = role.password.as_ref()?;
    let caller = aerodb_proto::Caller { password_id: password.id.clone(), ..Default::default() };
    Some(LoginCredential { verifier: ScramVerifier::parse(&password.verifier)?, caller })
}

/// The verifier that `user` is offered if it has no login. The password of a role can be guessed,
/// unlike a key. So once a role has one, this salt must look as random as that of the role.
pub(crate) async fn build_decoy(state: &ApiState, user: &str) -> Result<ScramVerifier, Problem> {
    if list_login_roles(state.catalog().sql_definitions()).next().is_none() {
        return Ok(ScramVerifier::for_unknown_user(user));
    }
    let seed = state.token_keys().await?.keyed_digest("database login salt", user);
    Ok(ScramVerifier::for_unknown_user(&seed))
}

/// Whether a login role has `CONNECT` on the database.
pub(crate) fn can_connect(state: &ApiState, role: &str) -> bool {
    let catalog = state.catalog();
    let access = catalog.sql_definitions().and_then(|it| it.login_access.as_deref());
    access.is_some_and(|access| access.roles.iter().any(|it| it.name == role && it.can_connect))
}

/// The `CONNECTION LIMIT` of a login role, if it has one.
pub(crate) fn find_connection_limit(state: &ApiState, role: &str) -> Option<usize> {
    let catalog = state.catalog();
    let limit =
        list_login_roles(catalog.sql_definitions()).find(|it| it.name == role)?.connection_limit;
    limit.map(|count| count as usize)
}

/// An event that a leaky bucket rate-limits. Buckets are measured in milliseconds: each event adds
/// a fixed duration, which drains as time passes.
#[derive(Clone, PartialEq, Eq, Hash)]
enum LoginEvent {
    Failure { network: IpAddr },
    Audit { network: IpAddr, key_id: String },
}

impl BucketCost for LoginEvent {
    type Key = Self;

    fn key(&self) -> &Self {
        self
    }

    fn amount(&self) -> u64 {
        match self {
            Self::Failure { .. } => FAILURE_MS,
            Self::Audit { .. } => AUDIT_INTERVAL_MS,
        }
    }

    fn capacity(&self) -> u64 {
        match self {
            Self::Failure { .. } => FAILURES_MAX * FAILURE_MS,
            Self::Audit { .. } => AUDIT_INTERVAL_MS,
        }
    }
}

/// Counts this node's recent failed logins and audit entries, by client network.
#[derive(Default)]
pub(crate) struct LoginGuard(Mutex<LeakyBuckets<LoginEvent>>);

impl LoginGuard {
    /// Whether the network of `address` has used up its failures. The check does not count as one.
    pub(crate) fn is_throttled(&self, address: IpAddr, now_ms: u64) -> bool {
        let failure = [LoginEvent::Failure { network: client_network(address) }];
        let mut buckets = self.0.lock();
        // Test whether one more failure would fit, and undo it if so.
        buckets.take(&failure, now_ms).map(|()| buckets.give_back(&failure)).is_err()
    }

    /// Counts a failure. It is not logged while the network is throttled, to avoid flooding the
    /// log.
    pub(crate) fn record_failure(&self, address: IpAddr, now_ms: u64) {
        let failure = LoginEvent::Failure { network: client_network(address) };
        if self.0.lock().take(&[failure], now_ms).is_ok() {
            tracing::warn!(%address, "password authentication failed on the PostgreSQL port");
        }
    }

    /// Marks the key as used, and writes an audit entry unless there is a recent one.
    pub(crate) fn record_success(
        &self,
        state: &ApiState,
        caller: Caller,
        user: String,
        address: IpAddr,
    ) {
        state.note_use(&caller.identity());
        let audit =
            LoginEvent::Audit { network: client_network(address), key_id: caller.id().to_owned() };
        if self.0.lock().take(&[audit], state.now_ms()).is_ok() {
            let state = state.clone();
            let detail = json!({ "address": address, "node": state.node_id() });
            tokio::spawn(async move {
                record_action(&state, &caller, "database_login", &user, detail).await;
            });
        }
    }
}
