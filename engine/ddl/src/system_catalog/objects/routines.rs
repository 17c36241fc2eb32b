//! The entries of `pg_proc`: the app's functions, and the built-in ones that SQL can call.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock, OnceLock};

use aerodb_sql::{
    AggregateSyntax, BuiltInSignature, FullName, ObjectClass, SqlFunction, SqlValue,
    SupportFunction, list_built_in_signatures,
};

use super::namespaces::{SearchPath, list_search_schemas};
use super::routine_headers::{RoutineHeader, RoutineParameter};
use super::{ObjectDirectory, derive_oid};
use crate::model::names::EXTENSIONS_SCHEMA;
use crate::model::{AnnotationKind, ObjectName};
use crate::rendering::{is_generated, quote_key};
use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::tokenize;
use crate::system_catalog::declarations::{Oid, PG_CATALOG};
use crate::system_catalog::snapshot::CatalogSnapshot;

/// The functions that only triggers and `pg_type` refer to: schema, name, inputs and result.
const IMPLIED_FUNCTIONS: [(&str, &str, &[&str], &str); 8] = [
    (EXTENSIONS_SCHEMA, "moddatetime", &[], "trigger"),
    ("supabase_functions", "http_request", &[], "trigger"),
    (PG_CATALOG, "tsvector_update_trigger", &[], "trigger"),
    (PG_CATALOG, "tsvector_update_trigger_column", &[], "trigger"),
    (PG_CATALOG, "array_in", &["cstring", "oid", "int4"], "anyarray"),
    (PG_CATALOG, "array_out", &["anyarray"], "cstring"),
    (PG_CATALOG, "array_recv", &["internal", "oid", "int4"], "anyarray"),
    (PG_CATALOG, "array_send", &["anyarray"], "bytea"),
];

static BUILT_IN_ROUTINES: LazyLock<BTreeMap<Oid, BuiltInSignature>> = LazyLock::new(|| {
    let mut routines = BTreeMap::new();
    for signature in list_built_in_signatures() {
        let mut names = vec!["function", signature.schema, signature.name];
        names.extend(signature.parameters.iter().map(|(_, type_name)| type_name.as_str()));
        let oid = derive_oid(&names);
        routines.insert(oid, signature);
    }
    for (schema, name, inputs, result) in IMPLIED_FUNCTIONS {
        let signature = BuiltInSignature {
            schema,
            name,
            parameters: inputs.iter().map(|input| ("", (*input).to_owned())).collect(),
            result: result.to_owned(),
            returns_set: false,
            kind: "f",
            is_strict: false,
            is_volatile: true,
        };
        routines.insert(derive_oid(&["function", name]), signature);
    }
    routines
});

/// The `regproc` value for one of PostgreSQL's support functions, such as `int4in`.
pub(crate) fn name_internal_function(name: &str) -> SqlValue {
    SqlValue::object_name(ObjectClass::Function, derive_oid(&["function", name]), name.to_owned())
}

/// The SQL body with which a built-in function of Supabase is listed. Defaults and policies call
/// these functions, so a dump must define them.
pub(super) fn find_equivalent_body(schema: &str, name: &str) -> Option<String> {
    const CLAIMS: &str = "nullif(current_setting('request.jwt.claims', true), '')::jsonb";
    let expression: &str = match (schema, name) {
        ("auth", "jwt") => CLAIMS,
        ("auth", "uid") => &format!("({CLAIMS} ->> 'sub')::uuid"),
        ("auth", "email" | "role") => &format!("{CLAIMS} ->> '{name}'"),
        ("realtime", "topic") => "nullif(current_setting('realtime.topic', true), '')",
        ("storage", "foldername") => "trim_array(string_to_array($1, '/'), least(length($1), 1))",
        ("storage", "filename") => "split_part($1, '/', -1)",
        ("storage", "extension") => "split_part(split_part($1, '/', -1), '.', -1)",
        ("storage", "operation") => "current_setting('storage.operation', true)",
        ("storage", "allow_only_operation") => {
            "(nullif(regexp_replace(storage.operation(), '^storage[.]', ''), '') \
             = regexp_replace($1, '^storage[.]', '')) is true"
        }
        ("storage", "allow_any_operation") => {
            "exists (select from unnest($1) name where storage.allow_only_operation(name))"
        }
        _ => return None,
    };
    Some(format!("select {expression}"))
}

