//! A collection's JSON Schemas: the active one, and a pending one that existing documents are being
//! checked against. A strict schema rejects invalid writes; a `warn` schema only reports them.
//!
//! This module also implements *prevalidation*: the node that receives documents validates them
//! within a small budget, so that the leader can skip those that passed.

use std::sync::Arc;

use aerodb_proto::{self as proto, NewDocument, Validation, Violation};
use bytes::Bytes;

use super::{Schema, integer_references};
use crate::base::work::{WORK_UNITS_MAX, WorkMeter, WorkNeed, offload};
use crate::catalog::Catalog;
use crate::catalog::file_fields::{FileField, file_fields};

/// The base work budget for prevalidating one request: about 2 ms.
const PREVALIDATION_BASE_UNITS: u64 = 1_000_000;
/// The additional prevalidation budget for each byte of the documents.
const PREVALIDATION_BYTE_UNITS: u64 = 16;
/// Documents up to this size in total are validated on the request's own thread.
const INLINE_BYTES_MAX: usize = 16 << 10;

/// The schemas of a collection.
#[derive(Clone, Debug, Default)]
pub(crate) struct SchemaVersions {
    /// The active schema.
    pub(crate) current: Option<Arc<Schema>>,
    /// The pending schema, which becomes active once all existing documents pass validation.
    pub(crate) next: Option<Arc<Schema>>,
    /// The latest version number. A document that satisfies all schemas need not be validated again
    /// while this number stays the same.
    pub(crate) version: u64,
    /// The fields whose files are deleted with their document, according to the active schema.
    pub(crate) file_fields: Vec<FileField>,
}

impl SchemaVersions {
    /// The schemas of `collection`, reusing the unchanged ones from `former`.
    pub(crate) fn from_collection(
        collection: &proto::Collection,
        former: Option<&Self>,
    ) -> Option<Self> {
        let known = former.into_iter().flat_map(|former| former.current.iter().chain(&former.next));
        let known: Vec<_> = known.collect();
        let references = integer_references(collection);
        let schema = |definition: &proto::Schema| {
            let mut new = Schema::with_references(definition.clone(), &references);
            new.is_sql_table = collection.is_sql_table();
            // `numbers` lists the foreign keys whose IDs are validated as numbers.
            let is_same = |known: &&&Arc<Schema>| {
                known.definition == *definition
                    && known.numbers == new.numbers
                    && known.is_sql_table == new.is_sql_table
            };
            known.iter().find(is_same).map_or_else(|| Arc::new(new), |same| Arc::clone(same))
        };
        let (current, next) = (
            collection.schema.as_deref().map(schema),
            collection.next_schema.as_deref().map(schema),
        );
        let has_schema = current.is_some() || next.is_some();
        has_schema.then(|| Self {
            current,
            next,
            version: collection.schema_version,
            file_fields: file_fields(collection),
        })
    }

    /// Returns the strict schemas, which every write must satisfy. They include the pending schema
    /// unless its check has failed.
    pub(crate) fn enforced_schemas(&self) -> impl Iterator<Item = &Arc<Schema>> {
        let next = self.next.iter().filter(|next| !next.definition.failed);
        self.current.iter().chain(next).filter(|schema| schema.is_strict())
    }

    /// The schema against which the existing documents still have to be checked: `next` if it is
    /// pending, or else an active schema that only warns.
    pub(crate) fn schema_awaiting_validation(&self) -> Option<&Arc<Schema>> {
        let next = self.next.as_ref().filter(|next| !next.definition.failed);
        next.or_else(|| self.current.as_ref().filter(|current| current.definition.awaits_check()))
    }
}

/// The budget per document byte for checking a request against a `warn` schema.
const WARNING_BYTE_UNITS: u64 = 50;

