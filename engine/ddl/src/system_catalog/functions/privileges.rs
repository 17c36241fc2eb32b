//! Implements `has_table_privilege` and its relatives, `pg_has_role`, `aclexplode` and
//! `acldefault`.
//!
//! The privilege functions take `([role,] object, [column,] privileges)`. Because the role is
//! optional, the position of the object is counted from the last argument.

use std::collections::BTreeSet;

use aerodb_sql::base::sqlstate;
use aerodb_sql::{ObjectClass, SqlError, SqlResult, SqlValue};

use super::names::report_missing;
use super::{FunctionCall, FunctionTable};
use crate::model::grants::{COLUMN_PRIVILEGES, TABLE_PRIVILEGES};
use crate::model::names::is_app_schema;
use crate::model::roles::READ_ONLY_ROLE;
use crate::model::{AnnotationKind, ObjectName};
use crate::syntax::cursor::refuse;
use crate::system_catalog::objects::{Grant, OWNER, PRIVILEGE_LETTERS, is_superuser};
use crate::system_catalog::row_set::CatalogCell;

/// The overloads of `([role,] object, privileges)`. Roles and objects are names or OIDs.
const OBJECT_SIGNATURES: &str = "text, text -> bool; oid, text -> bool; name, text, text -> bool; \
    name, oid, text -> bool; oid, text, text -> bool; oid, oid, text -> bool";
/// The overloads of `([member,] role, privileges)`.
const ROLE_SIGNATURES: &str = "name, text -> bool; oid, text -> bool; name, name, text -> bool; \
    name, oid, text -> bool; oid, name, text -> bool; oid, oid, text -> bool";
/// The overloads of `([role,] table, column, privileges)`. A column is a name or a number.
const COLUMN_SIGNATURES: &str = "text, text, text -> bool; text, int2, text -> bool; \
    oid, text, text -> bool; oid, int2, text -> bool; name, text, text, text -> bool; \
    name, text, int2, text -> bool; name, oid, text, text -> bool; name, oid, int2, text -> bool; \
    oid, text, text, text -> bool; oid, text, int2, text -> bool; \
    oid, oid, text, text -> bool; oid, oid, int2, text -> bool";
const ACLEXPLODE_SIGNATURE: &str =
    "unprinted text[] -> setof row grantor:oid grantee:oid privilege_type:text is_grantable:bool";

const SEQUENCE_PRIVILEGES: &[&str] = &["select", "update", "usage"];
const FUNCTION_PRIVILEGES: &[&str] = &["execute"];
const SCHEMA_PRIVILEGES: &[&str] = &["create", "usage"];

/// The grants on the object that a function tests.
struct TestedObject<'c> {
    /// The schema that contains the object, or that is the object.
    schema: &'c str,
    grants: BTreeSet<Grant>,
}

/// Whether `role` is that of the Supabase service which has created the objects in `schema`.
fn administers_schema(role: &str, schema: &str) -> bool {
    matches!(
        (role, schema),
        ("supabase_auth_admin", "auth")
            | ("supabase_realtime_admin", "realtime")
            | ("supabase_storage_admin", "storage")
    )
}

fn report_unknown_privilege(name: &str) -> SqlError {
    SqlError::new(
        sqlstate::INVALID_PARAMETER_VALUE,
        format!("unrecognized privilege type: \"{name}\""),
    )
}

impl FunctionCall<'_> {
    /// Returns the role that an argument names. An unknown name is an error, while an unknown OID
    /// has only the privileges of `PUBLIC`.
    fn require_role(&self, position: usize) -> SqlResult<&str> {
        if let Some(oid) = self.arguments[position].as_oid() {
            return Ok(self.catalog.find_role_name(oid).unwrap_or("public"));
        }
        let name = self.text(position);
        if name == "public" || name == self.role || self.catalog.roles().contains_key(name) {
            return Ok(name);
        }
        Err(report_missing(ObjectClass::Role, name))
    }

    /// Returns the role argument, or the current role if the object's `position` is the first.
    fn find_tested_role(&self, position: usize) -> SqlResult<&str> {
        if position == 0 { Ok(self.role) } else { self.require_role(0) }
    }

    /// Returns whether the role has any of the comma-separated privileges in the last argument.
    /// `object` is `None` if the object at `position` does not exist, and the result is then null.
    /// A privilege that is not `applicable` to this kind of object is an error.
    fn test_grants(
        &self,
        position: usize,
        applicable: &[&str],
        object: Option<TestedObject<'_>>,
    ) -> SqlResult<CatalogCell> {
        let role = self.find_tested_role(position)?;
        let Some(TestedObject { schema, grants }) = object else {
            return Ok(CatalogCell::default());
        };
        let mut role_privileges = self.catalog.list_held(role, &grants);
        let reads_all = is_app_schema(schema) && self.catalog.model.reads_all_data(role);
        if role == READ_ONLY_ROLE || reads_all {
            role_privileges.push(if applicable == SCHEMA_PRIVILEGES { "usage" } else { "select" });
        }
        let mut is_allowed = is_superuser(role) || administers_schema(role, schema);
        for requested in
            self.text(self.arguments.len() - 1).to_lowercase().split(',').map(str::trim)
        {
            let privilege = requested.trim_end_matches(" with grant option");
            if !applicable.contains(&privilege) {
                return Err(report_unknown_privilege(requested));
            }
            is_allowed |= role_privileges.contains(&requested);
        }
        Ok(is_allowed.into())
    }
}

