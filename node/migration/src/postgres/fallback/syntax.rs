//! Parsing helpers for converting SQL checks, views and functions to schemas and stored queries.

use aerodb_ddl::FullName;
use aerodb_ddl::expressions::{bare, name_of, table_name, text_of};
use aerodb_ddl::is_app_schema;
use aerodb_sql::{BodySignature, MeteredDialect, OutlineKind, StatementOutline};
use sqlparser::ast::{
    CreateFunction, CreateFunctionBody, Expr, Query, Select, Statement, TableFactor,
};
use sqlparser::parser::Parser;

/// Parses the common spellings of a PostgreSQL boolean.
pub(super) fn boolean(text: &str) -> Option<bool> {
    match text.to_lowercase().as_str() {
        "t" | "true" | "yes" | "on" | "1" => Some(true),
        "f" | "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// Returns the name and alias if `select` reads exactly one table, without joins.
pub(super) fn only_table(select: &Select) -> Option<(FullName, Option<String>)> {
    let [from] = &select.from[..] else { return None };
    if from.joins.is_empty() { read_plain_table(&from.relation) } else { None }
}

/// Returns the name and alias for a plain table. Returns `None` for a subquery, a function,
/// `TABLESAMPLE` or column aliases.
fn read_plain_table(relation: &TableFactor) -> Option<(FullName, Option<String>)> {
    let TableFactor::Table { name, alias, args: None, sample: None, .. } = relation else {
        return None;
    };
    if alias.as_ref().is_some_and(|alias| !alias.columns.is_empty()) {
        return None;
    }
    Some((table_name(name), alias.as_ref().map(|alias| name_of(&alias.name))))
}

/// A function whose body is a single query.
#[derive(Debug)]
pub(super) struct QueryFunction {
    /// The argument names. An unnamed argument has an empty string.
    pub(super) arguments: Vec<String>,
    /// The query whose result the function returns.
    pub(super) query: Query,
}

/// Extracts the query of a function in an app's schema, if its body has nothing else.
pub(super) fn query_function(create: CreateFunction) -> Option<QueryFunction> {
    let FullName { schema, .. } = table_name(&create.name);
    if !is_app_schema(&schema) {
        return None;
    }
    let language = create.language.as_ref().map(name_of);
    let query = match create.function_body? {
        CreateFunctionBody::AsBeforeOptions { body, .. }
        | CreateFunctionBody::AsAfterOptions(body) => {
            let Expr::Value(value) = bare(&body) else { return None };
            parse_body_query(text_of(&value.value)?, language.as_deref())?
        }
        CreateFunctionBody::Return(result) => parse_query(&format!("select {result}"))?,
        CreateFunctionBody::BeginAtomic(body) => match &body.statements[..] {
            [Statement::Query(query)] => (**query).clone(),
            _ => return None,
        },
        _ => return None,
    };
    let arguments = create.args.unwrap_or_default();
    let argument_name = |name: &Option<_>| name.as_ref().map(name_of).unwrap_or_default();
    Some(QueryFunction {
        arguments: arguments.iter().map(|argument| argument_name(&argument.name)).collect(),
        query,
    })
}

/// The query of a body. In PL/pgSQL, its only statement must be `RETURN` or `RETURN QUERY`.
fn parse_body_query(text: &str, language: Option<&str>) -> Option<Query> {
    if language != Some("plpgsql") {
        return parse_query(text);
    }

    // `RETURN QUERY` parses only in a set-returning function, so try both kinds.
    // The outline has no kind for `RETURN QUERY`, and reports it as `Other`.
    let scalar = BodySignature { has_value: true, ..BodySignature::default() };
    let set_returning = BodySignature { returns_set: true, ..BodySignature::default() };
    let (block, expected_kind) = match StatementOutline::parse_function(text, &scalar) {
        Ok(block) => (block, OutlineKind::Return),
        Err(_) => {
            (StatementOutline::parse_function(text, &set_returning).ok()?, OutlineKind::Other)
        }
    };

    // `lists` are the nested statement lists: for a block, its body and its exception handlers.
    // Require no handlers, and one statement with one query.
    let [body] = &block.lists[..] else { return None };
    let [statement] = &body[..] else { return None };
    let [query] = &statement.queries[..] else { return None };
    let is_only_query = block.queries.is_empty() && statement.lists.is_empty();
    if is_only_query && statement.kind == expected_kind { parse_query(query) } else { None }
}

/// Parses `text` if it is exactly one query.
pub(super) fn parse_query(text: &str) -> Option<Query> {
    let mut statements = Parser::parse_sql(&MeteredDialect::default(), text).ok()?;
    match (statements.pop(), statements.pop()) {
        (Some(Statement::Query(query)), None) => Some(*query),
        _ => None,
    }
}
