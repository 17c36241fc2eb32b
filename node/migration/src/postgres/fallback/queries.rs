//! Views, and functions that select, as stored queries: `todos?select=id,title&state=eq.open`.

use std::collections::BTreeSet;

use aerodb_ddl::expressions::{bare, chain, name_of, parts_of, text_of, type_text, uncast};
use aerodb_ddl::{ColumnKind, SourceDatabase, SourceTable};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use sqlparser::ast::{
    BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, GroupByExpr, InTarget,
    OrderByKind, OrderBySort, Query, Select, SelectItem, SetExpr, UnaryOperator, Value as Literal,
};

use super::syntax::only_table;

/// The body of `PUT /admin/queries/{name}` for a query of one table. `None`: a stored query cannot
/// say the same. `arguments` are those of a function.
pub(super) fn stored_query(
    source: &SourceDatabase,
    query: &Query,
    arguments: &[String],
) -> Option<Value> {
    let SetExpr::Select(select) = &*query.body else { return None };
    if query.with.is_some()
        || query.fetch.is_some()
        || select.distinct.is_some()
        || select.having.is_some()
        || select.qualify.is_some()
    {
        return None;
    }
    let (table, alias) = only_table(select)?;
    let table = source.list_app_tables().find(|it| it.key == table)?;
    let collection = &table.collection;
    let reader =
        QueryTable { table, alias: alias.unwrap_or_else(|| table.key.name.clone()), arguments };
    let is_grouped = reader.is_grouped(select)?;
    let mut parameters: Vec<(String, String)> = Vec::new();
    let items =
        select.projection.iter().map(|item| reader.selected(item)).collect::<Option<Vec<_>>>()?;
    if items != ["*"] {
        parameters.push(("select".to_owned(), items.join(",")));
    }
    for part in select.selection.iter().flat_map(|all| chain(all, &BinaryOperator::And)) {
        parameters.push(reader.condition(part)?);
    }
    if let Some(order) = &query.order_by {
        if is_grouped {
            return None;
        }
        let OrderByKind::Expressions(keys) = &order.kind else { return None };
        let key = |key: &sqlparser::ast::OrderByExpr| {
            let column = reader.column(&key.expr)?;
            let is_descending = matches!(key.options.sort, Some(OrderBySort::Desc));
            let order = if is_descending { "desc" } else { "asc" };
            if table.columns.iter().any(|known| known.name == column && known.is_not_null) {
                return Some(format!("{column}.{order}"));
            }
            // Null comes last in PostgreSQL, and first here.
            let nulls_first = key.options.nulls_first.unwrap_or(is_descending);
            let nulls = if nulls_first { "nullsfirst" } else { "nullslast" };
            Some(format!("{column}.{order}.{nulls}"))
        };
        let keys = keys.iter().map(key).collect::<Option<Vec<_>>>()?;
        parameters.push(("order".to_owned(), keys.join(",")));
    }
    if query.limit_clause.is_some() {
        return None;
    }
    let parameters = parameters.iter().map(|(name, value)| {
        format!(
            "{}={}",
            utf8_percent_encode(name, QUERY_ESCAPES),
            utf8_percent_encode(value, QUERY_ESCAPES)
        )
    });
    let parameters = parameters.collect::<Vec<_>>().join("&");
    let url = if parameters.is_empty() {
        collection.clone()
    } else {
        format!("{collection}?{parameters}")
    };
    Some(json!({ "query": url }))
}

/// The table of a query, and what names mean in it.
struct QueryTable<'q> {
    table: &'q SourceTable,
    alias: String,
    arguments: &'q [String],
}

