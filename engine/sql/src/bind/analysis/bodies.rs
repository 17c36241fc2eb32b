//! Static checking of function bodies: binds every statement without running it, and collects the
//! errors. A normal call binds only the statements that it reaches.
//!
//! The check follows assignments to infer the row types of `record` variables. It reports no error
//! for a query that reads a variable whose type is still unknown.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::inspection::PlanFacts;
use crate::base::limits::with_stack;
use crate::base::{SourcePosition, SqlError, SqlResult, contain_panics, sqlstate};
use crate::bind::{QueryBinder, bind_and_optimize};
use crate::catalog::temporary_definitions::{add_key, name_key};
use crate::catalog::{SearchPath, SqlCatalog, SqlFunction, SqlTable, SqlTrigger};
use crate::plan::BoundQuery;
use crate::syntax::commands::definitions::{SqlStatement, TopLevelSyntax};
use crate::syntax::commands::table_commands::TableCommand;
use crate::syntax::program::{
    AssignTarget, LoopSource, MotionCount, ProgramStatement, ProgramSyntax, QueryId, RowCommand,
    StatementKind, TRIGGER_VARIABLES, refuse_in_function,
};
use crate::value::{RowType, SqlType};

/// The errors found so far, keyed by `(statement line, statement column, query)`.
type BodyErrors = BTreeMap<(u64, u64, QueryId), SqlError>;

/// Finds an error that only the host knows in the plan of a statement.
type PlanCheck<'a> = &'a dyn Fn(&PlanFacts) -> SqlResult<()>;

struct BodyWalker<'a> {
    catalog: &'a SqlCatalog,
    program: &'a ProgramSyntax,
    path: SearchPath<'a>,
    /// The declared type of each variable of `program`.
    declared: Vec<SqlType>,
    /// Each variable's type at the current statement, or its declared type if that is unknown.
    types: Vec<SqlType>,
    /// Maps the variable of each opened cursor to the cursor's row type, if that is known.
    cursors: BTreeMap<usize, Option<Arc<RowType>>>,
    /// The temporary tables that the body has created so far, latest first.
    temporary_tables: Vec<Arc<SqlTable>>,
    /// The position of the current statement.
    position: SourcePosition,
    errors: BodyErrors,
    /// Collects the plans, if the caller needs them.
    queries: Option<Vec<BoundQuery>>,
    check: Option<PlanCheck<'a>>,
}

impl SqlCatalog {
    /// Lists the errors that statements of `function` raise whenever a call reaches them. Positions
    /// refer to the function's source. Dynamic SQL in `EXECUTE` is not checked.
    pub fn list_body_errors(&self, function: &SqlFunction, check: PlanCheck<'_>) -> Vec<SqlError> {
        let triggers = self.list_calling_triggers(function);
        if function.is_trigger() && triggers.is_empty() {
            return Vec::new();
        }
        let errors = contain_panics(|| self.bind_body(function, &triggers, check));
        let errors = errors.map_or_else(|error| vec![error], |it| it.into_values().collect());
        if !errors.is_empty() {
            return errors;
        }
        // A query that reads a value of an unknown type can still name a missing function.
        let missing = self.list_missing_calls(function).into_iter();
        missing
            .map(|name| error!(sqlstate::UNDEFINED_FUNCTION, "{name} is not available"))
            .collect()
    }

    /// Like [`Self::list_body_errors`], for a query or a `DO` block.
    pub fn list_statement_errors(&self, statement: &SqlStatement) -> Vec<SqlError> {
        let (TopLevelSyntax::Query(program) | TopLevelSyntax::Do(program)) = &statement.0 else {
            return Vec::new();
        };
        let errors =
            contain_panics(|| Ok(BodyWalker::new(self, program, &[], None)?.collect_errors()));
        errors.map_or_else(|error| vec![error], |it| it.into_values().collect())
    }

    /// The plans of those statements of `function` that bind without a call.
    pub(in crate::bind) fn bind_body_queries(
        &self,
        function: &SqlFunction,
    ) -> SqlResult<Vec<BoundQuery>> {
        let program = &function.syntax.program;
        let path = function.syntax.options.search_path.as_deref();
        let mut walker = BodyWalker::new(self, program, &function.parameter_types, path)?;
        walker.queries = Some(Vec::new());
        walker.visit_all(&program.body);
        Ok(walker.queries.unwrap_or_default())
    }

