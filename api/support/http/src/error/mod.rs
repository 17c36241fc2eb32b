//! The published error codes, and the format of all API errors (RFC 9457).

pub mod convert;
mod sql;

use aerodb_proto::refusal_reason::Kind as ReasonKind;
use std::time::Duration;

use std::borrow::Cow;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, StatusCode, header};
use serde::Serialize;
use serde_json::{Map, Value};
use tokio::task::JoinError;

use crate::headers::ReadRevision;

/// Builds [`Code`] from the list, so that a code without a status, a title and an explanation
/// cannot be written.
macro_rules! codes {
    ($($variant:ident $name:literal $status:literal $title:literal : $meaning:literal;)*) => {
        /// A stable, machine-readable error code. A code is never reused with another meaning.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[allow(missing_docs, reason = "the list holds title and meaning of each, and publishes them")]
        pub enum Code { $($variant,)* }

        impl Code {
            /// The whole list.
            pub const ALL: &'static [Code] = &[$(Code::$variant,)*];

            /// The word itself.
            pub const fn name(self) -> &'static str {
                match self { $(Code::$variant => $name,)* }
            }

            /// The usual status. [`Problem::status`] is the status of a response.
            pub const fn status(self) -> u16 {
                match self { $(Code::$variant => $status,)* }
            }

            /// A short summary, the same for every occurrence.
            pub const fn title(self) -> &'static str {
                match self { $(Code::$variant => $title,)* }
            }

            /// The meaning, and what to do.
            pub const fn meaning(self) -> &'static str {
                match self { $(Code::$variant => $meaning,)* }
            }
        }
    };
}

