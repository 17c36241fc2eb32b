//! Applies the statements that create and drop functions and triggers, and that grant or revoke
//! `EXECUTE`.

use std::sync::Arc;

use super::{BACKEND_ROLE, DEFAULT_GRANTEES, SqlCatalog, SqlFunction, SqlTrigger, TriggerAction};
use crate::base::{FullName, SqlResult, sqlstate};
use crate::builtins;
use crate::catalog::TriggerState;
use crate::catalog::lookup::is_built_in_call;
use crate::syntax::commands::definitions::{
    FunctionSelector, FunctionSyntax, SqlStatement, TopLevelSyntax, TriggerSyntax,
};
use crate::syntax::tree::TypeSyntax;
use crate::value::{RowType, SqlType};

impl SqlCatalog {
    /// Applies `CREATE` or `DROP` of a function or trigger, `GRANT` or `REVOKE`. The names inside
    /// a function's body are resolved when it runs, so it can precede the tables that it uses.
    pub fn define(&mut self, statement: &SqlStatement) -> SqlResult<()> {
        self.clear_plans();
        match &statement.0 {
            TopLevelSyntax::Query(_) | TopLevelSyntax::Do(_) => {
                bail!(sqlstate::SYNTAX_ERROR, "the statement is not a definition")
            }
            TopLevelSyntax::CreateFunction { function, replaces } => {
                self.create_function(function, *replaces)
            }
            TopLevelSyntax::CreateTrigger { trigger, replaces } => {
                self.create_trigger(trigger, TriggerState::Origin, *replaces)
            }
            TopLevelSyntax::DropFunction { cascades, .. } => {
                self.drop_functions(&self.list_dropped_functions(statement)?, *cascades)
            }
            TopLevelSyntax::DropTrigger { name, table, is_optional } => {
                let view = self.find_view(table, None).map(|view| &view.table);
                let id = view.or(self.find_table(table, None).ok()).map(|it| it.definition.id);
                let triggers = id.and_then(|id| self.triggers.get_mut(&id));
                let dropped =
                    triggers.and_then(|all| all.extract_if(.., |it| it.name() == name).next());
                if dropped.is_none() && !is_optional {
                    bail!(
                        sqlstate::UNDEFINED_OBJECT,
                        "trigger \"{name}\" for table \"{table}\" does not exist"
                    );
                }
                Ok(())
            }
            TopLevelSyntax::Grant { functions, schemas, roles, is_granted } => {
                let selected = functions
                    .iter()
                    .map(|it| self.select_function(it))
                    .collect::<SqlResult<Vec<_>>>()?;
                for (key, overloads) in &mut self.functions {
                    let is_selected = |it: &&mut Arc<SqlFunction>| {
                        schemas.contains(&key.schema)
                            || selected.iter().any(|one| Arc::ptr_eq(one, it))
                    };
                    for function in overloads.iter_mut().filter(is_selected) {
                        let grantees = &mut Arc::make_mut(function).grantees;
                        grantees.retain(|role| !roles.contains(role));
                        if roles.iter().any(|role| role == "public") {
                            grantees.remove(BACKEND_ROLE);
                        }
                        grantees.extend(roles.iter().filter(|_| *is_granted).cloned());
                    }
                }
                Ok(())
            }
        }
    }

    /// A copy in which the function or trigger that `source` creates replaces any existing one.
    pub fn with_routine(&self, source: &str) -> SqlResult<Self> {
        let mut statement = SqlStatement::parse(source)?;
        if let TopLevelSyntax::CreateFunction { replaces, .. }
        | TopLevelSyntax::CreateTrigger { replaces, .. } = &mut statement.0
        {
            *replaces = true;
        }
        let mut catalog = self.clone();
        catalog.define(&statement)?;
        Ok(catalog)
    }

    /// Like [`Self::with_routine`], but the function is also found in `pg_catalog`.
    pub fn with_system_function(&self, source: &str) -> SqlResult<Self> {
        let mut catalog = self.with_routine(source)?;
        let created = catalog.functions().find(|function| function.source() == source).cloned();
        if let Some(function) = created {
            let key = FullName::new("pg_catalog", function.name().1);
            catalog.functions.insert(key, vec![function]);
        }
        Ok(catalog)
    }

