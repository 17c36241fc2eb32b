//! [`SqlSession`], the entry point for running statements and function calls against a host.
//!
//! This file has the session's state, savepoints and panic handling. The `run` modules add the
//! methods that execute plans.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::base::limits::INTERRUPT_INTERVAL_UNITS;
use crate::base::{SqlLimits, SqlResult, contain_panics, sqlstate};
use crate::catalog::{SqlCatalog, SqlFunction};
use crate::plan::host::{QueryResult, SqlHost};
use crate::run::QueryContext;
use crate::run::program::postponed::{DefinitionRunner, PostponedStatement};
use crate::run::write::{PendingTrigger, TransitionTable};
use crate::syntax::commands::definitions::{SqlStatement, TopLevelSyntax};
use crate::value::{
    JsonText, JsonValue, RowType, SessionZone, SpooledList, SqlMeter, SqlType, SqlValue,
};

/// Runs SQL for one request. All its calls share one set of limits, and a call that fails leaves
/// no writes behind.
pub struct SqlSession<'a> {
    pub(crate) catalog: &'a SqlCatalog,
    pub(crate) host: &'a mut dyn SqlHost,
    pub(crate) meter: SqlMeter,
    pub(crate) call_depth: usize,
    pub(crate) trigger_depth: usize,
    pub(crate) call_stack: Vec<crate::run::program::call_stack::CallFrame>,
    pub(crate) temporary: crate::run::temporary_tables::TemporaryTables,
    /// Whether SQL currently runs with the owner's rights, as in a `SECURITY DEFINER` function.
    pub(crate) is_definer: bool,
    /// Whether a default, check or trigger condition is running. PostgreSQL resolves their names
    /// when they are defined, so they need no `USAGE` on schemas.
    pub(crate) is_in_stored_expression: bool,
    /// Whether [`Self::execute`] is running. The service key then has the owner's rights.
    pub(crate) is_in_script: bool,
    /// Whether [`Self::call`] is running.
    pub(crate) is_in_rpc: bool,
    /// Whether `set_config` may change the role and the JWT claims.
    pub(crate) can_change_identity: bool,
    pub(crate) confinement: super::program::authors::SessionConfinement,
    /// Whether `REFRESH MATERIALIZED VIEW` is running.
    pub(crate) is_refreshing: bool,
    /// Counts all writes, so that a statement notices those of its triggers.
    pub(crate) write_count: u64,
    /// Counts the calls that notify, or change a sequence, a setting or an advisory lock.
    pub(crate) effect_count: u64,
    /// Counts the requests for row locks and advisory locks.
    pub(crate) lock_count: usize,
    pub(crate) request_locks: crate::run::session_functions::locks::RequestLocks,
    /// The last value of each sequence that this session advanced.
    pub(crate) sequence_values: crate::run::session_functions::SequenceValues,
    /// The source of random numbers after `setseed`.
    pub(crate) seeded_generator: Option<crate::builtins::SeededGenerator>,
    /// The JSON Schemas that this session has been charged for compiling, by their source.
    pub(crate) json_schemas: BTreeMap<String, Arc<dyn crate::plan::host::CompiledJsonSchema>>,
    /// The settings assigned by `set_config`.
    pub(crate) settings: crate::run::session_functions::SessionSettings,
    /// The regular expressions that this session has been charged for compiling.
    pub(crate) regexes: BTreeMap<String, crate::value::regex::ActiveRegex>,
    /// Counts the vector searches that stopped at their candidate limit, so that a sort can tell
    /// whether a wider search would find more rows.
    pub(crate) truncated_searches: u64,
    /// The source of the `search_path` for the functions that set none.
    pub(crate) path_owner: Option<crate::run::PathOwner>,
    /// Set if a connection fetches only some rows of the next query.
    pub(crate) portal_fetch: Option<crate::run::portal::PortalFetch>,
    /// Set if the statement comes from a PostgreSQL connection.
    pub(crate) connection: Option<crate::run::connection::ConnectionContext>,
    /// The triggers to fire when the call ends.
    pub(crate) deferred_triggers: SpooledList<PendingTrigger>,
    /// That list before each `SET CONSTRAINTS ... IMMEDIATE` of the last call, for rollbacks.
    pub(crate) replaced_triggers: Vec<SpooledList<PendingTrigger>>,
    /// Those of the running statement triggers, which refer to them by index.
    pub(crate) transition_tables: Vec<TransitionTable>,
    /// The host's clock when the session began.
    pub(crate) started: Option<std::time::Instant>,
    /// The running time at the last reading of the clock.
    pub(crate) running_micros: i64,
    /// Whether another statement of the same transaction follows, so that those triggers wait.
    has_next_statement: bool,
    /// Whether `has_next_statement` has ever been set.
    pub(crate) has_several_statements: bool,
    /// Whether the statement stands for `COPY ... FROM`, and has not begun its write.
    pub(crate) is_copy: bool,
    /// The rows of `COPY ... FROM`, if a connection sends them.
    pub(crate) copy_rows: Option<crate::value::CopyInput>,
    open_savepoints: usize,
    pub(crate) definition_runner: DefinitionRunner,
    /// What the connection must run after this statement.
    pub(crate) postponed: Vec<PostponedStatement>,
    /// The count of work units at which the host is next asked for an interrupt.
    next_interrupt_check: u64,
}

