//! The functions and operators that build, change and take apart a `tsvector`.

use std::collections::BTreeSet;

use aerodb_search::text::{TextLanguage, TextVector, WEIGHT_MARKS, is_source_text};

use super::arguments::{charge_lexemes, find_language, read_stored_form, split_arguments};
use super::json_tokens::{JsonTokenKind, split_json};
use crate::base::SqlResult;
use crate::base::sqlstate::{
    INVALID_PARAMETER_VALUE, NULL_VALUE_NOT_ALLOWED, ZERO_LENGTH_CHARACTER_STRING,
};
use crate::builtins::{CallContext, FunctionRegistry};
use crate::value::structured::{build_source_vector, build_text_vector};
use crate::value::text_query::DEFAULT_LANGUAGE;
use crate::value::{JsonValue, SqlType, SqlValue, StructuredType};

const WEIGHT_LABELS: [&str; 4] = ["A", "B", "C", "D"];

fn find_weight(label: &SqlValue) -> SqlResult<usize> {
    let SqlValue::Text(label) = label else {
        bail!(NULL_VALUE_NOT_ALLOWED, "weight array may not contain nulls");
    };
    let found = WEIGHT_LABELS.iter().position(|it| it.eq_ignore_ascii_case(label));
    found.ok_or_else(|| {
        error!(INVALID_PARAMETER_VALUE, "unrecognized weight \"{label}\": expected A, B, C or D")
    })
}

fn read_vector(context: &mut CallContext<'_, '_>, vector: &SqlValue) -> SqlResult<TextVector> {
    let stored = read_stored_form(vector);
    charge_lexemes(context, stored.len())?;
    Ok(TextVector::read_stored(DEFAULT_LANGUAGE, stored))
}

/// Builds the `tsvector` of `strings`.
fn convert_strings(
    context: &mut CallContext<'_, '_>,
    language: TextLanguage,
    strings: &[&str],
    analyze: fn(TextLanguage, &[&str]) -> TextVector,
) -> SqlResult<SqlValue> {
    charge_lexemes(context, strings.iter().map(|it| it.len()).sum())?;
    Ok(build_text_vector(&analyze(language, strings)))
}

/// The value that `tsvector_update_trigger` computes from the strings of a row.
pub(crate) fn convert_columns(
    context: &mut CallContext<'_, '_>,
    configuration: &str,
    strings: &[&str],
) -> SqlResult<SqlValue> {
    convert_strings(context, find_language(configuration)?, strings, TextVector::analyze_columns)
}

/// Converts `([configuration,] document)`. Of a JSON document, it takes the tokens of `kinds`.
fn convert_document(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
    kinds: &[JsonTokenKind],
) -> SqlResult<SqlValue> {
    let (language, document) = split_arguments(arguments)?;
    if let SqlValue::Text(text) = document {
        return convert_strings(context, language, &[&**text], TextVector::analyze);
    }
    let source = context.format(document)?;
    let tokens = split_json(&source).filter(|it| kinds.contains(&it.kind));
    let decoded = tokens.map(|it| it.decode()).collect::<SqlResult<Vec<_>>>()?;
    let strings: Vec<&str> = decoded.iter().map(|it| &**it).collect();
    convert_strings(context, language, &strings, TextVector::analyze)
}

/// `jsonb_to_tsvector([configuration,] document, filter)`.
fn convert_filtered(context: &mut CallContext<'_, '_>, all: &[SqlValue]) -> SqlResult<SqlValue> {
    use JsonTokenKind::{Boolean, Key, Numeric};
    let (arguments, filter) = all.split_at(all.len() - 1);
    let flags = match filter[0].json() {
        JsonValue::Array(flags) => &flags[..],
        flag => std::slice::from_ref(flag),
    };
    let mut kinds = Vec::new();
    for flag in flags {
        let name = if let JsonValue::String(name) = flag { &**name } else { "" };
        let added: &[JsonTokenKind] = match name.to_ascii_lowercase().as_str() {
            "all" => &[Key, JsonTokenKind::String, Numeric, Boolean],
            "key" => &[Key],
            "string" => &[JsonTokenKind::String],
            "numeric" => &[Numeric],
            "boolean" => &[Boolean],
            _ => bail!(
                INVALID_PARAMETER_VALUE,
                "wrong flag in flag array: expected string, numeric, boolean, key or all"
            ),
        };
        kinds.retain(|kind| !added.contains(kind));
        kinds.extend_from_slice(added);
    }
    convert_document(context, arguments, &kinds)
}

/// Implements `array_to_tsvector`, by quoting the lexemes and parsing them as a literal.
fn collect_lexemes(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    charge_lexemes(context, SqlValue::count_bytes(a))?;
    let quote = |lexeme: &SqlValue| match lexeme {
        SqlValue::Text(text) if text.is_empty() => {
            bail!(ZERO_LENGTH_CHARACTER_STRING, "lexeme array may not contain empty strings")
        }
        SqlValue::Text(text) => {
            Ok(format!("'{}' ", text.replace('\\', "\\\\").replace('\'', "''")))
        }
        _ => bail!(NULL_VALUE_NOT_ALLOWED, "lexeme array may not contain nulls"),
    };
    let literal = a[0].items().iter().map(quote).collect::<SqlResult<String>>()?;
    StructuredType::TextVector.parse(&literal)
}

/// The lexemes in a string or an array of strings.
fn read_lexeme_set(value: &SqlValue) -> BTreeSet<&str> {
    match value {
        SqlValue::Text(lexeme) => BTreeSet::from([&**lexeme]),
        array => array.items().iter().flat_map(read_lexeme_set).collect(),
    }
}