codes! {
    // The request cannot be read.
    BadRequest "bad_request" 400 "Bad request": "The request is malformed. See `detail` for the reason.";
    InvalidJson "invalid_json" 400 "Invalid JSON": "The request body or a parameter is not valid JSON.";
    InvalidRecord "invalid_record" 400 "Invalid record": "The imported file or one of its records is invalid. See `detail` for the reason.";
    DuplicateKey "duplicate_key" 400 "Duplicate key": "A JSON object contains the same key twice.";
    NestingTooDeep "nesting_too_deep" 400 "Nesting too deep": "Arrays and objects are nested more than 64 levels deep.";
    NumberOutOfRange "number_out_of_range" 400 "Number out of range": "A number does not fit in 64 bits. Numbers are never rounded silently.";
    InvalidUtf8 "invalid_utf8" 400 "Invalid UTF-8": "A string is not valid UTF-8.";
    NotAnObject "not_an_object" 400 "Not an object": "A document must be a JSON object.";
    InvalidParameter "invalid_parameter" 400 "Invalid parameter": "A parameter has an invalid value. `errors` identifies the parameter.";
    UnknownParameter "unknown_parameter" 400 "Unknown parameter": "The route does not accept a parameter that was sent. `errors` identifies the parameter.";
    InvalidHeader "invalid_header" 400 "Invalid header": "A header has an invalid value. `errors` identifies the header.";
    InvalidFilter "invalid_filter" 400 "Invalid filter": "The filter is invalid. See `errors` for the location.";
    UnknownOperator "unknown_operator" 400 "Unknown operator": "A key in the filter starts with `$` but is not a supported operator.";
    InvalidPath "invalid_path" 400 "Invalid path": "A filter contains an invalid field path.";
    FilterTooDeep "filter_too_deep" 400 "Filter too deep": "The filter, or a value in it, is nested too deeply.";
    FilterTooLarge "filter_too_large" 400 "Filter too large": "The filter has too many operators, or one of its lists is too long.";
    InvalidUpdate "invalid_update" 400 "Invalid update": "An update operator is unknown or has an invalid value, or two operators change the same field. See `errors` for the location.";
    InvalidPatch "invalid_patch" 400 "Invalid JSON Patch": "The body is not a valid JSON Patch (RFC 6902). See `errors` for the location.";
    InvalidIndex "invalid_index" 400 "Invalid index": "The index definition is invalid. See `errors` for the location.";
    InvalidReference "invalid_reference" 400 "Invalid reference": "The reference definition is invalid. See `errors` for the location.";
    InvalidPolicy "invalid_policy" 400 "Invalid policy": "The policy is invalid. See `errors` for the location.";
    InvalidSchema "invalid_schema" 400 "Invalid schema": "The schema is not valid JSON Schema 2020-12, or uses an unsupported feature. See `errors` for the location.";
    InvalidFunction "invalid_function" 400 "Invalid function": "The component or source code cannot be deployed as a function. See `detail` for the reason and the fix.";
    InvalidSelect "invalid_select" 400 "Invalid select": "`select` is not a valid list of fields.";
    InvalidOrder "invalid_order" 400 "Invalid order": "`order` is invalid, or cannot be applied to these documents.";
    InvalidGroup "invalid_group" 400 "Invalid group": "The groups or aggregates are invalid, or cannot be computed from these documents.";
    InvalidCursor "invalid_cursor" 400 "Invalid cursor": "The cursor is malformed, or belongs to a different query or caller.";
    InvalidId "invalid_id" 400 "Invalid ID": "An ID must be a string of 1 to 128 bytes without control characters. It cannot be `.` or `..`, or start with `_`.";
    InvalidCollectionName "invalid_collection_name" 400 "Invalid collection name": "A collection name must have 1 to 64 letters, digits, `_` or `-`, and start with a letter.";
    InvalidSnapshotName "invalid_snapshot_name" 400 "Invalid snapshot name": "A snapshot name must have 1 to 64 letters, digits, `_`, `-` or `.`, and start with a letter.";
    RevisionAhead "revision_ahead" 400 "Revision not reached": "The cluster has not reached the requested revision yet.";
    QueryTooExpensive "query_too_expensive" 400 "Query too expensive": "The query or write exceeds its time, work or memory limit. Narrow the filter, remove the sort order, create an index, or write fewer documents at once. If a smaller page would succeed, `page_items` suggests a `limit`.";
    FullScanForbidden "full_scan_forbidden" 400 "Full scan forbidden": "The query requires a full scan, which the collection does not allow. Create an index for the query.";
    TextIndexMissing "text_index_missing" 400 "Full-text index missing": "The filter requires a full-text index, but the collection has none. Create one, or search a single field.";
    SqlError "sql_error" 400 "SQL error": "A SQL statement, function, trigger or check constraint failed. `sql` has the `sqlstate`, `message`, `detail`, `hint` and `constraint`. The status is 403 for SQLSTATE `42501`, and 409 for `23503` and `23505`.";
    // Authentication and access.
    Unauthorized "unauthorized" 401 "Not authenticated": "The API key or access token is missing or invalid. Send it as `Authorization: Bearer <key>` or `apikey: <key>`.";
    SessionNotFound "session_not_found" 401 "Session not found": "The access token's session has expired or was revoked. Sign in again.";
    UserBanned "user_banned" 403 "User banned": "The user is banned. An admin can look up the reason and duration.";
    SecondFactorRequired "second_factor_required" 403 "MFA required": "This admin session requires multi-factor authentication (MFA). Verify a factor, or enroll one first.";
    Forbidden "forbidden" 403 "Permission denied": "The caller does not have permission to perform this operation.";
    NotFound "not_found" 404 "Document not found": "The document does not exist.";
    CollectionNotFound "collection_not_found" 404 "Collection not found": "The collection does not exist. Create it first.";
    IndexNotFound "index_not_found" 404 "Index not found": "The index does not exist in this collection.";
    SchemaNotFound "schema_not_found" 404 "Schema not found": "The collection has no schema. Set one first.";
    PolicyNotFound "policy_not_found" 404 "Policy not found": "The policy does not exist in this collection.";
    SnapshotNotFound "snapshot_not_found" 404 "Snapshot not found": "The snapshot does not exist. List snapshots with `aerodb snapshot list`.";
    CollectionNotInSnapshot "collection_not_in_snapshot" 404 "Collection not in snapshot": "The snapshot does not contain this collection. `detail` lists the collections that it contains.";
    BackupNotFound "backup_not_found" 404 "Backup not found": "The backup does not exist on this node, or has expired. Start a new backup.";
    FunctionNotFound "function_not_found" 404 "Function not found": "The function or version does not exist. List functions with `GET /admin/functions`.";
    NodeNotFound "node_not_found" 404 "Node not found": "The node is not a member of the cluster.";
    KeyNotFound "key_not_found" 404 "API key not found": "No API key has this ID.";
    ConnectionNotFound "connection_not_found" 404 "Connection not found": "No open connection has this ID.";
    RouteNotFound "route_not_found" 404 "Route not found": "No route matches the path. `/openapi.json` lists all routes.";
    MethodNotAllowed "method_not_allowed" 405 "Method not allowed": "The route does not support this method. The `Allow` header lists the supported methods.";
    RequestTimeout "request_timeout" 408 "Request timeout": "The request body was not received in time.";
    // The state stands against it.
    AlreadyExists "already_exists" 409 "Document already exists": "A document with this ID already exists. `document_id` is the ID, and `index` is its position in the request.";
    TestFailed "test_failed" 409 "Test failed": "The JSON Patch `test` operation at `index` failed, and nothing was written. Read the document again and retry.";
    TooManyAffected "too_many_affected" 409 "Too many documents affected": "More documents match than `max_affected` allows. Nothing was changed.";
    UniqueViolation "unique_violation" 409 "Unique index violation": "Another document has the same values in a unique index. `document_id` identifies the rejected document.";
    ReferenceViolation "reference_violation" 409 "Reference violation": "The document references one that does not exist, or cannot be deleted because others reference it. `detail` identifies both documents. `document_id` is the ID of the document being written or deleted, and `errors` identifies the field.";
    ReferenceFailed "reference_failed" 409 "Reference failed": "The reference is not enforced because existing documents violate it. `detail` identifies one of them.";
    TooManyReferences "too_many_references" 409 "Too many references": "A collection can have at most 32 outgoing and 512 incoming references.";
    CollectionReferenced "collection_referenced" 409 "Collection is referenced": "The collection named in `detail` references this one. Change its `references` first.";
    IndexOfReference "index_of_reference" 409 "Index used by a reference": "The index belongs to a reference and cannot be dropped separately. Change the collection's `references` instead.";
    DefinedInSql "defined_in_sql" 409 "Defined in SQL": "SQL defines this part of the collection, so only SQL can change it. `detail` names the statement to use.";
    IndexExists "index_exists" 409 "Index already exists": "The collection already has an index with this name.";
    IndexFailed "index_failed" 409 "Index build failed": "Existing documents violate the index, and `detail` identifies one of them. Drop the index, fix the document, and create the index again.";
    SchemaCheckFailed "schema_check_failed" 409 "Schema check failed": "The new schema is not enforced because existing documents violate it. `errors` lists some of them.";
    SchemaUnusable "schema_unusable" 409 "Schema unusable": "This version cannot use the collection's schema. Replace or remove the schema.";
    TooManyIndexes "too_many_indexes" 409 "Too many indexes": "The collection has reached the maximum number of indexes.";
    Conflict "conflict" 409 "Conflict": "A document changed after the transaction read it, or does not meet its condition. `document_id` identifies the document and `index` the operation. Nothing was written; read the document again and retry.";
    ClientDiverged "client_diverged" 409 "Client diverged": "Another device has pushed changes with the same client ID, for example after being cloned. Nothing was written. Generate a new client ID and push again.";
    PolicyExists "policy_exists" 409 "Policy already exists": "The collection already has a policy with this name. Use `PUT` to replace it.";
    TooManyPolicies "too_many_policies" 409 "Too many policies": "A collection can have at most 64 policies.";
    SnapshotExists "snapshot_exists" 409 "Snapshot already exists": "A snapshot with this name already exists. Delete it or choose another name.";
    TooManyJobs "too_many_jobs" 409 "Too many jobs": "The cluster has reached the maximum number or size of unfinished delayed jobs. Cancel jobs, or fix the targets that fail.";
    TooManySnapshots "too_many_snapshots" 409 "Too many snapshots": "The cluster has reached the maximum number of snapshots. Delete one first.";
    DefinitionsDiffer "definitions_differ" 409 "Definitions differ": "The saved rows do not fit the table's current SQL definitions, and nothing was restored. `detail` names the difference.";
    CollectionExists "collection_exists" 409 "Collection already exists": "A collection with this name already exists.";
    TooManyCollections "too_many_collections" 409 "Too many collections": "The cluster has reached the maximum number of collections.";
    LastServiceKey "last_service_key" 409 "Last service key": "The last service key cannot be removed. Create another one first.";
    NotRemovable "not_removable" 409 "Node cannot be removed": "The node cannot be removed safely now, and nothing was changed. See `detail` for what to do first.";
    NotPausable "not_pausable" 409 "Node cannot be paused": "The node cannot be paused safely now, or its version does not support pausing. Nothing was changed. See `detail` for what to do first.";
    NotEligible "not_eligible" 409 "Node not eligible": "The node cannot become the leader or a voter now, and nothing was changed. See `detail` or `checks` for the reason.";
    Compacted "compacted" 410 "Revision compacted": "The revision is older than the retained history. `oldest` is the earliest revision that can be read.";
    PreconditionFailed "precondition_failed" 412 "Precondition failed": "The document's revision does not satisfy `If-Match` or `If-None-Match`. Read the document again and retry.";
    BodyTooLarge "body_too_large" 413 "Body too large": "The request body exceeds the size limit of this route.";
    DocumentTooLarge "document_too_large" 413 "Document too large": "The document exceeds the size limit.";
    SchemaTooLarge "schema_too_large" 413 "Schema too large": "The schema exceeds 64 KiB.";
    TooLarge "too_large" 413 "Request too large": "The request exceeds the size limit of a single write. Split it into smaller requests.";
    TooManyDocuments "too_many_documents" 413 "Too many documents": "The insert has too many documents. Split it into smaller requests, or send NDJSON.";
    QuotaExceeded "quota_exceeded" 413 "Quota exceeded": "The write would exceed the collection's `quota_bytes`, and nothing was written. Delete documents or raise the quota.";
    UnsupportedMediaType "unsupported_media_type" 415 "Unsupported media type": "The route does not support this media type or encoding.";
    // Well-formed, and not acceptable.
    ReservedField "reserved_field" 422 "Reserved field": "Top-level field names that start with `_` are reserved for the system.";
    InvalidFieldName "invalid_field_name" 422 "Invalid field name": "Field names cannot contain `.` or start with `$`.";
    SchemaViolation "schema_violation" 422 "Schema violation": "The document violates the collection's schema, or an indexed field is not a valid geo point or vector. `errors` lists each location with its schema keyword.";
    IndexEntryTooLarge "index_entry_too_large" 422 "Value cannot be indexed": "The value of an indexed field is too large or cannot be compared. See `detail` for the reason.";
    UpdateNotApplicable "update_not_applicable" 422 "Update not applicable": "An update operator cannot be applied to the current value, or a JSON Patch path does not exist. Nothing was written. See `detail` for the reason.";
    DeliveryFailed "delivery_failed" 422 "Delivery failed": "The alert receiver could not be reached or rejected the test notification. See `detail` for the reason.";
    IdMismatch "id_mismatch" 422 "ID mismatch": "The `id` in the body differs from the ID in the path.";
    IdempotencyKeyReused "idempotency_key_reused" 422 "Idempotency key reused": "The idempotency key was already used with a different request. Use a new key for each request.";
    RateLimited "rate_limited" 429 "Rate limit exceeded": "The request exceeds a rate limit. Retry after `Retry-After` seconds. `rule` identifies the rule, unless the limit is built in.";
    // Not the request's fault.
    Internal "internal" 500 "Internal error": "An unexpected error occurred. Search the node's log for the request ID to find the cause.";
    ResponseDropped "response_dropped" 500 "Response dropped": "The request was executed, but unread responses left no memory for its response. Do not repeat it without an idempotency key.";
    FunctionFailed "function_failed" 500 "Function failed": "The function crashed or returned no response. Check its logs.";
    FunctionLimit "function_limit" 500 "Function limit exceeded": "The invocation exceeded the limit named in `detail`. Reduce the function's work or raise the limit.";
    FunctionLoop "function_loop" 508 "Function call depth exceeded": "Function calls are nested more than 8 levels deep.";
    NoLeader "no_leader" 503 "No leader": "The node has no leader, because an election is in progress or the node is partitioned from the cluster. Retry, or use another node.";
    QuorumLost "quorum_lost" 503 "Quorum lost": "A majority of the voting nodes is unreachable.";
    PreparedTooEarly "prepared_too_early" 503 "Too many concurrent changes": "The documents or settings that the write depends on keep changing. Retry. For a write by filter, narrow the filter or create an index.";
    Restoring "restoring" 503 "Restore in progress": "The collection is being restored from a snapshot and is read-only until the restore finishes.";
    Overloaded "overloaded" 503 "Overloaded": "The node is overloaded. Retry after `Retry-After` seconds.";
    DeadlineExceeded "deadline_exceeded" 503 "Deadline exceeded": "The request timed out. Nothing was written.";
    TooStale "too_stale" 503 "Data too stale": "The node's data is older than `max_staleness_ms`, or its age is unknown.";
    Fenced "fenced" 503 "Node fenced": "The node stopped serving requests after detecting a data or disk fault. Use another node.";
    StorageError "storage_error" 503 "Storage error": "A storage operation failed on the node. Use another node.";
    Starting "starting" 503 "Node starting": "The node has not joined its cluster yet; `/health/startup` reports why. Retry, or use another node.";
    NodePaused "node_paused" 503 "Node paused": "An admin has paused the node, so it does not serve application requests. Use another node.";
    ShuttingDown "shutting_down" 503 "Shutting down": "The node is shutting down. Use another node.";
    IdempotencyFull "idempotency_full" 503 "Too many idempotency keys": "The storage for idempotency keys is full. Retry later, or omit the key.";
    NodeUnanswered "node_unanswered" 503 "Node not responding": "The target node did not respond in time. Check its status with `GET /cluster`.";
    UnknownOperation "unknown_operation" 503 "Unknown operation": "The leader runs an older version that does not support this request.";
    UpgradeUnfinished "upgrade_unfinished" 503 "Upgrade incomplete": "The request needs a feature that some nodes do not support yet. Find them with `GET /cluster` and upgrade them.";
    ContentUnavailable "content_unavailable" 503 "File content unavailable": "Part of the file is not stored on any reachable node. Retry when more nodes are available.";
    IssuerUnavailable "issuer_unavailable" 503 "Token issuer unavailable": "The node could not fetch the public keys of a third-party token's issuer. Retry later. The node's log has the cause.";
    StoreUnavailable "store_unavailable" 503 "Object store unavailable": "A request to the bucket's external object store failed. Retry later. The node's log has the cause.";
    StorageFull "storage_full" 507 "Disk nearly full": "The disks are nearly full, and nothing was written. Add disk space, or drop collections and delete files and snapshots.";
    OutcomeUnknown "outcome_unknown" 504 "Outcome unknown": "The write may or may not have been applied. Retry with the same `Idempotency-Key` to apply it exactly once.";
}

