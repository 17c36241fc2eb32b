//! The rows for what a Supabase project has before its first migration. Functions and tables come
//! from the interpreter, so that the catalog lists whatever SQL can use.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use aerodb_engine::sql::SqlSchema;
use aerodb_sql::{BuiltInSignature, list_built_in_signatures};

use super::{NULL, ViewRows, format_array, format_flag};
use crate::ROW_OPERATIONS;
use crate::server::model::DefinitionModel;

/// The schemas that clients can use in every project, besides `public`.
const OPEN_SCHEMAS: [&str; 6] =
    ["auth", "extensions", "information_schema", "pg_catalog", "realtime", "storage"];
const CLOSED_SCHEMAS: [&str; 2] = ["supabase_migrations", "vault"];
/// Extensions, with the schemas that they create.
const EXTENSION_SCHEMAS: [(&str, &str); 2] = [("pg_cron", "cron"), ("pg_net", "net")];
const CLIENT_ROLES: [&str; 2] = ["anon", "authenticated"];

static SIGNATURES: LazyLock<Vec<BuiltInSignature>> = LazyLock::new(list_built_in_signatures);

/// The schemas that the app has not created itself, besides `public`.
pub(super) fn list_platform_schemas(model: &DefinitionModel) -> BTreeSet<&'static str> {
    let mut schemas: BTreeSet<_> = OPEN_SCHEMAS.into_iter().chain(CLOSED_SCHEMAS).collect();
    for (extension, schema) in EXTENSION_SCHEMAS {
        if model.extensions.contains(extension) {
            schemas.insert(schema);
        }
    }
    schemas
}

impl ViewRows<'_> {
    /// `compiled` can be older than `model`, because the tables of the services never change.
    pub(super) fn add_platform(&mut self, model: &DefinitionModel, compiled: &SqlSchema) {
        let schemas = list_platform_schemas(model);
        for mapped in compiled.tables() {
            let definition = &mapped.table.definition;
            let key = (definition.schema.clone(), definition.name.clone());
            if schemas.contains(key.0.as_str()) && !model.tables.contains_key(&key) {
                self.add_table(model, &key, !CLOSED_SCHEMAS.contains(&key.0.as_str()));
                self.add_compiled_columns(model, &mapped.table);
            }
        }
        // Queries cannot read this table, but it can have policies.
        self.add_table(model, &("realtime".to_owned(), "messages".to_owned()), true);
        let objects = ("storage".to_owned(), "objects".to_owned());
        for policy in &model.file_policies {
            self.add_policy(model, &objects, policy);
        }
        for (key, policies) in &model.service_policies {
            policies.iter().for_each(|policy| self.add_policy(model, key, policy));
        }
        for role in CLIENT_ROLES {
            for schema in OPEN_SCHEMAS {
                self.add("grants", &["schema", schema, role, "usage", ""]);
            }
            for operation in ROW_OPERATIONS {
                self.add_grant(&objects, role, operation);
            }
        }
        for (role, operation) in &model.file_grants {
            self.add_grant(&objects, role, operation);
        }
        let view = self.view.definition.name.as_str();
        if ["pg_proc", "pg_depend", "routines", "objects", "grants"].contains(&view) {
            let mut listed = BTreeSet::new();
            for function in SIGNATURES.iter().filter(|it| schemas.contains(it.schema)) {
                let types: Vec<_> = function.parameters.iter().map(|it| it.1.as_str()).collect();
                // The registry can have one signature for each value of `aerodb.postgres_rules`.
                if listed.insert((function.schema, function.name, types.clone())) {
                    self.add_built_in(function, &types);
                }
            }
        }
    }

    fn add_built_in(&mut self, function: &BuiltInSignature, types: &[&str]) {
        let BuiltInSignature { schema, name, kind, .. } = *function;
        let signature = format!("{name}({})", types.join(","));
        let oid = format!("{schema}.{signature}");
        match self.view.definition.name.as_str() {
            "objects" => {
                let parameters = function.parameters.iter();
                let named = parameters.map(|it| format!("{} {}", it.0, it.1).trim().to_owned());
                let arguments = named.collect::<Vec<_>>().join(", ");
                if schema != "pg_catalog" {
                    self.add("objects", &["function", &oid, &oid, NULL, &arguments]);
                    self.add("objects", &["routine", &format!("{schema}.{name}"), &oid]);
                }
                // These schemas are on the search path.
                if ["pg_catalog", "extensions"].contains(&schema) {
                    self.add("objects", &["function", &signature, &oid, NULL, &arguments, "true"]);
                    self.add("objects", &["routine", name, &oid, NULL, NULL, "true"]);
                }
            }
            "pg_proc" => {
                let count = types.len().to_string();
                let names = function.parameters.iter().map(|it| it.0);
                let names = format_array(names.filter(|it| !it.is_empty()));
                let head = [&*oid, name, schema, kind, "false", &count, &function.result];
                let returns_set = format_flag(function.returns_set);
                let types = types.join(", ");
                let rest = [returns_set, &types, &names, NULL, name];
                self.add("pg_proc", &[&head[..], &rest[..]].concat());
            }
            "pg_depend" if ["cron", "extensions", "net", "vault"].contains(&schema) => {
                self.add("pg_depend", &["pg_proc", &oid, "0", "pg_extension", NULL, "0", "e"]);
            }
            "grants" => {
                let role = if CLOSED_SCHEMAS.contains(&schema) { "service_role" } else { "public" };
                self.add("grants", &["function", &oid, role, "execute", ""]);
            }
            _ => self.add("routines", &[schema, name, "FUNCTION", "INVOKER"]),
        }
    }
}
