//! DDL for *routines*: functions, procedures and triggers.
//!
//! The interpreter's compiled catalog applies these statements, while the model has everything
//! else. Each is updated from the other on demand: `compile` rebuilds the catalog after the model
//! has changed, and `collect_routines` copies changed routines back into the model.

use std::collections::BTreeSet;
use std::sync::Arc;

use aerodb_engine::sql::{SqlSchema, StoredTrigger};
use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::{CatalogObject, ObjectRename};
use aerodb_sql::{ErrorKind, FullName, SqlError, SqlFunction, SqlResult, SqlStatement};

use super::database_settings::read_setting_name;
use super::reader::{DefinitionReader, read_owner};
use super::type_changes::read_new_key;
use crate::derivation::ModelCompilation;
use crate::model::grants::FutureKind;
use crate::model::{CopyOnWrite, DefinitionModel, ModelFunction, ObjectName, describe_key};
use crate::syntax::cursor::{StatementCursor, advise};
use crate::syntax::signatures::{CREATE_VERBS, TEMPORARY_SCHEMA, read_signature, slice_between};
use crate::syntax::tokens::{TokenCursor, tokenize};

/// Determines which earlier options of a function an option of `ALTER FUNCTION` replaces.
#[derive(PartialEq, Eq)]
enum OptionKind {
    Security,
    Volatility,
    Strictness,
    /// `SET` or `RESET` of this setting.
    Setting(String),
    /// `RESET ALL`.
    AllSettings,
    /// An option that is simply appended, such as `COST`.
    Appended,
}

/// The built-in functions of `storage`, whose definitions `supabase db pull` can repeat.
const STORAGE_HELPERS: [&str; 6] = [
    "allow_any_operation",
    "allow_only_operation",
    "extension",
    "filename",
    "foldername",
    "operation",
];

// Planning has a budget of *work units*, which bounds its CPU time. These constants estimate the
// costs.
const SOURCE_BYTES_PER_UNIT: usize = 1024;
const PARSED_BYTES_PER_UNIT: usize = 64;
const ENUM_LABELS_PER_UNIT: usize = 16;
const FUNCTIONS_PER_UNIT: usize = 4;
/// Most compilations reuse all but a few tables.
pub(super) const TABLES_PER_UNIT: usize = 64;
const UNITS_PER_VIEW: usize = 4;

impl DefinitionReader {
    /// Estimates the cost of one pass over all definitions, in units of the planning budget.
    pub(super) fn measure_model(&self) -> usize {
        let model = &self.model;
        let policies = model.tables().values().flat_map(|table| &table.policies);
        let conditions = policies.chain(&model.file_policies).flat_map(|it| [&it.using, &it.check]);
        let tables = model.tables().values();
        let checks = tables.clone().flat_map(|table| &table.checks).map(|it| &it.expression);
        let functions = model.functions.iter().map(|function| &function.source);
        let sources = conditions.flatten().chain(checks).chain(functions);

        let source_units: usize =
            sources.map(|source| 1 + source.len() / SOURCE_BYTES_PER_UNIT).sum();
        let table_units: usize = tables.map(|table| 1 + table.columns.len()).sum();
        let enum_units: usize =
            model.enums().values().map(|labels| 1 + labels.len() / ENUM_LABELS_PER_UNIT).sum();
        let view_units: usize = model
            .views()
            .values()
            .map(|view| UNITS_PER_VIEW + view.query.len() / PARSED_BYTES_PER_UNIT)
            .sum();
        source_units + table_units + enum_units + view_units + model.native_collections.len()
    }

    /// Copies new functions and triggers from the catalog to the model.
    pub(crate) fn collect_routines(&mut self) {
        let has_new = std::mem::take(&mut self.has_new_routines);
        if !has_new {
            return;
        }
        let Some(compiled) = &self.compiled else { return };
        let definitions = compiled.definitions();
        let model = &mut self.model;
        model.service_triggers = StoredTrigger::decode_shared(&definitions);
        let functions = definitions.functions.into_iter().map(ModelFunction::decode);
        model.functions = functions.collect::<Vec<_>>().into();
        // Only the collections that differ from the last compilation can have other triggers.
        let earlier = self.earlier.as_deref().map(|earlier| &*earlier.compilation);
        let Some(base) = self.last_compilation.as_deref().or(earlier) else { return };
        let edited = model.triggers.list_differences(&base.model.triggers, PartialEq::eq);
        let mut names: BTreeSet<String> = edited.into_iter().cloned().collect();
        names.extend(compiled.list_retriggered(&base.compiled).into_iter().map(str::to_owned));
        for name in names {
            let triggers =
                model.has_collection(&name).then(|| compiled.list_stored_triggers(&name));
            model.triggers.set(name, triggers);
        }
    }