    /// Checks a body. A trigger function is checked for each trigger's row type, and only the
    /// errors that occur for all of them are returned.
    fn bind_body(
        &self,
        function: &SqlFunction,
        triggers: &[(&SqlTrigger, Arc<RowType>)],
        check: PlanCheck<'_>,
    ) -> SqlResult<BodyErrors> {
        let program = &function.syntax.program;
        let path = function.syntax.options.search_path.as_deref();
        let mut parameters = function.parameter_types.clone();
        if function.is_polymorphic {
            parameters.fill(SqlType::Unknown);
        }
        let mut common: Option<BodyErrors> = None;
        for (trigger, row_type) in triggers {
            let mut walker = BodyWalker::new(self, program, &parameters, path)?;
            // The trigger variables follow `FOUND`. The first two are `NEW` and `OLD`, and the last
            // is a row with one array for each transition table.
            let (first, row) = (program.found + 1, SqlType::Row(row_type.clone()));
            let transitions = trigger.syntax.firing.transitions.iter();
            let tables = transitions.map(|(name, _)| (name.clone(), row.to_array())).collect();
            walker.types[first + TRIGGER_VARIABLES.len() - 1] = SqlType::Row(RowType::new(tables)?);
            walker.types[first..first + 2].fill(row);
            // Keep only the errors that all triggers share. A function that serves several tables
            // can have branches that are valid for only one of them.
            walker.check = Some(check);
            let mut errors = walker.collect_errors();
            errors.retain(|key, _| common.as_ref().is_none_or(|it| it.contains_key(key)));
            common = Some(errors);
        }
        match common {
            Some(errors) => Ok(errors),
            None => {
                let mut walker = BodyWalker::new(self, program, &parameters, path)?;
                walker.check = Some(check);
                Ok(walker.collect_errors())
            }
        }
    }
}

impl SqlStatement {
    /// Whether a query or `DO` block directly calls a function with this name, in any schema.
    pub fn has_call_of(&self, name: &str) -> bool {
        let (TopLevelSyntax::Query(program) | TopLevelSyntax::Do(program)) = &self.0 else {
            return false;
        };
        program.summary.calls.iter().any(|called| called.name == name)
    }
}

impl<'a> BodyWalker<'a> {
    fn new(
        catalog: &'a SqlCatalog,
        program: &'a ProgramSyntax,
        parameters: &[SqlType],
        path: SearchPath<'a>,
    ) -> SqlResult<Self> {
        let declared = catalog.prepare_program(program, parameters, path)?.variable_types;
        Ok(Self {
            catalog,
            program,
            path,
            types: declared.clone(),
            declared,
            cursors: BTreeMap::new(),
            temporary_tables: Vec::new(),
            position: SourcePosition::default(),
            errors: BodyErrors::new(),
            queries: None,
            check: None,
        })
    }

    fn collect_errors(mut self) -> BodyErrors {
        let program = self.program;
        self.visit_all(&program.body);
        self.errors
    }

    fn record(&mut self, id: QueryId, error: SqlError) {
        let position = self.position;
        self.errors.insert((position.line, position.column, id), error.at(position));
    }

    /// Returns the row type of a query, or `None` if it does not bind.
    fn bind(&mut self, id: QueryId) -> Option<Arc<RowType>> {
        let (error, are_types_known) = {
            let (syntax, scope) = &self.program.queries[id];
            let mut binder = QueryBinder::new(self.catalog, self.path, self.program, &self.types);
            binder.variable_scope = *scope;
            binder.temporary_tables = &self.temporary_tables;
            match bind_and_optimize(&mut binder, syntax) {
                Ok(query) => {
                    let row_type = query.row_type.clone();
                    self.check_plan(id, &query);
                    if let Some(queries) = &mut self.queries {
                        queries.push(query);
                    }
                    return Some(row_type);
                }
                Err(error) => (error, !binder.assumptions.values().any(takes_assigned_type)),
            }
        };
        // Report the error only if the query read no variable whose type is still unknown.
        if are_types_known && !(error.code == sqlstate::UNDEFINED_TABLE && self.has_unknown_table())
        {
            self.record(id, error);
        }
        None
    }

