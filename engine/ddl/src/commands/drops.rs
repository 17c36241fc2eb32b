//! `DROP`. The objects that depend on a dropped one are found in `dependencies`.

use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::{CatalogObject, list_row_references};
use aerodb_sql::{FullName, SqlError, SqlResult};

use super::reader::{DefinitionReader, refuse_object};
use super::tables::USE_COLLECTION_API;
use super::types::report_missing_type;
use crate::derivation::foreign_keys::is_unique;
use crate::model::column_edits::ColumnEdit;
use crate::model::list_keys;
use crate::model::table_parts::ForeignKey;
use crate::model::{
    AnnotationKind, ObjectName, ObjectPart, PartKind, describe_key, report_missing_relation,
};
use crate::rendering::partitions::split_list;
use crate::syntax::cursor::{StatementCursor, advise};
use crate::syntax::signatures::find_signature;
use crate::syntax::tokens::TokenCursor;

impl DefinitionReader {
    pub(super) fn drop_objects(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        if cursor.is_at("trigger") {
            cursor.tokens = TokenCursor(&[]);
            return self.drop_trigger(cursor.text);
        }
        if cursor.eat("rule") {
            return self.drop_rule(cursor);
        }
        if cursor.eat_any(&["role", "user"]).is_some() {
            return self.drop_roles(cursor);
        }
        if cursor.eat("owned by") {
            return self.drop_owned(cursor);
        }
        if cursor.eat("publication") {
            return self.drop_publications(cursor);
        }
        if cursor.eat("event trigger") {
            return self.drop_event_triggers(cursor);
        }
        if cursor.eat("statistics") {
            return self.drop_statistics(cursor);
        }
        if cursor.eat_any(&["function", "procedure", "aggregate"]).is_some() {
            let cascades = cursor.tokens.0.last().is_some_and(|last| last.is("cascade"));
            cursor.tokens = TokenCursor(&[]);
            return self.drop_functions(cursor.text, cascades);
        }
        if cursor.eat("policy") {
            return self.drop_policy(cursor);
        }
        let kinds = [
            "table",
            "index concurrently",
            "index",
            "type",
            "domain",
            "collation",
            "sequence",
            "schema",
            "extension",
            "view",
            "materialized view",
        ];
        let kind = cursor.eat_any(&kinds).ok_or_else(|| refuse_object(cursor))?;
        let is_optional = cursor.eat("if exists");
        let keys = cursor.read_list(StatementCursor::read_key)?;
        let cascades = cursor.read_cascade();
        if kind == "table" {
            return self.drop_tables(&keys, is_optional, cascades);
        }
        if kind == "materialized view" {
            return self.drop_materialized_views(&keys, is_optional, cascades);
        }
        if kind == "view" {
            return self.drop_views(&keys, is_optional, cascades);
        }
        for key in &keys {
            self.spend(1)?;
            match kind {
                "type" | "domain" => self.drop_type(key, is_optional, cascades)?,
                "collation" => self.drop_collation(key, is_optional, cascades)?,
                "sequence" => self.drop_sequence(key, is_optional, cascades)?,
                "schema" => self.drop_schema(&key.name, is_optional, cascades)?,
                "extension" => {
                    self.model.extensions.remove(&key.name);
                    self.notify("notice", "built-in functions stay available".to_owned());
                }
                _ => self.drop_index(key, is_optional, cascades)?,
            }
        }
        Ok(())
    }

