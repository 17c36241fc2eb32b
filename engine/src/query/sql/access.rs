//! Maps a caller to a SQL role and JWT claims, and checks its table privileges. These checks come
//! before row-level security (RLS) policies.
//!
//! Anonymous callers and users are *bound by policies*. *Operators* are the cluster's
//! administrators; those with the owner or developer role own the SQL objects. A *scoped key* is an
//! API key with limited permissions.

use std::sync::{Arc, LazyLock};

use aerodb_proto::{SQLSTATE_UNAVAILABLE, SqlClosedAccess};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    BACKEND_ROLE, ErrorKind, JsonValue, RowOperation, SqlCaller, SqlError, SqlResult, SqlState,
};

use super::missing_grants::suggest_table_grants;
use crate::catalog::Catalog;
use crate::catalog::credential::assumed::assume_claims;
use crate::catalog::credential::{AccessOperation, Principal};
use crate::catalog::policy::{
    ANON, AUTHENTICATED, DocumentAccess, PolicyVariables, find_custom_role,
};
use crate::catalog::sql::AUTH_SERVICE_ROLE;
use crate::catalog::sql::errors::{
    refuse_object_write, refuse_session_write, unsupported, with_hint,
};
use crate::catalog::sql::tables::{MappedTable, TableKind};
use crate::document::json::Value;
use crate::document::sql_values::to_sql_json;

const SERVICE_ROLE: &str = "service_role";
/// The SQL role of owners and developers. `SECURITY DEFINER` functions also run as this role.
const OWNER_ROLE: &str = "postgres";
/// The role of scoped keys. Only grants to `public` and to this name apply to them.
const SCOPED_KEY_ROLE: &str = "scoped_key";

/// The role and JWT claims of `who`. Claims come from the stored user and session, as policy
/// variables do, so a change takes effect before the token is refreshed.
pub fn describe_caller(who: &Principal) -> SqlCaller {
    // Each statement of a connection needs this one.
    static SERVICE: LazyLock<SqlCaller> = LazyLock::new(|| build_caller(&Principal::Service));
    if matches!(who, Principal::Service) { SqlCaller::clone(&SERVICE) } else { build_caller(who) }
}

fn build_caller(who: &Principal) -> SqlCaller {
    if let Some(owner) = who.function_owner() {
        return owner.caller.clone();
    }
    if let Principal::User(user) = who
        && let Some(assumed) = &user.assumed
    {
        return SqlCaller::clone(assumed);
    }
    let role = match who {
        Principal::Anonymous => ANON,
        Principal::Scoped(_) => SCOPED_KEY_ROLE,
        Principal::Service => SERVICE_ROLE,
        Principal::Login(role) => {
            return SqlCaller { role: role.to_string(), claims: None, is_owner: false };
        }
        // Naming a user's role after a built-in one must not confer its grants.
        Principal::User(user) => match user.role.as_str() {
            "" | ANON | SERVICE_ROLE | OWNER_ROLE | SCOPED_KEY_ROLE | AUTH_SERVICE_ROLE
            | BACKEND_ROLE => AUTHENTICATED,
            role => role,
        },
    };
    let mut claims = vec![("role".to_owned(), Value::from(role))];
    // The role whose privileges apply. It differs from the `role` claim only for developers.
    let mut grantee = role;
    if let Principal::User(_) = who {
        let others = PolicyVariables::of(who, 0).list_claims();
        if !others.iter().any(|(name, _)| name == "aud") {
            claims.push(("aud".to_owned(), Value::from(AUTHENTICATED)));
        }
        claims.extend(others.into_iter().filter(|(name, _)| name != "role"));
        if who.is_developer() {
            grantee = OWNER_ROLE;
        }
    }
    SqlCaller {
        role: grantee.to_owned(),
        claims: Some(to_sql_json(&Value::Object(claims))),
        is_owner: who.is_developer(),
    }
}

