//! Prints the expressions of rows, and records those that PostgreSQL prints differently.

use std::rc::Rc;

use super::super::approximate_text::ApproximateText;
use super::super::exact_text::print_condition;
use super::super::expressions::normalize_expression;
use super::super::is_definition_column;
use super::ViewRows;
use crate::definitions::tokens::{TokenKind, tokenize};
use crate::server::model::{DefinitionModel, ModelColumn, ObjectKey};
use crate::server::render::render_type;

/// The words in the names of the built-in types that a string literal can be cast to.
const LITERAL_TYPES: &str = "bpchar citext date interval jsonb regclass regconfig timestamp uuid \
                             without zone";

/// A condition, with the parentheses that PostgreSQL puts around it.
pub(super) struct PrintedCondition {
    pub(super) text: String,
    pub(super) is_exact: bool,
}

fn list_columns<'m>(model: &'m DefinitionModel, key: &ObjectKey) -> &'m [ModelColumn] {
    model.tables.get(key).map(|table| table.columns.as_slice()).unwrap_or_default()
}

impl ViewRows<'_> {
    fn has_texts(&self) -> bool {
        self.view.definition.columns.iter().any(|it| is_definition_column(&it.name))
    }

    /// Prints a condition on the rows of the relation `key`.
    pub(super) fn describe_condition(
        &mut self,
        model: &DefinitionModel,
        key: &ObjectKey,
        source: &str,
    ) -> PrintedCondition {
        if self.has_texts()
            && let Some(text) = print_condition(source, list_columns(model, key))
        {
            return PrintedCondition { text, is_exact: true };
        }
        let text = format!("({})", normalize_expression(source, false));
        self.mark_approximate(model, key, &text);
        PrintedCondition { text, is_exact: false }
    }

    /// Records an approximate definition that belongs to the relation `key`.
    pub(super) fn mark_approximate(
        &mut self,
        model: &DefinitionModel,
        key: &ObjectKey,
        text: &str,
    ) {
        if !self.has_texts() {
            return;
        }
        let tokens = tokenize(text);
        let mut names = Vec::new();
        // Columns gain the name of their table in subqueries, and lose it elsewhere.
        if tokens.iter().any(|it| it.is("select") || it.name() == Some(key.1.as_str())) {
            names.push(format!("{} {}", key.0, key.1));
        }
        if tokens.iter().any(|it| it.kind == TokenKind::Literal) {
            names.push(LITERAL_TYPES.to_owned());
            // A string can only be cast to an enum that has it as a label.
            let is_used = |label: &String| text.contains(label.as_str());
            let enums = model.enums.iter().filter(|(_, labels)| labels.iter().any(is_used));
            names.extend(enums.map(|((_, name), _)| name.clone()));
        }
        for column in list_columns(model, key) {
            if text.contains(column.name.as_str()) {
                names.push(render_type(&column.column_type));
            }
        }
        self.add_approximation(text, &names.join(" "));
    }

    /// Records an approximate definition, to which PostgreSQL may add `names`.
    pub(super) fn add_approximation(&mut self, text: &str, names: &str) {
        let mut added_names = names.to_lowercase();
        // Several objects can have the same text.
        if let Some(earlier) = self.approximations.get(text) {
            if earlier.added_names.contains(added_names.as_str()) {
                return;
            }
            added_names = format!("{} {added_names}", earlier.added_names);
        }
        let approximate = ApproximateText { text: text.to_owned(), added_names };
        self.approximations.insert(text.to_owned(), Rc::new(approximate));
    }
}
