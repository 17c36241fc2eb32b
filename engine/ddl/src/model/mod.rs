//! The in-memory model of a database's SQL definitions. It is loaded from the catalog, changed by
//! DDL statements, and then translated and stored. Functions and triggers are kept as SQL source.
//!
//! Terms that are used throughout this crate:
//!
//! - A *key* ([`FullName`]) is the schema and name of an object.
//! - Each table is stored in a *collection* of documents. *Native* means belonging to the document
//!   store rather than to SQL, so a native collection is one that SQL did not create.
//! - A *service* table is a built-in one, such as `auth.users` or `storage.objects`.
//! - *Stored* is the state before the *current statements*, which are those being planned.

pub(crate) mod api_bodies;
pub(crate) mod collations;
pub(crate) mod column_edits;
pub(crate) mod columns;
pub(crate) mod composite_types;
mod copy_on_write;
mod definitions;
pub(crate) mod extensions;
mod functions;
pub(crate) mod grants;
mod identities;
mod implied_grants;
pub(crate) mod implied_indexes;
mod index;
mod index_names;
pub(crate) mod inert_parts;
pub(crate) mod inert_publications;
mod inheritance;
mod key_order;
pub(crate) mod materialized_views;
pub(crate) mod names;
mod object_records;
mod objects;
mod owners;
pub(crate) mod partitions;
pub(crate) mod plan;
pub(crate) mod publications;
pub(crate) mod roles;
mod sequence_types;
pub(crate) mod table_parts;
mod views;

use std::collections::{BTreeMap, BTreeSet};

use aerodb_engine::column_fields::{choose_fields, name_preferred_field};
use aerodb_engine::sql::StoredTrigger;
use aerodb_proto::{SqlApiSettings, SqlEventTrigger, SqlSequenceBounds};
use aerodb_sql::base::{SharedMap, sqlstate};
pub(crate) use aerodb_sql::catalog::names::choose_name;
use aerodb_sql::{FullName, SqlError, SqlResult};

pub use copy_on_write::CopyOnWrite;
pub(crate) use definitions::Definitions;
pub(crate) use functions::ModelFunction;
pub(crate) use identities::{
    AnnotationKind, ObjectIdentity, ObjectName, ObjectPart, PartIdentity, PartKind,
};
pub(crate) use index::{NameIndex, list_keys};
pub(crate) use object_records::ModelObjects;
pub(crate) use views::ModelView;

use collations::{ColumnCollation, NamedCollation};
use grants::GrantSet;
use names::{free_name, is_app_schema};
use roles::RoleSet;
use table_parts::{ConstraintTiming, ForeignKey, IntegerForm, PolicyStatement};

/// The roles whose privileges generated SQL resets on each object.
pub(crate) const API_ROLES: [&str; 4] = ["public", "anon", "authenticated", "service_role"];
/// The operations on `realtime.messages` that stand for receiving and sending.
pub(crate) const CHANNEL_OPERATIONS: [&str; 2] = ["select", "insert"];
/// The index of the statement that last changed an object. `None` for a stored one.
pub(crate) type StatementOrigin = Option<usize>;