impl Code {
    /// The code called `name`, if the list has it.
    pub fn from_name(name: &str) -> Option<Code> {
        Self::ALL.iter().copied().find(|code| code.name() == name)
    }

    /// How long to wait before trying again, where trying again makes sense and the problem itself
    /// does not say.
    const fn retry_after_ms(self) -> Option<u64> {
        match self.status() {
            503 => Some(1_000),
            _ => None,
        }
    }
}

/// One mistake within a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct InputError {
    /// Where: a JSON pointer into the body, or the name of a parameter or header.
    pub path: String,
    /// Kind of fault: a published error code or a schema keyword.
    pub code: Cow<'static, str>,
    /// The fault and how to correct it.
    pub message: String,
}

/// An error on its way to the client. Boxed: errors are rare and results are everywhere.
#[derive(Clone, Debug)]
pub struct Problem(Box<ProblemData>);

#[derive(Clone, Debug)]
struct ProblemData {
    code: Code,
    detail: String,
    errors: Vec<InputError>,
    extra: Map<String, Value>,
    retry_after_ms: Option<u64>,
    at: Option<ReadRevision>,
    cause: Option<String>,
    form: Option<ProblemRenderer>,
    sql: Option<aerodb_proto::SqlFailure>,
    reason: Option<ReasonKind>,
    /// Replaces the status of the code, for services whose clients expect another one.
    status: Option<u16>,
}

