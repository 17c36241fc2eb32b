//! The definitions that names resolve to, and the cache of plans that are bound to them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, PoisonError, RwLock};

use crate::builtins::{self, RegexCache};
use crate::plan::BoundQuery;
use crate::syntax::definitions::{FunctionSelector, FunctionSyntax, TopLevelSyntax, TriggerSyntax};
use crate::syntax::program::ProgramSyntax;
use crate::syntax::tokens::{TokenCursor, tokenize};
use crate::syntax::tree::{QualifiedName, SyntaxSummary, TypeSyntax};
use crate::{
    ColumnSource, EnumType, RowType, SqlResult, SqlStatement, SqlTable, SqlType, SqlView,
    TableDefinition,
};

/// Plans of one query for different shapes of its record variables.
const PLAN_VARIANTS_MAX: usize = 4;
/// The roles that can execute a new function, as in a Supabase project.
const DEFAULT_GRANTEES: [&str; 4] = ["public", "anon", "authenticated", "service_role"];

/// The schemas in which unqualified names are looked up. `None` is the default, `public`.
pub(crate) type SearchPath<'a> = Option<&'a [String]>;

/// A schema and a name.
type ObjectKey = (String, String);

/// Tables, types, functions and triggers. Clones are cheap and can be shared between threads. A
/// change starts with an empty plan cache.
#[derive(Clone, Debug, Default)]
pub struct SqlCatalog {
    tables: BTreeMap<ObjectKey, Arc<SqlTable>>,
    pub(crate) views: BTreeMap<ObjectKey, Arc<SqlView>>,
    types: BTreeMap<ObjectKey, SqlType>,
    /// The domains that have constraints.
    pub(crate) domains: BTreeMap<ObjectKey, Arc<SqlTable>>,
    sequences: BTreeSet<ObjectKey>,
    functions: BTreeMap<ObjectKey, Vec<Arc<SqlFunction>>>,
    /// By table ID. Each list is sorted by name, which is the firing order.
    triggers: BTreeMap<u32, Vec<SqlTrigger>>,
    /// The plan cache.
    programs: Arc<RwLock<BTreeMap<ProgramKey, Arc<ProgramCache>>>>,
    pub(crate) regexes: Arc<RegexCache>,
    /// Replaces [`DEFAULT_GRANTEES`].
    default_grantees: Option<Vec<String>>,
    /// The roles with `USAGE`, by schema. Every role can use the other schemas.
    pub(crate) schema_grantees: BTreeMap<String, BTreeSet<String>>,
    /// The lowercase names of the settings whose database-wide values are unknown.
    pub(crate) database_settings: BTreeSet<String>,
    /// The setting `aerodb.postgres_rules`.
    pub(crate) has_postgres_rules: bool,
    /// The extensions that the app has created. Known only under PostgreSQL's rules.
    extensions: Vec<String>,
    /// The grantees whose privileges each listed role has.
    pub(crate) role_grantees: BTreeMap<String, BTreeSet<String>>,
    /// The roles that can call a function on a sequence, by sequence and function. Every role can
    /// make the other calls.
    pub(crate) sequence_grantees: BTreeMap<(String, String), BTreeSet<String>>,
}

/// The memory address of a program, the ID of the triggering table, and the memory address of the
/// search path. The catalog keeps both objects alive, so their addresses are unique.
type ProgramKey = (usize, Option<u32>, usize);

/// A user-defined function or procedure, with the types of its signature resolved.
#[derive(Clone, Debug)]
pub struct SqlFunction {
    pub(crate) syntax: Arc<FunctionSyntax>,
    /// The types of all parameters, including outputs.
    pub(crate) parameter_types: Vec<SqlType>,
    /// The positions of the input parameters.
    pub(crate) inputs: Vec<usize>,
    pub(crate) outputs: Vec<usize>,
    pub(crate) result: SqlType,
    /// Whether an input is declared as `anyelement` or `anyarray`.
    pub(crate) is_polymorphic: bool,
    pub(crate) grantees: BTreeSet<String>,
}

/// A trigger.
#[derive(Clone, Debug)]
pub struct SqlTrigger {
    pub(crate) syntax: Arc<TriggerSyntax>,
    pub(crate) action: TriggerAction,
}

/// What a trigger runs: a user-defined function, or a built-in one.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum TriggerAction {
    Function(ObjectKey),
    /// `moddatetime`, which sets the column at this position to the current time.
    Touch(usize),
    /// `supabase_functions.http_request`.
    Webhook,
    /// `aerodb_guards.do_nothing`, the stored form of a `DO INSTEAD NOTHING` rule.
    DoNothing,
    /// `aerodb_guards.refuse_write`, which blocks writes to a migrated table because a rule that
    /// protected it in the source database could not be migrated.
    RefuseWrite,
    /// `aerodb_guards.materialized_view`, which lets only `REFRESH` write.
    Materialized,
}

