//! Lowers queries and writes: converts `sqlparser`'s syntax tree to the smaller one in `tree`.
//!
//! `sqlparser` accepts many dialects, so much of this file refuses clauses that PostgreSQL lacks.
//! No accepted node is destructured with `..`, so that a new clause cannot be silently ignored.

use std::rc::Rc;

use sqlparser::ast;

use super::expr::{OTHER_DIALECT_HINT, TreeLowering, lower_type, refuse_clauses};
use super::grouping::match_call;
use crate::base::limits::{RELATIONS_MAX, too_complex};
use crate::base::{SqlResult, sqlstate};
use crate::syntax::rewrite::ALL_FIELDS;
use crate::syntax::rewrite::normalize::{OMITTED_ALIAS, QUERY_MARKER, ROWS_FROM, WITH_TIES};
use crate::syntax::tokens::locate;
use crate::syntax::tree::*;

/// A chain of `UNION` with more operands becomes a list.
const NESTED_UNIONS_MAX: usize = 64;

/// Refuses clauses of other dialects, given as optional or repeated fields.
macro_rules! refuse_foreign {
    ($($field:ident),*) => {
        refuse_clauses(&[$(($field.iter().next().is_some(), concat!("the clause ", stringify!($field)))),*], OTHER_DIALECT_HINT)?
    };
}

/// Whether `expr` is `row.*`.
fn is_spread(expr: &ast::Expr) -> bool {
    matches!(expr, ast::Expr::QualifiedWildcard(..))
}

/// Moves the clauses around a query in parentheses into it, as PostgreSQL does, unless it has such
/// clauses itself.
fn remove_parentheses(mut outer: QuerySyntax) -> QuerySyntax {
    let is_sliced = |query: &QuerySyntax| query.limit.is_some() || query.offset.is_some();
    let QueryBody::Nested(inner) = &outer.body else { return outer };
    let is_distinct = matches!(&inner.body, QueryBody::Select(it) if it.distinct.is_some());
    let has_own_order = !inner.order.is_empty() || is_sliced(inner) || is_distinct;
    if matches!(inner.body, QueryBody::Modify(_))
        || (!outer.order.is_empty() && has_own_order)
        || (is_sliced(&outer) && is_sliced(inner))
        || (!outer.ctes.is_empty() && !inner.ctes.is_empty())
    {
        return outer;
    }
    let QueryBody::Nested(mut inner) = outer.body else { return outer };
    inner.ctes.append(&mut outer.ctes);
    inner.is_recursive |= outer.is_recursive;
    inner.order.append(&mut outer.order);
    inner.limit = inner.limit.take().or(outer.limit);
    inner.offset = inner.offset.take().or(outer.offset);
    inner.has_ties |= outer.has_ties;
    inner.locks.append(&mut outer.locks);
    *inner
}

fn cross_join(left: FromSyntax, right: FromSyntax) -> FromSyntax {
    FromSyntax::Join {
        sides: Box::new([left, right]),
        kind: JoinKind::Inner,
        on: None,
        using: Some(Vec::new()),
    }
}

