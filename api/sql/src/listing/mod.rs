//! `GET /admin/sql/definitions`: the tables, views, types, sequences, functions and triggers.

mod outlines;

use std::sync::Arc;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::redaction::{RedactedValues, redact_literals};
use aerodb_api_core::request::consistency::only_freshness;
use aerodb_api_core::request::described::FreshnessParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};
use aerodb_ddl::{DeclaredTable, TableRelationship, list_relationships, list_storage_policies};
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::{RowType, SUPABASE_DEFAULT_GRANTS, SqlFunction, SqlType};
use aerodb_engine::sql::{SqlSchema, list_key_columns, quote_always};
use aerodb_proto as proto;
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;
use outlines::{SqlPolicyDescription, SqlTableOutline, describe_outline, describe_policy};
use serde::Serialize;
use utoipa::ToSchema;

use crate::base::planner_threads::run_planner;
use crate::base::shapes::SqlTypedName;
use crate::catalog::stored::read_catalog;

/// The SQL definitions of a cluster.
#[derive(Serialize, ToSchema)]
pub(crate) struct SqlDefinitionList {
    /// False only until an upgraded cluster has converted the definitions of 0.4.0.
    postgres_rules: bool,
    /// The tables that SQL created. Other collections are schemaless tables, and are not listed.
    tables: Vec<SqlTableDescription>,
    views: Vec<SqlViewDescription>,
    /// The schemas that `/rest/v1` serves, starting with the default one.
    exposed_schemas: Vec<String>,
    /// The setting `pgrst.db_max_rows`.
    max_rows: Option<u64>,
    /// The setting `aerodb.file_size_limit`, in bytes.
    file_size_limit: Option<u64>,
    /// The setting `aerodb.expose_connection_objects`.
    expose_connection_objects: ConnectionExposure,
    /// Whether the setting `aerodb.supabase_default_grants` is on.
    supabase_default_grants: bool,
    /// The foreign keys between tables.
    relationships: Vec<SqlRelationshipDescription>,
    enums: Vec<SqlEnumDescription>,
    composite_types: Vec<SqlCompositeDescription>,
    sequences: Vec<SqlSequenceDescription>,
    functions: Vec<SqlFunctionDescription>,
    triggers: Vec<SqlTriggerDescription>,
    /// The policies of `storage.objects`. Null if a stored definition cannot be read.
    storage_policies: Option<Vec<SqlPolicyDescription>>,
    revision: u64,
}

/// Whether clients can use the objects that PostgreSQL connections create.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum ConnectionExposure {
    On,
    Off,
    /// Not set, which means off.
    Default,
}

/// A table that SQL created.
#[derive(Serialize, ToSchema)]
struct SqlTableDescription {
    schema: String,
    name: String,
    /// The collection that stores its rows.
    collection: String,
    primary_key: Vec<String>,
    columns: Vec<SqlColumnDescription>,
    checks: Vec<SqlCheckDescription>,
    /// The foreign keys that are not among the `references` of its collection.
    foreign_keys: Vec<SqlForeignKeyDescription>,
    /// Null if a stored definition cannot be read.
    outline: Option<SqlTableOutline>,
}

/// A foreign key that has several columns, or does not reference an ID.
#[derive(Serialize, ToSchema)]
struct SqlForeignKeyDescription {
    name: String,
    columns: Vec<String>,
    /// The referenced collection.
    collection: String,
}

/// A foreign key.
#[derive(Serialize, ToSchema)]
struct SqlRelationshipDescription {
    name: String,
    collection: String,
    columns: Vec<String>,
    referenced_collection: String,
    referenced_columns: Vec<String>,
    /// Whether `columns` are the primary key, or those of a unique constraint.
    is_one_to_one: bool,
}

/// A composite type.
#[derive(Serialize, ToSchema)]
struct SqlCompositeDescription {
    schema: String,
    name: String,
    fields: Vec<SqlTypedName>,
}

/// A view.
#[derive(Serialize, ToSchema)]
struct SqlViewDescription {
    schema: String,
    name: String,
    /// Empty if the view does not compile.
    columns: Vec<SqlViewColumnDescription>,
    /// Whether it has `security_invoker`, so that the caller's policies apply.
    is_invoker: bool,
    /// The query that defines it.
    query: String,
    /// The roles that can read it. `public` is every role.
    grantees: Vec<String>,
}

/// A column of a view.
#[derive(Serialize, ToSchema)]
struct SqlViewColumnDescription {
    name: String,
    #[serde(rename = "type")]
    sql_type: String,
    /// The collection, if the column is an unchanged copy of one of a table.
    source_collection: Option<String>,
    /// The name of that column.
    source_column: Option<String>,
}

