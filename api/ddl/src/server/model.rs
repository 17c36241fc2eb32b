//! The definitions that DDL statements change. Functions and triggers are kept as their source.

mod identities;
mod identity_changes;
mod objects;
mod shared;

use std::collections::{BTreeMap, BTreeSet};

use aerodb_proto::{
    SqlApiSettings, SqlEventTrigger, SqlFunctionSource, SqlSequenceBounds, SqlViewSource,
};
use aerodb_sql::{SqlError, SqlResult};

pub(super) use identities::{
    CatalogIdentities, ObjectIdentity, ObjectName, ObjectPart, PartIdentity, PartKind,
};
pub use shared::Shared;

use crate::definitions::names::{EXTENSIONS_SCHEMA, free_name, is_app_schema};
use crate::definitions::tokens::tokenize;
use crate::tables::ConstraintTiming;
use crate::{ForeignKey, IntegerForm, PolicyStatement, ROW_OPERATIONS};

/// PostgreSQL truncates longer names.
const NAME_BYTES_MAX: usize = 63;
/// The roles that default privileges can name.
pub(super) const API_ROLES: [&str; 4] = ["public", "anon", "authenticated", "service_role"];
/// The operations on `realtime.messages` that stand for receiving and sending.
pub(super) const CHANNEL_OPERATIONS: [&str; 2] = ["select", "insert"];

