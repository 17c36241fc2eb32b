//! `CREATE TYPE ... AS (...)` and `ALTER TYPE ... ATTRIBUTE`. Values of a composite type are stored
//! as JSON objects, so a type that a column uses can only change in ways that keep those valid.

use std::collections::BTreeSet;

use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::{CatalogObject, ObjectRename};
use aerodb_sql::{FullName, SqlError, SqlResult};

use super::reader::DefinitionReader;
use crate::model::composite_types::CompositeField;
use crate::model::{ColumnType, DefinitionModel, describe_key};
use crate::syntax::cursor::{StatementCursor, refuse};

impl DefinitionModel {
    /// The type `key`, and the named types of its fields at any depth.
    pub(super) fn list_contained_types<'m>(&'m self, key: &'m FullName) -> BTreeSet<&'m FullName> {
        let mut found = BTreeSet::new();
        let mut pending = vec![key];
        while let Some(key) = pending.pop() {
            if found.insert(key) {
                pending.extend(
                    self.composite_types()
                        .get(key)
                        .into_iter()
                        .flatten()
                        .filter_map(|it| it.1.named()),
                );
            }
        }
        found
    }

    /// Whether the composite type of some column is or contains the type `key`.
    pub(super) fn is_stored_in_composite(&self, key: &FullName) -> bool {
        let types = self.tables().values().flat_map(|it| &it.columns).map(|it| &it.column_type);
        let stored: BTreeSet<_> = types
            .filter(|it| self.is_composite(it))
            .filter_map(|it| self.resolve_type(it).named())
            .collect();
        stored.into_iter().any(|it| self.list_contained_types(it).contains(key))
    }

    /// Whether the stored values of the type `from` in `old` keep their meaning as values of `to`.
    /// Types can have been renamed, and can have gained attributes and labels.
    pub(crate) fn extends_type(&self, to: &ColumnType, old: &Self, from: &ColumnType) -> bool {
        let mut pending = vec![(old.resolve_type(from), self.resolve_type(to))];
        let mut seen = BTreeSet::new();
        // Compares the old and the new type level by level. Old attributes must keep their names
        // and positions, and old enum labels must remain.
        while let Some((from, to)) = pending.pop() {
            let is_extended = match from.named().zip(to.named()) {
                None => from == to,
                Some(keys) if !seen.insert(keys) => true,
                Some((from, to)) => {
                    match old.composite_types().get(from).zip(self.composite_types().get(to)) {
                        Some((before, after)) => {
                            let mut pairs = before.iter().zip(after);
                            pending.extend(pairs.clone().map(|(a, b)| (&a.1, &b.1)));
                            before.len() <= after.len() && pairs.all(|(a, b)| a.0 == b.0)
                        }
                        None => old.enums().get(from).zip(self.enums().get(to)).is_some_and(
                            |(before, after)| {
                                BTreeSet::from_iter(before).is_subset(&after.iter().collect())
                            },
                        ),
                    }
                }
            };
            if !is_extended || from.is_array != to.is_array {
                return false;
            }
        }
        true
    }
}

fn find_field(fields: &[CompositeField], name: &str) -> SqlResult<usize> {
    let at = fields.iter().position(|field| field.0 == name);
    at.ok_or_else(|| {
        SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist"))
    })
}

impl DefinitionReader {
    fn read_field(&self, cursor: &mut StatementCursor<'_>) -> SqlResult<CompositeField> {
        let field = (cursor.read_name()?, self.read_any_type(cursor, true)?);
        super::tables::read_collation(cursor)?;
        Ok(field)
    }

    /// Reads what follows the name in `CREATE TYPE name AS (...)`.
    pub(super) fn create_composite_type(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: FullName,
    ) -> SqlResult<()> {
        cursor.expect("as")?;
        let fields = cursor.read_group(|cursor| self.read_field(cursor))?;
        self.store_composite_type(key, fields)
    }

