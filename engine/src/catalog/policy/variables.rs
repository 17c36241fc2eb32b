//! Policy variables: the caller and the current time.

use std::cell::{Cell, OnceCell, RefCell};

use crate::base::time::rfc3339;
use crate::catalog::credential::{Principal, SessionUser};
use crate::catalog::policy::ANON;
use crate::document::filter::{MembershipQuery, VariableScope};
use crate::document::json::{self, Value};

/// The member of a session with the claims that an access token hook added or changed.
pub(super) const CUSTOM_CLAIMS: &str = "claims";

/// The top-level claims that every access token has.
pub(super) const CLAIMS: [&str; 10] = [
    "sub",
    "email",
    "phone",
    "role",
    "aal",
    "amr",
    "session_id",
    "is_anonymous",
    "app_metadata",
    "user_metadata",
];

/// The variables of one caller at one time. The caller's documents are read on demand.
pub(crate) struct PolicyVariables<'a> {
    principal: &'a Principal,
    now_ms: u64,
    user: OnceCell<Value>,
    session: OnceCell<Value>,
}

impl<'a> PolicyVariables<'a> {
    pub(crate) fn of(principal: &'a Principal, now_ms: u64) -> Self {
        Self { principal, now_ms, user: OnceCell::new(), session: OnceCell::new() }
    }

    /// The value of a variable such as `$auth.uid`, or `None` if it is unset. Null and the empty
    /// string count as unset, because they would match documents that lack a value.
    pub(crate) fn value(&self, name: &str) -> Result<Option<Value>, String> {
        check_variable_name(name)?;
        let value = match (name, self.principal) {
            ("$now", _) => Some(Value::from(rfc3339(self.now_ms))),
            ("$auth.role", Principal::Anonymous) => Some(Value::from(ANON)),
            (_, Principal::User(user)) if name == "$auth.role" || !user.is_assumed_anon() => {
                let claim = name.strip_prefix("$auth.").unwrap_or(name);
                self.claim(user, claim.strip_prefix("claims.").unwrap_or(claim))
            }
            _ => None,
        };
        Ok(value.filter(|value| !value.is_null() && value.as_str() != Some("")))
    }

    /// The claims of a signed-in user that have a value.
    pub(crate) fn list_claims(&self) -> Vec<(String, Value)> {
        let Principal::User(user) = self.principal else { return Vec::new() };
        let read_claim = |name: &&str| Some(((*name).to_owned(), self.claim(user, name)?));
        let custom = self.read_custom_claims(user).and_then(Value::as_object).unwrap_or_default();
        let custom = custom.iter().filter(|(name, _)| !CLAIMS.contains(&name.as_str()));
        CLAIMS.iter().filter_map(read_claim).chain(custom.cloned()).collect()
    }

    fn read_custom_claims(&self, user: &SessionUser) -> Option<&Value> {
        self.session.get_or_init(|| read(&user.session)).get(CUSTOM_CLAIMS)
    }

    /// Substitutes the variables in `value`. An unset variable yields `None`, or null inside an
    /// array or object.
    pub(crate) fn resolved(&self, value: &Value) -> Option<Value> {
        let within = |value: &Value| self.resolved(value).unwrap_or(Value::Null);
        match value {
            Value::String(text) if text.starts_with("$$") => Some(Value::from(&text[1..])),
            Value::String(name) if name.starts_with('$') => self.value(name).ok().flatten(),
            Value::Array(items) => Some(Value::Array(items.iter().map(within).collect())),
            Value::Object(entries) => Some(Value::Object(
                entries.iter().map(|(name, value)| (name.clone(), within(value))).collect(),
            )),
            other => Some(other.clone()),
        }
    }