    fn select_function(&self, (name, inputs): &FunctionSelector) -> SqlResult<Arc<SqlFunction>> {
        let mut overloads = self.find_functions(name, None);
        if let Some(inputs) = inputs {
            let types = inputs
                .iter()
                .map(|it| self.resolve_signature_type(&it.declared))
                .collect::<SqlResult<Vec<_>>>()?;
            let variants: Vec<_> = inputs.iter().map(|it| self.resolve_variant(it)).collect();
            overloads.retain(|function| function.has_signature(&types, &variants));
        }
        match overloads[..] {
            [function] => Ok(function.clone()),
            [] => bail!(sqlstate::UNDEFINED_FUNCTION, "function {name} does not exist"),
            _ => bail!(sqlstate::AMBIGUOUS_FUNCTION, "function name \"{name}\" is not unique"),
        }
    }

    /// The functions that `statement` drops.
    pub fn list_dropped_functions(
        &self,
        statement: &SqlStatement,
    ) -> SqlResult<Vec<Arc<SqlFunction>>> {
        let TopLevelSyntax::DropFunction { functions, is_optional, .. } = &statement.0 else {
            return Ok(Vec::new());
        };
        // `IF EXISTS` ignores a failed lookup, unless the name is ambiguous (42725).
        functions
            .iter()
            .map(|selector| self.select_function(selector))
            .filter(|it| {
                !(*is_optional
                    && it.as_ref().is_err_and(|error| error.code != sqlstate::AMBIGUOUS_FUNCTION))
            })
            .collect()
    }

    fn drop_functions(&mut self, selected: &[Arc<SqlFunction>], cascades: bool) -> SqlResult<()> {
        let is_dependent = |trigger: &SqlTrigger| {
            matches!(&trigger.action, TriggerAction::Function(FullName { schema, name })
                if selected.iter().any(|it| it.inputs.is_empty() && it.name() == (schema, name)))
        };
        if let Some(trigger) =
            self.triggers.values().flatten().find(|it| !cascades && is_dependent(it))
        {
            bail!(
                sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
                "cannot drop the function because trigger {} depends on it",
                trigger.name()
            );
        }
        self.triggers.values_mut().for_each(|all| all.retain(|trigger| !is_dependent(trigger)));
        self.functions
            .values_mut()
            .for_each(|all| all.retain(|it| !selected.iter().any(|one| Arc::ptr_eq(one, it))));
        Ok(())
    }

