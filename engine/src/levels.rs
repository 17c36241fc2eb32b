//! Feature levels (A9): what may be written while some members still run an older program.

/// The code of a refusal that ends once all members run the newer program.
pub const UPGRADE_UNFINISHED: &str = "upgrade_unfinished";

/// Refuses what needs a higher feature level than the one in force. `what` begins the sentence:
/// "Deleting in parts".
///
/// # Errors
/// The detail of an [`UPGRADE_UNFINISHED`] refusal.
pub fn check(in_force: u32, needed: u32, what: &str) -> Result<(), String> {
    if in_force >= needed {
        return Ok(());
    }
    Err(format!(
        "{what} requires feature level {needed}, but the cluster is at level {in_force} because a \
         node still runs an older version. Upgrade that node (see GET /cluster), then retry"
    ))
}
