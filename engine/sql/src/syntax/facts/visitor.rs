//! Collects the facts of one query. It visits the tree of `sqlparser`, which also exists for a
//! query that the interpreter refuses, such as one in a branch that is never taken.
//!
//! A *template* is the value of a string expression, with a placeholder for each computed part.
//! Templates are collected because `EXECUTE` may run them.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::ptr;

use sqlparser::ast::{
    AccessExpr, ArrayElemTypeDef, AssignmentTarget, BinaryOperator, CastKind, DataType, Expr,
    FromTable, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, MergeAction, ObjectName,
    Query, SelectItem, SetExpr, Statement, TableFactor, TableObject, Update, Visit, Visitor,
};

use super::templates::{COMPUTED_NAME, build_first_argument, build_template};
use super::{CodeFacts, CodeFeature};
use crate::syntax::lower::parts::find_part;
use crate::syntax::tokens::locate;
use crate::syntax::tree::QualifiedName;
use crate::value::datetime::relative_times::has_relative_word;

struct FactCollector<'f> {
    facts: &'f mut CodeFacts,
    /// The tables that are written, by memory address.
    targets: BTreeSet<*const TableFactor>,
    /// The expressions whose templates are part of their parent's, by memory address.
    fragments: BTreeSet<*const Expr>,
    /// The queries that have been visited.
    query_count: usize,
}

impl CodeFacts {
    /// Adds the tables, calls, strings and features of `statement`.
    pub(in crate::syntax) fn add_tree(&mut self, statement: &Statement) {
        if self.first_value.is_none() {
            let value = find_single_value(statement).and_then(build_template);
            self.first_value = Some(value.unwrap_or_default());
        }
        let mut collector = FactCollector {
            facts: self,
            targets: BTreeSet::new(),
            fragments: BTreeSet::new(),
            query_count: 0,
        };
        let _ = statement.visit(&mut collector);
    }
}

/// Returns `value` if `statement` has the form `SELECT value`.
fn find_single_value(statement: &Statement) -> Option<&Expr> {
    let Statement::Query(query) = statement else { return None };
    let SetExpr::Select(select) = &*query.body else { return None };
    let [SelectItem::UnnamedExpr(value)] = &select.projection[..] else { return None };
    Some(value)
}

fn find_type_name(mut data_type: &DataType) -> Option<QualifiedName> {
    while let DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) = data_type {
        data_type = element;
    }
    if let DataType::Custom(name, _) = data_type { Some(convert_name(name)) } else { None }
}

/// The dotted name that `expr` is, or that it subscripts.
fn find_column_path(expr: &Expr) -> Vec<&Ident> {
    match expr {
        Expr::Identifier(name) => vec![name],
        Expr::CompoundIdentifier(path) => path.iter().collect(),
        Expr::CompoundFieldAccess { root, access_chain } => {
            let mut path = find_column_path(root);
            if !path.is_empty() {
                path.extend(access_chain.iter().map_while(|access| match access {
                    AccessExpr::Dot(Expr::Identifier(name)) => Some(name),
                    _ => None,
                }));
            }
            path
        }
        _ => Vec::new(),
    }
}

/// Whether `expr` converts a literal that may depend on the clock, as in `'today'::date`.
fn is_relative_time(expr: &Expr) -> bool {
    let literal = match expr {
        Expr::Cast { data_type: DataType::Text, .. } => None,
        Expr::Cast { expr: operand, .. } if matches!(**operand, Expr::Value(_)) => {
            build_template(operand)
        }
        Expr::TypedString(typed) => typed.value.value.clone().into_string(),
        _ => None,
    };
    literal.is_some_and(|literal| has_relative_word(&literal))
}

/// The first argument, if it is written as `'text'` or `'text'::type`.
fn find_first_literal(arguments: &[FunctionArg]) -> Option<String> {
    let FunctionArg::Unnamed(FunctionArgExpr::Expr(first)) = arguments.first()? else {
        return None;
    };
    let mut operand = first;
    while let Expr::Cast { kind: CastKind::DoubleColon, expr, .. } = operand {
        operand = expr;
    }
    let Expr::Value(literal) = operand else { return None };
    literal.value.clone().into_string()
}

fn fold_case(ident: &Ident) -> String {
    if ident.quote_style.is_some() { ident.value.clone() } else { ident.value.to_ascii_lowercase() }
}

pub(super) fn convert_name(written: &ObjectName) -> QualifiedName {
    let mut parts = written.0.iter().rev().filter_map(|part| part.as_ident()).map(fold_case);
    let name = parts.next().unwrap_or_default();
    QualifiedName { schema: parts.next(), name }
}

