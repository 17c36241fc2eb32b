//! `POST /offline/v1/{collection}/push`: changes that a client made to its copy.
//!
//! Each change is one command, together with the client's record. A change that comes again,
//! however late, is found there and not done twice.

use std::collections::{BTreeMap, HashMap};

use aerodb_engine::credential::{AccessOperation, Principal};
use aerodb_engine::json::Value;
use aerodb_engine::prepare::{self, SystemWrite};
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;
use proto::command::Op;
use proto::operation::Action;
use proto::precondition::Kind as Condition;
use serde::Serialize;
use utoipa::ToSchema;

use super::client_record::{CLIENTS, ClientRecord, record_id};
use super::drawn_ids::{DrawnIds, has_counted_identity, inserted_ids, remembering};
use super::members::{BodyMembers, invalid};
use crate::routes::documents::transaction::TransactionOperation;
use aerodb_api_core::access::{check_revision_tests, new_id};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::request::path::CollectionPath;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Changes of one request: they are done one after the other.
const CHANGES_MAX: usize = 100;
/// Bytes of a client's name, and of a change's key.
const NAME_BYTES_MAX: usize = 128;

/// A client's local changes, in the order in which they were made.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only its schema is used")]
pub(crate) struct PushRequest {
    /// A client-generated ID for this local copy, such as a UUID.
    client: String,
    /// The ID of the user who owns the local copy, or null. A different caller receives 401.
    user: Option<String>,
    /// The `accepted` value of the previous response, or null for the first push.
    accepted: Option<String>,
    /// 1 to 100 changes.
    changes: Vec<PushedChange>,
}

/// Operations that are applied atomically.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only its schema is used")]
pub(crate) struct PushedChange {
    /// A unique client-generated key for this change, such as a UUID.
    key: String,
    /// Operations as in `POST /transactions`, without `collection`. An `if_revision` of 0 refers to
    /// the version written by an earlier change in this request.
    operations: Vec<TransactionOperation>,
}

/// The results of a push.
#[derive(Serialize, ToSchema)]
pub(crate) struct PushAnswer {
    /// One result per change, up to the first rejected one. Later changes are not attempted,
    /// because they may depend on it.
    results: Vec<PushResult>,
    /// The key of the client's last accepted change, or null if there is none.
    accepted: Option<String>,
}

/// The result of one change.
#[derive(Serialize, ToSchema)]
struct PushResult {
    key: String,
    /// Set if the change was applied: a pull up to this revision includes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<u64>,
    /// For collections with integer IDs, maps the client's temporary IDs to the assigned ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    ids: Option<BTreeMap<String, String>>,
    /// The error, if the change was rejected.
    #[schema(value_type = Option<Object>)]
    #[serde(skip_serializing_if = "Option::is_none")]
    refused: Option<serde_json::Value>,
}

/// Applies a client's local changes, each exactly once.
#[utoipa::path(
    post, path = "/offline/v1/{collection}/push", tag = "offline", operation_id = "pushChanges", security((), ("bearer" = ["user", "scoped"])),
    params(CollectionPath), request_body = PushRequest,
    responses((status = 200, body = PushAnswer), ProblemResponses)
)]
pub(super) async fn push(
    State(state): State<ApiState>,
    caller: Caller,
    CollectionPath(name): CollectionPath,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    state.acquire_write()?;
    let mut members =
        BodyMembers::read(&state, &parts.headers, body, ("changes", CHANGES_MAX)).await?;
    members.check_user(&caller)?;
    let client = members.take_text("client")?.unwrap_or_default();
    let accepted = members.take_text("accepted")?;
    let changes = members.take_items("changes", CHANGES_MAX)?.unwrap_or_default();
    members.finish()?;
    if client.is_empty() || client.len() > NAME_BYTES_MAX {
        return Err(invalid("client", "expected a client-generated ID of 1 to 128 bytes"));
    }
    let (keys, mut changes) = keyed(changes)?;

    // What this reads is as new as every accepted change of the client.
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let Some(collection) = view.collection(&name) else {
        return Err(Problem::collection_not_found(&name));
    };
    let record_id = record_id(&caller, &name, &client);
    let record = ClientRecord::read(&view, &record_id)?;
    if !record.is_continued(accepted.as_deref(), &keys) {
        let detail =
            "another device has pushed with this client ID: generate a new ID and push again";
        return Err(Problem::new(Code::ClientDiverged, detail));
    }
    let mut ids = match collection.integer_ids {
        true => DrawnIds::of(&changes),
        false => DrawnIds::default(),
    };
    ids.read(&view, &caller, &name)?;
    ids.read_referenced(&view, &caller, &mut changes)?;
    let who = caller.who(&view)?;
    // As long as there is a view, the storage frees nothing that it shows.
    drop(view);
    if collection.integer_ids {
        let done = keys.iter().position(|key| *key == record.accepted_key).map_or(0, |at| at + 1);
        ids.take_numbers(&state, &caller, &collection, &changes[done..]).await?;
    }
    let mut writer = ChangeWriter {
        state: &state,
        caller: &caller,
        who,
        collection: &name,
        record_id,
        record,
        keys: &keys,
        left: HashMap::new(),
        ids,
    };
    let mut results = Vec::with_capacity(changes.len());
    for (at, operations) in changes.into_iter().enumerate() {
        let (key, inserted) = (keys[at].clone(), inserted_ids(&operations));
        let done = match writer.record.has_first(&keys[at..]) {
            // The change itself has this revision or an earlier one.
            true => Ok(writer.record.revision),
            false => writer.write(at, operations).await,
        };
        match done {
            Ok(revision) => {
                let ids = writer.ids.given_ids(&inserted);
                results.push(PushResult { key, revision: Some(revision), ids, refused: None });
            }
            Err(problem) if is_final(&problem, &caller) => {
                let refused = Some(problem.to_json(None));
                results.push(PushResult { key, revision: None, ids: None, refused });
                break;
            }
            // The client hears what was done, and sends the rest again.
            Err(_) if !results.is_empty() => break,
            Err(problem) => return Err(problem),
        }
    }
    let accepted = Some(writer.record.accepted_key).filter(|key| !key.is_empty());
    serialized(StatusCode::OK, &PushAnswer { results, accepted })
}

