//! Calls user-defined functions and trigger functions: checks privileges, sets up their variables,
//! switches to their rights and settings, and builds their results. `program` runs their
//! statements.
//!
//! The database owner has every privilege. SQL runs with the owner's rights if the caller is the
//! owner, or inside a `SECURITY DEFINER` function (`is_definer`). If a custom role owns that
//! function, it runs with the rights of that role instead, regardless of the caller.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::call_stack::CallFrame;
use super::path_owner::PathOwner;
use super::{ControlFlow, ProgramRun};
use crate::base::{FullName, SqlError, SqlResult, sqlstate};
use crate::catalog::grant_hints::{name_function, render_grant, suggest_grants};
use crate::catalog::{BACKEND_ROLE, READ_ALL_ROLE, SqlFunction, SqlTrigger};
use crate::plan::{ProgramCache, ProgramUse};
use crate::run::SqlSession;
use crate::run::write::RowChange;
use crate::syntax::keywords::RowOperation;
use crate::syntax::program::ProgramSyntax;
use crate::syntax::tree::TypeSyntax;
use crate::value::{SqlType, SqlValue, TextOrder};

pub(in crate::run) fn name_operation(operation: RowOperation) -> &'static str {
    match operation {
        RowOperation::Insert => "INSERT",
        RowOperation::Update => "UPDATE",
        RowOperation::Delete => "DELETE",
    }
}

