//! The audit log: sign-ins, and changes of users, permissions, keys, functions, buckets and
//! collections, each with its actor. An entry is written in the same command as what it records, so
//! neither is there without the other. `/admin/audit` lists them, and [`verify`] finds entries that
//! were changed.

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

/// How long entries are kept.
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

/// An entry.
#[derive(Serialize, Deserialize)]
struct AuditEntry {
    /// RFC 3339.
    time: String,
    /// Such as `sign_in` or `policy_changed`.
    action: String,
    /// The caller: `user …`, `anonymous`, or the id of a key.
    actor: String,
    /// The id or name of the user, key, collection or setting that it was done to.
    target: String,
    /// The change, without secrets.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    detail: Value,
}

/// `write` with an entry that `caller` did `action` to `target`.
pub fn with_audit_entry(
    write: SystemWrite,
    caller: &Caller,
    action: &str,
    target: &str,
    detail: Value,
) -> Result<SystemWrite, Problem> {
    with_audit_entry_by(write, caller.now_ms(), caller.id(), action, target, detail)
}

/// `write` with an entry that `actor`, which is not the caller of a request, did `action` to
/// `target`.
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

/// `command` with an entry that `caller` did `action` to `target`. The command changes collections,
/// indexes, settings or policies.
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

/// Has the cluster decide `op` for `caller`, with an entry that it did `action` to `target`. It
/// changes collections, indexes, settings or policies.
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

/// Writes an entry for what `caller` has done outside of the order of all writes, such as a
/// promotion. It stays done if the entry cannot be written: the node's own records have it then.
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