impl QueryTable<'_> {
    /// The position of a column in the table.
    fn position(&self, expression: &Expr) -> Option<usize> {
        let name = match bare(expression) {
            Expr::Identifier(name) => name_of(name),
            Expr::CompoundIdentifier(names) => match &names[..] {
                [table, name] if name_of(table) == self.alias => name_of(name),
                _ => return None,
            },
            _ => return None,
        };
        self.table.find_position(&name)
    }

    /// What rows of `/rest/v1` call a column.
    fn column(&self, expression: &Expr) -> Option<String> {
        let field = self.table.fields.get(self.position(expression)?)?.name.as_str();
        let name = if field == "id" { self.table.id_name().unwrap_or(field) } else { field };
        name.bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
            .then(|| name.to_owned())
    }

    fn selected(&self, item: &SelectItem) -> Option<String> {
        match item {
            SelectItem::Wildcard(_) => Some("*".to_owned()),
            SelectItem::UnnamedExpr(value) => self.column(value).or_else(|| self.aggregate(value)),
            SelectItem::ExprWithAlias { expr, alias } => {
                let value = self.column(expr).or_else(|| self.aggregate(expr))?;
                let alias = name_of(alias);
                Some(if value == alias { value } else { format!("{alias}:{value}") })
            }
            _ => None,
        }
    }

    /// `avg(stars)` as `stars.avg()`, where its result is the same.
    fn aggregate(&self, expression: &Expr) -> Option<String> {
        let Expr::Function(function) = bare(expression) else { return None };
        let FunctionArguments::List(list) = &function.args else { return None };
        if function.filter.is_some()
            || function.over.is_some()
            || !function.within_group.is_empty()
            || list.duplicate_treatment.is_some()
            || !list.clauses.is_empty()
        {
            return None;
        }
        let name = parts_of(&function.name).join(".");
        let column = match &list.args[..] {
            [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)] if name == "count" => {
                return Some("count()".to_owned());
            }
            [FunctionArg::Unnamed(FunctionArgExpr::Expr(column))] => column,
            _ => return None,
        };
        let kind = &self.table.fields.get(self.position(column)?)?.kind;
        let is_number = matches!(kind, ColumnKind::Integer | ColumnKind::Number);
        let is_time =
            matches!(kind, ColumnKind::Date | ColumnKind::DateTime | ColumnKind::LocalDateTime);
        let is_same = match name.as_str() {
            "count" => true,
            "sum" | "avg" => is_number,
            // Texts have another order here.
            "min" | "max" => is_number || is_time,
            _ => false,
        };
        self.column(column).filter(|_| is_same).map(|column| format!("{column}.{name}()"))
    }

    /// Whether the query has aggregates. `None`: its groups are not those of the other columns that
    /// it selects, as they are in a stored query.
    fn is_grouped(&self, select: &Select) -> Option<bool> {
        let GroupByExpr::Expressions(groups, modifiers) = &select.group_by else { return None };
        let mut selected = BTreeSet::new();
        let mut has_aggregates = false;
        for item in &select.projection {
            match item {
                SelectItem::UnnamedExpr(value) | SelectItem::ExprWithAlias { expr: value, .. } => {
                    let column = self.position(value);
                    has_aggregates |= column.is_none();
                    selected.extend(column);
                }
                _ if groups.is_empty() => {}
                _ => return None,
            }
        }
        if groups.is_empty() {
            return (!has_aggregates).then_some(false);
        }
        let groups = groups.iter().map(|column| self.position(column));
        let groups = groups.collect::<Option<BTreeSet<_>>>()?;
        (has_aggregates && modifiers.is_empty() && groups == selected).then_some(true)
    }

    fn condition(&self, part: &Expr) -> Option<(String, String)> {
        let is = |column: &Expr, what: &str| Some((self.column(column)?, format!("is.{what}")));
        match bare(part) {
            Expr::IsNull(column) => is(column, "null"),
            Expr::IsNotNull(column) => Some((self.column(column)?, "not.is.null".to_owned())),
            Expr::UnaryOp { op: UnaryOperator::Not, expr } => is(expr, "false"),
            Expr::BinaryOp { left, op, right } => {
                let operator = match op {
                    BinaryOperator::Eq => "eq",
                    BinaryOperator::NotEq => "neq",
                    BinaryOperator::Gt => "gt",
                    BinaryOperator::GtEq => "gte",
                    BinaryOperator::Lt => "lt",
                    BinaryOperator::LtEq => "lte",
                    _ => return None,
                };
                Some((self.column(as_text(left))?, format!("{operator}.{}", self.value(right)?)))
            }
            Expr::In { expr, target: InTarget::List(items), negated: false, .. } => {
                self.listed(expr, items)
            }
            Expr::AnyOp { left, compare_op: BinaryOperator::Eq, right, .. } => {
                match uncast(right) {
                    Expr::Array(items) => self.listed(left, &items.elem),
                    _ => None,
                }
            }
            column => is(column, "true"),
        }
    }

    fn listed(&self, column: &Expr, items: &[Expr]) -> Option<(String, String)> {
        let items = items
            .iter()
            .map(|item| self.value(item).filter(|item| !item.contains([',', '(', ')', '"', '\\'])));
        let items = items.collect::<Option<Vec<_>>>()?.join(",");
        Some((self.column(as_text(column))?, format!("in.({items})")))
    }

    fn value(&self, value: &Expr) -> Option<String> {
        match uncast(value) {
            Expr::Value(value) => match &value.value {
                Literal::Number(number, _) => Some(number.clone()),
                Literal::Boolean(value) => Some(value.to_string()),
                // `$` begins a parameter.
                other => text_of(other).filter(|text| !text.contains('$')).map(str::to_owned),
            },
            Expr::Identifier(name) => {
                let name = name_of(name);
                let is_column = self.table.columns.iter().any(|column| column.name == name);
                (!is_column && self.arguments.contains(&name)).then(|| format!("${name}"))
            }
            Expr::Function(function) => match &parts_of(&function.name).join(".")[..] {
                "auth.uid" => Some("$auth.uid".to_owned()),
                "now" | "current_timestamp" => Some("$now".to_owned()),
                _ => None,
            },
            _ => None,
        }
    }
}

/// An expression without a cast to a text, in which values stay the same.
fn as_text(expression: &Expr) -> &Expr {
    match bare(expression) {
        Expr::Cast { expr, data_type, .. } if type_text(data_type) == "text" => bare(expr),
        other => other,
    }
}

/// Characters that are usual in queries stay readable.
const QUERY_ESCAPES: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~')
    .remove(b'*')
    .remove(b',')
    .remove(b':')
    .remove(b'(')
    .remove(b')')
    .remove(b'$');
