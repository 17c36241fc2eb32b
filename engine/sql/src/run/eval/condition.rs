//! Evaluates the SQL condition of a row-level security policy, outside any statement.
//!
//! [`RowCondition::bind`] binds the expression as `SELECT expression FROM table`.
//! [`SqlSession::fold_condition`] then replaces the parts that do not read the row, such as
//! `auth.uid()`, by constants, and [`SqlSession::test_condition`] evaluates the rest for each row.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use crate::base::limits::with_stack;
use crate::base::quoting::quote_always;
use crate::base::{SqlResult, contain_panics, sqlstate};
use crate::bind::bind_query;
use crate::catalog::{SqlCatalog, SqlTable, TableField};
use crate::plan::{BoundExpr, BoundQuery, ExprKind, PlanNode, ValueComparison};
use crate::run::{QueryFrame, SqlSession};
use crate::syntax::commands::definitions::{SqlStatement, TopLevelSyntax, parse_standalone};
use crate::syntax::mentions::{list_relations, names_whole_row, read_name};
use crate::syntax::tokens::{tokenize, with_parser_stack};
use crate::value::{SqlType, SqlValue};

/// A condition whose names are resolved in one catalog.
#[derive(Clone, Debug)]
pub struct RowCondition {
    expr: BoundExpr,
    /// The slots that hold the row's fields. The slot after them is for the row's key, and is
    /// non-null whenever a row is present.
    row_slots: Range<usize>,
    /// The query that selects `expr` from the table.
    query: Arc<BoundQuery>,
    variable_count: usize,
    /// For a schemaless table, every word in the condition, because any of them can name an
    /// undeclared field.
    names: Option<BTreeSet<String>>,
    tables: Vec<u32>,
}

impl RowCondition {
    /// Fails unless `source` is one expression that the interpreter can parse.
    pub fn check_syntax(source: &str) -> SqlResult<()> {
        contain_panics(|| {
            let tokens = tokenize(source)?;
            with_parser_stack(|| parse_standalone(&tokens, &[])).map(drop)
        })
    }

    /// Resolves `source` for the rows of `table`. Without a table, it cannot name columns.
    pub fn bind(catalog: &SqlCatalog, table: Option<&SqlTable>, source: &str) -> SqlResult<Self> {
        // This also ensures that `source` cannot close the parenthesis around it.
        Self::check_syntax(source)?;
        let from = table.map_or_else(String::new, |table| {
            format!(
                "from {}.{}",
                quote_always(&table.definition.schema),
                quote_always(&table.definition.name)
            )
        });
        // `and true` forces a boolean type, and the newline ends a trailing `--` comment.
        let mut statement = SqlStatement::parse(&format!("select ({source}\n) and true {from}"))?;
        // Literals get their values when a policy is defined, whatever the caller's time zone.
        if let TopLevelSyntax::Query(program) = &mut statement.0 {
            program.is_resolved_early = true;
        }
        contain_panics(|| Self::bind_statement(catalog, table, &statement, source))
    }

    fn bind_statement(
        catalog: &SqlCatalog,
        table: Option<&SqlTable>,
        statement: &SqlStatement,
        source: &str,
    ) -> SqlResult<Self> {
        let tokens = &tokenize(source)?;
        let TopLevelSyntax::Query(program) = &statement.0 else {
            bail!(sqlstate::SYNTAX_ERROR, "a policy's condition must be an expression")
        };
        let types = vec![SqlType::Void; program.variables.len()];
        let query = bind_query(catalog, None, program, 0, &types, &[]).0?;
        let found = match &query.plan {
            PlanNode::Unit => query.outputs.first().map(|expr| (expr, 0..0)),
            PlanNode::Project(input, outputs, _) => match (&**input, outputs.first()) {
                (PlanNode::Scan(scan), Some(expr)) => {
                    Some((expr, scan.base..scan.base + scan.table.width()))
                }
                _ => None,
            },
            _ => None,
        };
        let Some((expr, row_slots)) = found else {
            bail!(
                sqlstate::GROUPING_ERROR,
                "a policy cannot call aggregate, window or set-returning functions"
            )
        };
        let schemaless = table.filter(|table| table.definition.is_schemaless);
        if schemaless.is_some_and(|table| names_whole_row(tokens, &table.definition.name)) {
            refuse!(
                "a whole row of a schemaless collection in a policy",
                "Name each field, as in collection.field."
            );
        }
        let expr = expr.clone();
        Ok(Self {
            expr,
            row_slots,
            query: Arc::new(query),
            variable_count: types.len(),
            names: schemaless.map(|_| tokens.iter().filter_map(read_name).collect()),
            tables: list_relations(tokens)
                .filter_map(|name| Some(catalog.find_table(&name, None).ok()?.definition.id))
                .collect(),
        })
    }

