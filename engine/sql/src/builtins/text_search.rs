//! Full-text search with the tokenizer and stemmers of AeroDB's text indexes.
//!
//! A `tsvector` is text: one line for each source, after an optional weight mark. A text index on
//! such a column therefore finds exactly what `@@` matches. A `tsquery` is a row with the name of
//! the analysis, the syntax and the query as it was written.
//!
//! With `aerodb.postgres_rules`, a configuration stands for PostgreSQL's analysis, and each line
//! also records its language.

use std::sync::{Arc, LazyLock};

use aerodb_search::text::{
    SearchError, SearchSyntax, TextAnalysis, TextLanguage, TextSearch, WEIGHT_MARKS, build_vector,
    is_vector,
};

use super::{CallContext, FunctionRegistry};
use crate::SqlValue::{self, Bool, Real, Text};
use crate::{JsonValue, RowType, SqlResult, SqlType};

/// PostgreSQL's `default_text_search_config` in a Supabase project.
const DEFAULT_LANGUAGE: TextLanguage = TextLanguage::English;
/// Each label of `setweight`, the control character that marks it, and its weight in a rank.
const WEIGHTS: [(&str, char, f32); 4] = [
    ("a", WEIGHT_MARKS[0], 1.0),
    ("b", WEIGHT_MARKS[1], 0.4),
    ("c", WEIGHT_MARKS[2], 0.2),
    ("d", WEIGHT_MARKS[3], 0.1),
];
/// The weight of a line without a mark.
const DEFAULT_WEIGHT: f32 = WEIGHTS[3].2;
/// The sum of 1/n², by which `ts_rank` scales the occurrences of one word.
const RANK_SCALE: f32 = std::f32::consts::PI * std::f32::consts::PI / 6.0;
/// The bytes that are tokenized and stemmed in one step.
const ANALYZED_BYTES_PER_STEP: usize = 2;
/// The memory that the words of a document, and of a query, take for each of its bytes.
const DOCUMENT_EXPANSION: usize = 24;
const QUERY_EXPANSION: usize = 100;

static QUERY_FIELDS: LazyLock<Arc<RowType>> = LazyLock::new(|| {
    let fields = ["language", "syntax", "query"].map(|name| (name.to_owned(), SqlType::Text));
    RowType::new(fields.into()).expect("a small row type")
});

/// The type `tsquery`.
pub(crate) fn text_query_type() -> SqlType {
    SqlType::Row(QUERY_FIELDS.clone())
}

/// The search that a `tsquery` stands for. `None` if it is null or was not built by a function.
pub(crate) fn read_text_query(query: &SqlValue) -> Option<TextSearch> {
    let [Text(language), Text(syntax), Text(text)] = query.items() else { return None };
    TextSearch::new(text, SearchSyntax::from_name(syntax)?, TextAnalysis::from_name(language)?).ok()
}

/// The analysis that the optional configuration of a call stands for, and its last argument.
fn split_arguments<'v>(
    context: &CallContext<'_, '_>,
    arguments: &'v [SqlValue],
) -> SqlResult<(Arc<TextAnalysis>, &'v SqlValue)> {
    let (name, value) = match arguments {
        [configuration, value] => (configuration.str(), value),
        _ => (DEFAULT_LANGUAGE.name(), &arguments[0]),
    };
    let Some(named) = TextAnalysis::from_name(name) else {
        bail!("42704", "text search configuration \"{name}\" does not exist");
    };
    let is_postgres = named.is_postgres() || context.session.catalog.has_postgres_rules;
    Ok((TextAnalysis::load(named.language(), is_postgres), value))
}

fn build_query(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
    syntax: SearchSyntax,
) -> SqlResult<SqlValue> {
    let (analysis, text) = split_arguments(context, arguments)?;
    let text = text.str();
    context.meter().spend(text.len() / ANALYZED_BYTES_PER_STEP)?;
    context.meter().check_memory(text.len() * QUERY_EXPANSION)?;
    let search = TextSearch::new(text, syntax, analysis);
    let search = search.map_err(|cause| match cause {
        SearchError::Syntax(_) => error!(cause.sqlstate(), "syntax error in tsquery: {cause}"),
        _ => error!(cause.sqlstate(), "{cause}"),
    })?;
    let name = search.analysis().name();
    let parts = [name.as_str(), syntax.name(), text];
    Ok(SqlValue::row(&QUERY_FIELDS, parts.map(SqlValue::text).into()))
}

/// Charges for searching `text`, and returns the search.
fn prepare_match(
    context: &mut CallContext<'_, '_>,
    text: &SqlValue,
    query: &SqlValue,
) -> SqlResult<Option<TextSearch>> {
    context.meter().spend((text.str().len() + query.measure().0) / ANALYZED_BYTES_PER_STEP)?;
    let bytes = text.str().len() * DOCUMENT_EXPANSION + query.measure().0 * QUERY_EXPANSION;
    context.meter().check_memory(bytes)?;
    let search = read_text_query(query);
    let passes = search.as_ref().map_or(0, |search| search.work_factor() - 1);
    context.meter().spend(passes * text.str().len() / ANALYZED_BYTES_PER_STEP)?;
    Ok(search)
}

