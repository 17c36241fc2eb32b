//! Prepared statements: parsed and bound once, and shared by all callers of a catalog.
//!
//! A plan depends only on the catalog, the source, the parameter types and the search path. Each
//! run checks the caller's privileges. Preparing reserves memory but counts no steps, so a run
//! costs the same whether or not its statement was cached.

mod cache;
mod point_lookup;

use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) use self::cache::StatementCache;
use crate::bind::{bind_query, infer_parameter_types, trace_origins};
use crate::catalog::ProgramCache;
use crate::plan::BoundQuery;
use crate::run::QueryContext;
use crate::syntax::definitions::TopLevelSyntax;
use crate::syntax::memory::reserve_parsing;
use crate::syntax::program::{ProgramSyntax, VariableSyntax};
use crate::system::SystemCatalog;
use crate::wire::WireColumn;
use crate::{
    DeclaredType, MemoryLease, QueryResult, RowType, SavedTables, SqlCatalog, SqlResult,
    SqlSession, SqlStatement, SqlTable, SqlType, SqlValue, contain_panics, sqlstate,
};

/// The estimated size of a syntax tree, for each byte of its source.
const SYNTAX_BYTES_PER_SOURCE_BYTE: usize = 64;

/// A statement with its plan. It is valid only for the catalog that prepared it.
#[derive(Debug)]
pub struct PreparedStatement {
    statement: SqlStatement,
    search_path: Option<Vec<String>>,
    /// The types of the parameters, and the plan. Without a plan, each run binds the statement.
    program_cache: ProgramCache,
    declared_parameters: Vec<DeclaredType>,
    /// The columns of the result, or why the statement does not bind.
    columns: SqlResult<Option<Arc<RowType>>>,
    can_write: bool,
    /// The estimated size in memory.
    bytes: usize,
    /// The part of `bytes` that the plan takes.
    plan_bytes: usize,
}

impl PreparedStatement {
    /// The parsed statement.
    pub fn statement(&self) -> &SqlStatement {
        &self.statement
    }

    /// Whether it can write, directly or through a function.
    pub fn can_write(&self) -> bool {
        self.can_write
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
        &self.program_cache.variable_types
    }

    /// Details that [`Self::parameter_types`] omit, such as `varchar` for `text`. The list is empty
    /// if no type was inferred.
    pub fn declared_parameters(&self) -> &[DeclaredType] {
        &self.declared_parameters
    }

    /// The columns of the result, or `None` if the statement returns no rows.
    ///
    /// # Errors
    /// If the statement does not bind, or the type of a parameter cannot be determined.
    pub fn describe(&self) -> SqlResult<Option<Arc<RowType>>> {
        let columns = self.columns.clone()?;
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
        let Some(query) = query.filter(|query| query.views.is_empty()) else { return Vec::new() };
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
        let query = self.program_cache.plans.first()?[0].get()?;
        Some(&**query)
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

    /// The context in which `program`, the statement's own, runs with `values`.
    pub(crate) fn build_context<'p>(
        &'p self,
        program: &'p ProgramSyntax,
        values: &'p [SqlValue],
    ) -> SqlResult<QueryContext<'p>> {
        let number = program.positional.len();
        if values.len() < number {
            bail!(sqlstate::UNDEFINED_PARAMETER, "there is no parameter ${number}");
        }
        Ok(QueryContext {
            program,
            cache: &self.program_cache,
            path: self.search_path.as_deref(),
            values,
            types: self.parameter_types(),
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
        if let Some(prepared) = self.statements.find(source, declared_types, &[], search_path) {
            return Ok(prepared);
        }
        self.prepare_generated(&self.truncate_identifiers(source), declared_types, search_path)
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
        self.prepare_cached(source, declared_types, &[], search_path)
    }

    fn prepare_cached(
        &self,
        source: &str,
        declared_types: &[SqlType],
        details: &[DeclaredType],
        search_path: Option<&[String]>,
    ) -> SqlResult<Arc<PreparedStatement>> {
        if let Some(prepared) = self.statements.find(source, declared_types, details, search_path) {
            return Ok(prepared);
        }
        let prepared = self.prepare_uncached(source, declared_types, details, search_path, &[])?;
        // Only queries that have bound successfully are cached.
        if !prepared.program_cache.plans.is_empty() {
            self.statements.insert(source, declared_types, details, &prepared);
        }
        Ok(prepared)
    }

    /// Like [`Self::prepare`], for a connection that can have temporary `tables`. `details`
    /// has what `declared_types` omit, such as `varchar` for `text`.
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
        let shared = self.prepare(source, declared_types, search_path)?;
        let TopLevelSyntax::Query(program) = &shared.statement.0 else { return Ok(shared) };
        let mut named = Vec::new();
        for table in &tables.0 {
            if program.summary.relations.iter().any(|relation| relation.name == table.name) {
                named.push(contain_panics(|| table.compile(self))?);
            }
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
        }
        contain_panics(|| {
            let schemas = search_path.unwrap_or_default();
            let path_bytes: usize = schemas.iter().map(|it| size_of::<String>() + it.len()).sum();
            let variable_types = declared_types.to_vec();
            let mut prepared = PreparedStatement {
                can_write: self.can_statement_write(&statement),
                statement,
                search_path: search_path.map(<[String]>::to_vec),
                program_cache: ProgramCache { variable_types, ..ProgramCache::default() },
                declared_parameters: Vec::new(),
                columns: Ok(None),
                bytes: size_of::<PreparedStatement>()
                    + source.len() * SYNTAX_BYTES_PER_SOURCE_BYTE
                    + path_bytes,
                plan_bytes: 0,
            };
            prepared.bind(self, temporary);
            Ok(Arc::new(prepared))
        })
    }

    /// Whether the statement `source` can write. It is parsed only if it is not cached.
    pub fn can_source_write(&self, source: &str) -> SqlResult<bool> {
        match self.statements.find_any(source) {
            Some(prepared) => Ok(prepared.can_write),
            None => {
                let _memory = reserve_parsing(source)?;
                let statement = SqlStatement::parse(&self.truncate_identifiers(source))?;
                Ok(self.can_statement_write(&statement))
            }
        }
    }

    /// The estimated size of the cached statements.
    pub fn count_prepared_bytes(&self) -> usize {
        self.statements.bytes()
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
            if let Some(declared) = prepared.declared_parameters.get(index) {
                declared.truncate(&mut value);
            }
            value
        };
        let value = SqlValue::text(text);
        let target = match prepared.parameter_types().get(index) {
            None | Some(SqlType::Unknown | SqlType::Text) => return Ok(truncate(value)),
            Some(target) => target,
        };
        let path = prepared.search_path.as_deref();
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
        sink: Option<&mut dyn crate::ResultSink>,
    ) -> SqlResult<QueryResult> {
        let TopLevelSyntax::Query(program) = &prepared.statement.0 else {
            return self.execute(&prepared.statement, &[]);
        };
        // A plan that is too large for the cache belongs to this run.
        let plan_memory;
        if prepared.bytes > cache::STATEMENT_BYTES_MAX {
            plan_memory = MemoryLease::default();
            plan_memory.cover(prepared.plan_bytes)?;
        }
        // As in `execute`, this gives the service key the rights of the database owner.
        self.is_in_script = true;
        self.enter(|session| {
            let context = prepared.build_context(program, values)?;
            session.run_query_into(&context, sink)
        })
    }
}
