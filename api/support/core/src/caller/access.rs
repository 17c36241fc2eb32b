//! Route authorization. Handlers declare their access rules in their OpenAPI descriptions, and the
//! router and the fast path use the same table.
//!
//! `security(("bearer" = ["user", "scoped"]))` allows users and scoped keys, and `security((), …)`
//! also allows anonymous callers. By default, only admins and the service key are allowed.

use std::collections::HashMap;

use aerodb_engine::credential::{ADMIN, OperatorRole, Principal, SecondFactor, SessionUser};
use http::Method;
use utoipa::openapi::path::{Operation, PathItem};
use utoipa::openapi::{OpenApi, SecurityRequirement};

use super::{operators, read_only_keys};
use aerodb_api_http::error::{Code, Problem};

/// The callers that can use a route, in addition to admins and the service key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RouteAccess {
    /// Callers without a credential, or with a publishable key.
    pub anonymous: bool,
    /// Signed-in users with any role.
    pub user: bool,
    /// Scoped keys, within the collections and operations of their scope.
    pub scoped: bool,
    /// Read-only keys. They are refused even where anonymous callers are allowed.
    pub read_only_key: bool,
    /// The admin roles that are allowed in addition to owners.
    pub operators: &'static [OperatorRole],
    /// The route reports cluster status, which is needed when there is no leader. Admins are then
    /// authorized against this node's last known state.
    pub without_leader: bool,
}

impl RouteAccess {
    /// Allows every caller except read-only keys.
    pub const OPEN: Self = Self {
        anonymous: true,
        user: true,
        scoped: true,
        read_only_key: false,
        operators: &[],
        without_leader: false,
    };

    /// Allows the callers that can open a connection: service keys, read-only keys and login roles.
    pub const DATABASE_LOGIN: Self =
        Self { anonymous: false, user: false, scoped: false, read_only_key: true, ..Self::OPEN };

    /// Rejects a caller that cannot use the route.
    pub fn check(self, who: &Principal) -> Result<(), Problem> {
        let admitted = match who {
            Principal::Anonymous => self.anonymous,
            Principal::Scoped(_) if who.is_read_only_key() => self.read_only_key,
            Principal::Scoped(_) => self.scoped,
            Principal::User(user) => self.user || self.admits(user),
            Principal::Login(_) => self == Self::DATABASE_LOGIN,
            Principal::Service => true,
        };
        match (admitted, who) {
            (true, _) => Ok(()),
            (false, Principal::Anonymous) => Err(missing_credential_error()),
            (false, Principal::User(user)) if user.role == ADMIN => Err(unfit_operator(user)),
            (false, _) if who.is_read_only_key() => Err(read_only_keys::refuse_route()),
            (false, _) => {
                Err(Problem::new(Code::Forbidden, "you do not have permission to use this route"))
            }
        }
    }

    fn admits(self, user: &SessionUser) -> bool {
        user.operator
            .is_some_and(|role| role == OperatorRole::Owner || self.operators.contains(&role))
    }

    /// Whether only admins can call the route.
    pub(crate) fn is_for_operators(self) -> bool {
        !(self.anonymous || self.user || self.scoped)
    }

    /// Whether admins can call the route while there is no leader.
    pub(crate) fn is_without_leader(self) -> bool {
        self.without_leader
    }

    /// Whether developers may call the route.
    pub(super) fn admits_developers(self) -> bool {
        self.user || self.operators.contains(&OperatorRole::Developer)
    }

    /// Whether owners are the only admins who can call the route.
    pub(super) fn is_for_owners(self) -> bool {
        self.is_for_operators() && self.operators.is_empty()
    }

    fn of(path: &str, method: &Method, operation: &Operation) -> Self {
        let begin = Self {
            read_only_key: read_only_keys::is_allowed(path, method),
            operators: operators::roles(path, method),
            without_leader: operators::is_without_leader(path, method),
            ..Self::default()
        };
        operation.security.iter().flatten().fold(begin, |access, one| access.with(one))
    }

