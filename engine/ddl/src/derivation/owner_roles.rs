//! Derives the privileges and policies of the custom roles that own `SECURITY DEFINER` functions.
//!
//! Such a function runs under its owner's grants and policies. Native policies cover only clients,
//! so the owner's policies are combined into SQL conditions for each table and operation, which the
//! interpreter evaluates.

use std::collections::BTreeSet;

use aerodb_engine::filter::PREDICATE_BYTES_MAX;
use aerodb_engine::sql::{OBJECTS_COLLECTION, SqlSchema};
use aerodb_proto::{SqlOwnerGrant, SqlOwnerRole};
use aerodb_sql::{BACKEND_ROLE, RowCondition, SqlResult};

use crate::model::grants::GrantObject;
use crate::model::names::{EXTENSIONS_SCHEMA, is_app_schema};
use crate::model::table_parts::{PolicyStatement, ROW_OPERATIONS};
use crate::model::{DefinitionModel, ModelTable};
use crate::syntax::cursor::{exceed, refuse};

/// The maximum number of custom roles that own functions. Each stores a copy of its policies.
const OWNER_ROLES_MAX: usize = 32;

/// Builds `restrictive AND ... AND (permissive OR ...)` from the conditions that `select` picks.
fn combine_conditions(
    policies: &[&PolicyStatement],
    select: fn(&PolicyStatement) -> Option<&String>,
) -> String {
    let mut permissive = Vec::new();
    let mut required = Vec::new();
    for policy in policies {
        let list = if policy.restrictive { &mut required } else { &mut permissive };
        // The line break ends any `--` comment at the end of the condition.
        list.extend(select(policy).map(|condition| format!("({condition}\n)")));
    }
    if permissive.is_empty() {
        return "false".to_owned();
    }
    required.push(format!("({})", permissive.join(" or ")));
    required.join(" and ")
}

/// Limits `grant` to the rows that the policies for `grantees` admit.
fn restrict_rows(
    grant: &mut SqlOwnerGrant,
    policies: &[PolicyStatement],
    grantees: &BTreeSet<&str>,
) {
    let applies = |policy: &&PolicyStatement| {
        (policy.operation == "all" || policy.operation == grant.operation)
            && (policy.roles.is_empty()
                || policy.roles.iter().any(|it| grantees.contains(it.as_str())))
    };
    let mut policies: Vec<_> = policies.iter().filter(applies).collect();
    policies.sort_by(|left, right| left.name.cmp(&right.name));
    if grant.operation == "insert" {
        // An insert has no existing row to test.
        "true".clone_into(&mut grant.using);
    } else {
        grant.using = combine_conditions(&policies, |it| it.using.as_ref());
    }
    if matches!(grant.operation.as_str(), "insert" | "update") {
        grant.check = combine_conditions(&policies, |it| it.check.as_ref().or(it.using.as_ref()));
    }
}

/// The columns on which `grantees` have `operation`: empty for the whole table, and `None` without
/// the privilege.
fn find_granted_columns(
    table: &ModelTable,
    operation: &str,
    grantees: &BTreeSet<&str>,
) -> Option<Vec<String>> {
    let applies = |role: &str, granted: &str| granted == operation && grantees.contains(role);
    if table.grants.list(GrantObject::Itself).any(|(role, granted)| applies(role, granted)) {
        return Some(Vec::new());
    }
    let entries = table.grants.list_columns();
    let applicable = entries.filter(|(role, granted, _)| applies(role, granted));
    let columns: Vec<_> = applicable.map(|(_, _, column)| column.to_owned()).collect();
    (!columns.is_empty()).then_some(columns)
}

impl DefinitionModel {
    /// Describes each custom role that owns a function.
    pub(super) fn describe_owner_roles(&self) -> Vec<SqlOwnerRole> {
        let mut owners: BTreeSet<_> =
            self.functions.iter().filter_map(|it| it.owner.as_deref()).collect();
        // The rights of these roles are derived at their first use instead.
        owners.retain(|role| !self.is_confined(role));
        // A function can only read files.
        owners.into_iter().map(|role| self.describe_role_rights(role, &["select"])).collect()
    }

    /// Lists what `role` may do on each table of the schemas that it can use, and on which rows.
    pub(crate) fn describe_owner_role(&self, role: &str) -> SqlOwnerRole {
        self.describe_role_rights(role, &ROW_OPERATIONS)
    }