impl<'a> SqlSession<'a> {
    /// Creates a session that runs with the caller's rights.
    pub fn new(catalog: &'a SqlCatalog, host: &'a mut dyn SqlHost, limits: SqlLimits) -> Self {
        Self {
            started: host.read_clock(),
            running_micros: 0,
            catalog,
            host,
            meter: SqlMeter::new(limits),
            call_depth: 0,
            trigger_depth: 0,
            call_stack: Vec::new(),
            temporary: Default::default(),
            definition_runner: DefinitionRunner::Absent,
            postponed: Vec::new(),
            is_definer: false,
            is_in_stored_expression: false,
            is_in_script: false,
            is_in_rpc: false,
            can_change_identity: false,
            confinement: Default::default(),
            is_refreshing: false,
            write_count: 0,
            effect_count: 0,
            lock_count: 0,
            request_locks: BTreeMap::new(),
            seeded_generator: None,
            sequence_values: crate::run::session_functions::SequenceValues::default(),
            json_schemas: BTreeMap::new(),
            settings: Arc::default(),
            regexes: BTreeMap::new(),
            truncated_searches: 0,
            path_owner: None,
            portal_fetch: None,
            connection: None,
            deferred_triggers: SpooledList::default(),
            replaced_triggers: Vec::new(),
            transition_tables: Vec::new(),
            has_next_statement: false,
            has_several_statements: false,
            is_copy: false,
            copy_rows: None,
            open_savepoints: 0,
            next_interrupt_check: INTERRUPT_INTERVAL_UNITS,
        }
    }

    /// The work done so far.
    pub fn meter(&mut self) -> &mut SqlMeter {
        &mut self.meter
    }

    /// Says whether the next statement is an `INSERT` for `COPY ... FROM`, which ignores rules.
    /// Only an unfinished migration that was planned below feature level 11 has such statements.
    pub fn set_is_copy(&mut self, is_copy: bool) {
        self.is_copy = is_copy;
    }

    /// Says whether the transaction continues after the next statement. Deferred triggers fire
    /// after its last one.
    pub fn set_has_next_statement(&mut self, has_next_statement: bool) {
        self.has_next_statement = has_next_statement;
        self.has_several_statements |= has_next_statement;
    }

    /// Sets the time zone of the following calls.
    pub fn set_zone(&mut self, zone: SessionZone) {
        self.host.set_zone(&zone);
        self.meter.zone = zone;
    }

    /// The time zone of the following calls.
    pub fn zone(&self) -> &SessionZone {
        &self.meter.zone
    }

