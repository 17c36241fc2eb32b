//! Reports new operators. Many apps call a role of their own `admin`, but here that role gives
//! access to the cluster.

use aerodb_engine::prepare::SystemWrite;
use serde_json::{Value, json};

use crate::model::account::UserAccount;
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_http::error::Problem;

/// The operator role that a write gives to a user, if any.
pub(crate) struct OperatorGrant {
    user: String,
    email: Option<String>,
    role: Option<String>,
}

impl OperatorGrant {
    /// Compares the user's `former` operator role with `account` as it will be written.
    pub(crate) fn between(former: Option<&str>, account: &UserAccount) -> Self {
        let role = account.operator_role_name().filter(|role| Some(*role) != former);
        Self { user: account.id.clone(), email: account.email.clone(), role: role.map(Into::into) }
    }

    /// `write` with the audit entry of the grant. The dashboard shows recent ones.
    pub(crate) fn audit(&self, write: SystemWrite, by: &Caller) -> Result<SystemWrite, Problem> {
        let Some(role) = &self.role else { return Ok(write) };
        let detail = json!({ "email": self.email, "operator_role": role });
        with_audit_entry(write, by, "operator_granted", &self.user, detail)
    }

    /// The response `user` with a warning about the grant.
    pub(crate) fn add_warning(&self, mut user: Value) -> Value {
        if let Some(role) = &self.role {
            let name = self.email.as_ref().unwrap_or(&self.user);
            user["warnings"] = json!([format!(
                "{name} is now a cluster operator with the role `{role}`, and policies do not \
                 apply to operators. For an administrator of your app, use another role, such as \
                 `app-admin`."
            )]);
        }
        user
    }
}
