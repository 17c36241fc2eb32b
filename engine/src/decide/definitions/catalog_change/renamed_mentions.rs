//! Rewrites the key scopes and rate limit rules that name a renamed collection. They change in the
//! same commit, so they never apply to another collection that takes the old name.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_proto::{FORMER_TABLE, NewDocument};

use crate::catalog::credential::CLIENT_KEYS;
use crate::decide::base::error::DecideError;
use crate::decide::base::stored::parse_stored;
use crate::decide::overlay::Overlay;
use crate::decide::write::target::TargetCollection;
use crate::decide::write::writer::OverlayWriter;
use crate::document::json::Value;
use crate::prepare::fields_of;
use crate::storage::error::Error;
use crate::storage::state::{DOC, keys};

/// A field of system documents that holds the name of a collection, or a list of names.
struct NamingField {
    collection: &'static str,
    /// The `kind` of the documents in which the field has that meaning.
    kind: &'static str,
    field: &'static str,
}

const NAMING_FIELDS: [NamingField; 2] = [
    NamingField { collection: CLIENT_KEYS.name, kind: "scoped", field: "collections" },
    NamingField { collection: "_rate_limits", kind: "collection", field: "target" },
];

/// Stages the documents that name a key of `new_names`.
pub(super) fn rename_mentions(
    writer: &mut OverlayWriter<'_>,
    new_names: &BTreeMap<String, String>,
) -> Result<(), DecideError> {
    for NamingField { collection, kind, field } in NAMING_FIELDS {
        let Some(found) = writer.overlay.catalog().get(collection) else { continue };
        let target = TargetCollection::from(&**found);
        for id in list_ids(writer.overlay, target.id)? {
            let Some(existing) = writer.overlay.document(target.id, &id)? else { continue };
            let mut document = fields_of(parse_stored(&existing)?);
            if document.get("kind").and_then(Value::as_str) != Some(kind) {
                continue;
            }
            let Value::Object(members) = &mut document else { continue };
            let names = members.iter_mut().find(|(name, _)| name == field);
            if names.is_some_and(|(_, names)| replace_names(names, new_names)) {
                let fields = document.to_bytes().into();
                writer.write(&target, &NewDocument { id, fields }, Some(existing))?;
            }
        }
    }
    Ok(())
}

/// Returns whether `names` has changed.
fn replace_names(names: &mut Value, new_names: &BTreeMap<String, String>) -> bool {
    match names {
        // A change of the primary key sets the rows aside, but the table keeps its name.
        Value::String(name) => match new_names.get(name.as_str()) {
            Some(new) if !new.ends_with(FORMER_TABLE) => {
                name.clone_from(new);
                true
            }
            _ => false,
        },
        Value::Array(all) => {
            let mut has_changed = false;
            for name in all {
                has_changed |= replace_names(name, new_names);
            }
            has_changed
        }
        _ => false,
    }
}

/// The IDs of all documents of `collection`, and of some deleted ones.
fn list_ids(overlay: &Overlay, collection: u32) -> Result<BTreeSet<String>, DecideError> {
    let (_, snapshot) = overlay.applied_for_statement();
    let start = keys::collection_prefix(collection);
    let end = keys::collection_end(collection);
    let mut documents = snapshot.scan(DOC, &start, &end, false);
    let mut ids = BTreeSet::new();
    while let Some((key, _)) = documents.next().map_err(Error::from)? {
        let id = String::from_utf8(keys::doc_id(key).to_vec());
        ids.insert(id.map_err(|error| Error::malformed("an id", error))?);
    }
    ids.extend(overlay.pending_since(collection, 0).map(|(id, _)| id.to_owned()));
    ids.extend(overlay.list_staged_ids(collection).map(str::to_owned));
    Ok(ids)
}
