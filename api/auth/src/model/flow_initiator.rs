//! Who began a flow that completes later: linking an identity, changing an email address, or a link
//! that an operator issued. The flow completes only if the initiator could still begin it.

use aerodb_engine::StateView;
use aerodb_engine::credential::{ADMIN, OperatorRole, Principal, SESSIONS};
use aerodb_engine::prepare::SystemWrite;
use aerodb_proto as proto;
use aerodb_proto::precondition::Kind as Condition;
use serde::{Deserialize, Serialize};

use super::account::UserAccount;
use super::error::{AuthError, AuthFailure};
use aerodb_api_core::caller::Caller;
use aerodb_api_http::error::Problem;

/// The session or service key that began a flow.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FlowInitiator {
    /// As the audit log names it.
    pub(crate) actor: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    key_id: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    session_id: String,
    /// False also for the service key of a function that a developer deployed.
    pub(crate) was_owner: bool,
}

impl FlowInitiator {
    pub(crate) fn of(caller: &Caller) -> Self {
        let proto::Caller { key_id, session_id, .. } = caller.identity();
        let (actor, was_owner) = (caller.id().to_owned(), caller.is_owner());
        Self { actor, key_id, session_id, was_owner }
    }

    fn identify(&self, view: &StateView, now_ms: u64) -> Result<Option<Principal>, Problem> {
        let Self { key_id, session_id, .. } = self.clone();
        let caller = proto::Caller { key_id, session_id, ..Default::default() };
        Ok(view.identify_caller(&caller, now_ms)?.ok())
    }

    /// Whether the session or key is still valid.
    pub(crate) fn is_signed_in(&self, view: &StateView, now_ms: u64) -> Result<bool, Problem> {
        Ok(self.identify(view, now_ms)?.is_some())
    }

    /// Refuses if the session has ended.
    pub(crate) fn check_session(&self, view: &StateView, now_ms: u64) -> Result<(), AuthFailure> {
        if self.is_signed_in(view, now_ms)? {
            return Ok(());
        }
        let message =
            "The session that started this flow has expired or was revoked: sign in again";
        Err(AuthError::new(401, "session_not_found", message).into())
    }

    /// Whether the initiator is still an operator who may issue a link for `account`, which may
    /// have become an admin since.
    pub(crate) fn may_manage(
        &self,
        account: &UserAccount,
        view: &StateView,
        now_ms: u64,
    ) -> Result<bool, Problem> {
        Ok(match self.identify(view, now_ms)?.and_then(|who| who.operator()) {
            Some(OperatorRole::Owner) => self.was_owner || account.role != ADMIN,
            Some(OperatorRole::Support) => account.role != ADMIN,
            Some(OperatorRole::Developer | OperatorRole::Viewer) | None => false,
        })
    }

    /// `write`, which fails if the session is revoked before it is decided.
    pub(crate) fn require_session(&self, write: SystemWrite) -> Result<SystemWrite, Problem> {
        if self.session_id.is_empty() {
            return Ok(write);
        }
        Ok(write.get(&SESSIONS, &self.session_id)?.when(Condition::IfExists(true)))
    }
}