    /// The interpreter's catalog for the current definitions.
    pub(crate) fn compile(&mut self) -> SqlResult<&mut CopyOnWrite<SqlSchema>> {
        self.compile_model().map(|(_, compiled)| compiled)
    }

    /// The current definitions, and their catalog.
    pub(crate) fn compile_model(
        &mut self,
    ) -> SqlResult<(&DefinitionModel, &mut CopyOnWrite<SqlSchema>)> {
        let compiled = match &self.compiled {
            Some(compiled) if !self.is_stale => compiled.clone(),
            _ => self.update_compilation()?.compiled.clone(),
        };
        Ok((&self.model, self.compiled.insert(compiled)))
    }

    /// Compiles what has changed since the last compilation, or else since `earlier`.
    pub(crate) fn update_compilation(&mut self) -> SqlResult<Arc<ModelCompilation>> {
        self.collect_routines();
        let model = &self.model;
        let units = 1
            + model.tables().len() / TABLES_PER_UNIT
            + model.functions.len()
            + model.views().len() * UNITS_PER_VIEW;
        self.spend(units)?;
        let earlier = self.earlier.as_deref().map(|earlier| &*earlier.compilation);
        let compilation = Arc::new(ModelCompilation::new(
            self.model.clone(),
            self.last_compilation.as_deref().or(earlier),
            self.compiled.as_deref(),
        ));
        self.is_stale = false;
        self.compiled = Some(compilation.compiled.clone());
        Ok(self.last_compilation.insert(compilation).clone())
    }

    /// Applies a statement about a routine to the compiled catalog.
    pub(crate) fn define(&mut self, source: &str) -> SqlResult<()> {
        let compiled = self.compile()?;
        compiled.define(source)?;
        let count = compiled.catalog().functions().count();
        self.has_new_routines = true;
        self.spend(count / FUNCTIONS_PER_UNIT)
    }

    /// Passes the whole statement to the interpreter's catalog.
    pub(super) fn define_routine(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        // Mark the whole statement as consumed.
        cursor.tokens = TokenCursor(&[]);
        self.define(cursor.text)
    }

    pub(super) fn create_aggregate(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        // Stored definitions and project files can have its support functions later.
        if self.is_strict() {
            let extended = self.compile()?.catalog().with_routine(cursor.text)?;
            for created in extended.functions().filter(|it| it.source() == cursor.text) {
                extended.check_aggregate(created)?;
            }
        }
        self.create_function(cursor)
    }