/// The body of a problem, as the clients of one service read it.
pub type ProblemRenderer = fn(&Problem) -> Value;

/// Bytes of one text in an answer, at most, about: what a request holds may be quoted, and is up to
/// some MiB.
const TEXT_BYTES_MAX: usize = 4_096;

fn cut(mut text: String) -> String {
    if text.len() > TEXT_BYTES_MAX {
        let end = (0..=TEXT_BYTES_MAX).rfind(|&at| text.is_char_boundary(at)).unwrap_or(0);
        text.truncate(end);
        text.push('…');
    }
    text
}

impl Problem {
    /// An error of this code; `detail` says what is wrong in this case, and helps the client's
    /// author.
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        Self(Box::new(ProblemData {
            code,
            detail: cut(detail.into()),
            errors: Vec::new(),
            extra: Map::new(),
            retry_after_ms: code.retry_after_ms(),
            at: None,
            cause: None,
            form: None,
            sql: None,
            reason: None,
            status: None,
        }))
    }

    /// Our own mistake. `cause` goes to the log and never to the client.
    pub fn internal(cause: impl ToString) -> Self {
        let detail = "internal error: search the node's log for this request ID";
        Self::new(Code::Internal, detail).with_cause(cause)
    }

    /// Work on another thread that came to no end. It panicked; or it never began, because the
    /// node's end came first.
    pub fn from_join_error(error: JoinError) -> Self {
        match error.is_cancelled() {
            true => Self::new(
                Code::ShuttingDown,
                "the node shut down before it processed the request: retry on another node",
            ),
            false => Self::internal(error),
        }
    }

    /// A query parameter with a value that it cannot have.
    pub fn parameter(name: &str, message: impl Into<String>) -> Self {
        let message = message.into();
        Self::new(Code::InvalidParameter, format!("{name}: {message}")).with_mistake(name, message)
    }

    /// A header with a value that it cannot have.
    pub fn header(name: &str, message: impl Into<String>) -> Self {
        let message = message.into();
        Self::new(Code::InvalidHeader, format!("{name}: {message}")).with_mistake(name, message)
    }

    /// There is no collection of this name.
    pub fn collection_not_found(name: &str) -> Self {
        let name: String = name.chars().take(128).collect();
        Self::new(Code::CollectionNotFound, format!("collection {name:?} does not exist"))
    }

    /// There is no document with this id.
    pub fn document_not_found(collection: &str, id: &str) -> Self {
        Self::new(
            Code::NotFound,
            format!("document {id:?} does not exist in collection {collection:?}"),
        )
        .with("document_id", id)
    }

    /// Adds a member of the body that is wrong, by its JSON pointer.
    pub fn with_mistake(mut self, path: impl Into<String>, message: impl Into<String>) -> Self {
        let code = self.0.code.name();
        self.0.errors.push(InputError {
            path: cut(path.into()),
            code: code.into(),
            message: cut(message.into()),
        });
        self
    }

    /// A place where a document does not fit its collection's schema, with the keyword that says
    /// so.
    pub fn with_violation(mut self, path: String, keyword: String, message: String) -> Self {
        self.0.errors.push(InputError { path, code: keyword.into(), message });
        self
    }

    /// Puts where in the request the problem was found before its detail.
    pub fn prefixed(mut self, place: &str) -> Self {
        self.0.detail.insert_str(0, place);
        self
    }

    /// Adds what to do to the end of the problem's detail.
    pub fn advising(mut self, advice: &str) -> Self {
        self.0.detail.push_str("; ");
        self.0.detail.push_str(advice);
        self
    }

    /// Puts the places of its mistakes below `path`.
    pub fn under_path(mut self, path: &str) -> Self {
        for mistake in &mut self.0.errors {
            mistake.path.insert_str(0, path);
        }
        self
    }

    /// Adds a member of the problem's own.
    pub fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.0.extra.insert(name.to_owned(), value.into());
        self
    }

    /// Tells the client how long to wait before it retries.
    pub fn with_retry_after(mut self, after: Option<Duration>) -> Self {
        let ms = after.map(|after| u64::try_from(after.as_millis()).unwrap_or(u64::MAX));
        self.0.retry_after_ms = ms.or(self.0.retry_after_ms);
        self
    }

    /// The revision at which this was found.
    pub fn at_revision(self, revision: u64) -> Self {
        self.at(ReadRevision::revision(revision))
    }

    /// The read that found this.
    pub fn at(mut self, at: ReadRevision) -> Self {
        self.0.at = Some(at);
        self
    }

    pub(crate) fn with_cause(mut self, cause: impl ToString) -> Self {
        self.0.cause = Some(cause.to_string());
        self
    }

    /// Renders the problem for clients that read another form than RFC 9457.
    pub fn in_form(mut self, form: ProblemRenderer) -> Self {
        self.0.form = Some(form);
        self
    }

    /// The form that it is rendered in, if not that of RFC 9457.
    pub fn form(&self) -> Option<ProblemRenderer> {
        self.0.form
    }

    /// The code.
    pub fn code(&self) -> Code {
        self.0.code
    }

    /// Sets the facts behind the message.
    pub fn with_reason(mut self, reason: Option<ReasonKind>) -> Self {
        self.0.reason = reason;
        self
    }

    /// The facts behind the message, or behind the first of several violations.
    pub fn reason(&self) -> Option<&ReasonKind> {
        self.0.reason.as_ref()
    }

    /// Details of this case.
    pub fn detail(&self) -> &str {
        &self.0.detail
    }

    /// A member of the problem's own.
    pub fn member(&self, name: &str) -> Option<&Value> {
        self.0.extra.get(name)
    }

    /// A `limit` for which there is time, where this was said of a page for which there was none;
    /// else 0.
    pub fn page_items(&self) -> usize {
        let items = self.member("page_items").and_then(Value::as_u64);
        items.and_then(|items| usize::try_from(items).ok()).unwrap_or_default()
    }

    /// The value of the `Retry-After` header, if there is one.
    pub fn retry_after_seconds(&self) -> Option<u64> {
        self.0.retry_after_ms.map(|ms| ms.div_ceil(1_000))
    }

    /// The cause, for the log only.
    pub fn cause(&self) -> Option<&str> {
        self.0.cause.as_deref()
    }

    /// The mistakes within the request.
    pub fn mistakes(&self) -> &[InputError] {
        &self.0.errors
    }

    /// Responds with `status` instead of the code's status, unless one has been chosen already.
    pub fn with_status(mut self, status: u16) -> Self {
        self.0.status.get_or_insert(status);
        self
    }

    /// Whether the cluster has failed, so that a write may or may not have happened. Nearly full
    /// disks also have a 5xx status, but are an ordinary refusal.
    pub fn is_cluster_failure(&self) -> bool {
        self.status().is_server_error() && self.code() != Code::StorageFull
    }

    /// The status of the response.
    pub fn status(&self) -> StatusCode {
        let status = self.0.status.or_else(|| self.find_sql_status());
        StatusCode::from_u16(status.unwrap_or(self.0.code.status()))
            .unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }

    /// The body.
    pub fn to_json(&self, request_id: Option<&str>) -> Value {
        let inner = &self.0;
        let mut body = Map::new();
        body.insert("type".into(), format!("urn:aerodb:error:{}", inner.code.name()).into());
        body.insert("title".into(), inner.code.title().into());
        body.insert("status".into(), self.status().as_u16().into());
        body.insert("code".into(), inner.code.name().into());
        body.insert("detail".into(), inner.detail.as_str().into());
        if let Some(request_id) = request_id {
            body.insert("request_id".into(), request_id.into());
        }
        if !inner.errors.is_empty() {
            body.insert("errors".into(), serde_json::to_value(&inner.errors).unwrap_or_default());
        }
        if let Some(ms) = inner.retry_after_ms {
            body.insert("retry_after_ms".into(), ms.into());
        }
        body.extend(inner.extra.clone());
        Value::Object(body)
    }

    /// The answer, with the request's id in its body.
    pub fn render(&self, request_id: &str) -> Response {
        let (body, content_type) = match self.0.form {
            Some(form) => (form(self), "application/json"),
            None => (self.to_json(Some(request_id)), "application/problem+json"),
        };
        let mut response = Response::new(Body::from(body.to_string()));
        *response.status_mut() = self.status();
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        if let Some(seconds) = self.retry_after_seconds() {
            headers.insert(header::RETRY_AFTER, HeaderValue::from(seconds));
        }
        if self.0.code == Code::Unauthorized || self.0.status == Some(401) {
            headers.insert(
                header::WWW_AUTHENTICATE,
                HeaderValue::from_static("Bearer realm=\"aerodb\""),
            );
        }
        if let Some(at) = self.0.at {
            at.write(headers);
        }
        response
    }
}