/// The caller after `SET ROLE`. The interpreter has checked the role. `login` is the login role
/// of the session, if it has one.
pub(crate) fn assume_role(
    catalog: &Catalog,
    requested: &SqlCaller,
    login: Option<&str>,
) -> SqlResult<Principal> {
    if login == Some(requested.role.as_str()) {
        let role = catalog.compile_sql().load_role(&requested.role)?;
        return Ok(Principal::of_custom_role(role, requested.clone()));
    }
    let mut members = match &requested.claims {
        Some(JsonValue::Object(members)) => members.to_vec(),
        _ => Vec::new(),
    };
    // `anon` is built like a user, because only users can carry claims.
    let is_anon = requested.role == ANON;
    let role = if is_anon { AUTHENTICATED } else { requested.role.as_str() };
    let mut token = members.clone();
    token.push(("role".into(), JsonValue::String(role.into())));
    let assumed = assume_claims(&JsonValue::object(token).to_string()).map_err(|_| {
        SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied to set role")
    })?;
    let mut caller = describe_caller(&assumed);
    let mut user = match assumed {
        Principal::User(user) => user,
        service => return Ok(service),
    };
    // Policies see the claims as they were set, apart from unverified contact details.
    let is_verified = |name: &str| caller.claims.as_ref().is_some_and(|it| it.get(name).is_some());
    members.retain(|(name, _)| !matches!(&**name, "email" | "phone") || is_verified(name));
    caller.claims = match &requested.claims {
        Some(JsonValue::Object(_)) => Some(JsonValue::object(members)),
        other => other.clone(),
    };
    if is_anon {
        user.id.clear();
        ANON.clone_into(&mut user.role);
        ANON.clone_into(&mut caller.role);
    }
    if !catalog.sql().catalog().is_client_role(&user.role) {
        let role = catalog.compile_sql().load_role(&user.role)?;
        return Ok(Principal::of_custom_role(role, caller));
    }
    user.assumed = Some(Arc::new(caller));
    Ok(Principal::User(user))
}

/// Refuses callers whose limited rights a `SECURITY DEFINER` function would extend.
///
/// # Errors
/// `42501` for scoped keys, and for operators who cannot write documents.
pub fn authorize_definer(who: &Principal) -> SqlResult<()> {
    if who.is_bound_by_policies() || who.can_run_transactions() {
        return Ok(());
    }
    let message = "scoped keys and read-only operators cannot call security definer functions";
    Err(with_hint(
        SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message),
        "Call it as a user, or with the service key.",
    ))
}

/// Refuses a write that SQL cannot make under any role, such as one to `storage.objects`.
///
/// # Errors
/// The error that the write would raise.
pub fn check_write_support(table: &MappedTable, operation: RowOperation) -> SqlResult<()> {
    let operation = match operation {
        RowOperation::Insert => AccessOperation::Insert,
        RowOperation::Update => AccessOperation::Update,
        RowOperation::Delete => AccessOperation::Delete,
    };
    decide_access(table, &Principal::Service, operation, true)?;
    table.check_writable()
}