    pub(super) fn create_function(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let FullName { schema, name } = cursor.read_key()?;
        if matches!(schema.as_str(), "auth" | "storage") {
            // Older projects keep functions in these schemas. The API never exposes them.
            if schema == "storage" && STORAGE_HELPERS.contains(&name.as_str()) {
                cursor.take_until(&[]);
                let message = format!("storage.{name} is built in, so this definition is skipped");
                self.notify("warning", message);
                return Ok(());
            }
        } else if schema != TEMPORARY_SCHEMA {
            self.require_own_schema(&schema)?;
        } else if !self.model.schemas.contains(&schema) {
            // `aerodb sql` runs a script as a migration when it fails with this SQLSTATE.
            let error = SqlError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "a temporary function needs a migration",
            );
            let hint = "Create it outside any block, with `aerodb sql` or `aerodb migration up`.";
            return Err(advise(error, hint).with_kind(ErrorKind::Unsupported));
        }
        // The new function gets the grants of `ALTER DEFAULT PRIVILEGES`.
        let defaults = self.list_initial_grants(FutureKind::Functions, &schema);
        let grantees = defaults.list_roles().map(str::to_owned).collect();
        // `lenient_helpers` lists the functions whose type errors an earlier release accepted.
        // Defining one again ends that exemption.
        self.model.lenient_helpers.remove(cursor.text);
        // A new overload could capture calls in stored SQL, whose meaning `add_objects` preserves.
        let overload = self.find_new_overload(&name, cursor.text)?;
        self.add_objects(overload.as_slice(), |reader| {
            reader.compile()?.set_default_grantees(grantees);
            reader.define_routine(cursor)
        })?;
        if self.is_strict() {
            let compiled = self.compile()?.clone();
            for function in compiled.catalog().list_overloads(&schema, &name) {
                let object = ObjectName::from(compiled.catalog().identify_function(function));
                self.model.objects.assign_ids(&object, &[]);
            }
        }
        Ok(())
    }

    /// The function that `source` creates, if it is new and competes with another one for `name`.
    fn find_new_overload(&mut self, name: &str, source: &str) -> SqlResult<Option<CatalogObject>> {
        let catalog = self.compile()?.catalog();
        if !catalog.is_function_name(name) {
            return Ok(None);
        }
        // An invalid function fails later, when it is defined.
        let Ok(extended) = catalog.with_routine(source) else { return Ok(None) };
        // An unchanged count means that the statement replaces an existing function.
        if extended.functions().count() == catalog.functions().count() {
            return Ok(None);
        }
        let created = extended.functions().find(|function| function.source() == source);
        Ok(created.map(|function| extended.identify_function(function)))
    }

    /// Applies `DROP FUNCTION`.
    pub(super) fn drop_functions(&mut self, statement: &str, cascades: bool) -> SqlResult<()> {
        let catalog = self.compile()?.catalog();
        // An error is left to `define` below, which can also drop a function with an invalid
        // signature.
        let functions =
            catalog.list_dropped_functions(&SqlStatement::parse(statement)?).unwrap_or_default();
        let objects: Vec<_> =
            functions.iter().map(|function| catalog.identify_function(function)).collect();
        let subjects: Vec<_> = objects.iter().map(CatalogObject::to_string).collect();
        for (function, object) in functions.iter().zip(&objects) {
            if function.event_trigger_body().is_some() {
                self.drop_dependent_event_triggers(object.key(), cascades)?;
            }
        }
        self.drop_with_dependents(objects, &subjects.join(", "), cascades)?;
        self.define(statement)
    }

    /// Changes a function's name or options, by rewriting its source.
    pub(super) fn alter_function(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let mut name = *cursor;
        let key = name.read_key()?;
        let function = self.select_function(read_signature(cursor)?)?;
        let mut source = function.source().to_owned();
        if cursor.is_at("owner to") {
            return self.change_function_owner(cursor, &function);
        }
        if let Some(to) = read_new_key(cursor, &key)? {
            return self.rename_function(&function, &to);
        }
        while !cursor.is_done() {
            let Some((kind, option)) = read_option(cursor) else {
                return Err(cursor.refuse_next("Use CREATE OR REPLACE FUNCTION."));
            };
            self.spend(source.len() / PARSED_BYTES_PER_UNIT)?;
            source = replace_option(&source, &kind, option)?;
        }
        self.define(&source).map_err(|error| cursor.locate(error))
    }

    /// Reads `OWNER TO`.
    fn change_function_owner(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        function: &SqlFunction,
    ) -> SqlResult<()> {
        let mut ahead = *cursor;
        ahead.expect("owner to")?;
        // `None` stands for the database owner. `read_owner` refuses all names but its aliases.
        let owner =
            Some(self.author.read_role(&mut ahead)?).filter(|name| self.model.roles.contains(name));
        if owner.is_some() {
            *cursor = ahead;
        } else {
            let hint = "A function can belong to postgres, or to a role from CREATE ROLE.";
            read_owner(cursor).map_err(|error| advise(error, hint))?;
        }
        if owner.as_deref() == function.owner() {
            return Ok(());
        }
        self.collect_routines();
        for stored in self.model.functions.iter_mut().filter(|it| it.source == function.source()) {
            // As in PostgreSQL, the former owner keeps no privilege.
            stored.grants.remove_if(|grant| Some(grant.role.as_str()) == function.owner());
            stored.owner.clone_from(&owner);
        }
        self.is_stale = true;
        Ok(())
    }

    fn rename_function(&mut self, function: &SqlFunction, new_key: &FullName) -> SqlResult<()> {
        self.require_own_schema(&new_key.schema)?;
        let catalog = self.compile()?.catalog();
        let from = catalog.identify_function(function);
        let mut to = from.clone();
        if let CatalogObject::Function { key, .. } = &mut to {
            key.clone_from(new_key);
        }
        let overloads = catalog.list_overloads(&new_key.schema, &new_key.name);
        if overloads.iter().any(|overload| catalog.identify_function(overload) == to) {
            let message = format!("function {} already exists", describe_key(new_key));
            return Err(SqlError::new(sqlstate::DUPLICATE_FUNCTION, message));
        }
        // The function's own source names it, and is rewritten like those of its callers.
        let rename = ObjectRename { from, to };
        self.rename_object(&rename, |_| Ok(()))?;
        if function.event_trigger_body().is_some() {
            self.rename_event_function(rename.from.key(), new_key);
        }
        Ok(())
    }

    /// The function that a signature selects, as it would for `DROP`.
    pub(super) fn select_function(&mut self, signature: &str) -> SqlResult<Arc<SqlFunction>> {
        let statement = SqlStatement::parse(&format!("drop function {signature}"))?;
        let selected = self.compile()?.catalog().list_dropped_functions(&statement)?.pop();
        selected.ok_or_else(|| {
            SqlError::new(
                sqlstate::UNDEFINED_FUNCTION,
                format!("function {signature} does not exist"),
            )
        })
    }
}