    /// Prepares a result for rendering as JSON: instants become strings in the session's time zone.
    pub fn localize(&mut self, value: &SqlValue) -> SqlResult<SqlValue> {
        value.localize(true, &mut self.meter)
    }

    /// Calls `run` in `zone`, if one is given, and then restores the session's time zone.
    pub(crate) fn with_zone<T>(
        &mut self,
        zone: Option<SessionZone>,
        run: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let Some(zone) = zone else { return run(self) };
        let outer = self.meter.zone.clone();
        self.set_zone(zone);
        let result = run(self);
        self.set_zone(outer);
        result
    }

    /// Runs a query, a write or a `DO` block. `parameters` are `$1`, `$2` and so on.
    pub fn execute(
        &mut self,
        statement: &SqlStatement,
        parameters: &[(SqlValue, SqlType)],
    ) -> SqlResult<QueryResult> {
        self.execute_into(statement, parameters, None)
    }

    /// Like [`Self::execute`]. With a `sink`, rows are streamed to it instead of being returned.
    pub fn execute_into(
        &mut self,
        statement: &SqlStatement,
        parameters: &[(SqlValue, SqlType)],
        sink: Option<&mut dyn crate::run::stream::ResultSink>,
    ) -> SqlResult<QueryResult> {
        self.is_in_script = true;
        self.enter(|session| match &statement.0 {
            TopLevelSyntax::Query(program) => {
                let (values, mut types): (Vec<_>, Vec<_>) = parameters.iter().cloned().unzip();
                types.resize(program.variables.len(), SqlType::Void);
                let cache = session.catalog.prepare_program(program, &types, None)?;
                let context = QueryContext {
                    program,
                    cache: &cache,
                    path: None,
                    values: &values,
                    types: &types,
                    is_stable: false,
                };
                session.run_query_into(&context, sink)
            }
            TopLevelSyntax::Do(program) => {
                session.run_anonymous(program)?;
                Ok(QueryResult {
                    row_type: RowType::new(Vec::new())?,
                    rows: Vec::new(),
                    row_count: 0,
                })
            }
            _ => bail!(
                sqlstate::SYNTAX_ERROR,
                "a definition changes the catalog and does not run in a session"
            ),
        })
    }

    /// Calls a function of the catalog with the members of the JSON object `arguments`, as
    /// `rpc()` does. A set is returned as an array.
    pub fn call(&mut self, function: &Arc<SqlFunction>, arguments: &str) -> SqlResult<SqlValue> {
        self.is_in_rpc = true;
        self.enter(|session| {
            if !session.catalog.owns_function(function) || function.syntax.options.is_trigger {
                bail!(
                    sqlstate::UNDEFINED_FUNCTION,
                    "function {} cannot be called",
                    function.syntax.name
                );
            }
            if function.is_polymorphic {
                bail!(
                    sqlstate::INVALID_TABLE_DEFINITION,
                    "a parameter of {} has a pseudo-type",
                    function.syntax.name
                );
            }
            session.authorize_call(function)?;
            let parameters = function.inputs.iter().map(|at| &function.syntax.parameters[*at]);
            // A missing privilege on a parameter's type is an error only if that argument is
            // passed.
            let denied: Vec<_> = parameters
                .filter_map(|it| Some((&it.name, session.authorize_argument(&it.declared).err()?)))
                .collect();
            let zone = session.meter.zone.clone();
            let inputs = session.meter.convert(0, |charge| {
                let arguments = JsonText::parse(arguments)?;
                if let Some((_, error)) =
                    denied.iter().find(|it| arguments.find_member(it.0).is_some())
                {
                    return Err(error.clone());
                }
                let read = |(name, input, _): (&str, &SqlType, bool)| {
                    let Some(text) = arguments.find_member(name) else { return Ok(None) };
                    let has_dimensions = input.holds_json_array();
                    let value = if !zone.is_utc() && input.has_time_zone() {
                        let json =
                            zone.resolve_json(&JsonValue::parse_within(text, charge)?, input)?;
                        if has_dimensions {
                            SqlValue::Json(json).populate(input, &SqlValue::Null, charge)
                        } else {
                            SqlValue::from_json_within(&json, input, charge)
                        }
                    } else if has_dimensions {
                        let json = SqlValue::parse_within(text, &SqlType::Json, charge)?;
                        json.populate(input, &SqlValue::Null, charge)
                    } else {
                        SqlValue::parse_rendered(text, input, charge)
                    };
                    value.map(Some)
                };
                function.inputs().map(read).collect::<SqlResult<Vec<_>>>()
            })?;
            let collation = function.find_rpc_collation(&inputs);
            session.call_function(function, inputs, collation)
        })
    }

