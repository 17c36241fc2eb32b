//! Full-text search functions, built on the tokenizer and stemmers of AeroDB's text indexes.
//!
//! A `tsquery` is represented as a row of three strings: the name of the analysis (how text is
//! split and stemmed), the query syntax, and the query as written. The representation of `tsvector`
//! depends on the setting `aerodb.postgres_rules`:
//!
//! - Off: it is plain text, with one line for each source string after an optional weight mark. A
//!   text index on such a column therefore finds exactly what `@@` matches.
//! - On: it holds lexemes from PostgreSQL's analysis, and `text_vectors` provides its functions.

use std::sync::{Arc, LazyLock};

use aerodb_search::text::{
    SearchError, SearchSyntax, TextAnalysis, TextLanguage, TextSearch, TextVector, WEIGHT_MARKS,
};

use super::{CallContext, FunctionBody, FunctionRegistry, ScalarBody};
use crate::SqlValue::{self, Bool, Real, Text};
use crate::value::structured::LEXEME_EXPANSION;
use crate::{JsonValue, RowType, SqlResult, SqlType};

/// PostgreSQL's `default_text_search_config` in a Supabase project.
pub(super) const DEFAULT_LANGUAGE: TextLanguage = TextLanguage::English;
/// Each label of `setweight`, the control character that marks it, and its weight in a rank.
pub(super) const WEIGHTS: [(&str, char, f32); 4] = [
    ("a", WEIGHT_MARKS[0], 1.0),
    ("b", WEIGHT_MARKS[1], 0.4),
    ("c", WEIGHT_MARKS[2], 0.2),
    ("d", WEIGHT_MARKS[3], 0.1),
];
/// The weight of a line without a mark.
pub(super) const DEFAULT_WEIGHT: f32 = WEIGHTS[3].2;
/// The sum of 1/n², by which `ts_rank` scales the occurrences of one word.
const RANK_SCALE: f32 = std::f32::consts::PI * std::f32::consts::PI / 6.0;
/// The bytes that are tokenized and stemmed in one step.
pub(super) const ANALYZED_BYTES_PER_STEP: usize = 2;
/// The memory that the words of a query take for each of its bytes.
const QUERY_EXPANSION: usize = 100;

static QUERY_FIELDS: LazyLock<Arc<RowType>> = LazyLock::new(|| {
    let fields = ["language", "syntax", "query"].map(|name| (name.to_owned(), SqlType::Text));
    RowType::new(fields.into()).expect("a small row type")
});

/// The type `tsquery`.
pub(crate) fn text_query_type() -> SqlType {
    SqlType::Row(QUERY_FIELDS.clone())
}

/// Parses the row representation of a `tsquery`. Returns `None` if it is null or malformed. The
/// search matches `tsvector` values if `is_for_vectors` is set, and plain text otherwise.
pub(crate) fn read_text_query(query: &SqlValue, is_for_vectors: bool) -> Option<TextSearch> {
    let [Text(language), Text(syntax), Text(text)] = query.items() else { return None };
    let mut analysis = TextAnalysis::from_name(language)?;
    if is_for_vectors {
        analysis = TextAnalysis::load_for_vectors(analysis.language());
    }
    TextSearch::new(text, SearchSyntax::from_name(syntax)?, analysis).ok()
}

/// Splits the arguments `([configuration,] value)` into the configuration's analysis and the value.
pub(super) fn split_arguments<'v>(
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
    Ok((TextAnalysis::load(named.language(), context.session.catalog.has_postgres_rules), value))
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

/// Parses `query`, and counts the work of matching it with `text` against the call's limits.
pub(super) fn prepare_match(
    context: &mut CallContext<'_, '_>,
    text: &str,
    query: &SqlValue,
    is_vector: bool,
) -> SqlResult<Option<TextSearch>> {
    context.meter().spend((text.len() + query.measure().0) / ANALYZED_BYTES_PER_STEP)?;
    let bytes = text.len() * LEXEME_EXPANSION + query.measure().0 * QUERY_EXPANSION;
    context.meter().check_memory(bytes)?;
    let search = read_text_query(query, is_vector);
    let passes = search.as_ref().map_or(0, |search| search.work_factor() - 1);
    context.meter().spend(passes * text.len() / ANALYZED_BYTES_PER_STEP)?;
    Ok(search)
}

