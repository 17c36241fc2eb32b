//! Joined tables: `from a join b on …` asks for rows of `a` for which there is one of `b`, and can
//! be written so.

use std::ops::ControlFlow;

use sqlparser::ast::{
    BinaryOperator, Expr, Ident, JoinConstraint, JoinOperator, Query, Select, SelectItem, SetExpr,
    TableFactor, TableWithJoins, Value as Literal, visit_expressions,
};

use super::decide::chain;
use super::lookup::named_table;
use crate::definitions::sql::name_of;
use crate::{DatabaseSchema, TableSchema};

/// A table of a query.
struct JoinedTable<'q, 's> {
    relation: &'q TableFactor,
    /// What it is called there.
    name: String,
    schema: &'s TableSchema,
}

/// The same query with one table, whose condition asks for rows of the others. `None`: it has one
/// already, or tables are joined in another way.
pub(super) fn without_joins(
    query: &Query,
    select: &Select,
    schema: &DatabaseSchema,
) -> Option<Select> {
    let (mut relations, mut conditions) = (Vec::new(), Vec::new());
    for from in &select.from {
        take_apart(from, &mut relations, &mut conditions)?;
    }
    if relations.len() < 2 {
        return None;
    }
    let tables = relations.into_iter().map(|relation| joined(relation, schema));
    let tables = tables.collect::<Option<Vec<_>>>()?;
    // Tables of several schemas may have one name.
    let is_repeated = |(at, table): (usize, &JoinedTable<'_, '_>)| {
        tables[..at].iter().any(|other| other.name == table.name)
    };
    if tables.iter().enumerate().any(is_repeated) {
        return None;
    }
    let selection = select.selection.iter();
    conditions.extend(selection.flat_map(|all| chain(all, &BinaryOperator::And)));
    let asked: Vec<(&Expr, MentionedTables)> =
        conditions.into_iter().map(|one| (one, MentionedTables::of(one, &tables))).collect();

    let shown = match &select.projection[..] {
        [SelectItem::UnnamedExpr(value) | SelectItem::ExprWithAlias { expr: value, .. }] => {
            MentionedTables::of(value, &tables).own.first().copied()
        }
        _ => None,
    };
    // The one that the query is linked by, if it shows none.
    let linked =
        || asked.iter().find(|(_, of)| of.others && of.own.len() == 1).map(|it| it.1.own[0]);
    let main = shown.or_else(linked).unwrap_or(0);
    let is_of_main = |of: &MentionedTables| of.own.iter().all(|table| *table == main);
    let part = |is_main: bool| {
        let parts = asked.iter().filter(move |(_, of)| is_of_main(of) == is_main);
        parts.map(|(condition, _)| (*condition).clone())
    };
    let from =
        |relation: &TableFactor| TableWithJoins { relation: relation.clone(), joins: vec![] };
    let others = tables.iter().enumerate().filter(|(at, _)| *at != main);
    let inner = Select {
        projection: vec![SelectItem::UnnamedExpr(Expr::value(Literal::Null))],
        from: others.map(|(_, table)| from(table.relation)).collect(),
        selection: all(part(false)),
        distinct: None,
        ..select.clone()
    };
    let subquery = Query {
        body: Box::new(SetExpr::Select(Box::new(inner))),
        order_by: None,
        limit_clause: None,
        ..query.clone()
    };
    let there = Expr::Exists { subquery: Box::new(subquery), negated: false };
    Some(Select {
        from: vec![from(tables[main].relation)],
        selection: all(part(true).chain([there])),
        ..select.clone()
    })
}

/// Adds the tables that are joined and the conditions of the joins, also within parentheses, which
/// `pg_dump` sets around each join. `None`: rows without a partner stay, too.
fn take_apart<'q>(
    from: &'q TableWithJoins,
    relations: &mut Vec<&'q TableFactor>,
    conditions: &mut Vec<&'q Expr>,
) -> Option<()> {
    let mut add = |relation: &'q TableFactor, conditions: &mut Vec<&'q Expr>| match relation {
        TableFactor::NestedJoin { table_with_joins, alias: None } => {
            take_apart(table_with_joins, relations, conditions)
        }
        relation => {
            relations.push(relation);
            Some(())
        }
    };
    add(&from.relation, conditions)?;
    for join in &from.joins {
        add(&join.relation, conditions)?;
        match &join.join_operator {
            JoinOperator::Join(JoinConstraint::On(condition))
            | JoinOperator::Inner(JoinConstraint::On(condition)) => {
                conditions.extend(chain(condition, &BinaryOperator::And));
            }
            JoinOperator::CrossJoin(JoinConstraint::None) => {}
            _ => return None,
        }
    }
    Some(())
}

fn joined<'q, 's>(
    relation: &'q TableFactor,
    schema: &'s DatabaseSchema,
) -> Option<JoinedTable<'q, 's>> {
    let (known, alias) = named_table(relation)?;
    let table = schema.tables.iter().find(|it| (&it.schema, &it.name) == (&known.0, &known.1))?;
    let name = alias.unwrap_or_else(|| table.name.clone());
    Some(JoinedTable { relation, name, schema: table })
}

fn all(conditions: impl Iterator<Item = Expr>) -> Option<Expr> {
    conditions.reduce(|left, right| Expr::BinaryOp {
        left: Box::new(left),
        op: BinaryOperator::And,
        right: Box::new(right),
    })
}

/// Tables whose columns an expression names.
#[derive(Default)]
struct MentionedTables {
    /// Places among those of the query.
    own: Vec<usize>,
    /// There are columns of others, such as the policy's table.
    others: bool,
}

impl MentionedTables {
    fn of(expression: &Expr, tables: &[JoinedTable<'_, '_>]) -> Self {
        let mut found = Self::default();
        let mut add = |names: &[Ident]| {
            let names: Vec<String> = names.iter().map(name_of).collect();
            let has = |table: &JoinedTable<'_, '_>| match &names[..] {
                [column] => table.schema.columns.iter().any(|it| it.name == *column),
                [.., of, _] => table.name == *of,
                [] => false,
            };
            match tables.iter().position(has) {
                Some(table) if !found.own.contains(&table) => found.own.push(table),
                Some(_) => {}
                None => found.others = true,
            }
        };
        let _ = visit_expressions(expression, |part| {
            match part {
                Expr::Identifier(name) => add(std::slice::from_ref(name)),
                Expr::CompoundIdentifier(names) => add(names),
                // An argument of a function, which can be a column of the policy's table.
                Expr::Value(value) if matches!(value.value, Literal::Placeholder(_)) => add(&[]),
                _ => {}
            }
            ControlFlow::<()>::Continue(())
        });
        found
    }
}
