//! Resolves the stored forms of foreign keys into one [`ForeignKey`].
//!
//! A key from one field to a document ID is stored as a native reference, which becomes the key's
//! index. A `SqlForeignKey` describes any other key, or adds the actions that a reference lacks.
//!
//! A *native reference* is the document API's form of a foreign key: an index on a field that holds
//! IDs. The *referrer* is the referencing table, and a *record* is a stored `SqlForeignKey`.

use std::collections::BTreeSet;
use std::sync::Arc;

use aerodb_proto::{OnDelete, Reference, SqlForeignKey, SqlKeyAction};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{FullName, SqlError, SqlMeter, SqlResult, SqlType, TableField};

use super::sides::KeySide;
use crate::catalog::Catalog;
use crate::catalog::sql::{MappedTable, SqlSchema, TableKind, VAULT_SECRETS};
use crate::decide::sql::host::OverlayHost;
use crate::decide::sql::keys::changes::DocumentChange;
use crate::document::index::CompiledIndex;

/// SQL work units for resolving one key.
const KEY_UNITS: usize = 4;

/// How a foreign key relates to a written table.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::decide::sql) enum KeyDirection {
    /// The key references the table.
    Incoming,
    /// The table has the key.
    Outgoing,
}

impl KeyDirection {
    /// In the order in which PostgreSQL enforces them.
    pub(in crate::decide::sql) const ALL: [Self; 2] = [Self::Incoming, Self::Outgoing];
}

/// A foreign key, however it is stored.
pub(in crate::decide::sql) struct ForeignKey {
    pub(super) name: String,
    pub(super) referencing: KeySide,
    pub(super) referenced: KeySide,
    /// The native reference, if it has one.
    pub(in crate::decide::sql) index: Option<Arc<CompiledIndex>>,
    /// Whether the referencing collection has no SQL columns.
    pub(in crate::decide::sql) is_schemaless: bool,
    /// Its rank among the keys that were created by SQL, or 0 if that is unknown.
    pub(in crate::decide::sql) creation_order: u32,
    pub(in crate::decide::sql) on_update: SqlKeyAction,
    on_delete: SqlKeyAction,
    /// `ON UPDATE RESTRICT` as opposed to `NO ACTION`: no other row can take over the value.
    pub(super) restricts_update: bool,
    /// The columns that `ON DELETE SET NULL` or `SET DEFAULT` assigns; empty for all.
    pub(super) assigned_on_delete: Vec<usize>,
}

impl ForeignKey {
    /// Whether the removal of a referenced value can change the referencing rows.
    pub(super) fn has_actions(&self) -> bool {
        self.on_update != SqlKeyAction::Restrict || self.on_delete != SqlKeyAction::Restrict
    }

    fn new(name: &str, referencing: KeySide, referenced: KeySide) -> Self {
        Self {
            name: name.to_owned(),
            referencing,
            referenced,
            index: None,
            is_schemaless: false,
            creation_order: 0,
            on_update: SqlKeyAction::Restrict,
            on_delete: SqlKeyAction::Restrict,
            restricts_update: false,
            assigned_on_delete: Vec::new(),
        }
    }

    /// What happens to the referencing rows if `change` removes a referenced value.
    pub(in crate::decide::sql) fn find_action(&self, change: &DocumentChange) -> SqlKeyAction {
        if change.new.is_some() { self.on_update } else { self.on_delete }
    }
}

fn find_columns(table: &MappedTable, names: &[String]) -> SqlResult<Vec<usize>> {
    let definition = &table.table.definition;
    let find = |name: &String| {
        definition.columns.iter().position(|column| column.name == *name).ok_or_else(|| {
            let message =
                format!("a foreign key names the missing column {}.{name}", definition.name);
            SqlError::new(sqlstate::UNDEFINED_COLUMN, message)
        })
    };
    names.iter().map(find).collect()
}

/// Returns the SQL table of `collection`. `vault.secrets` is found by its kind, because its table
/// ID differs from the ID of its collection.
pub(in crate::decide::sql) fn find_table(
    catalog: &Catalog,
    collection: u32,
) -> Option<&Arc<MappedTable>> {
    if catalog.by_id(collection)?.name == VAULT_SECRETS.name {
        return catalog.sql().find_service_view(TableKind::VaultSecrets);
    }
    catalog.sql().table(collection)
}

