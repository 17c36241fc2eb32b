//! Resolves the names in views, expressions, functions and triggers without running them.
//!
//! The result, [`BoundNames`], lists the catalog objects that a definition uses. It serves to track
//! dependencies, and to rewrite the definition when an object is renamed.

pub(super) mod pinning;
pub(super) mod recorder;
mod views;

use std::sync::Arc;

use super::expr::casts::convert;
use super::query::from::BoundFrom;
use super::{NameScope, QueryBinder};
use crate::base::{FullName, SqlResult, contain_panics, sqlstate};
use crate::catalog::names::{BoundNames, CatalogObject, NameForm};
use crate::catalog::view::find_program;
use crate::catalog::{SearchPath, SqlCatalog, SqlFunction, SqlTable, SqlTrigger, TriggerAction};
use crate::plan::PlanNode;
use crate::syntax::commands::definitions::{SqlStatement, parse_standalone};
use crate::syntax::program::ProgramSyntax;
use crate::syntax::tokens::{TokenCursor, tokenize, with_parser_stack};
use crate::syntax::tree::{QueryBody, SelectItem};
use crate::value::{RowType, SqlType, UNDECLARED_FIELDS};
use recorder::{NameRecorder, RecordedSource};

/// Where an expression is evaluated. Types are given as SQL writes them.
#[derive(Clone, Debug, Default)]
pub struct ExpressionContext {
    /// The table whose row it reads.
    pub table: Option<FullName>,
    /// The name that qualifies the columns of `table`, if it is not the table's own.
    pub table_alias: Option<String>,
    /// The type of `VALUE`, in the check of a domain.
    pub value_type: Option<String>,
    /// The type to which its result is assigned.
    pub result_type: Option<String>,
}

impl SqlCatalog {
    /// Rewrites the query of a new view so that columns which are added to its tables later do not
    /// change its meaning: each `*` is expanded, and columns of joins are qualified.
    pub fn pin_view_query(&self, query: &str) -> SqlResult<String> {
        contain_panics(|| {
            self.record_query(query, RecordedSource::NewView, None, &[])?.pin_view(query)
        })
    }

    /// Applies [`Self::pin_view_query`] and [`Self::qualify_query`] to the query of a new temporary
    /// view, which can name the `temporary` tables and views.
    pub(crate) fn pin_temporary_query(
        &self,
        query: &str,
        path: SearchPath<'_>,
        temporary: &[Arc<SqlTable>],
    ) -> SqlResult<String> {
        let record = |it: &str| self.record_query(it, RecordedSource::NewView, path, temporary);
        let pinned = record(query)?.pin_view(query)?;
        record(&pinned)?.qualify(&pinned)
    }

    /// Resolves the names in the query of a view.
    pub fn bind_query_names(&self, query: &str) -> SqlResult<BoundNames> {
        contain_panics(|| self.record_query(query, RecordedSource::Expression, None, &[]))
    }

    /// Rewrites a query so that it means under the default search path what it means under `path`.
    pub fn qualify_query(&self, query: &str, path: &[String]) -> SqlResult<String> {
        contain_panics(|| {
            self.record_query(query, RecordedSource::NewView, Some(path), &[])?.qualify(query)
        })
    }

    /// Like [`Self::qualify_query`], for an expression. Its table need not exist yet.
    pub fn qualify_expression(
        &self,
        source: &str,
        context: &ExpressionContext,
        path: &[String],
    ) -> SqlResult<String> {
        let names = self.record_expression(source, context, Some(path))?;

        // Refuse an unresolved call that may mean a function in another schema of `path`. It would
        // stay unqualified, and later resolve to a function in `public`.
        let mut functions = self.functions().map(|function| function.name());
        let is_on_path = |schema: &str| schema != "public" && path.iter().any(|it| it == schema);
        if let Some((_, name)) =
            functions.find(|(schema, name)| is_on_path(schema) && names.lacks(name))
        {
            refuse!(format!("resolving this call of {name} by search_path"), "Qualify its name.");
        }
        names.qualify(source)
    }