/// A column of a table.
#[derive(Serialize, ToSchema)]
struct SqlColumnDescription {
    name: String,
    #[serde(rename = "type")]
    sql_type: String,
    not_null: bool,
    /// `plain`, `default`, `identity` or `generated`.
    source: &'static str,
    /// The default or generation expression.
    #[serde(skip_serializing_if = "String::is_empty")]
    expression: String,
}

/// A check constraint.
#[derive(Serialize, ToSchema)]
struct SqlCheckDescription {
    name: String,
    expression: String,
}

/// An enum type.
#[derive(Serialize, ToSchema)]
struct SqlEnumDescription {
    schema: String,
    name: String,
    /// In sort order.
    labels: Vec<String>,
}

/// A sequence.
#[derive(Serialize, ToSchema)]
struct SqlSequenceDescription {
    schema: String,
    name: String,
    start: i64,
    increment: i64,
}

/// A SQL or PL/pgSQL function.
#[derive(Serialize, ToSchema)]
struct SqlFunctionDescription {
    schema: String,
    name: String,
    arguments: Vec<SqlArgumentDescription>,
    /// The type of the result, or of each of its rows. It is `record` for any row that is not of a
    /// composite type.
    result: String,
    returns_set: bool,
    /// Empty unless the function returns rows.
    result_columns: Vec<SqlTypedName>,
    /// The collection, if the function returns the rows of a table.
    result_collection: Option<String>,
    /// The table or view in its schema for which it is a computed column or relationship.
    computed_for: Option<String>,
    is_trigger: bool,
    /// Whether it is `SECURITY DEFINER`.
    is_definer: bool,
    /// The `CREATE FUNCTION` statement.
    source: String,
    /// The roles that can execute it. `public` is every role.
    grantees: Vec<String>,
    /// Whether a call can write, and therefore runs on the leader.
    can_write: bool,
}

/// An input parameter of a function.
#[derive(Serialize, ToSchema)]
struct SqlArgumentDescription {
    /// Empty if the parameter has no name.
    name: String,
    #[serde(rename = "type")]
    sql_type: String,
    has_default: bool,
}

/// A row trigger.
#[derive(Serialize, ToSchema)]
struct SqlTriggerDescription {
    /// The schema of the table.
    schema: String,
    table: String,
    name: String,
    /// The `CREATE TRIGGER` statement.
    source: String,
}

/// Converts SQL text for the caller.
type SourceFormatter = fn(&str) -> String;
/// A composite type and its name.
type NamedRowType = (Arc<RowType>, String);

/// Lists the SQL definitions.
///
/// For read-only API keys and the `support` and `viewer` roles, sources and expressions have no
/// string literals or comments, because these can contain secrets.
#[utoipa::path(
    get, path = "/admin/sql/definitions", tag = "admin", operation_id = "listSqlDefinitions",
    params(FreshnessParams),
    responses((status = 200, body = SqlDefinitionList), ProblemResponses)
)]
pub(crate) async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> Result<Response, Problem> {
    let freshness = only_freshness(&request)?;
    let (view, age) = state.read(&caller, freshness.consistency()).await?;
    let show: SourceFormatter = if caller.is_developer() {
        str::to_owned
    } else {
        |source| redact_literals(source, RedactedValues::Strings)
    };
    let list = run_planner(&state, &caller, move || Ok(list_definitions(&view, show))).await?;
    let at = ReadRevision { revision: list.revision, age: freshness.shows_age().then_some(age) };
    Ok(at.add_to(serialized(StatusCode::OK, &list)?))
}

