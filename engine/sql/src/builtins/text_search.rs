//! Full-text search with the tokenizer and stemmers of AeroDB's text indexes.
//!
//! A `tsvector` is text: one line for each source, after an optional weight mark. A text index on
//! such a column therefore finds exactly what `@@` matches. A `tsquery` is a row with the language,
//! the syntax and the query as it was written.

use std::sync::{Arc, LazyLock, OnceLock};

use aerodb_search::text::{SearchError, SearchSyntax, TextAnalysis, TextLanguage, TextSearch};

use super::{CallContext, FunctionRegistry};
use crate::SqlValue::{self, Bool, Real, Text};
use crate::{JsonValue, RowType, SqlResult, SqlType};

/// PostgreSQL's `default_text_search_config` in a Supabase project.
const DEFAULT_LANGUAGE: &str = "english";
/// Each label of `setweight`, the control character that marks it, and its weight in a rank.
const WEIGHTS: [(&str, char, f32); 4] =
    [("a", '\u{1}', 1.0), ("b", '\u{2}', 0.4), ("c", '\u{3}', 0.2), ("d", '\u{4}', 0.1)];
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

fn load_analysis(name: &str) -> SqlResult<Arc<TextAnalysis>> {
    static ANALYSES: [OnceLock<Arc<TextAnalysis>>; TextLanguage::ALL.len()] =
        [const { OnceLock::new() }; TextLanguage::ALL.len()];
    let wanted = TextLanguage::from_name(name);
    let mut all = TextLanguage::ALL.into_iter().zip(&ANALYSES);
    let Some((language, cached)) = all.find(|(language, _)| Some(*language) == wanted) else {
        bail!("42704", "text search configuration \"{name}\" does not exist");
    };
    Ok(cached.get_or_init(|| Arc::new(TextAnalysis::of(language))).clone())
}

/// The search that a `tsquery` stands for. `None` if it is null or was not built by a function.
pub(crate) fn read_text_query(query: &SqlValue) -> Option<TextSearch> {
    let [Text(language), Text(syntax), Text(text)] = query.items() else { return None };
    TextSearch::new(text, SearchSyntax::from_name(syntax)?, load_analysis(language).ok()?).ok()
}

/// The optional configuration and the text of a call.
fn split_arguments(arguments: &[SqlValue]) -> (&str, &str) {
    match arguments {
        [language, text] => (language.str(), text.str()),
        _ => (DEFAULT_LANGUAGE, arguments[0].str()),
    }
}

fn build_query(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
    syntax: SearchSyntax,
) -> SqlResult<SqlValue> {
    let (language, text) = split_arguments(arguments);
    context.meter().spend(text.len() / ANALYZED_BYTES_PER_STEP)?;
    context.meter().check_memory(text.len() * QUERY_EXPANSION)?;
    let search = TextSearch::new(text, syntax, load_analysis(language)?);
    let search = search.map_err(|cause| match cause {
        SearchError::TooManyWords => error!("54000", "{cause}"),
        SearchError::Syntax(_) => error!("42601", "syntax error in tsquery: {cause}"),
    })?;
    let parts = [search.analysis().language().name(), syntax.name(), text];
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
    Ok(read_text_query(query))
}

/// It fails only at a limit, so it can run on the rows that a view hides.
fn test_match(
    context: &mut CallContext<'_, '_>,
    text: &SqlValue,
    query: &SqlValue,
) -> SqlResult<SqlValue> {
    let search = prepare_match(context, text, query)?;
    Ok(Bool(search.is_some_and(|search| search.matches([text.str()]))))
}

/// A `tsvector` of the strings in a JSON value, without its keys.
fn collect_strings(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
) -> SqlResult<SqlValue> {
    if let [language, _] = arguments {
        load_analysis(language.str())?;
    }
    let (mut pending, mut lines) = (vec![arguments[arguments.len() - 1].json()], String::new());
    while let Some(json) = pending.pop() {
        context.meter().spend(1)?;
        match json {
            JsonValue::String(text) => lines += &(text.replace(char::is_control, " ") + "\n"),
            JsonValue::Array(items) => pending.extend(items.iter().rev()),
            JsonValue::Object(members) => pending.extend(members.iter().rev().map(|it| &it.1)),
            _ => {}
        }
    }
    Ok(SqlValue::text(lines))
}

fn set_weight(_: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let label = arguments[1].str();
    let Some((_, mark, _)) = WEIGHTS.iter().find(|it| it.0.eq_ignore_ascii_case(label)) else {
        bail!("22023", "unrecognized weight \"{label}\": expected A, B, C or D");
    };
    let mut weighted = String::new();
    for line in arguments[0].str().lines() {
        weighted.push(*mark);
        weighted.push_str(line.trim_start_matches(char::is_control));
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
    r.add("to_tsvector", "text -> text; text, text -> text", |_, a| {
        let (language, text) = split_arguments(a);
        load_analysis(language)?;
        Ok(SqlValue::text(text.replace(char::is_control, " ") + "\n"))
    });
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
