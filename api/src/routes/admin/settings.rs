//! Settings of a collection: schema, references, retention of history, and limits of queries.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_engine::StateView;
use aerodb_engine::decide::{NUMBER_MAX, take_ids_before};
use aerodb_engine::prepare;
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;
use proto::command::Op;
use proto::outcome;
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::json;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::definition::{check_object, defaults, shape, stored_quota};
use super::description::{AuditSetting, CollectionDescription};
use super::history::{HistoryChange, check_history};
use super::references::{self, NewReference};
use aerodb_api_core::audit::write_with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::catalog_change::settle::{
    are_references_building, find_reference_failure, report_schema_failure, wait_until_done,
};
use aerodb_api_core::request::described::IdempotencyParam;
use aerodb_api_core::request::negotiate::require_json;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::request::path::CollectionPath;
use aerodb_api_core::request::{body, idempotency};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};

/// An update to a collection's settings. Omitted fields are unchanged.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct CollectionChange {
    /// A JSON Schema (2020-12) for the documents, excluding system fields. `null` removes the
    /// schema.
    #[serde(default, deserialize_with = "present")]
    #[schema(value_type = Option<Object>)]
    schema: Option<Option<Box<RawValue>>>,
    #[serde(default)]
    validation: Option<ValidationMode>,
    #[serde(default)]
    history: Option<HistoryChange>,
    /// Whether queries that require a full collection scan are allowed.
    #[serde(default)]
    full_scans: Option<bool>,
    /// Which document operations are recorded in the audit log.
    #[serde(default)]
    audit: Option<AuditSetting>,
    /// The complete list of references. Unchanged references are not rebuilt.
    #[serde(default, deserialize_with = "present")]
    #[schema(value_type = Option<Vec<NewReference>>)]
    references: Option<Option<Box<RawValue>>>,
    /// Default values for fields that a new document omits, such as `{"owner":"$auth.uid"}`. `null`
    /// removes the defaults.
    #[serde(default, deserialize_with = "present")]
    #[schema(value_type = Option<Object>)]
    defaults: Option<Option<Box<RawValue>>>,
    /// For integer IDs, the minimum ID of the next inserted document. The counter never decreases.
    #[serde(default)]
    next_id: Option<u64>,
    /// The maximum total size of the documents, in bytes of JSON. Writes that would exceed it are
    /// rejected. `null` removes the quota.
    #[serde(default, deserialize_with = "present")]
    #[schema(value_type = Option<u64>)]
    quota_bytes: Option<Option<u64>>,
    /// Whether users and anonymous callers can read overwritten and deleted documents, as the
    /// change feed and offline sync need.
    #[serde(default)]
    client_history: Option<bool>,
}

/// A member that is there, be it null.
fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Option<Option<T>>, D::Error> {
    Option::deserialize(deserializer).map(Some)
}

/// How documents that violate the schema are handled.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = Validation)]
pub(crate) enum ValidationMode {
    /// Invalid documents are rejected.
    Strict,
    /// Invalid documents are accepted. JSON writes report violations in the `Aerodb-Schema-Warning`
    /// header; NDJSON, bulk writes and transactions do not.
    Warn,
    /// Documents are not validated.
    Off,
}

impl From<ValidationMode> for proto::Validation {
    fn from(validation: ValidationMode) -> Self {
        match validation {
            ValidationMode::Strict => Self::Strict,
            ValidationMode::Warn => Self::Warn,
            ValidationMode::Off => Self::Off,
        }
    }
}

impl From<proto::Validation> for ValidationMode {
    fn from(validation: proto::Validation) -> Self {
        match validation {
            proto::Validation::Strict => Self::Strict,
            proto::Validation::Warn => Self::Warn,
            proto::Validation::Off => Self::Off,
        }
    }
}

/// A pending schema. While existing documents are validated, writes must satisfy both this schema
/// and the current one.
#[derive(Serialize, ToSchema)]
pub(super) struct SchemaChange {
    /// `checking`, or `failed` if existing documents violate the schema. A failed schema is not
    /// enforced; fix the documents and set it again.
    state: &'static str,
    #[schema(value_type = Object)]
    schema: Box<RawValue>,
    /// The number of documents validated so far.
    #[serde(skip_serializing_if = "Option::is_none")]
    checked_documents: Option<u64>,
    /// The number of documents that violate the schema.
    offending_documents: u64,
    /// A sample of the invalid documents.
    offenders: Vec<InvalidDocument>,
}

/// A document that violates a new schema.
#[derive(Serialize, ToSchema)]
#[schema(as = Offender)]
struct InvalidDocument {
    id: String,
    /// A JSON Pointer to the invalid value.
    path: String,
    /// The schema keyword that failed.
    keyword: String,
    message: String,
}

impl From<&proto::Offender> for InvalidDocument {
    fn from(offender: &proto::Offender) -> Self {
        let proto::Violation { path, keyword, message, .. } =
            offender.violation.clone().unwrap_or_default();
        Self { id: offender.id.clone(), path, keyword, message }
    }
}

