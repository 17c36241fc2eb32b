//! The functions and operators of `tsquery`, including `@@`.

use aerodb_search::text::{Connective, SearchError, SearchSyntax, TextAnalysis, TextQuery};

use super::arguments::{
    ANALYZED_BYTES_PER_UNIT, charge_lexemes, read_stored_form, split_arguments,
};
use crate::base::SqlResult;
use crate::builtins::{CallContext, FunctionRegistry};
use crate::value::SqlValue::{self, Bool, Int, Text};
use crate::value::text_query::{DEFAULT_LANGUAGE, TextQueryValue, report_query_error};

/// The memory that the words of a query take for each of its bytes.
const QUERY_EXPANSION: usize = 100;

/// Implements `to_tsquery([configuration,] text)` and its variants, which differ in `syntax`.
fn build_query(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
    syntax: SearchSyntax,
) -> SqlResult<SqlValue> {
    let (language, text) = split_arguments(arguments)?;
    let text = text.str();
    context.spend(text.len())?;
    context.meter().check_memory(text.len() * QUERY_EXPANSION)?;
    let query = TextQuery::analyze(language, text, syntax).map_err(report_query_error)?;
    Ok(TextQueryValue { query, language: Some(language) }.into_value())
}

/// Wraps a query that was computed from `operands`, and takes over their language.
fn derive_query(
    context: &mut CallContext<'_, '_>,
    operands: &[SqlValue],
    query: Result<TextQuery, SearchError>,
) -> SqlResult<SqlValue> {
    charge_lexemes(context, operands.iter().map(|it| it.measure().0).sum())?;
    let language = operands.iter().find_map(|it| it.text_query().language);
    let query = query.map_err(report_query_error)?;
    Ok(TextQueryValue { query, language }.into_value())
}

fn join_queries(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
    connective: Connective,
) -> SqlResult<SqlValue> {
    let joined = arguments[0].text_query().query.join(connective, &arguments[1].text_query().query);
    derive_query(context, &arguments[..2], joined)
}

/// `@@` on text or a `tsvector`. It must fail only at a resource limit, because the optimizer
/// treats it as leakproof and may run it on rows that a view hides.
fn test_match(
    context: &mut CallContext<'_, '_>,
    document: &SqlValue,
    query: &SqlValue,
) -> SqlResult<SqlValue> {
    let value = query.text_query();
    let stored = read_stored_form(document);
    charge_lexemes(context, stored.len())?;
    // Tokenizing is charged above. Add the further work that a complex query takes.
    context.spend((value.query.work_factor() - 1) * stored.len() / ANALYZED_BYTES_PER_UNIT)?;
    Ok(Bool(match document {
        // PostgreSQL converts text with the default configuration, not with that of the query.
        Text(text) => value.query.matches(&TextAnalysis::load(DEFAULT_LANGUAGE, true), text),
        _ => value.query.matches(&TextAnalysis::load_for_vectors(value.source_language()), stored),
    }))
}

pub(super) fn register(r: &mut FunctionRegistry) {
    const PARSED: &str = "text -> tsquery; regconfig, text -> tsquery";
    const JOINED: &str = "tsquery, tsquery -> tsquery";
    r.add("to_tsquery", PARSED, |c, a| build_query(c, a, SearchSyntax::Expression));
    r.add("plainto_tsquery", PARSED, |c, a| build_query(c, a, SearchSyntax::Plain));
    r.add("phraseto_tsquery", PARSED, |c, a| build_query(c, a, SearchSyntax::Phrase));
    r.add("websearch_to_tsquery", PARSED, |c, a| build_query(c, a, SearchSyntax::Web));
    r.add("@@", "text, tsquery -> bool; tsvector, tsquery -> bool", |c, a| {
        test_match(c, &a[0], &a[1])
    });
    r.add("@@", "unprinted tsquery, text -> bool; tsquery, tsvector -> bool", |c, a| {
        test_match(c, &a[1], &a[0])
    });
    r.add_typed("&&", JOINED, |c, a| join_queries(c, a, Connective::And));
    r.add_typed("||", JOINED, |c, a| join_queries(c, a, Connective::Or));
    r.add_typed("<->", JOINED, |c, a| join_queries(c, a, Connective::FollowedBy(1)));
    r.add("tsquery_phrase", "tsquery, tsquery, int4 = 1 -> tsquery", |c, a| {
        join_queries(c, a, Connective::FollowedBy(a[2].int() as i32))
    });
    r.add("!!", "tsquery -> tsquery", |c, a| derive_query(c, a, a[0].text_query().query.negate()));
    r.add_typed("@>", "tsquery, tsquery -> bool", |_, a| {
        Ok(Bool(a[0].text_query().query.contains(&a[1].text_query().query)))
    });
    r.add_typed("<@", "tsquery, tsquery -> bool", |_, a| {
        Ok(Bool(a[1].text_query().query.contains(&a[0].text_query().query)))
    });
    r.add("ts_rewrite", "tsquery, tsquery, tsquery -> tsquery", |c, a| {
        let query = &a[0].text_query().query;
        c.meter().reserve(query.count_nodes() * SqlValue::count_bytes(a))?;
        derive_query(c, a, query.rewrite(&a[1].text_query().query, &a[2].text_query().query))
    });
    r.add("numnode", "tsquery -> int4", |_, a| {
        Ok(Int(a[0].text_query().query.count_nodes() as i64))
    });
    r.add("querytree", "tsquery -> text", |_, a| {
        Ok(SqlValue::text(a[0].text_query().query.describe_indexable_part()))
    });
    r.add("get_current_ts_config", "-> regconfig", |_, _| {
        Ok(SqlValue::text(DEFAULT_LANGUAGE.name()))
    });
}
