//! PostgreSQL's system columns: `ctid` identifies a version of a row, `xmin` the transaction that
//! wrote it, and `RETURNING xmax = 0` tells whether an upsert inserted its row.
//!
//! A scan provides only the row's key, so `ctid` and `xmin` are calls that look up the version.
//! Comparisons of `ctid` use the key where they can, which saves a lookup for each scanned row.

use crate::base::SqlResult;
use crate::bind::QueryBinder;
use crate::bind::expr::casts::convert;
use crate::builtins::find_overloads;
use crate::builtins::session::relations::{
    CTID_FUNCTION, RESOLVE_CTID_FUNCTION, WRITTEN_XMIN_FUNCTION, XMIN_FUNCTION,
};
use crate::catalog::system::RELATION_OID_FUNCTION;
use crate::catalog::{DOCUMENT_ID_COLUMN, TableField};
use crate::plan::patterns::is_call;
use crate::plan::{BoundExpr, ExprKind, ValueComparison};
use crate::syntax::keywords::IndexKind;
use crate::syntax::program::TRANSITION_TABLES;
use crate::syntax::tree::SyntaxExpr;
use crate::value::{BaseType, DeclaredType, SqlType, SqlValue};

/// What a table's marker slot holds. That is the extra slot after its columns.
#[derive(Clone, Copy, PartialEq)]
pub(in crate::bind) enum SystemColumn {
    /// The ID of the document, in a scan.
    RowKey,
    /// In `RETURNING`, 0 unless the row was deleted, or updated by `ON CONFLICT`.
    WasUpdated,
    /// Accompanies `WasUpdated` if every returned row is a new version.
    NewVersion,
}

/// The position of the row's key in a call for `ctid` or `xmin`, after the schema and the table.
const KEY_OPERAND: usize = 2;
/// The `xmin` of catalog rows, which no transaction writes. PostgreSQL's initial rows have it too.
const BOOTSTRAP_TRANSACTION_ID: i64 = 1;