impl SqlSession<'_> {
    /// Whether the running code has every privilege.
    pub(crate) fn has_owner_rights(&self) -> bool {
        self.is_definer || (self.host.function_owner().is_none() && self.host.caller().is_owner)
    }

    /// Whether the rights of a function's owner replace the caller's.
    pub(crate) fn is_in_definer(&self) -> bool {
        self.is_definer || self.host.function_owner().is_some()
    }

    /// The value of `current_user`.
    pub(crate) fn current_role(&self) -> &str {
        if self.is_definer {
            return "postgres";
        }
        self.host.function_owner().unwrap_or_else(|| self.name_caller())
    }

    /// Whether the current role has a privilege that is granted to `grantees`.
    pub(crate) fn is_granted(&self, grantees: &BTreeSet<String>) -> bool {
        let (caller, catalog) = (self.host.caller(), self.catalog);
        if !self.list_authors().iter().all(|author| author.is_granted(grantees)) {
            return false;
        }
        if self.has_owner_rights() || (grantees.contains(BACKEND_ROLE) && self.is_backend_role()) {
            return true;
        }
        if let Some(held) = self.host.list_role_grantees() {
            return held.iter().any(|grantee| grantees.contains(grantee));
        }
        // A known role has the privileges that are granted to it or to a role that it inherits.
        if let Some(inherited_roles) = catalog.role_grantees.get(&caller.role) {
            return !inherited_roles.is_disjoint(grantees);
        }
        let is_user = caller.role != "anon"
            && caller.claims.as_ref().is_some_and(|claims| claims.get("sub").is_some());
        // A user with an undefined role has no privileges. Administrators are exempt: their role,
        // `admin`, is never defined in SQL.
        if is_user && !["admin", "authenticated"].contains(&caller.role.as_str()) {
            return false;
        }
        grantees.contains("public")
            || grantees.contains(&caller.role)
            || (is_user && grantees.contains("authenticated"))
    }

    /// Whether the current role has the privileges of `pg_read_all_data`. No client of the API can.
    pub(crate) fn reads_all_data(&self) -> bool {
        let held = self.host.list_role_grantees().unwrap_or_default();
        held.iter().any(|role| role == READ_ALL_ROLE)
            && self.list_authors().iter().all(|author| author.grantees.contains(READ_ALL_ROLE))
    }

    /// Whether the current role is one that no anonymous caller or user of the app can have.
    fn is_backend_role(&self) -> bool {
        self.host.list_role_grantees().is_some()
            || ["admin", "scoped_key", "service_role", "supabase_auth_admin"]
                .contains(&self.host.caller().role.as_str())
    }

    /// Like [`Self::is_granted`], but `service_role` is not treated as the owner in `rpc()` or in
    /// the triggers of a document API write. There it acts for an app and needs a grant. In scripts
    /// and migrations, it is still the owner.
    fn is_granted_to_request(&self, grantees: &BTreeSet<String>) -> bool {
        let is_request = self.is_in_rpc || self.trigger_depth > 0 && !self.is_in_script;
        if is_request && !self.is_in_definer() && self.host.caller().role == "service_role" {
            return ["public", BACKEND_ROLE, "service_role"]
                .iter()
                .any(|role| grantees.contains(*role));
        }
        self.is_granted(grantees)
    }

    /// Fails unless the current role has `USAGE` on `schema`.
    pub(crate) fn authorize_schema(&self, schema: &str) -> SqlResult<()> {
        let grantees = self.catalog.schema_grantees.get(schema);
        if grantees.is_some_and(|grantees| !self.is_granted_to_request(grantees))
            && !(self.reads_all_data() && self.catalog.is_schema_of_app(schema))
        {
            bail!(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied for schema {schema}");
        }
        Ok(())
    }

    /// Requires `USAGE` on the schema of an argument's type. PostgREST needs this privilege,
    /// because its SQL names the type of each argument.
    pub(crate) fn authorize_argument(&self, declared: &TypeSyntax) -> SqlResult<()> {
        match declared {
            TypeSyntax::Array(element) => self.authorize_argument(element),
            TypeSyntax::Named(name, _) => {
                name.schema.as_ref().map_or(Ok(()), |schema| self.authorize_schema(schema))
            }
            _ => Ok(()),
        }
    }

    /// Returns whose `SET search_path` applies while `function` runs: its own, or that of the
    /// nearest caller or the connection. `None` means the default path.
    fn find_path_owner(&self, function: &SqlFunction) -> Option<PathOwner> {
        let syntax = &function.syntax;
        let Some(path) = &syntax.options.search_path else {
            // A login role could otherwise substitute its own tables for those of `postgres`.
            if syntax.options.is_definer && function.owner.is_none() && self.is_confined() {
                return None;
            }
            return self.path_owner.clone().filter(|_| !syntax.program.is_resolved_early);
        };
        let is_system_schema =
            |schema: &&String| ["pg_catalog", "pg_temp"].contains(&schema.as_str());
        let is_default = path.iter().filter(|schema| !is_system_schema(schema)).eq(["public"]);
        let follows_public =
            |name: &str| path.iter().skip_while(|it| *it != "public").any(|it| it == name);
        let hides_built_ins = follows_public("pg_catalog");
        // A definer lists `pg_temp` last so that its caller cannot substitute a temporary table.
        let hides_temporary = follows_public("pg_temp") && !self.temporary.list().is_empty();
        (!is_default || hides_built_ins || hides_temporary)
            .then(|| PathOwner::Function(syntax.clone()))
    }

    /// Fails unless the current role has `EXECUTE` on `function`.
    pub(in crate::run) fn require_execute(&self, function: &SqlFunction) -> SqlResult<()> {
        let is_held = |owner: &str| {
            let holders = function.grantees.iter().cloned().chain([owner.to_owned()]);
            self.is_granted_to_request(&holders.collect())
        };
        if !self.is_granted_to_request(&function.grantees) && !function.owner().is_some_and(is_held)
        {
            let name = function.name().1;
            let error =
                error!(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied for function {}", name);
            return Err(self.add_grant_hint(error, "execute", &name_function(function)));
        }
        Ok(())
    }

    /// Adds the `GRANT` that would give the current role `privilege` on `object` to `error`.
    pub(crate) fn add_grant_hint(
        &self,
        mut error: SqlError,
        privilege: &str,
        object: &str,
    ) -> SqlError {
        error.hint = Some(suggest_grants(&[render_grant(privilege, object, self.current_role())]));
        error
    }

    /// Fails unless the current role may call `function` by name.
    pub(crate) fn authorize_call(&self, function: &SqlFunction) -> SqlResult<()> {
        self.authorize_schema(function.name().0)?;
        self.authorize_execution(function)
    }

    /// Fails unless the current role may run `function` once its name is resolved.
    fn authorize_execution(&self, function: &SqlFunction) -> SqlResult<()> {
        self.require_execute(function)?;
        if function.syntax.options.is_definer && !self.is_in_definer() {
            self.host.authorize_definer()?;
        }
        Ok(())
    }

    /// Calls `function`. An input that is `None` takes its default. `collation` is the common
    /// collation of the other inputs. The caller checks `USAGE` on the function's schema.
    pub(crate) fn call_function(
        &mut self,
        function: &SqlFunction,
        inputs: Vec<Option<SqlValue>>,
        collation: Option<TextOrder>,
    ) -> SqlResult<SqlValue> {
        self.authorize_execution(function)?;
        let syntax = &function.syntax;
        let path_owner = self.find_path_owner(function);
        let path = path_owner.as_ref().and_then(PathOwner::path);
        let collation = match collation {
            // PostgreSQL binds a body that is not a string before any call.
            _ if syntax.program.is_resolved_early => None,
            // A `COLLATE` clause of the caller is not explicit in the body.
            other => other.map(TextOrder::to_implicit),
        };
        let cache = if function.is_polymorphic {
            // The argument types of a polymorphic function vary, so its plans are not cached, and
            // each call pays for binding them.
            let cache =
                self.catalog.prepare_program(&syntax.program, &function.parameter_types, path)?;
            self.meter.spend(4 * (cache.plans.len() + cache.variable_types.len()))?;
            let declared_element = function.declared_element.clone();
            Arc::new(ProgramCache { declared_element, collation, plans: Vec::new(), ..cache })
        } else {
            let types = &function.parameter_types;
            let usage = collation.map(ProgramUse::Collated);
            self.catalog.load_function(&syntax.program, usage, types, path_owner.as_ref())?
        };
        let mut run = ProgramRun::new(&syntax.program, &cache, Some(function), &function.result);
        run.path = path;
        for (&slot, input) in function.inputs.iter().zip(inputs) {
            let parameter = &syntax.parameters[slot];
            run.values[slot] = match (input, &parameter.default) {
                (Some(value), _) => value,
                // A default counts toward the call depth, because it can call the function itself.
                (None, Some(default)) => self.descend(|it| {
                    let author = it.find_author(function.owner());
                    it.evaluate_standalone(
                        author,
                        default,
                        &[],
                        &[],
                        &function.parameter_types[slot],
                    )
                })?,
                (None, None) => bail!(
                    sqlstate::UNDEFINED_FUNCTION,
                    "function {} needs the argument \"{}\"",
                    syntax.name,
                    parameter.name
                ),
            };
            self.truncate_variable(&parameter.declared, None, &mut run.values[slot]);
            self.check_domain(&parameter.declared, &run.values[slot])?;
            if syntax.options.is_strict && run.values[slot].is_null() {
                return Ok(if function.returns_set() {
                    SqlValue::array(Vec::new())
                } else {
                    SqlValue::Null
                });
            }
        }
        self.run_function(function, run, path_owner.clone())
    }

    /// Calls a trigger function with `NEW`, `OLD` and the `TG_` variables set. `transitions` is the
    /// record of its transition tables, or null.
    pub(in crate::run) fn call_trigger(
        &mut self,
        function: &SqlFunction,
        trigger: &SqlTrigger,
        change: &RowChange,
        transitions: SqlValue,
    ) -> SqlResult<SqlValue> {
        let (syntax, table) = (&function.syntax, &change.table.definition);
        let path_owner = self.find_path_owner(function);
        let path = path_owner.as_ref().and_then(PathOwner::path);
        let cache = self.catalog.load_function(
            &syntax.program,
            Some(ProgramUse::Trigger(table.id)),
            &[],
            path_owner.as_ref(),
        )?;
        let row_type = SqlType::Row(change.table.row_type.clone());
        let is_per_row = trigger.syntax.firing.is_per_row;
        let result =
            if trigger.syntax.is_before && is_per_row { &row_type } else { &SqlType::Void };
        let mut run = ProgramRun::new(&syntax.program, &cache, Some(function), result);
        run.path = path;
        let arguments = &trigger.syntax.arguments;
        let row = if change.old.is_null() { &change.new } else { &change.old };
        let FullName { schema, name } = &self.name_storing_table(&change.table, row)?;
        // The trigger variables follow `FOUND`, and start with `NEW` and `OLD`.
        let first = syntax.program.found + 1;
        // In the order of `TRIGGER_VARIABLES`.
        let values = [
            change.new.clone(),
            change.old.clone(),
            SqlValue::text(name_operation(change.operation)),
            SqlValue::text(trigger.name()),
            SqlValue::text(match (trigger.syntax.is_instead, trigger.syntax.is_before) {
                (true, _) => "INSTEAD OF",
                (_, true) => "BEFORE",
                _ => "AFTER",
            }),
            SqlValue::text(if is_per_row { "ROW" } else { "STATEMENT" }),
            SqlValue::text(&**name),
            SqlValue::text(&**name),
            SqlValue::text(&**schema),
            SqlValue::Int(arguments.len() as i64),
            if arguments.is_empty() {
                SqlValue::Null
            } else {
                SqlValue::array_from(0, arguments.iter().map(|it| SqlValue::text(&**it)).collect())
            },
            transitions,
        ];
        if let [.., SqlValue::Row(tables, _)] = &values {
            run.types[first + values.len() - 1] = SqlType::Row(tables.clone());
        }
        run.values.splice(first..first + values.len(), values);
        run.types[first..first + 2].fill(row_type.clone());
        if self.trigger_depth == 0 {
            self.host.set_outer_trigger(Some(&change.table));
        }
        self.trigger_depth += 1;
        let returned = self.run_function(function, run, path_owner.clone());
        self.trigger_depth -= 1;
        if self.trigger_depth == 0 {
            self.host.set_outer_trigger(None);
        }
        returned
    }

    pub(crate) fn run_anonymous(&mut self, program: &ProgramSyntax) -> SqlResult<()> {
        let path_owner = self.path_owner.clone();
        let path = path_owner.as_ref().and_then(PathOwner::path);
        let cache = self.catalog.prepare_program(program, &[], path)?;
        let mut run = ProgramRun::new(program, &cache, None, &SqlType::Void);
        run.path = path;
        self.call_stack.push(CallFrame::new(program, None));
        let result = self.run_statements(&mut run, &program.body);
        self.call_stack.pop();
        result.and_then(|_| self.check_open_cursors(&run))
    }

    /// Calls `run` one level deeper, and enforces the limit on call depth.
    pub(in crate::run) fn descend<T>(
        &mut self,
        run: impl FnOnce(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<T> {
        if self.call_depth >= self.meter.limits.call_depth_max {
            return Err(SqlError::limit(
                sqlstate::STATEMENT_TOO_COMPLEX,
                "call_depth_max",
                self.meter.limits.call_depth_max,
            ));
        }
        self.call_depth += 1;
        let result = run(self);
        self.call_depth -= 1;
        result
    }

    /// Runs the function, as the custom role that owns it if it is `SECURITY DEFINER`.
    fn run_function<'p>(
        &mut self,
        function: &'p SqlFunction,
        run: ProgramRun<'p>,
        path_owner: Option<PathOwner>,
    ) -> SqlResult<SqlValue> {
        let author = self.find_author(function.owner());
        if !function.is_definer() {
            return self.run_as_author(author, |session| {
                session.run_function_body(function, run, path_owner)
            });
        }
        let outer_authors =
            std::mem::replace(&mut self.confinement.authors, Vec::from_iter(author));
        let result = match function.owner() {
            Some(role) => self
                .run_as_role(role, |session| session.run_function_body(function, run, path_owner)),
            None => self.run_function_body(function, run, path_owner),
        };
        self.confinement.authors = outer_authors;
        result
    }

    /// Runs the body with the function's rights, search path and time zone, and then restores the
    /// caller's.
    fn run_function_body<'p>(
        &mut self,
        function: &'p SqlFunction,
        mut run: ProgramRun<'p>,
        path_owner: Option<PathOwner>,
    ) -> SqlResult<SqlValue> {
        let (options, outer_bytes) = (&function.syntax.options, self.meter.function_bytes);
        self.meter.spend(16 + run.values.len())?;
        self.meter.function_bytes += SqlValue::count_bytes(&run.values);
        let is_definer =
            if options.is_definer { function.owner.is_none() } else { self.is_definer };
        let was_definer = self.set_definer(is_definer);
        // Skip schema `USAGE` checks in a body whose names were resolved when it was defined.
        // PostgreSQL checks that privilege only when it resolves a name.
        let is_stored = function.syntax.program.is_resolved_early;
        let was_stored = std::mem::replace(&mut self.is_in_stored_expression, is_stored);
        let outer_path_owner = std::mem::replace(&mut self.path_owner, path_owner);
        let was_volatile = (!options.is_stable).then(|| self.host.set_volatile(true));
        self.call_stack
            .push(CallFrame::new(&function.syntax.program, Some(function.syntax.clone())));
        let zone = options.zone.clone().map(|zone| zone.with_styles(self.meter.zone.styles()));
        let flow = self.with_zone(zone, |session| {
            session.descend(|it| it.run_statements(&mut run, &function.syntax.program.body))
        });
        self.call_stack.pop();
        if let Some(was_volatile) = was_volatile {
            self.host.set_volatile(was_volatile);
        }
        self.path_owner = outer_path_owner;
        self.is_in_stored_expression = was_stored;
        self.set_definer(was_definer);
        self.meter.function_bytes = outer_bytes;
        let flow = flow?;
        self.check_open_cursors(&run)?;
        // A SQL function that finds no row returns null, even if its result domain forbids nulls.
        let has_no_row = options.is_sql && run.results.is_empty();
        let mut result = match flow {
            _ if options.returns_set => SqlValue::array(run.results),
            _ if options.is_sql => run.results.pop().unwrap_or_default(),
            ControlFlow::Return(Some(value)) => value,
            _ if function.result == SqlType::Void && !options.is_procedure => SqlValue::void(),
            _ if !function.outputs.is_empty() || function.result == SqlType::Void => {
                run.read_outputs()
            }
            _ => bail!(
                sqlstate::FUNCTION_EXECUTED_NO_RETURN_STATEMENT,
                "control reached end of function {} without RETURN",
                function.syntax.name
            ),
        };
        if !has_no_row {
            self.truncate_result(function, &mut result);
            self.check_result_domains(function, &result)?;
        }
        Ok(result)
    }
}
