//! Writes the audit log entries of what the nodes do by themselves.

use aerodb_engine::prepare::{Error, SystemCollection, SystemWrite};
use aerodb_engine::rfc3339;
use serde::Serialize;

/// The audit log. The API declares its indexes.
const AUDIT: SystemCollection =
    SystemCollection { name: "_audit", indexes: &[], history_seconds: 0 };

#[derive(Serialize)]
struct AuditEntry<'a, D> {
    time: String,
    action: &'a str,
    actor: &'a str,
    target: &'a str,
    detail: D,
}

/// What makes the time and the ID of an entry.
pub(crate) struct AuditStamp {
    /// The wall-clock time in Unix milliseconds.
    pub(crate) now_ms: u64,
    pub(crate) random: [u8; 16],
}

impl AuditStamp {
    /// Adds an entry to `write`, so that both commit together.
    pub(crate) fn add_entry(
        &self,
        write: SystemWrite,
        action: &str,
        target: &str,
        detail: impl Serialize,
    ) -> Result<SystemWrite, Error> {
        let time = rfc3339(self.now_ms);
        let entry = AuditEntry { time, action, actor: "system", target, detail };
        write.insert(&AUDIT, &self.build_id(), &entry)
    }

    /// A UUIDv7, because entries are sorted by the timestamps in their IDs.
    fn build_id(&self) -> String {
        let random = u128::from_be_bytes(self.random) & ((1_u128 << 80) - 1);
        let id = (u128::from(self.now_ms) << 80) | random;
        let id = (id & !(0xf_u128 << 76)) | (7_u128 << 76);
        let id = (id & !(0b11_u128 << 62)) | (0b10_u128 << 62);
        let hex = format!("{id:032x}");
        [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
    }
}
