//! Stands in for the `ACCESS SHARE` lock, with which PostgreSQL keeps others from truncating or
//! altering a relation that an open transaction has read.
//!
//! Reads run on any node, so they cannot lock. Instead, a `READ COMMITTED` transaction remembers
//! the *version* of each relation that it has used, and a statement fails with `40001` if it uses
//! one that has changed. Versions describe the committed state, so the transaction's own changes
//! do not affect them. Stricter isolation levels read one snapshot, which includes the catalog.
//!
//! `TRUNCATE` deletes rows and leaves the catalog alone. It therefore writes the table's *rewrite
//! marker*, an empty document in `_sql` whose revision is part of the version.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_proto::{SqlColumnDeclaration, SqlRelationVersion, SqlTableSchema, SqlViewSource};
use aerodb_sql::{SqlError, SqlHost, SqlTable, TableDefinition, sqlstate};
use prost::Message;
use xxhash_rust::xxh3::xxh3_64;

use super::ScanError;
use crate::catalog::Catalog;
use crate::catalog::sql::errors::with_hint;
use crate::catalog::sql::{SQL_COLLECTION, TableKind};
use crate::storage::error::Error;

/// A host that can read its snapshot without the changes of its own transaction.
pub(crate) trait VersionedHost: SqlHost {
    fn committed_catalog(&self) -> &Catalog;

    /// The revision of a document, or 0 if it does not exist.
    fn read_committed_revision(&self, collection: u32, id: &str) -> Result<u64, Error>;

    /// Keeps `cause` as the failure of the run, and returns the error that ends it.
    fn report_storage_failure(&mut self, cause: Error) -> SqlError;
}

/// The ID of a table's marker. It has no dot, so it cannot collide with the ID of a sequence.
pub(crate) fn name_rewrite_marker(table: u32) -> String {
    format!("rewrite-{table}")
}

/// Hashes the parts of a table that PostgreSQL changes only under `ACCESS EXCLUSIVE`.
fn hash_table(table: &SqlTableSchema) -> u64 {
    let Some(declared) = &table.declaration else {
        // The record is from before feature level 10, and DDL on the table will complete it.
        return 0;
    };
    let mut bytes = vec![u8::from(declared.has_row_security)];
    for column in &declared.columns {
        // A new foreign key on a table with rows records the stored form, which SQL cannot see.
        let visible = SqlColumnDeclaration { is_stored_as_id: None, ..column.clone() };
        bytes.extend(visible.encode_length_delimited_to_vec());
    }
    bytes.extend(declared.policies.iter().flat_map(Message::encode_length_delimited_to_vec));
    bytes.extend(declared.partitioning.iter().flat_map(Message::encode_length_delimited_to_vec));
    let constraints = declared.indexes.iter().filter(|index| index.is_constraint);
    bytes.extend(constraints.flat_map(Message::encode_length_delimited_to_vec));
    for source in declared.checks.iter().map(|it| &it.expression).chain(&declared.primary_key) {
        bytes.extend_from_slice(source.as_bytes());
        bytes.push(0);
    }
    xxh3_64(&bytes)
}

fn hash_view(view: &SqlViewSource) -> u64 {
    let without_privileges = SqlViewSource {
        grantees: Vec::new(),
        write_grants: Vec::new(),
        service_revocations: Vec::new(),
        ..view.clone()
    };
    xxh3_64(&without_privileges.encode_to_vec())
}

/// Returns the error for a relation whose `current` version is not compatible with the `known` one.
fn report_change(
    known: &SqlRelationVersion,
    current: Option<&SqlRelationVersion>,
) -> Option<SqlError> {
    let change = match current {
        None => "dropped or renamed",
        Some(now) if now.collection_id != known.collection_id => "replaced",
        Some(now) if now.definition_hash != known.definition_hash => "altered",
        Some(now) if known.part_hashes.iter().any(|it| !now.part_hashes.contains(it)) => "altered",
        Some(now) if now.rewrite_revision != known.rewrite_revision => "truncated or rewritten",
        Some(_) => return None,
    };
    let SqlRelationVersion { schema, name, .. } = known;
    let message = format!(
        "could not serialize access: another transaction has {change} relation \
         \"{schema}.{name}\" since this one read it"
    );
    let error = SqlError::new(sqlstate::SERIALIZATION_FAILURE, message);
    Some(with_hint(error, "Retry the transaction, or use REPEATABLE READ."))
}

