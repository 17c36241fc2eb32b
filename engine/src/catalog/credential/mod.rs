//! Authentication: resolves an API key, session or third-party JWT to a [`Principal`].
//!
//! Reads and writes both use [`identify`] on the replicated state. A revoked key or session, a ban
//! and a role change therefore take effect at the same revision on every node.
//!
//! An *operator* is a user with the role `admin`, who administers the cluster with the permissions
//! of an [`OperatorRole`].

pub(crate) mod assumed;
mod third_party;

use std::sync::{Arc, LazyLock};

use aerodb_proto as proto;
use bytes::Bytes;

use crate::catalog::API_KEYS_NAME;
use crate::catalog::policy::FunctionOwner;
use crate::document::body;
use crate::document::input::SystemCollection;
use crate::document::json::{MemberNames, Value};
use crate::storage::error::Error;

/// Service keys. Restricted keys must not be stored here, because every key in this collection
/// has full access.
pub const SERVICE_KEYS: SystemCollection =
    SystemCollection { name: API_KEYS_NAME, indexes: &[], history_seconds: 0 };

/// Publishable, scoped and read-only keys, by the digest of the key
/// ([`crate::query::view::api_key_id`]). They are deleted at `expires_at`.
pub const CLIENT_KEYS: SystemCollection = SystemCollection {
    name: "_client_keys",
    indexes: &[r#"{"name":"expiry","fields":["expires_at"],"ttl_seconds":0}"#],
    history_seconds: 0,
};

/// Application users by ID. Their secrets are in [`USER_SECRETS`].
pub const USERS: SystemCollection = SystemCollection {
    name: "_users",
    indexes: &[
        r#"{"name":"email","fields":["email"],"unique":true}"#,
        r#"{"name":"identity","fields":["identity_keys"],"unique":true}"#,
        r#"{"name":"new_email","fields":["new_email"]}"#,
        r#"{"name":"created","fields":["_created_at"]}"#,
    ],
    // Sign-up triggers resume from this history after a leader change.
    history_seconds: 3_600,
};

/// Password hashes and MFA factors by user ID. They are kept apart from users, so that no response
/// can contain them.
pub const USER_SECRETS: SystemCollection =
    SystemCollection { name: "_user_secrets", indexes: &[], history_seconds: 0 };

/// Sessions: one document for each sign-in, until the user signs out or the session expires.
pub const SESSIONS: SystemCollection = SystemCollection {
    name: "_sessions",
    indexes: &[
        r#"{"name":"user","fields":["user"]}"#,
        r#"{"name":"expiry","fields":["expires_at"],"ttl_seconds":0}"#,
    ],
    history_seconds: 0,
};

/// The collection of the networks that each user has signed in from, by user ID.
pub(crate) const SIGN_IN_NETWORKS: &str = "_sign_in_networks";

/// Whether a SQL write to `auth.users` can change the system collection `name`.
pub(crate) fn stores_accounts(name: &str) -> bool {
    [USERS.name, USER_SECRETS.name, SESSIONS.name, SIGN_IN_NETWORKS].contains(&name)
}

/// The collection and document ID of the auth settings, which include whether admins need MFA.
pub const SIGN_IN_SETTINGS: (&str, &str) = ("_settings", "auth");

/// The role of operators, which gives access to `/admin`, `/cluster` and documents.
pub const ADMIN: &str = "admin";

/// The `email_confirmed_ms` of a user who can sign in with an email address that nobody has
/// confirmed, because the cluster could not send email at sign-up.
pub const UNCONFIRMED_EMAIL_MS: u64 = 0;

/// The `email_confirmed_at` that apps see, from the fields `email_confirmed_ms` and
/// `email_unproven` of a user.
pub fn find_email_confirmation_ms(stored_ms: Option<u64>, is_unproven: bool) -> Option<u64> {
    stored_ms.filter(|ms| !is_unproven || *ms != UNCONFIRMED_EMAIL_MS)
}

/// An authenticated or anonymous caller.
#[derive(Clone, Debug, PartialEq)]
pub enum Principal {
    /// A caller with a publishable key or without credentials.
    Anonymous,
    /// A signed-in user.
    User(SessionUser),
    /// An API key that is restricted to certain collections and operations.
    Scoped(KeyScope),
    /// The connection of the SQL role with this name. It has no rights itself: each of its SQL
    /// sessions starts by switching to that role.
    Login(Arc<str>),
    /// The service key: it may do everything.
    Service,
}

/// A signed-in user.
#[derive(Clone, Debug, PartialEq)]
pub struct SessionUser {
    /// The user's id.
    pub id: String,
    /// The ID of the request's session. Empty for a third-party JWT.
    pub session_id: String,
    /// `authenticated`, `admin`, or a role of the app.
    pub role: String,
    /// The permissions of a user with the role `admin`. `None` until any required MFA is passed.
    pub operator: Option<OperatorRole>,
    /// The session's MFA status.
    pub factor: SecondFactor,
    /// The user's document, as it is stored.
    pub user: Bytes,
    /// The session's document, as it is stored.
    pub session: Bytes,
    /// Set if this is not a client, but a running function that the custom `role` owns.
    pub function_owner: Option<Arc<FunctionOwner>>,
    /// After `SET ROLE`, the role and the claims as they were set. They need not match.
    pub assumed: Option<Arc<aerodb_sql::SqlCaller>>,
}

/// The multi-factor authentication (MFA) status of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecondFactor {
    /// The user has no verified factor.
    Absent,
    /// The user has a factor, but this session has not passed MFA.
    Awaited,
    /// This session has passed MFA.
    Shown,
}