impl<'h> OverlayHost<'h, '_> {
    fn find_mapped(&self, collection: &str) -> Option<&'h Arc<MappedTable>> {
        let schema: &'h SqlSchema = self.schema;
        let stored =
            self.writer.overlay.catalog().get(collection).and_then(|it| schema.table(it.id));
        // Fall back to a search by name: a service's table can have a different ID from its
        // collection.
        stored.or_else(|| {
            schema
                .list_service_views()
                .find(|it| it.collection == collection && it.kind != TableKind::DecryptedSecrets)
        })
    }

    /// The foreign keys of `collection` or to it, in the order of their creation.
    pub(in crate::decide::sql) fn resolve_keys(
        &self,
        collection: u32,
        direction: KeyDirection,
        meter: &mut SqlMeter,
    ) -> SqlResult<Vec<Arc<ForeignKey>>> {
        let catalog = self.writer.overlay.catalog();
        let table = find_table(catalog, collection);
        let is_outgoing = direction == KeyDirection::Outgoing;
        // Find the collections that declare the wanted keys.
        let mut referrers = BTreeSet::new();
        if is_outgoing {
            referrers.insert(collection);
        } else {
            referrers.extend(catalog.referrers(collection).iter().map(|(referrer, _)| *referrer));
            let names = table.into_iter().flat_map(|table| table.referenced_by());
            referrers.extend(names.filter_map(|name| Some(catalog.get(name)?.id)));
        }

        // Each partition has a copy of its parent's keys.
        referrers.retain(|referrer| !catalog.is_partitioned(*referrer));

        // Collect their native references, and then their SQL keys that have no native reference.
        let mut keys = Vec::new();
        for referrer in referrers {
            for index in catalog.indexes(referrer) {
                if let Some(reference) = index.reference()
                    && (is_outgoing || reference.collection_id == collection)
                {
                    keys.push(self.resolve_reference(referrer, index, reference));
                }
            }
            let Some(referrer) = self.schema.table(referrer) else { continue };
            for record in self.list_records(referrer).iter().filter(|it| !it.has_reference) {
                if is_outgoing || table.is_some_and(|it| it.collection == record.collection) {
                    keys.push(self.resolve_record(referrer, record)?);
                }
            }
        }
        meter.spend(keys.len() * KEY_UNITS)?;
        keys.iter_mut().for_each(|key| self.copy_declared_options(key));
        keys.sort_by_key(|key| key.creation_order);
        Ok(keys.into_iter().map(Arc::new).collect())
    }

    /// Lists the stored SQL foreign keys of `table` that are enforced. Migrations and restores load
    /// rows in any order, so only native references apply to them.
    fn list_records<'t>(&self, table: &'t MappedTable) -> &'t [SqlForeignKey] {
        if self.writer.overlay.sql.skips_triggers { &[] } else { table.foreign_keys() }
    }

    /// Builds a key from a stored SQL foreign key of the table `referrer`.
    fn resolve_record(
        &self,
        referrer: &Arc<MappedTable>,
        record: &SqlForeignKey,
    ) -> SqlResult<ForeignKey> {
        let SqlForeignKey { name, collection, .. } = record;
        let Some(target) = self.find_mapped(collection) else {
            let message =
                format!("foreign key \"{name}\" references the missing table {collection}");
            return Err(SqlError::new(sqlstate::UNDEFINED_TABLE, message));
        };
        let target = if crate::planted!("key-probes-wrong-partition") {
            let partitions = self.writer.overlay.catalog().list_partitions(target.id());
            partitions.first().and_then(|it| self.schema.table(it.id)).unwrap_or(target)
        } else {
            target
        };
        let mut referencing =
            KeySide::of_columns(referrer, find_columns(referrer, &record.columns)?);
        if let Some(partition) = &record.partition {
            referencing.limit_to_partition(&FullName::new(&partition.schema, &partition.name))?;
        }
        let referenced = KeySide::of_columns(target, find_columns(target, &record.referenced)?);
        Ok(ForeignKey {
            on_update: record.on_update(),
            on_delete: record.on_delete(),
            assigned_on_delete: find_columns(referrer, &record.assigned_on_delete)?,
            ..ForeignKey::new(name, referencing, referenced)
        })
    }

    /// Builds a key from a native reference of `collection`.
    fn resolve_reference(
        &self,
        collection: u32,
        index: &Arc<CompiledIndex>,
        reference: &Reference,
    ) -> ForeignKey {
        let referencing = KeySide::Reference { collection, index: index.clone() };
        let referenced = KeySide::DocumentId { collection: reference.collection_id };
        let mut key = ForeignKey {
            index: Some(index.clone()),
            is_schemaless: !self.writer.is_sql_table(collection),
            on_delete: match reference.on_delete() {
                OnDelete::Restrict => SqlKeyAction::Restrict,
                OnDelete::Cascade => SqlKeyAction::Cascade,
                OnDelete::SetNull => SqlKeyAction::SetNull,
            },
            ..ForeignKey::new(self.name_constraint(collection, index), referencing, referenced)
        };

        // If SQL has declared the reference, its record supplies the actions.
        let Some(referrer) = self.schema.table(collection) else { return key };
        let Some(target) = self.schema.table(reference.collection_id) else { return key };
        let Some(TableField::Column(at)) = referrer.find_column(index.path()) else { return key };
        let column = &referrer.table.definition.columns[at];
        let is_its_record = |it: &&SqlForeignKey| {
            it.has_reference && it.collection == target.collection && it.columns == [&*column.name]
        };
        if let Some(record) = self.list_records(referrer).iter().find(is_its_record) {
            key.on_update = record.on_update();
            key.on_delete = record.on_delete();
        }
        // Equal numbers can have different IDs, such as `1.5` and `1.50`.
        // Such a key must therefore compare column values instead of IDs.
        if let Some(id_column) = target.decimal_id_column()
            && matches!(column.column_type, SqlType::Numeric(_))
        {
            key.referencing = KeySide::of_columns(referrer, vec![at]);
            key.referenced = KeySide::of_columns(target, vec![id_column]);
        }
        key
    }

    /// Copies the creation order and `ON UPDATE RESTRICT` from the table's SQL declaration to
    /// `key`. Declarations are stored only from feature level 10 on.
    fn copy_declared_options(&self, key: &mut ForeignKey) {
        let collection = self.writer.overlay.catalog().by_id(key.referencing.collection());
        let declaration = collection.and_then(|it| it.sql_table.as_ref()?.declaration.as_ref());
        let mut declared = declaration.into_iter().flat_map(|it| &it.foreign_keys);
        if let Some(declared) = declared.find(|it| it.name == key.name) {
            key.creation_order = declared.creation_order;
            key.restricts_update = declared.on_update == "restrict";
        }
    }
}