/// The resolved types and the plans of one program.
#[derive(Debug)]
pub(crate) struct ProgramCache {
    pub(crate) variable_types: Vec<SqlType>,
    /// For each query, its plan variants. Each is bound on first use.
    pub(crate) plans: Vec<[OnceLock<Box<BoundQuery>>; PLAN_VARIANTS_MAX]>,
}

impl SqlTrigger {
    /// The name.
    pub fn name(&self) -> &str {
        &self.syntax.name
    }

    /// The statement that defined it.
    pub fn source(&self) -> &str {
        &self.syntax.source
    }

    /// Whether this kind of write can fire it.
    pub fn fires_on(&self, operation: crate::RowOperation) -> bool {
        self.syntax.operations.contains(&operation)
    }
}

impl SqlFunction {
    /// The schema and the name.
    pub fn name(&self) -> (&str, &str) {
        (self.syntax.name.schema.as_deref().unwrap_or("public"), &self.syntax.name.name)
    }

    /// The statement that defined it.
    pub fn source(&self) -> &str {
        &self.syntax.source
    }

    /// The name and type of each input, and whether it has a default.
    pub fn inputs(&self) -> impl Iterator<Item = (&str, &SqlType, bool)> {
        self.inputs.iter().map(|&slot| {
            let parameter = &self.syntax.parameters[slot];
            (parameter.name.as_str(), &self.parameter_types[slot], parameter.default.is_some())
        })
    }

    /// The type of the result, or of each of its rows.
    pub fn result_type(&self) -> &SqlType {
        &self.result
    }

    /// The type of the result as `rpc()` returns it. A single named output is a column, although
    /// SQL treats it as a scalar.
    pub fn rpc_result_type(&self) -> SqlType {
        let name = match self.outputs[..] {
            [only] if !self.result.is_row() => &*self.syntax.parameters[only].name,
            _ => "",
        };
        match RowType::new(vec![(name.to_owned(), self.result.clone())]) {
            Ok(row) if !name.is_empty() => SqlType::Row(row),
            _ => self.result.clone(),
        }
    }

    /// Whether it returns a set.
    pub fn returns_set(&self) -> bool {
        self.syntax.options.returns_set
    }

    /// Whether it returns no set, or is declared with `ROWS 1`.
    pub fn returns_one_row(&self) -> bool {
        !self.returns_set() || self.syntax.options.has_one_row
    }

    /// Whether `rpc()` can pass every input: by name, or as the one unnamed string or JSON value.
    pub fn has_rpc_inputs(&self) -> bool {
        use SqlType::{Bytea, Json, Jsonb, Text};
        let mut unnamed = self.inputs().filter(|input| input.0.is_empty()).map(|input| input.1);
        !self.is_polymorphic
            && matches!(
                (unnamed.next(), unnamed.next()),
                (None | Some(Bytea | Json | Jsonb | Text), None)
            )
    }

    /// Whether it returns `trigger`.
    pub fn is_trigger(&self) -> bool {
        self.syntax.options.is_trigger
    }

    /// Whether it is `SECURITY DEFINER`.
    pub fn is_definer(&self) -> bool {
        self.syntax.options.is_definer
    }

    /// Whether it is `STABLE` or `IMMUTABLE`.
    pub fn is_stable(&self) -> bool {
        self.syntax.options.is_stable
    }

    /// The roles that can execute it. `public` is every role.
    pub fn grantees(&self) -> &BTreeSet<String> {
        &self.grantees
    }

    fn takes(&self, types: &[SqlType]) -> bool {
        self.inputs.len() == types.len()
            && self.inputs().zip(types).all(|((_, input, _), given)| match (input, given) {
                // Two relations with the same columns are different types.
                (SqlType::Row(input), SqlType::Row(given)) => Arc::ptr_eq(input, given),
                _ => input == given,
            })
    }
}

/// The schema-qualified names that `name` can refer to, in search order.
pub(crate) fn list_keys<'a>(
    name: &'a QualifiedName,
    path: SearchPath<'a>,
) -> impl Iterator<Item = ObjectKey> + 'a {
    let schemas = match (&name.schema, path) {
        (Some(schema), _) => vec![schema.clone()],
        // Only functions can be in `pg_temp`, and PostgreSQL never searches it for them.
        (None, Some(path)) => path.iter().filter(|it| *it != "pg_temp").cloned().collect(),
        (None, None) => vec!["public".to_owned()],
    };
    schemas.into_iter().map(|schema| (schema, name.name.clone()))
}