impl Catalog {
    /// Prevalidates `documents`. Returns the schema version that was used, and the positions of the
    /// documents that the leader must validate because they are invalid or the budget ran out.
    /// Version 0 means that nothing was prevalidated.
    pub fn checked(&self, collection: &str, documents: &[NewDocument]) -> (u64, Vec<u32>) {
        let schemas = self.get(collection).and_then(|collection| self.schemas(collection.id));
        let Some(schemas) = schemas else { return (0, Vec::new()) };
        let bytes: usize = documents.iter().map(|document| document.fields.len()).sum();
        let units = PREVALIDATION_BASE_UNITS + bytes as u64 * PREVALIDATION_BYTE_UNITS;
        let list_unvalidated = || -> Vec<u32> {
            let meter = WorkMeter::with_limit(units.min(WORK_UNITS_MAX));
            let is_valid = |document: &NewDocument| {
                schemas
                    .enforced_schemas()
                    .all(|schema| schema.is_satisfied_by(&document.fields, &meter))
            };
            let unvalidated = documents.iter().zip(0..).filter(|(document, _)| !is_valid(document));
            unvalidated.map(|(_, index)| index).collect()
        };
        let is_inline = bytes <= INLINE_BYTES_MAX || schemas.enforced_schemas().next().is_none();
        let unvalidated = if is_inline {
            Some(list_unvalidated())
        } else {
            offload(WorkNeed::Optional, list_unvalidated)
        };
        // If the server refused the offloaded work, leave all documents to the leader.
        unvalidated.map_or((0, Vec::new()), |unvalidated| (schemas.version, unvalidated))
    }

    /// A document's violations of the schemas that every write must satisfy.
    pub fn violations(&self, collection: &str, document: &NewDocument) -> Vec<Violation> {
        let schemas = self.get(collection).and_then(|collection| self.schemas(collection.id));
        let enforced = schemas.into_iter().flat_map(SchemaVersions::enforced_schemas);
        let meter = WorkMeter::with_limit(WORK_UNITS_MAX);
        enforced.flat_map(|schema| schema.violations(&document.fields, &meter)).flatten().collect()
    }

    /// The first violation of a `warn` schema in each of the stored documents `bodies`.
    pub fn warnings(&self, collection: u32, bodies: &[Bytes]) -> Vec<Violation> {
        let schema = self.schemas(collection).and_then(|schemas| schemas.current.as_ref());
        let warning = schema.filter(|schema| schema.definition.validation() == Validation::Warn);
        let Some(schema) = warning else { return Vec::new() };
        let bytes: usize = bodies.iter().map(Bytes::len).sum();
        let list = || -> Vec<Violation> {
            let units = PREVALIDATION_BASE_UNITS + bytes as u64 * WARNING_BYTE_UNITS;
            let meter = WorkMeter::with_limit(units);
            bodies
                .iter()
                .filter_map(|body| schema.first_violation_within(body, &meter).unwrap_or_default())
                .collect()
        };
        if bytes <= INLINE_BYTES_MAX {
            list()
        } else {
            offload(WorkNeed::Optional, list).unwrap_or_default()
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn expensive_validation_is_left_to_the_leader() {
        // Only the last branch accepts the value 1.
        let branches: Vec<_> = (1..=500).rev().map(|least| json!({ "minimum": least })).collect();
        let schema = json!({ "properties": { "n": { "items": { "anyOf": branches } } } });
        let schema = proto::Schema {
            json: schema.to_string().into(),
            validation: Validation::Strict.into(),
            ..proto::Schema::default()
        };
        let collection = proto::Collection {
            name: "c".to_owned(),
            schema: Some(Box::new(schema)),
            schema_version: 7,
            ..proto::Collection::default()
        };
        let mut catalog = Catalog::default();
        catalog.insert(collection).unwrap();
        let documents = [10_usize, 2_000].map(|count| NewDocument {
            id: count.to_string(),
            fields: json!({ "n": vec![1; count] }).to_string().into(),
        });
        assert_eq!(catalog.checked("c", &documents), (7, vec![1]));
    }
}
