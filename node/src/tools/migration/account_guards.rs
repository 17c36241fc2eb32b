//! Stops a migration that would lose a protection of accounts: MFA, or a trigger that restricts
//! account changes. Denying those changes instead would also deny sign-ins, which update the
//! account.

use aerodb_migration::{NoteCause, ProjectPlan};

use super::options::MoveCommand;
use super::sql_tables::SqlMigration;
use crate::shared::exit::UserError;

/// Fails unless `command` accepts every such loss of `plan`.
pub(super) fn check_account_guards(
    command: &MoveCommand,
    plan: &ProjectPlan,
    sql: Option<&SqlMigration>,
) -> Result<(), UserError> {
    check_sign_in(command, plan)?;
    let mut lost = plan.lost_account_guards.clone();
    lost.retain(|name| !command.allow_lost_trigger.contains(name));
    // A cluster with outdated definitions keeps the triggers of the earlier run.
    if lost.is_empty() || !command.is_whole() || sql.is_some_and(SqlMigration::is_outdated) {
        return Ok(());
    }
    let names = lost.join(",");
    Err(UserError::failed(format!("cannot migrate the triggers that guard accounts: {names}"))
        .why("without them, users could make account changes that the source rejects")
        .remedy(format!(
            "rewrite them in the source, or pass --allow-lost-trigger {names} and replace them \
             before users can reach the cluster"
        )))
}

fn check_sign_in(command: &MoveCommand, plan: &ProjectPlan) -> Result<(), UserError> {
    let lost = plan.notes.iter().filter(|note| note.cause == NoteCause::WeakerSignIn);
    let lost: Vec<&str> = lost.map(|note| note.text.as_str()).collect();
    if lost.is_empty() || !command.is_whole() || command.allow_weaker_sign_in {
        return Ok(());
    }
    Err(UserError::failed("cannot migrate the source's sign-in restrictions")
        .why(lost.join("; "))
        .remedy("pass --allow-weaker-sign-in, and have users with MFA enroll again"))
}
