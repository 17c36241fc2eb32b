//! Truncates the identifiers of a query to 63 bytes, as PostgreSQL does.
//!
//! This depends on the catalog, because collections, their fields, functions and the columns of
//! views can have longer names, which must stay reachable.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::SqlCatalog;
use crate::lexer::{LexemeKind, SqlLexeme, take_lexeme};
use crate::names::quote_always;
use crate::{RowType, SqlType, UNDECLARED_FIELDS};

/// The maximum length of an identifier in PostgreSQL.
const NAME_BYTES_MAX: usize = 63;

fn list_lexemes(mut source: &str) -> impl Iterator<Item = SqlLexeme<'_>> {
    std::iter::from_fn(move || take_lexeme(&mut source))
}

/// The name that `lexeme` spells, if it is an identifier or a keyword.
fn read_identifier(lexeme: SqlLexeme<'_>) -> Option<String> {
    match lexeme.kind {
        LexemeKind::Word if !lexeme.text.starts_with(|it: char| it.is_ascii_digit()) => {
            Some(lexeme.text.to_ascii_lowercase())
        }
        LexemeKind::QuotedName if !lexeme.is_unterminated => {
            Some(lexeme.content().replace("\"\"", "\""))
        }
        _ => None,
    }
}

fn read_long_identifier(lexeme: SqlLexeme<'_>) -> Option<String> {
    if lexeme.text.len() <= NAME_BYTES_MAX {
        return None;
    }
    read_identifier(lexeme).filter(|name| name.len() > NAME_BYTES_MAX)
}

/// Whether PostgreSQL would truncate an identifier of `source`.
pub(crate) fn has_long_identifier(source: &str) -> bool {
    list_lexemes(source).any(|lexeme| read_long_identifier(lexeme).is_some())
}

/// The names that a query can reach through the relations and functions that it mentions.
#[derive(Default)]
struct ReachableNames<'c> {
    declared: BTreeSet<&'c str>,
    /// Whether any other name can be valid too, like the field of a schemaless table.
    has_undeclared: bool,
}

impl<'c> ReachableNames<'c> {
    fn add_row(&mut self, row_type: &'c RowType) {
        for (name, field_type) in row_type.fields() {
            self.declared.insert(name);
            self.has_undeclared |= name == UNDECLARED_FIELDS;
            self.add_type(field_type);
        }
    }

    fn add_type(&mut self, value_type: &'c SqlType) {
        match value_type.element().unwrap_or(value_type) {
            SqlType::Row(row_type) => self.add_row(row_type),
            SqlType::Dynamic => self.has_undeclared = true,
            _ => {}
        }
    }
}

impl SqlCatalog {
    /// Truncates each long identifier of `source`, unless it can name something in full. The other
    /// tokens keep their positions.
    pub(crate) fn truncate_identifiers<'s>(&self, source: &'s str) -> Cow<'s, str> {
        if !has_long_identifier(source) {
            return Cow::Borrowed(source);
        }
        let reachable = self.list_reachable_names(source);
        let mut truncated = String::with_capacity(source.len());
        for lexeme in list_lexemes(source) {
            let Some(name) = read_long_identifier(lexeme) else {
                truncated.push_str(lexeme.text);
                continue;
            };
            let prefix = &name[..name.floor_char_boundary(NAME_BYTES_MAX)];
            let can_be_undeclared =
                reachable.has_undeclared && !reachable.declared.contains(prefix);
            if can_be_undeclared || reachable.declared.contains(name.as_str()) {
                truncated.push_str(lexeme.text);
                continue;
            }
            let spelling = if lexeme.kind == LexemeKind::Word {
                prefix.to_owned()
            } else {
                quote_always(prefix)
            };
            let padding = lexeme.text.chars().count().saturating_sub(spelling.chars().count());
            truncated.push_str(&spelling);
            truncated.push_str(&" ".repeat(padding));
        }
        Cow::Owned(truncated)
    }

    /// Matches objects by name alone, in every schema, so it never misses one.
    fn list_reachable_names(&self, source: &str) -> ReachableNames<'_> {
        let mut mentioned = BTreeSet::new();
        for name in list_lexemes(source).filter_map(read_identifier) {
            mentioned.insert(name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned());
            mentioned.insert(name);
        }
        let mut reachable = ReachableNames::default();
        reachable.declared.extend(self.sequences.iter().map(|(_, name)| name.as_str()));
        let views = self.views.iter().map(|(key, view)| (key, &view.table));
        for ((_, name), table) in self.tables.iter().chain(views) {
            if mentioned.contains(name) {
                reachable.declared.insert(name);
                reachable.add_row(&table.row_type);
                let indexes = table.definition.indexes.iter();
                reachable.declared.extend(indexes.map(|index| index.name.as_str()));
            }
        }
        for function in self.functions.values().flatten() {
            let (_, name) = function.name();
            if mentioned.contains(name) {
                reachable.declared.insert(name);
                reachable.add_type(&function.result);
                let parameters = function.syntax.parameters.iter();
                reachable.declared.extend(parameters.map(|parameter| parameter.name.as_str()));
            }
        }
        reachable
    }
}
