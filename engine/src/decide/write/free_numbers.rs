//! Finds unused integer IDs above a counter, which can lag behind the keys that SQL has inserted.

use aerodb_proto::precondition::Kind;
use aerodb_proto::{Collection, Precondition, SystemWrite};

use super::numbers::{SEQUENCES, format_counter_id, read_last_id, take_ids};
use crate::document::query_error::QueryError;
use crate::query::view::StateView;

/// The stride of the search grows by one after this many taken IDs, so a million consecutive ones
/// cost about 4,000 lookups. If it doubled, a user could exhaust an `integer` counter with 31 rows.
const SKIPS_PER_STRIDE: u64 = 8;

/// Returns a free number above `taken` that directly follows a taken one.
pub(in crate::decide) fn find_free_number<E>(
    mut taken: u64,
    mut is_taken: impl FnMut(u64) -> Result<bool, E>,
) -> Result<u64, E> {
    let mut free = taken + 1;
    let mut skips = 0;
    while is_taken(free)? {
        taken = free;
        skips += 1;
        free += 1 + skips / SKIPS_PER_STRIDE;
    }
    // Bisect the last stride, so that consecutive keys continue without a gap.
    while free - taken > 1 {
        let middle = taken.midpoint(free);
        if is_taken(middle)? {
            taken = middle;
        } else {
            free = middle;
        }
    }
    Ok(free)
}

/// Unused IDs, and the write that reserves them.
pub struct IdReservation {
    /// The IDs, in ascending order.
    pub ids: Vec<String>,
    /// Fails with a conflict if the counter has changed since the IDs were chosen.
    pub write: SystemWrite,
}

/// Like [`take_ids`], but skips the IDs that have a document in `view`.
///
/// # Errors
/// When the storage fails.
pub fn take_free_ids(
    view: &StateView,
    collection: &Collection,
    count: usize,
) -> Result<IdReservation, QueryError> {
    let start = read_last_id(view, collection.id)?;
    let mut last = start;
    let mut ids = Vec::with_capacity(count);
    for _ in 0..count {
        last = find_free_number(last, |number| {
            view.get(collection, &format_counter_id(number)).map(|found| found.is_some())
        })?;
        ids.push(format_counter_id(last));
    }
    let counter = match view.system_collection(SEQUENCES) {
        Some(sequences) => view.get(&sequences, &collection.id.to_string())?,
        None => None,
    };
    let unchanged = counter.map_or(Kind::IfAbsent(true), |it| Kind::IfRevision(it.revision));
    let mut write = take_ids(collection.id, last - start);
    if let Some(transaction) = &mut write.transaction {
        transaction.operations[0].preconditions.push(Precondition { kind: Some(unchanged) });
    }
    Ok(IdReservation { ids, write })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_keys_are_passed_cheaply_and_without_a_gap() {
        for largest in (1..200).chain([1_000_000]) {
            let mut lookups = 0;
            let free = find_free_number::<()>(1, |number| {
                lookups += 1;
                Ok(number <= largest)
            });
            assert_eq!(free, Ok(largest + 1));
            assert!(lookups < 4_100, "{lookups}");
        }
    }

    #[test]
    fn a_few_chosen_keys_cannot_exhaust_the_counter() {
        let mut lookups = 0;
        let free = find_free_number::<()>(1, |_| {
            lookups += 1;
            Ok(lookups <= 100)
        });
        assert!(free.unwrap() < 1_000);
    }
}