impl IntoResponse for Problem {
    /// A placeholder that carries the problem to `context`, which knows the request's id and
    /// renders it.
    fn into_response(self) -> Response {
        let mut response = self.status().into_response();
        response.extensions_mut().insert(self);
        response
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn error_codes_are_unique_and_well_formed() {
        let mut names = BTreeSet::new();
        for &code in Code::ALL {
            assert!(names.insert(code.name()), "{} comes twice", code.name());
            assert!(
                code.name()
                    .bytes()
                    .all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_'),
                "{code:?}"
            );
            assert!((400..600).contains(&code.status()), "{code:?}");
            assert!(!code.title().is_empty() && code.meaning().ends_with('.'), "{code:?}");
            assert_eq!(Code::from_name(code.name()), Some(code));
        }
    }

    /// A runtime that has ended begins no read any more: that is the node's end, not a fault inside
    /// of it.
    #[test]
    fn shutdown_during_a_read_is_not_an_internal_error() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let panicked =
            runtime.block_on(runtime.spawn_blocking(|| panic!("on purpose"))).unwrap_err();
        assert_eq!(Problem::from_join_error(panicked).code(), Code::Internal);

        let node = runtime.handle().clone();
        runtime.shutdown_background();
        let other = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let cut_off = other.block_on(node.spawn_blocking(|| ())).unwrap_err();
        assert_eq!(Problem::from_join_error(cut_off).code(), Code::ShuttingDown);
    }

