//! The hash chain of the audit log. Each entry has a sequence number and the hash of the previous
//! entry. The leader adds both in decide, so entries are in the order of all writes.

use sha2::{Digest, Sha256};

/// The system collection whose one document is the end of the chain: the number, hash and time of
/// the newest entry.
pub const AUDIT_CHAIN: &str = "_audit_chain";
/// The id of that document.
pub const AUDIT_CHAIN_END: &str = "end";

/// The hash of an entry as it is stored, in hexadecimal digits.
pub fn audit_entry_hash(body: &[u8]) -> String {
    hex::encode(Sha256::digest(body))
}