impl SqlCatalog {
    fn clear_plans(&mut self) {
        self.programs = Arc::default();
    }

    /// Adds a table. To change one, build a new catalog: functions keep the row types they saw.
    pub fn add_table(&mut self, definition: TableDefinition) -> SqlResult<Arc<SqlTable>> {
        self.share_table(Arc::new(crate::session::contain_panics(|| SqlTable::new(definition))?))
    }

    /// Adds a table of another catalog without parsing its expressions again.
    pub fn share_table(&mut self, table: Arc<SqlTable>) -> SqlResult<Arc<SqlTable>> {
        let key = (table.definition.schema.clone(), table.definition.name.clone());
        self.add_type(&key.0, &key.1, SqlType::Row(table.row_type.clone()))?;
        self.tables.insert(key, table.clone());
        Ok(table)
    }

    /// Resolves a type as SQL writes it, such as `numeric(10,2)` or `public.mood[]`.
    pub fn parse_type(&self, source: &str) -> SqlResult<SqlType> {
        let tokens = tokenize(source)?;
        let mut cursor = TokenCursor::new(&tokens);
        let syntax = cursor.read_type()?;
        cursor.expect_end()?;
        self.resolve_type(&syntax, None)
    }

    /// Sets who can execute the functions that are created from now on.
    pub fn set_default_grantees(&mut self, roles: Vec<String>) {
        self.default_grantees = Some(roles);
    }

    /// Lets only `roles` name the functions of `schema`.
    pub fn restrict_schema(&mut self, schema: &str, roles: &[String]) {
        self.schema_grantees.insert(schema.to_owned(), roles.iter().cloned().collect());
    }

    /// Lets only `roles` call `function`, such as `nextval`, on the sequence `schema.name`.
    pub fn restrict_sequence(&mut self, sequence: &str, function: &str, roles: &[String]) {
        let key = (sequence.to_owned(), function.to_owned());
        self.sequence_grantees.insert(key, roles.iter().cloned().collect());
    }

    /// Gives `role` exactly the privileges of `grantees`.
    pub fn add_role(&mut self, role: &str, grantees: &[String]) {
        self.role_grantees.insert(role.to_owned(), grantees.iter().cloned().collect());
    }

    /// Sets `aerodb.postgres_rules`, under which a role has no privileges unless it was added.
    pub fn set_postgres_rules(&mut self, is_on: bool) {
        self.has_postgres_rules = is_on;
    }

    /// Sets the extensions that the app has created.
    pub fn set_extensions(&mut self, names: &[String]) {
        self.extensions = names.to_vec();
    }

    /// Makes `current_setting` fail for a setting whose database-wide value is not stored.
    pub fn add_database_setting(&mut self, name: &str) {
        self.database_settings.insert(name.to_ascii_lowercase());
    }

    /// Restores the default grants of a Supabase project for new functions.
    pub fn reset_default_grantees(&mut self) {
        self.default_grantees = None;
    }

    /// Adds an enum with these labels.
    pub fn add_enum(&mut self, schema: &str, name: &str, labels: Vec<String>) -> SqlResult<()> {
        self.add_type(
            schema,
            name,
            SqlType::Enum(Arc::new(EnumType { name: name.to_owned(), labels })),
        )
    }

    /// Adds a name for a type, such as a composite type.
    pub fn add_type(&mut self, schema: &str, name: &str, named: SqlType) -> SqlResult<()> {
        let key = (schema.to_owned(), name.to_owned());
        if self.types.contains_key(&key) {
            bail!("42710", "a table or type \"{name}\" already exists");
        }
        self.types.insert(key, named);
        self.clear_plans();
        Ok(())
    }

    /// Adds a sequence, whose state the host keeps.
    pub fn add_sequence(&mut self, schema: &str, name: &str) {
        self.sequences.insert((schema.to_owned(), name.to_owned()));
    }

    /// The table with this name.
    pub fn table(&self, schema: &str, name: &str) -> Option<&Arc<SqlTable>> {
        self.tables.get(&(schema.to_owned(), name.to_owned()))
    }

    /// All functions.
    pub fn functions(&self) -> impl Iterator<Item = &Arc<SqlFunction>> {
        self.functions.values().flatten()
    }

    /// Whether a function has this name.
    pub fn has_function(&self, schema: &str, name: &str) -> bool {
        !self.list_overloads(schema, name).is_empty()
    }

