//! PostgreSQL's system columns, in the idioms that applications use: `ctid` tells duplicate rows
//! apart, `xmin` changes with each version of a row, and `RETURNING xmax = 0` tells whether an
//! upsert inserted its row.

use super::QueryBinder;
use crate::builtins::find_overloads;
use crate::plan::{BoundExpr, ExprKind};
use crate::syntax::program::TRANSITION_TABLES;
use crate::syntax::tree::SyntaxExpr;
use crate::system::RELATION_OID_FUNCTION;
use crate::{DOCUMENT_ID_COLUMN, IndexKind, SqlResult, SqlType, SqlValue, TableField};

/// What a table's marker slot holds. That is the extra slot after its columns.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum SystemColumn {
    /// The ID of the document, in a scan.
    RowKey,
    /// In `RETURNING`, 0 unless the row was deleted, or updated by `ON CONFLICT`.
    WasUpdated,
}

/// Whether `expression` contains a call of the built-in function `name`.
fn calls_built_in(expression: &BoundExpr, name: &str) -> bool {
    expression.any(&mut |kind| match kind {
        ExprKind::BuiltIn(function) => find_overloads(name).contains(*function),
        _ => false,
    })
}

/// Whether `expression` is a literal of PostgreSQL's type `tid`, such as `'(0,1)'`.
fn is_row_location(expression: &BoundExpr) -> bool {
    let ExprKind::Constant(value @ SqlValue::Text(_)) = &expression.kind else { return false };
    let pair = value.str().strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
    let Some((block, offset)) = pair.and_then(|it| it.split_once(',')) else { return false };
    block.trim().parse::<u32>().is_ok() && offset.trim().parse::<u16>().is_ok()
}

impl QueryBinder<'_> {
    /// Refuses a comparison that takes `ctid` for a physical location, or `xmin` for a transaction
    /// ID. They are a document ID and a revision, so the result would be meaningless.
    pub(super) fn check_system_comparison(&self, operands: &[BoundExpr]) -> SqlResult<()> {
        let mut slots = operands.iter().filter_map(BoundExpr::as_slot);
        if operands.iter().any(is_row_location)
            && slots.any(|slot| self.system_columns.contains(&(slot, SystemColumn::RowKey)))
        {
            refuse!("comparing ctid with a physical location", "Use the primary key.");
        }
        let calls = |name: &str| operands.iter().any(|it| calls_built_in(it, name));
        if calls("pg_catalog.xmin") && (calls("txid_current") || calls("pg_current_xact_id")) {
            refuse!("comparing xmin with a transaction ID", "Store txid_current() in a column.");
        }
        Ok(())
    }

    /// The type that `written` has in PostgreSQL, if it was bound as a system column.
    pub(super) fn find_system_type(
        &self,
        written: &SyntaxExpr,
        bound: &BoundExpr,
    ) -> Option<&'static str> {
        let SyntaxExpr::Name(path, _) = written else { return None };
        let is_marker = self.system_columns.iter().any(|(slot, _)| bound.as_slot() == Some(*slot));
        match path.last()?.as_str() {
            "ctid" if is_marker => Some("tid"),
            "xmax" if is_marker => Some("xid"),
            "xmin" if calls_built_in(bound, "pg_catalog.xmin") => Some("xid"),
            _ => None,
        }
    }

    /// Binds `path` if it is `TG_RELID` in a trigger function. That is not a variable, so that only
    /// the triggers that use it need the system catalog.
    pub(super) fn bind_trigger_relation(
        &mut self,
        path: &[String],
    ) -> SqlResult<Option<BoundExpr>> {
        if !matches!(path, [name] if name == "tg_relid") {
            return Ok(None);
        }
        let program = self.program;
        if program.find_variable(self.variable_scope, None, "tg_relid").is_some() {
            return Ok(None);
        }
        let trigger_scope = program.find_variable(self.variable_scope, None, TRANSITION_TABLES);
        let slots = ["tg_table_schema", "tg_table_name"]
            .map(|name| program.find_variable(trigger_scope, None, name));
        let [Some(schema), Some(table)] = slots else { return Ok(None) };
        let arguments = vec![self.bind_variable(schema), self.bind_variable(table)];
        self.call_built_in(RELATION_OID_FUNCTION, arguments).map(Some)
    }

    /// Binds `path` if it names a system column of the nearest table that has it.
    pub(super) fn bind_system_column(&mut self, path: &[String]) -> SqlResult<Option<BoundExpr>> {
        let (column, result, qualifier) = match path {
            [rest @ .., name] if ["ctid", "xmin", DOCUMENT_ID_COLUMN].contains(&name.as_str()) => {
                (SystemColumn::RowKey, SqlType::Text, rest)
            }
            [rest @ .., name] if name == "xmax" => (SystemColumn::WasUpdated, SqlType::Int4, rest),
            _ => return Ok(None),
        };
        let mut relations = self.scopes.iter().rev().flat_map(|scope| &scope.relations);
        let relation = relations.find(|relation| {
            qualifier.last().is_none_or(|name| *name == relation.name)
                && self.system_columns.contains(&(relation.marker, column))
        });
        let Some(relation) = relation.cloned() else { return Ok(None) };
        if path.last().is_some_and(|name| name == DOCUMENT_ID_COLUMN) {
            let indexes = relation.table.iter().flat_map(|table| &table.definition.indexes);
            for field in
                indexes.filter(|it| it.kind == IndexKind::Primary).flat_map(|it| &it.fields)
            {
                let TableField::Column(at) = *field else { continue };
                let column_type = relation.row_type.fields[at].1.clone();
                self.record_reads(&BoundExpr::slot(relation.base + at, column_type));
            }
        } else {
            // As in PostgreSQL, it needs the privilege to read the whole table.
            self.record_reads(&relation.build_row());
        }
        let marker = self.record_use(BoundExpr::slot(relation.marker, result))?;
        if path.last().is_none_or(|name| name != "xmin") {
            return Ok(Some(marker));
        }
        let Some(table) = relation.table.filter(|it| !self.is_written(it)) else {
            refuse!("xmin of a table that a WITH clause modifies", "Use two statements.")
        };
        let text = |it: &str| BoundExpr::constant(SqlValue::text(it), SqlType::Text);
        let arguments = vec![text(&table.definition.schema), text(&table.definition.name), marker];
        self.call_built_in("pg_catalog.xmin", arguments).map(Some)
    }
}