    /// Reads the actions of `ALTER TYPE` on attributes. Stored values are not rewritten, so the
    /// type of a column can only gain attributes.
    pub(super) fn alter_composite_type(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: FullName,
    ) -> SqlResult<()> {
        let is_stored = self.model.is_stored_in_composite(&key);
        cursor.read_list(|cursor| {
            if is_stored && !cursor.is_at("add attribute") {
                let what = "changing an attribute of a type that a column uses";
                return Err(refuse(what, "Add a column of a new type, and copy the values."));
            }
            self.change_field(cursor, &key)
        })?;
        self.revalidates_all = true;
        Ok(())
    }

    fn change_field(&mut self, cursor: &mut StatementCursor<'_>, key: &FullName) -> SqlResult<()> {
        let mut fields = self.model.composite_types().get(key).cloned().unwrap_or_default();
        let actions = ["add attribute", "drop attribute", "alter attribute", "rename attribute"];
        match cursor.eat_any(&actions) {
            Some("add attribute") => {
                let field = self.read_field(cursor)?;
                let added = [CatalogObject::column(key, &field.0)];
                fields.push(field);
                self.add_objects(&added, |reader| {
                    reader.store_composite_type(key.clone(), fields)
                })?;
            }
            Some("drop attribute") => {
                let is_optional = cursor.eat("if exists");
                let field = CatalogObject::column(key, &cursor.read_name()?);
                let cascades = cursor.read_cascade();
                match find_field(&fields, field.name()) {
                    Ok(at) => drop(fields.remove(at)),
                    Err(error) => return self.fail_unless(is_optional, error),
                }
                self.drop_with_dependents(vec![field.clone()], &field.to_string(), cascades)?;
                self.store_composite_type(key.clone(), fields)?;
            }
            Some("alter attribute") => {
                let at = find_field(&fields, &cursor.read_name()?)?;
                cursor.eat("set data");
                cursor.expect("type")?;
                self.check_retype(key, &fields[at].0)?;
                fields[at].1 = self.read_any_type(cursor, true)?;
                self.store_composite_type(key.clone(), fields)?;
            }
            Some(_) => {
                let at = find_field(&fields, &cursor.read_name()?)?;
                cursor.expect("to")?;
                let from = CatalogObject::column(key, &fields[at].0);
                fields[at].0 = cursor.read_name()?;
                let rename = ObjectRename { from, to: CatalogObject::column(key, &fields[at].0) };
                self.rename_object(&rename, |reader| {
                    reader.store_composite_type(key.clone(), fields)
                })?;
            }
            None => return Err(cursor.reject("ADD, DROP, ALTER or RENAME ATTRIBUTE")),
        }
        cursor.read_cascade();
        Ok(())
    }

    fn store_composite_type(
        &mut self,
        key: FullName,
        fields: Vec<CompositeField>,
    ) -> SqlResult<()> {
        let mut names = BTreeSet::new();
        for (name, field_type) in &fields {
            if !names.insert(name) {
                let message = format!("column \"{name}\" specified more than once");
                return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, message));
            }
            if self.model.find_domain(field_type).is_some() {
                return Err(refuse("a domain in a composite type", "Use its base type."));
            }
        }
        if fields.is_empty() {
            return Err(refuse("a composite type without fields", "Drop the type."));
        }
        // Only an existing type can be among the types of its own fields.
        let is_changed =
            self.model.objects.composite_types_mut().insert(key.clone(), fields).is_some();
        self.is_stale = true;
        if is_changed {
            self.spend(self.model.composite_types().len())?;
            if self.model.order_composite_types().len() < self.model.composite_types().len() {
                let message = format!("type {} cannot contain itself", describe_key(&key));
                return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
            }
        }
        Ok(())
    }

    /// Removes the fields that have a dropped type, and describes them.
    pub(super) fn remove_typed_fields(&mut self, dropped: &FullName) -> Vec<String> {
        let mut removed = Vec::new();
        for (key, fields) in self.model.objects.composite_types_mut() {
            let typed = fields.extract_if(.., |field| field.1.named() == Some(dropped));
            removed
                .extend(typed.map(|it| format!("column {} of composite type {}", it.0, key.name)));
        }
        removed
    }
}