    /// Whether the body names a temporary table whose columns are known only when it runs.
    fn has_unknown_table(&self) -> bool {
        self.program.summary.relations.iter().any(|name| {
            self.catalog.can_be_temporary(name)
                && self.catalog.find_temporary(&self.temporary_tables, name, self.path).is_none()
        })
    }

    fn visit_table_command(&mut self, command: &TableCommand) -> SqlResult<()> {
        let catalog = self.catalog;
        if !command.list_temporary_targets().iter().all(|name| catalog.can_be_temporary(name)) {
            return Err(refuse_in_function(command.verb()));
        }
        let definition = match command {
            TableCommand::Create(syntax) => {
                let selected = syntax.query.and_then(|id| self.bind(id));
                if syntax.query.is_some() && selected.is_none() {
                    return Ok(());
                }
                catalog.define_temporary(
                    syntax,
                    selected.as_deref(),
                    &self.temporary_tables,
                    self.path,
                )?
            }
            TableCommand::Extend { table, added } => {
                let Some(table) = catalog.find_temporary(&self.temporary_tables, table, self.path)
                else {
                    return Ok(());
                };
                let mut definition = table.definition.clone();
                catalog.extend_temporary(&mut definition, added, self.path)?;
                definition
            }
            TableCommand::Index { table, key, .. } => {
                let Some(table) = catalog.find_temporary(&self.temporary_tables, table, self.path)
                else {
                    return Ok(());
                };
                let mut definition = table.definition.clone();
                let key = name_key(&definition, key, "idx");
                add_key(&mut definition, &key)?;
                definition
            }
            TableCommand::CreateView(_) | TableCommand::Drop(_) | TableCommand::Truncate(_) => {
                return Ok(());
            }
        };
        self.temporary_tables.insert(0, Arc::new(SqlTable::new_temporary(definition)?));
        Ok(())
    }

    fn check_plan(&mut self, id: QueryId, query: &BoundQuery) {
        let Some(check) = self.check else { return };
        let mut facts = PlanFacts::default();
        self.catalog.add_facts(query, &mut facts);
        if let Err(error) = check(&facts) {
            self.record(id, error);
        }
    }

    fn bind_each(&mut self, ids: impl IntoIterator<Item = QueryId>) {
        for id in ids {
            self.bind(id);
        }
    }

    /// Binds a query, and returns the type of its first column.
    fn bind_value(&mut self, id: QueryId) -> Option<SqlType> {
        Some(self.bind(id)?.fields.first()?.1.clone())
    }

    fn bind_command(&mut self, command: &RowCommand) -> Option<Arc<RowType>> {
        match command {
            RowCommand::Static(id) => self.bind(*id),
            RowCommand::Dynamic(source, parameters) => {
                self.bind_each(parameters.iter().copied().chain([*source]));
                None
            }
        }
    }

    /// Tracks an assignment of a value of type `source`, which is `None` if the type is unknown.
    fn assign(&mut self, target: &AssignTarget, source: Option<SqlType>) {
        self.bind_each(target.steps.iter().flat_map(|step| step.list_subscripts()).copied());
        let declared = &self.declared[target.variable];
        if target.field.is_none() && takes_assigned_type(declared) {
            let source = source.filter(|it| it.is_row() || *declared == SqlType::Unknown);
            self.types[target.variable] = source.unwrap_or_else(|| declared.clone());
        }
    }

    fn assign_query(&mut self, target: &AssignTarget, id: QueryId) {
        let source = self.bind_value(id);
        self.assign(target, source);
    }

    fn assign_row(&mut self, targets: &[AssignTarget], row_type: Option<Arc<RowType>>) {
        if let [whole] = targets
            && self.declared[whole.variable] == SqlType::Record
        {
            self.assign(whole, row_type.map(SqlType::Row));
            return;
        }
        for (at, target) in targets.iter().enumerate() {
            let field = row_type.as_ref().and_then(|it| it.fields.get(at));
            self.assign(target, field.map(|it| it.1.clone()));
        }
    }

