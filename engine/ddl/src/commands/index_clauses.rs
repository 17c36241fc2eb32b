//! Reads the keys and options of indexes, and records the clauses that only the catalog shows.

use aerodb_sql::{FullName, SqlResult};

use super::annotations::OptionChange;
use super::collations::report_missing_collation;
use super::reader::DefinitionReader;
use super::tables::is_linguistic;
use crate::model::collations::ColumnCollation;
use crate::model::{AnnotationKind, DefinitionModel, IndexKey, ObjectName, ObjectPart, PartKind};
use crate::syntax::cursor::{StatementCursor, refuse};

/// The optional clauses of one index, collected while it is parsed.
#[derive(Default)]
pub(super) struct IndexClauses<'c> {
    /// Three strings for each key: its collation, its operator class and its `NULLS` order.
    key_options: Vec<String>,
    pub(super) included: Vec<String>,
    pub(super) has_equal_nulls: bool,
    /// The list after `WITH`.
    options: Option<StatementCursor<'c>>,
}

/// Returns whether nulls are equal to each other.
pub(super) fn read_null_treatment(cursor: &mut StatementCursor<'_>) -> bool {
    cursor.eat_any(&["nulls not distinct", "nulls distinct"]) == Some("nulls not distinct")
}

impl<'c> IndexClauses<'c> {
    /// Reads a key such as `name`, `lower(name) DESC` or `(a + b) NULLS LAST`.
    pub(super) fn read_key(
        &mut self,
        model: &DefinitionModel,
        cursor: &mut StatementCursor<'_>,
    ) -> SqlResult<IndexKey> {
        let mut ahead = *cursor;
        let is_call = ahead.read_key().is_ok() && ahead.is_at("(");
        let (source, is_expression) = if cursor.is_at("(") {
            (cursor.read_enclosed()?, true)
        } else if is_call {
            // Parse only the call's tokens, so that the options after it are left unread.
            ahead.take_group()?;
            let length = cursor.tokens.0.len() - ahead.tokens.0.len();
            let mut call = StatementCursor::new(cursor.text, &cursor.tokens.0[..length]);
            *cursor = ahead;
            (call.read_expression(&[])?, true)
        } else {
            (cursor.read_name()?, false)
        };
        // A name that no schema has is taken for a collation of the operating system. Those are
        // deterministic, and so only decide which queries use the index.
        let written = if cursor.eat("collate") { Some(cursor.read_key()?) } else { None };
        let collation = match written.as_ref().map(|key| (key, model.find_collation(key))) {
            Some((_, Some(ColumnCollation::Named(named)))) => Some(named),
            Some((key, None)) if model.collations().keys().any(|it| it.name == key.name) => {
                return Err(report_missing_collation(key));
            }
            _ => None,
        };
        let collation_name = written.map(|key| key.name).unwrap_or_default();
        let is_collated = collation.is_none() && is_linguistic(&collation_name);

        // Any other word at this position names an operator class, such as `gin_trgm_ops`.
        let has_class =
            ![",", ")", "asc", "desc", "nulls", "with"].iter().any(|word| cursor.is_at(word));
        let operator_class = if has_class { cursor.read_key()?.name } else { String::new() };

        // Record the class with its normalized parameters, as in `gist_trgm_ops siglen=32`.
        let mut class_clause = operator_class.clone();
        if cursor.is_at("(") {
            class_clause +=
                &format!(" {}", cursor.take_group()?.replace([' ', '\''], "").to_lowercase());
        }
        let is_descending = cursor.eat_any(&["asc", "desc"]) == Some("desc");
        let nulls = cursor.eat_any(&["nulls first", "nulls last"]).unwrap_or_default();
        self.key_options.extend([collation_name, class_clause, nulls.to_owned()]);
        Ok(IndexKey {
            source,
            is_expression,
            is_descending,
            operator_class,
            is_collated,
            collation,
        })
    }

    /// Reads what can follow the keys, except `WHERE`.
    pub(super) fn read_options(&mut self, cursor: &mut StatementCursor<'c>) -> SqlResult<()> {
        if cursor.eat("include") {
            self.included = cursor.read_group(StatementCursor::read_name)?;
        }
        self.has_equal_nulls = read_null_treatment(cursor);
        if cursor.eat("with") {
            self.options = Some(*cursor);
            cursor.take_group()?;
        }
        cursor.eat_default_tablespace("tablespace");
        cursor.eat_default_tablespace("using index tablespace");
        Ok(())
    }
}

impl DefinitionReader {
    /// Records the clauses of the new index `name`.
    pub(super) fn annotate_index(
        &mut self,
        table: &FullName,
        name: &str,
        clauses: IndexClauses<'_>,
    ) -> SqlResult<()> {
        // A key does not store a built-in collation with which it overrides that of its column.
        if let Some(declared) = self.model.tables().get(table)
            && let Some(index) = declared.indexes.iter().find(|it| it.name == name)
            && index.restricts_rows()
            && index.keys.iter().zip(clauses.key_options.iter().step_by(3)).any(|(key, written)| {
                !written.is_empty() && key.collation.is_none() && declared.is_nondeterministic(key)
            })
        {
            let what = "this collation on a unique key over a nondeterministic column";
            return Err(refuse(what, "Put the key and its COLLATE clause in parentheses."));
        }
        let object = ObjectName::Relation(table.clone());
        let part = ObjectPart::new(PartKind::Index, name);
        for (kind, values) in [
            (AnnotationKind::KeyOptions, clauses.key_options),
            (AnnotationKind::IncludedColumns, clauses.included),
        ] {
            if values.iter().any(|value| !value.is_empty()) {
                self.annotate_object(&object, part.clone(), kind, Some(values));
            }
        }
        match clauses.options {
            Some(list) => self.annotate_options(list, table, part, OptionChange::Set),
            None => Ok(()),
        }
    }
}