    /// Fails if objects depended on the dropped one, unless the statement has `CASCADE`.
    pub(super) fn report_dependents(
        &mut self,
        object: &str,
        dependents: Vec<String>,
        cascades: bool,
    ) -> SqlResult<()> {
        if let Some(first) = dependents.first()
            && !cascades
        {
            let message = format!("cannot drop {object} because {first} depends on it");
            return Err(advise(
                SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message),
                "Drop the dependent object first.",
            ));
        }
        for dependent in dependents {
            self.notify("notice", format!("drop cascades to {dependent}"));
        }
        Ok(())
    }

    /// Removes the foreign keys to `target` that pass `is_dependent`, and returns their
    /// descriptions.
    fn remove_references(
        &mut self,
        target: &FullName,
        is_dependent: impl Fn(&ForeignKey) -> bool,
    ) -> Vec<String> {
        let mut removed = Vec::new();
        for key in &list_keys(self.model.list_referencing(target)) {
            let Some(table) = self.model.objects.tables_mut().get_mut(key) else { continue };
            let dependents =
                table.foreign_keys.extract_if(.., |it| it.table == *target && is_dependent(it));
            removed.extend(
                dependents.map(|it| format!("constraint {} on table {}", it.name, key.name)),
            );
        }
        removed
    }

    pub(super) fn drop_tables(
        &mut self,
        keys: &[FullName],
        is_optional: bool,
        cascades: bool,
    ) -> SqlResult<()> {
        self.collect_routines();
        let mut dropped = Vec::new();
        for key in keys {
            if let Some((parent, _)) = self.model.find_shared_table(key) {
                if keys.contains(parent) {
                    continue;
                }
                return Err(super::partitions::report_unconverted(parent));
            }
            if !self.has_table(key) {
                self.fail_unless(is_optional, report_missing_relation(key))?;
                continue;
            }
            self.edit_table(key, "Use `aerodb collection`, or DELETE /admin/collections/NAME.")?;
            dropped.push(key);
        }
        self.drop_relations("table", &dropped, cascades)
    }

    /// Drops existing tables or views, which errors call `kind`.
    pub(super) fn drop_relations(
        &mut self,
        kind: &str,
        keys: &[&FullName],
        cascades: bool,
    ) -> SqlResult<()> {
        let names: Vec<_> = keys.iter().map(|key| describe_key(key)).collect();
        let partitions =
            keys.iter().flat_map(|key| self.model.list_partitions(key)).map(|(key, _)| key);
        let partitions = partitions.filter(|key| !keys.contains(key));
        let objects =
            keys.iter().copied().chain(partitions).cloned().map(CatalogObject::Relation).collect();
        self.drop_with_dependents(objects, &format!("{kind} {}", names.join(", ")), cascades)
    }

    /// Removes relations, types and columns from the model. Also removes the foreign keys,
    /// defaults and attributes of composite types that need them, and returns their descriptions.
    pub(super) fn remove_objects(
        &mut self,
        objects: &[CatalogObject],
        cascades: bool,
    ) -> SqlResult<Vec<String>> {
        let mut dependents = Vec::new();
        let before = self.model.objects.clone();
        for object in objects {
            match object {
                CatalogObject::Relation(key) => self.remove_relation(key)?,
                CatalogObject::Type(key) => {
                    self.model.objects.remove(&ObjectName::Type(key.clone()));
                    self.revalidates_all = true;
                }
                CatalogObject::Column { relation, name }
                    if self.model.tables().contains_key(relation) =>
                {
                    dependents.extend(self.remove_column(relation, name, cascades)?)
                }
                CatalogObject::Function { .. } => {
                    self.model.objects.remove(&ObjectName::from(object.clone()));
                    continue;
                }
                _ => continue,
            }
            self.is_stale = true;
        }
        // Tables that are dropped together can reference each other.
        for object in objects {
            if let CatalogObject::Relation(key) | CatalogObject::Type(key) = object {
                dependents.extend(self.remove_references(key, |_| true));
                dependents.extend(self.remove_typed_fields(key));
            }
        }
        // Another table can use the sequence of a `serial` column, as after `LIKE`.
        let dropped = before.sequences().list_changed(self.model.sequences());
        let dropped: Vec<FullName> = dropped.into_iter().cloned().collect();
        for key in &dropped {
            dependents.extend(self.remove_sequence_defaults(key));
        }
        Ok(dependents)
    }

    fn remove_relation(&mut self, key: &FullName) -> SqlResult<()> {
        let is_view = self.model.views().contains_key(key);
        let query_view = self.model.find_query_view(key);
        let collection = self.model.name_collection(key);
        self.model.objects.remove(&ObjectName::Relation(key.clone()));
        if is_view {
            return self.remove_view_triggers(key);
        }
        if let Some(view) = query_view {
            self.model.objects.remove(&ObjectName::Relation(view));
        }
        self.model.triggers.remove(&collection);
        self.drop_owned_sequences(key, None);
        Ok(())
    }

    pub(super) fn drop_primary_key(&mut self, key: &FullName, cascades: bool) -> SqlResult<()> {
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        let columns = std::mem::take(&mut table.primary_key);
        let object = format!("constraint {}", std::mem::take(&mut table.primary_key_name));
        self.is_stale = true;
        let dependents =
            self.remove_references(key, |it| it.referred.is_empty() || it.referred == columns);
        self.report_dependents(&object, dependents, cascades)
    }

    /// Removes the foreign keys that needed the dropped unique index or constraint `name`.
    pub(super) fn drop_unique_users(
        &mut self,
        key: &FullName,
        name: &str,
        cascades: bool,
    ) -> SqlResult<()> {
        let Some(table) = self.model.tables().get(key).cloned() else { return Ok(()) };
        self.spend(table.columns.len())?;
        let dependents = self.remove_references(key, |it| {
            !it.referred.is_empty() && !is_unique(&table, &it.referred)
        });
        self.report_dependents(name, dependents, cascades)
    }

    pub(super) fn drop_column(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
    ) -> SqlResult<()> {
        cursor.eat("column");
        let is_optional = cursor.eat("if exists");
        let name = cursor.read_name()?;
        let cascades = cursor.read_cascade();
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        let parts = table.partitioning.iter().flat_map(|it| split_list(&it.key)).flatten();
        let mut read = parts.flat_map(|part| list_row_references(&part).unwrap_or_default());
        if read.any(|it| it.name == name) {
            let message = format!(
                "cannot drop column \"{name}\" because it is part of the partition key of relation \
                 \"{}\"",
                key.name
            );
            return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
        }
        match table.require_column(&name).map(drop) {
            Ok(()) => {
                let subject = format!("column {name} of table {}", describe_key(key));
                self.drop_with_dependents(
                    vec![CatalogObject::column(key, &name)],
                    &subject,
                    cascades,
                )
            }
            Err(error) => self.fail_unless(is_optional, error),
        }
    }

    /// Removes a column with its indexes, keys, grants and sequences. Returns descriptions of the
    /// foreign keys that referenced it.
    fn remove_column(
        &mut self,
        key: &FullName,
        name: &str,
        cascades: bool,
    ) -> SqlResult<Vec<String>> {
        self.spend(1)?;
        let dependents = self.remove_references(key, |it| it.referred.iter().any(|it| it == name));
        let object = ObjectName::Relation(key.clone());
        let identities = &mut self.model.objects;
        identities.edit(&object).parts.remove(&ObjectPart::new(PartKind::Column, name));
        identities.edit_memberships(&object, |all| all.retain(|it| !it.uses_column(name)));
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        table.columns.retain(|column| column.name != name);
        table.grants.rename_column(name, None);
        table.inexact_columns.remove(name);
        table.column_edits.push(ColumnEdit::Drop(name.to_owned()));
        table.foreign_keys.retain(|key| key.columns.iter().all(|column| column != name));
        table.indexes.retain(|index| {
            index.list_columns().all(|it| it != name) && index.included.iter().all(|it| it != name)
        });
        if table.primary_key.iter().any(|column| column == name) {
            self.drop_primary_key(key, cascades)?;
        }
        self.drop_owned_sequences(key, Some(name));
        Ok(dependents)
    }

    fn drop_type(&mut self, key: &FullName, is_optional: bool, cascades: bool) -> SqlResult<()> {
        if !self.model.has_type(key) {
            return self.fail_unless(is_optional, report_missing_type(key));
        }
        let subject = format!("type {}", describe_key(key));
        self.drop_with_dependents(vec![CatalogObject::Type(key.clone())], &subject, cascades)
    }

    /// Removes a dropped schema from the publications and extensions that name it.
    fn remove_schema_annotations(&mut self, schema: &str) {
        let before = self.model.objects.clone();
        // The record of `public` outlives a drop, but its default privileges do not.
        let own = ObjectName::Schema(schema.to_owned());
        if !before.list_values(&own, AnnotationKind::TypePrivileges).is_empty() {
            self.model.objects.annotate(&own, AnnotationKind::TypePrivileges, Vec::new());
        }
        for object in before.list_annotated(AnnotationKind::Schemas) {
            let mut schemas = before.list_values(object, AnnotationKind::Schemas).to_vec();
            schemas.retain(|name| name != schema);
            self.model.objects.annotate(object, AnnotationKind::Schemas, schemas);
        }
    }

    pub(super) fn drop_schema(
        &mut self,
        name: &str,
        is_optional: bool,
        cascades: bool,
    ) -> SqlResult<()> {
        if let Err(error) = self.require_known_schema(name) {
            return self.fail_unless(is_optional, error);
        }
        self.is_public_dropped |= name == "public";
        self.remove_schema_annotations(name);
        if !self.model.schemas.remove(name) && name != "public" {
            return Err(SqlError::new(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                format!("schema {name} cannot be dropped"),
            ));
        }
        let functions = self.compile()?.catalog().functions().filter(|it| it.name().0 == name);
        let functions: Vec<_> = functions.map(|it| find_signature(it.source())).collect();
        let model = &self.model;
        let select = |keys: Vec<&FullName>| -> Vec<FullName> {
            keys.into_iter().filter(|key| key.schema == name).cloned().collect()
        };
        let tables = select(model.tables().keys().collect());
        let sequences = select(model.sequences().keys().collect());
        let types = model.composite_types().keys().chain(model.domains().keys());
        let types = select(types.chain(model.enums().keys()).collect());
        let views = select(model.views().keys().collect());
        let collations = select(model.collations().keys().collect());
        let objects = tables.iter().chain(&views).chain(&sequences).chain(&types);
        let objects = objects.chain(&collations).map(describe_key);
        let dependents = objects.chain(functions.iter().cloned()).collect();
        self.report_dependents(&format!("schema {name}"), dependents, cascades)?;
        // The policies are dropped anyway. Removing them first keeps an invalid one from blocking
        // the drop of a function that it may call.
        for key in &tables {
            if let Some(table) = self.model.objects.tables_mut().get_mut(key) {
                table.policies.clear();
            }
        }
        for signature in functions {
            self.drop_functions(&format!("drop function if exists {signature} cascade"), true)?;
        }
        self.drop_views(&views, true, true)?;
        // A materialized view may have been dropped with a view or function.
        self.drop_tables(&tables, true, true)?;
        for key in &sequences {
            if self.model.sequences().contains_key(key) {
                self.drop_sequence(key, false, true)?;
            }
        }
        types.iter().try_for_each(|key| self.drop_type(key, true, true))?;
        collations.iter().try_for_each(|key| self.drop_collation(key, true, true))?;
        self.model.grants.forget_schema(name);
        self.model.roles.edit_all(|role| role.grants.forget_schema(name));
        Ok(())
    }
}
