//! The row-level security, indexes and foreign keys of a listed table.

use std::collections::BTreeMap;

use aerodb_ddl::DeclaredTable;
use aerodb_proto::{SqlForeignKeyDeclaration, SqlPolicyDeclaration};
use serde::Serialize;
use utoipa::ToSchema;

use super::SourceFormatter;

/// What SQL has defined on a table besides its columns and checks.
#[derive(Serialize, ToSchema)]
pub(super) struct SqlTableOutline {
    is_materialized_view: bool,
    has_row_security: bool,
    /// Whether the publication `supabase_realtime` includes it.
    is_published: bool,
    policies: Vec<SqlPolicyDescription>,
    /// Without the primary key.
    indexes: Vec<SqlIndexDescription>,
    /// All foreign keys, including those to `auth.users`.
    references: Vec<SqlReferenceDescription>,
}

/// A row-level security policy.
#[derive(Serialize, ToSchema)]
pub(super) struct SqlPolicyDescription {
    name: String,
    /// `all`, `select`, `insert`, `update` or `delete`.
    command: String,
    is_restrictive: bool,
    /// Empty for all roles.
    roles: Vec<String>,
    using: Option<String>,
    with_check: Option<String>,
}

/// An index.
#[derive(Serialize, ToSchema)]
struct SqlIndexDescription {
    name: String,
    /// The name of the collection's index, if one is built.
    native_name: String,
    /// Whether it belongs to a `UNIQUE` or `EXCLUDE` constraint.
    is_constraint: bool,
    /// The `CREATE INDEX` statement.
    source: String,
}

/// A foreign key, with the SQL name of its target.
#[derive(Serialize, ToSchema)]
struct SqlReferenceDescription {
    name: String,
    columns: Vec<String>,
    referenced_schema: String,
    referenced_table: String,
    referenced_columns: Vec<String>,
    on_delete: String,
    on_update: String,
}

pub(super) fn describe_outline(
    table: &DeclaredTable,
    tables: &BTreeMap<String, DeclaredTable>,
    show: SourceFormatter,
) -> SqlTableOutline {
    let declaration = &table.declaration;
    let policies = declaration.policies.iter().map(|policy| describe_policy(policy, show));
    let indexes = declaration.indexes.iter().map(|index| SqlIndexDescription {
        name: index.name.clone(),
        native_name: DeclaredTable::name_native_index(index),
        is_constraint: index.is_constraint,
        source: show(&table.render_index(index)),
    });
    let references =
        declaration.foreign_keys.iter().map(|key| describe_reference(key.clone(), tables));
    SqlTableOutline {
        is_materialized_view: table.is_materialized_view,
        has_row_security: declaration.has_row_security,
        is_published: table.is_published,
        policies: policies.collect(),
        indexes: indexes.collect(),
        references: references.collect(),
    }
}

pub(super) fn describe_policy(
    policy: &SqlPolicyDeclaration,
    show: SourceFormatter,
) -> SqlPolicyDescription {
    SqlPolicyDescription {
        name: policy.name.clone(),
        command: policy.operation.clone(),
        is_restrictive: policy.is_restrictive,
        roles: policy.roles.clone(),
        using: policy.using.as_deref().map(show),
        with_check: policy.check.as_deref().map(show),
    }
}

fn describe_reference(
    key: SqlForeignKeyDeclaration,
    tables: &BTreeMap<String, DeclaredTable>,
) -> SqlReferenceDescription {
    let target = key.table.unwrap_or_default();
    let mut referenced_columns = key.referenced;
    if referenced_columns.is_empty() {
        let table =
            tables.values().find(|it| it.key.schema == target.schema && it.key.name == target.name);
        referenced_columns =
            table.map_or_else(|| vec!["id".to_owned()], |it| it.declaration.primary_key.clone());
    }
    SqlReferenceDescription {
        name: key.name,
        columns: key.columns,
        referenced_schema: target.schema,
        referenced_table: target.name,
        referenced_columns,
        on_delete: key.on_delete,
        on_update: key.on_update,
    }
}
