//! The functions that describe the server and the session, and helpers for the catalog's arrays.

use aerodb_sql::catalog::system::LISTED_TEMPORARY_SCHEMA;
use aerodb_sql::{SqlResult, SqlValue};

use super::{FunctionBody, FunctionCall, FunctionTable};
use crate::syntax::cursor::refuse;
use crate::system_catalog::declarations::{PG_CATALOG, SERVER_VERSION};
use crate::system_catalog::row_set::CatalogCell;

const UTF8_ENCODING: i32 = 6;

/// Implements `current_schemas(include_implicit)`: the existing schemas of the search path.
fn list_current_schemas(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let mut schemas = call.catalog.list_relation_schemas(call.path);
    let includes_implicit = matches!(call.arguments[0], SqlValue::Bool(true));
    // The implicit schemas come first and end with `pg_catalog`, which the path may also name.
    let last_implicit = schemas.iter().position(|schema| *schema == PG_CATALOG).unwrap_or(0);
    if !includes_implicit {
        schemas.drain(..=last_implicit);
    } else if schemas[last_implicit + 1..].contains(&PG_CATALOG) {
        schemas.remove(last_implicit);
    }
    schemas.retain(|schema| call.catalog.schemas().contains_key(*schema));
    Ok(SqlValue::array(schemas.into_iter().map(SqlValue::text).collect()).into())
}

/// Implements `pg_options_to_table`: returns a row for each `name=value` string.
fn split_options(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let split = |option: &SqlValue| match option.to_string().split_once('=') {
        Some((name, value)) => vec![SqlValue::text(name), SqlValue::text(value)],
        None => vec![option.clone(), SqlValue::Null],
    };
    call.return_rows(call.items(0).iter().map(split).collect())
}

/// Implements `_pg_expandarray`: returns each element with its position, counted from 1.
fn expand_array(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let numbered = call.items(0).iter().zip(1..);
    call.return_rows(
        numbered.map(|(item, number)| vec![item.clone(), SqlValue::Int(number)]).collect(),
    )
}

pub(super) fn register(table: &mut FunctionTable) {
    let mut add = |name, signatures, body: FunctionBody| {
        table.add(name, signatures, body).reads_definitions = false;
    };
    add("version", "-> text", |_| Ok(format!("PostgreSQL {SERVER_VERSION} (AeroDB)").into()));
    add("current_schemas", "bool -> name[]", list_current_schemas);
    add("pg_is_in_recovery", "-> bool", |_| Ok(false.into()));
    add("pg_my_temp_schema", "-> oid", |call| {
        let oid = call.catalog.schemas().get(LISTED_TEMPORARY_SCHEMA).copied();
        Ok(SqlValue::oid(oid.unwrap_or(0)).into())
    });
    add("pg_is_other_temp_schema", "oid -> bool", |_| Ok(false.into()));
    add("pg_encoding_to_char", "int4 -> name", |call| match call.integer(0) {
        Some(UTF8_ENCODING) => Ok("UTF8".into()),
        _ => Err(refuse("an encoding other than UTF8", "Pass pg_database.encoding.")),
    });
    add(
        "pg_options_to_table",
        "options_array: text[] as text[] -> setof row option_name:text option_value:text",
        split_options,
    );
    add(
        "information_schema._pg_expandarray",
        "int2[] -> setof row x:int2 n:int4; oid[] -> setof row x:oid n:int4",
        expand_array,
    );
}
