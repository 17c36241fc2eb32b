//! Prepared statements: parsed and bound once, and shared by all callers of a catalog.
//!
//! A plan depends only on the catalog, the source, the parameter types and the search path. Each
//! run checks the caller's privileges. Preparing reserves memory but counts no work units, so a run
//! costs the same whether or not its statement was cached.
//!
//! Statements of connections that differ only in their literals can share the plan of a `template`.

mod cache;
mod catalog_plans;
mod point_lookup;
mod template;

use std::collections::BTreeMap;
use std::sync::Arc;

use self::cache::{SourceForm, StatementKey};
use self::template::StatementTemplate;
use crate::base::{MemoryLease, SqlResult, contain_panics, sqlstate};
use crate::bind::{bind_query, infer_literal_types, infer_parameter_types, trace_origins};
use crate::catalog::{SqlCatalog, SqlTable};
use crate::plan::host::{QueryResult, SystemCatalog};
use crate::plan::{BoundQuery, ProgramCache};
use crate::run::temporary_tables::saved::SavedTables;
use crate::run::{QueryContext, SqlSession};
use crate::syntax::commands::definitions::{SqlStatement, TopLevelSyntax};
use crate::syntax::memory::reserve_parsing;
use crate::syntax::program::{ProgramSyntax, VariableSyntax};
use crate::syntax::tokens::check_source_size;
use crate::value::wire::WireColumn;
use crate::value::{DeclaredType, RowType, SqlType, SqlValue};

/// The estimated size of a syntax tree, for each byte of its source.
const SYNTAX_BYTES_PER_SOURCE_BYTE: usize = 64;

/// A statement with its plan. It is valid only for the catalog that prepared it.
#[derive(Debug)]
pub struct PreparedStatement {
    plan: Arc<StatementPlan>,
    /// The values for the parameters of `plan`, if that belongs to the statement's template.
    literals: Option<Vec<SqlValue>>,
}

/// The result of parsing and binding a statement or a template.
#[derive(Debug)]
struct StatementPlan {
    statement: SqlStatement,
    search_path: Option<Vec<String>>,
    /// The types of the parameters, and the plan. Without a plan, each run binds the statement.
    program_cache: ProgramCache,
    declared_parameters: Vec<DeclaredType>,
    /// The columns of the result, or why the statement does not bind.
    columns: SqlResult<Option<Arc<RowType>>>,
    can_write: bool,
    can_define: bool,
    /// The estimated size in memory.
    bytes: usize,
    /// The part of `bytes` that the plan takes.
    plan_bytes: usize,
}

impl StatementPlan {
    /// A statement without parameters that is not bound yet.
    fn new(
        catalog: &SqlCatalog,
        source: &str,
        statement: SqlStatement,
        search_path: Option<&[String]>,
    ) -> Self {
        let schemas = search_path.unwrap_or_default();
        let path_bytes: usize = schemas.iter().map(|it| size_of::<String>() + it.len()).sum();
        Self {
            can_write: catalog.can_statement_write(&statement),
            can_define: catalog.can_statement_define(&statement),
            statement,
            search_path: search_path.map(<[String]>::to_vec),
            program_cache: ProgramCache::default(),
            declared_parameters: Vec::new(),
            columns: Ok(None),
            bytes: size_of::<Self>() + source.len() * SYNTAX_BYTES_PER_SOURCE_BYTE + path_bytes,
            plan_bytes: 0,
        }
    }

    /// Infers the parameter types and binds the plan. A failure is only recorded, because the
    /// statement may name a temporary table of the session that runs it.
    fn bind(&mut self, catalog: &SqlCatalog, temporary: &[Arc<SqlTable>]) {
        let TopLevelSyntax::Query(program) = &mut self.statement.0 else { return };
        let path = self.search_path.as_deref();
        let types = &mut self.program_cache.variable_types;
        types.resize(types.len().max(program.positional.len()), SqlType::Unknown);
        self.bytes += types.len() * (size_of::<VariableSyntax>() + 2 * size_of::<SqlType>());
        let bound =
            infer_parameter_types(catalog, path, program, types, temporary).and_then(|declared| {
                self.declared_parameters = declared;
                let query_id = 0;
                let (query, _node_count) =
                    bind_query(catalog, path, program, query_id, types, temporary);
                if self.declared_parameters.is_empty()
                    || query.as_ref().is_ok_and(|it| !it.needs_declared_types)
                {
                    return query;
                }
                program.column_types.clone_from(&self.declared_parameters);
                bind_query(catalog, path, program, query_id, types, temporary).0
            });
        match bound {
            Ok(query) => {
                self.columns = Ok(query.returns_rows.then(|| query.row_type.clone()));
                self.plan_bytes = query.estimate_bytes();
                self.bytes += self.plan_bytes;
                // Store the plan as the first variant of the only query.
                self.program_cache.plans.push(Default::default());
                self.program_cache.plans[0][0] = Box::new(query).into();
            }
            Err(error) => self.columns = Err(error),
        }
    }

