//! `COMMENT ON`.
//!
//! A comment belongs to a *part* of an object: a column, constraint, index, policy or trigger, or
//! `ObjectPart::WHOLE` for the object itself. `model.objects` holds the OID and the comment of
//! each part.

use std::collections::BTreeMap;

use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::list_row_references;
use aerodb_sql::{FullName, SqlError, SqlResult, SqlValue};

use super::reader::DefinitionReader;
use crate::derivation::validate::evaluate_constant;
use crate::model::{
    AnnotationKind, ModelIndex, ModelTable, ObjectName, ObjectPart, PartKind,
    report_missing_relation,
};
use crate::syntax::cursor::{StatementCursor, exceed};
use crate::syntax::signatures::read_signature;
use crate::syntax::tokens::{SqlToken, TokenKind};
use crate::system_catalog::CatalogSnapshot;

/// The maximum size of one comment.
const COMMENT_BYTES_MAX: usize = 64 << 10;

type CommentTarget = (ObjectName, ObjectPart);

fn reads_column(expression: &str, column: &str) -> bool {
    list_row_references(expression).is_ok_and(|used| used.iter().any(|it| it.name == column))
}

fn is_built_on(index: &ModelIndex, column: &str) -> bool {
    let expressions = index.keys.iter().filter(|key| key.is_expression).map(|key| &key.source);
    index.list_columns().any(|name| name == column)
        || index.included.iter().any(|name| name == column)
        || expressions.chain(&index.condition).any(|it| reads_column(it, column))
}

impl DefinitionReader {
    /// Reads what follows `COMMENT ON`. Migrations also comment on objects that AeroDB skips or
    /// provides itself, so most unknown objects cause only a warning.
    pub(super) fn set_comment(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        // Skip the target for now, and resolve it after the comment has been read.
        let mut target_cursor = *cursor;
        let subject = cursor.take_until(&["is"]);
        cursor.expect("is")?;
        let comment = self.read_comment(cursor)?;
        if comment.len() > COMMENT_BYTES_MAX {
            return Err(exceed("comment_bytes_max", COMMENT_BYTES_MAX));
        }
        match self.read_comment_target(&mut target_cursor)? {
            Some((object, part)) if self.can_store_comment(&object, &part)? => {
                self.model.objects.edit(&object).parts.entry(part).or_default().comment = comment;
                // A table's comments are stored with the table, so mark it as changed.
                self.touch_record(&object);
            }
            _ => {
                let message =
                    format!("the comment on {subject} is not stored: AeroDB has no record of it");
                self.notify("warning", message);
            }
        }
        Ok(())
    }