    /// Binds a read-only query under `path`, and returns the names that the binder resolved.
    fn record_query(
        &self,
        query: &str,
        source: RecordedSource,
        path: SearchPath<'_>,
        temporary_tables: &[Arc<SqlTable>],
    ) -> SqlResult<BoundNames> {
        let statement = SqlStatement::parse(query)?;
        let program = find_program(&statement)?;
        let mut binder = QueryBinder::new(self, path, program, &[]);
        binder.temporary_tables = temporary_tables;
        binder.recorder = Some(NameRecorder::new(source));
        let (syntax, _) = &program.queries[0];
        let can_write = false;
        let output = binder.bind_statement(syntax, can_write)?;
        let mut names = binder.finish_recording();
        names.outputs = output.columns.into_iter().map(|(name, _)| name).collect();
        Ok(names)
    }

    /// Resolves the names in an expression, or in a list of them.
    pub fn bind_expression_names(
        &self,
        source: &str,
        context: &ExpressionContext,
    ) -> SqlResult<BoundNames> {
        self.record_expression(source, context, None)
    }

    fn record_expression(
        &self,
        source: &str,
        context: &ExpressionContext,
        path: SearchPath<'_>,
    ) -> SqlResult<BoundNames> {
        contain_panics(|| {
            let value_type = self.parse_context_type(context.value_type.as_deref())?;
            let result_type = self.parse_context_type(context.result_type.as_deref())?;
            let variables: &[&str] = if value_type.is_some() { &["value"] } else { &[] };
            let mut program =
                with_parser_stack(|| parse_standalone(&tokenize(source)?, variables))?;
            if let Some(written) = context.value_type.as_deref() {
                program.column_types.push(self.parse_declared_type(written)?);
            }
            let mut binder = QueryBinder::new(self, path, &program, value_type.as_slice());
            binder.recorder = Some(NameRecorder::new(RecordedSource::Expression));
            if let Some(table) = &context.table {
                binder.enter_own_table(table)?;
                if let Some(alias) = &context.table_alias
                    && let Some(scope) = binder.scopes.last_mut()
                {
                    scope.relations[0].name.clone_from(alias);
                }
            }
            binder.bind_standalone(&program, result_type.as_ref())?;
            Ok(binder.finish_recording())
        })
    }

    fn parse_context_type(&self, source: Option<&str>) -> SqlResult<Option<SqlType>> {
        let Some(source) = source else { return Ok(None) };
        let syntax = TokenCursor::new(&tokenize(source)?).read_type()?;
        self.resolve_signature_type(&syntax).map(Some)
    }

    /// Resolves the names in the source of a function: its own, its signature, and an SQL-standard
    /// body. As in PostgreSQL, a body in a string has no dependencies.
    pub fn bind_function_names(&self, function: &SqlFunction) -> SqlResult<BoundNames> {
        let syntax = &function.syntax;
        let program = &syntax.program;
        let types = if function.aggregate().is_some() {
            function.list_transition_types()
        } else {
            function.parameter_types.clone()
        };
        let mut binder = QueryBinder::new(self, None, program, &types);
        binder.recorder = Some(NameRecorder::new(RecordedSource::Routine));
        binder.note_object(self.identify_function(function), NameForm::Qualified, syntax.position);
        contain_panics(|| {
            for (parameter, declared) in syntax.parameters.iter().zip(&function.parameter_types) {
                binder.note_type(&parameter.declared);
                if let Some(default) = &parameter.default {
                    binder.bind_standalone(default, Some(declared))?;
                }
            }
            if let Some(returns) = &syntax.returns {
                binder.note_type(returns);
            }
            for support in
                function.aggregate().into_iter().flat_map(|it| it.list_support_functions())
            {
                binder.bind_standalone(&support.call, None)?;
            }
            // Only a `RETURN` or `BEGIN ATOMIC` body is resolved at its definition.
            if program.is_resolved_early {
                binder.bind_standard_body(function)?;
            }
            Ok(binder.finish_recording())
        })
    }

