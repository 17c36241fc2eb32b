//! Reads and meters the arguments that text search functions have in common.

use std::borrow::Cow;

use aerodb_search::text::{TextAnalysis, TextLanguage, is_source_text};

use crate::builtins::{CallContext, FunctionBody, FunctionRegistry, ScalarBody};
use crate::sqlstate::UNDEFINED_OBJECT;
use crate::value::structured::LEXEME_EXPANSION;
use crate::value::text_query::DEFAULT_LANGUAGE;
use crate::{SqlResult, SqlValue};

/// The bytes that are tokenized and stemmed in one step.
pub(super) const ANALYZED_BYTES_PER_STEP: usize = 2;

/// Charges for analyzing or parsing `bytes` of text.
pub(super) fn charge_lexemes(context: &mut CallContext<'_, '_>, bytes: usize) -> SqlResult<()> {
    context.spend(bytes / ANALYZED_BYTES_PER_STEP)?;
    context.meter().check_memory(bytes * LEXEME_EXPANSION)
}

pub(super) fn find_language(configuration: &str) -> SqlResult<TextLanguage> {
    let Some(analysis) = TextAnalysis::from_name(configuration) else {
        bail!(UNDEFINED_OBJECT, "text search configuration \"{configuration}\" does not exist");
    };
    Ok(analysis.language())
}

/// Splits the arguments `([configuration,] value)` into the configuration's language and the value.
pub(super) fn split_arguments(arguments: &[SqlValue]) -> SqlResult<(TextLanguage, &SqlValue)> {
    match arguments {
        [configuration, value] => Ok((find_language(configuration.str())?, value)),
        _ => Ok((DEFAULT_LANGUAGE, &arguments[0])),
    }
}

/// Returns a `tsvector` as a string: either quoted lexemes, or the lines of source text that
/// represent it when `aerodb.postgres_rules` is off.
pub(super) fn read_stored_form(vector: &SqlValue) -> Cow<'_, str> {
    match vector {
        SqlValue::Structured(value) => Cow::Borrowed(&value.text),
        // Text that is recognizable as one of the two forms needs no change.
        text if text.str().starts_with('\'') || is_source_text(text.str()) => text.str().into(),
        // The line break marks it as source text. Its words would otherwise be taken for lexemes.
        text => format!("{text}\n").into(),
    }
}

impl FunctionRegistry {
    /// Registers overloads that exist only with `aerodb.postgres_rules`.
    pub(super) fn add_with_rules(
        &mut self,
        names: &str,
        signatures: &'static str,
        body: ScalarBody,
    ) {
        let body = FunctionBody::Scalar(body);
        self.register(names, signatures, body, |it| it.postgres_rules = Some(true));
    }

    /// Registers overloads that exist only without `aerodb.postgres_rules`.
    pub(super) fn add_without_rules(
        &mut self,
        names: &str,
        signatures: &'static str,
        body: ScalarBody,
    ) {
        let body = FunctionBody::Scalar(body);
        self.register(names, signatures, body, |it| it.postgres_rules = Some(false));
    }
}
