//! References (foreign keys): fields that hold the IDs of documents in the same or another
//! collection.
//!
//! They are checked against a command's final state, so a transaction can insert a document before
//! the one that it refers to, or delete both. The deletion rules are applied first ([`deletions`]).
//! Then every ID that a document has gained must belong to a document that exists at the end. A
//! command that adds a reference to a document that it deletes is therefore rejected, regardless of
//! the deletion rule.
//!
//! A reference from or to a SQL table is a foreign key, which `sql::keys::foreign_keys` enforces.
//!
//! Referring documents are found through the reference's index and its [`pending`] entries. Either
//! can point to a document that has changed since, so each document is rechecked.

mod declare;
mod deletions;
mod pending;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use aerodb_proto as proto;
use proto::{Refusal, Violation};

pub(in crate::decide) use declare::{create_references, replace_references};
pub(in crate::decide) use deletions::{refuse_restricted, refuse_too_many};
pub(in crate::decide) use pending::{
    PendingReferrers, ReferenceEntry, ReferrerScan, list_added_references, list_reference_entries,
};

use super::writer::OverlayWriter;
use crate::base::hash_maps::{DocKey, DocRef};
use crate::base::limits::Limits;
use crate::catalog::Catalog;
use crate::decide::base::error::{DecideError, refuse_during_restore};
use crate::decide::base::refusal;
use crate::decide::base::stored::parse_members;
use crate::decide::overlay::Overlay;
use crate::document::body::BodyReader;
use crate::document::index::reference::ReferencedIds;
use crate::document::index::{CompiledIndex, INDEX_ENTRIES_MAX};
use crate::document::json::MemberNames;
use crate::prepare::{ID_BYTES_MAX, ROW_KEY_BYTES_MAX};
use crate::storage::error::Error;
use crate::storage::kv::KvSnapshot;
use crate::storage::state::record::DocumentRecord;

/// Applies the deletion rules and checks the references of a command whose operations are all
/// staged. This ends its SQL statement. Returns how many other documents the rules have changed.
///
/// # Errors
/// If a reference is violated.
pub(in crate::decide) fn enforce(writer: &mut OverlayWriter<'_>) -> Result<usize, DecideError> {
    writer.guard.iter().for_each(|guard| guard.begin_reference_checks());
    if !writer.overlay.catalog().has_references() || writer.overlay.staged_count() == 0 {
        writer.end_last_statement()?;
        return Ok(writer.overlay.sql.native.cascaded_count);
    }
    let mut checks = ReferenceChecks::default();
    let deleted = writer.overlay.staged_deletions();
    let changed = checks.apply_deletion_rules(writer, deleted)?;
    checks.check_new_ids(writer, |collection| !writer.is_sql_table(collection))?;
    Ok(changed + writer.overlay.sql.native.cascaded_count)
}

/// The caches and the lookup count of one command's reference checks.
#[derive(Default)]
pub(in crate::decide) struct ReferenceChecks {
    /// Created on first use.
    snapshot: Option<Arc<dyn KvSnapshot>>,
    lookups: usize,
    /// Caches the IDs that a document referenced before the command and still references. The key
    /// is (collection ID, index ID, document ID).
    retained: HashMap<(u32, u32, String), ReferencedIds>,
    /// The documents that are known to exist.
    existing_targets: hashbrown::HashSet<DocKey>,
}

impl ReferenceChecks {
    /// True once it has looked anything up.
    pub(in crate::decide) fn has_lookups(&self) -> bool {
        self.lookups > 0
    }

    /// Counts a lookup, and fails if it exceeds the limit.
    fn count_lookup(&mut self, limits: &Limits) -> Result<(), Refusal> {
        self.lookups += 1;
        let max = limits.reference_lookups_max;
        if self.lookups <= max {
            return Ok(());
        }
        let detail = format!(
            "the write requires more than {max} reference lookups: write or delete fewer \
             documents per request"
        );
        Err(refusal("too_large", detail))
    }