    /// Whether an enabled `DO INSTEAD NOTHING` rule replaces this operation on a table.
    pub fn has_rule(&self, table: &SqlTable, operation: crate::RowOperation) -> bool {
        self.triggers(table).iter().any(|trigger| {
            trigger.action == TriggerAction::DoNothing
                && trigger.syntax.condition.is_none()
                && trigger.fires_on(operation)
        })
    }

    /// The triggers of a table.
    pub fn triggers(&self, table: &SqlTable) -> &[SqlTrigger] {
        self.triggers.get(&table.definition.id).map_or(&[], Vec::as_slice)
    }

    /// The functions with this name.
    pub fn list_overloads(&self, schema: &str, name: &str) -> &[Arc<SqlFunction>] {
        self.functions.get(&(schema.to_owned(), name.to_owned())).map_or(&[], Vec::as_slice)
    }

    /// The overloads that an RPC with these argument names can mean.
    pub fn match_rpc(
        &self,
        schema: &str,
        name: &str,
        arguments: &[&str],
    ) -> Vec<&Arc<SqlFunction>> {
        let matching = self.list_overloads(schema, name).iter().filter(|function| {
            !function.syntax.options.is_trigger
                && !function.syntax.options.is_procedure
                && function
                    .inputs()
                    .all(|(name, _, has_default)| has_default || arguments.contains(&name))
                && arguments
                    .iter()
                    .all(|argument| function.inputs().any(|(name, _, _)| name == *argument))
        });
        let mut matching: Vec<_> = matching.collect();
        if arguments.contains(&"") || matching.iter().any(|function| function.has_rpc_inputs()) {
            // PostgREST cannot call a polymorphic overload, but counts it as a candidate.
            let is_named = |it: &SqlFunction| it.inputs().all(|input| !input.0.is_empty());
            matching.retain(|it| it.has_rpc_inputs() || (it.is_polymorphic && is_named(it)));
        }
        matching
    }

    /// The overload that an RPC with these argument names calls.
    pub fn find_rpc(
        &self,
        schema: &str,
        name: &str,
        arguments: &[&str],
    ) -> SqlResult<&Arc<SqlFunction>> {
        let mut matching = self.match_rpc(schema, name, arguments).into_iter();
        match (matching.next(), matching.next()) {
            (Some(function), None) => Ok(function),
            (None, _) => {
                bail!("42883", "function {schema}.{name}({}) does not exist", arguments.join(", "))
            }
            _ => bail!("42725", "function {schema}.{name}({}) is not unique", arguments.join(", ")),
        }
    }

    /// Whether a call of `function` can write, itself or through any function that it names.
    pub fn can_call_write(&self, function: &SqlFunction) -> bool {
        self.reaches_write(summarize(&function.syntax).collect())
    }

    /// Whether `statement` can write.
    pub fn can_statement_write(&self, statement: &SqlStatement) -> bool {
        match &statement.0 {
            TopLevelSyntax::Query(program) | TopLevelSyntax::Do(program) => {
                self.reaches_write(vec![&program.summary])
            }
            _ => true,
        }
    }

    /// What `function` uses but is unavailable: unknown functions, pgsodium tables and
    /// administrative statements.
    pub fn list_missing_calls(&self, function: &SqlFunction) -> Vec<String> {
        let path = function.syntax.options.search_path.as_deref();
        let calls = summarize(&function.syntax).flat_map(|summary| &summary.calls);
        let missing = calls.filter(|name| {
            !builtins::is_function(name)
                && self.find_functions(name, path).is_empty()
                && !self.is_field(name)
        });
        let verbs = function.syntax.program.summary.refused_verbs.iter();
        let statements = verbs.map(|verb| format!("{} in a function", verb.to_uppercase()));
        let tables = &function.syntax.program.summary.pgsodium_tables;
        missing.chain(tables).map(ToString::to_string).chain(statements).collect()
    }

    /// Whether a call of `name` can read a field of a composite type.
    fn is_field(&self, name: &QualifiedName) -> bool {
        name.schema.is_none()
            && self.types.iter().any(|(key, named)| {
                matches!(named, SqlType::Row(row) if row.find(&name.name).is_some())
                    && !self.tables.contains_key(key)
            })
    }