impl TreeLowering<'_> {
    /// Lowers a whole statement. When it creates a PL/pgSQL function, PostgreSQL checks only the
    /// grammar, so other mistakes are raised when the statement is reached.
    pub(in crate::syntax) fn lower_outermost(
        &mut self,
        statement: &ast::Statement,
    ) -> SqlResult<QuerySyntax> {
        match self.lower_statement(statement).map_err(|error| error.at(self.position)) {
            Err(error)
                if self.summary.is_resolved_late
                    && error.is_local()
                    && error.code != sqlstate::SYNTAX_ERROR =>
            {
                Ok(QueryBody::Invalid(error).into())
            }
            other => other,
        }
    }

    /// Lowers the items of `WITH`. Under `RECURSIVE`, an item can read a later one, so it is moved
    /// after the items that it names.
    fn lower_ctes(&mut self, with: &ast::With) -> SqlResult<Vec<(AliasSyntax, QuerySyntax)>> {
        let ast::With { with_token: _, recursive, cte_tables } = with;
        let mut pending = Vec::new();
        // `[NOT] MATERIALIZED` is ignored: every CTE is materialized, which gives the same rows.
        for ast::Cte { alias, query, from, materialized: _, closing_paren_token: _ } in cte_tables {
            refuse_foreign!(from);
            if alias.name.value == QUERY_MARKER {
                continue;
            }
            self.count_relation()?;
            let alias = self.lower_alias(alias)?;
            let earlier = std::mem::take(&mut self.summary.relations);
            let query = self.descend(|this| this.lower_query(query));
            let mut named = std::mem::replace(&mut self.summary.relations, earlier);
            self.summary.relations.extend(named.iter().cloned());
            named.retain(|it| *recursive && it.schema.is_none() && it.name != alias.name);
            pending.push((alias, query?, named));
        }
        let mut ordered = Vec::new();
        while !pending.is_empty() {
            let is_pending =
                |named: &QualifiedName| pending.iter().any(|(alias, ..)| alias.name == named.name);
            let ready = pending.iter().position(|(.., named)| !named.iter().any(is_pending));
            let (alias, query, _) = pending.remove(ready.unwrap_or(0));
            ordered.push((alias, query));
        }
        Ok(ordered)
    }

    fn lower_statement(&mut self, statement: &ast::Statement) -> SqlResult<QuerySyntax> {
        let modify = match statement {
            ast::Statement::Query(query) => return self.lower_query(query),
            ast::Statement::Insert(insert) => self.lower_insert(insert)?,
            ast::Statement::Update(update) => self.lower_update(update)?,
            ast::Statement::Delete(delete) => self.lower_delete(delete)?,
            ast::Statement::Merge(merge) => self.lower_merge(merge)?,
            _ => refuse!("this statement", "Use SELECT, INSERT, UPDATE or DELETE."),
        };
        self.summary.has_writes = true;
        Ok(QueryBody::Modify(Box::new(modify)).into())
    }

    pub(in crate::syntax) fn lower_query(&mut self, query: &ast::Query) -> SqlResult<QuerySyntax> {
        let ast::Query {
            with,
            body,
            order_by,
            limit_clause,
            fetch,
            locks,
            for_clause,
            settings,
            format_clause,
            pipe_operators,
        } = query;
        refuse_foreign!(fetch, for_clause, settings, format_clause, pipe_operators);
        let outer_windows = std::mem::take(&mut self.windows);
        let mut lowered = self.lower_body(body)?;
        if let Some(with) = with {
            lowered.is_recursive = with.recursive;
            lowered.ctes = self.lower_ctes(with)?;
        }
        match order_by {
            None => {}
            Some(ast::OrderBy { kind: ast::OrderByKind::Expressions(keys), interpolate: None }) => {
                lowered.order = self.lower_all(keys, Self::lower_order)?;
            }
            Some(_) => refuse!("this form of ORDER BY", OTHER_DIALECT_HINT),
        }
        match limit_clause {
            None => {}
            Some(ast::LimitClause::LimitOffset { limit, offset, limit_by }) => {
                refuse_foreign!(limit_by);
                let tied = limit.as_ref().and_then(|count| match_call(count, WITH_TIES)?.pop());
                lowered.has_ties |= tied.is_some();
                lowered.limit = self.lower_optional(tied.or(limit.as_ref()))?;
                lowered.offset = self
                    .lower_optional(offset.as_ref().map(|ast::Offset { value, rows: _ }| value))?;
            }
            Some(_) => refuse!("LIMIT with a comma", "Use LIMIT ... OFFSET."),
        }
        for clause in locks {
            let name = clause.of.as_ref().map(|table| self.lower_name(table)).transpose()?;
            lowered.locks.push(crate::syntax::locking::LockingClause::lower(clause, name));
            self.summary.has_locks = true;
        }
        self.windows = outer_windows;
        let has_tail = order_by.is_some() || limit_clause.is_some();
        if matches!(lowered.body, QueryBody::Modify(_)) && (has_tail || !locks.is_empty()) {
            refuse!("ORDER BY or LIMIT in a write", "Select the keys in a subquery.");
        }
        Ok(remove_parentheses(lowered))
    }

    /// Lowers the left side of a set operation, and flattens it if it is a long chain of `UNION`.
    fn lower_left_side(&mut self, side: &ast::SetExpr) -> SqlResult<QuerySyntax> {
        use ast::SetQuantifier;
        let mut written = Vec::new();
        let mut quantifier = None;
        let mut rest = side;
        while let ast::SetExpr::SetOperation { left, op, set_quantifier, right } = rest
            && *op == ast::SetOperator::Union
            && matches!(
                set_quantifier,
                SetQuantifier::All | SetQuantifier::Distinct | SetQuantifier::None
            )
            && *quantifier.get_or_insert(set_quantifier) == set_quantifier
        {
            written.push(&**right);
            rest = &**left;
        }
        written.push(rest);
        if written.len() <= NESTED_UNIONS_MAX {
            return self.lower_body(side);
        }
        let mut operands = Vec::new();
        for operand in written.into_iter().rev() {
            let relations = self.relations;
            operands.push(self.lower_body(operand)?);
            // The limit bounds the planning of joins, so one relation in each operand is exempt.
            self.relations = relations.max(self.relations.saturating_sub(1));
        }
        let is_all = matches!(quantifier, Some(SetQuantifier::All));
        Ok(QueryBody::UnionList { is_all, operands }.into())
    }

    fn lower_body(&mut self, body: &ast::SetExpr) -> SqlResult<QuerySyntax> {
        use ast::{SetExpr, SetQuantifier};
        self.descend(|this| {
            Ok(QuerySyntax::from(match body {
                SetExpr::Select(select) => QueryBody::Select(Box::new(this.lower_select(select)?)),
                SetExpr::Query(query) => QueryBody::Nested(Box::new(this.lower_query(query)?)),
                SetExpr::SetOperation {
                    left,
                    op,
                    set_quantifier:
                        quantifier
                        @ (SetQuantifier::All | SetQuantifier::Distinct | SetQuantifier::None),
                    right,
                } => {
                    let operator = match op {
                        ast::SetOperator::Union => SetOperator::Union,
                        ast::SetOperator::Intersect => SetOperator::Intersect,
                        ast::SetOperator::Except => SetOperator::Except,
                        ast::SetOperator::Minus => refuse!("MINUS", "Use EXCEPT."),
                    };
                    let sides = Box::new([this.lower_left_side(left)?, this.lower_body(right)?]);
                    QueryBody::SetOperation {
                        operator,
                        is_all: *quantifier == SetQuantifier::All,
                        sides,
                    }
                }
                SetExpr::Values(values) => this.lower_values(values)?,
                SetExpr::Insert(statement)
                | SetExpr::Merge(statement)
                | SetExpr::Update(statement)
                | SetExpr::Delete(statement) => {
                    return this.lower_statement(statement);
                }
                SetExpr::Table(_) | SetExpr::SetOperation { .. } => {
                    refuse!("this form of query", OTHER_DIALECT_HINT)
                }
            }))
        })
    }

    pub(in crate::syntax) fn lower_values(&mut self, values: &ast::Values) -> SqlResult<QueryBody> {
        let ast::Values { explicit_row: false, value_keyword: false, rows } = values else {
            refuse!("this form of VALUES", OTHER_DIALECT_HINT)
        };
        // `VALUES (NEW.*)` becomes `SELECT NEW.*`, which expands the fields.
        if let [row] = &rows[..]
            && row.content.iter().any(is_spread)
        {
            let items = self.lower_all(&row.content, Self::lower_unnamed)?;
            return Ok(QueryBody::Select(Box::new(SelectSyntax { items, ..Default::default() })));
        }
        self.lower_value_rows(values).map(QueryBody::Values)
    }

    fn lower_select(&mut self, select: &ast::Select) -> SqlResult<SelectSyntax> {
        let ast::Select {
            select_token,
            optimizer_hints,
            distinct,
            select_modifiers,
            top,
            top_before_distinct: _,
            projection,
            exclude,
            into,
            from,
            lateral_views,
            prewhere,
            selection,
            connect_by,
            group_by,
            cluster_by,
            distribute_by,
            sort_by,
            having,
            named_window,
            qualify,
            window_before_qualify: _,
            value_table_mode,
            flavor,
        } = select;
        self.position = locate(select_token.0.span);
        refuse_foreign!(
            optimizer_hints,
            select_modifiers,
            top,
            exclude,
            lateral_views,
            prewhere,
            connect_by
        );
        refuse_foreign!(cluster_by, distribute_by, sort_by, qualify, value_table_mode);
        refuse_clauses(
            &[(*flavor != ast::SelectFlavor::Standard, "FROM before SELECT")],
            OTHER_DIALECT_HINT,
        )?;
        refuse_clauses(&[(into.is_some(), "SELECT INTO a table")], "Use INSERT ... SELECT.")?;
        self.windows.clear();
        for ast::NamedWindowDefinition(name, definition) in named_window {
            let ast::NamedWindowExpr::WindowSpec(definition) = definition else {
                refuse!("a window without parentheses", OTHER_DIALECT_HINT);
            };
            let name = self.lower_ident(name)?;
            if self.windows.insert(name.clone(), Rc::new(definition.clone())).is_some() {
                bail!(
                    crate::base::sqlstate::WINDOWING_ERROR,
                    "window \"{name}\" is already defined"
                );
            }
        }
        let ast::GroupByExpr::Expressions(group, modifiers) = group_by else {
            refuse!("GROUP BY ALL", "List the expressions.");
        };
        refuse_foreign!(modifiers);
        Ok(SelectSyntax {
            distinct: match distinct {
                None | Some(ast::Distinct::All) => None,
                Some(ast::Distinct::Distinct) => Some(Vec::new()),
                Some(ast::Distinct::On(keys)) => Some(self.lower_all(keys, Self::lower_expr)?),
            },
            items: self.lower_all(projection, Self::lower_item)?,
            from: self.lower_from(from)?,
            filter: self.lower_optional(selection.as_ref())?,
            group: self.lower_grouping(group)?,
            having: self.lower_optional(having.as_ref())?,
            position: locate(select_token.0.span),
        })
    }

    fn lower_unnamed(&mut self, expr: &ast::Expr) -> SqlResult<SelectItem> {
        Ok(match self.lower_expr(expr)? {
            SyntaxExpr::Field(row, name, _) if name == ALL_FIELDS => {
                SelectItem::Star(Some(*row), self.position)
            }
            row if is_spread(expr) => SelectItem::Star(Some(row), self.position),
            value => SelectItem::Expr(value, None),
        })
    }

    fn lower_item(&mut self, item: &ast::SelectItem) -> SqlResult<SelectItem> {
        use ast::{SelectItem::*, SelectItemQualifiedWildcardKind as Qualifier};
        let (row, options) = match item {
            UnnamedExpr(expr) => return self.lower_unnamed(expr),
            ExprWithAlias { expr, alias } => {
                return Ok(SelectItem::Expr(
                    self.lower_expr(expr)?,
                    Some(self.lower_ident(alias)?),
                ));
            }
            ExprWithAliases { .. } => refuse!("a list of aliases", OTHER_DIALECT_HINT),
            Wildcard(options) => (None, options),
            QualifiedWildcard(Qualifier::Expr(expr), options) => {
                (Some(self.lower_expr(expr)?), options)
            }
            QualifiedWildcard(Qualifier::ObjectName(path), options) => {
                (Some(SyntaxExpr::Name(self.lower_path(path)?, self.position)), options)
            }
        };
        let ast::WildcardAdditionalOptions {
            wildcard_token,
            opt_ilike,
            opt_exclude,
            opt_except,
            opt_replace,
            opt_rename,
            // PostgreSQL ignores the label in `row.* AS label`.
            opt_alias: _,
        } = options;
        refuse_foreign!(opt_ilike, opt_exclude, opt_except, opt_replace, opt_rename);
        Ok(SelectItem::Star(row, crate::syntax::tokens::locate(wildcard_token.0.span)))
    }

    fn lower_alias(&mut self, alias: &ast::TableAlias) -> SqlResult<AliasSyntax> {
        let ast::TableAlias { explicit: _, name, columns, at } = alias;
        refuse_foreign!(at);
        let name = self.lower_ident(name)?;
        let columns =
            self.lower_all(columns, |this, ast::TableAliasColumnDef { name, data_type }| {
                Ok((this.lower_ident(name)?, data_type.as_ref().map(lower_type).transpose()?))
            })?;
        Ok(AliasSyntax { name, columns })
    }

    fn count_relation(&mut self) -> SqlResult<()> {
        self.relations += 1;
        if self.relations > RELATIONS_MAX {
            Err(too_complex("relations_max", RELATIONS_MAX))
        } else {
            Ok(())
        }
    }

    fn lower_from(&mut self, from: &[ast::TableWithJoins]) -> SqlResult<Option<FromSyntax>> {
        Ok(self.lower_all(from, Self::lower_joins)?.into_iter().reduce(cross_join))
    }

    fn lower_joins(&mut self, joins: &ast::TableWithJoins) -> SqlResult<FromSyntax> {
        use ast::{JoinConstraint, JoinOperator::*};
        let ast::TableWithJoins { relation, joins } = joins;
        let mut left = self.lower_relation(relation)?;
        for ast::Join { relation, global, join_operator } in joins {
            let right = self.lower_relation(relation)?;
            refuse_clauses(&[(*global, "GLOBAL")], OTHER_DIALECT_HINT)?;
            let (kind, constraint) = match join_operator {
                CrossJoin(JoinConstraint::None) => {
                    left = cross_join(left, right);
                    continue;
                }
                Join(constraint) | Inner(constraint) => (JoinKind::Inner, constraint),
                Left(constraint) | LeftOuter(constraint) => (JoinKind::Left, constraint),
                Right(constraint) | RightOuter(constraint) => (JoinKind::Right, constraint),
                FullOuter(constraint) => (JoinKind::Full, constraint),
                _ => refuse!("this kind of join", "Use an inner, outer or cross join."),
            };
            let (on, using) = match constraint {
                JoinConstraint::On(condition) => {
                    (Some(self.lower_expr(condition)?), Some(Vec::new()))
                }
                JoinConstraint::Using(columns) | JoinConstraint::UsingAlias(columns, _) => {
                    (None, Some(self.lower_all(columns, Self::lower_column)?))
                }
                JoinConstraint::None => {
                    bail!(sqlstate::SYNTAX_ERROR, "syntax error: JOIN needs ON or USING")
                }
                JoinConstraint::Natural => (None, None),
            };
            left = FromSyntax::Join { sides: Box::new([left, right]), kind, on, using };
            if let JoinConstraint::UsingAlias(columns, alias) = constraint {
                let alias = self.lower_ident(alias)?;
                left = FromSyntax::AliasedUsing {
                    join: Box::new(left),
                    alias,
                    column_count: columns.len(),
                };
            }
        }
        Ok(left)
    }

    pub(in crate::syntax) fn lower_relation(
        &mut self,
        relation: &ast::TableFactor,
    ) -> SqlResult<FromSyntax> {
        use ast::TableFactor;
        self.count_relation()?;
        let lower_alias = |this: &mut Self, alias: &Option<ast::TableAlias>| {
            alias.as_ref().map(|it| this.lower_alias(it)).transpose()
        };
        let (calls, alias, has_ordinality) = match relation {
            TableFactor::Table {
                name,
                alias,
                args,
                with_hints,
                version,
                with_ordinality,
                partitions,
                json_path,
                sample,
                index_directives,
                inheritance,
            } => {
                refuse_foreign!(with_hints, version, partitions, json_path, index_directives);
                refuse_clauses(&[(sample.is_some(), "TABLESAMPLE")], "Filter on random().")?;
                let Some(ast::TableFunctionArgs { args, settings }) = args else {
                    refuse_clauses(
                        &[(*with_ordinality, "WITH ORDINALITY on a table")],
                        "Use row_number().",
                    )?;
                    let (name, position) = (self.lower_table_name(name)?, self.position);
                    if matches!(inheritance, Some(ast::TableInheritance::Only { .. })) {
                        self.summary.only_relations.insert((name.clone(), position));
                    }
                    return Ok(FromSyntax::Table(name, lower_alias(self, alias)?, position));
                };
                refuse_foreign!(settings);
                (vec![self.lower_call(name, args)?], alias, with_ordinality)
            }
            TableFactor::Derived { lateral, subquery, alias, sample: None } => {
                let query = Box::new(self.lower_query(subquery)?);
                return Ok(FromSyntax::Subquery {
                    query,
                    alias: lower_alias(self, alias)?,
                    is_lateral: *lateral,
                });
            }
            // Functions are always lateral.
            TableFactor::Function { lateral: _, name, args, with_ordinality, alias } => {
                (vec![self.lower_call(name, args)?], alias, with_ordinality)
            }
            TableFactor::UNNEST {
                alias,
                array_exprs,
                with_offset: false,
                with_offset_alias: None,
                with_ordinality,
            } => {
                let calls = self.lower_all(array_exprs, |this, array| {
                    let arguments = vec![this.lower_expr(array)?];
                    Ok(this.make_call(
                        QualifiedName { schema: None, name: "unnest".to_owned() },
                        arguments,
                    ))
                })?;
                (calls, alias, with_ordinality)
            }
            TableFactor::NestedJoin { table_with_joins, alias } => {
                let join = self.descend(|this| this.lower_joins(table_with_joins))?;
                return Ok(match lower_alias(self, alias)? {
                    Some(alias) => FromSyntax::AliasedJoin(Box::new(join), alias),
                    None => join,
                });
            }
            _ => refuse!("this item in FROM", "Use a table, a subquery or a function."),
        };
        let calls = self.expand_rows_from(calls)?;
        let mut alias = lower_alias(self, alias)?;
        if let (Some(alias), Some(first)) = (&mut alias, calls.first())
            && alias.name == OMITTED_ALIAS
        {
            alias.name.clone_from(&first.name.name);
        }
        Ok(FromSyntax::Functions { calls, alias, has_ordinality: *has_ordinality })
    }

    /// Replaces `ROWS FROM (calls)` by its calls, and `unnest(a, b)` by one call for each array.
    fn expand_rows_from(&mut self, mut calls: Vec<CallSyntax>) -> SqlResult<Vec<CallSyntax>> {
        if let Some(list) = calls.pop_if(|call| call.name.name == ROWS_FROM) {
            self.summary.calls.remove(&list.name);
            for argument in list.arguments {
                let SyntaxExpr::Call(call) = argument else {
                    refuse!("this item of ROWS FROM", "List only function calls.")
                };
                calls.push(*call);
            }
        }
        let mut expanded = Vec::new();
        for call in calls {
            if call.name.schema.is_none() && call.name.name == "unnest" && call.arguments.len() > 1
            {
                for array in call.arguments {
                    expanded.push(self.make_call(call.name.clone(), vec![array]));
                }
            } else {
                expanded.push(call);
            }
        }
        Ok(expanded)
    }

    pub(in crate::syntax) fn lower_column(&mut self, name: &ast::ObjectName) -> SqlResult<String> {
        match self.lower_name(name)? {
            QualifiedName { schema: None, name } => Ok(name),
            name => refuse!(format!("the qualified column {name}"), "Name only the column."),
        }
    }

    /// The values of `SET (columns) = row`, which assigns `count` columns.
    fn lower_assigned_row(&mut self, row: &ast::Expr, count: usize) -> SqlResult<Vec<SyntaxExpr>> {
        let is_spread = |value: &SyntaxExpr| matches!(value, SyntaxExpr::Field(_, name, _) if name == ALL_FIELDS);
        let row = match self.lower_expr(row)? {
            SyntaxExpr::Call(call) if call.is_row_constructor() => SyntaxExpr::Row(call.arguments),
            other => other,
        };
        let mut row = Some(Box::new(match row {
            SyntaxExpr::Row(values) if values.len() == count && !values.iter().any(is_spread) => {
                return Ok(values);
            }
            value @ SyntaxExpr::Subquery(SubqueryKind::Scalar, _) if count == 1 => {
                return Ok(vec![value]);
            }
            SyntaxExpr::Subquery(SubqueryKind::Scalar, query) => {
                SyntaxExpr::Subquery(SubqueryKind::Row, query)
            }
            row @ SyntaxExpr::Row(_) => row,
            _ => refuse!("this assignment to several columns", "Use ROW() or a subquery."),
        }));
        Ok((0..count)
            .map(|index| SyntaxExpr::AssignedField { row: row.take(), index, count })
            .collect())
    }

    /// Lowers the `SET` and `WHERE` clauses of a write.
    pub(in crate::syntax) fn lower_change(
        &mut self,
        assignments: &[ast::Assignment],
        filter: Option<&ast::Expr>,
    ) -> SqlResult<ChangeSyntax> {
        let mut lowered = Vec::new();
        for ast::Assignment { target, value } in assignments {
            match target {
                ast::AssignmentTarget::ColumnName(name) => {
                    let value = self.lower_expr(value)?;
                    self.add_assignment(&mut lowered, name, value)?;
                }
                ast::AssignmentTarget::Tuple(names) => {
                    let values = self.lower_assigned_row(value, names.len())?;
                    for (name, value) in names.iter().zip(values) {
                        self.add_assignment(&mut lowered, name, value)?;
                    }
                }
            }
        }
        Ok(ChangeSyntax { assignments: lowered, filter: self.lower_optional(filter)? })
    }

    fn lower_returning(
        &mut self,
        items: Option<&Vec<ast::SelectItem>>,
    ) -> SqlResult<Option<Vec<SelectItem>>> {
        items.map(|items| self.lower_all(items, Self::lower_item)).transpose()
    }

    fn lower_conflict_key(&mut self, key: &ast::Ident) -> SqlResult<String> {
        if key.value.starts_with(crate::syntax::rewrite::KEY_EXPRESSION) {
            return Ok(key.value.clone());
        }
        self.lower_ident(key)
    }

    fn lower_conflict(&mut self, on: &ast::OnInsert) -> SqlResult<ConflictSyntax> {
        let ast::OnInsert::OnConflict(ast::OnConflict { conflict_target, action }) = on else {
            refuse!("ON DUPLICATE KEY", "Use ON CONFLICT.");
        };
        let mut predicate = None;
        let (columns, constraint) = match conflict_target {
            None => (Vec::new(), None),
            Some(ast::ConflictTarget::Columns { columns, predicate: condition }) => {
                predicate = condition.as_ref().map(|it| self.lower_expr(it)).transpose()?;
                (self.lower_all(columns, Self::lower_conflict_key)?, None)
            }
            Some(ast::ConflictTarget::OnConstraint(name)) => {
                (Vec::new(), Some(self.lower_column(name)?))
            }
        };
        let update = match action {
            ast::OnConflictAction::DoNothing => None,
            ast::OnConflictAction::DoUpdate(_) if conflict_target.is_none() => {
                bail!(
                    sqlstate::SYNTAX_ERROR,
                    "ON CONFLICT DO UPDATE requires columns or a constraint name"
                )
            }
            ast::OnConflictAction::DoUpdate(ast::DoUpdate { assignments, selection }) => {
                Some(self.lower_change(assignments, selection.as_ref())?)
            }
        };
        Ok(ConflictSyntax { columns, constraint, predicate, update })
    }

    fn lower_insert(&mut self, insert: &ast::Insert) -> SqlResult<ModifySyntax> {
        let ast::Insert {
            insert_token: _,
            optimizer_hints,
            or,
            ignore,
            into,
            table,
            table_alias,
            columns,
            by_name,
            overwrite,
            source,
            assignments,
            partitioned,
            after_columns,
            overriding,
            has_table_keyword,
            on,
            returning,
            output,
            replace_into,
            priority,
            insert_alias,
            settings,
            format_clause,
            multi_table_insert_type,
            multi_table_into_clauses,
            multi_table_when_clauses,
            multi_table_else_clause,
        } = insert;
        refuse_foreign!(
            optimizer_hints,
            or,
            assignments,
            partitioned,
            after_columns,
            output,
            priority
        );
        refuse_foreign!(insert_alias, settings, format_clause, multi_table_insert_type);
        refuse_foreign!(
            multi_table_into_clauses,
            multi_table_when_clauses,
            multi_table_else_clause
        );
        let is_foreign =
            *ignore || !into || *by_name || *overwrite || *has_table_keyword || *replace_into;
        let (ast::TableObject::TableName(table), false) = (table, is_foreign) else {
            refuse!("this form of INSERT", OTHER_DIALECT_HINT);
        };
        let (table, position) = (self.lower_table_name(table)?, self.position);
        let alias = table_alias
            .as_ref()
            .map(|ast::TableAliasWithoutColumns { explicit: _, alias }| self.lower_ident(alias))
            .transpose()?;
        let mut source = source.as_ref().map(|query| self.lower_query(query)).transpose()?;
        let action = ModifyAction::Insert {
            columns: self.lower_insert_targets(columns, source.as_mut())?,
            overrides_identity: match overriding {
                None => false,
                Some(ast::InsertOverriding::System) => true,
                Some(ast::InsertOverriding::User) => {
                    refuse!("OVERRIDING USER VALUE", "Omit the column.")
                }
            },
            source,
            conflict: on.as_ref().map(|on| self.lower_conflict(on).map(Box::new)).transpose()?,
        };
        Ok(ModifySyntax {
            table,
            alias,
            action,
            returning: self.lower_returning(returning.as_ref())?,
            position,
        })
    }

    pub(in crate::syntax) fn lower_target(
        &mut self,
        target: &ast::TableWithJoins,
        action: ModifyAction,
        returning: Option<&Vec<ast::SelectItem>>,
    ) -> SqlResult<ModifySyntax> {
        match self.lower_joins(target)? {
            FromSyntax::Table(table, alias, position)
                if alias.iter().all(|it| it.columns.is_empty()) =>
            {
                let (alias, returning) =
                    (alias.map(|alias| alias.name), self.lower_returning(returning)?);
                Ok(ModifySyntax { table, alias, action, returning, position })
            }
            _ => refuse!("a target that is not one table", "Join with FROM or USING."),
        }
    }

    fn lower_update(&mut self, update: &ast::Update) -> SqlResult<ModifySyntax> {
        let ast::Update {
            update_token: _,
            optimizer_hints,
            table,
            on_cluster,
            assignments,
            from,
            selection,
            returning,
            output,
            or,
            order_by,
            limit,
            settings,
        } = update;
        refuse_foreign!(optimizer_hints, on_cluster, output, or, order_by, limit, settings);
        let from = match from {
            None => None,
            Some(ast::UpdateTableFromKind::AfterSet(from)) => self.lower_from(from)?,
            Some(ast::UpdateTableFromKind::BeforeSet(_)) => {
                refuse!("FROM before SET", OTHER_DIALECT_HINT)
            }
        };
        let change = self.lower_change(assignments, selection.as_ref())?;
        if change.assignments.is_empty() {
            bail!(sqlstate::SYNTAX_ERROR, "syntax error: UPDATE needs an assignment");
        }
        self.lower_target(table, ModifyAction::Change { change, from }, returning.as_ref())
    }

    fn lower_delete(&mut self, delete: &ast::Delete) -> SqlResult<ModifySyntax> {
        let ast::Delete {
            delete_token: _,
            optimizer_hints,
            tables,
            from,
            on_cluster,
            using,
            selection,
            returning,
            output,
            order_by,
            limit,
            settings,
        } = delete;
        refuse_foreign!(optimizer_hints, tables, on_cluster, output, order_by, limit, settings);
        let target = match from {
            ast::FromTable::WithFromKeyword(targets) if targets.len() == 1 => &targets[0],
            _ => refuse!("this form of DELETE", "Write DELETE FROM table USING others."),
        };
        let from = self.lower_from(using.as_deref().unwrap_or_default())?;
        let change = self.lower_change(&[], selection.as_ref())?;
        self.lower_target(target, ModifyAction::Change { change, from }, returning.as_ref())
    }
}
