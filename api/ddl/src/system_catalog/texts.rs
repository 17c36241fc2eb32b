//! Prints expressions, and marks those that PostgreSQL prints differently.

use super::exact_text::{print_condition, print_default};
use super::expressions::normalize_expression;
use super::objects::TypeUse;
use super::snapshot::CatalogSnapshot;
use crate::model::ModelColumn;
use crate::rendering::render_type;
use crate::syntax::names::ObjectKey;
use crate::syntax::tokens::{TokenKind, tokenize};

/// The words in the names of the built-in types that a string literal can be cast to.
const LITERAL_TYPES: &str = "bpchar citext date interval jsonb regclass regconfig timestamp uuid \
                             without zone";
/// The stack for parsing and printing an expression, which can happen on any thread.
const PRINTER_STACK_BYTES: usize = 64 << 20;

/// The argument `pretty` of PostgreSQL's functions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TextStyle {
    Plain,
    /// Without needless parentheses and schemas.
    Pretty,
}

#[derive(Default)]
pub(crate) struct PrintedText {
    pub(super) text: String,
    /// `None` if the text is exactly PostgreSQL's. Otherwise the names that PostgreSQL may add.
    pub(super) added_names: Option<String>,
}

impl PrintedText {
    pub(super) fn exact(text: impl Into<String>) -> Self {
        Self { text: text.into(), added_names: None }
    }

    pub(super) fn approximate(text: impl Into<String>, added_names: &str) -> Self {
        Self { text: text.into(), added_names: Some(added_names.to_lowercase()) }
    }

    pub(crate) fn append(&mut self, prefix: &str, other: Self) {
        self.text.extend([prefix, other.text.as_str()]);
        if let Some(names) = other.added_names {
            self.added_names.get_or_insert_default().extend([" ", names.as_str()]);
        }
    }

    pub(super) fn enclose(self, prefix: &str, suffix: &str) -> Self {
        Self { text: format!("{prefix}{}{suffix}", self.text), ..self }
    }

    pub(crate) fn join(items: impl IntoIterator<Item = Self>) -> Self {
        let mut joined = Self::default();
        for (position, item) in items.into_iter().enumerate() {
            joined.append(if position == 0 { "" } else { ", " }, item);
        }
        joined
    }

    /// Restyles an expression. Only its outer parentheses are removed, so others make it inexact.
    pub(super) fn restyle(mut self, style: TextStyle) -> Self {
        if style == TextStyle::Pretty {
            self.text = strip_parentheses(&self.text).to_owned();
            if self.text.replace("()", "").replace("(ARRAY[", "").contains('(') {
                self.added_names.get_or_insert_default();
            }
        }
        self
    }
}

/// Removes a pair of parentheses around a whole expression, unless they belong to a subquery.
fn strip_parentheses(source: &str) -> &str {
    let tokens = tokenize(source);
    let [open, inner @ .., close] = &tokens[..] else { return source };
    let is_query = inner.first().is_some_and(|it| it.is("select") || it.is("with"));
    let depth = inner.iter().try_fold(0_usize, |depth, token| {
        (depth + usize::from(token.is("("))).checked_sub(usize::from(token.is(")")))
    });
    if open.is("(") && close.is(")") && depth.is_some() && !is_query {
        &source[open.end..close.offset]
    } else {
        source
    }
}

pub(super) fn with_printer_stack<T>(print: impl FnOnce() -> T) -> T {
    stacker::maybe_grow(PRINTER_STACK_BYTES, 2 * PRINTER_STACK_BYTES, print)
}

impl CatalogSnapshot {
    fn list_model_columns(&self, key: &ObjectKey) -> &[ModelColumn] {
        self.model.tables.get(key).map(|table| table.columns.as_slice()).unwrap_or_default()
    }

    /// Prints a condition on the rows of the relation `key`, in parentheses.
    pub(super) fn print_condition(&self, key: &ObjectKey, source: &str) -> PrintedText {
        let columns = self.list_model_columns(key);
        if let Some(text) = with_printer_stack(|| print_condition(source, columns)) {
            return PrintedText::exact(text);
        }
        self.mark_approximate(key, format!("({})", normalize_expression(source, false)))
    }

    /// Like [`Self::print_condition`], for a check that reads the columns `names`.
    pub(super) fn print_check(
        &self,
        key: &ObjectKey,
        source: &str,
        names: &[String],
    ) -> PrintedText {
        let printed = self.print_condition(key, source);
        let mut read = self.list_model_columns(key).iter().filter(|it| names.contains(&it.name));
        let is_text = !names.is_empty() && read.all(|it| render_type(&it.column_type) == "text");
        if printed.added_names.is_none() || !is_text {
            return printed;
        }
        self.mark_approximate(key, format!("({})", normalize_expression(source, true)))
    }

    /// Prints the default of a column, domain or parameter.
    pub(super) fn print_default(&self, source: &str, target: TypeUse) -> PrintedText {
        let base = self.resolve_domain(target).oid;
        let type_name = self.print_type(base, None);
        let is_enum = self.types().get(base).is_some_and(|entry| entry.kind == "e");
        match with_printer_stack(|| print_default(source, &type_name, is_enum)) {
            Some(text) => PrintedText::exact(text),
            None => PrintedText::approximate(source, &format!("{type_name} {LITERAL_TYPES}")),
        }
    }

    /// Marks text that belongs to the relation `key` as approximate.
    pub(super) fn mark_approximate(&self, key: &ObjectKey, text: String) -> PrintedText {
        let tokens = tokenize(&text);
        let mut names = Vec::new();
        // Columns gain the name of their table in subqueries, and lose it elsewhere.
        if tokens.iter().any(|it| it.is("select") || it.name() == Some(key.1.as_str())) {
            names.push(format!("{} {}", key.0, key.1));
        }
        if tokens.iter().any(|it| it.kind == TokenKind::Literal) {
            names.push(LITERAL_TYPES.to_owned());
            // A string can only be cast to an enum that has it as a label.
            let is_used = |label: &String| text.contains(label.as_str());
            let enums = self.model.enums.iter().filter(|(_, labels)| labels.iter().any(is_used));
            names.extend(enums.map(|((_, name), _)| name.clone()));
        }
        for column in self.list_model_columns(key) {
            if text.contains(column.name.as_str()) {
                names.push(render_type(&column.column_type));
            }
        }
        PrintedText::approximate(text, &names.join(" "))
    }
}