    /// Whether the statement names a relation `name`, in any schema.
    fn names_relation(&self, name: &str) -> bool {
        let TopLevelSyntax::Query(program) = &self.statement.0 else { return false };
        program.summary.relations.iter().any(|relation| relation.name == name)
    }

    fn into_prepared(self) -> Arc<PreparedStatement> {
        Arc::new(PreparedStatement { plan: Arc::new(self), literals: None })
    }
}

impl PreparedStatement {
    /// The parsed statement, in which parameters can stand for literals.
    pub fn statement(&self) -> &SqlStatement {
        &self.plan.statement
    }

    /// Whether both statements run the same plan.
    pub fn shares_plan_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.plan, &other.plan)
    }

    /// Whether it can write, directly or through a function.
    pub fn can_write(&self) -> bool {
        self.plan.can_write
    }

    /// Whether it calls a function that has a definition.
    pub fn can_define(&self) -> bool {
        self.plan.can_define
    }

    /// Whether the query can have side effects for the rows after its first `row_count`.
    pub fn has_effects_after(&self, row_count: u64) -> bool {
        self.find_bound_query().is_some_and(|query| {
            let has_one_row = matches!(query.plan, crate::plan::PlanNode::Unit);
            query.has_effects && (row_count == 0 || !has_one_row)
        })
    }

    /// The declared or inferred types of `$1`, `$2` and so on. An untyped parameter that the
    /// statement does not use stays [`SqlType::Unknown`].
    pub fn parameter_types(&self) -> &[SqlType] {
        if self.literals.is_some() {
            return &[];
        }
        &self.plan.program_cache.variable_types
    }

    /// Details that [`Self::parameter_types`] omit, such as `varchar` for `text`. The list is empty
    /// if no type was inferred.
    pub fn declared_parameters(&self) -> &[DeclaredType] {
        &self.plan.declared_parameters
    }

    /// The columns of the result, or `None` if the statement returns no rows.
    ///
    /// # Errors
    /// If the statement does not bind, or the type of a parameter cannot be determined.
    pub fn describe(&self) -> SqlResult<Option<Arc<RowType>>> {
        let columns = self.plan.columns.clone()?;
        if let Some(index) = self.parameter_types().iter().position(|it| *it == SqlType::Unknown) {
            let number = index + 1;
            bail!(
                sqlstate::INDETERMINATE_DATATYPE,
                "could not determine data type of parameter ${number}"
            );
        }
        Ok(columns)
    }

    /// The column of a table that each column of the result copies. The list is empty if the
    /// statement uses a view, because the plan has only the tables behind it.
    pub fn identify_origins(&self, catalog: &dyn SystemCatalog) -> Vec<Option<WireColumn>> {
        let query = self.find_bound_query();
        let Some(query) = query.filter(|query| query.views.is_empty()) else {
            return Vec::new();
        };
        let mut origins = BTreeMap::new();
        trace_origins(&query.plan, &mut origins);
        let columns = query.outputs.iter().map(|output| {
            let (table, name) = *origins.get(&output.as_slot()?)?;
            catalog.identify_column(table, name)
        });
        columns.collect()
    }

    /// The plan, unless the statement is not a query or does not bind.
    fn find_bound_query(&self) -> Option<&BoundQuery> {
        // The cache is indexed by query and then by plan variant. A statement has one of each.
        let query = self.plan.program_cache.plans.first()?[0].get()?;
        Some(&**query)
    }

    /// The context in which `program`, the statement's own, runs with `values`.
    pub(crate) fn build_context<'p>(
        &'p self,
        program: &'p ProgramSyntax,
        values: &'p [SqlValue],
    ) -> SqlResult<QueryContext<'p>> {
        let values = self.literals.as_deref().unwrap_or(values);
        let number = program.positional.len();
        if values.len() < number {
            bail!(sqlstate::UNDEFINED_PARAMETER, "there is no parameter ${number}");
        }
        Ok(QueryContext {
            program,
            cache: &self.plan.program_cache,
            path: self.plan.search_path.as_deref(),
            values,
            types: &self.plan.program_cache.variable_types,
            is_stable: false,
        })
    }
}