    /// Checks that every ID that the command adds to the selected collections belongs to an
    /// existing document.
    pub(in crate::decide) fn check_new_ids(
        &mut self,
        writer: &OverlayWriter<'_>,
        is_selected: impl Fn(u32) -> bool,
    ) -> Result<(), DecideError> {
        let mut readers = BTreeMap::new();
        for ((collection, id), base, now) in writer.overlay.staged_writes() {
            let indexes = writer.overlay.catalog().indexes(*collection);
            if indexes.iter().all(|index| index.reference().is_none()) || !is_selected(*collection)
            {
                continue;
            }
            let reader = readers.entry(*collection).or_insert_with(|| create_reader(indexes));
            let fields =
                reader.read_view(now.body.view()).map_err(|e| Error::malformed("a document", e))?;
            for index in indexes {
                let Some(reference) = index.reference() else { continue };
                let found = index.ids(fields);
                if let Some(kind) = found.invalid_type {
                    let message = describe_invalid_type(kind.name());
                    return Err(refuse_reference(writer, *collection, id, index, message).into());
                }
                if found.ids.len() > INDEX_ENTRIES_MAX {
                    let detail = format!(
                        "the document would reference more than {INDEX_ENTRIES_MAX} documents in \
                         field {:?}",
                        index.path()
                    );
                    return Err(DecideError::from(refusal("index_entry_too_large", detail))
                        .with_document_id(id));
                }
                // IDs that the previous version had need no lookup, if that version was checked.
                let before = match base
                    .filter(|base| !found.ids.is_empty() && has_checked_references(index, base))
                {
                    Some(base) => index.ids(&parse_members(base, &index.members)?),
                    None => ReferencedIds::default(),
                };
                for missing in found.ids.difference(&before.ids) {
                    if !self.target_exists(writer, reference.collection_id, missing)? {
                        let message = describe_missing_target(missing, reference);
                        return Err(
                            refuse_reference(writer, *collection, id, index, message).into()
                        );
                    }
                }
            }
        }
        Ok(())
    }

    fn target_exists(
        &mut self,
        writer: &OverlayWriter<'_>,
        collection: u32,
        id: &str,
    ) -> Result<bool, DecideError> {
        if self.existing_targets.contains(&DocRef(collection, id)) {
            return Ok(true);
        }
        self.count_lookup(writer.limits)?;
        check_not_restoring(writer.overlay, collection)?;
        let is_found = exists(writer.overlay, collection, id)?;
        if is_found {
            writer.overlay.request_key_share(collection, id);
            self.existing_targets.insert((collection, id.to_owned()));
        }
        Ok(is_found)
    }

    /// Whether a document refers to `target`, and did so before the command. The result can be
    /// cached, because within a command a document loses an ID only when its target is deleted, and
    /// that target is not queried again.
    fn refers(
        &mut self,
        overlay: &Overlay,
        (collection, index): (u32, &CompiledIndex),
        id: &str,
        target: &str,
    ) -> Result<bool, Error> {
        let Some(now) = overlay.document(collection, id)? else { return Ok(false) };
        let key = (collection, index.definition.id, id.to_owned());
        if let Some(retained) = self.retained.get(&key) {
            return Ok(retained.ids.contains(target));
        }
        let mut retained = index.ids(&parse_members(&now, &index.members)?);
        if let Some((base, _)) = overlay.written(collection, id) {
            let before = base.map(|base| parse_members(&base, &index.members)).transpose()?;
            let before = before.map_or_else(ReferencedIds::default, |base| index.ids(&base));
            retained.ids.retain(|id| before.ids.contains(id));
        }
        let refers = retained.ids.contains(target);
        self.retained.insert(key, retained);
        Ok(refers)
    }
}

/// A reader of the fields of all references among `indexes`.
fn create_reader(indexes: &[Arc<CompiledIndex>]) -> BodyReader {
    let mut members = MemberNames::default();
    for index in indexes.iter().filter(|index| index.reference().is_some()) {
        members.extend(&index.members);
    }
    BodyReader::new(members)
}

