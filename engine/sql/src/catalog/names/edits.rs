//! Rewrites the source of a definition at the positions that the binder recorded.
//!
//! A name that cannot be edited stays as it is. Callers bind the result again and compare it with
//! [`BoundNames::has_same_meaning`], so a missed or wrong edit is refused instead of stored.
//!
//! To *pin* a name is to write it more explicitly, as `t.id` for `id`, so that a column or function
//! that is added later cannot change its meaning.

use std::collections::BTreeSet;

use super::{
    BoundNames, CatalogObject, NameForm, NamePin, NameUse, ObjectRename, SourceEdit, apply_edits,
    quote_key,
};
use crate::base::quoting::{quote_name, quote_string};
use crate::base::{SourcePosition, SqlResult};
use crate::syntax::source_tokens::{SourceTokens, TokenSpan};
use crate::value::SqlValue;

struct SourceEditor<'n> {
    names: &'n BoundNames,
    tokens: SourceTokens,
    edits: Vec<SourceEdit>,
}

impl BoundNames {
    /// Returns `source` with the new name wherever it refers to the renamed object. Result columns
    /// keep their names.
    pub fn rename(&self, source: &str, rename: &ObjectRename) -> SqlResult<String> {
        let mut editor = SourceEditor::new(self, source)?;
        for used in self.uses.iter().filter(|used| used.object.as_ref() == Some(&rename.from)) {
            editor.rename_use(used, rename);
        }
        Ok(editor.finish(source))
    }

    /// Returns `source` with each `*` expanded, and with each use of `names` written so explicitly
    /// that a new column or overload cannot capture it.
    pub fn pin(&self, source: &str, names: &[String]) -> SqlResult<String> {
        let mut editor = SourceEditor::new(self, source)?;
        // Calls are recorded after their arguments, but their casts must enclose those.
        for (position, pin) in self.pins.iter().rev() {
            if matches!(pin, NamePin::Expand(_)) || editor.is_named(*position, names) {
                editor.apply_pin(*position, pin);
            }
        }
        Ok(editor.finish(source))
    }

    /// Returns `source` with the schema of each relation, type and function outside `public`.
    pub(crate) fn qualify(&self, source: &str) -> SqlResult<String> {
        let mut editor = SourceEditor::new(self, source)?;
        for used in &self.uses {
            if let Some(object) = used.object.as_ref().filter(|it| it.key().schema != "public")
                && editor.qualify_use(used, object).is_none()
            {
                refuse!(format!("resolving this use of {object} by search_path"), "Qualify it.");
            }
        }
        Ok(editor.finish(source))
    }

    /// Expands each `*` of a new view, and qualifies the columns of its joins.
    pub(crate) fn pin_view(&self, source: &str) -> SqlResult<String> {
        let mut editor = SourceEditor::new(self, source)?;
        for (position, pin) in &self.pins {
            // An alias that cannot be added is skipped. The other pins protect the view's meaning.
            if matches!(pin, NamePin::Alias { .. }) {
                editor.apply_pin(*position, pin);
            }
            // `has_rivals` means that other relations are in scope, which could gain such a column.
            if matches!(pin, NamePin::Expand(_) | NamePin::Qualify { has_rivals: true, .. })
                && editor.apply_pin(*position, pin).is_none()
            {
                refuse!("this form of * in a view", "List the columns.");
            }
        }
        Ok(editor.finish(source))
    }
}

impl<'n> SourceEditor<'n> {
    fn new(names: &'n BoundNames, source: &str) -> SqlResult<Self> {
        Ok(Self { names, tokens: SourceTokens::read(source)?, edits: Vec::new() })
    }

    fn finish(mut self, source: &str) -> String {
        // Some syntax, such as a named window, is bound several times.
        let mut seen = BTreeSet::new();
        self.edits.retain(|(range, text)| seen.insert((range.start, range.end, text.clone())));
        apply_edits(source, self.edits)
    }

    /// Whether any part of the dotted name at `position` is in `names`.
    fn is_named(&self, position: SourcePosition, names: &[String]) -> bool {
        let Some(index) = self.tokens.find(position) else { return false };
        let path = self.tokens.find_path(index);
        (path.first..=path.last)
            .filter_map(|part| self.tokens.name(part))
            .any(|name| names.contains(&name))
    }

    /// Adds the alias `name`, if a select list's item took its name from the one at `position`.
    fn keep_output_name(&mut self, position: SourcePosition, name: &str) {
        if self.names.implicit_aliases.contains(&position)
            && let Some(index) = self.tokens.find(position)
            && let Some(last) = self.tokens.find_select_item_end(index)
        {
            self.edits.push(self.tokens.insert_after(last, format!(" as {}", quote_name(name))));
        }
    }