fn list_definitions(view: &StateView, show: SourceFormatter) -> SqlDefinitionList {
    let schema = view.sql_schema();
    let definitions = aerodb_proto::SqlDefinitions::clone(&view.sql_definitions());
    let enums = definitions.enums.into_iter().map(|found| SqlEnumDescription {
        schema: found.schema,
        name: found.name,
        labels: found.labels,
    });
    let sequences = definitions.sequences.into_iter().map(|found| SqlSequenceDescription {
        schema: found.schema,
        name: found.name,
        start: found.start,
        increment: found.increment,
    });
    let relations = list_relations(&definitions.views, schema);
    let row_types = list_row_types(&definitions.composite_types, schema);
    let composite_types = definitions.composite_types.into_iter().map(|found| {
        let convert = |it: proto::SqlColumn| SqlTypedName { name: it.name, sql_type: it.sql_type };
        let fields = found.fields.into_iter().map(convert).collect();
        SqlCompositeDescription { schema: found.schema, name: found.name, fields }
    });
    let functions = schema.catalog().functions();
    let triggers = schema.tables().flat_map(|mapped| {
        schema.catalog().triggers(&mapped.table).iter().map(|trigger| SqlTriggerDescription {
            schema: mapped.table.definition.schema.clone(),
            table: mapped.table.definition.name.clone(),
            name: trigger.name().to_owned(),
            source: show(trigger.source()),
        })
    });
    let collections = view.collections();
    let stored = read_catalog(view);
    let storage_policies = list_storage_policies(&stored)
        .ok()
        .map(|policies| policies.iter().map(|policy| describe_policy(policy, show)).collect());
    let declared = DeclaredTable::list(&stored).unwrap_or_default();
    let tables = collections.iter().filter_map(|found| {
        let outline = declared.get(&found.name).map(|it| describe_outline(it, &declared, show));
        describe_table(found, outline, show)
    });
    let settings = schema.api_settings();
    let exposed = settings.list_schemas(&definitions.exposed_schemas);
    let expose_connection_objects = match settings.exposes_connection_objects {
        Some(true) => ConnectionExposure::On,
        Some(false) => ConnectionExposure::Off,
        None => ConnectionExposure::Default,
    };
    SqlDefinitionList {
        expose_connection_objects,
        supabase_default_grants: definitions
            .database_settings
            .iter()
            .any(|name| name == SUPABASE_DEFAULT_GRANTS),
        postgres_rules: definitions.postgres_rules,
        tables: tables.collect(),
        views: definitions.views.into_iter().map(|it| describe_view(it, schema, show)).collect(),
        exposed_schemas: exposed.into_iter().map(str::to_owned).collect(),
        max_rows: settings.rows_max,
        file_size_limit: settings.file_bytes_max,
        relationships: describe_relationships(view),
        enums: enums.collect(),
        composite_types: composite_types.collect(),
        sequences: sequences.collect(),
        functions: functions
            .map(|it| describe_function(it, schema, &row_types, &relations, show))
            .collect(),
        triggers: triggers.collect(),
        storage_policies,
        revision: view.revision(),
    }
}

/// Empty if a stored definition cannot be read, so that the rest can still be listed.
fn describe_relationships(view: &StateView) -> Vec<SqlRelationshipDescription> {
    let relationships = list_relationships(&read_catalog(view)).unwrap_or_default().into_iter();
    let describe = |found: TableRelationship| SqlRelationshipDescription {
        name: found.name,
        collection: found.collection,
        columns: found.columns,
        referenced_collection: found.referenced_collection,
        referenced_columns: found.referenced_columns,
        is_one_to_one: found.is_one_to_one,
    };
    relationships.map(describe).collect()
}

/// The composite types with their qualified names, which the interpreter's types do not have.
fn list_row_types(types: &[proto::SqlCompositeType], schema: &SqlSchema) -> Vec<NamedRowType> {
    let resolve = |found: &proto::SqlCompositeType| {
        let quoted = format!("{}.{}", quote_always(&found.schema), quote_always(&found.name));
        let Ok(SqlType::Row(row)) = schema.catalog().parse_type(&quoted) else { return None };
        Some((row, format!("{}.{}", found.schema, found.name)))
    };
    types.iter().filter_map(resolve).collect()
}

/// A table or a view.
struct RelationRowType {
    schema: String,
    name: String,
    row: Arc<RowType>,
}

fn list_relations(views: &[proto::SqlViewSource], schema: &SqlSchema) -> Vec<RelationRowType> {
    let tables = schema.tables().map(|found| RelationRowType {
        schema: found.table.definition.schema.clone(),
        name: found.table.definition.name.clone(),
        row: found.table.row_type.clone(),
    });
    let views = views.iter().filter_map(|view| {
        let row = schema.catalog().view(&view.schema, &view.name)?.row_type.clone();
        Some(RelationRowType { schema: view.schema.clone(), name: view.name.clone(), row })
    });
    tables.chain(views).collect()
}

/// The relation whose row is the only required argument of `function`.
fn find_computed_relation(function: &SqlFunction, relations: &[RelationRowType]) -> Option<String> {
    let mut inputs = function.inputs();
    let (_, SqlType::Row(row), _) = inputs.next()? else { return None };
    let relation = relations.iter().find(|relation| Arc::ptr_eq(&relation.row, row))?;
    let is_computed =
        relation.schema == function.name().0 && inputs.all(|(_, _, has_default)| has_default);
    is_computed.then(|| relation.name.clone())
}

