//! Prints one `SELECT`, with its grouping and sort keys.
//!
//! PostgreSQL prints the expression that a key refers to. So `SELECT lower(a) ... ORDER BY 1` gets
//! `ORDER BY (lower(a))`. It also expands `*`, and drops repeated keys.

use std::collections::BTreeSet;

use sqlparser::ast::{self, Expr, SelectItem};

use super::casts::read_number;
use super::layout::{LayoutPiece, QUERY_INDENT, TextLayout, join_list, start_clause, start_line};
use super::printed::{ExprForm, PrintedExpr};
use super::printer::{
    DefinitionPrinter, read_ident, read_path, report_unprintable, strip_parentheses,
};
use super::query::{ColumnLabels, OpenQuery, OutputColumn};
use super::scopes::ScopeColumn;
use crate::base::SqlResult;
use crate::base::quoting::quote_printed;
use crate::syntax::lower::grouping::match_call;
use crate::syntax::rewrite::normalize::{DISTINCT_SETS, GROUPING_SETS};

pub(super) struct SortKey {
    value: TextLayout,
    direction: &'static str,
}

/// An item of the select list, once each `*` is expanded.
enum ListedValue<'q> {
    Written(&'q Expr),
    Expanded(ScopeColumn),
}

impl SortKey {
    pub(super) fn new(value: TextLayout, written: &ast::OrderByExpr) -> Self {
        let is_descending = match &written.options.sort {
            None | Some(ast::OrderBySort::Asc) => false,
            Some(ast::OrderBySort::Desc) => true,
            Some(ast::OrderBySort::Using(operator)) => operator.to_string().ends_with('>'),
        };
        let direction = match (is_descending, written.options.nulls_first) {
            (false, Some(true)) => " NULLS FIRST",
            (false, _) => "",
            (true, Some(false)) => " DESC NULLS LAST",
            (true, _) => " DESC",
        };
        Self { value, direction }
    }

    pub(super) fn print(&self) -> TextLayout {
        layout![self.value, self.direction]
    }
}

pub(super) fn list_sort_keys(keys: &[SortKey]) -> TextLayout {
    let mut seen = BTreeSet::new();
    let distinct = keys.iter().filter(|key| seen.insert(key.value.render()));
    join_list(distinct.map(SortKey::print))
}

pub(super) fn remove_repeats(keys: impl IntoIterator<Item = TextLayout>) -> Vec<TextLayout> {
    let mut seen = BTreeSet::new();
    keys.into_iter().filter(|key| seen.insert(key.render())).collect()
}

/// The position of the output column that a key refers to by name or number.
pub(super) fn find_output(key: &Expr, outputs: &[OutputColumn]) -> Option<usize> {
    if let Expr::Identifier(name) = strip_parentheses(key) {
        let name = read_ident(name);
        return outputs.iter().position(|output| output.name == name);
    }
    let number: usize = read_number(key)?.parse().ok()?;
    number.checked_sub(1).filter(|position| *position < outputs.len())
}

/// In `GROUP BY`, parentheses make a list of keys instead of a row.
fn flatten_keys(key: &Expr) -> Vec<&Expr> {
    match strip_parentheses(key) {
        Expr::Tuple(keys) => keys.iter().flat_map(flatten_keys).collect(),
        single => vec![single],
    }
}

/// Removes `GROUPING SETS` around a single element.
fn unwrap_single_set(mut element: &Expr) -> &Expr {
    while let Some(&[only]) = match_call(element, GROUPING_SETS).as_deref() {
        element = only;
    }
    element
}

fn has_several_sets(element: &Expr) -> bool {
    ["rollup", "cube", GROUPING_SETS].iter().any(|name| match_call(element, name).is_some())
}

fn is_column_named(expr: &Expr, name: &str) -> bool {
    match strip_parentheses(expr) {
        Expr::Identifier(column) => read_ident(column) == name,
        Expr::CompoundIdentifier(path) => path.last().is_some_and(|it| read_ident(it) == name),
        _ => false,
    }
}