/// `text @@ tsquery`. It must fail only at a resource limit, because the optimizer treats it as
/// leakproof and may run it on rows that a view hides.
fn test_match(
    context: &mut CallContext<'_, '_>,
    text: &str,
    query: &SqlValue,
) -> SqlResult<SqlValue> {
    let Some(search) = prepare_match(context, text, query, false)? else { return Ok(Bool(false)) };
    let language = search.analysis().language();
    // PostgreSQL converts text with the default configuration, not with that of the query.
    if search.analysis().is_postgres() && language != DEFAULT_LANGUAGE {
        let vector = TextVector::analyze(DEFAULT_LANGUAGE, &[text]).to_string();
        let search = search.with_analysis(&TextAnalysis::load_for_vectors(language));
        return Ok(Bool(search.matches([vector.as_str()])));
    }
    Ok(Bool(search.matches([text])))
}

/// Returns the strings that `to_tsvector` analyzes: `source` itself, or its string values if it is
/// JSON.
pub(super) fn list_strings<'v>(
    context: &mut CallContext<'_, '_>,
    source: &'v SqlValue,
) -> SqlResult<Vec<&'v str>> {
    let SqlValue::Json(json) = source else { return Ok(vec![source.str()]) };
    let (mut pending, mut strings) = (vec![json], Vec::<&str>::new());
    while let Some(json) = pending.pop() {
        context.meter().spend(1)?;
        match json {
            JsonValue::String(text) => strings.push(text),
            JsonValue::Array(items) => pending.extend(items.iter().rev()),
            JsonValue::Object(members) => pending.extend(members.iter().rev().map(|it| &it.1)),
            _ => {}
        }
    }
    Ok(strings)
}

fn convert_text(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let (_, source) = split_arguments(context, arguments)?;
    let lines = list_strings(context, source)?.into_iter();
    Ok(SqlValue::text(lines.map(|it| it.replace(char::is_control, " ") + "\n").collect::<String>()))
}

/// The position of a label of `setweight` in [`WEIGHTS`].
pub(super) fn find_weight(label: &str) -> SqlResult<usize> {
    let found = WEIGHTS.iter().position(|it| it.0.eq_ignore_ascii_case(label));
    found.ok_or_else(|| error!("22023", "unrecognized weight \"{label}\": expected A, B, C or D"))
}

fn set_weight(_: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let mark = WEIGHT_MARKS[find_weight(arguments[1].str())?];
    let mut weighted = String::new();
    for line in arguments[0].str().lines() {
        weighted.push(mark);
        weighted.extend(line.split(WEIGHT_MARKS));
        weighted.push('\n');
    }
    Ok(SqlValue::text(weighted))
}

fn compute_rank(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let Some(search) = prepare_match(context, arguments[0].str(), &arguments[1], false)? else {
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
    Ok(rank_occurrences(occurrences))
}

/// Computes a rank from the weights of each query word's occurrences. A word scores `sum(weight[n]
/// / n²)`, with its weights in descending order and `n` counted from 1. The rank is the mean of
/// these scores, divided by [`RANK_SCALE`].
pub(super) fn rank_occurrences(mut occurrences: Vec<Vec<f32>>) -> SqlValue {
    let mut total = 0.0_f32;
    for weights in &mut occurrences {
        weights.sort_by(|a: &f32, b: &f32| b.total_cmp(a));
        for (at, weight) in weights.iter().enumerate() {
            total += weight / ((at + 1) as f32).powi(2);
        }
    }
    Real(total / RANK_SCALE / occurrences.len().max(1) as f32)
}

/// Registers each function with its space-separated SQL names, its `;`-separated signatures and its
/// body. In a body, `c` is the call context and `a` holds the arguments in signature order.
pub(super) fn register(r: &mut FunctionRegistry) {
    const QUERY: &str = "text -> tsquery; text, text -> tsquery";
    let mut add_without_rules = |names: &str, signatures: &'static str, body: ScalarBody| {
        let body = FunctionBody::Scalar(body);
        r.register(names, signatures, body, |it| it.postgres_rules = Some(false));
    };
    add_without_rules("to_tsvector", "text -> text; text, text -> text", convert_text);
    add_without_rules("to_tsvector", "jsonb -> text; text, jsonb -> text", convert_text);
    add_without_rules("setweight", "text, text -> text", set_weight);
    add_without_rules("ts_rank ts_rank_cd", "text, tsquery -> float4", compute_rank);
    r.add("to_tsquery", QUERY, |c, a| build_query(c, a, SearchSyntax::Expression));
    r.add("plainto_tsquery", QUERY, |c, a| build_query(c, a, SearchSyntax::Plain));
    r.add("phraseto_tsquery", QUERY, |c, a| build_query(c, a, SearchSyntax::Phrase));
    r.add("websearch_to_tsquery", QUERY, |c, a| build_query(c, a, SearchSyntax::Web));
    r.add("@@", "text, tsquery -> bool", |c, a| test_match(c, a[0].str(), &a[1]));
    r.add("@@", "tsquery, text -> bool", |c, a| test_match(c, a[1].str(), &a[0]));
}