    /// Whether the code in `pending` or a function that it calls can write. Follows calls by name
    /// alone, to every overload in every schema, so it never misses a write.
    fn reaches_write<'a>(&'a self, mut pending: Vec<&'a SyntaxSummary>) -> bool {
        let mut seen = BTreeSet::new();
        while let Some(summary) = pending.pop() {
            if summary.has_writes || summary.calls.iter().any(builtins::is_writing) {
                return true;
            }
            for call in summary.calls.iter().filter(|call| seen.insert(&call.name)) {
                let overloads = self
                    .functions
                    .iter()
                    .filter(|(key, _)| key.1 == call.name)
                    .flat_map(|(_, all)| all);
                pending.extend(overloads.flat_map(|function| summarize(&function.syntax)));
            }
        }
        false
    }

    pub(crate) fn find_table(
        &self,
        name: &QualifiedName,
        path: SearchPath<'_>,
    ) -> SqlResult<&Arc<SqlTable>> {
        if self.find_view(name, path).is_some() {
            refuse!(format!("changing the view \"{name}\""), "Use the table that it reads.");
        }
        // Unless the app has created the extension, PostgreSQL lacks its tables too.
        if !self.has_postgres_rules || self.extensions.iter().any(|it| it == "pgsodium") {
            builtins::refuse_pgsodium_object(name)?;
        }
        let table = list_keys(name, path).find_map(|key| self.tables.get(&key));
        table.ok_or_else(|| error!("42P01", "relation \"{name}\" does not exist"))
    }

    /// The view `name`, unless a table precedes it on the path.
    pub(crate) fn find_view(
        &self,
        name: &QualifiedName,
        path: SearchPath<'_>,
    ) -> Option<&Arc<SqlView>> {
        if self.views.is_empty() {
            return None;
        }
        let mut keys = list_keys(name, path).take_while(|key| !self.tables.contains_key(key));
        keys.find_map(|key| self.views.get(&key))
    }

    /// The sequence that fills a column.
    pub(crate) fn find_serial_sequence(
        &self,
        (table, column): (&str, &str),
        path: SearchPath<'_>,
    ) -> SqlResult<Option<ObjectKey>> {
        let table = &self.find_table(&QualifiedName::parse(table)?, path)?.definition;
        let Some(found) = table.columns.iter().find(|it| it.name == column) else {
            bail!("42703", "column \"{column}\" of relation \"{}\" does not exist", table.name);
        };
        let key = match &found.source {
            ColumnSource::Default(source) | ColumnSource::Identity(source) => {
                let call = source.strip_prefix("nextval('").and_then(|it| it.strip_suffix("')"));
                let Some(literal) = call else { return Ok(None) };
                let name = QualifiedName::parse(&literal.replace("''", "'"))?;
                list_keys(&name, path).find(|key| self.sequences.contains(key))
            }
            // The host fills such a column, and may have added a sequence for its counter.
            _ => Some((table.schema.clone(), format!("{}_{column}_seq", table.name)))
                .filter(|key| self.sequences.contains(key)),
        };
        Ok(key)
    }

    pub(crate) fn find_sequence(&self, name: &str, path: SearchPath<'_>) -> SqlResult<String> {
        let parsed = QualifiedName::parse(name)?;
        let key = list_keys(&parsed, path).find(|key| self.sequences.contains(key));
        key.map(|(schema, name)| format!("{schema}.{name}"))
            .ok_or_else(|| error!("42P01", "relation \"{name}\" does not exist"))
    }

    /// The first table, view, sequence or index of columns with this name on the path.
    pub(crate) fn find_relation(
        &self,
        name: &QualifiedName,
        path: SearchPath<'_>,
        meter: &mut crate::SqlMeter,
    ) -> SqlResult<Option<ObjectKey>> {
        for key in list_keys(name, path) {
            if self.tables.contains_key(&key)
                || self.views.contains_key(&key)
                || self.sequences.contains(&key)
            {
                return Ok(Some(key));
            }
            for table in self.tables.values().map(|it| &it.definition) {
                meter.spend(1 + table.indexes.len())?;
                if table.schema == key.0 && table.indexes.iter().any(|it| it.name == key.1) {
                    return Ok(Some(key));
                }
            }
        }
        Ok(None)
    }

    /// The overloads on the path. One hides those with the same inputs in later schemas.
    pub(crate) fn find_functions(
        &self,
        name: &QualifiedName,
        path: SearchPath<'_>,
    ) -> Vec<&Arc<SqlFunction>> {
        let mut visible: Vec<&Arc<SqlFunction>> = Vec::new();
        for function in list_keys(name, path).filter_map(|key| self.functions.get(&key)).flatten() {
            let inputs: Vec<_> = function.inputs().map(|(_, input, _)| input.clone()).collect();
            if !visible.iter().any(|earlier| earlier.takes(&inputs)) {
                visible.push(function);
            }
        }
        visible
    }

    /// The triggers that call `function`, each with the row type of its table or view.
    pub(crate) fn list_calling_triggers(
        &self,
        function: &SqlFunction,
    ) -> Vec<(&SqlTrigger, Arc<RowType>)> {
        let (schema, name) = function.name();
        let action = TriggerAction::Function((schema.to_owned(), name.to_owned()));
        let all = self.triggers.values().flatten();
        let calling = all.filter(|trigger| function.is_trigger() && trigger.action == action);
        let typed = calling.filter_map(|trigger| {
            let row_type = match self.find_view(&trigger.syntax.table, None) {
                Some(view) => &view.row_type,
                None => &self.find_table(&trigger.syntax.table, None).ok()?.row_type,
            };
            Some((trigger, row_type.clone()))
        });
        typed.collect()
    }

    pub(crate) fn find_trigger_function(&self, key: &ObjectKey) -> Option<&Arc<SqlFunction>> {
        self.functions.get(key)?.iter().find(|function| function.inputs.is_empty())
    }

    pub(crate) fn resolve_type(
        &self,
        syntax: &TypeSyntax,
        path: SearchPath<'_>,
    ) -> SqlResult<SqlType> {
        match syntax {
            TypeSyntax::BuiltIn(it) if *it == SqlType::TEXT_VECTOR && !self.has_postgres_rules => {
                Ok(SqlType::Text)
            }
            TypeSyntax::BuiltIn(built_in) => Ok(built_in.clone()),
            TypeSyntax::Array(element) => match self.resolve_type(element, path)? {
                array @ SqlType::Array(_) => Ok(array),
                element => Ok(element.to_array()),
            },
            TypeSyntax::Named(name) if self.find_domain(syntax, path).is_some() => {
                let what = format!("the domain {name} in this position");
                refuse!(what, "Use its base type.")
            }
            TypeSyntax::Named(name) => {
                let named = list_keys(name, path).find_map(|key| self.types.get(&key));
                let named = named.or(builtins::http::find_type(name));
                named.cloned().ok_or_else(|| error!("42704", "type \"{name}\" does not exist"))
            }
            TypeSyntax::TypeOf(parts) => {
                let Some((column, table @ [_, ..])) = parts.split_last() else {
                    bail!("42704", "variable \"{}\" does not exist", parts.join("."));
                };
                let relation = QualifiedName::from_parts(table.to_vec())?;
                if let Some(view) = self.find_view(&relation, path) {
                    let field = view.row_type.fields.iter().find(|field| field.0 == *column);
                    let missing = || error!("42703", "column \"{column}\" does not exist");
                    return field.map(|field| field.1.clone()).ok_or_else(missing);
                }
                let table = self.find_table(&relation, path)?;
                table.find_field(column)?;
                Ok(table
                    .row_type
                    .find(column)
                    .map_or(SqlType::Dynamic, |at| table.field_types[at].clone()))
            }
        }
    }

    /// Creates an empty plan cache for `program` and resolves the types of its variables.
    /// `parameters` are the types of the leading variables.
    pub(crate) fn prepare_program(
        &self,
        program: &ProgramSyntax,
        parameters: &[SqlType],
        path: SearchPath<'_>,
    ) -> SqlResult<ProgramCache> {
        let mut types: Vec<SqlType> = Vec::with_capacity(program.variables.len());
        for (slot, variable) in program.variables.iter().enumerate() {
            types.push(match &variable.declared {
                None => parameters.get(slot).cloned().unwrap_or(SqlType::Unknown),
                Some(TypeSyntax::TypeOf(name))
                    if let Some((other, [])) = program.resolve_path(variable.previous, name) =>
                {
                    types[other].clone()
                }
                Some(declared) if let Some(domain) = self.find_domain(declared, path) => {
                    domain.field_types[0].clone()
                }
                Some(declared) => self.resolve_type(declared, path)?,
            });
        }
        Ok(ProgramCache {
            variable_types: types,
            plans: program.queries.iter().map(|_| Default::default()).collect(),
        })
    }

    /// The cache of a program that belongs to this catalog.
    pub(crate) fn load_program(
        &self,
        program: &ProgramSyntax,
        table: Option<u32>,
        parameters: &[SqlType],
        path: SearchPath<'_>,
    ) -> SqlResult<Arc<ProgramCache>> {
        let key =
            (std::ptr::from_ref(program).addr(), table, path.map_or(0, |it| it.as_ptr().addr()));
        if let Some(cache) = self.programs.read().unwrap_or_else(PoisonError::into_inner).get(&key)
        {
            return Ok(cache.clone());
        }
        let cache = Arc::new(self.prepare_program(program, parameters, path)?);
        Ok(self
            .programs
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .entry(key)
            .or_insert(cache)
            .clone())
    }

    /// Whether `function` is this catalog's own, and not one of another version.
    pub(crate) fn owns_function(&self, function: &Arc<SqlFunction>) -> bool {
        let (schema, name) = function.name();
        let overloads = self.functions.get(&(schema.to_owned(), name.to_owned()));
        overloads.is_some_and(|all| all.iter().any(|own| Arc::ptr_eq(own, function)))
    }

    /// Applies `CREATE` or `DROP` of a function or trigger, `GRANT` or `REVOKE`. The names inside
    /// a function's body are resolved when it runs, so it can precede the tables that it uses.
    pub fn define(&mut self, statement: &SqlStatement) -> SqlResult<()> {
        self.clear_plans();
        match &statement.0 {
            TopLevelSyntax::Query(_) | TopLevelSyntax::Do(_) => {
                bail!("42601", "the statement is not a definition")
            }
            TopLevelSyntax::CreateFunction { function, replaces } => {
                self.create_function(function, *replaces)
            }
            TopLevelSyntax::CreateTrigger { trigger, replaces } => {
                self.create_trigger(trigger, *replaces)
            }
            TopLevelSyntax::DropFunction { functions, is_optional, cascades } => {
                self.drop_functions(functions, *is_optional, *cascades)
            }
            TopLevelSyntax::DropTrigger { name, table, is_optional } => {
                let view = self.find_view(table, None).map(|view| &view.table);
                let id = view.or(self.find_table(table, None).ok()).map(|it| it.definition.id);
                let triggers = id.and_then(|id| self.triggers.get_mut(&id));
                let dropped =
                    triggers.and_then(|all| all.extract_if(.., |it| it.name() == name).next());
                if dropped.is_none() && !is_optional {
                    bail!("42704", "trigger \"{name}\" for table \"{table}\" does not exist");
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
                        schemas.contains(&key.0) || selected.iter().any(|one| Arc::ptr_eq(one, it))
                    };
                    for function in overloads.iter_mut().filter(is_selected) {
                        let grantees = &mut Arc::make_mut(function).grantees;
                        grantees.retain(|role| !roles.contains(role));
                        grantees.extend(roles.iter().filter(|_| *is_granted).cloned());
                    }
                }
                Ok(())
            }
        }
    }

    fn select_function(&self, (name, inputs): &FunctionSelector) -> SqlResult<Arc<SqlFunction>> {
        let mut overloads = self.find_functions(name, None);
        if let Some(inputs) = inputs {
            let types = inputs
                .iter()
                .map(|it| self.resolve_signature_type(it))
                .collect::<SqlResult<Vec<_>>>()?;
            overloads.retain(|function| function.takes(&types));
        }
        match overloads[..] {
            [function] => Ok(function.clone()),
            [] => bail!("42883", "function {name} does not exist"),
            _ => bail!("42725", "function name \"{name}\" is not unique"),
        }
    }

    fn drop_functions(
        &mut self,
        selectors: &[FunctionSelector],
        is_optional: bool,
        cascades: bool,
    ) -> SqlResult<()> {
        let selected = selectors.iter().map(|selector| self.select_function(selector));
        let selected = selected
            .filter(|it| !(is_optional && it.as_ref().is_err_and(|error| error.code != "42725")));
        let selected = selected.collect::<SqlResult<Vec<_>>>()?;
        let is_dependent = |trigger: &SqlTrigger| {
            matches!(&trigger.action, TriggerAction::Function((schema, name))
                if selected.iter().any(|it| it.inputs.is_empty() && it.name() == (schema, name)))
        };
        if let Some(trigger) =
            self.triggers.values().flatten().find(|it| !cascades && is_dependent(it))
        {
            bail!(
                "2BP01",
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
                "42P13",
                "input parameters after one with a default value must also have defaults"
            );
        }
        let result = match (&syntax.returns, &outputs[..]) {
            (Some(declared), _) => resolve(declared)?,
            (None, &[only]) => parameter_types[only].clone(),
            (None, _) => SqlType::Row(RowType::new(
                outputs
                    .iter()
                    .map(|&slot| (parameters[slot].name.clone(), parameter_types[slot].clone()))
                    .collect(),
            )?),
        };
        let input_types: Vec<_> =
            inputs.iter().map(|&slot| parameter_types[slot].clone()).collect();
        let is_generic = |it: &SqlType| *it.element().unwrap_or(it) == SqlType::Unknown;
        let is_polymorphic = input_types.iter().any(is_generic);
        if !is_polymorphic && parameter_types.iter().chain([&result]).any(is_generic) {
            bail!("42P13", "a polymorphic result needs a polymorphic input");
        }
        let grantees = match &self.default_grantees {
            Some(roles) => roles.iter().cloned().collect(),
            None => DEFAULT_GRANTEES.map(str::to_owned).into(),
        };
        let mut function = SqlFunction {
            syntax: syntax.clone(),
            parameter_types,
            inputs,
            outputs,
            result,
            is_polymorphic,
            grantees,
        };
        let (schema, name) = function.name();
        if schema == "pg_catalog"
            || syntax.name.schema.is_some()
                && builtins::is_function(&syntax.name)
                && !matches!(schema, "public" | "jobs")
        {
            bail!("42723", "function {} is built in and cannot be replaced", syntax.name);
        }
        let overloads = self.functions.entry((schema.to_owned(), name.to_owned())).or_default();
        match overloads.iter_mut().find(|existing| existing.takes(&input_types)) {
            None => overloads.push(Arc::new(function)),
            Some(_) if !replaces => bail!(
                "42723",
                "function \"{}\" already exists with same argument types",
                syntax.name
            ),
            Some(existing) => {
                let describe = |it: &SqlFunction| {
                    (it.result.clone(), it.returns_set(), it.syntax.options.is_trigger)
                };
                if describe(existing) != describe(&function) {
                    bail!("42P13", "cannot change return type of existing function; drop it first");
                }
                function.grantees.clone_from(&existing.grantees);
                *existing = Arc::new(function);
            }
        }
        Ok(())
    }

    fn create_trigger(&mut self, syntax: &Arc<TriggerSyntax>, replaces: bool) -> SqlResult<()> {
        let table = match (self.find_view(&syntax.table, None), syntax.is_instead) {
            (Some(view), true) => view.table.clone(),
            (Some(_), false) => refuse!("this trigger on a view", "Use INSTEAD OF."),
            (None, _) => self.find_table(&syntax.table, None)?.clone(),
        };
        if syntax.is_instead && self.find_view(&syntax.table, None).is_none() {
            bail!(
                "42809",
                "\"{}\" is a table, so it cannot have INSTEAD OF triggers",
                syntax.table
            );
        }
        syntax.columns.iter().try_for_each(|column| table.find_field(column).map(drop))?;
        let function = &syntax.function;
        let key = (function.schema.clone().unwrap_or("public".to_owned()), function.name.clone());
        let action = match (self.find_trigger_function(&key), key.1.as_str()) {
            (Some(defined), _) if defined.syntax.options.is_trigger => TriggerAction::Function(key),
            (Some(_), _) => bail!("42P17", "function {function} must return type trigger"),
            (None, "moddatetime") => {
                let is_valid = syntax.is_before
                    && syntax.firing.is_per_row
                    && syntax.operations == [crate::RowOperation::Update];
                let column = syntax.arguments.first().and_then(|name| table.row_type.find(name));
                let is_time = |at: &usize| {
                    let column_type = table.field_types[*at].base();
                    matches!(column_type, SqlType::Timestamp | SqlType::TimestampTz)
                };
                let Some(column) = column.filter(|at| is_valid && is_time(at)) else {
                    bail!("42P17", "moddatetime needs BEFORE UPDATE and a timestamp column");
                };
                TriggerAction::Touch(column)
            }
            (None, "http_request")
                if key.0 == "supabase_functions" && syntax.arguments.len() >= 2 =>
            {
                TriggerAction::Webhook
            }
            (None, "do_nothing") if key.0 == "aerodb_guards" => TriggerAction::DoNothing,
            (None, "refuse_write") if key.0 == "aerodb_guards" => TriggerAction::RefuseWrite,
            (None, "materialized_view") if key.0 == "aerodb_guards" => TriggerAction::Materialized,
            (None, _) => bail!("42883", "function {function}() does not exist"),
        };
        let triggers = self.triggers.entry(table.definition.id).or_default();
        let trigger = SqlTrigger { syntax: syntax.clone(), action };
        match triggers.binary_search_by(|existing| existing.name().cmp(&syntax.name)) {
            Ok(at) if replaces => triggers[at] = trigger,
            Ok(_) => bail!(
                "42710",
                "trigger \"{}\" for relation \"{}\" already exists",
                syntax.name,
                syntax.table
            ),
            Err(at) => triggers.insert(at, trigger),
        }
        Ok(())
    }
}

/// The summaries of a function's body and defaults.
fn summarize(function: &FunctionSyntax) -> impl Iterator<Item = &SyntaxSummary> {
    let defaults = function.parameters.iter().filter_map(|parameter| parameter.default.as_ref());
    defaults.chain([&function.program]).map(|program| &program.summary)
}