    /// An empty string removes the comment, as `NULL` does.
    fn read_comment(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<String> {
        if cursor.eat("null") {
            return Ok(String::new());
        }
        let start = *cursor;
        let tokens = start.tokens.0;
        // Without stop words, this takes the rest of the statement.
        let source = cursor.take_until(&[]);
        if tokens.last().is_none_or(|token| token.kind != TokenKind::Literal) {
            return Err(start.reject("a string or NULL"));
        }
        // A string without a prefix such as `E` needs no decoding. Adjacent ones are concatenated.
        let is_plain = |token: &SqlToken| {
            token.kind == TokenKind::Literal && start.text[token.offset..].starts_with(['\'', '$'])
        };
        if tokens.iter().all(is_plain) {
            return Ok(tokens.iter().map(|token| token.text.as_str()).collect());
        }
        // Only the interpreter decodes all escape sequences.
        let unused_now_micros = 0;
        match evaluate_constant(
            self.compile()?,
            &format!("select ({source})::text"),
            unused_now_micros,
        ) {
            Some(SqlValue::Text(comment)) => Ok(comment.to_string()),
            _ => Err(start.reject("a string or NULL")),
        }
    }

    /// Returns `None` for an unknown index or function, and for kinds of objects that are not
    /// stored.
    fn read_comment_target(
        &mut self,
        cursor: &mut StatementCursor<'_>,
    ) -> SqlResult<Option<CommentTarget>> {
        for (word, kind) in [
            ("constraint", PartKind::Constraint),
            ("policy", PartKind::Policy),
            ("trigger", PartKind::Trigger),
        ] {
            if cursor.eat(word) {
                let part = ObjectPart::new(kind, &cursor.read_label()?);
                cursor.expect("on")?;
                // A table or a schema can be named `domain`.
                let is_domain =
                    !cursor.is_at("domain is") && !cursor.is_at("domain .") && cursor.eat("domain");
                let key = cursor.read_key()?;
                let object =
                    if is_domain { ObjectName::Type(key) } else { ObjectName::Relation(key) };
                return Ok(Some((object, part)));
            }
        }
        // AeroDB stores a rule as a trigger with a prefixed name.
        if cursor.eat("rule") {
            let part =
                ObjectPart::new(PartKind::Trigger, &super::rules::read_trigger_name(cursor)?);
            cursor.expect("on")?;
            return Ok(Some((ObjectName::Relation(cursor.read_key()?), part)));
        }
        let object = if cursor.eat("column") {
            return self.read_commented_column(cursor).map(Some);
        } else if cursor.eat("index") {
            let key = cursor.read_key()?;
            return Ok(self.identify_index(&key));
        } else if cursor.eat("table") {
            let key = cursor.read_key()?;
            let is_implied = self.model.has_implied_parts(&key);
            // A project file can outlive a schemaless table that it comments on.
            if !self.has_table(&key) && !is_implied && !self.is_reading_files {
                return Err(report_missing_relation(&key));
            }
            ObjectName::Relation(key)
        } else if cursor
            .eat_any(&["view", "materialized view", "sequence", "foreign table"])
            .is_some()
        {
            ObjectName::Relation(cursor.read_key()?)
        } else if cursor.eat_any(&["type", "domain"]).is_some() {
            ObjectName::Type(cursor.read_key()?)
        } else if cursor.eat("schema") {
            ObjectName::Schema(cursor.read_name()?)
        } else if cursor.eat("extension") {
            ObjectName::Extension(cursor.read_name()?)
        } else if cursor.eat("role") {
            ObjectName::Role(cursor.read_name()?)
        } else if cursor.eat("event trigger") {
            ObjectName::EventTrigger(cursor.read_name()?)
        } else if cursor.eat("publication") {
            ObjectName::Publication(cursor.read_name()?)
        } else if cursor.eat("server") {
            ObjectName::ForeignServer(cursor.read_name()?)
        } else if cursor.eat("foreign data wrapper") {
            ObjectName::ForeignWrapper(cursor.read_name()?)
        } else if cursor.eat_any(&["function", "procedure", "aggregate", "routine"]).is_some() {
            let mut ahead = *cursor;
            let FullName { name, .. } = ahead.read_key()?;
            let signature = read_signature(cursor)?;
            let Ok(function) = self.select_function(signature) else {
                return self.identify_built_in(&name, signature);
            };
            self.compile()?.catalog().identify_function(&function).into()
        } else {
            return Ok(None);
        };
        Ok(Some((object, ObjectPart::WHOLE)))
    }

    fn identify_built_in(
        &mut self,
        name: &str,
        signature: &str,
    ) -> SqlResult<Option<CommentTarget>> {
        // Building the system catalog is slow.
        if !CatalogSnapshot::is_built_in_name(name) {
            return Ok(None);
        }
        self.spend(self.measure_model())?;
        let (model, compiled) = self.compile_model()?;
        let object = CatalogSnapshot::new(model.clone(), compiled).identify_built_in(signature);
        Ok(object.map(|object| (object, ObjectPart::WHOLE)))
    }

    /// Reads `schema.table.column` or `table.column`. A single name is read as a column of the
    /// table `public`, which is the default qualifier.
    fn read_commented_column(&self, cursor: &mut StatementCursor<'_>) -> SqlResult<CommentTarget> {
        let leading_names = cursor.read_leading_names()?;
        let (key, column) = if cursor.eat(".") {
            (leading_names, cursor.read_name()?)
        } else {
            let FullName { schema: table, name: column } = leading_names;
            (FullName::new("public", table), column)
        };
        let is_missing =
            self.model.tables().get(&key).is_some_and(|it| it.find_column(&column).is_none());
        // Earlier releases ignored comments, so existing project files can comment on columns that
        // no longer exist. Those files must stay valid.
        if is_missing && !self.is_reading_files {
            let message =
                format!("column \"{column}\" of relation \"{}\" does not exist", key.name);
            return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, message));
        }
        Ok((self.model.name_column_parent(&key), ObjectPart::new(PartKind::Column, &column)))
    }

    pub(super) fn identify_index(
        &self,
        FullName { schema, name }: &FullName,
    ) -> Option<CommentTarget> {
        let key = self.model.find_indexed_table(&FullName::new(schema, name))?;
        Some((ObjectName::Relation(key.clone()), ObjectPart::new(PartKind::Index, name)))
    }

    /// Whether the target exists, and has a catalog record that can hold its comment.
    fn can_store_comment(&mut self, object: &ObjectName, part: &ObjectPart) -> SqlResult<bool> {
        // The model does not list implied columns and constraints, so any name is accepted. An
        // index has already been looked up.
        if let ObjectName::Relation(key) = object
            && self.model.has_implied_parts(key)
            && matches!(part.kind, PartKind::Column | PartKind::Constraint | PartKind::Index)
        {
            return Ok(true);
        }
        if self.is_reading_files
            && object.is_omitted_from_exports()
            && self.earlier.as_ref().is_some_and(|stored| stored.model.has_object(object, None))
        {
            return Ok(true);
        }
        // Project files also omit the policies of partitions.
        if self.is_reading_files
            && let ObjectName::Relation(key) = object
            && let Some(stored) = &self.earlier
            && stored.model.list_inert_parts(key).iter().any(|it| it.part == *part)
        {
            return Ok(true);
        }
        // Try the model alone first, because compiling the catalog is slow.
        let no_catalog = None;
        if !self.model.has_object(object, no_catalog) {
            return Ok(false);
        }
        if self.model.list_parts(object, no_catalog).contains(part) {
            return Ok(true);
        }
        // Triggers and the columns of views are known only to the compiled catalog.
        let (model, compiled) = self.compile_model()?;
        Ok(model.list_parts(object, Some(compiled.catalog())).contains(part))
    }

    /// The names of the indexes and constraints of `partition` that use a column of its `table`.
    fn list_column_users(
        &self,
        (key, table): (&FullName, &ModelTable),
        partition: &ModelTable,
        column: &str,
    ) -> Vec<String> {
        let object = ObjectName::Relation(key.clone());
        let includes_column = |index: &ModelIndex| {
            let part = ObjectPart::new(PartKind::Index, &index.name);
            let included =
                self.model.objects.find_annotation(&object, &part, AnnotationKind::IncludedColumns);
            included.is_some_and(|names| names.iter().any(|name| name == column))
        };
        let copies = partition.match_indexes(table);
        let indexes = copies
            .iter()
            .filter(|(index, _)| is_built_on(index, column) || includes_column(index))
            .filter_map(|(_, copy)| copy.as_ref());
        let checks = table.checks.iter().filter(|check| reads_column(&check.expression, column));
        let keys =
            table.foreign_keys.iter().filter(|key| key.columns.iter().any(|it| it == column));
        indexes.chain(checks.map(|it| &it.name)).chain(keys.map(|it| &it.name)).cloned().collect()
    }

    /// Changing the type of a column recreates the indexes and constraints that use it. PostgreSQL
    /// restores their comments, but not those of their copies in partitions.
    pub(super) fn forget_partition_comments(&mut self, retyped: &FullName, column: &str) {
        let indexes = self.model.tables().get(retyped).map(ModelTable::list_declared_indexes);
        let is_in_primary_key =
            indexes.iter().flatten().any(|index| index.is_primary && is_built_on(index, column));
        let mut recreated = Vec::new();
        let mut tables = BTreeMap::from_iter(self.model.list_referencing(retyped));
        tables.extend(self.model.tables().get_key_value(retyped));
        for (key, table) in tables {
            for (partition, copies) in self.model.list_partitions(key) {
                let referring = table.foreign_keys.iter().filter(|it| {
                    let is_implied = it.referred.is_empty() && is_in_primary_key;
                    it.table == *retyped
                        && (is_implied || it.referred.iter().any(|name| name == column))
                });
                let mut names: Vec<String> = referring.map(|it| it.name.clone()).collect();
                if key == retyped {
                    names.extend(self.list_column_users((key, table), copies, column));
                }
                let object = ObjectName::Relation(partition.clone());
                recreated.extend(names.into_iter().map(|name| (object.clone(), name)));
            }
        }
        for (object, name) in recreated {
            for kind in [PartKind::Index, PartKind::Constraint] {
                let part = ObjectPart::new(kind, &name);
                if self.model.objects.find_comment(&object, &part).is_some() {
                    self.model.objects.edit(&object).parts.remove(&part);
                    self.touch_record(&object);
                }
            }
        }
    }
}