fn test_table(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    test_relation(call, &TABLE_PRIVILEGES)
}

fn test_sequence(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    test_relation(call, SEQUENCE_PRIVILEGES)
}

fn test_relation(call: &FunctionCall<'_>, applicable: &[&str]) -> SqlResult<CatalogCell> {
    let position = call.arguments.len() - 2;
    let oid = call.require_object(ObjectClass::Relation, position)?;
    let relation = call.catalog.relations().get(oid);
    let object = relation.map(|it| TestedObject {
        schema: it.schema(),
        grants: call.catalog.list_relation_grants(it),
    });
    call.test_grants(position, applicable, object)
}

fn test_any_column(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let position = call.arguments.len() - 2;
    let oid = call.require_object(ObjectClass::Relation, position)?;
    let relation = call.catalog.relations().get(oid);
    let object = relation.map(|it| TestedObject {
        schema: it.schema(),
        grants: call.catalog.list_covering_grants(it, None),
    });
    call.test_grants(position, &COLUMN_PRIVILEGES, object)
}

fn test_column(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let catalog = call.catalog;
    let position = call.arguments.len() - 3;
    let oid = call.require_object(ObjectClass::Relation, position)?;
    let Some(relation) = catalog.relations().get(oid) else { return Ok(CatalogCell::default()) };
    let name = call.text(position + 1);
    let number = call.integer(position + 1);
    let column = catalog
        .list_columns(relation)
        .iter()
        .find(|it| it.name == name || Some(it.number) == number);
    // As in PostgreSQL, an unknown column name is an error, but an unknown number yields null.
    if column.is_none() && number.is_none() {
        let table = relation.name();
        let message = format!("column \"{name}\" of relation \"{table}\" does not exist");
        return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, message));
    }
    call.test_grants(
        position,
        &COLUMN_PRIVILEGES,
        column.map(|it| TestedObject {
            schema: relation.schema(),
            grants: catalog.list_covering_grants(relation, Some(&it.name)),
        }),
    )
}

fn test_function(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let position = call.arguments.len() - 2;
    let oid = call.require_object(ObjectClass::Signature, position)?;
    let routine = call.catalog.routines().get(oid);
    let object = routine.map(|it| TestedObject {
        schema: &it.key.schema,
        grants: call.catalog.list_routine_grants(it),
    });
    call.test_grants(position, FUNCTION_PRIVILEGES, object)
}

fn test_schema(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let position = call.arguments.len() - 2;
    let name = call.text(position);
    let schema = match call.arguments[position].as_oid() {
        Some(oid) => call.catalog.find_schema_name(oid),
        None if call.catalog.schemas().contains_key(name) => Some(name),
        None => return Err(report_missing(ObjectClass::Schema, name)),
    };
    let object = schema
        .map(|schema| TestedObject { schema, grants: call.catalog.list_schema_grants(schema) });
    call.test_grants(position, SCHEMA_PRIVILEGES, object)
}

fn test_database(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let position = call.arguments.len() - 2;
    let database = ObjectName::of_database();
    let mut grants =
        call.catalog.list_annotated_grants(&database, AnnotationKind::DatabasePrivileges);
    if grants.is_empty() {
        grants.extend(["connect", "temporary"].map(|privilege| ("public".to_owned(), privilege)));
    }
    // `TEMP` is another spelling of `TEMPORARY`.
    let temporary = grants.clone().into_iter().filter(|(_, privilege)| *privilege == "temporary");
    grants.extend(temporary.map(|(role, _)| (role, "temp")));
    let object = call.find_database(position)?.then_some(TestedObject { schema: "", grants });
    call.test_grants(position, &["connect", "create", "temp", "temporary"], object)
}