    /// The claim at the dotted `path`. It is read from the stored user and session, not from the
    /// token.
    fn claim(&self, user: &SessionUser, path: &str) -> Option<Value> {
        let (top, rest) =
            path.split_once('.').map_or((path, None), |(top, rest)| (top, Some(rest)));
        let read_path = |document: &Value| {
            let mut value = document.get(top)?;
            for name in rest.into_iter().flat_map(|rest| rest.split('.')) {
                value = value.get(name)?;
            }
            Some(value.clone())
        };
        match (top, rest) {
            ("uid" | "sub", None) => (!user.id.is_empty()).then(|| Value::from(user.id.as_str())),
            ("role", None) => Some(Value::from(user.role.as_str())),
            ("session_id", None) => Some(Value::from(user.session_id.as_str())),
            ("aal" | "amr", None) => read_path(self.session.get_or_init(|| read(&user.session))),
            // An unverified email address may belong to someone else.
            ("email", None) => {
                let user = self.user.get_or_init(|| read(&user.user));
                let is_set = |name: &str| user.get(name).is_some_and(|value| !value.is_null());
                let is_verified = is_set("email_confirmed_ms")
                    && user.get("email_unproven") != Some(&Value::Bool(true));
                if is_verified { read_path(user) } else { None }
            }
            ("phone", None) => {
                let user = self.user.get_or_init(|| read(&user.user));
                user.get("phone_confirmed_ms")
                    .filter(|at| !at.is_null())
                    .and_then(|_| read_path(user))
            }
            ("is_anonymous", None) => read_path(self.user.get_or_init(|| read(&user.user))),
            ("app_metadata" | "user_metadata", _) => {
                let custom = self.read_custom_claims(user).filter(|all| all.get(top).is_some());
                read_path(custom.unwrap_or_else(|| self.user.get_or_init(|| read(&user.user))))
            }
            _ => read_path(self.read_custom_claims(user)?),
        }
    }
}

/// If the document cannot be parsed, its variables are unset.
fn read(document: &[u8]) -> Value {
    json::parse(document, &json::STORED).unwrap_or(Value::Null)
}

/// Rejects an unknown variable name.
pub(crate) fn check_variable_name(name: &str) -> Result<(), String> {
    let is_known = match name.strip_prefix("$auth.") {
        Some("uid" | "role" | "email" | "aal") => true,
        Some(claim) => claim.strip_prefix("claims.").is_some_and(|claim| {
            let top = claim.split('.').next().unwrap_or_default();
            let has_members =
                matches!(top, "app_metadata" | "user_metadata") || !CLAIMS.contains(&top);
            (top == claim || has_members) && !claim.split('.').any(str::is_empty)
        }),
        None => name == "$now",
    };
    if is_known {
        return Ok(());
    }
    let shown: String = name.chars().take(64).collect();
    Err(match shown.strip_prefix("$auth.claims.") {
        Some(_) => format!(
            "invalid claim `{shown}`; expected a name, or a path into metadata or a custom claim, \
             such as `$auth.claims.app_metadata.team`"
        ),
        None => format!(
            "unknown variable `{shown}`; expected $auth.uid, $auth.role, $auth.email, $auth.aal, \
             $now, or a claim such as $auth.claims.app_metadata.team. Use `$$` for a string that \
             starts with `$`"
        ),
    })
}

/// A scope for validating a policy before it is stored. It accepts every known variable and records
/// the membership lookups.
#[derive(Default)]
pub(crate) struct PolicyValidation {
    pub(crate) memberships: RefCell<Vec<MembershipQuery>>,
    /// Whether the filter has used `$now`.
    pub(crate) reads_time: Cell<bool>,
}

impl VariableScope for PolicyValidation {
    fn value(&self, name: &str) -> Result<Option<Value>, String> {
        if name == "$now" {
            self.reads_time.set(true);
        }
        check_variable_name(name).map(|()| None)
    }

    fn members(&self, query: &MembershipQuery) -> Result<Option<Vec<Value>>, String> {
        self.memberships.borrow_mut().push(query.clone());
        Ok(None)
    }
}
