//! The row-level security, indexes and foreign keys of a listed table.

use aerodb_ddl::TableOutline;
use serde::Serialize;
use utoipa::ToSchema;

use super::SourceFormatter;

/// What SQL has defined on a table besides its columns and checks.
#[derive(Serialize, ToSchema)]
pub(super) struct SqlTableOutline {
    is_materialized_view: bool,
    has_row_security: bool,
    policies: Vec<SqlPolicyDescription>,
    /// Without the primary key.
    indexes: Vec<SqlIndexDescription>,
    /// All foreign keys, including those to `auth.users`.
    references: Vec<SqlReferenceDescription>,
}

/// A row-level security policy.
#[derive(Serialize, ToSchema)]
struct SqlPolicyDescription {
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

pub(super) fn describe_outline(outline: TableOutline, show: SourceFormatter) -> SqlTableOutline {
    let policies = outline.policies.into_iter().map(|policy| SqlPolicyDescription {
        name: policy.name,
        command: policy.operation,
        is_restrictive: policy.restrictive,
        roles: policy.roles,
        using: policy.using.as_deref().map(show),
        with_check: policy.check.as_deref().map(show),
    });
    let indexes = outline.indexes.into_iter().map(|index| SqlIndexDescription {
        name: index.name,
        native_name: index.native_name,
        is_constraint: index.is_constraint,
        source: show(&index.source),
    });
    let references = outline.foreign_keys.into_iter().map(|key| SqlReferenceDescription {
        name: key.name,
        columns: key.columns,
        referenced_schema: key.table.0,
        referenced_table: key.table.1,
        referenced_columns: key.referred,
        on_delete: key.on_delete,
        on_update: key.on_update,
    });
    SqlTableOutline {
        is_materialized_view: outline.is_materialized_view,
        has_row_security: outline.has_row_security,
        policies: policies.collect(),
        indexes: indexes.collect(),
        references: references.collect(),
    }
}
