//! Findings about SQL definitions: tables, views, functions, policies and unused indexes.

use aerodb_ddl::{
    FullName, NativePredicate, SchemaAdvisor, SchemaFinding, StoredCatalog, ViewExposure,
};
use aerodb_engine::StateView;
use aerodb_engine::view::ADVISED_ROWS_MIN;
use serde_json::Value;

use super::AdvisorSeverity::{Critical, Info, Warning};
use super::unused_indexes::UnusedIndexes;
use super::{AdvisorFinding, AdvisorKind, AdvisorSeverity};
use aerodb_api_http::error::Problem;

pub(super) fn load_advisor<'s>(
    stored: &'s StoredCatalog,
    view: &'s StateView,
) -> Result<SchemaAdvisor<'s>, Problem> {
    SchemaAdvisor::load(stored, view.sql_schema(), list_native_predicates(view))
        .map_err(Problem::internal)
}

pub(super) fn list_findings(
    view: &StateView,
    advisor: &SchemaAdvisor<'_>,
    unused: &UnusedIndexes,
) -> Result<Vec<AdvisorFinding>, Problem> {
    let mut findings = super::translations::list_findings(view);
    findings.extend(advisor.list_unprotected_tables().into_iter().map(describe_table));
    findings.extend(advisor.list_exposing_views().into_iter().map(describe_view));
    let definers = advisor.list_anonymous_definers().map_err(Problem::internal)?;
    findings.extend(definers.into_iter().map(describe_definer));
    for table in advisor.list_recursive_policies() {
        let detail = "The policies of this table lead to a table whose policies read it again, so \
                      requests fail with infinite recursion. Move that lookup into a SECURITY \
                      DEFINER function.";
        findings.push(describe(AdvisorKind::RecursivePolicy, Critical, table, detail));
    }
    for helper in advisor.list_unordered_limits().map_err(Problem::internal)? {
        let detail = "Access depends on this LIMIT 1 without ORDER BY. If several rows match, any \
                      of them can decide. Add a unique constraint or ORDER BY, or use EXISTS.";
        findings.push(describe(AdvisorKind::UnorderedPolicyLimit, Warning, helper, detail));
    }
    for (index, reason) in advisor.list_skipped_indexes().map_err(Problem::internal)? {
        let rows = match index.collection.as_deref().and_then(|name| view.collection(name)) {
            Some(table) => view.stats(&table)?.documents,
            None => 0,
        };
        let severity = if rows >= ADVISED_ROWS_MIN { Warning } else { Info };
        let detail = format!("Queries that need this index scan the table instead: {reason}.");
        findings.push(describe(AdvisorKind::SkippedIndex, severity, index, &detail));
    }
    for index in advisor.list_unused_indexes(unused) {
        let detail = "No query has used this index since the nodes started. It slows down writes \
                      and takes disk space. Drop it unless a rare query needs it.";
        findings.push(describe(AdvisorKind::UnusedIndex, Info, index, detail));
    }
    Ok(findings)
}

fn describe(
    kind: AdvisorKind,
    severity: AdvisorSeverity,
    finding: SchemaFinding,
    detail: &str,
) -> AdvisorFinding {
    let SchemaFinding { object, collection, sql, .. } = finding;
    AdvisorFinding { kind, severity, object, collection, detail: detail.to_owned(), sql }
}

fn describe_table(table: SchemaFinding) -> AdvisorFinding {
    let remedy = match &table.needed_by {
        Some(policy) => format!(
            "The {policy} reads it with the caller's rights, so add a SELECT policy for those rows \
             before you enable it."
        ),
        None => "Once it is enabled, they need policies to access rows.".to_owned(),
    };
    let detail = format!(
        "The API exposes this table without row-level security, so the privileges of anonymous \
         callers or users apply to every row. {remedy}"
    );
    describe(AdvisorKind::RlsDisabled, Critical, table, &detail)
}

fn describe_definer(function: SchemaFinding) -> AdvisorFinding {
    // If a policy or view calls the function, revoking the privilege would break it.
    let severity = if function.needed_by.is_some() { Info } else { Warning };
    let remedy = match &function.needed_by {
        Some(dependent) => format!(
            "They need the privilege for the {dependent}. To prevent direct calls, move the \
             function to a schema that the API does not expose."
        ),
        None => "Revoke the privilege unless your app calls it before sign-in.".to_owned(),
    };
    let detail = format!(
        "Anonymous callers can call this SECURITY DEFINER function, which bypasses row-level \
         security. {remedy}"
    );
    describe(AdvisorKind::AnonymousDefiner, severity, function, &detail)
}

fn describe_view(view: ViewExposure) -> AdvisorFinding {
    let kind = if view.exposes_users {
        AdvisorKind::AuthUsersExposed
    } else if view.is_materialized {
        AdvisorKind::MaterializedViewInApi
    } else {
        AdvisorKind::SecurityDefinerView
    };
    let remedy = match (&view.finding.needed_by, &view.finding.sql) {
        (Some(policy), _) => {
            format!("move it to a schema that the API does not expose. The {policy} needs it")
        }
        (None, Some(_)) => "apply the fix".to_owned(),
        (None, None) => "filter its rows by the caller, or remove the protected data".to_owned(),
    };
    let detail = format!(
        "Through this view, {} can read data from {} without row-level security. Unless that is \
         intended, {remedy}.",
        view.roles.join(" and "),
        view.tables.join(", ")
    );
    describe(kind, Critical, view.finding, &detail)
}

/// The `$sql` predicates in the policies of collections that SQL did not create.
fn list_native_predicates(view: &StateView) -> Vec<NativePredicate> {
    let mut predicates = Vec::new();
    for collection in view.collections() {
        let table = view.sql_schema().table(collection.id).map(|it| &it.table.definition);
        let Some(table) = table.filter(|table| table.is_schemaless) else { continue };
        for policy in collection.policies.iter().filter(|policy| !policy.disabled) {
            let filters = [&policy.using, &policy.check]
                .map(|json| serde_json::from_slice::<Value>(json).unwrap_or_default());
            // Search both JSON filters, including nested `$and` and `$or` lists.
            let mut pending = Vec::from_iter(&filters);
            while let Some(filter) = pending.pop() {
                for operator in ["$and", "$or"] {
                    pending.extend(filter[operator].as_array().into_iter().flatten());
                }
                predicates.extend(filter["$sql"].as_str().map(|source| NativePredicate {
                    table: FullName::new(&table.schema, &table.name),
                    policy: policy.name.clone(),
                    roles: policy.roles.clone(),
                    source: source.to_owned(),
                }));
            }
        }
    }
    predicates
}