/// An operator's permissions. An admin without an `operator_role` is an owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperatorRole {
    /// Everything.
    Owner,
    /// Collections with their documents and policies, functions, files.
    Developer,
    /// Users, and reading documents.
    Support,
    /// Metrics, logs and the state of the cluster.
    Viewer,
}

impl OperatorRole {
    /// All roles.
    pub const ALL: [Self; 4] = [Self::Owner, Self::Developer, Self::Support, Self::Viewer];

    /// The role's name, as stored in `operator_role`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Owner => "owner",
            Self::Developer => "developer",
            Self::Support => "support",
            Self::Viewer => "viewer",
        }
    }

    /// Parses a role. An unknown name, such as one from a newer version, gets the fewest
    /// permissions.
    pub fn named(name: &str) -> Self {
        Self::ALL.into_iter().find(|role| role.name() == name).unwrap_or(Self::Viewer)
    }

    /// Whether the role allows `operation` on all documents, regardless of policies.
    fn covers(self, operation: AccessOperation) -> bool {
        match self {
            Self::Owner | Self::Developer => true,
            Self::Support => operation == AccessOperation::Select,
            Self::Viewer => false,
        }
    }
}

/// Collections and operations that a scoped key allows.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyScope {
    /// The allowed collections, or `None` for all user collections.
    collections: Option<Vec<String>>,
    /// The allowed operations by name, or `None` for all.
    operations: Option<Vec<String>>,
    /// Whether this is a read-only key, which can also inspect schemas and run SQL queries.
    is_read_only_key: bool,
}

/// Why authentication failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialError {
    /// The API key is unknown, expired or revoked.
    Key,
    /// The session has expired or was revoked.
    Session,
    /// The SQL role was dropped, has lost `LOGIN`, or was given another password.
    Login,
    /// The user is banned.
    Banned,
    /// The issuer of a third-party JWT is not trusted.
    Issuer,
    /// A third-party JWT was issued for another app.
    Audience,
    /// A third-party JWT does not name a signed-in user.
    Subject,
    /// The subject of a third-party JWT is the ID of a local user.
    LocalSubject,
    /// A third-party JWT names a role that its issuer cannot assign.
    Role,
}

impl CredentialError {
    /// The error code.
    pub fn code(self) -> &'static str {
        match self {
            Self::Key
            | Self::Login
            | Self::Issuer
            | Self::Audience
            | Self::Subject
            | Self::LocalSubject
            | Self::Role => "unauthorized",
            Self::Session => "session_not_found",
            Self::Banned => "user_banned",
        }
    }

    /// The error message.
    pub fn detail(self) -> &'static str {
        match self {
            Self::Key => "the API key is invalid, expired or revoked",
            Self::Session => "the session has expired or was revoked: sign in again",
            Self::Banned => "the user is banned",
            Self::Login => "the role can no longer log in with this password",
            Self::Issuer => "invalid third-party token: its issuer is not trusted",
            Self::Audience => "invalid third-party token: it names none of the accepted audiences",
            Self::Subject => {
                "invalid third-party token: `sub` must have 1 to 255 bytes, and `role` must not \
                 be `anon`"
            }
            Self::LocalSubject => "invalid third-party token: `sub` is the ID of a local user",
            Self::Role => "invalid third-party token: the issuer's `roles` do not list its `role`",
        }
    }
}