    fn create_function(&mut self, syntax: &Arc<FunctionSyntax>, replaces: bool) -> SqlResult<()> {
        let parameters = &syntax.parameters;
        let resolve = |declared: &TypeSyntax| self.resolve_signature_type(declared);
        let parameter_types =
            parameters.iter().map(|it| resolve(&it.declared)).collect::<SqlResult<Vec<_>>>()?;
        let inputs: Vec<_> =
            (0..parameters.len()).filter(|&slot| parameters[slot].is_input).collect();
        let outputs: Vec<_> =
            (0..parameters.len()).filter(|&slot| parameters[slot].is_output).collect();
        if !inputs.is_sorted_by_key(|&slot| parameters[slot].default.is_some()) {
            bail!(
                sqlstate::INVALID_FUNCTION_DEFINITION,
                "input parameters after one with a default value must also have defaults"
            );
        }
        let name_output = |slot: usize, number: usize| match parameters[slot].name.as_str() {
            "" => format!("column{number}"),
            name => name.to_owned(),
        };
        let declared_outputs: Vec<_> = outputs
            .iter()
            .map(|&slot| self.resolve_declared(&parameters[slot].declared, None))
            .collect();
        let result = match (&syntax.returns, &outputs[..]) {
            (Some(declared), _) => resolve(declared)?,
            (None, &[only]) => parameter_types[only].clone(),
            (None, _) => SqlType::Row(RowType::with_declared(
                outputs
                    .iter()
                    .zip(1..)
                    .map(|(&slot, number)| {
                        (name_output(slot, number), parameter_types[slot].clone())
                    })
                    .collect(),
                &declared_outputs,
            )?),
        };
        let input_types: Vec<_> =
            inputs.iter().map(|&slot| parameter_types[slot].clone()).collect();
        let input_variants =
            inputs.iter().map(|&slot| self.resolve_variant(&parameters[slot])).collect();
        // `anyelement` and `anyarray` resolve to `Unknown` and an array of it.
        let is_generic = |it: &SqlType| *it.element().unwrap_or(it) == SqlType::Unknown;
        let is_polymorphic = input_types.iter().any(is_generic);
        if !is_polymorphic && parameter_types.iter().chain([&result]).any(is_generic) {
            bail!(
                sqlstate::INVALID_FUNCTION_DEFINITION,
                "a polymorphic result needs a polymorphic input"
            );
        }
        let grantees = match &self.default_grantees {
            Some(roles) => roles.iter().cloned().collect(),
            None => DEFAULT_GRANTEES.map(str::to_owned).into(),
        };
        let mut function = SqlFunction {
            syntax: syntax.clone(),
            parameter_types,
            inputs,
            input_variants,
            outputs,
            result,
            is_polymorphic,
            declared_element: crate::value::DeclaredType::default(),
            grantees,
            owner: self.default_owner.clone(),
        };
        if function.has_placeholders()
            && (is_polymorphic || parameters.iter().any(|it| it.is_variadic))
        {
            refuse!("an OUT parameter of a variadic or polymorphic procedure", "Use INOUT.");
        }
        let (schema, name) = function.name();
        // Built-in functions such as `auth.uid` are reserved. In `public` and `jobs`, a project can
        // reuse a built-in name. Those of `hstore` and `ltree` are free in every schema.
        if schema == "pg_catalog"
            || syntax.name.schema.is_some()
                && is_built_in_call(&syntax.name)
                && !matches!(schema, "public" | "jobs")
                && !builtins::is_replaceable_function(name)
        {
            let mut error = error!(
                crate::base::sqlstate::DUPLICATE_FUNCTION,
                "function {} is built in and cannot be replaced", syntax.name
            );
            error.hint =
                Some("Remove the statement, or give your function another name.".to_owned());
            return Err(error);
        }
        let overloads = self.functions.get_or_default(FullName::new(schema, name));
        for existing in overloads.iter().filter(|it| it.is_variant_of(&function)) {
            let mut pairs = existing.input_variants.iter().zip(&function.input_variants);
            if pairs.any(|(old, new)| old.search_type != new.search_type) {
                refuse!(
                    "an overload that differs only in regconfig, regdictionary or a string type",
                    "Drop the other function first."
                );
            }
        }
        match overloads
            .iter_mut()
            .find(|it| it.has_signature(&input_types, &function.input_variants))
        {
            None => overloads.push(Arc::new(function)),
            Some(_) if !replaces => bail!(
                sqlstate::DUPLICATE_FUNCTION,
                "function \"{}\" already exists with same argument types",
                syntax.name
            ),
            Some(existing) => {
                let describe = |it: &SqlFunction| {
                    let is_event_trigger = it.event_trigger_body().is_some();
                    (it.result.clone(), it.returns_set(), it.is_trigger(), is_event_trigger)
                };
                if existing.aggregate().is_some() != function.aggregate().is_some() {
                    bail!(sqlstate::WRONG_OBJECT_TYPE, "cannot change routine kind");
                }
                let [old_finalizer, new_finalizer] = [&**existing, &function]
                    .map(|it| Some(it.aggregate()?.finalizer.as_ref()?.name.name.clone()));
                if old_finalizer != new_finalizer {
                    refuse!("replacing the FINALFUNC of an aggregate", "Drop the aggregate first.");
                }
                if describe(existing) != describe(&function) {
                    bail!(
                        sqlstate::INVALID_FUNCTION_DEFINITION,
                        "cannot change return type of existing function; drop it first"
                    );
                }
                function.grantees.clone_from(&existing.grantees);
                function.owner.clone_from(&existing.owner);
                *existing = Arc::new(function);
            }
        }
        Ok(())
    }