    /// Returns the result of the condition if it is the same for all rows.
    pub fn as_constant(&self) -> Option<bool> {
        match &self.expr.kind {
            ExprKind::Constant(value) => Some(value.is_true()),
            _ => None,
        }
    }

    /// The fields that the condition reads. Undeclared fields are overestimated: every word in its
    /// source counts as one.
    pub fn list_fields(&self) -> Vec<TableField> {
        let mut positions = BTreeSet::new();
        // The callback returns false, so that `reads` visits every slot.
        self.expr.reads(|slot| {
            if self.row_slots.contains(&slot) {
                positions.insert(slot - self.row_slots.start);
            }
            false
        });
        // The last field of a schemaless row holds the undeclared ones.
        let names = self.names.as_ref().filter(|_| positions.remove(&(self.row_slots.len() - 1)));
        let undeclared = names.into_iter().flatten().cloned().map(TableField::Undeclared);
        positions.into_iter().map(TableField::Column).chain(undeclared).collect()
    }

    /// Lists the columns that a folded condition requires to equal a constant, each with that
    /// constant. It is null if no row can match.
    pub fn list_equalities(&self) -> Vec<(TableField, SqlValue)> {
        let mut equalities = Vec::new();
        let mut pending = vec![&self.expr];
        while let Some(expr) = pending.pop() {
            match (&expr.kind, &expr.operands[..]) {
                (ExprKind::And, operands) => pending.extend(operands),
                (ExprKind::Compare(ValueComparison::EQUAL), [left, right]) => {
                    equalities.extend(self.read_equality(left, right));
                    equalities.extend(self.read_equality(right, left));
                }
                _ => {}
            }
        }
        equalities
    }

    fn read_equality(
        &self,
        column: &BoundExpr,
        other: &BoundExpr,
    ) -> Option<(TableField, SqlValue)> {
        use SqlValue::{Enum, Int, Null, Text, Uuid};
        let ExprKind::Constant(value) = &other.kind else { return None };
        let (slot, value) = match (&column.kind, value) {
            (ExprKind::Slot(slot), Null | Int(_) | Text(_) | Uuid(_) | Enum(..)) => {
                (*slot, value.clone())
            }
            (ExprKind::Cast(SqlType::Uuid, SqlType::Text), Null | Text(_)) => {
                let uuid = SqlValue::parse(&value.to_string(), &SqlType::Uuid).unwrap_or(Null);
                (column.operands.first()?.as_slot()?, uuid)
            }
            _ => return None,
        };
        let is_column = self.names.is_none() && self.row_slots.contains(&slot);
        is_column.then(|| (TableField::Column(slot - self.row_slots.start), value))
    }

    /// The IDs of the tables that follow `FROM` or `JOIN` in its own subqueries.
    pub fn tables(&self) -> &[u32] {
        &self.tables
    }
}

fn varies_by_row(expr: &BoundExpr, keeps_calls: bool) -> bool {
    expr.reads(|_| true)
        || (keeps_calls && expr.any(&mut |kind| matches!(kind, ExprKind::Call(..))))
}