/// An operation on documents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AccessOperation {
    /// Reads documents.
    Select,
    /// Creates documents.
    Insert,
    /// Changes existing documents.
    Update,
    /// Deletes documents.
    Delete,
}

impl AccessOperation {
    /// All operations.
    pub const ALL: [Self; 4] = [Self::Select, Self::Insert, Self::Update, Self::Delete];

    /// The operation's name in policies and key scopes.
    pub fn name(self) -> &'static str {
        match self {
            Self::Select => "select",
            Self::Insert => "insert",
            Self::Update => "update",
            Self::Delete => "delete",
        }
    }
}

impl Principal {
    /// The caller's operator role, if any. The service key counts as an owner.
    pub fn operator(&self) -> Option<OperatorRole> {
        match self {
            Self::Service => Some(OperatorRole::Owner),
            Self::User(user) => user.operator,
            Self::Anonymous | Self::Scoped(_) | Self::Login(_) => None,
        }
    }

    /// Whether the caller has unrestricted access: the service key or an owner.
    pub fn is_owner(&self) -> bool {
        self.operator() == Some(OperatorRole::Owner)
    }

    /// Whether the caller may work with collections, functions and files of all users.
    pub fn is_developer(&self) -> bool {
        matches!(self.operator(), Some(OperatorRole::Owner | OperatorRole::Developer))
    }

    /// The SQL role that has logged in with its password.
    pub fn login_role(&self) -> Option<&str> {
        if let Self::Login(role) = self { Some(role) } else { None }
    }

    /// Whether the caller can send SQL statements that write, in transactions of any size.
    pub fn can_run_transactions(&self) -> bool {
        self.is_developer() || matches!(self, Self::Login(_))
    }

    /// Whether the caller has a read-only key. The leader refuses all of its commands.
    pub fn is_read_only_key(&self) -> bool {
        matches!(self, Self::Scoped(scope) if scope.is_read_only_key)
    }

    /// Whether row-level security applies. Operators, service keys and scoped keys bypass it.
    pub fn is_bound_by_policies(&self) -> bool {
        match self {
            Self::Anonymous => true,
            Self::User(user) => user.operator.is_none(),
            Self::Scoped(_) | Self::Login(_) | Self::Service => false,
        }
    }

    /// Whether the caller's operator role or key scope allows `operation` on `collection`. Always
    /// false for callers to whom policies apply.
    pub fn may(&self, operation: AccessOperation, collection: &str) -> bool {
        match self {
            Self::Scoped(scope) => scope.allows(operation, collection),
            _ => self.operator().is_some_and(|role| role.covers(operation)),
        }
    }
}

impl KeyScope {
    fn allows(&self, operation: AccessOperation, collection: &str) -> bool {
        let has = |list: &Option<Vec<String>>, name: &str| {
            list.as_ref().is_none_or(|list| list.iter().any(|one| one == name))
        };
        has(&self.collections, collection) && has(&self.operations, operation.name())
    }
}

/// The fields that authentication reads from each kind of document.
static SESSION_MEMBERS: LazyLock<MemberNames> =
    LazyLock::new(|| members(&["user", "epoch", "aal", "role"]));
static USER_MEMBERS: LazyLock<MemberNames> = LazyLock::new(|| {
    members(&["role", "operator_role", "factors", "session_epoch", "banned_until_ms"])
});
static SETTINGS_MEMBERS: LazyLock<MemberNames> =
    LazyLock::new(|| members(&["operators_need_factor"]));
static KEY_MEMBERS: LazyLock<MemberNames> =
    LazyLock::new(|| members(&["kind", "collections", "operations"]));

fn members(names: &[&str]) -> MemberNames {
    let mut members = MemberNames::default();
    names.iter().for_each(|name| members.add_name(name));
    members
}