enum RoutineSource {
    Defined(Arc<SqlFunction>),
    BuiltIn(&'static BuiltInSignature),
}

pub(crate) struct RoutineEntry {
    pub(crate) oid: Oid,
    pub(crate) key: FullName,
    source: RoutineSource,
    header: OnceLock<Box<RoutineHeader>>,
}

impl RoutineEntry {
    fn new(oid: Oid, (schema, name): (&str, &str), source: RoutineSource) -> Self {
        Self { oid, key: FullName::new(schema, name), source, header: OnceLock::new() }
    }

    /// `None` if it is built in.
    pub(crate) fn function(&self) -> Option<&SqlFunction> {
        match &self.source {
            RoutineSource::Defined(function) => Some(function),
            RoutineSource::BuiltIn(_) => None,
        }
    }

    pub(crate) fn owner(&self) -> &str {
        self.function().and_then(SqlFunction::owner).unwrap_or(super::namespaces::OWNER)
    }
}

impl CatalogSnapshot {
    pub(crate) fn routines(&self) -> &ObjectDirectory<RoutineEntry> {
        self.routines.get_or_init(|| {
            let mut entries = Vec::new();
            for function in self.compiled.functions().filter(|it| !is_generated(it.source())) {
                let source = RoutineSource::Defined(function.clone());
                entries.push(RoutineEntry::new(
                    self.find_function_oid(function),
                    function.name(),
                    source,
                ));
            }
            for (oid, signature) in BUILT_IN_ROUTINES.iter() {
                if self.schemas().contains_key(signature.schema) {
                    let source = RoutineSource::BuiltIn(signature);
                    entries.push(RoutineEntry::new(
                        *oid,
                        (signature.schema, signature.name),
                        source,
                    ));
                }
            }
            ObjectDirectory::new(entries, |entry| (entry.oid, &entry.key))
        })
    }

    pub(super) fn find_function_oid(&self, function: &SqlFunction) -> Oid {
        self.find_stored_oid(&ObjectName::from(self.compiled.identify_function(function)))
    }