    fn visit_all(&mut self, statements: &[ProgramStatement]) {
        for statement in statements {
            self.position = statement.position;
            with_stack(|| self.visit(&statement.kind));
        }
    }

    /// Visits statements that may not run. The types that they assign are unknown afterwards.
    fn visit_optional(&mut self, statements: &[ProgramStatement]) {
        let (before, position) = (self.types.clone(), self.position);
        self.visit_all(statements);
        self.position = position;
        for ((current, before), declared) in self.types.iter_mut().zip(before).zip(&self.declared) {
            if *current != before {
                current.clone_from(declared);
            }
        }
    }

    fn visit(&mut self, statement: &StatementKind) {
        match statement {
            StatementKind::Block(block) => {
                for slot in block.variables.clone() {
                    if let Some(initial) = self.program.variables[slot].initial {
                        self.assign_query(&slot.into(), initial);
                    }
                }
                self.visit_all(&block.body);
                block.handlers.iter().for_each(|(_, handler)| self.visit_optional(handler));
            }
            StatementKind::Assign(target, value) => self.assign_query(target, *value),
            StatementKind::Branch { selector, arms, otherwise } => {
                if let Some((variable, value)) = *selector {
                    self.assign_query(&variable.into(), value);
                }
                self.bind_each(arms.iter().map(|(condition, _)| *condition));
                let bodies = arms.iter().map(|(_, body)| body).chain(otherwise);
                bodies.for_each(|body| self.visit_optional(body));
            }
            StatementKind::Loop { source, body, .. } => {
                self.visit_loop_source(source);
                self.visit_optional(body);
            }
            StatementKind::Exit { condition: value, .. }
            | StatementKind::Return(value)
            | StatementKind::ReturnNext(value) => self.bind_each(*value),
            StatementKind::ReturnQuery(query) => {
                self.bind_command(query);
            }
            StatementKind::Refused(verb) => self.record(QueryId::MAX, refuse_in_function(verb)),
            StatementKind::Table(command) => {
                if let Err(error) = self.visit_table_command(command) {
                    self.record(QueryId::MAX, error);
                }
            }
            StatementKind::Open(cursor, query) => {
                let row_type = self.bind_command(query);
                self.cursors.insert(*cursor, row_type);
            }
            StatementKind::Fetch(fetch) => {
                if let MotionCount::Computed(count) = fetch.count {
                    self.bind(count);
                }
                let row_type = self.cursors.get(&fetch.cursor).cloned().flatten();
                self.assign_row(&fetch.targets, row_type);
            }
            StatementKind::Query { query, into, .. } => {
                let row_type = self.bind_command(query);
                self.assign_row(into, row_type);
            }
            StatementKind::Call(call) => self.bind_each([call.query]),
            StatementKind::Utility(query) => self.bind_each([*query]),
            StatementKind::Raise(raise) => {
                let options = raise.options.iter().map(|(_, value)| *value);
                self.bind_each(raise.arguments.iter().copied().chain(options));
            }
            StatementKind::Assert(condition, message) => {
                self.bind_each([*condition].into_iter().chain(*message));
            }
            StatementKind::Definition(_)
            | StatementKind::Close(_)
            | StatementKind::Reraise
            | StatementKind::Diagnostics(_) => {}
        }
    }

    fn visit_loop_source(&mut self, source: &LoopSource) {
        match source {
            LoopSource::While(condition) => self.bind_each(*condition),
            LoopSource::Range { from, to, step, .. } => {
                self.bind_each([*from, *to].into_iter().chain(*step));
            }
            LoopSource::Rows(targets, query) | LoopSource::Cursor(targets, query) => {
                let row_type = self.bind_command(query);
                self.assign_row(targets, row_type);
            }
            LoopSource::Elements { targets, array, slice } => {
                let element = self.bind_value(*array).and_then(|it| it.element().cloned());
                match (&targets[..], slice) {
                    ([only], 0) => self.assign(only, element),
                    _ => self.assign_row(targets, None),
                }
            }
        }
    }
}

/// Whether a variable of this type takes the type of each value that is assigned to it.
fn takes_assigned_type(declared: &SqlType) -> bool {
    matches!(declared, SqlType::Record | SqlType::Unknown)
}
