//! Prints queries: `WITH`, set operations, `VALUES` and limits.
//!
//! A query is printed in two steps, because the type of a literal can come from the other side of a
//! set operation: `SELECT NULL UNION SELECT 1` prints `NULL::integer`. `open_query` prints
//! everything except the select list, and `close_query` inserts that list.

use sqlparser::ast::{self, Expr, SetExpr};

use super::column_names::UNNAMED_COLUMN;
use super::expr::is_null;
use super::from::list_names;
use super::layout::LayoutPiece::{Indent, Line, Margin};
use super::layout::{
    QUERY_INDENT, TextLayout, join_lines, join_list, join_with, start_clause, start_line,
};
use super::overloads::find_common_type;
use super::printed::{ExprForm, PrintedExpr};
use super::printer::{DefinitionPrinter, read_ident, report_unprintable};
use super::select::{SortKey, find_output, list_sort_keys};
use super::types::{ResolvedType, TypedField};
use crate::base::SqlResult;
use crate::base::limits::with_stack;
use crate::base::quoting::quote_printed;
use crate::syntax::lower::grouping::match_call;
use crate::syntax::rewrite::normalize::{QUERY_MARKER, WITH_TIES};

/// How the output columns of a query are labelled.
#[derive(Clone, Copy)]
pub(super) struct ColumnLabels<'n> {
    /// The columns of a view, which replace the query's own names.
    pub(super) names: &'n [String],
    /// Whether anything can refer to the names, so that even `?column?` is printed.
    pub(super) are_visible: bool,
}

impl ColumnLabels<'static> {
    pub(super) const VISIBLE: Self = Self { names: &[], are_visible: true };
    pub(super) const HIDDEN: Self = Self { names: &[], are_visible: false };
}

pub(super) struct OutputColumn {
    pub(super) name: String,
    pub(super) value: PrintedExpr,
}

/// A query whose select list is not printed yet, because a set operation can type its literals.
#[derive(Default)]
pub(super) struct OpenQuery {
    /// The text before the select list.
    pub(super) head: TextLayout,
    pub(super) outputs: Vec<OutputColumn>,
    /// False for `VALUES` and set operations, whose `outputs` have only names and types.
    pub(super) has_select_list: bool,
    /// The text after the select list.
    pub(super) tail: TextLayout,
    /// Whether it has `WITH`, `ORDER BY` or a limit.
    pub(super) has_clauses: bool,
    /// The operator, such as `UNION ALL`, of a set operation without `WITH`, `ORDER BY` or a limit.
    pub(super) set_operator: Option<String>,
}

pub(super) struct PrintedQuery {
    pub(super) text: TextLayout,
    pub(super) columns: Vec<TypedField>,
}

/// A query without its parentheses: `(SELECT a ORDER BY a) LIMIT 1` has one body and two clauses.
struct QueryClauses<'q> {
    body: &'q SetExpr,
    with: Option<&'q ast::With>,
    order: &'q [ast::OrderByExpr],
    limit: Option<&'q Expr>,
    offset: Option<&'q Expr>,
}

impl OutputColumn {
    fn without_text(name: String, result: ResolvedType) -> Self {
        Self { name, value: PrintedExpr::new(TextLayout::default(), ExprForm::Closed, result) }
    }
}

impl PrintedQuery {
    pub(super) fn find_only_type(&self) -> SqlResult<ResolvedType> {
        match &self.columns[..] {
            [only] => Ok(only.field_type.clone()),
            _ => Err(report_unprintable("a subquery that returns a row")),
        }
    }
}

impl<'q> QueryClauses<'q> {
    fn from_body(body: &'q SetExpr) -> SqlResult<Self> {
        match body {
            SetExpr::Query(query) => Self::from_query(query),
            _ => Ok(Self { body, with: None, order: &[], limit: None, offset: None }),
        }
    }

