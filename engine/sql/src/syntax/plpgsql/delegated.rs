//! Parses a block whose queries stay source text, for the host to run.

use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::{ProgramParser, ReturnRules};
use crate::SqlResult;
use crate::syntax::program::{ProgramSyntax, QueryId};

impl<'a> ProgramParser<'a> {
    pub(crate) fn parse_delegated(tokens: &'a [TokenWithSpan]) -> SqlResult<ProgramSyntax> {
        let mut parser = Self::new(tokens, "", &[], ReturnRules::default())?;
        parser.program.delegated = Some(Vec::new());
        parser.parse_plpgsql(false)
    }

    /// Adds the source of a query, if the block is delegated.
    pub(super) fn add_delegated(
        &mut self,
        head: &str,
        tokens: &[TokenWithSpan],
    ) -> Option<QueryId> {
        let queries = self.program.delegated.as_mut()?;
        let (mut source, mut end) = (head.to_owned(), None);
        for TokenWithSpan { token, span } in tokens {
            source.extend(
                end.is_some_and(|end| end != span.start || span.start.line == 0).then_some(' '),
            );
            source += &match token {
                Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => {
                    format!("'{}'", text.replace('\'', "''"))
                }
                Token::Word(word) if word.quote_style.is_some() => {
                    format!("\"{}\"", word.value.replace('"', "\"\""))
                }
                other => other.to_string(),
            };
            end = Some(span.end);
        }
        queries.push((source, self.scope));
        Some(queries.len() - 1)
    }
}