    /// Runs one top-level call in a savepoint and fires its deferred triggers. Converts a panic to
    /// an error, and resets the per-call state afterwards.
    pub(crate) fn enter<T>(&mut self, run: impl FnOnce(&mut Self) -> SqlResult<T>) -> SqlResult<T> {
        self.replaced_triggers.clear();
        let mut result = contain_panics(|| {
            self.with_savepoint(|session| {
                let value = run(session)?;
                if !session.has_next_statement {
                    session.fire_deferred()?;
                }
                Ok(value)
            })
        });
        if let Err(error) = &mut result {
            self.meter.profile.explain_limit(error, self.meter.units());
        }
        // Reset the per-call state, including the savepoints that a panic left open.
        for _ in 0..std::mem::take(&mut self.open_savepoints) {
            self.host.close_savepoint(false);
        }
        self.confinement.authors.clear();
        self.set_definer(false);
        self.path_owner = None;
        self.call_stack.clear();
        // The program of the next statement can reuse the memory address of this one.
        self.temporary.plans.clear();
        if result.is_err() {
            self.deferred_triggers.truncate(0);
        }
        (self.call_depth, self.trigger_depth) = (0, 0);
        self.is_in_stored_expression = false;
        (self.is_in_script, self.is_in_rpc, self.is_refreshing) = (false, false, false);
        (self.meter.statement_bytes, self.meter.function_bytes) = (0, 0);
        self.meter.computed_bytes = 0;
        result
    }

    #[inline]
    pub(crate) fn poll_interrupt(&mut self) -> SqlResult<()> {
        if self.meter.units() < self.next_interrupt_check {
            return Ok(());
        }
        self.next_interrupt_check = self.meter.units().saturating_add(INTERRUPT_INTERVAL_UNITS);
        self.meter.renew_units();
        self.host.check_interrupt()
    }

    /// Calls `run`, and undoes its writes, settings and deferred triggers if it fails.
    pub(crate) fn with_savepoint<T>(
        &mut self,
        run: impl FnOnce(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<T> {
        self.host.open_savepoint();
        self.open_savepoints += 1;
        let (settings, zone) = (self.settings.clone(), self.meter.zone.clone());
        let deferred = self.deferred_triggers.len();
        let replaced = self.replaced_triggers.len();
        let postponed = self.postponed.len();
        let temporary_time = self.temporary.now();
        let mut result = run(self);
        if result.is_err() {
            self.postponed.truncate(postponed);
            self.temporary.roll_back(temporary_time);
            if let Some(earlier) = self.replaced_triggers.drain(replaced..).next() {
                self.deferred_triggers = earlier;
            }
            self.deferred_triggers.truncate(deferred);
            self.set_zone(zone);
            result = self.replace_settings(settings).and(result);
        }
        self.open_savepoints -= 1;
        self.host.close_savepoint(result.is_ok());
        result
    }

    /// Switches the owner's rights on or off, and returns the previous setting.
    pub(crate) fn set_definer(&mut self, is_definer: bool) -> bool {
        if is_definer != self.is_definer {
            self.host.set_definer(is_definer);
        }
        std::mem::replace(&mut self.is_definer, is_definer)
    }
}
