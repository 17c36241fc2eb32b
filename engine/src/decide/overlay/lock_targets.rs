//! Derives the locks that written rows and changed definitions need.
//!
//! Row locks reuse the names of table lock modes: `AccessShare` is `FOR KEY SHARE`, `Exclusive` is
//! `FOR NO KEY UPDATE`, and `AccessExclusive` is `FOR UPDATE`.
//!
//! The functions here only record requests. The locks are acquired later, at the latest when the
//! statement ends, and the statement runs again if it has had to wait.

use std::collections::BTreeMap;

use aerodb_sql::LockMode;

use super::Overlay;
use crate::catalog::sql::SQL_COLLECTION;
use crate::catalog::sql::row_formats::has_same_cells;
use crate::decide::base::stored::parse_members;
use crate::decide::locks::{LockPurpose, LockTarget};
use crate::decide::overlay::index_entries::read_unique_value;
use crate::document::index::CompiledIndex;
use crate::storage::state::record::DocumentRecord;

/// A transaction that has spilled and has this many locks locks all keys of a referenced table,
/// instead of further rows.
const KEY_SHARE_LOCKS_MAX: usize = 200_000;

/// Returns the encoded keys that the row `version` has in a unique index, except those that a null
/// exempts from uniqueness. A row that cannot be indexed has none, and is refused later.
fn list_unique_values(index: &CompiledIndex, version: Option<&DocumentRecord>) -> Vec<Vec<u8>> {
    if let Some(value) = version.and_then(|version| read_unique_value(index, version)) {
        return vec![value];
    }
    let members = version.and_then(|version| parse_members(version, &index.members).ok());
    let entries = members.and_then(|members| index.entries(&members).ok()).unwrap_or_default();
    entries.into_keys().filter(|values| index.claims(values)).collect()
}

impl Overlay {
    pub(in crate::decide) fn request_lock(&self, target: LockTarget, mode: LockMode) {
        // A marked table is locked as a whole.
        if let LockTarget::Row(table, _) | LockTarget::Value(table, _) = &target
            && self.hidden.has_marked(*table)
        {
            return;
        }
        self.locks.request(target.in_mode(mode), LockPurpose::Guard);
    }

    /// Locks a written row, and the unique values that it claims or frees.
    pub(super) fn request_write_locks(
        &self,
        collection: u32,
        id: &str,
        before: Option<&DocumentRecord>,
        after: Option<&DocumentRecord>,
    ) {
        let is_marked = self.hidden.has_marked(collection);
        if is_marked && before.is_none() {
            return;
        }
        let mut values = Vec::new();
        let indexes = self.catalog().indexes(collection).iter();
        // Writes maintain (*keep*) every index except one whose build has failed.
        for index in indexes.filter(|index| index.definition.unique && index.is_kept()) {
            if before.zip(after).is_some_and(|(a, b)| has_same_cells(a, b, &index.members)) {
                continue;
            }
            let mut keys = list_unique_values(index, after);
            keys.extend(list_unique_values(index, before));
            keys.sort_unstable();
            // The write adds or removes the values that only one version has.
            for equal_keys in keys.chunk_by(|a, b| a == b) {
                if let [value] = equal_keys {
                    values.push(LockTarget::of_value(collection, (index.definition.id, value)));
                }
            }
        }
        // As in PostgreSQL, an update that changes no key does not block foreign key checks.
        let keeps_keys = before.is_some() && after.is_some() && values.is_empty();

        let mode = if keeps_keys { LockMode::Exclusive } else { LockMode::AccessExclusive };
        self.request_lock(LockTarget::Table(collection), LockMode::RowExclusive);
        if before.is_some() && !keeps_keys {
            self.request_all_keys(collection);
        }
        if is_marked {
            return;
        }
        self.request_lock(LockTarget::Row(collection, id.into()), mode);
        for value in values {
            self.request_lock(value, LockMode::Exclusive);
        }
    }

