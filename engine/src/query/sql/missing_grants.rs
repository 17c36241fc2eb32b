//! Finds the `GRANT` statements that a client lacks for an operation on a table.

use aerodb_proto::SqlClosedAccess;
use aerodb_sql::FullName;
use aerodb_sql::catalog::grant_hints::{name_function, render_grant, suggest_grants};
use aerodb_sql::catalog::names::{quote_key, quote_name};

use crate::catalog::Catalog;
use crate::catalog::credential::AccessOperation;
use crate::catalog::sql::tables::TableKind;

/// The hint for `closed`, if a `GRANT` would remove its cause.
pub(super) fn suggest_table_grants(
    catalog: &Catalog,
    closed: &SqlClosedAccess,
    operation: AccessOperation,
) -> Option<String> {
    let collection = catalog.get(&closed.collection)?;
    let definition = &catalog.sql().table(collection.id)?.table.definition;
    let role = closed.role.as_str();
    // The stored record has only the message to tell the causes apart.
    let object = closed.message.strip_prefix("permission denied for ")?;
    if object.strip_prefix("schema ") == Some(definition.schema.as_str()) {
        let schema = format!("SCHEMA {}", quote_name(&definition.schema));
        return Some(suggest_grants(&[render_grant("usage", &schema, role)]));
    }
    if object.strip_prefix("table ") != Some(definition.name.as_str()) {
        return suggest_policy_grant(catalog, object, role);
    }
    let table = quote_key(&FullName::new(&definition.schema, &definition.name));
    let mut statements = vec![render_grant(operation.name(), &table, role)];
    if operation == AccessOperation::Insert {
        let declaration = collection.sql_table.as_ref().and_then(|it| it.declaration.as_ref());
        let sequences = declaration.into_iter().flat_map(|it| &it.sequences);
        for name in sequences.filter_map(|sequence| sequence.name.as_ref()) {
            let key = FullName::new(&name.schema, &name.name);
            if lacks_usage(catalog, &key, role) {
                let sequence = format!("SEQUENCE {}", quote_key(&key));
                statements.push(render_grant("usage", &sequence, role));
            }
        }
    }
    Some(suggest_grants(&statements))
}

/// The hint for an `object` that a policy uses, such as `function is_member`. That lacks the schema
/// and the parameters, so there is a hint only if one object has the name.
fn suggest_policy_grant(catalog: &Catalog, object: &str, role: &str) -> Option<String> {
    let (kind, name) = object.split_once(' ')?;
    let mut statements = Vec::new();
    if kind == "function" {
        for function in catalog.sql().catalog().functions().filter(|it| it.name().1 == name) {
            statements.push(render_grant("execute", &name_function(function), role));
        }
    } else if kind == "table" {
        for table in catalog.sql().tables().filter(|it| it.kind == TableKind::Collection) {
            let definition = &table.table.definition;
            if definition.name == name && !definition.is_schemaless {
                let key = quote_key(&FullName::new(&definition.schema, name));
                statements.push(render_grant("select", &key, role));
            }
        }
    }
    (statements.len() == 1).then(|| suggest_grants(&statements))
}

/// Whether `nextval` needs a grant to `role`. The sequence of an identity column needs none.
fn lacks_usage(catalog: &Catalog, sequence: &FullName, role: &str) -> bool {
    let name = format!("{}.{}", sequence.schema, sequence.name);
    let grantees = catalog.sql().catalog().find_sequence_grantees(&name, "nextval");
    grantees.is_some_and(|all| !all.contains(role) && !all.contains("public"))
}