    /// Applies the `CREATE TRIGGER` statement of a stored trigger, which is in `state`.
    pub fn define_trigger(
        &mut self,
        statement: &SqlStatement,
        state: TriggerState,
    ) -> SqlResult<()> {
        let TopLevelSyntax::CreateTrigger { trigger, replaces } = &statement.0 else {
            bail!(sqlstate::SYNTAX_ERROR, "the statement does not create a trigger");
        };
        self.clear_plans();
        self.create_trigger(trigger, state, *replaces)
    }

    fn create_trigger(
        &mut self,
        syntax: &Arc<TriggerSyntax>,
        state: TriggerState,
        replaces: bool,
    ) -> SqlResult<()> {
        let table = match (self.find_view(&syntax.table, None), syntax.is_instead) {
            (Some(view), true) => view.table.clone(),
            (Some(_), false) => refuse!("this trigger on a view", "Use INSTEAD OF."),
            (None, _) => self.find_table(&syntax.table, None)?.clone(),
        };
        if syntax.is_instead && self.find_view(&syntax.table, None).is_none() {
            bail!(
                sqlstate::WRONG_OBJECT_TYPE,
                "\"{}\" is a table, so it cannot have INSTEAD OF triggers",
                syntax.table
            );
        }
        syntax.columns.iter().try_for_each(|column| table.find_field(column).map(drop))?;
        let function = &syntax.function;
        let key = FullName::new(
            function.schema.clone().unwrap_or("public".to_owned()),
            function.name.clone(),
        );
        let action = match (self.find_trigger_function(&key), key.name.as_str()) {
            (Some(defined), _) if defined.syntax.options.is_trigger => TriggerAction::Function(key),
            (Some(_), _) => bail!(
                sqlstate::INVALID_OBJECT_DEFINITION,
                "function {function} must return type trigger"
            ),
            (None, "moddatetime") => {
                let is_valid = syntax.is_before
                    && syntax.firing.is_per_row
                    && syntax.operations == [crate::syntax::keywords::RowOperation::Update];
                let column = syntax.arguments.first().and_then(|name| table.row_type.find(name));
                let is_time = |at: &usize| {
                    let column_type = table.field_types[*at].base();
                    matches!(column_type, SqlType::Timestamp | SqlType::TimestampTz)
                };
                let Some(column) = column.filter(|at| is_valid && is_time(at)) else {
                    bail!(
                        sqlstate::INVALID_OBJECT_DEFINITION,
                        "moddatetime needs BEFORE UPDATE and a timestamp column"
                    );
                };
                TriggerAction::SetTimestamp(column)
            }
            (None, "tsvector_update_trigger" | "tsvector_update_trigger_column") => {
                TriggerAction::SetTextVector(super::VectorTrigger::resolve(syntax, &table)?)
            }
            (None, "http_request")
                if key.schema == "supabase_functions" && syntax.arguments.len() >= 2 =>
            {
                TriggerAction::Webhook
            }
            (None, "do_nothing") if key.schema == "aerodb_guards" => TriggerAction::DoNothing,
            (None, "refuse_write") if key.schema == "aerodb_guards" => TriggerAction::RefuseWrite,
            (None, "materialized_view") if key.schema == "aerodb_guards" => {
                TriggerAction::Materialized
            }
            (None, _) => {
                bail!(sqlstate::UNDEFINED_FUNCTION, "function {function}() does not exist")
            }
        };
        let triggers = self.triggers.get_or_default(table.definition.id);
        let trigger = SqlTrigger { syntax: syntax.clone(), action, state };
        match triggers.binary_search_by(|existing| existing.name().cmp(&syntax.name)) {
            Ok(at) if replaces => triggers[at] = trigger,
            Ok(_) => bail!(
                sqlstate::DUPLICATE_OBJECT,
                "trigger \"{}\" for relation \"{}\" already exists",
                syntax.name,
                syntax.table
            ),
            Err(at) => triggers.insert(at, trigger),
        }
        Ok(())
    }
}