    /// Waits for those who have locked all keys of a table, before one of them is removed.
    fn request_all_keys(&self, collection: u32) {
        self.request_lock(LockTarget::AllKeys(collection), LockMode::RowExclusive);
        if self.hidden.has_marked(collection) {
            // Without row locks, only this keeps others from referencing the key.
            self.request_lock(LockTarget::Table(collection), LockMode::Exclusive);
        }
    }

    /// Locks a row whose referenced value changes. [`Self::request_write_locks`] does so only if a
    /// unique index has the value, and not if a trigger keeps it unique.
    pub(in crate::decide) fn request_key_change(&self, collection: u32, id: &str) {
        if self.locks.is_tracked() {
            self.request_all_keys(collection);
            self.request_lock(LockTarget::Row(collection, id.into()), LockMode::AccessExclusive);
        }
    }

    /// Requests the locks for the writes that a detached run has staged.
    pub(in crate::decide) fn request_staged_locks(&self) {
        if self.locks.is_tracked() {
            for ((collection, id), staged) in &self.staged {
                self.request_write_locks(
                    *collection,
                    id,
                    staged.base.as_ref(),
                    staged.now.as_ref(),
                );
            }
        }
    }

    /// Keeps a referenced row from being deleted, and its keys from changing.
    pub(in crate::decide) fn request_key_share(&self, collection: u32, id: &str) {
        // The caller has just read the row, so this read cannot fail.
        let collection = self.locate_document(collection, id).unwrap_or(collection);
        if !self.hidden.is_empty()
            && self.locks.earlier_count + self.locks.count_requests() > KEY_SHARE_LOCKS_MAX
        {
            self.request_lock(LockTarget::Table(collection), LockMode::RowShare);
            self.request_lock(LockTarget::AllKeys(collection), LockMode::Share);
        } else if self.locks.is_tracked() {
            self.request_lock(LockTarget::Table(collection), LockMode::RowShare);
            self.request_lock(LockTarget::Row(collection, id.into()), LockMode::AccessShare);
        }
    }

    /// Requests a short-lived lock on a row that causes a constraint violation. If another
    /// transaction is removing the row, the statement then waits and retries instead of failing.
    pub(in crate::decide) fn await_row(&self, collection: u32, id: &str, mode: LockMode) {
        let collection = self.locate_document(collection, id).unwrap_or(collection);
        if self.locks.is_tracked() && !self.hidden.has_marked(collection) {
            if self.catalog.marks().find_open(collection).is_some() {
                // The owner of the mark takes no row locks.
                let table = LockTarget::Table(collection).in_mode(LockMode::RowShare);
                self.locks.request(table, LockPurpose::Transient);
            }
            let request = LockTarget::Row(collection, id.into()).in_mode(mode);
            self.locks.request(request, LockPurpose::Transient);
        }
    }

    pub(in crate::decide) fn request_catalog_lock(&self) {
        self.request_lock(LockTarget::Catalog, LockMode::Exclusive);
    }

    /// Locks the tables that the staged catalog changes, and those that it newly references.
    pub(in crate::decide) fn request_definition_locks(&self) {
        let Some(staged) = &self.staged_catalog else { return };
        self.request_catalog_lock();
        // Skip `_sql`: its catalog record changes with the SQL definitions that it stores, which do
        // not affect its documents.
        let redefined = self.catalog.list_redefined(staged).filter(|it| it.name != SQL_COLLECTION);
        let mut modes: BTreeMap<&str, _> =
            redefined.map(|it| (it.name.as_str(), (it.id, LockMode::AccessExclusive))).collect();
        for referrer in staged.list_unshared(&self.catalog) {
            let indexes = staged.indexes(referrer.id).iter();
            let added = indexes.filter(|index| self.is_new_index(referrer.id, index));
            let references = added.filter_map(|index| index.reference());
            for target in references.filter_map(|it| self.catalog.by_id(it.collection_id)) {
                // A new foreign key references the table, so block writes but allow reads.
                modes.entry(&target.name).or_insert((target.id, LockMode::ShareRowExclusive));
            }
        }
        for (id, mode) in modes.into_values() {
            self.request_lock(LockTarget::Table(id), mode);
        }
    }
}