/// It fails only at a limit, so it can run on the rows that a view hides.
fn test_match(
    context: &mut CallContext<'_, '_>,
    text: &SqlValue,
    query: &SqlValue,
) -> SqlResult<SqlValue> {
    let Some(search) = prepare_match(context, text, query)? else { return Ok(Bool(false)) };
    let (analysis, text) = (search.analysis(), text.str());
    // PostgreSQL converts plain text with the default configuration. A vector that was stored
    // without its language ends with a line break, and is read in the language of the query.
    if analysis.is_postgres()
        && analysis.language() != DEFAULT_LANGUAGE
        && !text.ends_with('\n')
        && !is_vector(text)
    {
        let vector = build_vector(DEFAULT_LANGUAGE, [text].into_iter());
        return Ok(Bool(search.matches([vector.as_str()])));
    }
    Ok(Bool(search.matches([text])))
}

fn format_vector(analysis: &TextAnalysis, strings: &[&str]) -> SqlValue {
    SqlValue::text(if analysis.is_postgres() {
        build_vector(analysis.language(), strings.iter().copied())
    } else {
        strings.iter().map(|text| text.replace(char::is_control, " ") + "\n").collect()
    })
}

/// A vector is returned unchanged, because `/rest/v1` cannot tell one from text in a view.
fn convert_text(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let (analysis, text) = split_arguments(context, arguments)?;
    if analysis.is_postgres() {
        context.meter().spend(text.str().len() / ANALYZED_BYTES_PER_STEP)?;
        context.meter().check_memory(text.str().len() * DOCUMENT_EXPANSION)?;
        if is_vector(text.str()) {
            return Ok(text.clone());
        }
    }
    Ok(format_vector(&analysis, &[text.str()]))
}

/// A `tsvector` of the strings in a JSON value, without its keys.
fn collect_strings(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
) -> SqlResult<SqlValue> {
    let (analysis, json) = split_arguments(context, arguments)?;
    let (mut pending, mut strings) = (vec![json.json()], Vec::<&str>::new());
    while let Some(json) = pending.pop() {
        context.meter().spend(1)?;
        match json {
            JsonValue::String(text) => strings.push(text),
            JsonValue::Array(items) => pending.extend(items.iter().rev()),
            JsonValue::Object(members) => pending.extend(members.iter().rev().map(|it| &it.1)),
            _ => {}
        }
    }
    Ok(format_vector(&analysis, &strings))
}

fn set_weight(_: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let label = arguments[1].str();
    let Some((_, mark, _)) = WEIGHTS.iter().find(|it| it.0.eq_ignore_ascii_case(label)) else {
        bail!("22023", "unrecognized weight \"{label}\": expected A, B, C or D");
    };
    let mut weighted = String::new();
    for line in arguments[0].str().lines() {
        weighted.push(*mark);
        weighted.extend(line.split(WEIGHT_MARKS));
        weighted.push('\n');
    }
    Ok(SqlValue::text(weighted))
}

/// The mean over the query's words of their weighted occurrences, of which the n-th counts 1/n².
fn compute_rank(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let Some(search) = prepare_match(context, &arguments[0], &arguments[1])? else {
        return Ok(Real(0.0));
    };
    let (groups, analysis, text) = (search.words(), search.analysis(), arguments[0].str());
    context.meter().spend(groups.len() * text.len() / 16)?;
    let mut occurrences = vec![Vec::new(); groups.len()];
    for line in text.lines() {
        let weight = WEIGHTS.iter().find(|it| line.starts_with(it.1));
        let weight = weight.map_or(DEFAULT_WEIGHT, |it| it.2);
        analysis.each_word(line, &mut |word| {
            let mut terms = Vec::new();
            analysis.each_term(&word, &mut |term| terms.push(term.to_owned()));
            for (group, weights) in groups.iter().zip(&mut occurrences) {
                if group.ranges.iter().any(|range| terms.iter().any(|term| range.contains(term))) {
                    weights.push(weight);
                }
            }
        });
    }
    let mut total = 0.0_f32;
    for weights in &mut occurrences {
        weights.sort_by(|a: &f32, b: &f32| b.total_cmp(a));
        for (at, weight) in weights.iter().enumerate() {
            total += weight / ((at + 1) as f32).powi(2);
        }
    }
    Ok(Real(total / RANK_SCALE / groups.len().max(1) as f32))
}

pub(super) fn register(r: &mut FunctionRegistry) {
    const QUERY: &str = "text -> tsquery; text, text -> tsquery";
    r.add("to_tsvector", "text -> text; text, text -> text", convert_text);
    r.add("to_tsvector", "jsonb -> text; text, jsonb -> text", collect_strings);
    r.add("setweight", "text, text -> text", set_weight);
    r.add("to_tsquery", QUERY, |c, a| build_query(c, a, SearchSyntax::Expression));
    r.add("plainto_tsquery", QUERY, |c, a| build_query(c, a, SearchSyntax::Plain));
    r.add("phraseto_tsquery", QUERY, |c, a| build_query(c, a, SearchSyntax::Phrase));
    r.add("websearch_to_tsquery", QUERY, |c, a| build_query(c, a, SearchSyntax::Web));
    r.add("@@", "text, tsquery -> bool", |c, a| test_match(c, &a[0], &a[1]));
    r.add("@@", "tsquery, text -> bool", |c, a| test_match(c, &a[1], &a[0]));
    r.add("ts_rank ts_rank_cd", "text, tsquery -> float4", compute_rank);
}
