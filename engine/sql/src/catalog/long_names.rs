//! Truncates the identifiers of a statement to 63 bytes, as PostgreSQL does.
//!
//! This depends on the catalog, because longer names must stay reachable. Collections and their
//! fields can have them, as can the routines, triggers and views that earlier versions stored.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::{SqlCatalog, SqlTrigger};
use crate::base::FullName;
use crate::base::lexer::{LexemeKind, SqlLexeme, take_lexeme};
use crate::base::quoting::{quote_always, quote_string};
use crate::syntax::tokens::{TokenCursor, tokenize};
use crate::value::{RowType, SqlType, UNDECLARED_FIELDS};

/// The maximum length of an identifier in PostgreSQL.
const NAME_BYTES_MAX: usize = 63;

/// An identifier as PostgreSQL keeps it.
pub fn truncate_identifier(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

/// The name that PostgreSQL generates, such as `todos_title_key1`. `columns` can be empty. If the
/// name is too long, the longer one of its two parts is shortened.
pub fn choose_name(
    table: &str,
    columns: &str,
    label: &str,
    is_taken: impl Fn(&str) -> bool,
) -> String {
    let mut names = (0_u32..).map(|number| {
        let label = if number == 0 { label.to_owned() } else { format!("{label}{number}") };
        // The label and the underscores always fit. The table gets half of the remaining bytes, or
        // more if the columns need less.
        let available_bytes = NAME_BYTES_MAX - label.len() - 1 - usize::from(!columns.is_empty());
        let table_bytes = table
            .len()
            .min(available_bytes.div_ceil(2).max(available_bytes.saturating_sub(columns.len())));
        let columns = &columns[..columns.floor_char_boundary(available_bytes - table_bytes)];
        let parts = [&table[..table.floor_char_boundary(table_bytes)], columns, &label];
        parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("_")
    });
    names.find(|name| !is_taken(name)).unwrap_or_default()
}

impl RowType {
    /// Like [`Self::find`], but falls back to the truncated `name`. A body that an earlier version
    /// stored has long names, whereas the queries that it runs with `EXECUTE` are truncated.
    pub(crate) fn find_identifier(&self, name: &str) -> Option<usize> {
        self.find(name).or_else(|| self.find(truncate_identifier(name)))
    }
}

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

/// The string literal that holds the code of a routine or a `DO` block.
struct QuotedBody<'s> {
    /// The byte offset of `literal` in its statement.
    offset: usize,
    literal: SqlLexeme<'s>,
    code: String,
}

impl<'s> QuotedBody<'s> {
    fn find(statement: &'s str) -> Option<Self> {
        let words = list_lexemes(statement).filter(|it| !it.kind.is_blank());
        let mut words = words.filter(|it| !is_any_word(it.text, &["create", "or", "replace"]));
        let kind = words.next()?.text;
        if !is_any_word(kind, &["do", "function", "procedure"]) {
            return None;
        }
        let mut offset = 0;
        let mut previous = "";
        for literal in list_lexemes(statement) {
            let is_string = matches!(
                literal.kind,
                LexemeKind::String | LexemeKind::EscapeString | LexemeKind::DollarString
            );
            if is_string && (is_any_word(kind, &["do"]) || is_any_word(previous, &["as"])) {
                let tokens = tokenize(literal.text).ok()?;
                let code = TokenCursor::new(&tokens).read_string().ok()?;
                return Some(Self { offset, literal, code });
            }
            if !literal.kind.is_blank() {
                previous = literal.text;
            }
            offset += literal.text.len();
        }
        None
    }

    /// The literal that has `code` in place of its own.
    fn quote(&self, code: &str) -> String {
        if self.literal.kind == LexemeKind::DollarString {
            let tag = self.literal.opening_quote();
            format!("{tag}{code}{tag}")
        } else {
            quote_string(code)
        }
    }
}

/// The code of the routine or `DO` block `statement`, if it is written as a string.
pub fn find_quoted_body(statement: &str) -> Option<String> {
    QuotedBody::find(statement).map(|body| body.code)
}

fn is_any_word(text: &str, words: &[&str]) -> bool {
    words.iter().any(|word| text.eq_ignore_ascii_case(word))
}

/// Whether PostgreSQL would truncate an identifier of the statement `source`, or of its body.
pub fn has_long_identifier(source: &str) -> bool {
    let has_long = |code: &str| list_lexemes(code).any(|it| read_long_identifier(it).is_some());
    has_long(source) || QuotedBody::find(source).is_some_and(|body| has_long(&body.code))
}