impl SqlCatalog {
    /// Parses and binds `source`, or finds it in the cache. The type of a parameter is inferred if
    /// `declared_types` omits it or has [`SqlType::Unknown`]. The default search path is `public`.
    ///
    /// # Errors
    /// If `source` does not parse. Other errors are raised when it is described or executed.
    pub fn prepare(
        &self,
        source: &str,
        declared_types: &[SqlType],
        search_path: Option<&[String]>,
    ) -> SqlResult<Arc<PreparedStatement>> {
        let key = StatementKey::new(source, declared_types, search_path);
        if let Some(prepared) = self.plans().statements.find(key) {
            return Ok(prepared);
        }
        self.prepare_cached(&self.truncate_identifiers(source), declared_types, &[], search_path)
    }

    /// Like [`Self::prepare`], but keeps long identifiers, so generated aliases stay distinct.
    ///
    /// # Errors
    /// If `source` does not parse.
    pub fn prepare_generated(
        &self,
        source: &str,
        declared_types: &[SqlType],
        search_path: Option<&[String]>,
    ) -> SqlResult<Arc<PreparedStatement>> {
        // It comes from an HTTP request, so no connection's memory limits its size.
        check_source_size(source)?;
        self.prepare_cached(source, declared_types, &[], search_path)
    }

    fn prepare_cached(
        &self,
        source: &str,
        declared_types: &[SqlType],
        details: &[DeclaredType],
        search_path: Option<&[String]>,
    ) -> SqlResult<Arc<PreparedStatement>> {
        let key =
            StatementKey { details, ..StatementKey::new(source, declared_types, search_path) };
        if let Some(prepared) = self.plans().statements.find(key) {
            return Ok(prepared);
        }
        let prepared = self.prepare_uncached(source, declared_types, details, search_path, &[])?;
        // Only queries that have bound successfully are cached.
        if !prepared.plan.program_cache.plans.is_empty() {
            self.plans().statements.insert(key, &prepared);
        }
        Ok(prepared)
    }

    /// Like [`Self::prepare`], for a connection that can have temporary `tables`. `details`
    /// has what `declared_types` omit, such as `varchar` for `text`. A statement without
    /// parameters can share its plan with those that differ only in their literals.
    ///
    /// # Errors
    /// If `source` does not parse.
    pub fn prepare_with_tables(
        &self,
        source: &str,
        declared_types: &[SqlType],
        details: &[DeclaredType],
        search_path: Option<&[String]>,
        tables: &SavedTables,
    ) -> SqlResult<Arc<PreparedStatement>> {
        if declared_types.is_empty()
            && let Some(prepared) =
                contain_panics(|| Ok(self.prepare_from_template(source, search_path)))?
            && !tables.0.iter().any(|table| prepared.plan.names_relation(&table.name))
        {
            return Ok(Arc::new(prepared));
        }
        self.prepare_as_written(source, declared_types, details, search_path, tables)
    }

    /// Like [`Self::prepare_with_tables`], but literals stay in the plan. The statement can then
    /// run in a session that has temporary tables other than `tables`.
    ///
    /// # Errors
    /// If `source` does not parse.
    pub fn prepare_as_written(
        &self,
        source: &str,
        declared_types: &[SqlType],
        details: &[DeclaredType],
        search_path: Option<&[String]>,
        tables: &SavedTables,
    ) -> SqlResult<Arc<PreparedStatement>> {
        let shared = self.prepare(source, declared_types, search_path)?;
        if !matches!(shared.plan.statement.0, TopLevelSyntax::Query(_)) {
            return Ok(shared);
        }
        let mut named = Vec::new();
        for table in &tables.0 {
            if shared.plan.names_relation(&table.name) {
                named.push(contain_panics(|| table.compile(self))?);
            }
        }
        // A view can read any of the others.
        if named.iter().any(|table| table.view.is_some()) {
            named = contain_panics(|| tables.0.iter().map(|table| table.compile(self)).collect())?;
        }
        // Few plans depend on the details, so the others are cached without them.
        let needs_details = !details.is_empty()
            && shared.find_bound_query().is_none_or(|query| query.needs_declared_types);
        if named.is_empty() && !needs_details {
            return Ok(shared);
        }
        let source = self.truncate_identifiers(source);
        if named.is_empty() {
            return self.prepare_cached(&source, declared_types, details, search_path);
        }
        self.prepare_uncached(&source, declared_types, details, search_path, &named)
    }

    fn prepare_uncached(
        &self,
        source: &str,
        declared_types: &[SqlType],
        details: &[DeclaredType],
        search_path: Option<&[String]>,
        temporary: &[Arc<SqlTable>],
    ) -> SqlResult<Arc<PreparedStatement>> {
        let _memory = reserve_parsing(source)?;
        let mut statement = SqlStatement::parse(source)?;
        if let TopLevelSyntax::Query(program) = &mut statement.0 {
            program.column_types = details.to_vec();
            program.is_prepared = true;
        }
        contain_panics(|| {
            let mut plan = StatementPlan::new(self, source, statement, search_path);
            plan.program_cache.variable_types = declared_types.to_vec();
            plan.bind(self, temporary);
            Ok(plan.into_prepared())
        })
    }

