//! The entries of `pg_class`: tables, views, sequences, indexes and composite types.

use std::sync::OnceLock;

use aerodb_sql::catalog::system::LISTED_TEMPORARY_SCHEMA;
use aerodb_sql::{FullName, MATERIALIZED_SCHEMA};

use super::columns::ColumnEntry;
use super::namespaces::{CLOSED_SCHEMAS, SearchPath, print_name};
use super::{ObjectDirectory, derive_oid};
use crate::model::{ModelIndex, ModelTable, ModelView, ObjectName, PartKind, is_key};
use crate::system_catalog::declarations::{Oid, list_declarations};
use crate::system_catalog::snapshot::CatalogSnapshot;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum RelationKind {
    #[default]
    Table,
    PartitionedTable,
    View,
    MaterializedView,
    Sequence,
    Index,
    CompositeType,
}

impl RelationKind {
    /// The value of `relkind`.
    pub(crate) fn letter(self) -> &'static str {
        match self {
            Self::Table => "r",
            Self::PartitionedTable => "p",
            Self::View => "v",
            Self::MaterializedView => "m",
            Self::Sequence => "S",
            Self::Index => "i",
            Self::CompositeType => "c",
        }
    }

    pub(crate) fn is_table(self) -> bool {
        matches!(self, Self::Table | Self::PartitionedTable)
    }

    /// Whether `information_schema` lists it as a table.
    pub(crate) fn is_table_or_view(self) -> bool {
        self.is_table() || self == Self::View
    }
}

/// One row of `pg_class`. A table or view reserves four consecutive OIDs: for itself, its row type,
/// the array of that type, and a view's rewrite rule.
#[derive(Default)]
pub(crate) struct RelationEntry {
    pub(crate) oid: Oid,
    pub(crate) key: FullName,
    pub(crate) kind: RelationKind,
    /// The OID of the relation's row type, or 0 if it has none. The array type has the next OID.
    pub(crate) row_type: Oid,
    /// The table of an index or a partition.
    pub(crate) parent: Option<Oid>,
    pub(crate) has_row_security: bool,
    pub(crate) is_system: bool,
    /// Whether it is a temporary table of a migration, or an index or a sequence of one.
    pub(crate) ends_with_migration: bool,
    /// Its definition, if it is an index.
    pub(crate) index: Option<ModelIndex>,
    pub(crate) index_oids: Vec<Oid>,
    pub(super) columns: OnceLock<Vec<ColumnEntry>>,
}

impl RelationEntry {
    fn new(oid: Oid, key: &FullName, kind: RelationKind) -> Self {
        let has_row_type = kind.is_table_or_view() || kind == RelationKind::MaterializedView;
        let row_type = if has_row_type { oid + 1 } else { 0 };
        Self { oid, key: key.clone(), kind, row_type, ..Self::default() }
    }

    /// The schema under which it is listed.
    pub(crate) fn schema(&self) -> &str {
        if self.ends_with_migration { LISTED_TEMPORARY_SCHEMA } else { &self.key.schema }
    }

    pub(crate) fn name(&self) -> &str {
        &self.key.name
    }

    pub(crate) fn is_temporary(&self) -> bool {
        self.schema() == LISTED_TEMPORARY_SCHEMA
    }

    pub(crate) fn is_partition(&self) -> bool {
        self.kind.is_table() && self.parent.is_some()
    }

    /// Returns the OID of the `_RETURN` rule, in which PostgreSQL stores the query of a view.
    pub(crate) fn rule_oid(&self) -> Oid {
        self.oid + 3
    }
}

impl CatalogSnapshot {
    pub(crate) fn relations(&self) -> &ObjectDirectory<RelationEntry> {
        self.relations.get_or_init(|| {
            let mut entries = self.list_app_relations();
            entries.extend(self.list_service_relations());
            let mut indexes = Vec::new();
            for table in &mut entries {
                for index in self.collect_indexes(table) {
                    let oid = self.find_part_oid(&table.key, PartKind::Index, &index.name);
                    let key = FullName::new(table.key.schema.clone(), index.name.clone());
                    table.index_oids.push(oid);
                    indexes.push(RelationEntry {
                        parent: Some(table.oid),
                        index: Some(index),
                        ends_with_migration: table.ends_with_migration,
                        ..RelationEntry::new(oid, &key, RelationKind::Index)
                    });
                }
            }
            entries.append(&mut indexes);
            entries.extend(list_declarations().map(|system| RelationEntry {
                oid: system.oid,
                key: FullName::new(system.schema, system.name),
                kind: if system.is_view { RelationKind::View } else { RelationKind::Table },
                is_system: true,
                ..RelationEntry::default()
            }));
            ObjectDirectory::new(entries, |entry| (entry.oid, &entry.key))
        })
    }