/// The names that a query can reach through the relations and functions that it mentions.
#[derive(Default)]
struct ReachableNames<'c> {
    declared: BTreeSet<&'c str>,
    /// Whether any other name can be valid too, like the field of a schemaless table.
    has_undeclared: bool,
}

impl<'c> ReachableNames<'c> {
    /// Whether the long identifier `name` can mean something in full.
    fn can_have(&self, name: &str) -> bool {
        self.declared.contains(name)
            || (self.has_undeclared && !self.declared.contains(truncate_identifier(name)))
    }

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

/// The long names that a statement must keep.
struct KeptNames<'c> {
    anywhere: ReachableNames<'c>,
    /// The fields of `NEW` and `OLD`. A trigger function does not name its table.
    trigger_fields: ReachableNames<'c>,
}

impl KeptNames<'_> {
    /// Truncates the other identifiers of `code`, and pads them to their former width.
    fn truncate_others(&self, code: &str) -> String {
        let mut truncated = String::with_capacity(code.len());
        let mut preceding = ["", ""];
        for lexeme in list_lexemes(code) {
            let is_field = preceding[1] == "." && is_any_word(preceding[0], &["new", "old"]);
            if !lexeme.kind.is_blank() {
                preceding = [preceding[1], lexeme.text];
            }
            let is_kept = |name: &str| {
                self.anywhere.can_have(name) || (is_field && self.trigger_fields.can_have(name))
            };
            let Some(name) = read_long_identifier(lexeme).filter(|name| !is_kept(name)) else {
                truncated.push_str(lexeme.text);
                continue;
            };
            let prefix = truncate_identifier(&name);
            let spelling = if lexeme.kind == LexemeKind::Word {
                prefix.to_owned()
            } else {
                quote_always(prefix)
            };
            let padding = lexeme.text.chars().count().saturating_sub(spelling.chars().count());
            truncated.push_str(&spelling);
            truncated.push_str(&" ".repeat(padding));
        }
        truncated
    }
}

impl SqlCatalog {
    /// Truncates each long identifier of `source` and of its quoted body, unless it can name
    /// something in full. The other tokens keep their positions.
    pub fn truncate_identifiers<'s>(&self, source: &'s str) -> Cow<'s, str> {
        if !has_long_identifier(source) {
            return Cow::Borrowed(source);
        }
        let body = QuotedBody::find(source);
        let code = body.as_ref().map_or("", |body| body.code.as_str());
        let mut mentioned = BTreeSet::new();
        for name in list_lexemes(source).chain(list_lexemes(code)).filter_map(read_identifier) {
            mentioned.insert(truncate_identifier(&name).to_owned());
            mentioned.insert(name);
        }
        let mut trigger_fields = ReachableNames::default();
        if body.is_some() && mentioned.contains("trigger") {
            for table in self.tables.values().chain(self.views.values().map(|view| &view.table)) {
                trigger_fields.add_row(&table.row_type);
            }
        }
        let kept = KeptNames { anywhere: self.list_reachable_names(&mentioned), trigger_fields };
        let Some(body) = body else { return Cow::Owned(kept.truncate_others(source)) };
        let parts = [
            kept.truncate_others(&source[..body.offset]),
            body.quote(&kept.truncate_others(&body.code)),
            kept.truncate_others(&source[body.offset + body.literal.text.len()..]),
        ];
        Cow::Owned(parts.concat())
    }

    /// The work of [`Self::truncate_identifiers`] for a statement that has a long one.
    pub(crate) fn count_truncation_units(&self) -> usize {
        self.tables.len() + self.views.len() + self.sequences.len() + self.functions.len()
    }

    /// Matches objects by name alone, in every schema, so it never misses one.
    fn list_reachable_names(&self, mentioned: &BTreeSet<String>) -> ReachableNames<'_> {
        let mut reachable = ReachableNames::default();
        reachable.declared.extend(self.sequences.keys().map(|FullName { name, .. }| name.as_str()));
        let views = self.views.iter().map(|(key, view)| (key, &view.table));
        for (FullName { name, .. }, table) in self.tables.iter().chain(views) {
            if mentioned.contains(name) {
                reachable.declared.insert(name);
                reachable.add_row(&table.row_type);
                let indexes = table.definition.indexes.iter();
                reachable.declared.extend(indexes.map(|index| index.name.as_str()));
                reachable.declared.extend(self.triggers(table).iter().map(SqlTrigger::name));
            }
        }
        for function in self.functions.values().flatten() {
            // A function that is dropped and created again must stay visible to stored callers.
            let calls = function.syntax.program.summary.calls.iter().map(|it| it.name.as_str());
            reachable.declared.extend(calls.filter(|name| name.len() > NAME_BYTES_MAX));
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