/// Reads an option that `ALTER FUNCTION` can change, and returns its kind and its source.
/// The source is empty for an option that only removes settings, such as `RESET ALL`.
fn read_option<'t>(cursor: &mut StatementCursor<'t>) -> Option<(OptionKind, &'t str)> {
    let start = *cursor;
    let mut ahead = *cursor;
    let read_value = |cursor: &mut StatementCursor<'_>| {
        let number = cursor.read_integer().map(|it| it.to_string());
        number.or_else(|_| cursor.read_string()).or_else(|_| cursor.read_name())
    };
    let kind = if ahead.eat_any(&["security definer", "security invoker"]).is_some() {
        OptionKind::Security
    } else if ahead.eat_any(&["immutable", "stable", "volatile"]).is_some() {
        OptionKind::Volatility
    } else if ahead
        .eat_any(&["strict", "returns null on null input", "called on null input"])
        .is_some()
    {
        OptionKind::Strictness
    } else if ahead.eat("reset all") {
        *cursor = ahead;
        return Some((OptionKind::AllSettings, ""));
    } else if let Some(verb) = ahead.eat_any(&["set", "reset"]) {
        let setting = OptionKind::Setting(read_setting_name(&mut ahead).ok()?);
        if verb == "reset" || ahead.eat_any(&["to default", "= default"]).is_some() {
            *cursor = ahead;
            return Some((setting, ""));
        }
        if !ahead.eat("from current") {
            ahead.eat_any(&["to", "="])?;
            ahead.read_list(read_value).ok()?;
        }
        setting
    } else if ahead.eat_any(&["cost", "rows", "parallel"]).is_some() {
        read_value(&mut ahead).ok()?;
        OptionKind::Appended
    } else {
        ahead.eat_any(&["leakproof", "not leakproof"])?;
        OptionKind::Appended
    };
    *cursor = ahead;
    Some((kind, slice_between(start, cursor)))
}

/// Rewrites a function's `source` as `ALTER FUNCTION ... SECURITY DEFINER` does.
pub(crate) fn make_definer(source: &str) -> SqlResult<String> {
    replace_option(source, &OptionKind::Security, "security definer")
}

/// Rewrites a function's `source` as `CREATE OR REPLACE`, without its options of this `kind` and
/// with `option` added. For `RESET`, `option` is empty.
fn replace_option(source: &str, kind: &OptionKind, option: &str) -> SqlResult<String> {
    let tokens = tokenize(source);
    let mut cursor = StatementCursor::new(source, &tokens);
    let verb = cursor.eat_any(&CREATE_VERBS).unwrap_or_default();
    let object = verb.rsplit(' ').next().unwrap_or_default();
    let mut replaced = format!("create or replace {object} ");
    let mut copied = cursor.offset();
    let is_replaced = |found: &OptionKind| match kind {
        OptionKind::AllSettings => matches!(found, OptionKind::Setting(_)),
        OptionKind::Appended => false,
        _ => found == kind,
    };
    // Copy the source without the replaced options. Stop at an unquoted body, which must stay last.
    read_signature(&mut cursor)?;
    while !cursor.is_done() && !cursor.is_at("return") && !cursor.is_at("begin atomic") {
        let start = cursor.offset();
        match read_option(&mut cursor) {
            Some((found, _)) if is_replaced(&found) => {
                replaced.push_str(&source[copied..start]);
                copied = cursor.offset();
            }
            Some(_) => {}
            None if cursor.is_at("(") => drop(cursor.take_group()?),
            None => cursor.tokens.0 = &cursor.tokens.0[1..],
        }
    }
    replaced.push_str(&source[copied..cursor.offset()]);
    let altered = format!("{}\n{option} {}", replaced.trim_end(), &source[cursor.offset()..]);
    Ok(altered.trim_end().to_owned())
}
