//! Impersonation: lets an owner's script change its role and JWT claims with `set_config`, as seed
//! scripts do to write rows as a user. Application requests can never change their identity.

use std::sync::Arc;

use super::SessionCall;
use crate::base::{SqlResult, sqlstate};
use crate::builtins::session::identity::IdentityFunction;
use crate::catalog::SqlCatalog;
use crate::plan::host::SqlCaller;
use crate::run::SqlSession;
use crate::run::session_functions::SessionSettings;
use crate::value::{JsonValue, SqlValue};

pub(crate) const ROLE: &str = "role";
/// The role that a connection has while [`ROLE`] is `none`.
pub(crate) const SESSION_ROLE: &str = "session_authorization";
const OWNER_ROLE: &str = "postgres";
/// The settings for single claims, which Supabase's `auth.uid()` and its relatives read first.
const SINGLE_CLAIMS: [(&str, &str); 3] = [
    ("request.jwt.claim.sub", "sub"),
    ("request.jwt.claim.role", "role"),
    ("request.jwt.claim.email", "email"),
];
const CLAIMS: &str = "request.jwt.claims";
/// Pairs of `(setting name, internal key)`. The current value is stored under the name, and the
/// session-level value under the internal key. The end of a transaction restores the latter.
const IDENTITY_SETTINGS: [(&str, &str); 2] = [(ROLE, "Session role"), (CLAIMS, "Session claims")];

/// Whether the setting with this lowercase name changes who a script runs as.
pub fn is_identity_setting(name: &str) -> bool {
    IDENTITY_SETTINGS.iter().any(|it| it.0 == name)
}

/// The settings from which the caller is derived.
pub(super) fn list_caller_settings() -> impl Iterator<Item = &'static str> {
    [ROLE, SESSION_ROLE, CLAIMS].into_iter().chain(SINGLE_CLAIMS.map(|(setting, _)| setting))
}

/// The role that replaces that of the original caller.
pub(crate) fn find_assumed_role(settings: &SessionSettings) -> Option<&Arc<str>> {
    let mut roles = [ROLE, SESSION_ROLE].into_iter().filter_map(|name| settings.get(name));
    roles.find(|role| !["", "none", OWNER_ROLE].contains(&&***role))
}

impl SqlCatalog {
    /// Whether clients can have `role`. Policies are translated only for such roles.
    pub fn is_client_role(&self, role: &str) -> bool {
        ["anon", "authenticated", "service_role"].contains(&role)
            || self.role_grantees.contains_key(role)
    }

    /// Fails unless `SET ROLE` accepts `role`.
    pub(crate) fn check_assumable(&self, role: &str) -> SqlResult<()> {
        if !self.is_client_role(role) && !self.created_roles.contains(role) {
            bail!(sqlstate::INVALID_PARAMETER_VALUE, "role \"{role}\" does not exist");
        }
        Ok(())
    }

    pub(crate) fn has_role(&self, role: &str) -> bool {
        role == OWNER_ROLE || self.check_assumable(role).is_ok()
    }
}

