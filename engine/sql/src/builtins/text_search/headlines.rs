//! `ts_headline` and its options.

use aerodb_search::text::HeadlineOptions;

use super::arguments::{charge_lexemes, split_arguments};
use super::json_tokens::{JsonTokenKind, split_json};
use crate::base::SqlResult;
use crate::base::sqlstate::{INVALID_PARAMETER_VALUE, SYNTAX_ERROR};
use crate::builtins::{CallContext, FunctionRegistry};
use crate::value::{JsonValue, SqlType, SqlValue};

/// The maximum size of a mark or delimiter, as in PostgreSQL.
const MARK_BYTES_MAX: usize = 32_767;

fn is_separator(character: char) -> bool {
    character == ',' || character.is_ascii_whitespace()
}

/// Consumes a word, which is quoted or runs until `is_end`. A quote is escaped by doubling it.
fn read_word(rest: &mut &str, is_end: fn(char) -> bool) -> Option<String> {
    let text = rest.trim_ascii_start();
    // The `E` of an escape string, as in `E'<b>'`, is ignored.
    let text = text.strip_prefix('E').filter(|it| it.starts_with('\'')).unwrap_or(text);
    let mut characters = text.chars();
    let first = characters.next()?;
    if !matches!(first, '"' | '\'') {
        *rest = characters.as_str().trim_start_matches(|it| !is_end(it));
        return Some(text[..text.len() - rest.len()].to_owned());
    }
    let mut word = String::new();
    loop {
        let next = characters.next()?;
        // A doubled quote stands for one. Within single quotes, so does a doubled backslash.
        let is_special = next == first || (next == '\\' && first == '\'');
        if is_special && characters.as_str().starts_with(next) {
            characters.next();
        } else if next == first {
            *rest = characters.as_str();
            return Some(word);
        }
        word.push(next);
    }
}

/// Consumes `name = value`.
fn read_option(rest: &mut &str) -> Option<(String, String)> {
    let name = read_word(rest, |it| it == '=' || it.is_ascii_whitespace())?;
    *rest = rest.trim_ascii_start().strip_prefix('=')?;
    Some((name, read_word(rest, is_separator)?))
}

fn set_option(options: &mut HeadlineOptions, name: &str, value: String) -> SqlResult<()> {
    if value.len() > MARK_BYTES_MAX {
        bail!(INVALID_PARAMETER_VALUE, "value for \"{name}\" is too long");
    }
    let read_number = |text: &str| SqlValue::parse(text, &SqlType::Int4).map(|it| it.int());
    match name.to_ascii_lowercase().as_str() {
        "maxwords" => options.words_max = read_number(&value)?,
        "minwords" => options.words_min = read_number(&value)?,
        "shortword" => options.short_word_bytes = read_number(&value)?,
        "maxfragments" => options.fragments_max = read_number(&value)?,
        "startsel" => options.start_mark = value,
        "stopsel" => options.stop_mark = value,
        "fragmentdelimiter" => options.delimiter = value,
        "highlightall" => {
            let spellings = ["1", "on", "true", "t", "y", "yes"];
            options.highlights_all = spellings.iter().any(|it| it.eq_ignore_ascii_case(&value));
        }
        _ => bail!(INVALID_PARAMETER_VALUE, "unrecognized headline parameter: \"{name}\""),
    }
    Ok(())
}

fn parse_options(text: &str) -> SqlResult<HeadlineOptions> {
    let mut options = HeadlineOptions::default();
    let mut rest = text.trim_start_matches(is_separator);
    while !rest.is_empty() {
        let Some((name, value)) = read_option(&mut rest) else {
            bail!(SYNTAX_ERROR, "invalid parameter list format: \"{text}\"");
        };
        set_option(&mut options, &name, value)?;
        rest = rest.trim_start_matches(is_separator);
    }
    let rules = [
        (options.words_min < options.words_max, "MinWords must be less than MaxWords"),
        (options.words_min > 0, "MinWords must be positive"),
        (options.short_word_bytes >= 0, "ShortWord must be >= 0"),
        (options.fragments_max >= 0, "MaxFragments must be >= 0"),
    ];
    // `HighlightAll` returns the whole document, so the sizes are then not validated.
    match rules.iter().find(|(is_met, _)| !is_met) {
        Some((_, rule)) if !options.highlights_all => bail!(INVALID_PARAMETER_VALUE, "{rule}"),
        _ => Ok(options),
    }
}

/// `ts_headline([configuration,] document, query, options)`. In JSON, it replaces each string.
fn build_headline(context: &mut CallContext<'_, '_>, all: &[SqlValue]) -> SqlResult<SqlValue> {
    let (leading, trailing) = all.split_at(all.len() - 2);
    let (language, document) = split_arguments(leading)?;
    let query = &trailing[0].text_query().query;
    let options = parse_options(trailing[1].str())?;
    let highlight = |context: &mut CallContext<'_, '_>, text: &str| {
        charge_lexemes(context, 2 * text.len() + trailing[0].measure().0)?;
        let pieces = options.build_headline(language, text, query, &mut |it| context.spend(it))?;
        context.meter().reserve(pieces.iter().map(|it| it.len()).sum())?;
        SqlResult::Ok(pieces.concat())
    };
    if let SqlValue::Text(text) = document {
        return highlight(context, text).map(SqlValue::text);
    }
    let source = context.format(document)?;
    let mut output = String::new();
    for token in split_json(&source) {
        if token.kind == JsonTokenKind::String {
            output += &JsonValue::String(highlight(context, &token.decode()?)?.into()).to_string();
            context.meter().check_memory(output.len())?;
        } else {
            output += token.source;
        }
    }
    let result = context.result;
    SqlValue::text(output).cast(&SqlType::Text, result, context.meter())
}

pub(super) fn register(r: &mut FunctionRegistry) {
    const SIGNATURES: &str = "text, tsquery, text = '' -> text; \
        regconfig, text, tsquery, text = '' -> text; \
        jsonb, tsquery, text = '' -> jsonb; regconfig, jsonb, tsquery, text = '' -> jsonb; \
        json, tsquery, text = '' -> json; regconfig, json, tsquery, text = '' -> json";
    r.add("ts_headline", SIGNATURES, build_headline);
}
