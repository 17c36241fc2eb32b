//! The renaming of types and of enum labels.

use aerodb_sql::{SqlError, SqlResult};

use super::cursor::{StatementCursor, refuse};
use super::model::{ElementType, ModelColumn, ObjectKey, ValueSource};
use super::query_names::apply_edits;
use super::reader::{DefinitionReader, read_owner};
use super::render::{quote_key, quote_string};
use super::types::report_duplicate_label;
use super::validate::run_probe;
use crate::definitions::tokens::{TokenKind, tokenize};

/// The steps for binding one expression.
const PROBE_STEPS: usize = 100;

/// Reads `RENAME TO` or `SET SCHEMA`, if one is next, and returns the new name of `key`.
pub(super) fn read_new_key(
    cursor: &mut StatementCursor<'_>,
    key: &ObjectKey,
) -> SqlResult<Option<ObjectKey>> {
    Ok(match cursor.eat_any(&["rename to", "set schema"]) {
        Some("rename to") => Some((key.0.clone(), cursor.read_name()?)),
        Some(_) => Some((cursor.read_name()?, key.1.clone())),
        None => None,
    })
}

impl DefinitionReader {
    pub(super) fn change_type(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &ObjectKey,
    ) -> SqlResult<()> {
        if let Some(to) = read_new_key(cursor, key)? {
            return self.rename_type(key, &to);
        }
        if !self.model.enums.contains_key(key) || !cursor.eat("rename value") {
            return read_owner(cursor);
        }
        let from = cursor.read_string()?;
        cursor.expect("to")?;
        self.rename_label(key, &from, &cursor.read_string()?)
    }

    fn rename_type(&mut self, from: &ObjectKey, to: &ObjectKey) -> SqlResult<()> {
        self.require_free_type_name(to)?;
        self.begin_source_edits()?;
        let model = &mut self.model;
        let labels = model.enums.remove(from);
        model.enums.extend(labels.map(|it| (to.clone(), it)));
        let domain = model.domains.remove(from);
        model.domains.extend(domain.map(|it| (to.clone(), it)));
        let fields = model.composite_types.remove(from);
        model.composite_types.extend(fields.map(|it| (to.clone(), it)));
        let columns = model.tables.values_mut().flat_map(|table| &mut table.columns);
        let types = columns
            .map(|column| &mut column.column_type)
            .chain(model.domains.values_mut().flat_map(|it| [&mut it.base, &mut it.base_array]))
            .chain(model.composite_types.values_mut().flatten().map(|field| &mut field.1));
        for used in types.filter(|it| it.named() == Some(from)) {
            used.element = ElementType::Named(to.clone());
        }
        self.follow_type(from, to);
        Ok(())
    }

    fn rename_label(&mut self, key: &ObjectKey, from: &str, to: &str) -> SqlResult<()> {
        let labels = self.model.enums.get(key).map_or(&[][..], Vec::as_slice);
        let Some(at) = labels.iter().position(|label| label == from) else {
            let message = format!("\"{from}\" is not an existing enum label");
            return Err(SqlError::new("22023", message));
        };
        if labels.iter().any(|label| label == to) {
            return Err(report_duplicate_label(to));
        }
        if self.model.is_stored_in_composite(key) {
            let what = "renaming a label that a column of a composite type can contain";
            return Err(refuse(what, "Add the new label, and update the rows."));
        }
        let compiled = self.compile()?.clone();
        self.model.enums.entry(key.clone()).or_default().push(to.to_owned());
        self.is_stale = true;
        let extended = self.compile()?.clone();
        self.model.enums.entry(key.clone()).or_default().pop();
        self.begin_source_edits()?;
        let (model, mut probes) = (&mut self.model, 0);
        // A string has this type if the new label is valid there only once the type has it.
        let mut edit = |source: &mut String, wrap: &dyn Fn(&str) -> String| {
            let (tokens, mut edits) = (tokenize(source), Vec::new());
            for token in tokens.iter().filter(|it| it.kind == TokenKind::Literal) {
                let replacement = if token.text == from {
                    to.to_owned()
                } else if token.text.starts_with('{') && token.text.contains(from) {
                    replace_element(&token.text, from, to)
                } else {
                    continue;
                };
                let edit = (token.offset..token.end, quote_string(&replacement));
                let query = wrap(&apply_edits(source, vec![edit.clone()]));
                probes += 1;
                let is_invalid = |error: SqlError| error.code == "22P02";
                match run_probe(&compiled, &query) {
                    Err(error)
                        if error.code == "22P02"
                            && !run_probe(&extended, &query).is_err_and(is_invalid) =>
                    {
                        edits.push(edit);
                    }
                    Err(error) if error.code != "22P02" => {
                        let what = format!("renaming a label that may be used in {source}");
                        return Err(refuse(&what, "Drop that definition, and create it again."));
                    }
                    _ => {}
                }
            }
            *source = apply_edits(source, edits);
            Ok(())
        };
        let select = |expression: &str, table: Option<&ObjectKey>| {
            let from = table.map(|key| format!("from {}", quote_key(key))).unwrap_or_default();
            format!("select ({expression}) {from} where false")
        };
        for query in model.list_queries() {
            let own = query.own.as_ref();
            edit(query.source, &|it| own.map_or_else(|| it.to_owned(), |_| select(it, own)))?;
        }
        for (table, source) in model.list_row_expressions().into_iter().filter(|it| it.0.is_some())
        {
            edit(source, &|it| select(it, table.as_ref()))?;
        }
        for source in model.triggers.values_mut().flatten() {
            edit(source, &super::triggers::render_condition_probe)?;
        }
        // A default without a cast has the type of its column.
        let columns = model.tables.values_mut().flat_map(|table| &mut table.columns);
        for column in columns.filter(|it| it.column_type.named() == Some(key)) {
            let cast = super::render::render_type(&column.column_type);
            if let ValueSource::Default(source) = &mut column.source
                && tokenize(source).len() == 1
            {
                edit(source, &|it| select(&format!("{it}::{cast}"), None))?;
            }
        }
        let is_typed =
            |column: &&ModelColumn| model.resolve_type(&column.column_type).named() == Some(key);
        let typed = model.tables.values().map(|table| {
            table.columns.iter().filter(is_typed).map(|it| it.name.clone()).collect::<Vec<_>>()
        });
        // Rows store the label itself.
        let typed: Vec<_> = typed.collect();
        for (table, columns) in model.tables.values_mut().zip(typed) {
            table.rewritten_columns.extend(columns);
        }
        if let Some(labels) = model.enums.get_mut(key) {
            to.clone_into(&mut labels[at]);
        }
        self.spend(probes * PROBE_STEPS)
    }
}

/// An array literal with the element `from` replaced.
fn replace_element(array: &str, from: &str, to: &str) -> String {
    let quoted = format!("\"{}\"", to.replace('\\', "\\\\").replace('"', "\\\""));
    let elements = array.trim_matches(['{', '}']).split(',');
    let elements =
        elements.map(|it| if it.trim().trim_matches('"') == from { &quoted } else { it });
    format!("{{{}}}", elements.collect::<Vec<_>>().join(","))
}