impl InvalidDocument {
    /// Replaces the message, which can quote the literals of the schema.
    fn redact(&mut self) {
        "the value does not match the schema".clone_into(&mut self.message);
    }
}

impl SchemaChange {
    pub(super) fn redact_messages(&mut self) {
        self.offenders.iter_mut().for_each(InvalidDocument::redact);
    }

    pub(super) fn of(
        next: &proto::Schema,
        progress: &proto::WalkProgress,
    ) -> Result<Self, Problem> {
        let (offending, offenders) = match next.failed {
            true => (next.offending, &next.offenders),
            false => (progress.offending, &progress.offenders),
        };
        Ok(Self {
            state: if next.failed { "failed" } else { "checking" },
            schema: raw(&next.json)?,
            checked_documents: (!next.failed).then_some(progress.documents),
            offending_documents: offending,
            offenders: offenders.iter().map(InvalidDocument::from).collect(),
        })
    }
}

/// The result of validating existing documents in `warn` mode. Set the schema again to repeat the
/// validation.
#[derive(Serialize, ToSchema)]
pub(super) struct SchemaCheck {
    /// `checking` or `checked`.
    state: &'static str,
    /// The number of documents validated so far.
    checked_documents: u64,
    /// The number of documents that violated the schema when they were validated.
    offending_documents: u64,
    /// A sample of the invalid documents.
    offenders: Vec<InvalidDocument>,
}

impl SchemaCheck {
    pub(super) fn redact_messages(&mut self) {
        self.offenders.iter_mut().for_each(InvalidDocument::redact);
    }

    /// Nothing where the schema does more than to warn, or less.
    pub(super) fn of(schema: &proto::Schema, progress: &proto::WalkProgress) -> Option<Self> {
        if schema.validation() != proto::Validation::Warn {
            return None;
        }
        let (state, checked_documents, offending_documents, offenders) =
            match schema.checked_documents {
                Some(documents) => ("checked", documents, schema.offending, &schema.offenders),
                None => ("checking", progress.documents, progress.offending, &progress.offenders),
            };
        let offenders = offenders.iter().map(InvalidDocument::from).collect();
        Some(Self { state, checked_documents, offending_documents, offenders })
    }
}

/// A schema as it is kept.
pub(super) fn raw(json: &[u8]) -> Result<Box<RawValue>, Problem> {
    serde_json::from_slice(json).map_err(Problem::internal)
}

/// The schema that a new collection is to have.
pub(super) fn new_schema(
    schema: Option<&RawValue>,
    validation: Option<ValidationMode>,
    state: &ApiState,
) -> Result<Option<proto::Schema>, Problem> {
    let Some(schema) = schema else {
        return match validation {
            Some(_) => Err(Problem::parameter("/validation", "requires a `schema`")),
            None => Ok(None),
        };
    };
    let json = prepare::schema(schema.get().as_bytes(), state.limits())?;
    let validation = proto::Validation::from(validation.unwrap_or(ValidationMode::Strict));
    Ok(Some(proto::Schema { json, validation: validation.into(), ..proto::Schema::default() }))
}

/// Updates a collection's settings.
///
/// Settings include the schema, validation mode, references, history retention and whether full
/// scans are allowed.
///
/// Existing documents are validated against a `strict` schema in the background, and the schema
/// takes effect once all of them pass. Until then, writes must satisfy both the old and the new
/// schema. A `warn` schema takes effect immediately, and `schema_check` reports the invalid
/// documents. A new reference is enforced for writes immediately while existing documents are
/// validated.
#[utoipa::path(
    patch, path = "/admin/collections/{collection}", tag = "admin", operation_id = "changeCollection",
    request_body = CollectionChange,
    params(
        CollectionPath,
        IdempotencyParam,
    ),
    responses((status = 200, body = CollectionDescription, description = "The change is in effect"), (status = 202, body = CollectionDescription, description = "Existing documents are being validated"), ProblemResponses)
)]
pub(super) async fn change(
    State(state): State<ApiState>,
    caller: Caller,
    CollectionPath(name): CollectionPath,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    require_json(&parts.headers)?;
    let body = body::read_default_body(&state, &parts, body).await?;
    let (settings, next_id) = settings(&name, &body.bytes, &state)?;
    if settings.client_history() == proto::ClientHistory::Off {
        super::check_known(&state, proto::FEATURE_LEVEL_12, "A private history").await?;
    }
    aerodb_api_sql::guard::check_settings(&state, &caller, &settings).await?;
    // An earlier failure is not reported to a request that changes something else.
    let asked = settings.schema.is_some() || settings.validation.is_some();
    let relates = settings.references.is_some();
    if let Some(new) = &settings.references {
        references::create_users(&new.references, &state, &caller).await?;
    }
    let op = Op::ChangeSettings(settings);
    let key = idempotency::build_scoped_key(
        &parts.headers,
        &parts.method,
        parts.uri.path(),
        &body.bytes,
    )?;
    let entry = ("collection_changed", &*name, changed_settings(&body.bytes));
    let outcome = write_with_audit_entry(&state, &caller, (key, op), entry).await?;
    // Behind the change, which is refused to callers that may not change settings.
    if let Some(next) = next_id {
        count_from(&state, &caller, &name, next).await?;
    }
    let look = |view: &StateView| {
        let Some(collection) = view.collection(&name) else { return Ok(None) };
        let over = collection.next_schema.as_ref().is_none_or(|next| next.failed);
        let over = over && !(relates && are_references_building(&collection));
        let warns = collection.schema.as_ref().is_some_and(|schema| schema.awaits_check());
        let over = over && !(asked && warns);
        Ok(Some(((CollectionDescription::described(view, &collection)?, collection), over)))
    };
    let (described, collection) =
        match (wait_until_done(&state, outcome.revision, look).await?, outcome.result) {
            (Some((described, collection)), _) => (described, collection),
            // This node is behind: the change is made all the same.
            (
                None,
                Some(outcome::Result::Collection(proto::CollectionInfo {
                    collection: Some(collection),
                })),
            ) => (
                CollectionDescription::of(&collection, &proto::WalkProgress::default())?,
                Arc::from(collection),
            ),
            (None, other) => {
                return Err(Problem::internal(format!(
                    "unexpected result from updating a collection: {other:?}"
                )));
            }
        };
    if let Some(problem) = find_reference_failure(&collection).filter(|_| relates) {
        return Err(problem.at_revision(outcome.revision));
    }
    let status = match &collection.next_schema {
        Some(next) if next.failed && asked => return Err(report_schema_failure(next, &name)),
        Some(next) if !next.failed => StatusCode::ACCEPTED,
        _ if relates && are_references_building(&collection) => StatusCode::ACCEPTED,
        _ => StatusCode::OK,
    };
    Ok(ReadRevision::revision(outcome.revision).add_to(serialized(status, &described)?))
}

