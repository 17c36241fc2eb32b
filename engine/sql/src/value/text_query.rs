//! Values of the type `tsquery`.

use std::sync::Arc;

use aerodb_search::text::{SearchError, TextLanguage, TextQuery};

use crate::base::{SqlError, SqlResult, SqlState};
use crate::value::{SqlValue, StructuredType, StructuredValue};

/// PostgreSQL's `default_text_search_config` in a Supabase project.
pub(crate) const DEFAULT_LANGUAGE: TextLanguage = TextLanguage::English;

/// A parsed `tsquery`, and how it was made. Only `query` is printed, compared and stored.
#[derive(Debug)]
pub(crate) struct TextQueryValue {
    pub(crate) query: TextQuery,
    /// The configuration that produced the lexemes. A literal has none.
    pub(crate) language: Option<TextLanguage>,
}

pub(crate) fn report_query_error(cause: SearchError) -> SqlError {
    let code = SqlState::decode(cause.sqlstate());
    match cause {
        SearchError::Syntax(_) => error!(code, "syntax error in tsquery: {cause}"),
        SearchError::InvalidDistance => error!(code, "{cause}"),
        SearchError::TooManyWords | SearchError::TooComplex => error!(code, "{cause}").restricted(),
    }
}

impl TextQueryValue {
    pub(crate) fn parse(literal: &str) -> SqlResult<SqlValue> {
        let query = TextQuery::parse(literal).map_err(report_query_error)?;
        Ok(Self { query, language: None }.into_value())
    }

    /// A `tsvector` can hold unanalyzed text instead of lexemes. Returns the language in which to
    /// analyze that text when it is matched against this query.
    pub(crate) fn source_language(&self) -> TextLanguage {
        self.language.unwrap_or(DEFAULT_LANGUAGE)
    }

    pub(crate) fn into_value(self) -> SqlValue {
        SqlValue::Structured(Arc::new(StructuredValue {
            kind: StructuredType::TextQuery,
            text: self.query.to_string(),
            parts: vec![SqlValue::Bytes(self.query.build_sort_key().into())],
            text_query: Some(Box::new(self)),
        }))
    }
}

impl SqlValue {
    pub(crate) fn text_query(&self) -> &TextQueryValue {
        match self {
            Self::Structured(value) if let Some(query) = &value.text_query => query,
            other => other.panic_on_wrong_type(),
        }
    }
}
