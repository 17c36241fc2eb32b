//! Impersonation: lets an owner's script change its role and JWT claims with `set_config`, as seed
//! scripts do to write rows as a user. Application requests can never change their identity.

use std::sync::Arc;

use super::{FunctionBody, FunctionRegistry, SessionSettings};
use crate::{JsonValue, SqlResult, SqlSession, SqlValue};

const ROLE: &str = "role";
const CLAIMS: &str = "request.jwt.claims";
/// Pairs of `(setting name, internal key)`. The current value is stored under the name, and the
/// session-level value under the internal key. The end of a transaction restores the latter.
const IDENTITY_SETTINGS: [(&str, &str); 2] = [(ROLE, "Session role"), (CLAIMS, "Session claims")];

/// Whether the setting with this lowercase name changes who a script runs as.
pub fn is_identity_setting(name: &str) -> bool {
    IDENTITY_SETTINGS.iter().any(|it| it.0 == name)
}

impl SqlSession<'_> {
    /// Lets the statements of this session change their role and claims.
    pub fn allow_identity_changes(&mut self) {
        self.can_change_identity = true;
    }

    /// The claims that `auth.jwt()` returns.
    pub(super) fn read_claims(&mut self) -> SqlResult<Option<JsonValue>> {
        match self.settings.get(CLAIMS) {
            None => Ok(self.host.caller().claims.clone()),
            Some(text) if text.is_empty() => Ok(None),
            Some(text) => self.meter.convert(0, |it| JsonValue::parse_within(text, it)).map(Some),
        }
    }

    /// Sets the role or the claims. If `is_local`, the value lasts only until the transaction ends.
    pub(super) fn change_identity(
        &mut self,
        name: &str,
        value: &Arc<str>,
        is_local: bool,
    ) -> SqlResult<()> {
        if name == ROLE && self.is_in_definer() {
            bail!("42501", "cannot set parameter \"role\" within security-definer function");
        }
        if self.host.function_owner().is_some() {
            refuse!(
                "changing the claims in a function of a custom role",
                "Set them before the call."
            );
        }
        self.meter.spend(self.settings.len())?;
        self.meter.hold_for_session(value.len())?;
        let mut settings = (*self.settings).clone();
        let session_level = IDENTITY_SETTINGS.iter().find(|it| it.0 == name && !is_local);
        settings.extend(session_level.map(|it| (it.1.into(), value.clone())));
        settings.insert(name.into(), value.clone());
        self.replace_settings(Arc::new(settings))
    }

    /// Replaces all settings. If the role or claims changed, switches the host to the new caller.
    pub(crate) fn replace_settings(&mut self, settings: SessionSettings) -> SqlResult<()> {
        let before = std::mem::replace(&mut self.settings, settings);
        if IDENTITY_SETTINGS.iter().all(|it| before.get(it.0) == self.settings.get(it.0)) {
            return Ok(());
        }
        // These three values reset the role to that of the original caller.
        let role = self.settings.get(ROLE).filter(|it| !["", "none", "postgres"].contains(&&***it));
        let Some(role) = role.cloned() else { return self.host.assume_caller(None) };
        if !["anon", "authenticated", "service_role"].contains(&&*role)
            && !self.catalog.role_grantees.contains_key(&*role)
        {
            bail!("22023", "role \"{role}\" does not exist");
        }
        let mut members = match self.read_claims()? {
            Some(JsonValue::Object(members)) if self.settings.contains_key(CLAIMS) => {
                members.to_vec()
            }
            _ => Vec::new(),
        };
        members.push((ROLE.into(), JsonValue::String(role)));
        self.host.assume_caller(Some(&JsonValue::object(members).to_string()))
    }

    /// Reverts the role and the claims to their session-level values.
    fn end_local_identity(&mut self) -> SqlResult<()> {
        if self.is_in_definer() || self.trigger_depth > 0 {
            bail!("42501", "cannot reset the role within a trigger or security-definer function");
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

pub(super) fn register(r: &mut FunctionRegistry) {
    // A `COMMIT` in a migration is translated into a call of this function.
    let body = FunctionBody::Scalar(|c, _| c.session.end_local_identity().map(|()| SqlValue::Null));
    r.register("aerodb_guards.end_local_identity", "-> void", body, |it| it.is_volatile = true);
}
