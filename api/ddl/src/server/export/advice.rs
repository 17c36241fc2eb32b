//! Finds definitions that expose data, and writes the SQL that the advisors recommend.

use std::collections::BTreeMap;

use aerodb_engine::sql::{MappedTable, SqlSchema};
use aerodb_sql::{SqlFunction, SqlResult, SqlType, TableField};

use super::super::StoredCatalog;
use super::super::model::{DefinitionModel, name_collection};
use super::super::render::{quote_key, quote_name};
use super::load_model;
use super::routines::describe_function;
use crate::definitions::names::free_name;

/// An object that has a problem.
#[derive(Clone, Debug)]
pub struct SchemaFix {
    /// Its quoted name or signature.
    pub object: String,
    /// The collection that it belongs to.
    pub collection: Option<String>,
    /// The statements that fix the problem.
    pub sql: String,
}

/// Examines the stored definitions.
pub struct SchemaAdvisor(DefinitionModel);

impl SchemaAdvisor {
    /// Reads the definitions.
    pub fn load(stored: &StoredCatalog) -> SqlResult<Self> {
        load_model(stored).map(Self)
    }

    /// Whether `role` can reach an object in `schema` that is granted to `grantee`.
    fn can_reach(&self, role: &str, schema: &str, grantee: &str) -> bool {
        let applies = |other: &str| other == role || other == "public";
        applies(grantee)
            && self.0.is_exposed(schema)
            && !self.0.revoked_roles.contains(role)
            && self.0.schema_usage.iter().any(|(used, user)| used == schema && applies(user))
    }

    /// The tables without row-level security that anonymous callers or all users can access.
    pub fn list_unprotected_tables(&self) -> Vec<SchemaFix> {
        let mut fixes = Vec::new();
        for (key, table) in &self.0.tables {
            let whole = table.grants.iter().map(|(role, _)| role.as_str());
            let is_reachable = whole.chain(table.column_grants.list_grantees()).any(|grantee| {
                ["anon", "authenticated"].iter().any(|role| self.can_reach(role, &key.0, grantee))
            });
            // A materialized view cannot have row-level security.
            if is_reachable && !table.has_row_security && !self.0.views.contains_key(key) {
                let object = quote_key(key);
                let sql = format!("alter table {object} enable row level security;");
                fixes.push(SchemaFix { object, collection: Some(name_collection(key)), sql });
            }
        }
        fixes
    }

    /// The `SECURITY DEFINER` functions that anonymous callers can call.
    pub fn list_anonymous_definers(&self, schema: &SqlSchema) -> SqlResult<Vec<SchemaFix>> {
        let is_open = |function: &SqlFunction| {
            function.grantees().iter().any(|it| self.can_reach("anon", function.name().0, it))
        };
        let mut fixes = Vec::new();
        for function in schema.catalog().functions() {
            if !function.is_definer() || function.is_trigger() || !is_open(function) {
                continue;
            }
            let ("function", described) = describe_function(function.source())? else { continue };
            let object = described.detail;
            let mut sql = format!("revoke execute on function {object} from public, anon;");
            if function.grantees().contains("public") {
                sql += &format!(
                    "\ngrant execute on function {object} to authenticated, service_role;"
                );
            }
            fixes.push(SchemaFix { object, collection: None, sql });
        }
        Ok(fixes)
    }

    /// The SQL indexes that enforce nothing and that no query uses. `is_unused` has the native
    /// indexes, by collection and name.
    pub fn list_unused_indexes(
        &self,
        is_unused: &BTreeMap<(String, String), bool>,
    ) -> Vec<SchemaFix> {
        let mut fixes = Vec::new();
        for (key, table) in &self.0.tables {
            let collection = name_collection(key);
            for index in table.indexes.iter().filter(|index| !index.restricts_rows()) {
                let own = (collection.clone(), free_name(&index.name, |_| false));
                // The names of its other native forms, such as a collated one, add a suffix.
                let mut forms = (is_unused.range(own.clone()..))
                    .take_while(|(other, _)| other.0 == own.0 && other.1.starts_with(&own.1));
                if is_unused.contains_key(&own) && forms.all(|(_, is_unused)| *is_unused) {
                    let object = quote_key(&(key.0.clone(), index.name.clone()));
                    let sql = format!("drop index {object};");
                    fixes.push(SchemaFix { object, collection: Some(collection.clone()), sql });
                }
            }
        }
        fixes
    }

    /// The statement that creates a native index on `fields`, such as `email.$lower`. `None` if SQL
    /// does not manage the table, or a field is not a column.
    pub fn render_index(table: &MappedTable, fields: &[String]) -> Option<String> {
        let definition = &table.table.definition;
        if definition.is_schemaless {
            return None;
        }
        let (mut keys, mut method) = (Vec::new(), "");
        for field in fields {
            let mut parts = field.split('.');
            let TableField::Column(at) = table.find_column(parts.next()?)? else { return None };
            let column = definition.columns.get(at)?;
            let is_array = matches!(column.column_type, SqlType::Array(_));
            if fields.len() == 1 && (is_array || field.ends_with(".$substrings")) {
                method = " using gin";
            }
            let mut key = quote_name(&column.name);
            for part in parts {
                key = match part {
                    "$lower" | "$upper" => format!("{}({key})", &part[1..]),
                    "$trim" => format!("btrim({key})"),
                    "$collate1" => format!("{key} collate \"default\""),
                    "$substrings" => format!("{key} gin_trgm_ops"),
                    "desc" => format!("{key} desc"),
                    _ => return None,
                };
            }
            keys.push(key);
        }
        let name = quote_key(&(definition.schema.clone(), definition.name.clone()));
        Some(format!("create index on {name}{method} ({});", keys.join(", ")))
    }
}