    fn from_query(query: &'q ast::Query) -> SqlResult<Self> {
        if !query.locks.is_empty() {
            return Err(report_unprintable("a locking clause"));
        }
        let mut clauses = Self::from_body(&query.body)?;
        let mut is_repeated = false;
        // A CTE named `QUERY_MARKER` was inserted by our parser, and is not part of the source.
        if let Some(with) = &query.with
            && with.cte_tables.iter().all(|cte| cte.alias.name.value != QUERY_MARKER)
        {
            is_repeated |= clauses.with.replace(with).is_some();
        }
        if let Some(ast::OrderBy { kind: ast::OrderByKind::Expressions(keys), .. }) =
            &query.order_by
        {
            is_repeated |= !clauses.order.is_empty();
            clauses.order = keys;
        }
        if let Some(ast::LimitClause::LimitOffset { limit, offset, .. }) = &query.limit_clause {
            is_repeated |= clauses.limit.is_some() || clauses.offset.is_some();
            clauses.limit = limit.as_ref();
            clauses.offset = offset.as_ref().map(|offset| &offset.value);
        }
        if is_repeated { Err(report_unprintable("a repeated clause")) } else { Ok(clauses) }
    }
}

impl DefinitionPrinter<'_> {
    pub(super) fn print_query(
        &mut self,
        query: &ast::Query,
        labels: ColumnLabels<'_>,
    ) -> SqlResult<PrintedQuery> {
        let open = self.open_query(&QueryClauses::from_query(query)?, labels)?;
        Ok(self.close_query(open, labels))
    }

    fn open_query(
        &mut self,
        clauses: &QueryClauses<'_>,
        labels: ColumnLabels<'_>,
    ) -> SqlResult<OpenQuery> {
        // Only the outermost query of a view can omit the name of its only relation. Hidden
        // labels also imply nesting, as in a subquery of an expression.
        let is_nested = !labels.are_visible || !self.outer_levels.is_empty();
        self.outer_levels.push(std::mem::take(&mut self.level));
        if let SetExpr::Select(select) = clauses.body {
            for joins in &select.from {
                self.reserve_item_names(joins);
            }
        }
        self.level.is_qualified = is_nested || self.level.item_names.len() != 1;
        let query = with_stack(|| self.print_clauses(clauses, labels));
        self.level = self.outer_levels.pop().unwrap_or_default();
        query
    }

    /// Gives the remaining literals the type `text`, and prints the select list. `AS` is omitted
    /// where an item already has the wanted name.
    fn close_query(&self, query: OpenQuery, labels: ColumnLabels<'_>) -> PrintedQuery {
        let mut items = Vec::new();
        let mut columns = Vec::new();
        for (position, output) in query.outputs.into_iter().enumerate() {
            let name = labels.names.get(position).cloned().unwrap_or(output.name);
            let value = self.default_to_text(output.value);
            let is_implied = match &value.form {
                ExprForm::Column(column) => column.field.name == name,
                _ => !labels.are_visible && name == UNNAMED_COLUMN,
            };
            // A whole row, `t.*`, gets a cast so that it does not expand to its columns.
            let item = self.protect_row(&value, &value.text);
            items.push(if is_implied { item } else { layout![item, " AS ", quote_printed(&name)] });
            columns.push(TypedField { name, field_type: value.result });
        }
        let mut text = query.head;
        if query.has_select_list && !items.is_empty() {
            text.push(&layout![" ", join_lines(&items)]);
        }
        text.push(&query.tail);
        PrintedQuery { text, columns }
    }

    fn print_clauses(
        &mut self,
        clauses: &QueryClauses<'_>,
        labels: ColumnLabels<'_>,
    ) -> SqlResult<OpenQuery> {
        let with = clauses.with.map(|with| self.print_with(with)).transpose()?;
        let mut query = match clauses.body {
            SetExpr::Select(select) => self.print_select(select, clauses.order, labels)?,
            SetExpr::Values(values) if clauses.order.is_empty() => {
                self.print_values(values, labels)?
            }
            SetExpr::SetOperation { left, op, set_quantifier, right } => {
                let all = if *set_quantifier == ast::SetQuantifier::All { " ALL" } else { "" };
                let mut query =
                    self.print_set_operation(left, format!("{op}{all}"), right, labels)?;
                query.tail = print_numbered_order(clauses.order, &query.outputs)?;
                query
            }
            _ => return Err(report_unprintable("this form of query")),
        };
        query.tail.push(&self.print_limits(clauses)?);
        // End the indentation that `print_select` or `print_values` started. The operands of a set
        // operation have ended theirs. This test must precede the reset of `set_operator` below.
        if query.set_operator.is_none() {
            query.tail.push(&Indent(-QUERY_INDENT));
        }
        if with.is_some() || !clauses.order.is_empty() || clauses.limit.or(clauses.offset).is_some()
        {
            query.has_clauses = true;
            query.set_operator = None;
        }
        query.head = layout![with.unwrap_or_default(), query.head];
        Ok(query)
    }

    /// Prints `OFFSET` and `LIMIT`, each on a new line, and hides their implicit casts to `int8`.
    fn print_limits(&mut self, clauses: &QueryClauses<'_>) -> SqlResult<TextLayout> {
        let mut text = TextLayout::default();
        if let Some(offset) = clauses.offset {
            text = layout![start_line(0), " OFFSET ", self.print_implied(offset, "int8")?];
        }
        let Some(limit) = clauses.limit else { return Ok(text) };
        // Our parser represents `WITH TIES` as a call around the row count.
        let clause = match match_call(limit, WITH_TIES).and_then(|mut it| it.pop()) {
            Some(count) => {
                layout![" FETCH FIRST (", self.print_implied(count, "int8")?, ") ROWS WITH TIES"]
            }
            None if is_null(limit) => layout![" LIMIT ALL"],
            None => layout![" LIMIT ", self.print_implied(limit, "int8")?],
        };
        Ok(layout![text, start_line(0), clause])
    }

    fn print_with(&mut self, with: &ast::With) -> SqlResult<TextLayout> {
        self.level.is_recursive = with.recursive;
        self.level.cte_names =
            with.cte_tables.iter().map(|it| read_ident(&it.alias.name)).collect();
        let mut items = Vec::new();
        for cte in &with.cte_tables {
            let name = read_ident(&cte.alias.name);
            let columns: Vec<_> = cte.alias.columns.iter().map(|it| read_ident(&it.name)).collect();
            let clauses = QueryClauses::from_query(&cte.query)?;
            // The recursive term reads rows that have the types of the first term.
            if with.recursive
                && let SetExpr::SetOperation { left, .. } = clauses.body
            {
                let mut first = QueryClauses::from_body(left)?;
                first.with = first.with.or(clauses.with);
                // Discard the text: this call only brings the columns into scope.
                self.print_cte(&name, &columns, &first)?;
            }
            let query = self.print_cte(&name, &columns, &clauses)?;
            let list =
                if columns.is_empty() { TextLayout::default() } else { list_names(&columns) };
            let hint = cte.materialized.as_ref().map(|it| format!("{it} ")).unwrap_or_default();
            items.push(layout![
                quote_printed(&name),
                list,
                " AS ",
                hint,
                "(",
                Line(0),
                query,
                Line(0),
                ")"
            ]);
        }
        let keywords = if with.recursive { "WITH RECURSIVE " } else { "WITH " };
        Ok(layout![Margin, keywords, join_list(items).indent(QUERY_INDENT), Line(0)])
    }

    /// Prints the query of a CTE, and brings the CTE into scope.
    fn print_cte(
        &mut self,
        name: &str,
        columns: &[String],
        clauses: &QueryClauses<'_>,
    ) -> SqlResult<TextLayout> {
        let open = self.open_query(clauses, ColumnLabels::VISIBLE)?;
        let mut query = self.close_query(open, ColumnLabels::VISIBLE);
        for (field, column) in query.columns.iter_mut().zip(columns) {
            field.name.clone_from(column);
        }
        self.level.ctes.insert(0, (name.to_owned(), query.columns));
        Ok(query.text)
    }

    fn print_values(
        &mut self,
        values: &ast::Values,
        labels: ColumnLabels<'_>,
    ) -> SqlResult<OpenQuery> {
        let mut rows = vec![Vec::new(); values.rows.len()];
        let mut outputs = Vec::new();
        for position in 0..values.rows.first().map_or(0, |row| row.content.len()) {
            let name = format!("column{}", position + 1);
            let written: Vec<_> =
                values.rows.iter().filter_map(|it| it.content.get(position)).collect();
            if labels.names.get(position).is_some_and(|label| *label != name)
                || written.iter().any(|it| matches!(it, Expr::QualifiedWildcard(..)))
            {
                return Err(report_unprintable("this form of VALUES"));
            }
            let mut column = self.print_all(written)?;
            outputs.push(OutputColumn::without_text(name, self.unify(&mut column)?));
            for (row, value) in rows.iter_mut().zip(&column) {
                row.push(self.protect_row(value, value.uncast()));
            }
        }
        let list = join_list(rows.into_iter().map(|row| layout!["(", join_with(row, ","), ")"]));
        let head = layout![Indent(QUERY_INDENT), Margin, "VALUES ", list];
        Ok(OpenQuery { head, outputs, ..OpenQuery::default() })
    }

    fn print_set_operation(
        &mut self,
        left: &SetExpr,
        operator: String,
        right: &SetExpr,
        labels: ColumnLabels<'_>,
    ) -> SqlResult<OpenQuery> {
        let right_labels = ColumnLabels { are_visible: false, ..labels };
        let mut left = self.open_query(&QueryClauses::from_body(left)?, labels)?;
        let mut right = self.open_query(&QueryClauses::from_body(right)?, right_labels)?;
        let mut outputs = Vec::new();
        for (first, second) in left.outputs.iter_mut().zip(&mut right.outputs) {
            let common =
                find_common_type(&[first.value.result.clone(), second.value.result.clone()])
                    .ok_or_else(|| {
                        report_unprintable("columns that have no common type in PostgreSQL")
                    })?;
            // Only literals show their conversion.
            for value in [&mut first.value, &mut second.value] {
                if value.result.is_unknown() {
                    *value = self.convert(value.clone(), &common)?;
                }
            }
            outputs.push(OutputColumn::without_text(first.name.clone(), common));
        }
        let is_left_nested = left.set_operator.as_ref().is_some_and(|own| *own != operator);
        let is_right_nested = right.set_operator.is_some();
        let nest = |side: &TextLayout| {
            layout!["(", layout![Line(0), side].indent(QUERY_INDENT), Line(0), ")"]
        };
        let left = self.close_operand(left, labels);
        let right = self.close_operand(right, right_labels);
        let head = layout![
            if is_left_nested { layout![nest(&left), " "] } else { layout![left, " ", Line(0)] },
            operator,
            " ",
            if is_right_nested { nest(&right) } else { layout![Line(0), right] },
        ];
        Ok(OpenQuery { head, outputs, set_operator: Some(operator), ..OpenQuery::default() })
    }

    fn close_operand(&self, operand: OpenQuery, labels: ColumnLabels<'_>) -> TextLayout {
        let has_clauses = operand.has_clauses;
        self.close_query(operand, labels).text.parenthesize_if(has_clauses)
    }
}

/// A set operation is sorted by the numbers of its columns.
fn print_numbered_order(
    order: &[ast::OrderByExpr],
    outputs: &[OutputColumn],
) -> SqlResult<TextLayout> {
    let mut keys = Vec::new();
    for key in order {
        let position =
            find_output(&key.expr, outputs).ok_or_else(|| report_unprintable("this sort key"))?;
        keys.push(SortKey::new(layout![(position + 1).to_string()], key));
    }
    if keys.is_empty() {
        return Ok(TextLayout::default());
    }
    Ok(layout![start_clause("ORDER BY"), list_sort_keys(&keys)])
}
