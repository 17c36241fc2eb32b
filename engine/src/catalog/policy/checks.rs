//! Defines which policies an operation must pass, and in which order. Real writes and policy dry
//! runs share [`check_document`], so they cannot disagree.

use super::{PolicyOutcome, PolicySide};
use crate::catalog::credential::AccessOperation;

/// Checks one version of a document for `operation`: the stored one, or the one being written.
/// `admits` evaluates the policies of an operation against that version.
pub(crate) fn check_document<E>(
    operation: AccessOperation,
    side: PolicySide,
    mut admits: impl FnMut(AccessOperation) -> Result<bool, E>,
) -> Result<PolicyOutcome, E> {
    use AccessOperation::{Delete, Insert, Select, Update};
    let required: &[AccessOperation] = match (operation, side) {
        (Select, PolicySide::Before) => &[Select],
        (Update, PolicySide::Before) => &[Select, Update],
        (Delete, PolicySide::Before) => &[Select, Delete],
        (Insert, PolicySide::After) => &[Insert],
        (Update, PolicySide::After) => &[Update],
        (Insert, PolicySide::Before) | (Select | Delete, PolicySide::After) => &[],
    };
    for &checked in required {
        if !admits(checked)? {
            return Ok(if checked == Select {
                PolicyOutcome::Hidden
            } else {
                PolicyOutcome::Refused
            });
        }
    }
    Ok(PolicyOutcome::Allowed)
}