impl SqlSession<'_> {
    /// Returns `condition` with each part that does not read the row replaced by its value. If
    /// `keeps_calls` is set, calls of user-defined functions are not folded, except inside an
    /// uncorrelated subquery.
    pub fn fold_condition(
        &mut self,
        condition: &RowCondition,
        keeps_calls: bool,
    ) -> SqlResult<RowCondition> {
        self.with_row(condition, Vec::new(), |session, frame| {
            session.authorize_views(&condition.query.views)?;
            let mut folded = condition.clone();
            if varies_by_row(&folded.expr, keeps_calls) {
                session.fold_expr(frame, &mut folded.expr, keeps_calls, false)?;
            }
            if !varies_by_row(&folded.expr, keeps_calls) {
                let value = session.eval(frame, &folded.expr)?;
                folded.expr = BoundExpr::constant(value, SqlType::Bool);
            }
            Ok(folded)
        })
    }

    /// Whether `condition` is true for `row`.
    pub fn test_condition(
        &mut self,
        condition: &RowCondition,
        row: Vec<SqlValue>,
    ) -> SqlResult<bool> {
        self.with_row(condition, row, |session, frame| {
            Ok(session.eval(frame, &condition.expr)?.is_true())
        })
    }

    /// Calls `run` with a frame whose slots hold `row`. An empty `row` means that there is none.
    fn with_row<T>(
        &mut self,
        condition: &RowCondition,
        row: Vec<SqlValue>,
        run: impl FnOnce(&mut Self, &mut QueryFrame<'_>) -> SqlResult<T>,
    ) -> SqlResult<T> {
        self.enter(|session| {
            session.meter.spend(16 + condition.query.slot_count / 4)?;
            session.is_in_stored_expression = true;
            let variables = vec![SqlValue::Null; condition.variable_count];
            let mut frame = QueryFrame {
                variables: &variables,
                path: None,
                slots: vec![SqlValue::Null; condition.query.slot_count],
                used_slots: &condition.query.used_slots,
                buffers: vec![None; condition.query.buffer_count],
                ..QueryFrame::default()
            };
            if !row.is_empty() {
                frame.restore(condition.row_slots.clone(), row);
                frame.restore([condition.row_slots.end], [SqlValue::text("")]);
            }
            run(session, &mut frame)
        })
    }

    /// Folds the constants of `expr` in place. `is_in_let` is set below an [`ExprKind::Let`], whose
    /// subject has no value yet.
    fn fold_expr(
        &mut self,
        frame: &mut QueryFrame<'_>,
        expr: &mut BoundExpr,
        keeps_calls: bool,
        is_in_let: bool,
    ) -> SqlResult<()> {
        self.meter.spend(1)?;
        let varies = varies_by_row(expr, keeps_calls)
            || (is_in_let && expr.any(&mut |kind| matches!(kind, ExprKind::Subject)));
        if !varies {
            match self.eval(frame, expr) {
                Ok(value) => *expr = BoundExpr::constant(value, expr.result.clone()),
                // Keep the expression, so that it fails only for the rows that reach it.
                Err(error) if error.is_local() => {}
                Err(error) => return Err(error),
            }
            return Ok(());
        }
        let is_in_let = is_in_let || matches!(expr.kind, ExprKind::Let);
        // One true operand decides an `OR`, and one false operand decides an `AND`.
        let decisive = matches!(expr.kind, ExprKind::And | ExprKind::Or)
            .then(|| ExprKind::Constant(SqlValue::Bool(matches!(expr.kind, ExprKind::Or))));
        let mut operands = std::mem::take(&mut expr.operands);
        for operand in &mut operands {
            with_stack(|| self.fold_expr(frame, operand, keeps_calls, is_in_let))?;
            if decisive.as_ref() == Some(&operand.kind) {
                expr.kind = operand.kind.clone();
                return Ok(());
            }
        }
        expr.operands = operands;
        Ok(())
    }
}