/// The SQL roles that have `LOGIN` and a password.
pub fn list_login_roles(
    definitions: Option<&proto::SqlDefinitions>,
) -> impl Iterator<Item = &proto::SqlRoleDeclaration> {
    let shared = definitions.and_then(|definitions| definitions.declaration.as_deref());
    // The released form has no logins.
    let access = shared.and_then(|shared| shared.access.as_ref());
    let roles = access.into_iter().flat_map(|access| &access.roles);
    roles.filter(|role| role.can_log_in && role.password.is_some())
}

/// Authenticates `caller` by the first credential that it has: service key, a role's password,
/// third-party claims, client key or session. `find` reads a document by collection name and ID.
pub(crate) fn identify<E: From<Error>>(
    caller: &proto::Caller,
    now_ms: u64,
    definitions: Option<&proto::SqlDefinitions>,
    find: impl Fn(&str, &str) -> Result<Option<Bytes>, E>,
) -> Result<Result<Principal, CredentialError>, E> {
    let proto::Caller {
        key_id,
        session_id,
        client_key_id,
        external_claims,
        password_id,
        operates: _,
    } = caller;
    if !key_id.is_empty() {
        return Ok(match find(SERVICE_KEYS.name, key_id)? {
            Some(_) if external_claims.is_empty() => Ok(Principal::Service),
            _ => Err(CredentialError::Key),
        });
    }
    if !password_id.is_empty() {
        let role = list_login_roles(definitions)
            .find(|role| role.password.as_ref().is_some_and(|it| it.id == *password_id));
        return Ok(role
            .map(|it| Principal::Login(it.name.as_str().into()))
            .ok_or(CredentialError::Login));
    }
    if !external_claims.is_empty() {
        return third_party::identify_third_party(external_claims, find);
    }
    if !client_key_id.is_empty() {
        let Some(key) = find(CLIENT_KEYS.name, client_key_id)? else {
            return Ok(Err(CredentialError::Key));
        };
        let key = read(&key, &KEY_MEMBERS)?;
        return Ok(match key.get("kind").and_then(Value::as_str) {
            Some("publishable") => Ok(Principal::Anonymous),
            Some("scoped") => Ok(Principal::Scoped(KeyScope {
                collections: read_strings(&key, "collections"),
                operations: read_strings(&key, "operations"),
                is_read_only_key: false,
            })),
            Some("read_only") => Ok(Principal::Scoped(KeyScope {
                collections: None,
                operations: Some(vec![AccessOperation::Select.name().to_owned()]),
                is_read_only_key: true,
            })),
            // An unknown kind comes from a newer version, so fail closed.
            _ => Err(CredentialError::Key),
        });
    }
    if session_id.is_empty() {
        return Ok(Ok(Principal::Anonymous));
    }
    let Some(session) = find(SESSIONS.name, session_id)? else {
        return Ok(Err(CredentialError::Session));
    };
    let session_fields = read(&session, &SESSION_MEMBERS)?;
    let id = session_fields.get("user").and_then(Value::as_str).unwrap_or_default();
    let Some(user) = find(USERS.name, id)? else { return Ok(Err(CredentialError::Session)) };
    let user_fields = read(&user, &USER_MEMBERS)?;
    let number = |value: &Value, name: &str| value.get(name).and_then(Value::as_u64).unwrap_or(0);
    // A global sign-out increments the user's epoch, which revokes all earlier sessions.
    if number(&session_fields, "epoch") < number(&user_fields, "session_epoch") {
        return Ok(Err(CredentialError::Session));
    }
    if number(&user_fields, "banned_until_ms") > now_ms {
        return Ok(Err(CredentialError::Banned));
    }
    let mut user = SessionUser::from_documents(
        (id, session_id),
        &user_fields,
        session_fields.get("aal").and_then(Value::as_str) == Some("aal2"),
        (user, session),
    );
    // An access token hook can override a session's role, but cannot grant or remove `admin`.
    if let Some(role) = session_fields.get("role").and_then(Value::as_str)
        && role != ADMIN
        && user.role != ADMIN
    {
        role.clone_into(&mut user.role);
    }
    // If the settings require MFA for operators, an admin without a factor has no operator
    // permissions.
    if user.operator.is_some() && user.factor == SecondFactor::Absent {
        let settings = find(SIGN_IN_SETTINGS.0, SIGN_IN_SETTINGS.1)?;
        let settings = settings.map(|settings| read(&settings, &SETTINGS_MEMBERS)).transpose()?;
        let needs_factor = settings.and_then(|all| all.get("operators_need_factor").cloned());
        if needs_factor == Some(Value::Bool(true)) {
            user.operator = None;
        }
    }
    Ok(Ok(Principal::User(user)))
}