impl SqlSession<'_> {
    /// The value of `current_user` outside definer functions. A script runs as the owner, even with
    /// the service key.
    pub(crate) fn name_caller(&self) -> &str {
        let caller = self.host.caller();
        let is_own_script = self.can_change_identity && caller.is_owner;
        if is_own_script && find_assumed_role(&self.settings).is_none() {
            return OWNER_ROLE;
        }
        &caller.role
    }

    /// The value of `session_user`.
    pub(super) fn name_session_user(&self) -> &str {
        if let Some(login) = &self.confinement.login {
            return login;
        }
        let caller = self.host.caller();
        let has_set_role = self.can_change_identity && find_assumed_role(&self.settings).is_some();
        if caller.is_owner || has_set_role {
            self.settings.get(SESSION_ROLE).map_or(OWNER_ROLE, |role| &**role)
        } else if self.connection.is_some() || caller.role == "supabase_auth_admin" {
            &caller.role
        } else {
            "authenticator"
        }
    }

    /// Lets the statements of this session change their role and claims.
    pub fn allow_identity_changes(&mut self) {
        self.can_change_identity = true;
    }

    /// Marks the session as that of a login role, which must already be the host's caller.
    pub fn confine_to(&mut self, login: &str) {
        self.confinement.login = Some(login.into());
    }

    /// Gives the session the rights of a login role, which can switch only to its own groups.
    pub fn log_in(&mut self, login: &str) -> SqlResult<()> {
        self.confine_to(login);
        self.can_change_identity = true;
        let caller = SqlCaller { role: login.to_owned(), claims: None, is_owner: false };
        self.host.assume_caller(Some(&caller))
    }

    /// The claims that `auth.jwt()` returns.
    pub(super) fn read_claims(&mut self) -> SqlResult<Option<JsonValue>> {
        let is_set = |name: &str| self.settings.get(name).is_some_and(|value| !value.is_empty());
        let has_single = || SINGLE_CLAIMS.iter().any(|(name, _)| is_set(name));
        let claims = match self.settings.get(CLAIMS) {
            None if self.connection.is_none() && !has_single() => {
                return Ok(self.host.caller().claims.clone());
            }
            Some(text) if !text.is_empty() => {
                Some(self.meter.convert(0, |it| JsonValue::parse_within(text, it))?)
            }
            _ => None,
        };
        let singles = SINGLE_CLAIMS.iter().filter_map(|(setting, claim)| {
            let value = self.settings.get(*setting).filter(|value| !value.is_empty())?;
            Some(((*claim).into(), JsonValue::String(value.clone())))
        });
        let mut members: Vec<_> = singles.collect();
        if members.is_empty() {
            return Ok(claims);
        }
        if let Some(JsonValue::Object(others)) = claims {
            members.splice(0..0, others.iter().cloned());
        }
        Ok(Some(JsonValue::object(members)))
    }

    /// Fails if the running code must not change the identity setting `name`.
    pub(super) fn authorize_identity_change(&self, name: &str) -> SqlResult<()> {
        if !self.can_change_identity || self.trigger_depth > 0 || self.has_other_author() {
            bail!(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                "permission denied to set parameter \"{name}\""
            );
        }
        if [ROLE, SESSION_ROLE].contains(&name) && self.is_in_definer() {
            bail!(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                "cannot set parameter \"{name}\" within security-definer function"
            );
        }
        if self.host.function_owner().is_some() {
            refuse!(
                "changing the claims in a function of a custom role",
                "Set them before the call."
            );
        }
        Ok(())
    }

    /// Sets the role or the claims. If `is_local`, the value lasts only until the transaction ends.
    pub(super) fn change_identity(
        &mut self,
        name: &str,
        value: &Arc<str>,
        is_local: bool,
    ) -> SqlResult<()> {
        self.authorize_identity_change(name)?;
        self.meter.spend(self.settings.len())?;
        self.meter.hold_for_call(value.len())?;
        let mut settings = (*self.settings).clone();
        let session_level = IDENTITY_SETTINGS.iter().find(|it| it.0 == name && !is_local);
        settings.extend(session_level.map(|it| (it.1.into(), value.clone())));
        settings.insert(name.into(), value.clone());
        self.replace_settings(Arc::new(settings))
    }

    /// Replaces all settings. If the role or claims changed, switches the host to the new caller.
    pub(crate) fn replace_settings(&mut self, settings: SessionSettings) -> SqlResult<()> {
        if let Some(login) = &self.confinement.login {
            for (name, value) in settings.iter() {
                self.catalog.authorize_login_setting(login, name, value)?;
            }
        }
        let before = std::mem::replace(&mut self.settings, settings);
        if list_caller_settings().all(|name| before.get(name) == self.settings.get(name)) {
            return Ok(());
        }
        let role = find_assumed_role(&self.settings).or(self.confinement.login.as_ref());
        let Some(role) = role.cloned() else {
            return self.host.assume_caller(None);
        };
        self.catalog.check_assumable(&role)?;
        let has_own_claims = self.connection.is_some() || self.settings.contains_key(CLAIMS);
        let claims = if has_own_claims { self.read_claims()? } else { None };
        let caller = SqlCaller { role: role.to_string(), claims, is_owner: false };
        self.host.assume_caller(Some(&caller))
    }

    /// Reverts the role and the claims to their session-level values.
    fn end_local_identity(&mut self) -> SqlResult<()> {
        if self.is_in_definer() || self.trigger_depth > 0 || self.has_other_author() {
            bail!(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                "cannot reset the role within a trigger or security-definer function"
            );
        }
        self.meter.spend(self.settings.len())?;
        let mut settings = (*self.settings).clone();
        for (name, session_level) in IDENTITY_SETTINGS {
            settings.remove(name);
            settings.extend(self.settings.get(session_level).map(|it| (name.into(), it.clone())));
        }
        self.replace_settings(Arc::new(settings))
    }
}

pub(super) fn call(
    function: IdentityFunction,
    c: &mut SessionCall<'_, '_>,
    _: &[SqlValue],
) -> SqlResult<SqlValue> {
    match function {
        IdentityFunction::EndLocal => c.session.end_local_identity().map(|()| SqlValue::Null),
    }
}
