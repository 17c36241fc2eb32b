//! Reads and meters the arguments that text search functions have in common.

use aerodb_search::text::{TextAnalysis, TextLanguage};

use crate::base::SqlResult;
use crate::base::sqlstate::UNDEFINED_OBJECT;
use crate::builtins::CallContext;
use crate::value::SqlValue;
use crate::value::structured::LEXEME_EXPANSION;
use crate::value::text_query::DEFAULT_LANGUAGE;

/// The bytes that are tokenized and stemmed in one work unit.
pub(super) const ANALYZED_BYTES_PER_UNIT: usize = 2;

/// Charges for analyzing or parsing `bytes` of text.
pub(super) fn charge_lexemes(context: &mut CallContext<'_, '_>, bytes: usize) -> SqlResult<()> {
    context.spend(bytes / ANALYZED_BYTES_PER_UNIT)?;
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

/// Returns the quoted lexemes or the source text of a `tsvector`, or a string itself.
pub(super) fn read_stored_form(document: &SqlValue) -> &str {
    match document {
        SqlValue::Structured(vector) => &vector.text,
        text => text.str(),
    }
}