fn name_type(sql_type: &SqlType, row_types: &[NamedRowType]) -> String {
    let name = match sql_type {
        SqlType::Array(element) => Some(name_type(element, row_types) + "[]"),
        SqlType::Row(row) => {
            row_types.iter().find(|(known, _)| Arc::ptr_eq(known, row)).map(|it| it.1.clone())
        }
        _ => None,
    };
    name.unwrap_or_else(|| sql_type.to_string())
}

fn describe_view(
    stored: proto::SqlViewSource,
    schema: &SqlSchema,
    show: SourceFormatter,
) -> SqlViewDescription {
    let compiled = schema.catalog().view(&stored.schema, &stored.name);
    let fields = compiled.into_iter().flat_map(|it| it.row_type.fields().iter().zip(&it.origins));
    let columns = fields.map(|((name, sql_type), origin)| {
        let table = origin.as_ref().and_then(|(id, _)| schema.table(*id));
        SqlViewColumnDescription {
            name: name.clone(),
            sql_type: sql_type.to_string(),
            source_collection: table.map(|table| table.collection.clone()),
            source_column: origin.as_ref().map(|(_, column)| column.clone()),
        }
    });
    SqlViewDescription {
        columns: columns.collect(),
        query: show(&stored.query),
        schema: stored.schema,
        name: stored.name,
        is_invoker: stored.is_invoker,
        grantees: stored.grantees,
    }
}

fn describe_table(
    collection: &proto::Collection,
    outline: Option<SqlTableOutline>,
    show: SourceFormatter,
) -> Option<SqlTableDescription> {
    let table = collection.sql_table.as_ref().filter(|table| table.defines_table())?;
    let columns = table.columns.iter().map(|column| SqlColumnDescription {
        name: column.name.clone(),
        sql_type: column.sql_type.clone(),
        not_null: column.not_null,
        source: match column.source() {
            proto::SqlColumnSource::Plain => "plain",
            proto::SqlColumnSource::Default => "default",
            proto::SqlColumnSource::Identity => "identity",
            proto::SqlColumnSource::Generated => "generated",
        },
        expression: show(&column.expression),
    });
    let checks = table.checks.iter().map(|check| SqlCheckDescription {
        name: check.name.clone(),
        expression: show(&check.expression),
    });
    let keys = table.foreign_keys.iter().filter(|key| !key.has_reference);
    let foreign_keys = keys.map(|key| SqlForeignKeyDescription {
        name: key.name.clone(),
        columns: key.columns.clone(),
        collection: key.collection.clone(),
    });
    let or_default =
        |name: &str, default: &str| if name.is_empty() { default } else { name }.to_owned();
    Some(SqlTableDescription {
        schema: or_default(&table.schema, "public"),
        name: or_default(&table.name, &collection.name),
        collection: collection.name.clone(),
        primary_key: list_key_columns(table),
        columns: columns.collect(),
        checks: checks.collect(),
        foreign_keys: foreign_keys.collect(),
        outline,
    })
}

fn describe_function(
    function: &SqlFunction,
    schema: &SqlSchema,
    row_types: &[NamedRowType],
    relations: &[RelationRowType],
    show: SourceFormatter,
) -> SqlFunctionDescription {
    let arguments = function.inputs().map(|(name, sql_type, has_default)| SqlArgumentDescription {
        name: name.to_owned(),
        sql_type: name_type(sql_type, row_types),
        has_default,
    });
    let result_type = function.rpc_result_type();
    let row = match &result_type {
        SqlType::Row(row) => Some(row),
        _ => None,
    };
    let columns = row.iter().flat_map(|row| row.fields()).map(|(name, sql_type)| SqlTypedName {
        name: name.clone(),
        sql_type: name_type(sql_type, row_types),
    });
    let table =
        row.and_then(|row| schema.tables().find(|found| Arc::ptr_eq(&found.table.row_type, row)));
    SqlFunctionDescription {
        schema: function.name().0.to_owned(),
        name: function.name().1.to_owned(),
        arguments: arguments.collect(),
        result: name_type(function.result_type(), row_types),
        returns_set: function.returns_set(),
        result_columns: columns.collect(),
        result_collection: table.map(|table| table.collection.clone()),
        computed_for: find_computed_relation(function, relations),
        is_trigger: function.is_trigger(),
        is_definer: function.is_definer(),
        source: show(function.source()),
        grantees: function.grantees().iter().cloned().collect(),
        can_write: schema.catalog().can_call_write(function),
    }
}