/// The access of `who` to `table`, or `None` if the table's policies decide. `is_definer` is true
/// inside a `SECURITY DEFINER` function, which has the owner's privileges.
pub(crate) fn decide_access(
    table: &MappedTable,
    who: &Principal,
    operation: AccessOperation,
    is_definer: bool,
) -> SqlResult<Option<DocumentAccess>> {
    use AccessOperation::{Delete, Insert, Select};
    use TableKind::{
        AuthIdentities, AuthUsers, CronJobs, CronRuns, DecryptedSecrets, MigrationHistory,
        StorageBuckets, VaultSecrets,
    };
    let is_allowed = match (table.kind, who) {
        _ if is_definer => true,
        (TableKind::Collection | TableKind::StorageObjects, _) if who.is_bound_by_policies() => {
            if table.kind == TableKind::Collection || operation == Select {
                return Ok(None);
            }
            // A write to `storage.objects` is refused below, with a more helpful error.
            true
        }
        // As in Supabase without a policy, users see no buckets.
        (StorageBuckets, _) if who.is_bound_by_policies() && operation == Select => {
            return Ok(Some(DocumentAccess::Closed));
        }
        // The SQL of cron jobs often contains secrets.
        (CronJobs | CronRuns, _) => who.is_developer(),
        (MigrationHistory | VaultSecrets | DecryptedSecrets, _) => who.is_developer(),
        (TableKind::AuthSessions, _) => who.is_developer(),
        (AuthUsers | AuthIdentities, _) if operation != Select => who.is_developer(),
        (kind, Principal::Scoped(_)) if kind != TableKind::Collection => false,
        _ => who.may(operation, &table.collection),
    };
    // Even with the privilege, SQL cannot write to most system tables.
    match (table.kind, operation) {
        _ if !is_allowed => {
            let message = format!("permission denied for table {}", table.table.definition.name);
            Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message))
        }
        (CronJobs, Delete) | (CronJobs | CronRuns, Insert | AccessOperation::Update) => {
            Err(unsupported(
                "SQL cannot write to this table of the schema cron",
                "Use cron.schedule, cron.alter_job or cron.unschedule.",
            ))
        }
        (VaultSecrets | DecryptedSecrets, Insert | AccessOperation::Update) => Err(with_hint(
            SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied for table secrets"),
            "Use vault.create_secret or vault.update_secret.",
        )),
        (TableKind::AuthSessions, Insert | AccessOperation::Update) => Err(refuse_session_write()),
        (TableKind::AuthFactors, _) if operation != Select => Err(unsupported(
            "SQL cannot change auth.mfa_factors",
            "Use the admin API at /auth/v1/admin/users.",
        )),
        (MigrationHistory, _) if operation != Select => Err(unsupported(
            "SQL cannot change supabase_migrations.schema_migrations",
            "Use `aerodb migration mark`.",
        )),
        (StorageBuckets, _) if operation != Select => Err(unsupported(
            "SQL cannot change storage.buckets outside a migration",
            "Use the storage API at /storage/v1.",
        )),
        (TableKind::StorageObjects, _) if operation != Select => Err(refuse_object_write()),
        _ => Ok(Some(DocumentAccess::Open)),
    }
}

/// Finds the outcome that PostgreSQL gives when no policy allows `who` to perform `operation`.
///
/// The catalog stores such outcomes as `SqlClosedAccess` records, by table and role. A record has
/// either an error, or an empty `sqlstate` if the statement succeeds without rows. Returns `None`
/// if a policy may allow the operation, or there is no record.
fn find_closed_access<'c>(
    catalog: &'c Catalog,
    collection: &str,
    who: &Principal,
    operation: AccessOperation,
) -> Option<&'c SqlClosedAccess> {
    if who.function_owner().is_some() {
        return None;
    }
    let role = match who {
        Principal::Anonymous => ANON,
        Principal::User(user) if user.is_assumed_anon() => ANON,
        Principal::User(user) if who.is_bound_by_policies() => {
            find_custom_role(user).unwrap_or(AUTHENTICATED)
        }
        _ => return None,
    };
    let policies = catalog.get(collection).and_then(|found| catalog.policies(found.id));
    if policies.is_some_and(|policies| policies.has_permissive_policy(who, operation)) {
        return None;
    }
    let closed = catalog.list_closed_access(collection).find(|closed| {
        closed.role == role && closed.operations.iter().any(|name| name == operation.name())
    })?;
    // Requests for a table that a migration has closed must fail, instead of finding no rows.
    let shared = catalog.sql_definitions();
    let is_unavailable = shared.is_some_and(|it| it.unavailable.contains_key(collection));
    (!is_unavailable || !closed.sqlstate.is_empty()).then_some(closed)
}