/// Implements `pg_has_role`. `USAGE` requires inherited privileges, while `MEMBER` and `SET` accept
/// any chain of memberships.
fn test_membership(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let position = call.arguments.len() - 2;
    let member = call.find_tested_role(position)?;
    let role = call.require_role(position)?;
    let groups = match call.text(position + 1).trim().to_lowercase().as_str() {
        "usage" => call.catalog.model.list_grantees(member),
        "member" | "set" => {
            let memberships = call.catalog.list_memberships();
            let mut groups = BTreeSet::new();
            let mut pending = vec![member];
            while let Some(next) = pending.pop() {
                if groups.insert(next) {
                    let direct = memberships.iter().filter(|(_, grantee)| *grantee == next);
                    pending.extend(direct.map(|(group, _)| *group));
                }
            }
            groups
        }
        other => return Err(report_unknown_privilege(other)),
    };
    Ok((is_superuser(member) || groups.contains(role)).into())
}

/// Implements `aclexplode`: returns a row for each privilege in items such as `anon=rw/postgres`.
fn explode_acl(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let find_role = |name: &str| {
        let name = if name.is_empty() { "public" } else { name.trim_matches('"') };
        SqlValue::oid(call.catalog.find_role_oid(name))
    };
    let mut rows = Vec::new();
    for item in call.items(0).iter().map(SqlValue::to_string) {
        let parts = item
            .rsplit_once('=')
            .and_then(|(grantee, rest)| Some((grantee, rest.split_once('/')?)));
        let Some((grantee, (letters, grantor))) = parts else {
            let message = format!("invalid input syntax for type aclitem: \"{item}\"");
            return Err(SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, message));
        };
        for (privilege, _) in PRIVILEGE_LETTERS.iter().filter(|it| letters.contains(it.1)) {
            let privilege = SqlValue::text(privilege.to_uppercase());
            rows.push(vec![
                find_role(grantor),
                find_role(grantee),
                privilege,
                SqlValue::Bool(false),
            ]);
        }
    }
    call.return_rows(rows)
}

/// Implements `acldefault` for a relation (`r`), sequence (`s`), schema (`n`) or function (`f`).
fn build_default_acl(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let owner = call.catalog.find_role_name(call.oid(1)).unwrap_or(OWNER);
    let items = match call.text(0) {
        "r" => vec![format!("{owner}=arwdDxtm/{owner}")],
        "s" => vec![format!("{owner}=rwU/{owner}")],
        "n" => vec![format!("{owner}=UC/{owner}")],
        "f" => vec![format!("=X/{owner}"), format!("{owner}=X/{owner}")],
        "T" | "l" => vec![format!("=U/{owner}"), format!("{owner}=U/{owner}")],
        "d" => vec![format!("=Tc/{owner}"), format!("{owner}=CTc/{owner}")],
        "F" | "S" => vec![format!("{owner}=U/{owner}")],
        "L" => vec![format!("{owner}=rw/{owner}")],
        "p" => vec![format!("{owner}=sA/{owner}")],
        "t" => vec![format!("{owner}=C/{owner}")],
        "c" => return Ok(SqlValue::array(Vec::new()).into()),
        _ => return Err(refuse("acldefault for this kind of object", "Use a letter such as r.")),
    };
    Ok(items.into())
}

pub(super) fn register(table: &mut FunctionTable) {
    table.add("has_table_privilege", OBJECT_SIGNATURES, test_table);
    table.add("has_sequence_privilege", OBJECT_SIGNATURES, test_sequence);
    table.add("has_any_column_privilege", OBJECT_SIGNATURES, test_any_column);
    table.add("has_column_privilege", COLUMN_SIGNATURES, test_column);
    table.add("has_function_privilege", OBJECT_SIGNATURES, test_function);
    table.add("has_schema_privilege", OBJECT_SIGNATURES, test_schema);
    table.add("has_database_privilege", OBJECT_SIGNATURES, test_database);
    table.add("pg_has_role", ROLE_SIGNATURES, test_membership);
    table.add("aclexplode", ACLEXPLODE_SIGNATURE, explode_acl);
    table.add("acldefault", "unprinted text, oid -> text[]", build_default_acl);
}