/// The key of the row whose `ctid` is `expression`. A scan sees one version of each row, so both
/// form the same groups.
pub(in crate::bind) fn find_ctid_key(expression: &BoundExpr) -> Option<&BoundExpr> {
    if is_call(expression, CTID_FUNCTION) { expression.operands.get(KEY_OPERAND) } else { None }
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
    /// ID. They are derived from a revision, so the result would be meaningless.
    pub(in crate::bind) fn check_system_comparison(&self, operands: &[BoundExpr]) -> SqlResult<()> {
        let mut slots = operands.iter().filter_map(BoundExpr::as_slot);
        if operands.iter().any(is_row_location)
            && (operands.iter().any(|it| is_call(it, CTID_FUNCTION))
                || slots.any(|slot| self.system_columns.contains(&(slot, SystemColumn::RowKey))))
        {
            refuse!("comparing ctid with a physical location", "Use the primary key.");
        }
        let calls = |name: &str| operands.iter().any(|it| calls_built_in(it, name));
        if (calls(XMIN_FUNCTION) || calls(WRITTEN_XMIN_FUNCTION))
            && (calls("txid_current") || calls("pg_current_xact_id"))
        {
            refuse!("comparing xmin with a transaction ID", "Store txid_current() in a column.");
        }
        Ok(())
    }

    /// Rewrites the operands of a comparison or an `IN` list that tests `ctid`.
    pub(in crate::bind) fn resolve_row_versions(
        &mut self,
        symbol: &str,
        operands: &mut [BoundExpr],
    ) -> SqlResult<()> {
        match operands {
            [column, values @ ..] if symbol == "in" => {
                self.resolve_compared_ctids(column, values)?;
            }
            [left, right] if ValueComparison::from_symbol(symbol).is_some() => {
                if self.can_compare_keys(left, right) {
                    *left = left.operands.remove(KEY_OPERAND);
                    *right = right.operands.remove(KEY_OPERAND);
                } else if !matches!(symbol, "<" | "<=" | ">" | ">=") {
                    self.resolve_compared_ctids(left, std::slice::from_mut(right))?;
                    self.resolve_compared_ctids(right, std::slice::from_mut(left))?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Whether both are the `ctid` of one table, and are ordered like their keys. Text keys are
    /// not: the collation weighs the version before the case of the key.
    fn can_compare_keys(&self, left: &BoundExpr, right: &BoundExpr) -> bool {
        if !is_call(left, CTID_FUNCTION)
            || !is_call(right, CTID_FUNCTION)
            || left.operands[..KEY_OPERAND] != right.operands[..KEY_OPERAND]
        {
            return false;
        }
        let marker = left.operands[KEY_OPERAND].as_slot();
        let mut relations = self.scopes.iter().flat_map(|scope| &scope.relations);
        let relation = relations.find(|it| Some(it.marker) == marker);
        let Some(table) = relation.and_then(|it| it.table.as_ref()) else { return false };
        let primary = table.definition.indexes.iter().filter(|it| it.kind == IndexKind::Primary);
        primary.flat_map(|index| &index.fields).all(|field| {
            let TableField::Column(at) = *field else { return false };
            table.field_types[at].base() != SqlType::Text
        })
    }

    /// If `column` is `ctid`, replaces it and the `values` that it may equal by row keys.
    pub(in crate::bind) fn resolve_compared_ctids(
        &mut self,
        column: &mut BoundExpr,
        values: &mut [BoundExpr],
    ) -> SqlResult<()> {
        let has_strings = |value: &BoundExpr| {
            let element = value.result.element().unwrap_or(&value.result);
            matches!(element, SqlType::Text | SqlType::Varchar(_) | SqlType::Unknown)
        };
        if !is_call(column, CTID_FUNCTION) || !values.iter().all(has_strings) {
            return Ok(());
        }
        for value in values {
            let mut arguments = column.operands[..KEY_OPERAND].to_vec();
            arguments.push(convert(value.clone(), &value.result.or_text())?);
            *value = self.call_built_in(RESOLVE_CTID_FUNCTION, arguments)?;
        }
        *column = column.operands.remove(KEY_OPERAND);
        Ok(())
    }

    /// The type that `written` has in PostgreSQL, if it was bound as a system column.
    pub(in crate::bind) fn find_system_type(
        &self,
        written: &SyntaxExpr,
        bound: &BoundExpr,
    ) -> Option<&'static str> {
        let SyntaxExpr::Name(path, _) = written else { return None };
        let is_marker = self.system_columns.iter().any(|(slot, _)| bound.as_slot() == Some(*slot));
        match path.last()?.as_str() {
            "ctid" if is_marker || is_call(bound, CTID_FUNCTION) => Some("tid"),
            "xmax" if is_marker => Some("xid"),
            _ if bound.declared.base == BaseType::TransactionId => Some("xid"),
            _ => None,
        }
    }

    /// Binds `path` if it is `TG_RELID` in a trigger function. That is not a variable, so that only
    /// the triggers that use it need the system catalog.
    pub(in crate::bind) fn bind_trigger_relation(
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

    /// Binds `path` if it is `tableoid` or `xmin`, and the nearest table is a system relation.
    fn bind_catalog_column(&mut self, path: &[String]) -> SqlResult<Option<BoundExpr>> {
        let [qualifier @ .., name] = path else { return Ok(None) };
        if name != "tableoid" && name != "xmin" {
            return Ok(None);
        }
        let mut relations = self.scopes.iter().rev().flat_map(|scope| &scope.relations);
        let relation = relations.find(|relation| {
            relation.table.is_some() && qualifier.last().is_none_or(|it| *it == relation.name)
        });
        let Some(relation) = relation.cloned() else { return Ok(None) };
        let Some(table) = relation.table.as_ref().filter(|it| it.is_system) else {
            return Ok(None);
        };
        let mut declared = DeclaredType::default();
        let value = if name == "xmin" {
            declared.base = BaseType::TransactionId;
            BoundExpr::constant(SqlValue::Int(BOOTSTRAP_TRANSACTION_ID), SqlType::Int8)
        } else {
            let text = |it: &str| BoundExpr::constant(SqlValue::text(it), SqlType::Text);
            let names = vec![text(&table.definition.schema), text(&table.definition.name)];
            self.call_built_in(RELATION_OID_FUNCTION, names)?
        };
        self.record_use(relation.null_if_missing(value).declared_as(declared)).map(Some)
    }

    /// Binds `path` if it names a system column of the nearest table that has it.
    pub(in crate::bind) fn bind_system_column(
        &mut self,
        path: &[String],
    ) -> SqlResult<Option<BoundExpr>> {
        if let Some(column) = self.bind_catalog_column(path)? {
            return Ok(Some(column));
        }
        let (column, result, qualifier) = match path {
            [rest @ .., name] if ["ctid", "xmin", DOCUMENT_ID_COLUMN].contains(&name.as_str()) => {
                (SystemColumn::RowKey, SqlType::Text, rest)
            }
            [rest @ .., name] if name == "xmax" => (SystemColumn::WasUpdated, SqlType::Int4, rest),
            _ => return Ok(None),
        };
        let is_xmin = path.last().is_some_and(|name| name == "xmin");
        let is_returned_xmin = |marker: usize| {
            is_xmin && self.system_columns.contains(&(marker, SystemColumn::NewVersion))
        };
        let mut relations = self.scopes.iter().rev().flat_map(|scope| &scope.relations);
        let relation = relations.find(|relation| {
            qualifier.last().is_none_or(|name| *name == relation.name)
                && (self.system_columns.contains(&(relation.marker, column))
                    || is_returned_xmin(relation.marker))
        });
        let Some(relation) = relation.cloned() else { return Ok(None) };
        let is_new_version = is_returned_xmin(relation.marker);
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
        if !is_xmin && path.last().is_none_or(|name| name != "ctid") {
            return Ok(Some(marker));
        }
        let Some(table) = relation.table.filter(|it| !it.is_temporary) else {
            if is_xmin {
                refuse!("xmin of a temporary table", "Keep a version in a column.");
            }
            // Each version of a temporary row has its own key.
            return Ok(Some(marker));
        };
        let text = |it: &str| BoundExpr::constant(SqlValue::text(it), SqlType::Text);
        let arguments = vec![text(&table.definition.schema), text(&table.definition.name), marker];
        if !is_xmin {
            return self.call_built_in(CTID_FUNCTION, arguments).map(Some);
        }
        let xmin = if is_new_version {
            self.call_built_in(WRITTEN_XMIN_FUNCTION, Vec::new())?
        } else if self.is_written(&table) {
            refuse!("xmin of a table that a WITH clause modifies", "Use two statements.")
        } else {
            self.call_built_in(XMIN_FUNCTION, arguments)?
        };
        Ok(Some(xmin.declared_as(BaseType::TransactionId.into())))
    }
}
