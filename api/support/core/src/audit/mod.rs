//! The audit log records sign-ins and changes to users, permissions, keys, functions, buckets and
//! collections, each with its actor. An entry is committed atomically with the change that it
//! records. `/admin/audit` lists entries, and [`verify`] detects tampering.

mod reads;
mod redaction;
mod verify;

use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_proto as proto;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

use crate::caller::Caller;
use crate::state::ApiState;
use aerodb_api_http::error::Problem;

pub(crate) use reads::{AuditedReader, DocumentReadLog};
pub use redaction::{redact_entry, redact_url};
pub use verify::{AuditFault, AuditVerifier};

/// The retention period of entries.
pub const AUDIT_SECONDS: u64 = 90 * 86_400;
/// Entries are kept for 90 days.
pub const AUDIT: SystemCollection = SystemCollection {
    name: "_audit",
    indexes: &[
        r#"{"name":"time","fields":["time"],"ttl_seconds":7776000}"#,
        r#"{"name":"sequence","fields":["sequence"]}"#,
        r#"{"name":"target","fields":["target"]}"#,
        r#"{"name":"actor","fields":["actor"]}"#,
    ],
    history_seconds: 0,
};

/// An audit log entry.
#[derive(Serialize, Deserialize)]
struct AuditEntry {
    /// RFC 3339.
    time: String,
    /// Such as `sign_in` or `policy_changed`.
    action: String,
    /// The caller: `user …`, `anonymous`, or a key ID.
    actor: String,
    /// The ID or name of the affected user, key, collection or setting.
    target: String,
    /// The change, without secrets.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    detail: Value,
}

/// Adds an audit entry to `write`, recording that `caller` performed `action` on `target`.
pub fn with_audit_entry(
    write: SystemWrite,
    caller: &Caller,
    action: &str,
    target: &str,
    detail: Value,
) -> Result<SystemWrite, Problem> {
    with_audit_entry_by(write, caller.now_ms(), caller.id(), action, target, detail)
}

/// Like [`with_audit_entry`], for an `actor` that is not the caller of a request.
pub fn with_audit_entry_by(
    write: SystemWrite,
    now_ms: u64,
    actor: &str,
    action: &str,
    target: &str,
    detail: Value,
) -> Result<SystemWrite, Problem> {
    let entry = AuditEntry {
        time: aerodb_engine::rfc3339(now_ms),
        action: action.to_owned(),
        actor: actor.to_owned(),
        target: target.to_owned(),
        detail,
    };
    Ok(write.insert(&AUDIT, &Uuid::now_v7().to_string(), &entry)?)
}

/// Adds an audit entry to a `command` that changes collections, indexes, settings or policies.
pub fn command_with_audit_entry(
    command: proto::Command,
    caller: &Caller,
    action: &str,
    target: &str,
    detail: Value,
) -> Result<proto::Command, Problem> {
    let entry = with_audit_entry(SystemWrite::new(), caller, action, target, detail)?;
    Ok(proto::Command { audit: Some(entry.message()), ..command })
}

/// Submits `op` for `caller` together with an audit entry. `op` must change collections, indexes,
/// settings or policies.
pub async fn write_with_audit_entry(
    state: &ApiState,
    caller: &Caller,
    (idempotency, op): (Option<proto::IdempotencyKey>, proto::command::Op),
    (action, target, detail): (&str, &str, Value),
) -> Result<proto::Outcome, Problem> {
    let command = proto::Command { idempotency, op: Some(op), ..proto::Command::default() };
    let command = command_with_audit_entry(command, caller, action, target, detail)?;
    state.submit(caller, command).await
}

/// Audits an action that is not a replicated write, such as a promotion. If the entry cannot be
/// written, the action stands and is recorded in the node's log instead.
pub async fn record_action(
    state: &ApiState,
    caller: &Caller,
    action: &str,
    target: &str,
    detail: Value,
) {
    let write = with_audit_entry(SystemWrite::new(), caller, action, target, detail);
    let written = match write {
        Ok(write) => state.write_as_service(write, None).await.map(drop),
        Err(problem) => Err(problem),
    };
    if let Err(problem) = written {
        let (caller, code) = (caller.id(), problem.code().name());
        tracing::warn!(
            event = "audit_entry_lost",
            action,
            target,
            caller,
            code,
            "failed to write an audit log entry"
        );
    }
}