/// Whether the documents that a version refers to are known to exist. While a reference is being
/// built, versions from before it are unchecked.
pub(in crate::decide) fn has_checked_references(
    index: &CompiledIndex,
    version: &DocumentRecord,
) -> bool {
    !index.is_building() || version.revision >= index.definition.created_revision
}

/// Why an existing document violates a reference, if it does. Adds its lookups to `lookups`.
pub(in crate::decide) fn reference_violation(
    overlay: &Overlay,
    (collection, index): (u32, &CompiledIndex),
    id: &str,
    lookups: &mut usize,
) -> Result<Option<String>, DecideError> {
    let Some(reference) = index.reference() else { return Ok(None) };
    let Some(document) = overlay.document(collection, id)? else { return Ok(None) };
    let found = index.ids(&parse_members(&document, &index.members)?);
    if let Some(kind) = found.invalid_type {
        let what = format!("an ID, an array of IDs or null, found {}", kind.name());
        return Ok(Some(format!("field {:?} of document {id:?} must be {what}", index.path())));
    }
    if found.ids.len() > INDEX_ENTRIES_MAX {
        return Ok(Some(format!(
            "document {id:?} references more than {INDEX_ENTRIES_MAX} documents in field {:?}",
            index.path()
        )));
    }
    check_not_restoring(overlay, reference.collection_id)?;
    for missing in &found.ids {
        *lookups += 1;
        if !exists(overlay, reference.collection_id, missing)? {
            let why = describe_missing_target(missing, reference);
            return Ok(Some(format!(
                "document {id:?} has {missing:?} in field {:?}, but {why}",
                index.path()
            )));
        }
    }
    Ok(None)
}

/// Fails while a restore writes to a collection, because its documents are known only at the end.
pub(in crate::decide) fn check_not_restoring(
    overlay: &Overlay,
    collection: u32,
) -> Result<(), Refusal> {
    if overlay.catalog().is_restoring(collection) {
        Err(refuse_during_restore(name_collection(overlay.catalog(), collection)))
    } else {
        Ok(())
    }
}

/// Whether `collection` has the document `id`.
pub(in crate::decide) fn exists(
    overlay: &Overlay,
    collection: u32,
    id: &str,
) -> Result<bool, Error> {
    Ok(id.len() <= ROW_KEY_BYTES_MAX && overlay.document(collection, id)?.is_some())
}

pub(in crate::decide) fn describe_invalid_type(kind: &str) -> String {
    format!("expected an ID, an array of IDs or null, found {kind}")
}

pub(in crate::decide) fn describe_missing_target(id: &str, reference: &proto::Reference) -> String {
    let id: String = id.chars().take(ID_BYTES_MAX).collect();
    // The dashboard's import page matches this text.
    format!("document {id:?} does not exist in collection {:?}", reference.collection)
}

pub(in crate::decide) fn refuse_reference(
    writer: &OverlayWriter<'_>,
    collection: u32,
    id: &str,
    index: &CompiledIndex,
    message: String,
) -> Refusal {
    let name = name_collection(writer.overlay.catalog(), collection);
    let detail = format!(
        "document {id:?} in {name:?} has an invalid reference in field {:?}: {message}",
        index.path()
    );
    let path = pointer_to(index.path());
    let violations =
        vec![Violation { path, keyword: "reference_violation".into(), message, reason: None }];
    Refusal { violations, document_id: id.to_owned(), ..refusal("reference_violation", detail) }
}

/// The JSON pointer to a field.
pub(in crate::decide) fn pointer_to(path: &str) -> String {
    format!("/{}", path.replace('~', "~0").replace('/', "~1").replace('.', "/"))
}

/// The name of a collection; for one that a restore brings back, the name that it will have.
pub(in crate::decide) fn name_collection(catalog: &Catalog, collection: u32) -> &str {
    let found = catalog.by_id(collection);
    found.map_or("", |found| found.restore().map_or(&*found.name, |restore| &*restore.name))
}