    #[test]
    fn problems_have_the_published_members() {
        let problem = Problem::parameter("limit", "at least 1");
        assert_eq!(
            problem.to_json(Some("r1")),
            serde_json::json!({
                "type": "urn:aerodb:error:invalid_parameter",
                "title": "Invalid parameter",
                "status": 400,
                "code": "invalid_parameter",
                "detail": "limit: at least 1",
                "request_id": "r1",
                "errors": [{"path": "limit", "code": "invalid_parameter", "message": "at least 1"}],
            })
        );
    }

    #[test]
    fn retry_after_is_in_every_503() {
        for &code in Code::ALL.iter().filter(|code| code.status() == 503) {
            let answer = Problem::new(code, "").with_retry_after(None).render("r");
            assert!(answer.headers().contains_key("retry-after"), "{code:?}");
        }
        let answer = Problem::new(Code::NoLeader, "")
            .with_retry_after(Some(Duration::from_millis(1_200)))
            .render("r");
        assert_eq!(answer.headers()["retry-after"], "2");
    }

    #[test]
    fn internal_errors_hide_their_cause() {
        let problem = Problem::internal("/var/lib/aerodb/state/000012.sst: checksum mismatch");
        let body = problem.to_json(Some("r")).to_string();
        assert!(
            !body.contains("sst") && problem.cause().is_some_and(|cause| cause.contains("sst"))
        );
    }
}