impl DefinitionPrinter<'_> {
    /// Prints the clauses of a `SELECT`, starting with `FROM`, which brings the columns into scope.
    /// The result increases the indentation, which the caller restores after adding `LIMIT`.
    pub(super) fn print_select(
        &mut self,
        select: &ast::Select,
        order: &[ast::OrderByExpr],
        labels: ColumnLabels<'_>,
    ) -> SqlResult<OpenQuery> {
        let mut tail = self.print_from(&select.from)?;
        let mut outputs = self.print_outputs(select, labels)?;
        if let Some(condition) = &select.selection {
            tail.push(&layout![start_clause("WHERE"), self.print_implied(condition, "bool")?]);
        }
        if let ast::GroupByExpr::Expressions(keys, _) = &select.group_by
            && !keys.is_empty()
        {
            tail.push(&layout![start_clause("GROUP BY"), self.print_grouping(keys, &mut outputs)?]);
        }
        if let Some(condition) = &select.having {
            tail.push(&layout![start_clause("HAVING"), self.print_implied(condition, "bool")?]);
        }
        if !self.level.windows.is_empty() {
            let windows = self
                .level
                .windows
                .iter()
                .map(|(name, it)| layout![quote_printed(name), " AS ", it]);
            tail.push(&layout![start_line(1), " WINDOW ", join_list(windows)]);
        }
        let mut keys = Vec::new();
        for key in order {
            let value = self.resolve_key(&key.expr, &mut outputs)?;
            keys.push(SortKey::new(self.print_sorted(&value), key));
        }
        if !keys.is_empty() {
            tail.push(&layout![start_clause("ORDER BY"), list_sort_keys(&keys)]);
        }
        let distinct = self.print_distinct_clause(select, &keys, &mut outputs)?;
        let head =
            layout![LayoutPiece::Indent(QUERY_INDENT), LayoutPiece::Margin, "SELECT", distinct];
        Ok(OpenQuery { head, outputs, has_select_list: true, tail, ..OpenQuery::default() })
    }

    fn print_distinct_clause(
        &mut self,
        select: &ast::Select,
        order: &[SortKey],
        outputs: &mut [OutputColumn],
    ) -> SqlResult<TextLayout> {
        match &select.distinct {
            None | Some(ast::Distinct::All) => Ok(TextLayout::default()),
            Some(ast::Distinct::Distinct) => {
                // `DISTINCT` compares all outputs, so untyped literals become `text`.
                for output in outputs {
                    output.value = self.default_to_text(output.value.clone());
                }
                Ok(layout![" DISTINCT"])
            }
            Some(ast::Distinct::On(written)) => {
                let mut keys = Vec::new();
                for key in written {
                    let value = self.resolve_key(key, outputs)?;
                    keys.push(self.print_sorted(&value));
                }
                // PostgreSQL lists these keys in the order of `ORDER BY`.
                keys.sort_by_cached_key(|key| {
                    order.iter().take_while(|it| it.value != *key).count()
                });
                Ok(layout![" DISTINCT ON (", join_list(remove_repeats(keys)), ")"])
            }
        }
    }

    /// The name and the value of each output column of one item in the select list.
    fn expand_item<'q>(
        &mut self,
        item: &'q SelectItem,
    ) -> SqlResult<Vec<(String, ListedValue<'q>)>> {
        let columns = match item {
            SelectItem::Wildcard(_) => {
                self.level.column_reads += 1;
                self.level.scope.columns.clone()
            }
            SelectItem::QualifiedWildcard(
                ast::SelectItemQualifiedWildcardKind::ObjectName(path),
                _,
            )
            | SelectItem::UnnamedExpr(Expr::QualifiedWildcard(path, _)) => {
                self.require_relation(&read_path(path))?.columns
            }
            SelectItem::UnnamedExpr(expr) => {
                return Ok(vec![(self.name_column(expr)?, ListedValue::Written(expr))]);
            }
            SelectItem::ExprWithAlias { expr, alias } => {
                return Ok(vec![(read_ident(alias), ListedValue::Written(expr))]);
            }
            _ => return Err(report_unprintable("this item in a select list")),
        };
        self.spend(columns.len())?;
        let names = columns.iter().map(|it| (&it.qualifier, &it.field.name));
        if names.collect::<BTreeSet<_>>().len() < columns.len() {
            return Err(report_unprintable("* over repeated column names"));
        }
        Ok(columns
            .into_iter()
            .map(|it| (it.field.name.clone(), ListedValue::Expanded(it)))
            .collect())
    }

    /// Prints the select list. Window calls in it depend on the output names and on the `WINDOW`
    /// clause, so both are recorded first.
    fn print_outputs(
        &mut self,
        select: &ast::Select,
        labels: ColumnLabels<'_>,
    ) -> SqlResult<Vec<OutputColumn>> {
        let mut items = Vec::new();
        for item in &select.projection {
            items.extend(self.expand_item(item)?);
        }

        // Record the output names that hide an input column, such as `a` in `SELECT b AS a`.
        for (position, (name, value)) in items.iter().enumerate() {
            let label = labels.names.get(position).unwrap_or(name);
            let is_same_column = match value {
                ListedValue::Written(expr) => is_column_named(expr, label),
                ListedValue::Expanded(_) => name == label,
            };
            if !is_same_column {
                self.level.shadowing_names.push(label.clone());
            }
        }
        for ast::NamedWindowDefinition(name, definition) in &select.named_window {
            if let ast::NamedWindowExpr::WindowSpec(window) = definition {
                let printed = self.print_window(window)?;
                self.level.windows.push((read_ident(name), printed));
            }
        }
        let mut outputs = Vec::new();
        for (name, value) in items {
            let value = match value {
                ListedValue::Written(expr) => self.print_expr(expr)?,
                ListedValue::Expanded(column) => self.print_column(column),
            };
            // Only printing reveals that `a::text AS a` is the plain column, if `a` is already
            // `text`. Such an output hides nothing after all.
            let label = labels.names.get(outputs.len()).unwrap_or(&name);
            if matches!(&value.form, ExprForm::Column(column) if column.field.name == *label) {
                self.level.shadowing_names.retain(|other| other != label);
            }
            outputs.push(OutputColumn { name, value });
        }
        Ok(outputs)
    }

    /// Prints a sort or grouping key. If it refers to an output column that is an untyped literal,
    /// that output becomes `text`, as in PostgreSQL.
    fn resolve_key(&mut self, key: &Expr, outputs: &mut [OutputColumn]) -> SqlResult<PrintedExpr> {
        let Some(position) = find_output(key, outputs) else { return self.print_expr(key) };
        let output = &mut outputs[position];
        output.value = self.default_to_text(output.value.clone());
        self.charge(output.value.clone())
    }

    /// Prints a key so that it cannot be taken for a column number or for `CUBE`.
    fn print_key(&self, key: &PrintedExpr) -> TextLayout {
        match &key.form {
            ExprForm::Literal(_) => self.default_to_text(key.clone()).text,
            ExprForm::Constant(literal) => layout![literal, "::", self.print_type(&key.result)],
            ExprForm::Column(_) | ExprForm::WholeRow => key.text.clone(),
            ExprForm::Call | ExprForm::Conversion => layout!["(", key.text, ")"],
            _ => key.text.parenthesize_if(self.is_pretty),
        }
    }

    /// Prints a sort key. A column is qualified if an output column with its name would hide it.
    pub(super) fn print_sorted(&self, key: &PrintedExpr) -> TextLayout {
        match &key.form {
            ExprForm::Column(column) if self.level.shadowing_names.contains(&column.field.name) => {
                column.print_qualified()
            }
            _ => self.print_key(key),
        }
    }

    /// Prints the elements of `GROUP BY`. Our parser represents `ROLLUP`, `CUBE` and `GROUPING
    /// SETS` as calls, and `DISTINCT` as a column with a reserved name.
    fn print_grouping(
        &mut self,
        elements: &[Expr],
        outputs: &mut [OutputColumn],
    ) -> SqlResult<TextLayout> {
        let mut prefix = "";
        let mut printed = Vec::new();
        let mut has_sets = false;
        // PostgreSQL prints `GROUPING SETS ((a, b))`, a single non-empty set, as `a, b`.
        let unwrapped: Vec<_> = elements.iter().map(unwrap_single_set).collect();
        let is_plain = !unwrapped.iter().any(|it| has_several_sets(it))
            && unwrapped.iter().any(|it| !flatten_keys(it).is_empty());
        let elements = if is_plain { unwrapped } else { elements.iter().collect() };
        for element in elements {
            if is_column_named(element, DISTINCT_SETS) {
                prefix = "DISTINCT ";
            } else if let Some(sets) = self.print_sets(element, outputs)? {
                has_sets = true;
                printed.push(sets);
            } else {
                printed.extend(self.print_group_keys(element, outputs)?);
            }
        }
        if printed.is_empty() {
            printed.push(layout!["()"]);
        }
        Ok(layout![prefix, join_list(if has_sets { printed } else { remove_repeats(printed) })])
    }

    fn print_group_keys(
        &mut self,
        list: &Expr,
        outputs: &mut [OutputColumn],
    ) -> SqlResult<Vec<TextLayout>> {
        let mut keys = Vec::new();
        for key in flatten_keys(list) {
            // Unlike in `ORDER BY`, an input column takes precedence over an output column.
            let is_input = match key {
                Expr::Identifier(name) => self.level.scope.find_column(&read_ident(name)).is_some(),
                _ => false,
            };
            let value =
                if is_input { self.print_expr(key)? } else { self.resolve_key(key, outputs)? };
            keys.push(self.print_key(&value));
        }
        Ok(remove_repeats(keys))
    }

    /// Prints `ROLLUP`, `CUBE` or `GROUPING SETS`, if `element` is one of them.
    fn print_sets(
        &mut self,
        element: &Expr,
        outputs: &mut [OutputColumn],
    ) -> SqlResult<Option<TextLayout>> {
        for (name, opening) in
            [("rollup", "ROLLUP("), ("cube", "CUBE("), (GROUPING_SETS, "GROUPING SETS (")]
        {
            let Some(mut pending) = match_call(element, name) else { continue };
            // Visit the members in written order, and flatten nested `GROUPING SETS` into them.
            pending.reverse();
            let mut members = Vec::new();
            while let Some(member) = pending.pop() {
                if let Some(nested) = match_call(member, GROUPING_SETS) {
                    pending.extend(nested.into_iter().rev());
                } else if let Some(sets) = self.print_sets(member, outputs)? {
                    members.push(sets);
                } else {
                    let keys = self.print_group_keys(member, outputs)?;
                    members.push(
                        join_list(&keys).parenthesize_if(name == GROUPING_SETS || keys.len() != 1),
                    );
                }
            }
            return Ok(Some(layout![opening, join_list(members), ")"]));
        }
        Ok(None)
    }
}
