//! Turns the policies on `realtime.messages` and `storage.buckets` into generated SQL functions.
//!
//! These relations have no collection that could hold native policies. Instead, the realtime and
//! storage services call the functions to authorize a channel or to filter a list of buckets.

use aerodb_engine::sql::{BUCKET_POLICY_FUNCTION, CHANNEL_POLICY_FUNCTION, SqlSchema};
use aerodb_proto::SqlFunctionSource;
use aerodb_sql::catalog::names::remove_column_schemas;
use aerodb_sql::{FullName, SqlStatement};

use super::validate::run_probe;
use crate::model::grants::GrantObject;
use crate::model::table_parts::PolicyStatement;
use crate::model::{CHANNEL_OPERATIONS, DefinitionModel};

/// The columns of the row that Supabase tests, besides `topic` and `extension`.
const OTHER_COLUMNS: &str = "null::text as event, null::jsonb as payload, false as private";

/// A condition in which `realtime.messages.column` and `storage.buckets.column` have no schema.
fn remove_schema(condition: &str) -> String {
    remove_column_schemas(condition, &[("realtime", "messages"), ("storage", "buckets")])
}

/// A query that selects the condition of a policy on `realtime.messages`, which is not a table.
pub(crate) fn render_channel_query(condition: &str) -> String {
    format!(
        "select ({}\n) from (select ''::text as topic, ''::text as extension, {OTHER_COLUMNS}) \
         messages",
        remove_schema(condition)
    )
}

/// The condition under which the policies allow `operation`.
fn combine_policies(policies: &[PolicyStatement], operation: &str) -> String {
    // Only these roles have privileges on the table.
    let mut restrictive = vec!["current_user in ('anon', 'authenticated')".to_owned()];
    let mut permissive = vec!["false".to_owned()];
    for policy in policies.iter().filter(|it| it.operation == "all" || it.operation == operation) {
        let check = if operation == "insert" { policy.check.as_ref() } else { None };
        let Some(condition) = check.or(policy.using.as_ref()) else { continue };
        let is_named = |role: &str| policy.roles.iter().any(|it| it == role || it == "public");
        let holds = ["anon", "authenticated"].map(|role| {
            if policy.roles.is_empty() || is_named(role) {
                format!("current_user = '{role}'")
            } else {
                "false".to_owned()
            }
        });
        let applies = holds.join(" or ");
        let condition = remove_schema(condition);
        let list = if policy.restrictive { &mut restrictive } else { &mut permissive };
        // For other roles, a restrictive policy is true and a permissive one is false.
        list.push(format!(
            "case when {applies} then ({condition}) else {} end",
            policy.restrictive
        ));
    }
    format!("{} and ({})", restrictive.join(" and "), permissive.join(" or "))
}

/// Pairs of a client role and an operation on `realtime.messages` that it has no privilege for.
pub(crate) fn list_channel_denials(model: &DefinitionModel) -> Vec<(&'static str, &'static str)> {
    let mut denials = Vec::new();
    for role in ["anon", "authenticated"] {
        for operation in CHANNEL_OPERATIONS {
            let is_held = |role: &str| model.grants.has(GrantObject::Channels, role, operation);
            if !is_held(role) && !is_held("public") {
                denials.push((role, operation));
            }
        }
    }
    denials
}

/// Generates the function `(topic, extension, operation) -> boolean`, if channels have policies. If
/// they cannot be evaluated, it allows nothing, and is returned with a warning.
pub(crate) fn render_channel_function(
    model: &DefinitionModel,
    compiled: &SqlSchema,
) -> Option<(SqlFunctionSource, Option<String>)> {
    let policies = model.service_policies.get(&FullName::new("realtime", "messages"));
    let policies = policies.filter(|all| !all.is_empty())?;
    let [receives, sends] = CHANNEL_OPERATIONS.map(|operation| {
        let mut conditions = Vec::new();
        for (role, denied) in list_channel_denials(model) {
            if denied == operation {
                conditions.push(format!("current_user <> '{role}'"));
            }
        }
        conditions.push(combine_policies(policies, operation));
        conditions.join(" and ")
    });
    let (schema, name) = CHANNEL_POLICY_FUNCTION;
    let head = format!("create function {schema}.{name}(text, text, text) returns boolean return");
    let mut source = format!(
        "{head} exists (select 1 from (select $1 as topic, $2 as extension, {OTHER_COLUMNS}) \
         messages where case $3 when 'select' then {receives} else {sends} end)"
    );
    let probe = format!(
        "select {receives}, {sends} from (select ''::text as topic, ''::text as extension, \
         {OTHER_COLUMNS}) messages where false"
    );
    let failure = SqlStatement::parse(&source).and_then(|_| run_probe(compiled, &probe)).err();
    if failure.is_some() {
        source = format!("{head} false");
    }
    let warning = failure.map(|error| {
        format!("the policies on realtime.messages close all private channels: {}", error.message)
    });
    Some((SqlFunctionSource { source, grantees: vec!["public".to_owned()], owner: None }, warning))
}

/// Generates the function that takes buckets as JSON and returns the IDs of the visible ones, if
/// buckets have policies. If they cannot be evaluated, the error is a warning for the user.
pub(crate) fn render_bucket_function(
    model: &DefinitionModel,
    compiled: &SqlSchema,
) -> Option<Result<SqlFunctionSource, String>> {
    let policies = model.service_policies.get(&FullName::new("storage", "buckets"));
    let policies = policies.filter(|all| !all.is_empty())?;
    let condition = combine_policies(policies, "select");
    let (schema, name) = BUCKET_POLICY_FUNCTION;
    let select = |buckets: &str| {
        let rows = format!("jsonb_populate_recordset(null::storage.buckets, {buckets})");
        format!("select buckets.id from {rows} buckets where {condition}")
    };
    let head = format!("create function {schema}.{name}(jsonb) returns text[]");
    let source = format!("{head} return array({})", select("$1"));
    Some(match SqlStatement::parse(&source).and_then(|_| run_probe(compiled, &select("'[]'"))) {
        Ok(_) => Ok(SqlFunctionSource { source, grantees: vec!["public".to_owned()], owner: None }),
        Err(error) => Err(format!("policies on storage.buckets open nothing: {}", error.message)),
    })
}