    pub(crate) fn read_header<'r>(&self, routine: &'r RoutineEntry) -> &'r RoutineHeader {
        routine.header.get_or_init(|| {
            Box::new(match &routine.source {
                RoutineSource::Defined(function) => self.describe_defined(function),
                RoutineSource::BuiltIn(signature) => self.describe_built_in(signature),
            })
        })
    }

    /// The transition function and the final function of an aggregate, if they are user-defined.
    pub(crate) fn list_support_functions(
        &self,
        aggregate: &AggregateSyntax,
        header: &RoutineHeader,
    ) -> [Option<&RoutineEntry>; 2] {
        let mut types = header.list_input_types();
        types.insert(0, header.state_type);
        let find = |support: &SupportFunction, types: &[Oid]| {
            let schema = support.name.schema.as_deref().unwrap_or("public");
            self.compiled
                .list_overloads(schema, &support.name.name)
                .iter()
                .filter(|it| it.aggregate().is_none() && it.inputs().count() == types.len())
                .filter_map(|it| self.routines().get(self.find_function_oid(it)))
                .max_by_key(|it| self.read_header(it).list_input_types() == types)
        };
        [
            find(&aggregate.transition, &types),
            aggregate.finalizer.as_ref().and_then(|it| find(it, &types[..1])),
        ]
    }

    fn describe_defined(&self, function: &SqlFunction) -> RoutineHeader {
        let mut header = RoutineHeader {
            returns_set: function.returns_set(),
            is_definer: function.is_definer(),
            ..self.parse_header(function.source()).expect("a function that has compiled")
        };
        if let Some(aggregate) = function.aggregate()
            && let [_, Some(finalizer)] = self.list_support_functions(aggregate, &header)
        {
            header.result = self.read_header(finalizer).result;
        }
        let object = ObjectName::from(self.compiled.identify_function(function));
        // The annotation no longer applies once the body has been replaced.
        if let [truncated, written] =
            self.identities.list_values(&object, AnnotationKind::WrittenBody)
            && *truncated == header.body
        {
            header.body.clone_from(written);
        }
        header
    }

    pub(crate) fn is_built_in_name(name: &str) -> bool {
        BUILT_IN_ROUTINES.values().any(|signature| signature.name == name)
    }

    /// The built-in function that a name with optional parameters selects.
    pub(super) fn find_built_in(&self, signature: &str) -> Option<&RoutineEntry> {
        let tokens = tokenize(signature);
        let mut cursor = StatementCursor::new(signature, &tokens);
        let FullName { schema, name } = cursor.read_key().ok()?;
        let qualifier = (schema != "public").then_some(schema.as_str());
        let mut overloads = self.search_routines(qualifier, &name, None);
        if !cursor.is_done() {
            let inputs =
                self.parse_header(&format!("create function {signature}")).ok()?.list_input_types();
            overloads.retain(|routine| self.read_header(routine).list_input_types() == inputs);
        }
        match overloads[..] {
            [only] if only.function().is_none() => Some(only),
            _ => None,
        }
    }

    /// Returns the same object for each spelling of a built-in function's signature.
    pub(crate) fn identify_built_in(&self, signature: &str) -> Option<ObjectName> {
        let routine = self.find_built_in(signature)?;
        let inputs = self.read_header(routine).list_input_types().into_iter();
        let types: Vec<_> = inputs.map(|oid| self.print_type(oid, None)).collect();
        let name = quote_key(&routine.key);
        Some(ObjectName::BuiltInFunction(format!("{name}({})", types.join(", "))))
    }

    fn describe_built_in(&self, signature: &BuiltInSignature) -> RoutineHeader {
        let parameters = signature.parameters.iter().map(|(name, type_name)| RoutineParameter {
            name: (*name).to_owned(),
            type_oid: self.resolve_type(type_name).oid,
            ..RoutineParameter::default()
        });
        let (language, body) = match find_equivalent_body(signature.schema, signature.name) {
            Some(body) => ("sql", body),
            None => ("internal", signature.name.to_owned()),
        };
        RoutineHeader {
            parameters: parameters.collect(),
            result: self.resolve_type(&signature.result).oid,
            returns_set: signature.returns_set,
            is_strict: signature.is_strict,
            volatility: if signature.is_volatile { "volatile" } else { "stable" },
            body,
            ..RoutineHeader::new(signature.kind, language)
        }
    }

    /// The overloads in `schema`, or else those on the search path that no earlier one hides.
    pub(crate) fn search_routines(
        &self,
        schema: Option<&str>,
        name: &str,
        path: SearchPath<'_>,
    ) -> Vec<&RoutineEntry> {
        let mut named = self.routines().list_named(name);
        if let Some(schema) = schema {
            named.retain(|routine| routine.key.schema == schema);
            return named;
        }
        let schemas = list_search_schemas(path);
        // The built-in functions of extensions are always found, but last.
        let rank = |routine: &&RoutineEntry| {
            let is_implied =
                routine.key.schema == EXTENSIONS_SCHEMA && routine.function().is_none();
            let position = schemas.iter().position(|schema| *schema == routine.key.schema);
            position.or(is_implied.then_some(schemas.len()))
        };
        named.retain(|routine| rank(routine).is_some());
        named.sort_by_key(rank);
        let mut signatures = std::collections::BTreeSet::new();
        named.retain(|routine| signatures.insert(self.read_header(routine).list_input_types()));
        named
    }

    pub(crate) fn is_routine_visible(&self, routine: &RoutineEntry, path: SearchPath<'_>) -> bool {
        self.search_routines(None, &routine.key.name, path).iter().any(|it| it.oid == routine.oid)
    }
}