    /// Adds the edit that gives one use its new name. Returns `None` if it cannot be edited.
    fn rename_use(&mut self, used: &NameUse, rename: &ObjectRename) -> Option<()> {
        let index = self.tokens.find(used.position)?;
        let token = TokenSpan::single(index);
        let path = self.tokens.find_path(index);
        let old_name = rename.from.name();
        let new_name = quote_name(rename.to.name());
        let new_key = quote_key(rename.to.key());
        let (span, text) = match &used.form {
            NameForm::Implied => return None,
            NameForm::Untracked => (TokenSpan::single(path.last), new_name),
            NameForm::Word => (token, new_name),
            NameForm::PathPart { parts_after } => {
                (TokenSpan::single(path.without_parts(*parts_after)?.last), new_name)
            }
            // In `t.id`, only the table of a policy or check takes the new name. A table in `FROM`
            // keeps its old name as an alias (see `Unaliased`), so only the schema is removed.
            NameForm::Qualifier { parts_after, is_own_table } => {
                let name = if *is_own_table { new_name } else { quote_name(old_name) };
                (path.without_parts(*parts_after)?, name)
            }
            NameForm::Qualified | NameForm::TypeName => (path, new_key),
            // The old name stays as an alias, so that it still qualifies the columns.
            NameForm::Unaliased => (path, format!("{new_key} as {}", quote_name(old_name))),
            NameForm::RelationLiteral => (token, quote_string(&new_key)),
            NameForm::ValueLiteral(value) => {
                (token, quote_string(&replace_label(value, rename).to_string()))
            }
        };
        // Leave the use alone if it is written under an alias, such as `x` in `FROM t AS u(x)`.
        if self.tokens.name(span.last).is_some_and(|written| written != old_name) {
            return None;
        }
        self.edits.push((self.tokens.bytes(span), text));
        // Renaming the last part of a name would also rename the output column.
        if span.last == path.last {
            self.keep_output_name(used.position, old_name);
        }
        Some(())
    }

    /// Adds the schema to one use. Returns `None` if the use needs one but cannot be edited.
    fn qualify_use(&mut self, used: &NameUse, object: &CatalogObject) -> Option<()> {
        let key = quote_key(object.key());
        match used.form {
            NameForm::Qualified | NameForm::TypeName | NameForm::Unaliased => {
                let path = self.tokens.find_path(self.tokens.find(used.position)?);
                if self.tokens.name(path.last)? != object.name() {
                    return None;
                }
                self.edits.push((self.tokens.bytes(path), key));
            }
            NameForm::RelationLiteral => {
                let token = TokenSpan::single(self.tokens.find(used.position)?);
                self.edits.push((self.tokens.bytes(token), quote_string(&key)));
            }
            _ => {}
        }
        Some(())
    }

    /// Adds the edits for `pin`. Returns `None` if the name cannot be edited.
    fn apply_pin(&mut self, position: SourcePosition, pin: &NamePin) -> Option<()> {
        let index = self.tokens.find(position)?;
        let path = self.tokens.find_path(index);
        match pin {
            NamePin::Expand(columns) => {
                let star = TokenSpan::single(self.tokens.find_star(index)?);
                self.edits.push((self.tokens.bytes(star), columns.clone()));
            }
            NamePin::Qualify { relation, .. } => {
                self.edits.push(self.tokens.insert_before(index, format!("{relation}.")));
            }
            NamePin::Alias { item, name } => {
                let last = self.tokens.find_operand_item_end(index, *item)?;
                self.edits
                    .push(self.tokens.insert_after(last, format!(" as {}", quote_name(name))));
            }
            NamePin::Replace(text) => {
                let name = self.tokens.name(path.last)?;
                self.edits.push((self.tokens.bytes(path), text.clone()));
                self.keep_output_name(position, &name);
            }
            NamePin::Call { schema, casts } => {
                let arguments = self.tokens.list_arguments(path.last)?;
                if let Some(schema) = schema {
                    let name = quote_name(&self.tokens.name(path.last)?);
                    self.edits.push((self.tokens.bytes(path), format!("{schema}.{name}")));
                }
                if arguments.len() != casts.len() {
                    return None;
                }
                for (argument, cast) in arguments.iter().zip(casts) {
                    let Some(cast) = cast else { continue };
                    self.edits.push(self.tokens.insert_before(argument.first, "(".to_owned()));
                    self.edits.push(self.tokens.insert_after(argument.last, format!(")::{cast}")));
                }
            }
        }
        Some(())
    }
}

/// A value that prints as `value` does once its label is renamed.
fn replace_label(value: &SqlValue, rename: &ObjectRename) -> SqlValue {
    match (value, &rename.from) {
        (SqlValue::Enum(enum_type, index), CatalogObject::Label { label, .. })
            if enum_type.labels[*index] == *label =>
        {
            SqlValue::text(rename.to.name())
        }
        (SqlValue::Array(_), _) => {
            SqlValue::array(value.items().iter().map(|item| replace_label(item, rename)).collect())
        }
        _ => value.clone(),
    }
}
