//! The functions and operators of `tsvector` with `aerodb.postgres_rules`, under which it is a type
//! of its own that holds lexemes.

use aerodb_search::text::TextVector;

use super::text_search::{
    ANALYZED_BYTES_PER_STEP, DEFAULT_LANGUAGE, DEFAULT_WEIGHT, WEIGHTS, find_weight, list_strings,
    prepare_match, rank_occurrences, split_arguments,
};
use super::{CallContext, FunctionBody, FunctionRegistry, ScalarBody};
use crate::value::structured::{LEXEME_EXPANSION, build_text_vector};
use crate::{SqlResult, SqlValue};

fn charge_lexemes(context: &mut CallContext<'_, '_>, bytes: usize) -> SqlResult<()> {
    context.meter().spend(bytes / ANALYZED_BYTES_PER_STEP)?;
    context.meter().check_memory(bytes * LEXEME_EXPANSION)
}

fn read_text_form(vector: &SqlValue) -> &str {
    if let SqlValue::Structured(value) = vector { &value.text } else { "" }
}

fn read_vector(context: &mut CallContext<'_, '_>, vector: &SqlValue) -> SqlResult<TextVector> {
    let text = read_text_form(vector);
    charge_lexemes(context, text.len())?;
    Ok(TextVector::read_stored(DEFAULT_LANGUAGE, text))
}

fn analyze(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let (analysis, source) = split_arguments(context, arguments)?;
    let strings = list_strings(context, source)?;
    charge_lexemes(context, strings.iter().map(|it| it.len()).sum())?;
    Ok(build_text_vector(&TextVector::analyze(analysis.language(), &strings)))
}

fn collect_lexemes(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    charge_lexemes(context, SqlValue::count_bytes(a))?;
    let SqlValue::Array(lexemes) = &a[0] else { return Ok(SqlValue::Null) };
    let quote = |lexeme: &SqlValue| match lexeme {
        SqlValue::Text(text) if text.is_empty() => {
            bail!("2200F", "lexeme array may not contain empty strings")
        }
        SqlValue::Text(text) => {
            Ok(format!("'{}' ", text.replace('\\', "\\\\").replace('\'', "''")))
        }
        _ => bail!("22004", "lexeme array may not contain nulls"),
    };
    crate::StructuredType::TextVector
        .parse(&lexemes.iter().map(quote).collect::<SqlResult<String>>()?)
}

/// `tsvector @@ tsquery`. It must fail only at a resource limit, because the optimizer treats it as
/// leakproof and may run it on rows that a view hides.
fn test_match(
    context: &mut CallContext<'_, '_>,
    vector: &SqlValue,
    query: &SqlValue,
) -> SqlResult<SqlValue> {
    let text = read_text_form(vector);
    let search = prepare_match(context, text, query, true)?;
    Ok(SqlValue::Bool(search.is_some_and(|it| it.matches([text]))))
}

/// `ts_rank`. For each query word, collects the rank weights of its occurrences in the vector.
fn compute_rank(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let text = read_text_form(&arguments[0]);
    let Some(search) = prepare_match(context, text, &arguments[1], true)? else {
        return Ok(SqlValue::Real(0.0));
    };
    let groups = search.words();
    context.meter().spend(groups.len() * text.len() / 16)?;
    let mut occurrences = vec![Vec::new(); groups.len()];
    let vector = TextVector::read_stored(search.analysis().language(), text);
    for (lexeme, positions) in vector.entries() {
        for (group, weights) in groups.iter().zip(&mut occurrences) {
            if group.ranges.iter().any(|range| range.contains(lexeme)) {
                weights.extend(positions.iter().map(|it| WEIGHTS[it.1].2));
                weights.extend(positions.is_empty().then_some(DEFAULT_WEIGHT));
            }
        }
    }
    Ok(rank_occurrences(occurrences))
}

pub(super) fn register(r: &mut FunctionRegistry) {
    let mut add = |names: &str, signatures: &'static str, body: ScalarBody| {
        let body = FunctionBody::Scalar(body);
        r.register(names, signatures, body, |it| it.postgres_rules = Some(true));
    };
    add("to_tsvector", "text -> tsvector; text, text -> tsvector", analyze);
    add("to_tsvector", "jsonb -> tsvector; text, jsonb -> tsvector", analyze);
    add("array_to_tsvector", "text[] -> tsvector", collect_lexemes);
    add("setweight", "tsvector, text -> tsvector", |c, a| {
        Ok(build_text_vector(&read_vector(c, &a[0])?.with_weight(find_weight(a[1].str())?)))
    });
    add("ts_rank ts_rank_cd", "tsvector, tsquery -> float4", compute_rank);
    r.add_typed("length", "tsvector -> int4", |c, a| {
        Ok(SqlValue::Int(read_vector(c, &a[0])?.entries().count() as i64))
    });
    r.add_typed("||", "tsvector, tsvector -> tsvector", |c, a| {
        Ok(build_text_vector(&read_vector(c, &a[0])?.concatenate(read_vector(c, &a[1])?)))
    });
    r.add("@@", "tsvector, tsquery -> bool", |c, a| test_match(c, &a[0], &a[1]));
    r.add("@@", "tsquery, tsvector -> bool", |c, a| test_match(c, &a[1], &a[0]));
}