/// Fails if an unfinished migration has closed `collection` to `who`. Exception blocks cannot catch
/// the error, so that it never turns into an empty result.
pub(crate) fn check_available(
    catalog: &Catalog,
    collection: &str,
    who: &Principal,
) -> SqlResult<()> {
    // The migration's own statements can call the functions of custom roles.
    if who.function_owner().is_some_and(|owner| owner.caller.is_owner) {
        return Ok(());
    }
    let version = catalog.sql_definitions().and_then(|it| it.unavailable.get(collection));
    let Some(version) = version.filter(|_| who.is_bound_by_policies()) else { return Ok(()) };
    let message = format!(
        "table \"{collection}\" is unavailable until migration {version} is finished or reverted"
    );
    let hint = "Retry later. If the migration has failed, an operator must resume or revert it.";
    let error = SqlError::new(SqlState::decode(SQLSTATE_UNAVAILABLE), message)
        .with_kind(ErrorKind::Unsupported);
    Err(with_hint(error, hint))
}

/// Fails if PostgreSQL rejects `operation` on `collection` before it reads a row.
///
/// # Errors
/// `42501` if `who` lacks a privilege on the table or on something that its policies use, and
/// `42P17` if these are recursive. `57P03` while a migration has closed the table.
pub fn check_privilege(
    catalog: &Catalog,
    collection: &str,
    who: &Principal,
    operation: AccessOperation,
) -> SqlResult<()> {
    check_available(catalog, collection, who)?;
    if let Some(owner) = who.function_owner() {
        if owner.role.find_grant(collection, operation).is_some() {
            return Ok(());
        }
        let table = catalog.get(collection).and_then(|found| catalog.sql().table(found.id));
        let name = table.map_or(collection, |table| table.table.definition.name.as_str());
        let message = format!("permission denied for table {name}");
        let error = SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message);
        let hint = format!("Grant the privilege to the role {}.", owner.role.stored.name);
        return Err(with_hint(error, &hint));
    }
    // Refuse a custom role that neither the SQL definitions nor the table's policies know.
    if let Principal::User(user) = who
        && !user.is_assumed_anon()
        && let Some(role) = find_custom_role(user)
        && let Some(definitions) = catalog.sql_definitions()
        && definitions.roles.iter().all(|known| known.name != role)
        && let Some(table) = catalog.get(collection).filter(|it| it.is_sql_table())
        && !catalog
            .policies(table.id)
            .is_some_and(|policies| policies.has_permissive_policy(who, operation))
    {
        let message = format!("permission denied to set role \"{role}\"");
        return Err(with_hint(
            SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message),
            "Grant the role to authenticator.",
        ));
    }
    match find_closed_access(catalog, collection, who, operation) {
        Some(closed) if !closed.sqlstate.is_empty() => {
            let mut error =
                SqlError::new(SqlState::decode(&closed.sqlstate), closed.message.clone());
            error.hint = suggest_table_grants(catalog, closed, operation);
            Err(error)
        }
        _ => Ok(()),
    }
}

/// Whether `who` has the privilege for a write, but no policy allows it for any row.
pub fn affects_no_rows(
    catalog: &Catalog,
    collection: &str,
    who: &Principal,
    operation: AccessOperation,
) -> bool {
    find_closed_access(catalog, collection, who, operation).is_some_and(|it| it.sqlstate.is_empty())
}

/// Whether a `DELETE` by `who` must succeed with zero rows, even though a `SELECT` fails because a
/// read policy calls a function that `who` cannot execute.
///
/// Without a delete policy, PostgreSQL folds the condition to false and never checks that function.
/// This does not apply to `UPDATE`, which keeps the read policies as checks of the new row.
pub fn is_delete_unread(catalog: &Catalog, collection: &str, who: &Principal) -> bool {
    affects_no_rows(catalog, collection, who, AccessOperation::Delete)
        && find_closed_access(catalog, collection, who, AccessOperation::Select)
            .is_some_and(|it| it.is_function_denial)
}
