//! Feature levels (A9), which restrict what can be written while some members run an older binary.

/// The error code for a feature that needs all members to be upgraded.
pub const UPGRADE_UNFINISHED: &str = "upgrade_unfinished";

/// Fails if the cluster's feature level is below `needed`. `what` names the feature at the start of
/// the message.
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
