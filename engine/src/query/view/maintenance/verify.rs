//! Verifies that indexes match their documents exactly. It reads everything, and is meant for tests
//! and simulations, which run it on every node.

use std::collections::BTreeMap;

use aerodb_proto::Collection;

use crate::document::body;
use crate::document::index::{CompiledIndex, EntryRole, EntryRoles};
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::state::entry_run::finish_record;
use crate::storage::state::record::IndexEntry;
use crate::storage::state::{self, INDEX, META, keys};

/// Index entries, keyed by the encoded values followed by the document ID. An entry's *role* says
/// whether it stands for a whole value or, for example, an array element.
type VerifiedEntries = BTreeMap<Vec<u8>, EntryRole>;

impl StateView {
    /// Describes each difference between the collection's index entries and those that its
    /// documents should have.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn index_problems(&self, collection: &Collection) -> Result<Vec<String>, QueryError> {
        let mut problems = Vec::new();
        let mut found = self.all_entries(collection)?;
        for index in self.catalog.indexes(collection.id) {
            let entries = found.remove(&index.definition.id).unwrap_or_default();
            let named = |problem: String| {
                format!(
                    "index {:?} of {:?}, {:?}: {problem}",
                    index.definition.name,
                    collection.name,
                    index.definition.state()
                )
            };
            problems.extend(self.verify_index(collection, index, &entries)?.into_iter().map(named));
        }
        // An index that is not in the catalog has no entries: dropping it removed them.
        problems.extend(found.into_iter().map(|(id, entries)| {
            format!(
                "{} entries belong to index {id} of {:?}, which does not exist",
                entries.len(),
                collection.name
            )
        }));
        Ok(problems)
    }

    fn verify_index(
        &self,
        collection: &Collection,
        index: &CompiledIndex,
        found: &VerifiedEntries,
    ) -> Result<Vec<String>, QueryError> {
        let expected = self.expected_entries(collection, index)?;
        let show = |key: &Vec<u8>| {
            let id = index.read_id(key).ok();
            format!("{:?}: {key:02x?}", String::from_utf8_lossy(id.as_deref().unwrap_or_default()))
        };
        let mut problems = Vec::new();
        for (key, role) in &expected {
            match found.get(key) {
                None => problems.push(format!("missing entry for {}", show(key))),
                Some(other) if other != role => problems
                    .push(format!("found role {other:?} instead of {role:?} for {}", show(key))),
                Some(_) => {}
            }
        }
        let surplus = found.keys().filter(|key| !expected.contains_key(*key));
        problems.extend(surplus.map(|key| format!("unexpected entry for {}", show(key))));
        let counted = state::index_counts(
            &|key| self.snapshot.get(META, key),
            collection.id,
            index.definition.id,
        )?;
        if counted.entries != found.len() as u64 {
            problems.push(format!(
                "the statistics count {} entries, but {} exist",
                counted.entries,
                found.len()
            ));
        }
        // Queries rely on the absence of roles that the statistics do not count.
        let roles = EntryRoles::at(&counted, self.revision());
        if let Some(role) = found.values().find(|role| !roles.may_contain(**role)) {
            problems.push(format!(
                "role {role:?} exists but is missing from the statistics: {counted:?}"
            ));
        }
        if index.definition.unique {
            let values =
                |key: &Vec<u8>| index.values_length(key).map(|length| key[..length].to_vec());
            // `claims` selects the values that the unique constraint applies to.
            let claimed: Vec<_> =
                found.keys().filter_map(values).filter(|values| index.claims(values)).collect();
            let duplicates = claimed.windows(2).filter(|pair| pair[0] == pair[1]);
            problems.extend(
                duplicates.map(|pair| {
                    format!("two documents have the same unique value {:02x?}", pair[0])
                }),
            );
        }
        Ok(problems)
    }

    /// All entries in the store, by index.
    fn all_entries(
        &self,
        collection: &Collection,
    ) -> Result<BTreeMap<u32, VerifiedEntries>, QueryError> {
        let (from, to) =
            (keys::collection_prefix(collection.id), keys::collection_end(collection.id));
        let mut scan = self.snapshot.scan(INDEX, &from, &to, false);
        let mut all: BTreeMap<u32, VerifiedEntries> = BTreeMap::new();
        while let Some((key, value)) = scan.next()? {
            // A key starts with the collection ID and the index ID, four bytes each.
            let id = key.get(4..8).and_then(|id| id.try_into().ok()).map(u32::from_be_bytes);
            let id =
                id.ok_or_else(|| Error::malformed("an index", "an entry's key is too short"))?;
            all.entry(id)
                .or_default()
                .insert(keys::index_parts(key).to_vec(), IndexEntry::decode(value)?.role);
        }
        Ok(all)
    }

    /// The entries that the documents should have. During a build, only documents that the build
    /// has processed or that were written since it started have entries.
    fn expected_entries(
        &self,
        collection: &Collection,
        index: &CompiledIndex,
    ) -> Result<VerifiedEntries, QueryError> {
        let mut expected = VerifiedEntries::new();
        if !index.is_kept() {
            return Ok(expected);
        }
        let progress = self.walk_progress(collection.id, index.definition.id)?;
        let mut record = Vec::<u8>::new();
        let mut documents =
            self.documents_at(collection.id, self.revision(), &keys::ids_after(None), false);
        while let Some(document) = documents.next_view()? {
            let is_indexed = !index.is_building()
                || (!progress.after.is_empty() && document.id <= progress.after.as_bytes())
                || document.revision >= index.definition.created_revision;
            if !is_indexed && progress.after_entry.is_empty() {
                continue;
            }
            let value = body::read_view(document.body, &index.members)
                .map_err(|e| Error::malformed("a document", e))?;
            let mut entries =
                index.entries(&value).map_err(|e| Error::malformed("an indexed document", e))?;
            if !is_indexed {
                for (values, role) in std::mem::take(&mut entries) {
                    record.clone_from(&values);
                    finish_record(document.id, role, &mut record)?;
                    if record[..] <= progress.after_entry[..] {
                        entries.insert(values, role);
                    }
                }
            }
            expected.extend(
                entries
                    .into_iter()
                    .map(|(values, role)| (index.join_id(&values, document.id), role)),
            );
        }
        Ok(expected)
    }
}
