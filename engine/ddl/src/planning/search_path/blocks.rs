//! Adds schemas to the names in the DDL statements of a `DO` block, according to the connection's
//! `search_path`. Migration tools wrap DDL in such blocks to make it idempotent.
//!
//! The planner runs a block with the default path. Only its DDL is rewritten, so the block is
//! refused if any other part of it could depend on the path.

use aerodb_sql::catalog::names::{apply_edits, quote_string};
use aerodb_sql::{FullName, SqlResult};

use super::{NameClass, NameQualifier};
use crate::model::names::is_app_schema;
use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::{SqlToken, TokenCursor, TokenKind, tokenize};

const DEFINITION_VERBS: [&str; 6] = ["create", "alter", "drop", "comment on", "grant", "revoke"];
/// The tokens after which a statement starts.
const SEPARATORS: [&str; 5] = [";", "begin", "then", "else", "loop"];
/// The words that make code depend on the search path, because they read it, resolve a name at run
/// time, or can fire a trigger.
const PATH_WORDS: &str = "current_schema current_schemas current_setting currval delete do execute \
                          insert merge nextval regclass regproc regprocedure regtype set \
                          set_config setval update";

fn can_read_path(token: &SqlToken) -> bool {
    let word = token.text.as_str();
    token.kind != TokenKind::Literal
        && (PATH_WORDS.split(' ').any(|known| known == word)
            || ["to_reg", "pg_get_", "has_"].iter().any(|start| word.starts_with(start))
            || word.ends_with("_is_visible"))
}

impl NameQualifier<'_> {
    /// Whether an unqualified name among `tokens` is that of an object in `schema`.
    fn names_object_in(&self, tokens: &[SqlToken], schema: &str) -> bool {
        tokens.iter().enumerate().any(|(index, token)| {
            let key = FullName::new(schema, token.text.as_str());
            let classes = [NameClass::Relation, NameClass::Type, NameClass::Function];
            matches!(token.kind, TokenKind::Word | TokenKind::Quoted)
                && (index == 0 || !tokens[index - 1].is("."))
                && classes.into_iter().any(|class| self.can_resolve_to(class, &key))
        })
    }

    /// Rewrites the current statement, a `DO` block with the body `code`, or refuses it.
    pub(super) fn read_block(&mut self, code: &str) -> SqlResult<()> {
        let tokens = tokenize(code);
        let mut cursor = TokenCursor(&tokens);
        let mut edits = Vec::new();
        // The tokens outside of DDL statements, which are not rewritten.
        let mut others: Vec<SqlToken> = Vec::new();
        while let [first, rest @ ..] = cursor.0 {
            let is_start =
                others.last().is_some_and(|last| SEPARATORS.iter().any(|it| last.is(it)));
            if is_start && DEFINITION_VERBS.iter().any(|verb| cursor.starts_with(verb)) {
                let end = cursor.take_until(&[";"]).0.last().map_or(first.end, |last| last.end);
                edits.push((first.offset..end, self.qualify_nested(&code[first.offset..end])?));
            } else {
                others.push(first.clone());
                cursor = TokenCursor(rest);
            }
        }
        let calls_own_function = others
            .windows(4)
            .any(|call| call[1].is(".") && call[3].is("(") && is_app_schema(&call[0].text));
        // Refuse an unqualified name of an object in `public` even in DDL, because the block could
        // create an object of the same name that hides it. The other tests find code outside of DDL
        // that could depend on the path.
        if self.names_object_in(&tokens, "public")
            || self.path.iter().any(|schema| self.names_object_in(&others, schema))
            || others.iter().any(can_read_path)
            || calls_own_function
        {
            return Err(self.refuse_path());
        }
        let block = format!("do {}", quote_string(&apply_edits(code, edits)));
        self.edits.push((0..self.cursor.text.len(), block));
        Ok(())
    }

    /// Returns the DDL statement `text` with its names qualified.
    fn qualify_nested(&self, text: &str) -> SqlResult<String> {
        let tokens = tokenize(text);
        let mut nested = NameQualifier {
            model: self.model,
            catalog: self.catalog,
            path: self.path.clone(),
            cursor: StatementCursor::new(text, &tokens),
            table: None,
            edits: Vec::new(),
        };
        nested.read_statement()?;
        Ok(apply_edits(text, nested.edits))
    }
}