/// Has new documents numbered from `next` on, if the collection has not come so far yet.
async fn count_from(
    state: &ApiState,
    caller: &Caller,
    name: &str,
    next: u64,
) -> Result<(), Problem> {
    let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
    // It was dropped meanwhile.
    let Some(collection) = view.collection(name) else { return Ok(()) };
    if !collection.integer_ids {
        return Err(Problem::parameter("/next_id", "applies only to collections with integer IDs"));
    }
    let write = take_ids_before(&view, collection.id, next)?;
    drop(view);
    let Some(write) = write else { return Ok(()) };
    let command = proto::Command { op: Some(Op::System(write)), ..proto::Command::default() };
    state.submit(caller, command).await.map(drop)
}

/// The names of the settings that a request changes.
fn changed_settings(body: &[u8]) -> serde_json::Value {
    let changed: BTreeMap<String, IgnoredAny> = serde_json::from_slice(body).unwrap_or_default();
    json!({ "settings": changed.into_keys().collect::<Vec<_>>() })
}

/// The settings that a request changes, and the number of the next document.
fn settings(
    name: &str,
    body: &[u8],
    state: &ApiState,
) -> Result<(proto::ChangeSettings, Option<u64>), Problem> {
    check_object(body, state)?;
    let change: CollectionChange = serde_json::from_slice(body)
        .map_err(|error| Problem::new(Code::InvalidParameter, shape(&error)))?;
    check_history(change.history.as_ref(), state)?;
    if change.next_id.is_some_and(|next| !(1..=NUMBER_MAX).contains(&next)) {
        return Err(Problem::parameter(
            "/next_id",
            format!("expected an integer from 1 to {NUMBER_MAX}"),
        ));
    }
    let drop_schema = matches!(change.schema, Some(None));
    if drop_schema && change.validation.is_some() {
        return Err(Problem::parameter(
            "/validation",
            "requires a `schema`, but this request removes the collection's schema",
        ));
    }
    let schema = change.schema.flatten();
    let schema = schema
        .map(|schema| prepare::schema(schema.get().as_bytes(), state.limits()))
        .transpose()?;
    let references = match &change.references {
        Some(wanted) => {
            Some(proto::NewReferences { references: references::read(wanted.as_deref(), state)? })
        }
        None => None,
    };
    let (history_revisions_max, history_bytes_max) =
        change.history.as_ref().map(HistoryChange::bounds).unwrap_or_default();
    let settings = proto::ChangeSettings {
        collection: name.to_owned(),
        history_retention_seconds: change.history.and_then(|history| history.retention_seconds),
        history_revisions_max,
        history_bytes_max,
        schema,
        validation: change.validation.map(|validation| proto::Validation::from(validation).into()),
        drop_schema,
        references,
        full_scans_forbidden: change.full_scans.map(|allowed| !allowed),
        defaults: match &change.defaults {
            Some(Some(wanted)) => Some(defaults(wanted, state)?),
            Some(None) => Some(bytes::Bytes::new()),
            None => None,
        },
        lacking_indexes: Vec::new(),
        converts_keys: false,
        columns: None,
        trained_index: None,
        quota_bytes: change.quota_bytes.map(stored_quota).transpose()?,
        client_history: change.client_history.map(|it| proto::ClientHistory::chosen(it).into()),
        audit: change.audit.map(|audit| proto::AuditScope::from(audit).into()),
    };
    Ok((settings, change.next_id))
}