    /// Resolves the names in the source of a trigger.
    pub fn bind_trigger_names(&self, trigger: &SqlTrigger) -> SqlResult<BoundNames> {
        let syntax = &trigger.syntax;
        let table = match self.find_view(&syntax.table, None) {
            Some(view) => &view.table,
            None => self.find_table(&syntax.table, None)?,
        };
        let key = table.full_name();
        let new_and_old = vec![SqlType::Row(table.row_type.clone()); 2];
        let no_program = ProgramSyntax::default();
        let mut binder = QueryBinder::new(self, None, &no_program, &new_and_old);
        binder.recorder = Some(NameRecorder::new(RecordedSource::Routine));
        let positions = &syntax.positions;

        // Record the columns of `UPDATE OF`, and those that the arguments of a built-in trigger
        // function name. The latter are "untracked": they do not block changes of the column.
        for (column, position) in syntax.columns.iter().zip(&positions.columns) {
            binder.note_object(CatalogObject::column(&key, column), NameForm::Word, *position);
        }
        if let TriggerAction::SetTextVector(columns) = &trigger.action {
            // The arguments name columns, except that the second can name a configuration.
            for (at, name) in syntax.arguments.iter().enumerate() {
                if at != 1 || columns.configuration.is_some() {
                    let column = CatalogObject::column(&key, name);
                    binder.note_object(column, NameForm::Untracked, positions.arguments[at]);
                }
            }
        }
        if let TriggerAction::SetTimestamp(_) = trigger.action {
            let column = CatalogObject::column(&key, &syntax.arguments[0]);
            binder.note_object(column, NameForm::Untracked, positions.arguments[0]);
        }

        // Record the table, the trigger function and the names in the `WHEN` condition.
        binder.note_object(CatalogObject::Relation(key), NameForm::Qualified, positions.table);
        if let TriggerAction::Function(key) = &trigger.action {
            let function = CatalogObject::Function { key: key.clone(), inputs: Vec::new() };
            binder.note_object(function, NameForm::Qualified, positions.function);
        } else {
            binder.note_other_call(&syntax.function);
        }
        if let Some(condition) = &syntax.condition {
            contain_panics(|| binder.bind_standalone(condition, None))?;
        }
        Ok(binder.finish_recording())
    }
}

impl<'a> QueryBinder<'a> {
    /// Brings the row of the table `key` into scope. Some internal tables have policies but are not
    /// in the SQL catalog. For those, a placeholder accepts every column name.
    pub(super) fn enter_own_table(&mut self, key: &FullName) -> SqlResult<()> {
        let catalog = self.catalog;
        let scope = if let Some(table) = catalog.table(&key.schema, &key.name) {
            NameScope::from_relation(self.allocate_table(table, &key.name)?)
        } else {
            let (_, mut scope) = self.bind_unknown_relation(&key.name)?;
            scope.relations[0].view_schema = Some(key.schema.clone());
            scope
        };
        self.note_own_table(key);
        self.scopes.push(scope);
        Ok(())
    }

    /// Binds a placeholder relation in which every column name resolves as an undeclared field.
    pub(super) fn bind_unknown_relation(&mut self, name: &str) -> SqlResult<BoundFrom> {
        let row_type = RowType::new(vec![(UNDECLARED_FIELDS.to_owned(), SqlType::Jsonb)])?;
        let base = self.allocate_slots(1)?;
        self.name_relation(PlanNode::Unit, row_type, base, name, None)
    }

    /// Binds a list of expressions, which [`parse_standalone`] has wrapped in a `SELECT`, only to
    /// record their names. The conversion to `result_type` gives literals their types.
    fn bind_standalone(
        &mut self,
        program: &'a ProgramSyntax,
        result_type: Option<&SqlType>,
    ) -> SqlResult<()> {
        let (query, scope) = &program.queries[0];
        let QueryBody::Select(select) = &query.body else {
            bail!(sqlstate::SYNTAX_ERROR, "syntax error: expected an expression");
        };
        self.program = program;
        self.variable_scope = *scope;
        for expr in select.items.iter().filter_map(SelectItem::as_expr) {
            let bound = self.bind_expr(expr)?;
            if let Some(result_type) = result_type {
                convert(bound, result_type)?;
            }
        }
        Ok(())
    }

    /// Binds the statements of a `BEGIN ATOMIC` or `RETURN` body.
    fn bind_standard_body(&mut self, function: &'a SqlFunction) -> SqlResult<()> {
        self.program = &function.syntax.program;
        self.path = function.syntax.options.search_path.as_deref();
        let mut results = Vec::new();
        for (query, scope) in &function.syntax.program.queries {
            self.variable_scope = *scope;
            self.written_tables.clear();
            let can_write = true;
            results = self.bind_statement(query, can_write)?.columns;
        }
        // Convert the last statement's columns to the result type. This gives literals their types,
        // so that a use of an enum label is recorded.
        let result_types = match &function.result {
            SqlType::Row(row) => row.fields.iter().map(|(_, field)| field).collect(),
            scalar => vec![scalar],
        };
        for ((_, result), result_type) in results.into_iter().zip(result_types) {
            convert(result, result_type)?;
        }
        Ok(())
    }
}