/// Rebuilds `vector` from the lexemes for which `edit` returns true, with their edited positions.
/// Each position is a pair of a word number and an index into `WEIGHT_LABELS`.
fn edit_vector(
    context: &mut CallContext<'_, '_>,
    vector: &SqlValue,
    edit: impl FnMut(&str, &mut Vec<(i32, usize)>) -> bool,
) -> SqlResult<SqlValue> {
    let mut vector = read_vector(context, vector)?;
    vector.retain(edit);
    Ok(build_text_vector(&vector))
}

/// `setweight(vector, weight)`. Source text stays unanalyzed, and gets new weight marks.
fn set_weight(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let weight = find_weight(&arguments[1])?;
    let stored = read_stored_form(&arguments[0]);
    if !is_source_text(stored) {
        return Ok(build_text_vector(&read_vector(context, &arguments[0])?.with_weight(weight)));
    }
    charge_lexemes(context, stored.len())?;
    let mut weighted = String::new();
    for line in stored.lines() {
        weighted.push(WEIGHT_MARKS[weight]);
        weighted.extend(line.split(WEIGHT_MARKS));
        weighted.push('\n');
    }
    Ok(build_source_vector(weighted))
}

/// `vector || vector`. If both are source text, it stays unanalyzed.
fn concatenate(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let left = read_stored_form(&arguments[0]);
    let right = read_stored_form(&arguments[1]);
    if is_source_text(left) && is_source_text(right) {
        charge_lexemes(context, left.len() + right.len())?;
        return Ok(build_source_vector(format!("{}\n{}\n", left.trim_end(), right.trim_end())));
    }
    let first = read_vector(context, &arguments[0])?;
    Ok(build_text_vector(&first.concatenate(read_vector(context, &arguments[1])?)))
}

/// `unnest(tsvector)`.
fn list_entries(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let vector = read_vector(context, &arguments[0])?;
    let SqlType::Row(row_type) = context.result else { return Ok(SqlValue::Null) };
    context.collect(vector.entries().map(|(lexeme, occurrences)| {
        let mut fields = vec![SqlValue::text(lexeme), SqlValue::Null, SqlValue::Null];
        if !occurrences.is_empty() {
            let positions = occurrences.iter().map(|&(position, _)| SqlValue::Int(position.into()));
            let weights =
                occurrences.iter().map(|&(_, weight)| SqlValue::text(WEIGHT_LABELS[weight]));
            fields[1] = SqlValue::array(positions.collect());
            fields[2] = SqlValue::array(weights.collect());
        }
        Ok(SqlValue::row(row_type, fields))
    }))
}

fn register_conversions(r: &mut FunctionRegistry) {
    r.add(
        "to_tsvector",
        "text -> tsvector; regconfig, text -> tsvector; \
         jsonb -> tsvector; regconfig, jsonb -> tsvector; \
         json -> tsvector; regconfig, json -> tsvector",
        |c, a| convert_document(c, a, &[JsonTokenKind::String]),
    );
    r.add(
        "jsonb_to_tsvector",
        "jsonb, jsonb -> tsvector; regconfig, jsonb, jsonb -> tsvector",
        convert_filtered,
    );
    r.add(
        "json_to_tsvector",
        "json, jsonb -> tsvector; regconfig, json, jsonb -> tsvector",
        convert_filtered,
    );
    r.add("array_to_tsvector", "text[] -> tsvector", collect_lexemes);
    r.add("tsvector_to_array", "tsvector -> text[]", |c, a| {
        let vector = read_vector(c, &a[0])?;
        c.collect(vector.entries().map(|(lexeme, _)| Ok(SqlValue::text(lexeme))))
    });
    r.add_typed(
        "unnest",
        "tsvector: tsvector as tsvector -> \
         setof row lexeme:text positions:int2[] weights:text[]",
        list_entries,
    );
}

pub(super) fn register(r: &mut FunctionRegistry) {
    register_conversions(r);
    r.add("setweight", "tsvector, char -> tsvector", set_weight);
    r.add("setweight", "tsvector, char, text[] -> tsvector", |c, a| {
        let weight = find_weight(&a[1])?;
        let chosen = read_lexeme_set(&a[2]);
        edit_vector(c, &a[0], |lexeme, positions| {
            if chosen.contains(lexeme) {
                positions.iter_mut().for_each(|it| it.1 = weight);
            }
            true
        })
    });
    r.add("strip", "tsvector -> tsvector", |c, a| {
        edit_vector(c, &a[0], |_, positions| {
            positions.clear();
            true
        })
    });
    r.add("ts_delete", "tsvector, text -> tsvector; tsvector, text[] -> tsvector", |c, a| {
        let deleted = read_lexeme_set(&a[1]);
        edit_vector(c, &a[0], |lexeme, _| !deleted.contains(lexeme))
    });
    r.add("ts_filter", "tsvector, char[] -> tsvector", |c, a| {
        let kept = a[1].items().iter().map(find_weight).collect::<SqlResult<BTreeSet<_>>>()?;
        edit_vector(c, &a[0], |_, positions| {
            positions.retain(|it| kept.contains(&it.1));
            !positions.is_empty()
        })
    });
    r.add_typed("length", "tsvector -> int4", |c, a| {
        Ok(SqlValue::Int(read_vector(c, &a[0])?.entries().count() as i64))
    });
    r.add_typed("||", "tsvector, tsvector -> tsvector", concatenate);
}