    /// Also allows the callers named in one `security` requirement.
    fn with(mut self, requirement: &SecurityRequirement) -> Self {
        // Its fields are private, so read them from its serialized form.
        let schemes = serde_json::to_value(requirement).unwrap_or_default();
        let schemes = schemes.as_object().cloned().unwrap_or_default();
        self.anonymous |= schemes.is_empty();
        let roles = schemes.values().filter_map(|roles| roles.as_array()).flatten();
        for role in roles.filter_map(|role| role.as_str()) {
            match role {
                "user" => self.user = true,
                "scoped" => self.scoped = true,
                other => debug_assert!(false, "unknown caller type {other:?}"),
            }
        }
        self
    }
}

/// The error for an anonymous caller on a route that requires a credential.
fn missing_credential_error() -> Problem {
    let detail = "this route requires an access token or a service key in `Authorization: Bearer \
                  <key>`; a publishable key is not sufficient";
    Problem::new(Code::Unauthorized, detail)
}

/// The error for an admin whose role or MFA status does not allow the route.
fn unfit_operator(user: &SessionUser) -> Problem {
    match (user.operator, user.factor) {
        (Some(role), _) => Problem::new(
            Code::Forbidden,
            format!("the admin role `{}` does not allow this request; ask an owner", role.name()),
        ),
        (None, SecondFactor::Absent) => Problem::new(
            Code::SecondFactorRequired,
            "this cluster requires multi-factor authentication (MFA) for admins: enroll a \
             factor, then sign in with it",
        ),
        (None, _) => Problem::new(
            Code::SecondFactorRequired,
            "this session has not completed multi-factor authentication (MFA): enter your \
             verification code",
        ),
    }
}

/// The access rules of each route, by path template and method.
#[derive(Debug, Default)]
pub struct AccessTable(HashMap<String, Vec<(Method, RouteAccess)>>);

impl AccessTable {
    /// Adds the access rules of the handlers listed in `described`.
    #[must_use]
    pub fn with_described(mut self, described: &OpenApi) -> Self {
        for (path, item) in &described.paths.paths {
            self.0.entry(path.clone()).or_default().extend(of_path(path, item));
        }
        self
    }

    /// Copies the access rules of `other` to `path`. Methods that `path` already has keep their
    /// rules.
    #[must_use]
    pub fn with_alias(mut self, path: &str, other: &str) -> Self {
        let copied = self.0.get(other).cloned().unwrap_or_default();
        let known = self.0.entry(path.to_owned()).or_default();
        for (method, access) in copied {
            if !known.iter().any(|(own, _)| *own == method) {
                known.push((method, access));
            }
        }
        self
    }

    /// Returns a route's access rules. Unlisted routes allow only admins and the service key.
    pub fn access(&self, path: &str, method: &Method) -> RouteAccess {
        let methods = self.0.get(path).map_or(&[][..], Vec::as_slice);
        methods
            .iter()
            .find(|(known, _)| known == method)
            .map(|(_, access)| *access)
            .unwrap_or_default()
    }

    /// Iterates over all listed routes.
    pub fn routes(&self) -> impl Iterator<Item = (&str, &Method)> {
        self.0.iter().flat_map(|(path, methods)| {
            methods.iter().map(move |(method, _)| (path.as_str(), method))
        })
    }
}

fn of_path(path: &str, item: &PathItem) -> Vec<(Method, RouteAccess)> {
    let operations = [
        (Method::GET, &item.get),
        (Method::HEAD, item.head.as_ref().map_or(&item.get, |_| &item.head)),
        (Method::POST, &item.post),
        (Method::PUT, &item.put),
        (Method::PATCH, &item.patch),
        (Method::DELETE, &item.delete),
    ];
    let described = operations
        .into_iter()
        .filter_map(|(method, operation)| Some((method, operation.as_ref()?)));
    described
        .map(|(method, operation)| {
            let access = RouteAccess::of(path, &method, operation);
            (method, access)
        })
        .collect()
}
