//! `/admin/audit/verify`: looks for entries of the audit log that were changed.

use aerodb_engine::audit_chain::{AUDIT_CHAIN, AUDIT_CHAIN_END};
use aerodb_engine::filter::Filter;
use aerodb_engine::order::SortOrder;
use aerodb_engine::view::{ListQuery, QueryError};
use aerodb_engine::{StateView, json};
use aerodb_raft::ReadConsistency;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::Serialize;
use utoipa::ToSchema;

use aerodb_api_core::audit::{AUDIT, AUDIT_SECONDS, AuditFault, AuditVerifier};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Entries read at once.
const PAGE: usize = 1_000;
/// Entries that one answer is about, at most.
const ENTRIES_MAX: u64 = 50_000;
/// Expiry runs behind: entries that have a day left may be gone.
const EXPIRY_SLACK_SECONDS: u64 = 86_400;

/// The result of verifying a range of the audit log.
#[derive(Serialize, ToSchema)]
pub(crate) struct AuditVerification {
    /// The number of entries checked.
    entries: u64,
    /// The sequence number of the last entry checked.
    #[serde(skip_serializing_if = "Option::is_none")]
    last: Option<u64>,
    /// The hash of the last entry, which covers all earlier entries. Store it outside the cluster
    /// to detect later tampering.
    #[serde(skip_serializing_if = "Option::is_none")]
    hash: Option<String>,
    /// The `after` value for the next range, or null at the end of the log.
    next: Option<u64>,
    /// The first entry that failed verification, or null.
    fault: Option<AuditFault>,
}

/// Verifies that no audit log entry was modified or removed, starting from the oldest entry.
#[utoipa::path(
    get, path = "/admin/audit/verify", tag = "admin", operation_id = "verifyAudit",
    params(
        ("after" = Option<u64>, Query, description = "The `next` value from the previous response"),
    ),
    responses((status = 200, body = AuditVerification), ProblemResponses)
)]
pub(crate) async fn verify(
    State(state): State<ApiState>,
    caller: Caller,
    mut params: QueryParams,
) -> Result<Response, Problem> {
    let after = params.take_number("after", 1, u64::MAX)?;
    params.finish()?;
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let expiry_ms = (AUDIT_SECONDS - EXPIRY_SLACK_SECONDS) * 1_000;
    let expired_before = aerodb_engine::rfc3339(state.now_ms().saturating_sub(expiry_ms));
    let filter = sequence_from(after.unwrap_or(1))?;
    let order = SortOrder::parse("sequence.asc").map_err(Problem::internal)?;
    let verification = state.blocking(move |expired| {
        let query = ListQuery { filter: Some(filter), order, ..ListQuery::of(PAGE) };
        verify_part(&view, query, AuditVerifier::new(expired_before, after), expired)
    });
    serialized(StatusCode::OK, &verification.await?)
}

fn sequence_from(first: u64) -> Result<Filter, Problem> {
    let from = json::Value::Object(vec![("$gte".to_owned(), json::Value::from(first))]);
    let filter = json::Value::Object(vec![("sequence".to_owned(), from)]);
    Filter::parse(&filter).map_err(Problem::internal)
}

/// Reads entries until all are read, or as many as an answer is about.
fn verify_part(
    view: &StateView,
    mut query: ListQuery,
    mut verifier: AuditVerifier,
    expired: &(dyn Fn() -> bool + Sync),
) -> Result<AuditVerification, QueryError> {
    let Some(entries) = view.system_collection(AUDIT.name) else {
        return Ok(verification(&verifier, None, None));
    };
    loop {
        let page = view.list(&entries, &query, expired)?;
        for entry in &page.items {
            if let Err(fault) = verifier.read(entry) {
                return Ok(verification(&verifier, None, Some(fault)));
            }
        }
        query.cursor = page.next_cursor;
        if query.cursor.is_none() {
            break;
        }
        if verifier.entries() >= ENTRIES_MAX && verifier.is_certain() {
            let next = verifier.last().map(|(sequence, _)| sequence);
            return Ok(verification(&verifier, next, None));
        }
    }
    let end = match view.system_collection(AUDIT_CHAIN) {
        Some(chain) => view.get(&chain, AUDIT_CHAIN_END)?,
        None => None,
    };
    let read = verification(&verifier, None, None);
    // Entries from before the chain have no place in it.
    if verifier.entries() == 0 && end.is_none() {
        return Ok(read);
    }
    let fault = verifier.finish(end.as_ref().map(|end| &*end.body)).err();
    Ok(AuditVerification { fault, ..read })
}

fn verification(
    verifier: &AuditVerifier,
    next: Option<u64>,
    fault: Option<AuditFault>,
) -> AuditVerification {
    let last = verifier.last();
    AuditVerification {
        entries: verifier.entries(),
        last: last.map(|(sequence, _)| sequence),
        hash: last.map(|(_, hash)| hash.to_owned()),
        next,
        fault,
    }
}