    /// Gives `source` the plan of its template. Returns `None` if it needs a plan of its own, which
    /// includes every failure: errors and their positions come from the statement as written.
    fn prepare_from_template(
        &self,
        source: &str,
        search_path: Option<&[String]>,
    ) -> Option<PreparedStatement> {
        let template = StatementTemplate::extract(source)?;
        let key = StatementKey {
            form: SourceForm::Template,
            ..StatementKey::new(&template.source, &template.types, search_path)
        };
        let shared = self.plans().statements.find(key).or_else(|| self.prepare_template(key))?;
        shared.find_bound_query()?;
        let literals = template.convert_literals(shared.parameter_types())?;
        Some(PreparedStatement { plan: shared.plan.clone(), literals: Some(literals) })
    }

    /// Parses, binds and caches a template. One that cannot be used is cached without a bound
    /// query, so that it is examined only once.
    fn prepare_template(&self, key: StatementKey<'_>) -> Option<Arc<PreparedStatement>> {
        let statement = SqlStatement::parse(&self.truncate_identifiers(key.source)).ok()?;
        let TopLevelSyntax::Query(program) = &statement.0 else { return None };
        let types = infer_literal_types(self, key.path, program, key.declared_types);
        let mut plan = StatementPlan::new(self, key.source, statement, key.path);
        if let Some(types) = types {
            plan.program_cache.variable_types = types;
            plan.bind(self, &[]);
        }
        let prepared = plan.into_prepared();
        self.plans().statements.insert(key, &prepared);
        Some(prepared)
    }

    /// Whether the statement `source` can write. It is parsed only if it is not cached.
    pub fn can_source_write(&self, source: &str) -> SqlResult<bool> {
        match self.plans().statements.find_any(source) {
            Some(prepared) => Ok(prepared.plan.can_write),
            None => {
                let _memory = reserve_parsing(source)?;
                let statement = SqlStatement::parse(&self.truncate_identifiers(source))?;
                Ok(self.can_statement_write(&statement))
            }
        }
    }

    /// The estimated size of the cached statements.
    pub fn count_prepared_bytes(&self) -> usize {
        self.plans().statements.bytes()
    }
}

impl SqlSession<'_> {
    /// Converts the text format of the parameter at `index`, as if it were a string literal: in
    /// the session's time zone, and with names looked up on the statement's search path.
    pub fn parse_parameter(
        &mut self,
        prepared: &PreparedStatement,
        index: usize,
        text: &str,
    ) -> SqlResult<SqlValue> {
        let truncate = |mut value: SqlValue| {
            if let Some(declared) = prepared.plan.declared_parameters.get(index) {
                declared.truncate(&mut value);
            }
            value
        };
        let value = SqlValue::text(text);
        let target = match prepared.parameter_types().get(index) {
            None | Some(SqlType::Unknown | SqlType::Text) => return Ok(truncate(value)),
            Some(target) => target,
        };
        let path = prepared.plan.search_path.as_deref();
        // Look names up with the rights that the statement will run with.
        let was_in_script = std::mem::replace(&mut self.is_in_script, true);
        let parsed = contain_panics(|| self.cast_value(value, &SqlType::Unknown, target, path));
        self.is_in_script = was_in_script;
        self.meter.charge_value(truncate(parsed?))
    }

    /// Runs a statement that this session's catalog has prepared. `values` must have the
    /// [`PreparedStatement::parameter_types`].
    pub fn execute_prepared(
        &mut self,
        prepared: &PreparedStatement,
        values: &[SqlValue],
    ) -> SqlResult<QueryResult> {
        self.execute_prepared_into(prepared, values, None)
    }

    /// Like [`Self::execute_prepared`]. With a `sink`, the rows go there instead of into the
    /// result.
    pub fn execute_prepared_into(
        &mut self,
        prepared: &PreparedStatement,
        values: &[SqlValue],
        sink: Option<&mut dyn crate::run::stream::ResultSink>,
    ) -> SqlResult<QueryResult> {
        let TopLevelSyntax::Query(program) = &prepared.plan.statement.0 else {
            return self.execute(&prepared.plan.statement, &[]);
        };
        // A plan that is too large for the cache belongs to this run.
        let plan_memory;
        if prepared.plan.bytes > cache::STATEMENT_BYTES_MAX {
            plan_memory = MemoryLease::default();
            plan_memory.cover(prepared.plan.plan_bytes)?;
        }
        // As in `execute`, this gives the service key the rights of the database owner.
        self.is_in_script = true;
        self.enter(|session| {
            let context = prepared.build_context(program, values)?;
            session.run_query_into(&context, sink)
        })
    }
}
