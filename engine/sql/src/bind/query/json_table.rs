//! Binds `JSON_TABLE`. One function produces the rows, each with the current item of every path and
//! its number. The columns are calls of `JSON_VALUE`, `JSON_QUERY` or `JSON_EXISTS` on those items.

use std::collections::BTreeSet;

use super::from::BoundFrom;
use crate::base::{SqlResult, sqlstate};
use crate::bind::QueryBinder;
use crate::bind::expr::casts::assign;
use crate::bind::expr::sql_json::{PathInput, find_behavior, list_names, make_flag};
use crate::plan::{BoundExpr, PlanNode, SetCall};
use crate::syntax::sql_json::{JsonBehavior, JsonClause};
use crate::syntax::tree::{AliasSyntax, CallSyntax, SyntaxExpr};
use crate::value::{RowType, SqlType, SqlValue};

/// The nested `COLUMNS` clauses, flattened.
#[derive(Default)]
struct TableOutline<'s> {
    paths: Vec<&'s SyntaxExpr>,
    /// The index in `paths` of each path's parent. The root path has 0.
    parents: Vec<SqlValue>,
    /// Pairs of a position in `paths` and a column of that path.
    columns: Vec<(usize, &'s CallSyntax)>,
    names: BTreeSet<String>,
}

impl<'s> TableOutline<'s> {
    /// Records the name of a column or path, and fails if it is already taken.
    fn add_name(&mut self, call: &CallSyntax) -> SqlResult<()> {
        match list_names(call, JsonClause::Name).find(|name| !self.names.insert(name.clone())) {
            Some(name) => {
                bail!(sqlstate::DUPLICATE_ALIAS, "duplicate JSON_TABLE column or path name: {name}")
            }
            None => Ok(()),
        }
    }

    /// Adds the path and columns of `table`, which is the call itself or a `NESTED PATH` clause.
    fn add_path(&mut self, table: &'s CallSyntax, parent: usize) -> SqlResult<()> {
        let Some(path @ SyntaxExpr::Constant(SqlValue::Text(_), ..)) = table.list_operands().last()
        else {
            bail!(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "only string constants are supported as paths of JSON_TABLE"
            )
        };
        self.add_name(table)?;
        let position = self.paths.len();
        self.paths.push(path);
        self.parents.push(SqlValue::Int(parent as i64));
        // As in PostgreSQL, the columns of nested paths come last.
        let mut nested = Vec::new();
        for column in table.list_clauses(JsonClause::Column) {
            let SyntaxExpr::Call(column) = column else { continue };
            if column.name.name == "json_table" {
                nested.push(&**column);
            } else {
                self.add_name(column)?;
                self.columns.push((position, column));
            }
        }
        nested.into_iter().try_for_each(|table| self.add_path(table, position))
    }
}

impl QueryBinder<'_> {
    /// Binds a call such as `JSON_TABLE(doc, '$[*]' COLUMNS (n FOR ORDINALITY, a int PATH '$.a'))`.
    ///
    /// The plan has three nodes: one computes the `PASSING` variables, one produces the rows, and
    /// one computes the columns. The first two use consecutive slots: the variables, then an item
    /// and its ordinal for each path, then the ordinal of the row.
    pub(in crate::bind) fn bind_json_table(
        &mut self,
        table: &CallSyntax,
        alias: Option<&AliasSyntax>,
    ) -> SqlResult<BoundFrom> {
        let mut outline = TableOutline::default();
        outline.add_path(table, 0)?;
        let raises_errors = match find_behavior(table, JsonClause::OnError) {
            None | Some((JsonBehavior::EmptyArray, _)) => false,
            Some((JsonBehavior::Error, _)) => true,
            Some(_) => {
                bail!(sqlstate::SYNTAX_ERROR, "JSON_TABLE allows only EMPTY or ERROR ON ERROR")
            }
        };
        let PathInput { document, variables } = self.bind_path_input(table, &table.arguments[0])?;
        // The variables are computed once, into a slot of their own.
        let variables_slot = self.allocate_slots(2 * outline.paths.len() + 2)?;
        let read_variables = BoundExpr::slot(variables_slot, variables.result.clone());
        let input = PlanNode::Project(Box::new(PlanNode::Unit), vec![variables], variables_slot);
        let slots = variables_slot + 1..variables_slot + 1 + 2 * outline.paths.len();

        let parents =
            BoundExpr::constant(SqlValue::array(outline.parents), SqlType::Int4.to_array());
        let mut arguments =
            vec![document, read_variables.clone(), make_flag(raises_errors), parents];
        for path in outline.paths {
            arguments.push(assign(self.bind_expr(path)?, &SqlType::JSON_PATH, "a JSON path")?);
        }
        let mut fields = Vec::new();
        let mut columns = Vec::new();
        for (position, column) in outline.columns {
            let bound =
                self.bind_table_column(column, slots.start + 2 * position, &read_variables)?;
            fields.push((list_names(column, JsonClause::Name).collect(), bound.result.clone()));
            columns.push(bound);
        }
        let call = self.call_built_in("pg_catalog.json_table", arguments)?;
        let rows = PlanNode::Expand {
            input: Box::new(input),
            ordinal_slot: slots.end,
            calls: vec![SetCall { call, returns_set: true, slots, is_spread: true }],
        };
        let base = self.allocate_slots(columns.len())?;
        let plan = PlanNode::Project(Box::new(rows), columns, base);
        self.name_relation(plan, RowType::new(fields)?, base, "json_table", alias)
    }

    /// Binds one column. The current item of its path is in `slot`, and the item's ordinal in the
    /// next slot. A column without a path is `FOR ORDINALITY`.
    fn bind_table_column(
        &mut self,
        column: &CallSyntax,
        slot: usize,
        variables: &BoundExpr,
    ) -> SqlResult<BoundExpr> {
        use JsonClause::*;
        let [path] = column.list_operands() else {
            return Ok(BoundExpr::slot(slot + 1, SqlType::Int4));
        };
        let result = self.bind_returned_type(column)?;
        // The column's type and clauses choose the function: only `JSON_QUERY` can return an array
        // or an object.
        let is_nested =
            result.is_some_and(|it| it.is_json() || it.is_row() || it.element().is_some());
        let query_clauses =
            [FormatJson, NoWrapper, Wrapper, ConditionalWrapper, KeepQuotes, OmitQuotes];
        let function = if column.name.name == "json_exists" {
            "json_exists"
        } else if is_nested || query_clauses.into_iter().any(|it| column.has_clause(it)) {
            "json_query"
        } else {
            "json_value"
        };
        let input = PathInput {
            document: BoundExpr::slot(slot, SqlType::Jsonb),
            variables: variables.clone(),
        };
        self.bind_path_query(function, column, input, path)
    }
}
