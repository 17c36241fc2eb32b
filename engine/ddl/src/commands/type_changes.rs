//! The renaming of types and of enum labels.

use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::{CatalogObject, ObjectRename};
use aerodb_sql::{FullName, SqlError, SqlResult};

use super::reader::DefinitionReader;
use super::types::report_duplicate_label;
use crate::model::{ColumnType, list_keys};
use crate::model::{DefinitionModel, ElementType, ModelColumn, ObjectName};
use crate::syntax::cursor::{StatementCursor, refuse};
use crate::syntax::tokens::tokenize;

/// The internal action of `ALTER TYPE` that removes a renamed label once no row has it.
pub(crate) const RETIRE_LABEL: &str = "aerodb retire value";

/// An `ALTER TYPE ... RENAME VALUE` statement.
pub(crate) struct LabelRename {
    pub(crate) enum_type: FullName,
    pub(crate) from: String,
    pub(crate) to: String,
}

impl LabelRename {
    pub(crate) fn read(text: &str) -> Option<Self> {
        let tokens = tokenize(text);
        let mut cursor = StatementCursor::new(text, &tokens);
        cursor.expect("alter type").ok()?;
        let enum_type = cursor.read_key().ok()?;
        cursor.expect("rename value").ok()?;
        let from = cursor.read_string().ok()?;
        cursor.expect("to").ok()?;
        let to = cursor.read_string().ok()?;
        Some(Self { enum_type, from, to })
    }
}

/// Reads `RENAME TO` or `SET SCHEMA`, if one is next, and returns the new name of `key`.
pub(crate) fn read_new_key(
    cursor: &mut StatementCursor<'_>,
    key: &FullName,
) -> SqlResult<Option<FullName>> {
    Ok(match cursor.eat_any(&["rename to", "set schema"]) {
        Some("rename to") => Some(FullName::new(key.schema.clone(), cursor.read_name()?)),
        Some(_) => Some(FullName::new(cursor.read_name()?, key.name.clone())),
        None => None,
    })
}

impl DefinitionReader {
    /// Applies `RENAME TO`, `SET SCHEMA`, `RENAME VALUE` or `OWNER TO` to the type `key`.
    pub(super) fn change_type(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
    ) -> SqlResult<()> {
        if let Some(to) = read_new_key(cursor, key)? {
            return self.rename_type(key, &to);
        }
        if cursor.eat(RETIRE_LABEL) {
            return self.retire_label(key, &cursor.read_string()?);
        }
        if !self.model.enums().contains_key(key) || !cursor.eat("rename value") {
            return self.change_owner(cursor, &ObjectName::Type(key.clone()));
        }
        let from = cursor.read_string()?;
        cursor.expect("to")?;
        self.rename_label(key, &from, &cursor.read_string()?)
    }

    fn rename_type(&mut self, from: &FullName, to: &FullName) -> SqlResult<()> {
        self.require_free_type_name(to)?;
        let rename = ObjectRename {
            from: CatalogObject::Type(from.clone()),
            to: CatalogObject::Type(to.clone()),
        };
        self.rename_object(&rename, |reader| {
            reader.model.follow_type(from, to);
            Ok(())
        })
    }

    fn retire_label(&mut self, key: &FullName, label: &str) -> SqlResult<()> {
        let at = self.find_renamable_label(key, label)?;
        self.remove_label_order(key, at);
        if let Some(labels) = self.model.objects.enums_mut().get_mut(key) {
            labels.remove(at);
        }
        self.model.mark_rewritten_columns(key);
        self.is_stale = true;
        self.revalidates_all = true;
        Ok(())
    }

    /// Returns the position of the label `from`.
    fn find_renamable_label(&self, key: &FullName, from: &str) -> SqlResult<usize> {
        let labels = self.model.enums().get(key).map_or(&[][..], Vec::as_slice);
        let Some(at) = labels.iter().position(|label| label == from) else {
            let message = format!("\"{from}\" is not an existing enum label");
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
        };
        let mut users = self.model.list_type_users(key).into_iter();
        if users.any(|(_, table)| table.is_partitioned_by(key)) {
            return Err(refuse(
                "renaming a label of a partition key",
                "Add the new label and its partition, and update the rows.",
            ));
        }
        if self.model.is_stored_in_composite(key) {
            let what = "renaming a label that a column of a composite type can contain";
            return Err(refuse(what, "Add the new label, and update the rows."));
        }
        Ok(at)
    }

    fn rename_label(&mut self, key: &FullName, from: &str, to: &str) -> SqlResult<()> {
        let at = self.find_renamable_label(key, from)?;
        if self.model.enums().get(key).is_some_and(|labels| labels.iter().any(|label| label == to))
        {
            return Err(report_duplicate_label(to));
        }
        let identify =
            |label: &str| CatalogObject::Label { enum_type: key.clone(), label: label.to_owned() };
        let rename = ObjectRename { from: identify(from), to: identify(to) };
        self.rename_object(&rename, |reader| {
            reader.model.mark_rewritten_columns(key);
            if let Some(labels) = reader.model.objects.enums_mut().get_mut(key) {
                to.clone_into(&mut labels[at]);
            }
            Ok(())
        })
    }
}

impl DefinitionModel {
    /// Updates the columns, domains and fields that have a renamed type or row type.
    pub(super) fn follow_type(&mut self, from: &FullName, to: &FullName) {
        let follow = |used: &mut ColumnType| {
            if used.named() == Some(from) {
                used.element = ElementType::Named(to.clone());
            }
        };
        for key in list_keys(self.list_type_users(from)) {
            let columns =
                self.objects.tables_mut().get_mut(&key).into_iter().flat_map(|it| &mut it.columns);
            columns.for_each(|column| follow(&mut column.column_type));
        }
        let bases = self
            .objects
            .domains_mut()
            .values_mut()
            .flat_map(|it| [&mut it.base, &mut it.base_array]);
        bases.for_each(follow);
        self.objects
            .composite_types_mut()
            .values_mut()
            .flatten()
            .for_each(|field| follow(&mut field.1));
    }

    /// Marks the columns of the enum `key` for a rewrite, because rows store the label itself.
    fn mark_rewritten_columns(&mut self, key: &FullName) {
        let is_typed =
            |column: &&ModelColumn| self.resolve_type(&column.column_type).named() == Some(key);
        let typed: Vec<Vec<_>> = self
            .tables()
            .values()
            .map(|table| table.columns.iter().filter(is_typed).map(|it| it.name.clone()).collect())
            .collect();
        for (table, columns) in self.objects.tables_mut().values_mut().zip(typed) {
            table.rewritten_columns.extend(columns);
        }
    }
}