/// The keys of the changes, and the operations of each.
fn keyed(changes: Vec<Value>) -> Result<(Vec<String>, Vec<Value>), Problem> {
    let (mut keys, mut operations) = (Vec::with_capacity(changes.len()), Vec::new());
    for change in changes {
        let mut members = BodyMembers::of(change)?;
        let key = members.take_text("key")?.unwrap_or_default();
        if key.is_empty() || key.len() > NAME_BYTES_MAX || keys.contains(&key) {
            return Err(invalid(
                "changes",
                "each change requires a unique `key` of 1 to 128 bytes",
            ));
        }
        operations.push(members.take("operations").unwrap_or_else(|| Value::from(Vec::new())));
        members.finish()?;
        keys.push(key);
    }
    match keys.is_empty() {
        true => Err(invalid("changes", "expected at least one change")),
        false => Ok((keys, operations)),
    }
}

/// Whether the change would be refused again. Otherwise the request is at fault, or the cluster.
fn is_final(problem: &Problem, caller: &Caller) -> bool {
    match problem.code() {
        // Of anonymous callers this is what policies say.
        Code::Unauthorized => caller.is_anonymous(),
        Code::SessionNotFound
        | Code::UserBanned
        | Code::SecondFactorRequired
        | Code::CollectionNotFound
        | Code::RateLimited
        | Code::RequestTimeout => false,
        code => (400..500).contains(&code.status()),
    }
}

/// Writes the changes of one client.
struct ChangeWriter<'a> {
    state: &'a ApiState,
    caller: &'a Caller,
    who: Principal,
    collection: &'a str,
    record_id: String,
    record: ClientRecord,
    /// Those of all changes of this request.
    keys: &'a [String],
    /// Revisions of the documents that changes of this request have written.
    left: HashMap<String, u64>,
    ids: DrawnIds,
}

