//! `ALTER TABLE ... RENAME COLUMN`, and the uses of columns in policies and views.

use std::collections::BTreeMap;

use aerodb_sql::{SqlError, SqlResult};

use super::column_edits::ColumnEdit;
use super::cursor::{StatementCursor, refuse};
use super::model::{ObjectKey, ValueSource};
use super::query_names::{QueryNames, apply_edits};
use super::reader::DefinitionReader;
use super::render::quote_name;
use super::tables::USE_COLLECTION_API;
use crate::definitions::tokens::tokenize;

impl DefinitionReader {
    /// Whether each table has the column `name`.
    pub(super) fn list_column_holders(&self, name: &str) -> BTreeMap<ObjectKey, bool> {
        let tables = self.model.tables.iter();
        tables.map(|(key, table)| (key.clone(), table.find_column(name).is_some())).collect()
    }

    /// Qualifies the uses of `name` in the policies and views that read the table `key`, which is
    /// about to get such a column. They would otherwise come to mean that column.
    pub(super) fn qualify_captured(&mut self, key: &ObjectKey, name: &str) -> SqlResult<()> {
        let holders = self.list_column_holders(name);
        self.edit_queries(name, |names, _| {
            let mut reads = names.relations.iter().filter(|it| it.written.is_some());
            if !reads.any(|relation| relation.key.as_ref() == Some(key)) {
                return Ok(Vec::new());
            }
            let uses = names.find_columns(name, |table| holders.get(table).copied()).into_iter();
            let edits = uses.filter(|used| used.can_be_captured && used.is_certain).map(|used| {
                let at = used.token.offset;
                (at..at, quote_name(&used.relation.label) + ".")
            });
            Ok(edits.collect())
        })
    }

    /// Makes policies and views follow a column that is about to be renamed.
    fn follow_column(&mut self, key: &ObjectKey, from: &str, to: &str) -> SqlResult<()> {
        let holders = self.list_column_holders(from);
        self.edit_queries(from, |names, query| {
            let uses = names.find_columns(from, |table| holders.get(table).copied());
            let mut edits = Vec::new();
            for used in uses.iter().filter(|used| used.relation.key.as_ref() == Some(key)) {
                if !used.is_certain {
                    let what = format!("renaming column {from}, which {} may read,", query.subject);
                    return Err(refuse(&what, "Drop that first, and create it again afterwards."));
                }
                let mut name = quote_name(to);
                if used.can_be_captured {
                    name = format!("{}.{name}", quote_name(&used.relation.label));
                }
                if used.names_output {
                    name = format!("{name} as {}", quote_name(from));
                }
                edits.push((used.token.offset..used.token.end, name));
            }
            Ok(edits)
        })
    }

    /// Reads what follows `RENAME`.
    pub(super) fn rename_column(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &ObjectKey,
    ) -> SqlResult<()> {
        cursor.eat("column");
        let from = cursor.read_name()?;
        cursor.expect("to")?;
        let to = cursor.read_name()?;
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        table.require_column(&from)?;
        if table.find_column(&to).is_some() {
            return Err(SqlError::new("42701", format!("column \"{to}\" already exists")));
        }
        self.begin_source_edits()?;
        self.qualify_captured(key, &to)?;
        self.follow_column(key, &from, &to)?;
        self.rename_trigger_column(key, &from, &to)?;
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        table.require_column(&from)?.name.clone_from(&to);
        for columns in [&mut table.inexact_columns, &mut table.rewritten_columns] {
            if columns.remove(&from) {
                columns.insert(to.clone());
            }
        }
        table.column_edits.push(ColumnEdit::Rename { from: from.clone(), to: to.clone() });
        table.column_grants.rename_column(&from, Some(&to));
        let rename = |name: &mut String| {
            if *name == from {
                name.clone_from(&to);
            }
        };
        let substitute = |source: &mut String| *source = replace_column(source, key, &from, &to);
        table.primary_key.iter_mut().for_each(rename);
        table
            .foreign_keys
            .iter_mut()
            .flat_map(|it| it.columns.iter_mut().chain(&mut it.assigned_on_delete))
            .for_each(rename);
        table.checks.iter_mut().map(|it| &mut it.expression).for_each(substitute);
        table.partitioning.iter_mut().map(|it| &mut it.key).for_each(substitute);
        for column in &mut table.columns {
            if let ValueSource::Generated(expression) = &mut column.source {
                substitute(expression);
            }
        }
        for index in &mut table.indexes {
            index.condition.iter_mut().for_each(substitute);
            index.included.iter_mut().for_each(rename);
            for part in &mut index.keys {
                if part.is_expression {
                    substitute(&mut part.source);
                } else {
                    rename(&mut part.source);
                }
            }
        }
        let references = self.model.tables.values_mut().flat_map(|it| &mut it.foreign_keys);
        references.filter(|it| it.table == *key).flat_map(|it| &mut it.referred).for_each(rename);
        let owners = self.model.sequences.values_mut().filter_map(|it| it.owner.as_mut());
        owners.filter(|it| it.0 == *key).map(|it| &mut it.1).for_each(rename);
        Ok(())
    }
}

/// Replaces a column in an expression that reads only the table `key`.
pub(super) fn replace_column(expression: &str, key: &ObjectKey, from: &str, to: &str) -> String {
    let tokens = tokenize(expression);
    let names = QueryNames::read(&tokens, Some(key));
    let uses = names.find_columns(from, |_| Some(true)).into_iter();
    apply_edits(
        expression,
        uses.map(|it| (it.token.offset..it.token.end, quote_name(to))).collect(),
    )
}