/// All SQL definitions of a cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct DefinitionModel {
    /// The schemas besides `public`.
    pub(crate) schemas: BTreeSet<String>,
    /// The schemas besides `public` that the API serves. They need not exist.
    pub(crate) exposed_schemas: BTreeSet<String>,
    pub(crate) api_settings: SqlApiSettings,
    /// The names of the custom settings of the database, in lowercase.
    pub(crate) database_settings: BTreeSet<String>,
    /// The extensions that statements have created.
    pub(crate) extensions: BTreeSet<String>,
    pub(crate) roles: RoleSet,
    /// The privileges on schemas, on service tables and on future objects.
    pub(crate) grants: GrantSet,
    /// The sources of functions that an earlier release accepted despite type errors. Policies that
    /// call them ignore those errors, so that an upgrade does not lock users out. A function leaves
    /// this set when it is defined again.
    pub(crate) lenient_helpers: BTreeSet<String>,
    pub(crate) publication: publications::RealtimePublication,
    /// The defaults of connections that `statement_timeouts_ms` lacks, sorted by role and name.
    pub(crate) parameter_defaults: Vec<aerodb_proto::SqlParameterDefault>,
    /// The `statement_timeout` of roles.
    pub(crate) statement_timeouts_ms: BTreeMap<String, u64>,
    /// The collections that SQL did not create, and whether their IDs are integers.
    pub(crate) native_collections: BTreeMap<String, bool>,
    /// The policies of `storage.objects`.
    pub(crate) file_policies: Vec<PolicyStatement>,
    /// The policies of other service tables. Only those of `realtime.messages` and
    /// `storage.buckets` have an effect.
    pub(crate) service_policies: BTreeMap<FullName, Vec<PolicyStatement>>,
    pub(crate) functions: CopyOnWrite<Vec<ModelFunction>>,
    /// The triggers by collection.
    pub(crate) triggers: SharedMap<String, Vec<StoredTrigger>>,
    /// The triggers on service tables and views.
    pub(crate) service_triggers: Vec<StoredTrigger>,
    /// The identity and the definition of each object. See also [`Self::list_identities`].
    pub(crate) objects: ModelObjects,
    /// Sorted by name, which is the firing order.
    pub(crate) event_triggers: Vec<SqlEventTrigger>,
    pub(crate) index: NameIndex,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ColumnType {
    pub(crate) element: ElementType,
    pub(crate) is_array: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ElementType {
    /// A built-in type, named as PostgreSQL prints it.
    BuiltIn(String),
    /// An enum, a domain or a composite type.
    Named(FullName),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ModelDomain {
    pub(crate) base: ColumnType,
    /// The type that stores an array of the domain.
    pub(crate) base_array: ColumnType,
    pub(crate) is_not_null: bool,
    pub(crate) default: Option<String>,
    pub(crate) checks: Vec<ModelCheck>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ModelSequence {
    pub(crate) start: i64,
    pub(crate) increment: i64,
    /// `None` if the sequence has no maximum and does not cycle.
    pub(crate) bounds: Option<SqlSequenceBounds>,
    /// The table and the column with which it is dropped.
    pub(crate) owner: Option<(FullName, String)>,
    pub(crate) grants: GrantSet,
}

pub(crate) type ModelTable = CopyOnWrite<TableDeclaration>;

/// A table as its statements define it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TableDeclaration {
    /// The name of its collection, if that does not follow from its own name.
    pub(crate) collection: Option<String>,
    /// The columns, in their declared order.
    pub columns: Vec<ModelColumn>,
    /// The names of the primary key's columns. It is empty if there is no primary key.
    pub primary_key: Vec<String>,
    pub(crate) primary_key_name: String,
    pub(crate) foreign_keys: Vec<ForeignKey>,
    pub(crate) indexes: Vec<ModelIndex>,
    pub(crate) checks: Vec<ModelCheck>,
    pub(crate) partitioning: Option<partitions::TablePartitioning>,
    pub(crate) partition_of: Option<partitions::PartitionLink>,
    pub(crate) has_row_security: bool,
    /// Whether the table was added to the publication `supabase_realtime`.
    pub(crate) is_published: bool,
    /// `REPLICA IDENTITY FULL`.
    pub(crate) has_full_identity: bool,
    /// The storage parameter `aerodb.client_history`.
    pub(crate) has_client_history: bool,
    /// Whether unique indexes compare intervals and JSON paths as SQL does, instead of as stored.
    /// The planner sets this, and rendered SQL omits it.
    pub(crate) has_normalized_keys: bool,
    pub(crate) policies: Vec<PolicyStatement>,
    /// The privileges on the table and on its columns.
    pub(crate) grants: GrantSet,
    pub(crate) origin: StatementOrigin,
    /// One of the current statements created it.
    pub(crate) is_new: bool,
    /// One of the current statements is a `REINDEX TABLE` of it.
    pub(crate) is_reindexed: bool,
    /// The table's stored name, if the current statements have renamed it.
    pub(crate) stored_key: Option<FullName>,
    /// The columns that the current statements add, rename and drop, in order.
    pub(crate) column_edits: Vec<column_edits::ColumnEdit>,
    /// The columns whose stored values the current statements convert.
    pub(crate) rewritten_columns: BTreeSet<String>,
    /// The `numeric` and JSON columns that round numbers to 64 bits, because they were created
    /// below feature level 9. Rendered SQL omits this, so a table created from it keeps all digits.
    pub(crate) inexact_columns: BTreeSet<String>,
}

/// A column of a table.
#[derive(Clone, Debug, PartialEq)]
pub struct ModelColumn {
    /// Its name in SQL.
    pub name: String,
    pub(crate) column_type: ColumnType,
    /// It is `OfType` unless the column sorts differently from its type.
    pub(crate) collation: ColumnCollation,
    /// It has its own `NOT NULL` constraint.
    pub is_not_null: bool,
    pub(crate) source: ValueSource,
    /// The option `aerodb.stored_as`. Read it with [`DefinitionModel::find_stored_form`].
    pub(crate) stored_form: Option<IntegerForm>,
}

/// What fills a column.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ValueSource {
    Plain,
    Default(String),
    /// A default that is just `nextval`.
    Sequence(FullName),
    Identity {
        sequence: FullName,
        is_always: bool,
    },
    Generated(String),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ModelCheck {
    pub(crate) name: String,
    pub(crate) expression: String,
    /// `NOT VALID`: existing rows need not satisfy it.
    pub(crate) is_unvalidated: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ModelIndex {
    pub(crate) name: String,
    pub(crate) keys: Vec<IndexKey>,
    /// The columns of `INCLUDE` in `CREATE INDEX`. The native index does not store them.
    pub(crate) included: Vec<String>,
    pub(crate) is_unique: bool,
    /// `NULLS NOT DISTINCT`.
    pub(crate) has_equal_nulls: bool,
    /// The operator of each key, if it belongs to an `EXCLUDE` constraint.
    pub(crate) operators: Vec<String>,
    /// It belongs to a `UNIQUE` or `EXCLUDE` constraint.
    pub(crate) is_constraint: bool,
    pub(crate) timing: ConstraintTiming,
    /// Whether this unique index implements a primary key that cannot be the document ID, because
    /// its column has the type `citext` or a name such as `_id`.
    pub(crate) is_primary: bool,
    pub(crate) method: String,
    pub(crate) condition: Option<String>,
    pub(crate) origin: StatementOrigin,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct IndexKey {
    /// A column's name, or an expression.
    pub(crate) source: String,
    pub(crate) is_expression: bool,
    pub(crate) is_descending: bool,
    /// The operator class, without its schema. It selects the distance of a vector index, or is one
    /// of [`FORM_CLASSES`].
    pub(crate) operator_class: String,
    /// It has a `COLLATE` clause with the linguistic order.
    pub(crate) is_collated: bool,
    /// The collation of its `COLLATE` clause, unless that is the linguistic order or `C`.
    pub(crate) collation: Option<NamedCollation>,
}

impl DefinitionModel {
    /// The state of a new Supabase project.
    pub(crate) fn new() -> Self {
        Self { grants: GrantSet::of_new_project(), ..Self::default() }
    }

    pub(crate) fn is_exposed(&self, schema: &str) -> bool {
        (schema == "public" && !self.api_settings.hides_public)
            || self.exposed_schemas.contains(schema)
    }

    /// Whether a name is in one of Supabase's schemas, and is not a table or sequence of the app.
    pub(crate) fn is_service_relation(&self, key: &FullName) -> bool {
        !(is_app_schema(&key.schema)
            || self.tables().contains_key(key)
            || self.sequences().contains_key(key))
    }

    /// The tables that are new or different since `earlier`.
    pub(crate) fn list_edited_tables(&self, earlier: &Self) -> Vec<(&FullName, &ModelTable)> {
        let keys = self.tables().list_changed(earlier.tables());
        keys.into_iter().filter_map(|key| self.tables().get_key_value(key)).collect()
    }

    /// The collection of a table.
    pub(crate) fn name_collection(&self, key: &FullName) -> String {
        self.tables().get(key).map_or_else(|| imply_collection(key), |it| it.name_collection(key))
    }

    /// Whether a table or a native collection has this collection name.
    pub(crate) fn has_collection(&self, name: &str) -> bool {
        self.native_collections.contains_key(name) || self.find_stored_in(name).is_some()
    }

    /// A collection name for the new table `key`, if the one that its name implies is taken.
    pub(crate) fn choose_collection(&self, key: &FullName) -> Option<String> {
        let implied = imply_collection(key);
        Some(free_name(&implied, |name| self.has_collection(name))).filter(|it| *it != implied)
    }

    pub(crate) fn is_native(&self, key: &FullName) -> bool {
        key.schema == "public" && self.native_collections.contains_key(&key.name)
    }

    /// Whether a table, partition, view, sequence or index has this name.
    pub(crate) fn has_relation(&self, key: &FullName) -> bool {
        self.tables().contains_key(key)
            || self.views().contains_key(key)
            || self.sequences().contains_key(key)
            || self.is_native(key)
            || self.find_shared_table(key).is_some()
            || self.find_indexed_table(key).is_some()
    }

    pub(crate) fn has_type(&self, key: &FullName) -> bool {
        self.enums().contains_key(key)
            || self.domains().contains_key(key)
            || self.composite_types().contains_key(key)
    }

    pub(crate) fn find_domain(&self, column_type: &ColumnType) -> Option<&ModelDomain> {
        column_type.named().and_then(|key| self.domains().get(key))
    }

    /// A domain's base type, or any other type itself.
    pub(crate) fn resolve_type<'m>(&'m self, column_type: &'m ColumnType) -> &'m ColumnType {
        self.find_domain(column_type).map_or(column_type, |domain| {
            if column_type.is_array { &domain.base_array } else { &domain.base }
        })
    }

    /// The column that is stored as the collection's integer ID.
    pub(crate) fn find_integer_id<'t>(&self, table: &'t ModelTable) -> Option<&'t ModelColumn> {
        let [name] = &table.primary_key[..] else { return None };
        table.find_column(name).filter(|it| self.resolve_type(&it.column_type).is_integer())
    }
}

impl ColumnType {
    pub(crate) fn named(&self) -> Option<&FullName> {
        if let ElementType::Named(key) = &self.element { Some(key) } else { None }
    }

    pub(crate) fn is_integer(&self) -> bool {
        matches!(&self.element, ElementType::BuiltIn(name)
            if !self.is_array && matches!(name.as_str(), "smallint" | "integer" | "bigint"))
    }
}

impl ModelColumn {
    /// A nullable column of a built-in type.
    pub(crate) fn of_type(name: &str, type_name: &str) -> Self {
        let element = ElementType::BuiltIn(type_name.to_owned());
        Self {
            name: name.to_owned(),
            column_type: ColumnType { element, is_array: false },
            collation: ColumnCollation::OfType,
            is_not_null: false,
            source: ValueSource::Plain,
            stored_form: None,
        }
    }

    /// Whether it is `GENERATED ALWAYS AS (...)`.
    pub fn is_generated(&self) -> bool {
        matches!(self.source, ValueSource::Generated(_))
    }

    /// Whether a sequence fills it.
    pub fn has_sequence(&self) -> bool {
        self.source.sequence().is_some()
    }

    /// Its default, or the expression that generates it.
    pub fn expression(&self) -> Option<&str> {
        match &self.source {
            ValueSource::Default(source) | ValueSource::Generated(source) => Some(source),
            _ => None,
        }
    }
}

impl ValueSource {
    pub(crate) fn sequence(&self) -> Option<&FullName> {
        match self {
            Self::Sequence(sequence) | Self::Identity { sequence, .. } => Some(sequence),
            _ => None,
        }
    }
}

impl ModelIndex {
    /// The keys that are plain columns.
    pub(crate) fn list_columns(&self) -> impl Iterator<Item = &str> {
        self.keys.iter().filter(|key| !key.is_expression).map(|key| key.source.as_str())
    }

    /// Whether the index is a unique or exclusion constraint, and so can reject rows.
    pub(crate) fn restricts_rows(&self) -> bool {
        self.is_unique || !self.operators.is_empty()
    }
}

/// The column that is stored as the document ID in a table with this primary key.
pub(crate) fn find_id_column(primary_key: &[String]) -> Option<&str> {
    match primary_key {
        [only] => Some(only.as_str()),
        _ => None,
    }
}

impl TableDeclaration {
    /// Its collection, given its own name.
    pub(crate) fn name_collection(&self, key: &FullName) -> String {
        self.collection.clone().unwrap_or_else(|| imply_collection(key))
    }

    pub(crate) fn find_column(&self, name: &str) -> Option<&ModelColumn> {
        self.columns.iter().find(|column| column.name == name)
    }

    /// Whether `column` is in the primary key, also if that is stored as a unique index.
    pub(crate) fn is_key_column(&self, column: &str) -> bool {
        let mut indexes = self.indexes.iter().filter(|index| index.is_primary);
        self.primary_key.iter().any(|name| name == column)
            || indexes.any(|index| index.list_columns().any(|name| name == column))
    }

    /// The document field of each column.
    pub(crate) fn list_field_names(&self) -> Vec<String> {
        let names: Vec<&str> = self.columns.iter().map(|column| column.name.as_str()).collect();
        choose_fields(&names, find_id_column(&self.primary_key))
    }

    /// The document field of `column`.
    pub(crate) fn name_field(&self, column: &str) -> String {
        if find_id_column(&self.primary_key) == Some(column) {
            return "id".to_owned();
        }
        let preferred = name_preferred_field(column);
        if preferred == column {
            return preferred;
        }
        match self.columns.iter().position(|it| it.name == column) {
            Some(at) => self.list_field_names().swap_remove(at),
            None => preferred,
        }
    }

    pub(crate) fn require_column(&mut self, name: &str) -> SqlResult<&mut ModelColumn> {
        let column = self.columns.iter_mut().find(|column| column.name == name);
        column.ok_or_else(|| {
            SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist"))
        })
    }

    pub(crate) fn has_index(&self, name: &str) -> bool {
        self.primary_key_name == name || self.indexes.iter().any(|index| index.name == name)
    }

    /// Whether `name` is both a constraint and its index.
    pub(crate) fn has_indexed_constraint(&self, name: &str) -> bool {
        self.primary_key_name == name
            || self.indexes.iter().any(|index| index.is_constraint && index.name == name)
    }

    pub(crate) fn has_constraint(&self, name: &str) -> bool {
        self.has_indexed_constraint(name)
            || self.foreign_keys.iter().any(|key| key.name == name)
            || self.checks.iter().any(|check| check.name == name)
    }
}

/// The default name of a table's collection: `todos` for `public.todos`, and `app_todos` for
/// `app.todos`.
pub(crate) fn imply_collection(FullName { schema, name }: &FullName) -> String {
    let name = if schema == "public" { name.clone() } else { format!("{schema}_{name}") };
    // This only replaces invalid characters. `choose_collection` resolves collisions.
    free_name(&name, |_| false)
}

/// A name as messages show it.
pub(crate) fn describe_key(FullName { schema, name }: &FullName) -> String {
    if schema == "public" { name.clone() } else { format!("{schema}.{name}") }
}

pub(crate) fn is_key(key: &FullName, schema: &str, name: &str) -> bool {
    key.schema == schema && key.name == name
}

/// Formats a statement's index for the field `place` of a policy or note. The planner parses it
/// again to attribute an error to that statement.
pub(crate) fn format_origin(origin: StatementOrigin) -> String {
    origin.map(|index| index.to_string()).unwrap_or_default()
}

pub(crate) fn report_missing_relation(key: &FullName) -> SqlError {
    SqlError::new(
        sqlstate::UNDEFINED_TABLE,
        format!("relation \"{}\" does not exist", describe_key(key)),
    )
}

pub(crate) fn report_duplicate_relation(key: &FullName) -> SqlError {
    SqlError::new(
        sqlstate::DUPLICATE_TABLE,
        format!("relation \"{}\" already exists", describe_key(key)),
    )
}

/// The operator classes that make an index store a computed value, such as the lowercase string or
/// its trigrams; see `derivation::index_forms`.
pub(crate) const FORM_CLASSES: [&str; 4] =
    ["text_ops", "citext_ops", "gin_trgm_ops", "gist_trgm_ops"];

impl DefinitionModel {
    /// Whether `aerodb.stored_as` makes an integer column store numbers or document IDs. The option
    /// is ignored for other types, and for a single-column primary key, which is always an ID.
    pub(crate) fn find_stored_form(
        &self,
        table: &ModelTable,
        column: &ModelColumn,
    ) -> Option<IntegerForm> {
        let form = column.stored_form?;
        let is_id = table.primary_key == [column.name.as_str()];
        (!is_id && self.resolve_type(&column.column_type).is_integer()).then_some(form)
    }
}