/// See [`VersionedHost::read_committed_revision`].
type RevisionReader<'a> = &'a dyn Fn(u32, &str) -> Result<u64, Error>;

/// The committed tables and views of a snapshot.
pub(crate) struct CommittedRelations<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) read_revision: RevisionReader<'a>,
}

impl CommittedRelations<'_> {
    /// Adds the tables that the policies of the `used` ones can read.
    pub(super) fn add_policy_inputs(&self, used: &mut BTreeMap<u32, Arc<SqlTable>>) {
        let inputs: Vec<_> = used.keys().map(|id| self.catalog.policy_inputs(*id)).collect();
        let ids = inputs.iter().flat_map(|it| &it.collections);
        for input in ids.filter_map(|id| self.catalog.sql().table(*id)) {
            used.insert(input.id(), input.table.clone());
        }
    }

    /// Fails if a `used` relation differs from its `known` version. Returns the unknown versions.
    pub(super) fn validate_uses(
        &self,
        known: &[SqlRelationVersion],
        used: &BTreeMap<u32, Arc<SqlTable>>,
    ) -> Result<Vec<SqlRelationVersion>, ScanError> {
        let mut added = Vec::new();
        for table in used.values() {
            let TableDefinition { schema, name, .. } = &table.definition;
            let mut is_known = false;
            for earlier in known.iter().filter(|it| it.name == *name) {
                let current = self.read_version(&earlier.schema, name)?;
                let is_same = earlier.schema == *schema;
                is_known |= is_same;
                // The name of a dropped relation can now resolve to a later schema in the path.
                if (is_same || current.is_none())
                    && let Some(error) = report_change(earlier, current.as_ref())
                {
                    return Err(error.into());
                }
            }
            if !is_known {
                added.extend(self.read_version(schema, name)?);
            }
        }
        Ok(added)
    }

    /// Returns the error for the first of the `known` relations that has changed.
    pub(crate) fn find_change(
        &self,
        known: &[SqlRelationVersion],
    ) -> Result<Option<SqlError>, Error> {
        for earlier in known {
            let current = self.read_version(&earlier.schema, &earlier.name)?;
            if let Some(error) = report_change(earlier, current.as_ref()) {
                return Ok(Some(error));
            }
        }
        Ok(None)
    }

    /// Returns `None` for a missing relation, and for a service's table such as `auth.users`.
    fn read_version(&self, schema: &str, name: &str) -> Result<Option<SqlRelationVersion>, Error> {
        let compiled = self.catalog.sql();
        let mut version = SqlRelationVersion {
            schema: schema.to_owned(),
            name: name.to_owned(),
            ..SqlRelationVersion::default()
        };
        let Some(table) = compiled.catalog().table(schema, name) else {
            let mut views = self.catalog.sql_definitions().into_iter().flat_map(|it| &it.views);
            let view = views.find(|it| it.name == name && it.schema == schema);
            return Ok(
                view.map(|it| SqlRelationVersion { definition_hash: hash_view(it), ..version })
            );
        };
        let id = table.definition.id;
        if compiled.table(id).is_none_or(|it| it.kind != TableKind::Collection) {
            return Ok(None);
        }
        version.collection_id = Some(id);
        let triggers = compiled.catalog().triggers(table);
        let mut parts: Vec<&str> = triggers.iter().map(aerodb_sql::SqlTrigger::name).collect();
        if let Some(stored) = self.catalog.by_id(id).and_then(|it| it.sql_table.as_deref()) {
            version.definition_hash = hash_table(stored);
            if let Some(declared) = &stored.declaration {
                let unique = declared.indexes.iter().filter(|index| index.is_unique);
                parts.extend(unique.map(|index| index.name.as_str()));
                parts.extend(declared.foreign_keys.iter().map(|key| key.name.as_str()));
            }
        }
        version.part_hashes = parts.iter().map(|part| xxh3_64(part.as_bytes())).collect();
        if let Some(markers) = self.catalog.get(SQL_COLLECTION) {
            version.rewrite_revision = (self.read_revision)(markers.id, &name_rewrite_marker(id))?;
        }
        Ok(Some(version))
    }
}