/// A schema and a name.
pub(super) type ObjectKey = (String, String);
/// The index of the statement that last changed an object. `None` for a stored one.
pub(super) type StatementOrigin = Option<usize>;
/// A schema, which is empty for all schemas, a role and a privilege.
pub(super) type DefaultPrivilege = (String, String, &'static str);

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct DefinitionModel {
    /// The schemas besides `public`.
    pub(super) schemas: BTreeSet<String>,
    /// The schemas besides `public` that the API serves. They need not exist.
    pub(super) exposed_schemas: BTreeSet<String>,
    pub(super) api_settings: SqlApiSettings,
    /// The names of the custom settings of the database, in lowercase.
    pub(super) database_settings: BTreeSet<String>,
    /// The setting `aerodb.postgres_rules`.
    pub(super) postgres_rules: bool,
    /// The extensions and roles that statements have created.
    pub(super) extensions: BTreeSet<String>,
    pub(super) roles: BTreeSet<String>,
    /// Pairs of a role and one of its members, which is a custom role.
    pub(super) memberships: BTreeSet<(String, String)>,
    /// The roles with `NOINHERIT`.
    pub(super) non_inheriting_roles: BTreeSet<String>,
    /// The roles with `BYPASSRLS`, which applies only to the functions that they own.
    pub(super) bypassing_roles: BTreeSet<String>,
    /// The custom roles that were granted to `authenticator`.
    pub(super) assumable_roles: BTreeSet<String>,
    /// The privileges that new sequences get under PostgreSQL's rules.
    pub(super) sequence_defaults: BTreeSet<DefaultPrivilege>,
    /// Which of `anon` and `authenticated` were revoked from `authenticator`.
    pub(super) revoked_roles: BTreeSet<String>,
    /// Pairs of a custom role and an operation on `storage.objects`.
    pub(super) file_grants: BTreeSet<(String, &'static str)>,
    /// Pairs of a role and an operation on `realtime.messages`.
    pub(super) channel_grants: BTreeSet<(String, &'static str)>,
    pub(super) publication: super::publications::RealtimePublication,
    /// Pairs of a schema and a role with `USAGE` on it.
    pub(super) schema_usage: BTreeSet<(String, String)>,
    pub(super) default_privileges: BTreeSet<DefaultPrivilege>,
    /// The `statement_timeout` of roles. It is stored only with `postgres_rules`.
    pub(super) statement_timeouts_ms: BTreeMap<String, u64>,
    pub(super) enums: BTreeMap<ObjectKey, Vec<String>>,
    pub(super) domains: BTreeMap<ObjectKey, ModelDomain>,
    /// The names and types of their fields.
    pub(super) composite_types: BTreeMap<ObjectKey, Vec<(String, ColumnType)>>,
    pub(super) sequences: BTreeMap<ObjectKey, ModelSequence>,
    pub(super) tables: BTreeMap<ObjectKey, ModelTable>,
    pub(super) views: BTreeMap<ObjectKey, SqlViewSource>,
    /// The collections that SQL did not create, and whether their IDs are integers.
    pub(super) native_collections: BTreeMap<String, bool>,
    /// The policies of `storage.objects`.
    pub(super) file_policies: Vec<PolicyStatement>,
    /// The policies of Supabase's other tables. Only those of `realtime.messages` apply.
    pub(super) service_policies: BTreeMap<ObjectKey, Vec<PolicyStatement>>,
    pub(super) functions: Vec<SqlFunctionSource>,
    /// `CREATE TRIGGER` statements by collection.
    pub(super) triggers: Shared<BTreeMap<String, Vec<String>>>,
    pub(super) service_triggers: Vec<String>,
    /// IDs and comments. New objects have no IDs here yet; see [`Self::list_identities`].
    pub(super) identities: Shared<CatalogIdentities>,
    /// Sorted by name, which is the firing order.
    pub(super) event_triggers: Vec<SqlEventTrigger>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct ColumnType {
    pub(super) element: ElementType,
    pub(super) is_array: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum ElementType {
    /// As PostgreSQL prints it.
    BuiltIn(String),
    /// An enum, a domain or a composite type.
    Named(ObjectKey),
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct ModelDomain {
    pub(super) base: ColumnType,
    /// What stores an array of the domain.
    pub(super) base_array: ColumnType,
    pub(super) is_not_null: bool,
    pub(super) default: Option<String>,
    pub(super) checks: Vec<ModelCheck>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct ModelSequence {
    pub(super) start: i64,
    pub(super) increment: i64,
    pub(super) bounds: Option<SqlSequenceBounds>,
    /// The table and the column with which it is dropped.
    pub(super) owner: Option<(ObjectKey, String)>,
    /// Pairs of a role and a privilege, unless they are Supabase's defaults.
    pub(super) grants: Option<BTreeSet<(String, &'static str)>>,
}

pub(super) type ModelTable = Shared<TableDeclaration>;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct TableDeclaration {
    pub(super) columns: Vec<ModelColumn>,
    pub(super) primary_key: Vec<String>,
    pub(super) primary_key_name: String,
    pub(super) foreign_keys: Vec<ForeignKey>,
    pub(super) indexes: Vec<ModelIndex>,
    pub(super) checks: Vec<ModelCheck>,
    pub(super) partitioning: Option<super::partitions::TablePartitioning>,
    pub(super) has_row_security: bool,
    /// The publication of realtime names it.
    pub(super) is_published: bool,
    /// `REPLICA IDENTITY FULL`.
    pub(super) has_full_identity: bool,
    /// The storage parameter `aerodb.client_history`.
    pub(super) has_client_history: bool,
    pub(super) policies: Vec<PolicyStatement>,
    /// Pairs of a role and an operation.
    pub(super) grants: BTreeSet<(String, &'static str)>,
    pub(super) column_grants: super::column_grants::ColumnGrants,
    pub(super) origin: StatementOrigin,
    /// One of the current statements created it.
    pub(super) is_new: bool,
    /// The stored table that has its rows, if the current statements have renamed that.
    pub(super) stored_key: Option<ObjectKey>,
    /// The columns that the current statements add, rename and drop, in order.
    pub(super) column_edits: Vec<super::column_edits::ColumnEdit>,
    /// The columns whose stored values the current statements convert.
    pub(super) rewritten_columns: BTreeSet<String>,
    /// The stored columns that are not exact. `source` does not show this, so that a table which
    /// is created from it is exact.
    pub(super) inexact_columns: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct ModelColumn {
    pub(super) name: String,
    pub(super) column_type: ColumnType,
    pub(super) is_not_null: bool,
    pub(super) source: ValueSource,
    /// The option `aerodb.stored_as`. Read it with [`DefinitionModel::find_stored_form`].
    pub(super) stored_form: Option<IntegerForm>,
}

/// What fills a column.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum ValueSource {
    Plain,
    Default(String),
    /// A default that is just `nextval`.
    Sequence(ObjectKey),
    Identity {
        sequence: ObjectKey,
        is_always: bool,
    },
    Generated(String),
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct ModelCheck {
    pub(super) name: String,
    pub(super) expression: String,
    /// `NOT VALID`: existing rows need not satisfy it.
    pub(super) is_unvalidated: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ModelIndex {
    pub(super) name: String,
    pub(super) keys: Vec<IndexKey>,
    /// The columns of `INCLUDE` in `CREATE INDEX`. The native index does not store them.
    pub(super) included: Vec<String>,
    pub(super) is_unique: bool,
    /// `NULLS NOT DISTINCT`.
    pub(super) has_equal_nulls: bool,
    /// The operator of each key, if it belongs to an `EXCLUDE` constraint.
    pub(super) operators: Vec<String>,
    /// It belongs to a `UNIQUE` or `EXCLUDE` constraint.
    pub(super) is_constraint: bool,
    pub(super) timing: ConstraintTiming,
    /// It stands for a primary key that ignores case, or has a name that a document ID cannot have.
    pub(super) is_primary: bool,
    pub(super) method: String,
    pub(super) condition: Option<String>,
    pub(super) origin: StatementOrigin,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct IndexKey {
    /// A column's name, or an expression.
    pub(super) source: String,
    pub(super) is_expression: bool,
    pub(super) is_descending: bool,
    /// Without its schema. It gives the distance of a vector index, or marks a native form.
    pub(super) operator_class: String,
    /// It has a `COLLATE` clause with the linguistic order.
    pub(super) is_collated: bool,
}

impl DefinitionModel {
    /// The state of a new Supabase project.
    pub(super) fn new() -> Self {
        let mut model = Self::default();
        let mut grant = |schema: &str, role: &str, privilege| {
            model.default_privileges.insert((schema.to_owned(), role.to_owned(), privilege));
        };
        grant("", "public", "execute");
        grant("public", "service_role", "execute");
        for role in ["anon", "authenticated"] {
            for privilege in ROW_OPERATIONS.into_iter().chain(["execute"]) {
                grant("public", role, privilege);
            }
        }
        let usage = ["public", "anon", "authenticated"].map(|role| ("public".into(), role.into()));
        model.schema_usage.extend(usage);
        for role in ["anon", "authenticated"] {
            model.channel_grants.extend(CHANNEL_OPERATIONS.map(|it| (role.to_owned(), it)));
        }
        let grants = super::sequence_grants::list_default_grants().into_iter();
        model.sequence_defaults.extend(grants.map(|(role, it)| ("public".to_owned(), role, it)));
        model
    }

    /// Whether `service_role` has `USAGE` on `schema`. It needs a grant only under PostgreSQL's
    /// rules, and never for `public`, `extensions` or the queries of materialized views.
    pub(super) fn can_service_use(&self, schema: &str) -> bool {
        let is_held = |role: &str| self.schema_usage.contains(&(schema.into(), role.into()));
        !self.postgres_rules
            || ["public", EXTENSIONS_SCHEMA, aerodb_sql::MATERIALIZED_SCHEMA].contains(&schema)
            || is_held("service_role")
            || is_held("public")
    }

    /// The roles and privileges that a new object in `schema` gets.
    pub(super) fn list_defaults(&self, schema: &str) -> Vec<(String, &'static str)> {
        let own = self.default_privileges.iter().filter(|it| it.0.is_empty() || it.0 == schema);
        own.map(|(_, role, privilege)| (role.clone(), *privilege)).collect()
    }

    pub(super) fn is_exposed(&self, schema: &str) -> bool {
        (schema == "public" && !self.api_settings.hides_public)
            || self.exposed_schemas.contains(schema)
    }

    /// Whether a name is in one of Supabase's schemas, and is not a table or sequence of the app.
    pub(super) fn is_service_relation(&self, key: &ObjectKey) -> bool {
        !(is_app_schema(&key.0)
            || self.tables.contains_key(key)
            || self.sequences.contains_key(key))
    }

    pub(super) fn is_native(&self, key: &ObjectKey) -> bool {
        key.0 == "public" && self.native_collections.contains_key(&key.1)
    }

    /// Whether a table, partition, view, sequence or index has this name.
    pub(super) fn has_relation(&self, key: &ObjectKey) -> bool {
        self.tables.contains_key(key)
            || self.views.contains_key(key)
            || self.sequences.contains_key(key)
            || self.is_native(key)
            || self.tables.values().any(|table| table.has_partition(key))
            || self.tables.iter().any(|(table, it)| table.0 == key.0 && it.has_index(&key.1))
    }

    pub(super) fn has_type(&self, key: &ObjectKey) -> bool {
        self.enums.contains_key(key)
            || self.domains.contains_key(key)
            || self.composite_types.contains_key(key)
    }

    pub(super) fn find_domain(&self, column_type: &ColumnType) -> Option<&ModelDomain> {
        column_type.named().and_then(|key| self.domains.get(key))
    }

    /// A domain's base type, or any other type itself.
    pub(super) fn resolve_type<'m>(&'m self, column_type: &'m ColumnType) -> &'m ColumnType {
        self.find_domain(column_type).map_or(column_type, |domain| {
            if column_type.is_array { &domain.base_array } else { &domain.base }
        })
    }

    /// The column that is stored as the collection's integer ID.
    pub(super) fn find_integer_id<'t>(&self, table: &'t ModelTable) -> Option<&'t ModelColumn> {
        let [name] = &table.primary_key[..] else { return None };
        table.find_column(name).filter(|it| self.resolve_type(&it.column_type).is_integer())
    }
}

impl ColumnType {
    pub(super) fn named(&self) -> Option<&ObjectKey> {
        if let ElementType::Named(key) = &self.element { Some(key) } else { None }
    }

    pub(super) fn is_integer(&self) -> bool {
        matches!(&self.element, ElementType::BuiltIn(name)
            if !self.is_array && matches!(name.as_str(), "smallint" | "integer" | "bigint"))
    }
}

impl ValueSource {
    pub(super) fn sequence(&self) -> Option<&ObjectKey> {
        match self {
            Self::Sequence(sequence) | Self::Identity { sequence, .. } => Some(sequence),
            _ => None,
        }
    }
}

impl ModelIndex {
    /// The keys that are plain columns.
    pub(super) fn list_columns(&self) -> impl Iterator<Item = &str> {
        self.keys.iter().filter(|key| !key.is_expression).map(|key| key.source.as_str())
    }

    pub(super) fn restricts_rows(&self) -> bool {
        self.is_unique || !self.operators.is_empty()
    }
}

impl TableDeclaration {
    pub(super) fn find_column(&self, name: &str) -> Option<&ModelColumn> {
        self.columns.iter().find(|column| column.name == name)
    }

    pub(super) fn require_column(&mut self, name: &str) -> SqlResult<&mut ModelColumn> {
        let column = self.columns.iter_mut().find(|column| column.name == name);
        column.ok_or_else(|| SqlError::new("42703", format!("column \"{name}\" does not exist")))
    }

    pub(super) fn has_index(&self, name: &str) -> bool {
        self.primary_key_name == name || self.indexes.iter().any(|index| index.name == name)
    }

    pub(super) fn has_constraint(&self, name: &str) -> bool {
        self.primary_key_name == name
            || self.indexes.iter().any(|index| index.is_constraint && index.name == name)
            || self.foreign_keys.iter().any(|key| key.name == name)
            || self.checks.iter().any(|check| check.name == name)
    }
}

/// The collection of a table.
pub(super) fn name_collection((schema, name): &ObjectKey) -> String {
    let name = if schema == "public" { name.clone() } else { format!("{schema}_{name}") };
    free_name(&name, |_| false)
}

/// A name as messages show it.
pub(super) fn describe_key((schema, name): &ObjectKey) -> String {
    if schema == "public" { name.clone() } else { format!("{schema}.{name}") }
}

pub(super) fn is_key(key: &ObjectKey, schema: &str, name: &str) -> bool {
    key.0 == schema && key.1 == name
}

/// Whether an expression contains a name.
pub(super) fn mentions(expression: &str, name: &str) -> bool {
    tokenize(expression).iter().any(|token| token.name() == Some(name))
}

/// Shortens a name so that `reserved_bytes` fit after it.
pub(super) fn truncate_name(name: &str, reserved_bytes: usize) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX - reserved_bytes)]
}

/// The name that PostgreSQL generates, such as `todos_title_key1`. `columns` can be empty. If the
/// name is too long, the longer one of its two parts is shortened.
pub(super) fn choose_name(
    table: &str,
    columns: &str,
    label: &str,
    is_taken: impl Fn(&str) -> bool,
) -> String {
    let mut names = (0_u32..).map(|number| {
        let label = if number == 0 { label.to_owned() } else { format!("{label}{number}") };
        let room = NAME_BYTES_MAX - label.len() - 1 - usize::from(!columns.is_empty());
        let first = table.len().min(room.div_ceil(2).max(room.saturating_sub(columns.len())));
        let columns = &columns[..columns.floor_char_boundary(room - first)];
        let parts = [&table[..table.floor_char_boundary(first)], columns, &label];
        parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("_")
    });
    names.find(|name| !is_taken(name)).unwrap_or_default()
}

/// The `place` of a policy or note, which the translation passes through.
pub(super) fn format_origin(origin: StatementOrigin) -> String {
    origin.map(|index| index.to_string()).unwrap_or_default()
}