impl SessionUser {
    /// Whether this is the caller after `SET ROLE anon`, who can have claims but is no user.
    pub(crate) fn is_assumed_anon(&self) -> bool {
        self.assumed.is_some() && self.role == crate::catalog::policy::ANON
    }

    fn from_documents(
        (id, session_id): (&str, &str),
        user_fields: &Value,
        has_passed_mfa: bool,
        (user, session): (Bytes, Bytes),
    ) -> Self {
        let text = |name: &str| user_fields.get(name).and_then(Value::as_str).unwrap_or_default();
        let factor = match (has_second_factor(user_fields), has_passed_mfa) {
            (false, _) => SecondFactor::Absent,
            (true, false) => SecondFactor::Awaited,
            (true, true) => SecondFactor::Shown,
        };
        let is_operator = text("role") == ADMIN && factor != SecondFactor::Awaited;
        let operator = is_operator.then(|| match text("operator_role") {
            "" => OperatorRole::Owner,
            name => OperatorRole::named(name),
        });
        Self {
            id: id.to_owned(),
            session_id: session_id.to_owned(),
            role: text("role").to_owned(),
            operator,
            factor,
            user,
            session,
            function_owner: None,
            assumed: None,
        }
    }

    /// Impersonates the user with this document, as if signed in and past any MFA.
    ///
    /// # Errors
    /// When the document is damaged.
    pub fn assumed(id: &str, user: Bytes) -> Result<Self, Error> {
        let user_fields = read(&user, &USER_MEMBERS)?;
        let session = Bytes::from_static(br#"{"aal":"aal1"}"#);
        Ok(Self::from_documents((id, ""), &user_fields, true, (user, session)))
    }
}

/// Whether the user has a verified MFA factor.
fn has_second_factor(user: &Value) -> bool {
    let factors = user.get("factors").and_then(Value::as_array).map_or(&[][..], |all| all);
    factors.iter().any(|factor| factor.get("status").and_then(Value::as_str) == Some("verified"))
}

fn read(document: &[u8], members: &MemberNames) -> Result<Value, Error> {
    body::read(document, members).map_err(|error| {
        Error::malformed("the stored record of an API key, session or user", error)
    })
}

/// The strings in the array `name`, or `None` if that member is not an array.
fn read_strings(value: &Value, name: &str) -> Option<Vec<String>> {
    let items = value.get(name)?.as_array()?;
    Some(items.iter().filter_map(Value::as_str).map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The caller with this session and user in the state.
    fn check(
        caller: &proto::Caller,
        session: &str,
        user: &str,
    ) -> Result<Principal, CredentialError> {
        let find = |collection: &str, id: &str| {
            let found = match (collection, id) {
                ("_sessions", "s1") => session,
                ("_users", "u1") => user,
                ("_api_keys", "k1") => "{}",
                ("_settings", "auth") if session.contains("strict") => {
                    r#"{"operators_need_factor":true}"#
                }
                ("_client_keys", "web") => r#"{"kind":"publishable"}"#,
                ("_client_keys", "job") => {
                    r#"{"kind":"scoped","collections":["notes"],"operations":["select"]}"#
                }
                ("_client_keys", "new") => r#"{"kind":"of a newer version"}"#,
                _ => return Ok::<_, Error>(None),
            };
            Ok(Some(Bytes::copy_from_slice(found.as_bytes())))
        };
        identify(caller, 1_000, None, find).unwrap()
    }

    #[test]
    fn session_user_follows_the_current_documents() {
        let caller = proto::Caller { session_id: "s1".into(), ..Default::default() };
        let session = r#"{"user":"u1","epoch":2}"#;
        for (user, expected) in [
            (r#"{"role":"authenticated"}"#, Ok(("authenticated", false))),
            (r#"{"role":"admin","session_epoch":2}"#, Ok(("admin", true))),
            (r#"{"role":"admin","session_epoch":3}"#, Err(CredentialError::Session)),
            (r#"{"role":"admin","banned_until_ms":1001}"#, Err(CredentialError::Banned)),
            (r#"{"role":"editor","banned_until_ms":1000}"#, Ok(("editor", false))),
        ] {
            let found = check(&caller, session, user);
            let shown = found.map(|who| {
                let operates = who.is_owner() && who.may(AccessOperation::Delete, "notes");
                let Principal::User(user) = who else { panic!("{who:?}") };
                assert_eq!((user.id.as_str(), user.session_id.as_str()), ("u1", "s1"));
                (user.role, operates)
            });
            assert_eq!(
                shown,
                expected.map(|(role, operates)| (role.to_owned(), operates)),
                "{user}"
            );
        }
        assert_eq!(check(&caller, r#"{"user":"gone"}"#, "{}"), Err(CredentialError::Session));
        let other = proto::Caller { session_id: "s2".into(), ..Default::default() };
        assert_eq!(check(&other, session, "{}"), Err(CredentialError::Session));
    }

    #[test]
    fn admin_operates_within_a_role_and_only_with_the_second_factor() {
        let caller = proto::Caller { session_id: "s1".into(), ..Default::default() };
        let may = |session: &str, user: &str| {
            let who = check(&caller, session, user).unwrap();
            let operations = [AccessOperation::Select, AccessOperation::Delete];
            (who.operator(), operations.map(|operation| who.may(operation, "notes")))
        };
        let (weak, strong) = (r#"{"user":"u1"}"#, r#"{"user":"u1","aal":"aal2"}"#);
        let with_factor = r#"{"role":"admin","factors":[{"status":"verified"}]}"#;
        for (session, user, expected) in [
            (weak, r#"{"role":"admin"}"#, (Some(OperatorRole::Owner), [true, true])),
            (weak, with_factor, (None, [false, false])),
            (strong, with_factor, (Some(OperatorRole::Owner), [true, true])),
            (
                weak,
                r#"{"role":"admin","factors":[{"status":"unverified"}]}"#,
                (Some(OperatorRole::Owner), [true, true]),
            ),
            (
                weak,
                r#"{"role":"admin","operator_role":"developer"}"#,
                (Some(OperatorRole::Developer), [true, true]),
            ),
            (
                weak,
                r#"{"role":"admin","operator_role":"support"}"#,
                (Some(OperatorRole::Support), [true, false]),
            ),
            (
                weak,
                r#"{"role":"admin","operator_role":"of a newer version"}"#,
                (Some(OperatorRole::Viewer), [false, false]),
            ),
            (weak, r#"{"role":"editor","operator_role":"owner"}"#, (None, [false, false])),
            (r#"{"user":"u1","strict":1}"#, r#"{"role":"admin"}"#, (None, [false, false])),
            (
                r#"{"user":"u1","strict":1,"aal":"aal2"}"#,
                with_factor,
                (Some(OperatorRole::Owner), [true, true]),
            ),
        ] {
            assert_eq!(may(session, user), expected, "{session} {user}");
        }
    }

    #[test]
    fn api_key_scope_is_enforced() {
        let key = |id: &str| proto::Caller { client_key_id: id.into(), ..Default::default() };
        assert_eq!(check(&proto::Caller::default(), "", ""), Ok(Principal::Anonymous));
        assert_eq!(check(&key("web"), "", ""), Ok(Principal::Anonymous));
        assert_eq!(check(&key("new"), "", ""), Err(CredentialError::Key));
        assert_eq!(
            check(&key("k1"), "", ""),
            Err(CredentialError::Key),
            "a service key is looked for among service keys"
        );
        let service = proto::Caller { key_id: "k1".into(), ..Default::default() };
        assert_eq!(check(&service, "", ""), Ok(Principal::Service));
        let scoped = check(&key("job"), "", "").unwrap();
        assert!(scoped.may(AccessOperation::Select, "notes") && !scoped.is_owner());
        assert!(
            !scoped.may(AccessOperation::Select, "other")
                && !scoped.may(AccessOperation::Insert, "notes")
        );
    }
}