impl ChangeWriter<'_> {
    /// Does the change at this place, and returns its revision.
    async fn write(&mut self, at: usize, operations: Value) -> Result<u64, Problem> {
        let refusal = match self.submit(at, operations).await {
            Err(problem) if is_final(&problem, self.caller) => problem,
            other => return other,
        };
        // An earlier request, whose answer the client did not get, may have done it meanwhile. This
        // one is then refused for what the change itself has done.
        let (view, _) = self.state.read(self.caller, ReadConsistency::Linearizable).await?;
        let record = ClientRecord::read(&view, &self.record_id)?;
        if !record.has_first(&self.keys[at..]) {
            return Err(match record.revision == self.record.revision {
                true => refusal,
                false => pushed_meanwhile(),
            });
        }
        self.record = record;
        self.ids.read(&view, self.caller, self.collection)?;
        Ok(self.record.revision)
    }

    /// Has the cluster decide a change, together with the client's record.
    async fn submit(&mut self, at: usize, mut operations: Value) -> Result<u64, Problem> {
        if let Some(revision) = self.ids.revision_of(&self.keys[at]) {
            return Ok(revision);
        }
        let inserted = inserted_ids(&operations);
        self.ids.replace_referenced(&mut operations, &inserted);
        let proto::Transaction { mut operations, mut generated_ids, .. } =
            self.operations(operations)?;
        // Only a reserved ID can go into a `GENERATED ALWAYS` key, so the leader must know them.
        let has_identity_key = has_counted_identity(&self.state.catalog(), self.collection);
        for (position, operation) in (0..).zip(&mut operations) {
            if let Some(id) = self.ids.document_id(&operation.id) {
                generated_ids.extend(has_identity_key.then_some(position));
                operation.id.clone_from(id);
            }
            self.check_rights(operation)?;
            let conditions = &operation.preconditions;
            check_revision_tests(self.state, self.caller, self.collection, conditions, 0)?;
            self.follow_earlier_changes(operation);
        }
        let ids: Vec<String> = operations.iter().map(|operation| operation.id.clone()).collect();
        let record = ClientRecord::of(&self.keys[at], self.state.now_ms());
        let unchanged = match self.record.revision {
            0 => Condition::IfAbsent(true),
            revision => Condition::IfRevision(revision),
        };
        let write = SystemWrite::new().put(&CLIENTS, &self.record_id, &record)?.when(unchanged);
        let given = self.ids.to_remember(&inserted, &record);
        let mut write = remembering(write, &given, self.caller, self.collection)?.message();
        write.under_policies.push(self.collection.to_owned());
        let transaction = write.transaction.get_or_insert_default();
        // First, so that a refusal names them by their places in the change.
        transaction.operations.splice(0..0, operations);
        generated_ids.sort_unstable();
        transaction.generated_ids = generated_ids;
        let command = proto::Command { op: Some(Op::System(write)), ..Default::default() };
        let caller = self.caller.for_next_write();
        let outcome = match self.state.submit(&caller, command).await {
            // Another request of this client came first: its next one finds out what was done.
            Err(problem)
                if matches!(problem.code(), Code::Conflict | Code::AlreadyExists)
                    && place(&problem).is_some_and(|place| place >= ids.len()) =>
            {
                return Err(pushed_meanwhile());
            }
            outcome => outcome?,
        };
        let Some(proto::outcome::Result::Transacted(done)) = outcome.result else {
            return Err(Problem::internal("unexpected outcome for a pushed change"));
        };
        for (id, operated) in ids.into_iter().zip(&done.operations) {
            let Some(document) = &operated.document else {
                self.left.remove(&id);
                continue;
            };
            self.left.insert(document.id.clone(), document.revision);
        }
        self.ids.remember(given, outcome.revision);
        self.record = ClientRecord { revision: outcome.revision, ..record };
        Ok(outcome.revision)
    }

    /// The operations of a change, read as those of a transaction.
    fn operations(&self, operations: Value) -> Result<proto::Transaction, Problem> {
        let operations = match operations {
            Value::Array(items) => Value::from(
                items
                    .into_iter()
                    .map(|item| in_collection(item, self.collection))
                    .collect::<Vec<_>>(),
            ),
            other => other,
        };
        let body = Value::Object(vec![("operations".to_owned(), operations)]).to_bytes();
        Ok(prepare::transaction(&body, &mut new_id, self.state.limits())?)
    }

    /// Policies bind users where the change is decided. Scoped keys and operators are checked here.
    fn check_rights(&self, operation: &proto::Operation) -> Result<(), Problem> {
        use AccessOperation::{Delete, Insert, Select, Update};
        let needed: &[AccessOperation] = match &operation.action {
            Some(Action::Insert(_)) => &[Insert],
            Some(Action::Put(_)) => &[Insert, Update],
            Some(Action::Patch(_)) => &[Update],
            Some(Action::PatchOrCreate(_)) => &[Insert, Update],
            Some(Action::Delete(_)) => &[Delete],
            Some(Action::Get(_)) | None => &[Select],
        };
        needed.iter().try_for_each(|right| self.caller.check(&self.who, *right, self.collection))
    }

    /// A client cannot know the revisions that earlier changes of its request get.
    fn follow_earlier_changes(&self, operation: &mut proto::Operation) {
        let Some(left) = self.left.get(&operation.id) else { return };
        for condition in &mut operation.preconditions {
            if let Some(Condition::IfRevision(revision)) = &mut condition.kind
                && *revision == 0
            {
                *revision = *left;
            }
        }
    }
}

/// Another request under the client's name has written its record: the next one tells which.
fn pushed_meanwhile() -> Problem {
    Problem::new(Code::Overloaded, "another push from this client is in progress: retry the push")
}

/// An operation that names its collection.
fn in_collection(operation: Value, collection: &str) -> Value {
    match operation {
        Value::Object(mut members) => {
            members.push(("collection".to_owned(), Value::from(collection)));
            Value::Object(members)
        }
        other => other,
    }
}

/// The place of the operation that was refused.
fn place(problem: &Problem) -> Option<usize> {
    problem.member("index")?.as_u64().and_then(|index| usize::try_from(index).ok())
}
