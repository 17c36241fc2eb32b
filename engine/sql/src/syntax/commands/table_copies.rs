//! Rewrites statements that create a relation from a query on a connection:
//! `SELECT INTO TEMPORARY`, and a `CREATE TABLE AS` or `CREATE VIEW` that reads temporary tables.

use crate::base::quoting::{quote_always, quote_string};
use crate::syntax::rewrite::write_tokens;
use crate::syntax::tokens::{TokenCursor, tokenize};
use crate::syntax::tree::QualifiedName;

/// The temporary table that holds the query's rows until the permanent table has been created.
const STAGING_TABLE: &str = "pg_temp.aerodb_copied_rows";

/// Reads `SELECT ... INTO TEMPORARY name ...`, and returns it as `CREATE TEMPORARY TABLE AS`.
pub(super) fn read_select_into(mut cursor: TokenCursor<'_>) -> Option<String> {
    let head = cursor.take_until(&["into"]);
    cursor.eat_any(&["into temporary", "into temp", "into local temporary", "into local temp"])?;
    cursor.eat("table");
    // In `INTO temp FROM ...`, `temp` is the name of a permanent table and not a keyword.
    if cursor.is_at("from") {
        return None;
    }
    let name = quote_name(&cursor.read_qualified().ok()?);
    let tail = write_tokens(cursor.take_until(&[]));
    Some(format!("create temporary table {name} as {} {tail}", write_tokens(head)))
}

/// Returns the `CREATE TEMPORARY TABLE AS` for `source`, if that is a `SELECT INTO TEMPORARY`.
pub fn rewrite_select_into(source: &str) -> Option<String> {
    let tokens = tokenize(source).ok()?;
    let cursor = TokenCursor::new(&tokens);
    if cursor.is_at("select") || cursor.is_at("with") { read_select_into(cursor) } else { None }
}

fn quote_name(name: &QualifiedName) -> String {
    let parts = name.schema.iter().chain([&name.name]);
    parts.map(|part| quote_always(part)).collect::<Vec<_>>().join(".")
}

/// Reads `CREATE VIEW`, and returns a `DO` block that creates the view as a temporary one.
pub(crate) fn make_view_temporary(mut cursor: TokenCursor<'_>) -> Option<String> {
    let verb = cursor.eat_any(&["create or replace", "create"])?;
    cursor.expect("view").ok()?;
    let name = cursor.clone().read_qualified().ok()?.name;
    let notice = quote_string(&format!("view \"{name}\" will be a temporary view"));
    let rest = write_tokens(cursor.take_until(&[]));
    let create = quote_string(&format!("{verb} temporary view {rest}"));
    let body = format!("begin execute {create}; raise notice '%', {notice}; end");
    Some(format!("do {}", quote_string(&body)))
}

/// Whether the statement may declare a CTE `name`, which hides a relation of that name.
pub(crate) fn may_declare_cte(mut cursor: TokenCursor<'_>, name: &str) -> bool {
    while !cursor.is_done() {
        let mut ahead = cursor.clone();
        if ahead.eat_any(&["with recursive", "with", ","]).is_some()
            && ahead.read_name().is_ok_and(|it| it == name)
            && (!ahead.is_at("(") || ahead.read_group(TokenCursor::read_name).is_ok())
            && ahead.eat_any(&["as (", "as materialized", "as not materialized"]).is_some()
        {
            return true;
        }
        cursor.advance();
    }
    false
}

/// Reads `CREATE TABLE name AS query`, and returns the name and an equivalent `DO` block, because
/// the DDL planner cannot read temporary tables. The block runs the query into a staging table,
/// creates the table with the same columns, and copies the rows.
pub(crate) fn read_permanent_copy(mut cursor: TokenCursor<'_>) -> Option<(QualifiedName, String)> {
    let verb = cursor.eat_any(&["create table", "create unlogged table"])?;
    let name = cursor.read_qualified().ok()?;
    if !cursor.is_at("as") && !cursor.is_at("(") {
        return None;
    }
    let table = quote_name(&name);
    let rest = write_tokens(cursor.take_until(&[]));
    let stage = quote_string(&format!("create table {STAGING_TABLE} {rest}"));
    let create = quote_string(&format!("{verb} {table} ("));
    let fill = quote_string(&format!("insert into {table} select * from {STAGING_TABLE}"));
    let body = format!(
        "declare column_list text; begin
           execute {stage};
           select string_agg(quote_ident(attname) || ' ' || format_type(atttypid, atttypmod)
               || coalesce(' collate ' || quote_ident(collname), ''), ', ' order by attnum)
             into column_list from pg_catalog.pg_attribute
             left join pg_catalog.pg_collation c on c.oid = attcollation and collname <> 'default'
             where attrelid = to_regclass('{STAGING_TABLE}') and attnum > 0;
           execute {create} || column_list || ')';
           execute {fill};
           execute 'drop table {STAGING_TABLE}';
         end"
    );
    Some((name, format!("do {}", quote_string(&body))))
}