    fn list_app_relations(&self) -> Vec<RelationEntry> {
        let model = &self.model;
        let describe = |key: &FullName, kind| {
            let owner = model.sequences().get(key).and_then(|it| it.owner.as_ref());
            let table = owner.map_or(key, |(table, _)| table);
            RelationEntry {
                ends_with_migration: self.migration_tables().contains(table),
                ..RelationEntry::new(self.find_part_oid(key, PartKind::Whole, ""), key, kind)
            }
        };
        let mut entries = Vec::new();
        for (key, table) in model.tables() {
            let kind = if model.find_query_view(key).is_some() {
                RelationKind::MaterializedView
            } else if table.is_partitioned() {
                RelationKind::PartitionedTable
            } else {
                RelationKind::Table
            };
            let has_row_security = table.has_row_security;
            let parent = table
                .partition_of
                .as_ref()
                .map(|it| self.find_part_oid(&it.parent, PartKind::Whole, ""));
            entries.push(RelationEntry { has_row_security, parent, ..describe(key, kind) });
        }

        for name in model.native_collections.keys() {
            let entry = describe(&FullName::new("public", name.clone()), RelationKind::Table);
            entries.push(RelationEntry { has_row_security: true, ..entry });
        }
        let views = model.views().keys().filter(|key| key.schema != MATERIALIZED_SCHEMA);
        entries.extend(views.map(|key| describe(key, RelationKind::View)));
        entries.extend(model.sequences().keys().map(|key| describe(key, RelationKind::Sequence)));
        for key in model.composite_types().keys() {
            let row_type = self.find_stored_oid(&ObjectName::Type(key.clone()));
            // The type and its array type come first, so the relation gets the third OID.
            let entry = RelationEntry::new(row_type + 2, key, RelationKind::CompositeType);
            entries.push(RelationEntry { row_type, ..entry });
        }
        entries
    }

    /// Returns the built-in relations of Supabase's services, such as `auth.users`.
    fn list_service_relations(&self) -> Vec<RelationEntry> {
        let mut entries = Vec::new();
        for key in self.service_tables.iter().filter(|key| self.schemas().contains_key(&key.schema))
        {
            let is_view = is_key(key, "vault", "decrypted_secrets");
            let kind = if is_view { RelationKind::View } else { RelationKind::Table };
            entries.push(RelationEntry {
                has_row_security: !CLOSED_SCHEMAS.contains(&key.schema.as_str()),
                ..RelationEntry::new(derive_oid(&["relation", &key.schema, &key.name]), key, kind)
            });
        }
        entries
    }

    pub(crate) fn find_relation(&self, key: &FullName) -> Option<&RelationEntry> {
        self.relations().find(&key.schema, &key.name)
    }

    /// The table of an index or a partition, or else the relation itself.
    pub(crate) fn find_root<'s>(&'s self, relation: &'s RelationEntry) -> &'s RelationEntry {
        relation.parent.and_then(|oid| self.relations().get(oid)).unwrap_or(relation)
    }

    /// The definition of a table that SQL has created.
    pub(crate) fn find_table(&self, relation: &RelationEntry) -> Option<&ModelTable> {
        self.model.tables().get(&relation.key)
    }

    /// The definition of a view or a materialized view.
    pub(crate) fn find_view(&self, relation: &RelationEntry) -> Option<&ModelView> {
        let stored = self.model.find_query_view(&relation.key);
        self.model.views().get(stored.as_ref().unwrap_or(&relation.key))
    }

    pub(crate) fn is_relation_visible(
        &self,
        relation: &RelationEntry,
        path: SearchPath<'_>,
    ) -> bool {
        self.search_relation(&relation.key.name, path).is_some_and(|it| it.oid == relation.oid)
    }

    pub(crate) fn print_relation(&self, key: &FullName, path: SearchPath<'_>) -> String {
        print_name(
            key,
            self.find_relation(key).is_some_and(|it| self.is_relation_visible(it, path)),
        )
    }
}
