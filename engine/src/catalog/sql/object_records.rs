//! The records of functions, views, types and named sequences. From feature level 12 on, each has
//! its own, so that a change logs and stores only the objects that it affects. The *shared record*
//! in the collection `_sql` keeps the settings, roles and schemas.
//!
//! Readers see one [`SqlDefinitions`], which is assembled from both. Up to level 11, the shared
//! record has everything, and there is nothing to add.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_proto::{
    ChangeSqlObjects, SqlDefinitions, SqlName, SqlObjectChange, SqlObjectKind, SqlObjectRecord,
};
use aerodb_sql::base::SharedMap;
use bytes::Bytes;
use prost::Message;

use crate::storage::error::Error;
use crate::storage::kv::KvSnapshot;
use crate::storage::state::{META, keys};

/// The first byte of a record's key. The order is that of the identities in [`SqlDefinitions`].
#[derive(Clone, Copy)]
enum RecordKind {
    /// A view or a sequence, or the comments on a table that SQL did not create.
    Relation = 1,
    Type = 2,
    /// The identities of the functions with one name.
    Overloads = 3,
    /// A function, by the hash of its source. Functions with the same hash share a record.
    Function = 4,
}

/// Collects the entries of each object.
#[derive(Default)]
struct RecordBuilder(BTreeMap<Vec<u8>, SqlObjectRecord>);

impl RecordBuilder {
    fn edit(&mut self, kind: RecordKind, schema: &str, name: &str) -> &mut SqlObjectRecord {
        let key = [&[kind as u8], schema.as_bytes(), &[0], name.as_bytes()].concat();
        self.0.entry(key).or_default()
    }

    fn edit_named(&mut self, kind: RecordKind, name: Option<&SqlName>) -> &mut SqlObjectRecord {
        let (schema, name) = name.map_or(("", ""), |it| (&it.schema, &it.name));
        self.edit(kind, schema, name)
    }

    fn take_functions(&mut self, shared: &mut SqlDefinitions) {
        for function in shared.functions.drain(..) {
            let hash = xxhash_rust::xxh3::xxh3_64(function.source.as_bytes());
            let key = [&[RecordKind::Function as u8][..], &hash.to_be_bytes()].concat();
            self.0.entry(key).or_default().functions.push(function);
        }
    }

    fn take_relations(&mut self, shared: &mut SqlDefinitions) {
        let kind = RecordKind::Relation;
        let sequences: BTreeMap<_, _> =
            shared.sequences.iter().map(|it| (format!("{}.{}", it.schema, it.name), it)).collect();
        // The other entries belong to the ID counters of tables that have not been converted yet.
        let is_named =
            |it: &mut aerodb_proto::SqlSequenceUsage| sequences.contains_key(&it.sequence);
        for usage in shared.sequence_usage.extract_if(.., is_named) {
            let sequence = sequences[&usage.sequence];
            self.edit(kind, &sequence.schema, &sequence.name).sequence_usage.push(usage);
        }
        for sequence in shared.sequences.drain(..) {
            self.edit(kind, &sequence.schema, &sequence.name).sequences.push(sequence);
        }
        for view in shared.views.drain(..) {
            self.edit(kind, &view.schema, &view.name).views.push(view);
        }
        for declared in shared.declaration.iter_mut().flat_map(|it| it.sequences.drain(..)) {
            self.edit_named(kind, declared.name.as_ref()).sequence_declarations.push(declared);
        }
    }

    fn take_types(&mut self, shared: &mut SqlDefinitions) {
        let kind = RecordKind::Type;
        for labels in shared.enums.drain(..) {
            self.edit(kind, &labels.schema, &labels.name).enums.push(labels);
        }
        for domain in shared.domains.drain(..) {
            self.edit(kind, &domain.schema, &domain.name).domains.push(domain);
        }
        for composite in shared.composite_types.drain(..) {
            self.edit(kind, &composite.schema, &composite.name).composite_types.push(composite);
        }
        let Some(declaration) = &mut shared.declaration else { return };
        for declared in declaration.domains.drain(..) {
            self.edit_named(kind, declared.name.as_ref()).domain_declarations.push(declared);
        }
        for declared in declaration.composite_types.drain(..) {
            self.edit_named(kind, declared.name.as_ref()).composite_declarations.push(declared);
        }
    }

