//! Reads unbound syntax trees: to cut a condition into the sources of predicates, and for the
//! checks and stored queries that `aerodb move` creates where SQL is not installed.

use aerodb_sql::MeteredDialect;
use sqlparser::ast::{
    BinaryOperator, CreateFunction, CreateFunctionBody, Expr, Function, FunctionArg,
    FunctionArgExpr, FunctionArguments, Query, Select, Statement, TableFactor,
};
use sqlparser::parser::Parser;

use crate::model::names::is_app_schema;
use crate::syntax::tokens::without_comments;
use crate::translation::sql::{bare, name_of, table_name, text_of};

/// The parts of `a and b and c`, without a call for each of them.
pub(in crate::translation) fn chain<'e>(
    expression: &'e Expr,
    operator: &BinaryOperator,
) -> Vec<&'e Expr> {
    let mut parts = Vec::new();
    let mut rest = bare(expression);
    while let Expr::BinaryOp { left, op, right } = rest {
        if op != operator {
            break;
        }
        parts.push(&**right);
        rest = bare(left);
    }
    parts.push(rest);
    parts.reverse();
    parts
}

/// What PostgreSQL takes for true and false.
pub(in crate::translation) fn boolean(text: &str) -> Option<bool> {
    match text.to_lowercase().as_str() {
        "t" | "true" | "yes" | "on" | "1" => Some(true),
        "f" | "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// The arguments of a call. `None`: they have names, or are no values.
pub(in crate::translation) fn arguments(function: &Function) -> Option<Vec<&Expr>> {
    let FunctionArguments::List(list) = &function.args else { return Some(Vec::new()) };
    let value = |argument| match argument {
        &FunctionArg::Unnamed(FunctionArgExpr::Expr(ref value)) => Some(value),
        _ => None,
    };
    list.args.iter().map(value).collect()
}

/// The only table of a query, and what it is called there.
pub(in crate::translation) fn only_table(
    select: &Select,
) -> Option<((String, String), Option<String>)> {
    let [from] = &select.from[..] else { return None };
    if from.joins.is_empty() { named_table(&from.relation) } else { None }
}

/// The table that a query reads, and what it is called there. `None`: it reads something else, a
/// part of a table, or one whose columns have other names there.
fn named_table(relation: &TableFactor) -> Option<((String, String), Option<String>)> {
    let TableFactor::Table { name, alias, args: None, sample: None, .. } = relation else {
        return None;
    };
    if alias.as_ref().is_some_and(|alias| !alias.columns.is_empty()) {
        return None;
    }
    Some((table_name(name), alias.as_ref().map(|alias| name_of(&alias.name))))
}

/// The name in a statement that cannot be read as a whole.
pub(in crate::translation) fn written_name(text: &str) -> Option<(String, String)> {
    let at = text.to_ascii_lowercase().find("function")? + "function".len();
    let name = text[at..].split('(').next()?;
    let dialect = MeteredDialect::default();
    let mut parser = Parser::new(&dialect).try_with_sql(name).ok()?;
    parser.parse_object_name(false).ok().map(|name| table_name(&name))
}

/// A function that is one query.
#[derive(Debug)]
pub(in crate::translation) struct QueryFunction {
    /// Names of its arguments; empty for one without.
    pub(in crate::translation) arguments: Vec<String>,
    /// What it returns.
    pub(in crate::translation) query: Query,
}

/// A function as a query, if it is one.
pub(in crate::translation) fn query_function(create: CreateFunction) -> Option<QueryFunction> {
    let (schema, _) = table_name(&create.name);
    if !is_app_schema(&schema) {
        return None;
    }
    let language = create.language.as_ref().map(name_of);
    let query = match create.function_body? {
        CreateFunctionBody::AsBeforeOptions { body, .. }
        | CreateFunctionBody::AsAfterOptions(body) => {
            let Expr::Value(value) = bare(&body) else { return None };
            body_query(text_of(&value.value)?, language.as_deref())?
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

/// The query in a function's text. One in PL/pgSQL has to be `begin return …; end`.
fn body_query(text: &str, language: Option<&str>) -> Option<Query> {
    let text = without_comments(text).trim_end().trim_end_matches(';').trim_end();
    if language != Some("plpgsql") {
        return parse_query(text);
    }
    let within = strip_word(text, "begin")?;
    let within = within.get(..within.len().checked_sub(3)?).filter(|rest| {
        within[rest.len()..].eq_ignore_ascii_case("end") && rest.trim_end().ends_with(';')
    })?;
    let within = strip_word(within.trim_start(), "return")?;
    let result = without_comments(within).trim_end().trim_end_matches(';');
    match strip_word(result, "query") {
        Some(query) => parse_query(query),
        None => parse_query(&format!("select {result}")),
    }
}

fn strip_word<'t>(text: &'t str, word: &str) -> Option<&'t str> {
    let (first, rest) = text.split_at_checked(word.len())?;
    let is_whole = rest.starts_with(|next: char| next.is_whitespace() || next == '(');
    (first.eq_ignore_ascii_case(word) && is_whole).then(|| rest.trim_start())
}

/// A text that is one query and nothing else.
fn parse_query(text: &str) -> Option<Query> {
    let mut statements = Parser::parse_sql(&MeteredDialect::default(), text).ok()?;
    match (statements.pop(), statements.pop()) {
        (Some(Statement::Query(query)), None) => Some(*query),
        _ => None,
    }
}