    fn describe_role_rights(&self, role: &str, file_operations: &[&'static str]) -> SqlOwnerRole {
        let mut grantees = self.list_grantees(role);
        grantees.insert(BACKEND_ROLE);
        let is_subject_to_policies = !self.roles.get(role).bypasses_policies;
        let usage = self.grants.list_usage().filter(|(_, holder)| grantees.contains(*holder));
        let mut schemas: BTreeSet<_> =
            usage.map(|(schema, _)| schema).chain([EXTENSIONS_SCHEMA]).collect();
        let reads_all = self.reads_all_data(role);
        if reads_all {
            let all = self.tables().keys().map(|key| key.schema.as_str());
            schemas.extend(all.filter(|schema| is_app_schema(schema)));
        }
        let mut grants = Vec::new();
        let mut owned_collections = Vec::new();
        for (key, table) in
            self.tables().iter().filter(|(key, _)| schemas.contains(key.schema.as_str()))
        {
            let is_owned = self.find_relation_owner(key).is_some_and(|it| grantees.contains(it));
            owned_collections.extend(is_owned.then(|| table.name_collection(key)));
            let is_exempt = is_owned && !self.is_row_security_forced(key);
            let is_readable = reads_all && self.is_open_to_readers(key);
            for operation in ROW_OPERATIONS {
                let columns = if is_readable && operation == "select" {
                    Some(Vec::new())
                } else {
                    find_granted_columns(table, operation, &grantees)
                };
                let Some(columns) = columns else { continue };
                // An insert also needs the privilege on the sequence that generates the table's
                // IDs.
                if operation == "insert" && !self.can_use_id_counter(key, &grantees) {
                    continue;
                }
                let mut grant = SqlOwnerGrant {
                    collection: table.name_collection(key),
                    operation: operation.to_owned(),
                    columns,
                    ..SqlOwnerGrant::default()
                };
                if is_subject_to_policies && table.has_row_security && !is_exempt {
                    restrict_rows(&mut grant, &table.policies, &grantees);
                }
                grants.push(grant);
            }
        }
        // `anon` and `authenticated` can use `storage.objects` by default; other roles need a
        // grant.
        for &operation in file_operations {
            let is_granted = self
                .list_file_grants()
                .into_iter()
                .any(|(grantee, privilege)| privilege == operation && grantees.contains(grantee));
            if !is_granted || !self.can_use_storage(role) {
                continue;
            }
            let mut grant = SqlOwnerGrant {
                collection: OBJECTS_COLLECTION.to_owned(),
                operation: operation.to_owned(),
                ..SqlOwnerGrant::default()
            };
            if is_subject_to_policies {
                restrict_rows(&mut grant, &self.file_policies, &grantees);
            }
            grants.push(grant);
        }
        let grantees = self.list_grantees(role).into_iter().map(str::to_owned).collect();
        SqlOwnerRole { name: role.to_owned(), grantees, grants, owned_collections }
    }
}

/// Fails if the engine cannot enforce the policies of `roles`. Grants that `stored` already has are
/// not compiled again.
pub(crate) fn check_owner_roles(
    roles: &[SqlOwnerRole],
    stored: &[SqlOwnerRole],
    compiled: &SqlSchema,
) -> SqlResult<()> {
    if roles.len() > OWNER_ROLES_MAX {
        return Err(exceed("owner_roles_max", OWNER_ROLES_MAX));
    }
    for SqlOwnerRole { name, grants, .. } in roles {
        let condition_bytes = |grant: &SqlOwnerGrant| grant.using.len().max(grant.check.len());
        if let Some(grant) =
            grants.iter().find(|grant| condition_bytes(grant) > PREDICATE_BYTES_MAX)
        {
            let what = format!(
                "a total of more than {PREDICATE_BYTES_MAX} bytes in the policies on {} for the \
                 function owner {name}",
                grant.collection
            );
            return Err(refuse(&what, "Move their conditions into functions."));
        }
        let is_new = |grant: &&SqlOwnerGrant| !stored.iter().any(|it| it.grants.contains(grant));
        for grant in grants.iter().filter(is_new) {
            bind_conditions(grant, compiled).map_err(|mut error| {
                error.position = None;
                error.message = format!(
                    "in the policies on {} for the function owner {name}: {}",
                    grant.collection, error.message
                );
                error
            })?;
        }
        // With `row_security = off`, PostgreSQL raises an error where a policy applies. AeroDB
        // would filter the rows instead.
        let mut functions = compiled.catalog().functions();
        let unfiltered = functions
            .find(|it| it.disables_row_security() && it.acting_role() == Some(name.as_str()));
        if let Some(function) = unfiltered
            && grants.iter().any(|grant| condition_bytes(grant) > 0)
        {
            let what = format!(
                "SET row_security = off on function {}, whose owner {name} is subject to policies,",
                function.name().1
            );
            return Err(refuse(&what, "Remove the setting, or give the role BYPASSRLS."));
        }
    }
    Ok(())
}

/// Checks that the conditions compile. An earlier release may have accepted one that does not.
fn bind_conditions(grant: &SqlOwnerGrant, compiled: &SqlSchema) -> SqlResult<()> {
    let table = compiled
        .find_table(&grant.collection)
        .or_else(|| compiled.list_service_views().find(|view| view.collection == grant.collection));
    for condition in [&grant.using, &grant.check].into_iter().filter(|it| !it.is_empty()) {
        RowCondition::bind(compiled.catalog(), table.map(|it| &*it.table), condition)?;
    }
    Ok(())
}
