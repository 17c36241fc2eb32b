//! Checks the references of the `partitions` workload: none may outlive the row that it names.

use aerodb_engine::StateView;
use aerodb_engine::view::ListQuery;
use serde::Deserialize;

use super::partitions::CheckFailure;

/// A table with a foreign key to the partitioned table. It is empty between transactions.
pub const REFERRER: &str = "shard_notes";
/// A table that is truncated.
pub const OWNERS: &str = "owners";
/// A document collection with a cascading reference to [`OWNERS`].
pub const PETS: &str = "pets";
/// These collections. The reference model ignores them.
pub const COLLECTIONS: [&str; 3] = [REFERRER, OWNERS, PETS];
/// The number of pets that one check reads.
const CHECKED_PETS_MAX: usize = 100;

#[derive(Deserialize)]
struct Pet {
    owner: String,
}

/// Checks that the owner of each pet exists.
pub(crate) fn check_references(view: &StateView) -> Result<(), CheckFailure> {
    let pets = view.collection(PETS).ok_or(CheckFailure::Unavailable)?;
    let owners = view.collection(OWNERS).ok_or(CheckFailure::Unavailable)?;
    for body in view.list(&pets, &ListQuery::of(CHECKED_PETS_MAX), &|| false)?.items {
        let Pet { owner } = serde_json::from_slice(&body)
            .map_err(|error| CheckFailure::Violation(format!("invalid pet: {error}")))?;
        if view.get(&owners, &owner)?.is_none() {
            return Err(CheckFailure::Violation(format!("a pet has the missing owner {owner}")));
        }
    }
    Ok(())
}