impl FactCollector<'_> {
    fn add_call(&mut self, name: &ObjectName, arguments: &[FunctionArg]) {
        let name = convert_name(name);
        let read_setting = || {
            let setting = build_first_argument(arguments)?;
            (!setting.contains(COMPUTED_NAME)).then(|| setting.to_lowercase())
        };
        if name.can_mean("pg_catalog", "current_setting") {
            self.facts.read_settings.insert(read_setting());
        } else if name.can_mean("pg_catalog", "set_config") {
            self.facts.changed_settings.insert(read_setting());
        } else if name.can_mean("pg_catalog", "nextval") {
            let written = build_first_argument(arguments);
            self.facts.sequences.extend(written.and_then(|name| QualifiedName::parse(&name).ok()));
        } else if name.name == "to_tsvector" && self.facts.search_configuration.is_none() {
            self.facts.search_configuration = find_first_literal(arguments);
        }
        self.facts.calls.insert(name);
    }

    fn add_column_path(&mut self, path: &[&Ident]) {
        if let [schema, table, _column, ..] = path {
            let table = QualifiedName { schema: Some(fold_case(schema)), name: fold_case(table) };
            self.facts.column_qualifiers.insert(locate(schema.span), table);
        }
    }

    fn add_update(&mut self, update: &Update) {
        self.targets.insert(ptr::from_ref(&update.table.relation));
        self.add_assignments(&update.assignments);
    }

    fn add_assignments(&mut self, assignments: &[sqlparser::ast::Assignment]) {
        for assignment in assignments {
            let columns = match &assignment.target {
                AssignmentTarget::ColumnName(column) => std::slice::from_ref(column),
                AssignmentTarget::Tuple(columns) => columns.as_slice(),
            };
            let names = columns.iter().filter_map(find_assigned_column);
            self.facts.assigned_columns.extend(names.map(fold_case));
        }
    }
}

/// Returns the column `a` of an assignment's target, such as `a`, `a.b` or `a[1]`.
fn find_assigned_column(target: &ObjectName) -> Option<&Ident> {
    let Some(mut part) = find_part(target) else { return target.0.first()?.as_ident() };
    loop {
        match part {
            Expr::Identifier(column) => return Some(column),
            Expr::CompoundIdentifier(path) => return path.first(),
            Expr::CompoundFieldAccess { root, .. } | Expr::Nested(root) => part = root,
            _ => return None,
        }
    }
}

impl Visitor for FactCollector<'_> {
    type Break = ();

    fn pre_visit_statement(&mut self, statement: &Statement) -> ControlFlow<()> {
        let has_returning = match statement {
            Statement::Insert(insert) => {
                if let TableObject::TableName(name) = &insert.table {
                    self.facts.writes.insert(convert_name(name));
                }
                if insert.source.as_ref().is_some_and(|it| !matches!(*it.body, SetExpr::Values(_)))
                {
                    self.facts.features.insert(CodeFeature::InsertedQuery);
                }
                insert.returning.is_some()
            }
            Statement::Update(update) => {
                self.add_update(update);
                update.returning.is_some()
            }
            Statement::Delete(delete) => {
                let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) =
                    &delete.from;
                self.targets.extend(from.iter().map(|table| ptr::from_ref(&table.relation)));
                self.facts.features.insert(CodeFeature::Deletion);
                delete.returning.is_some()
            }
            Statement::Merge(merge) => {
                self.targets.insert(ptr::from_ref(&merge.table));
                if merge.clauses.iter().any(|it| matches!(it.action, MergeAction::Delete { .. })) {
                    self.facts.features.insert(CodeFeature::Deletion);
                }
                for clause in &merge.clauses {
                    if let MergeAction::Update(update) = &clause.action
                        && let sqlparser::ast::MergeUpdateKind::Set(assignments) = &update.kind
                    {
                        self.add_assignments(assignments);
                    }
                }
                self.facts.features.insert(CodeFeature::InsertedQuery);
                merge.output.is_some()
            }
            _ => false,
        };
        if has_returning {
            self.facts.features.insert(CodeFeature::Returning);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, _query: &Query) -> ControlFlow<()> {
        self.query_count += 1;
        if self.query_count > 1 {
            self.facts.features.insert(CodeFeature::Subquery);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        match factor {
            TableFactor::Table { name, args: Some(list), .. } => self.add_call(name, &list.args),
            TableFactor::Function { name, args, .. } => self.add_call(name, args),
            TableFactor::Table { name, .. } if self.targets.contains(&ptr::from_ref(factor)) => {
                self.facts.writes.insert(convert_name(name));
            }
            TableFactor::Table { name, .. } => {
                self.facts.reads.insert(convert_name(name));
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        // Parents are visited first. `'drop ' || name` gives one template, and marks its left
        // operand as a fragment below, so that `'drop '` does not give a second one.
        if !self.fragments.remove(&ptr::from_ref(expr)) {
            self.facts.templates.extend(build_template(expr));
        }
        self.add_column_path(&find_column_path(expr));
        if is_relative_time(expr) {
            self.facts.features.insert(CodeFeature::RelativeTime);
        }
        if let Expr::Cast { data_type, .. } = expr {
            self.facts.types.extend(find_type_name(data_type));
        }
        match expr {
            Expr::Nested(inner)
            | Expr::Cast { expr: inner, .. }
            | Expr::BinaryOp { left: inner, op: BinaryOperator::StringConcat, .. } => {
                self.fragments.insert(ptr::from_ref(&**inner));
            }
            Expr::Function(call) => {
                if let FunctionArguments::List(list) = &call.args {
                    self.add_call(&call.name, &list.args);
                } else {
                    self.add_call(&call.name, &[]);
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_ident(&mut self, ident: &Ident) -> ControlFlow<()> {
        self.facts.identifiers.insert(fold_case(ident));
        ControlFlow::Continue(())
    }
}