    fn take_identities(&mut self, shared: &mut SqlDefinitions) {
        for identity in std::mem::take(&mut shared.identities) {
            let kind = match identity.kind() {
                SqlObjectKind::Relation => RecordKind::Relation,
                SqlObjectKind::Type => RecordKind::Type,
                SqlObjectKind::Function => RecordKind::Overloads,
                _ => {
                    shared.identities.push(identity);
                    continue;
                }
            };
            self.edit_named(kind, identity.name.as_ref()).identities.push(identity);
        }
    }
}

/// The records of one catalog, by their keys.
#[derive(Clone, Debug, Default)]
pub(crate) struct ObjectRecords(SharedMap<Bytes, Arc<SqlObjectRecord>>);

impl ObjectRecords {
    /// Moves the objects out of `definitions`, and leaves the shared record.
    pub(crate) fn take_from(definitions: &mut SqlDefinitions) -> Self {
        let mut builder = RecordBuilder::default();
        builder.take_functions(definitions);
        builder.take_relations(definitions);
        builder.take_types(definitions);
        builder.take_identities(definitions);
        Self(builder.0.into_iter().map(|(key, record)| (key.into(), Arc::new(record))).collect())
    }

    /// Reads the records that `snapshot` holds.
    pub(crate) fn load(snapshot: &dyn KvSnapshot) -> Result<Self, Error> {
        let mut records = Self::default();
        let (from, to) = keys::sql_objects();
        let mut scan = snapshot.scan(META, &from, &to, false);
        while let Some((key, value)) = scan.next()? {
            records.set_stored(&key[from.len()..], Some(value))?;
        }
        Ok(records)
    }

    /// Replaces the record `key` with the encoded `stored`, or removes it.
    pub(crate) fn set_stored(&mut self, key: &[u8], stored: Option<&[u8]>) -> Result<(), Error> {
        let record = stored.map(SqlObjectRecord::decode).transpose();
        let record = record.map_err(|error| Error::malformed("a SQL object", error))?;
        self.0.set(Bytes::copy_from_slice(key), record.map(Arc::new));
        Ok(())
    }

    /// A copy with `change`.
    pub(crate) fn apply(&self, change: &ChangeSqlObjects) -> Self {
        let mut records = self.clone();
        for SqlObjectChange { key, record } in &change.changes {
            // The key would otherwise keep the buffer of its whole message.
            records.0.set(Bytes::copy_from_slice(key), record.clone().map(Arc::new));
        }
        records
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The changes that turn these records into `later`, if they differ.
    pub(crate) fn describe_change(&self, later: &Self) -> Option<ChangeSqlObjects> {
        let keys = self.0.list_differences(&later.0, PartialEq::eq).into_iter();
        let changes = keys.map(|key| SqlObjectChange {
            key: key.clone(),
            record: later.0.get(key).map(|record| SqlObjectRecord::clone(record)),
        });
        let changes: Vec<_> = changes.collect();
        (!changes.is_empty()).then_some(ChangeSqlObjects { changes })
    }

    /// Returns `shared` with all objects. Functions are sorted by source, and the others by name.
    pub(crate) fn assemble(&self, shared: &SqlDefinitions) -> SqlDefinitions {
        let mut all = shared.clone();
        for record in self.0.values() {
            let SqlObjectRecord {
                functions,
                views,
                sequences,
                sequence_usage,
                enums,
                domains,
                composite_types,
                identities,
                sequence_declarations,
                domain_declarations,
                composite_declarations,
            } = &**record;
            all.functions.extend_from_slice(functions);
            all.views.extend_from_slice(views);
            all.sequences.extend_from_slice(sequences);
            all.sequence_usage.extend_from_slice(sequence_usage);
            all.enums.extend_from_slice(enums);
            all.domains.extend_from_slice(domains);
            all.composite_types.extend_from_slice(composite_types);
            all.identities.extend_from_slice(identities);
            if let Some(declaration) = &mut all.declaration {
                declaration.sequences.extend_from_slice(sequence_declarations);
                declaration.domains.extend_from_slice(domain_declarations);
                declaration.composite_types.extend_from_slice(composite_declarations);
            }
        }
        all.functions[shared.functions.len()..].sort_by(|a, b| a.source.cmp(&b.source));
        all
    }
}
