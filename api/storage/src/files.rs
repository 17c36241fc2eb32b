//! Buckets and objects, for all protocols of this service.

use std::ops::Range;
use std::sync::Arc;

use aerodb_engine::StateView;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_proto::precondition::Kind as Condition;
use aerodb_proto::{Outcome, outcome};
use aerodb_raft::ReadConsistency;
use bytes::Bytes;
use futures::Stream;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::bucket::{self, BUCKETS, Bucket};
use super::conditions::{DeletionResults, ObjectDeletion, WriteConditions};
use super::error::{StorageFailure, StorageResult};
use super::object::{OBJECTS, StoredObject, document_id, without_empty_folders};
use super::rights::StorageRights;
use super::stores::count_store_buckets;
use super::usage::UsageChange;
use aerodb_api_blobs::{CHUNK_BYTES_MAX, OBJECT_STORES, RemoteStore, UploadId, end_upload};
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::budget::{self, BodyReservation, SMALL_RESPONSE_BYTES};
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::route::record_bucket;

/// Attempts of a write that conflicts with other writes.
pub(super) const ATTEMPTS_MAX: usize = 20;
/// Objects that are deleted in one write.
const DELETED_TOGETHER_MAX: usize = 250;

/// The files, as one caller may see and change them. Cheap to make.
#[derive(Clone)]
pub(crate) struct FileAccess {
    pub(super) state: ApiState,
    /// `None`: the request is authorised in another way.
    pub(super) caller: Option<Caller>,
    /// Owner of new objects if there is no caller.
    owner: Option<String>,
    /// Names are taken as they are: `a//b` is not `a/b`.
    exact_names: bool,
    /// The body of the request, which an upload frees chunk by chunk.
    pub(super) body: BodyReservation,
}

/// Where the content of a new object comes from. It is there until the object is.
#[derive(Clone, Copy)]
pub(super) enum ContentSource<'a> {
    /// An upload, which ends with it.
    Upload(UploadId),
    /// Another object.
    Copied(&'a StoredObject),
    /// Another object, which goes with it. An upload ends as well if it brought the content to
    /// another store.
    Moved(&'a StoredObject, Option<UploadId>),
}

impl<'a> ContentSource<'a> {
    /// The object that is moved, if this is a move.
    pub(super) fn moved(self) -> Option<&'a StoredObject> {
        if let Self::Moved(from, _) = self { Some(from) } else { None }
    }
}

/// When a new object may take the place of another.
#[derive(Clone, Debug, Default)]
pub(super) struct ReplacementRules {
    /// It may at all.
    pub(super) upsert: bool,
    /// Those of the request.
    pub(super) conditions: WriteConditions,
}

impl FileAccess {
    pub(crate) fn new(state: &ApiState, caller: &Caller) -> Self {
        Self {
            state: state.clone(),
            caller: Some(caller.clone()),
            owner: None,
            exact_names: false,
            body: BodyReservation::current(),
        }
    }

    /// The files without a caller: no policy applies. New objects belong to `owner`.
    pub(crate) fn trusted(state: &ApiState, owner: Option<String>) -> Self {
        Self {
            state: state.clone(),
            caller: None,
            owner,
            exact_names: false,
            body: BodyReservation::current(),
        }
    }

    /// New objects belong to `owner`, for an operator who moves files of others.
    pub(super) fn for_owner(self, owner: Option<String>) -> Self {
        Self { owner, ..self }
    }

    /// Takes names exactly, for a protocol in which every slash of a name counts.
    pub(super) fn with_exact_names(self) -> Self {
        Self { exact_names: true, ..self }
    }

    /// The object that a caller calls `name`. Clients leave out empty folders when they upload, and
    /// not when they ask.
    fn named(
        &self,
        view: &StateView,
        bucket: &str,
        name: &str,
    ) -> StorageResult<Option<StoredObject>> {
        match object_in(view, bucket, name)? {
            None if !self.exact_names && without_empty_folders(name) != name => {
                object_in(view, bucket, &without_empty_folders(name))
            }
            found => Ok(found),
        }
    }

    /// The caller's id, as stored in an upload.
    pub(super) fn caller_id(&self) -> &str {
        self.caller.as_ref().map_or("", Caller::id)
    }

    /// Owner of new objects.
    pub(super) fn owner(&self, rights: &StorageRights) -> Option<String> {
        self.owner.clone().or_else(|| rights.user().map(str::to_owned))
    }

    /// Writes for the caller, which must still have access then.
    pub(super) async fn write_as_caller(
        &self,
        write: SystemWrite,
    ) -> StorageResult<Outcome, Problem> {
        self.state.write_as_service(write, self.caller.as_ref()).await
    }

    /// Linearizable view, with everything that any client was told before now, and the caller's
    /// rights.
    pub(super) async fn read(&self) -> StorageResult<(Arc<StateView>, StorageRights)> {
        let Some(caller) = &self.caller else {
            let view = self.state.fresh(ReadConsistency::Linearizable).await?.view;
            let rights = StorageRights::all();
            return Ok((view, rights));
        };
        let (view, _) = self.state.read(caller, ReadConsistency::Linearizable).await?;
        let rights = StorageRights::of(&self.state, caller, &view).await?;
        Ok((view, rights))
    }

    /// The object `name` of a bucket. One that the caller may not read is not there.
    pub(crate) async fn find(&self, bucket: &str, name: &str) -> StorageResult<StoredObject> {
        let (view, rights) = self.read().await?;
        let bucket = bucket_in(&view, bucket)?;
        let object = self.named(&view, &bucket.id, name)?.ok_or_else(StorageFailure::no_object)?;
        if rights.reads(&bucket, &object).await? {
            Ok(object)
        } else {
            Err(StorageFailure::no_object())
        }
    }

    /// The object `name` of a public bucket, for every client.
    pub(super) async fn find_public(
        &self,
        bucket: &str,
        name: &str,
    ) -> StorageResult<StoredObject> {
        let (view, _) = self.read().await?;
        let bucket = bucket_in(&view, bucket)?;
        // As if there were none: strangers learn nothing of private buckets.
        if !bucket.public {
            return Err(StorageFailure::no_bucket());
        }
        self.named(&view, &bucket.id, name)?.ok_or_else(StorageFailure::no_object)
    }

    /// The bytes of `range` of an object, verified.
    pub(crate) async fn open(
        &self,
        object: &StoredObject,
        range: Range<u64>,
    ) -> StorageResult<impl Stream<Item = std::io::Result<Bytes>> + Send + use<>> {
        let bytes = usize::try_from(range.end - range.start).unwrap_or(usize::MAX);
        if bytes > SMALL_RESPONSE_BYTES {
            // Whole chunks are read: the one that is being sent, and the next one.
            let size = usize::try_from(object.size()).unwrap_or(usize::MAX);
            let held = (bytes.min(CHUNK_BYTES_MAX) + CHUNK_BYTES_MAX).min(size);
            budget::response_reservation(&self.state.front().budgets().downloads)
                .grow(held)
                .await?;
        }
        Ok(self.state.content().open(&object.content, range).await?)
    }

    /// Writes an object's document: in one command with the end of its upload, and with what its
    /// bucket and its owner use. `rules` are checked against the revision that the command
    /// replaces.
    pub(super) async fn place(
        &self,
        new: StoredObject,
        rules: &ReplacementRules,
        source: ContentSource<'_>,
    ) -> StorageResult<StoredObject> {
        let id = document_id(&new.bucket_id, &new.name);
        for _ in 0..ATTEMPTS_MAX {
            let (view, rights) = self.read().await?;
            let bucket = bucket_in(&view, &new.bucket_id)?;
            // The bucket was deleted meanwhile, and created again with another store.
            if !new.content.place.is_in(bucket.store.as_deref()) {
                return Err(StorageFailure::no_bucket());
            }
            bucket.check(&new)?;
            let existing = object_in(&view, &new.bucket_id, &new.name)?;
            let mut document = new.clone();
            // A move keeps its charge, so that it succeeds with a full quota.
            if source.moved().is_none() {
                document.charge_metadata();
            }
            check_rights(&rights, &new, existing.as_ref(), rules.upsert, source.moved()).await?;
            rules.conditions.check_as(&rights, &bucket, existing.as_ref()).await?;
            let usage = change_of_usage(&document, existing.as_ref(), source);
            let unchanged = match &existing {
                Some(old) => {
                    document.object_id.clone_from(&old.object_id);
                    Condition::IfRevision(old.revision)
                }
                None => Condition::IfAbsent(true),
            };
            let write = SystemWrite::new();
            let write = match source {
                ContentSource::Upload(upload) => {
                    if !self.is_open(&view, upload)? {
                        return Err(StorageFailure::no_upload());
                    }
                    end_upload(write, upload)?
                }
                ContentSource::Copied(from) => {
                    let id = document_id(&from.bucket_id, &from.name);
                    write.get(&OBJECTS, &id)?.when(Condition::IfRevision(from.revision))
                }
                ContentSource::Moved(from, upload) => {
                    let write = match upload {
                        Some(upload) => end_upload(write, upload)?,
                        None => write,
                    };
                    let id = document_id(&from.bucket_id, &from.name);
                    write.delete(&OBJECTS, &id)?.when(Condition::IfRevision(from.revision))
                }
            };
            let write = usage.write(write, &view)?.put(&OBJECTS, &id, &document)?.when(unchanged);
            match self.write_as_caller(write).await {
                Ok(outcome) => {
                    let revision = outcome.revision;
                    let written = written(outcome, &id)?;
                    return match written.is_empty() {
                        true => Ok(StoredObject { revision, ..document }),
                        false => StoredObject::parse(written),
                    };
                }
                Err(problem) if is_race(&problem) => {}
                Err(problem) => return Err(problem.into()),
            }
            if let ContentSource::Copied(from) | ContentSource::Moved(from, _) = source {
                let (view, _) = self.read().await?;
                match object_in(&view, &from.bucket_id, &from.name)? {
                    None => return Err(StorageFailure::no_object()),
                    Some(now) if now.revision != from.revision => {
                        return Err(StorageFailure::source_changed());
                    }
                    Some(_) => {}
                }
            }
        }
        Err(contended().into())
    }

    /// Deletes objects. Those that are not there, or that the caller may not delete, are left out
    /// of the answer.
    pub(crate) async fn delete(
        &self,
        bucket: &str,
        names: &[String],
    ) -> StorageResult<Vec<StoredObject>> {
        let deletions: Vec<_> = names.iter().map(|name| ObjectDeletion::of(name)).collect();
        Ok(self.delete_if(bucket, &deletions).await?.deleted)
    }

    /// Deletes objects that are as their deletions have it when the write is decided.
    pub(crate) async fn delete_if(
        &self,
        bucket: &str,
        deletions: &[ObjectDeletion],
    ) -> StorageResult<DeletionResults> {
        let mut results = DeletionResults::default();
        for deletions in deletions.chunks(DELETED_TOGETHER_MAX) {
            let DeletionResults { deleted, refused } = self.delete_some(bucket, deletions).await?;
            results.deleted.extend(deleted);
            results.refused.extend(refused);
        }
        Ok(results)
    }

    async fn delete_some(
        &self,
        bucket: &str,
        deletions: &[ObjectDeletion],
    ) -> StorageResult<DeletionResults> {
        for _ in 0..ATTEMPTS_MAX {
            let (view, rights) = self.read().await?;
            let bucket = bucket_in(&view, bucket)?;
            let mut results = DeletionResults::default();
            let found = &mut results.deleted;
            for deletion in deletions {
                let object = self.named(&view, &bucket.id, &deletion.name)?;
                // One that the caller may not delete is not there.
                let object = match object {
                    Some(object) if rights.deletes(&object).await? => Some(object),
                    _ => None,
                };
                let checked = match &object {
                    // A condition must not tell what is hidden.
                    Some(object)
                        if deletion.if_match.is_some()
                            && !rights.reads(&bucket, object).await? =>
                    {
                        Err(StorageFailure::precondition_failed())
                    }
                    object => deletion.check(object.as_ref()),
                };
                if let Err(failure) = checked {
                    results.refused.push((deletion.name.clone(), failure));
                } else if let Some(object) = object
                    && !found.iter().any(|other| other.name == object.name)
                {
                    found.push(object);
                }
            }
            if found.is_empty() {
                return Ok(results);
            }
            let (mut usage, mut write) = (UsageChange::default(), SystemWrite::new());
            for object in &*found {
                usage.subtract(object);
                let id = document_id(&object.bucket_id, &object.name);
                write = write.delete(&OBJECTS, &id)?.when(Condition::IfRevision(object.revision));
            }
            match self.write_as_caller(usage.write(write, &view)?).await {
                Ok(_) => return Ok(results),
                Err(problem) if is_race(&problem) => {}
                Err(problem) => return Err(problem.into()),
            }
        }
        Err(contended().into())
    }

    /// A bucket.
    pub(crate) async fn bucket(&self, id: &str) -> StorageResult<Bucket> {
        let (view, rights) = self.read().await?;
        rights.check_operator().map_err(|_| StorageFailure::no_bucket())?;
        bucket_in(&view, id)
    }

    /// All buckets, by name.
    pub(crate) async fn buckets(&self) -> StorageResult<Vec<Bucket>> {
        let (view, rights) = self.read().await?;
        if !rights.is_operator() {
            return Ok(Vec::new());
        }
        self.state
            .blocking(move |expired| list_documents(&view, &BUCKETS, expired))
            .await?
            .into_iter()
            .map(parse)
            .collect()
    }

    /// Makes a bucket. `store` of the new one is the name of an object store.
    pub(crate) async fn create_bucket(&self, mut new: Bucket) -> StorageResult<Bucket> {
        bucket::check_name(&new.id)?;
        let (view, rights) = self.read().await?;
        rights.check_operator()?;
        new.owner = self.owner(&rights);
        new.changed_at = aerodb_engine::rfc3339(self.state.now_ms());
        if let Some(name) = new.store.take() {
            let store: Option<RemoteStore> = find_document(&view, &OBJECT_STORES, &name)?;
            let store = store.ok_or_else(|| {
                StorageFailure::invalid(format!(
                    "store: object store {name:?} not found: add it to \
                     /admin/storage/stores first"
                ))
            })?;
            new.store = Some(store.key());
        }
        let mut write = SystemWrite::new().insert(&BUCKETS, &new.id, &new)?;
        if let Some(store) = &new.store {
            write = count_store_buckets(write, store, 1)?;
        }
        match self
            .write_as_caller(self.noted(
                write,
                "bucket_created",
                &new.id,
                json!({ "public": new.public }),
            )?)
            .await
        {
            Ok(outcome) => match written(outcome, &new.id)? {
                written if written.is_empty() => Ok(new),
                written => parse(written),
            },
            Err(problem) if problem.code() == Code::AlreadyExists => {
                Err(StorageFailure::bucket_exists())
            }
            Err(problem) => Err(problem.into()),
        }
    }

    /// Changes the settings of a bucket.
    pub(super) async fn change_bucket(
        &self,
        id: &str,
        change: impl Fn(Bucket) -> StorageResult<Bucket>,
    ) -> StorageResult<()> {
        let (view, rights) = self.read().await?;
        rights.check_operator()?;
        let new = change(bucket_in(&view, id)?)?;
        // A patch, because uploads change the usage in this document concurrently.
        let changed_at = aerodb_engine::rfc3339(self.state.now_ms());
        let patch = Bucket { changed_at, ..new }.settings_patch();
        let write = SystemWrite::new().patch(&BUCKETS, id, &patch)?;
        match self
            .write_as_caller(self.noted(write, "bucket_changed", id, patch["$set"].clone())?)
            .await
        {
            Err(problem) if problem.code() == Code::NotFound => Err(StorageFailure::no_bucket()),
            other => Ok(other.map(drop)?),
        }
    }

    /// Deletes an empty bucket.
    pub(crate) async fn delete_bucket(&self, id: &str) -> StorageResult<()> {
        let (view, rights) = self.read().await?;
        rights.check_operator()?;
        let bucket = bucket_in(&view, id)?;
        // Another one of this name may have another store.
        let is_empty = json!({ "objects": 0, "store": { "$eq": bucket.store } });
        let is_empty = Condition::IfMatches(is_empty.to_string().into());
        let mut write = SystemWrite::new().delete(&BUCKETS, id)?.when(is_empty);
        if let Some(store) = &bucket.store {
            write = count_store_buckets(write, store, -1)?;
        }
        match self.write_as_caller(self.noted(write, "bucket_deleted", id, Value::Null)?).await {
            Err(problem) if problem.code() == Code::Conflict => {
                Err(StorageFailure::bucket_not_empty())
            }
            Err(problem) if problem.code() == Code::NotFound => Err(StorageFailure::no_bucket()),
            other => Ok(other.map(drop)?),
        }
    }

    /// `write` with an entry of the audit log, if there is a caller.
    fn noted(
        &self,
        write: SystemWrite,
        action: &str,
        bucket: &str,
        detail: Value,
    ) -> StorageResult<SystemWrite> {
        match &self.caller {
            Some(caller) => Ok(with_audit_entry(write, caller, action, bucket, detail)?),
            None => Ok(write),
        }
    }

    fn is_open(&self, view: &StateView, upload: UploadId) -> StorageResult<bool> {
        Ok(find_document::<Value>(
            view,
            &aerodb_api_blobs::UPLOADS,
            &upload.document.simple().to_string(),
        )?
        .is_some())
    }
}

/// Refuses an object that the caller may not write, or whose name is taken. Authorization comes
/// first, so that a caller who may not write does not learn which names exist.
pub(super) async fn check_rights(
    rights: &StorageRights,
    new: &StoredObject,
    existing: Option<&StoredObject>,
    upsert: bool,
    moved: Option<&StoredObject>,
) -> StorageResult<()> {
    match moved {
        Some(from) => rights.check_update(from, new).await?,
        None if upsert => return rights.check_upsert(existing, new).await,
        None => rights.check_insert(new).await?,
    }
    if existing.is_some() { Err(StorageFailure::object_exists()) } else { Ok(()) }
}

/// The change of usage when `new` takes the place of `existing`.
pub(super) fn change_of_usage(
    new: &StoredObject,
    existing: Option<&StoredObject>,
    source: ContentSource<'_>,
) -> UsageChange {
    let mut usage = UsageChange::default();
    usage.add(new);
    existing.into_iter().chain(source.moved()).for_each(|gone| usage.subtract(gone));
    usage
}

/// Whether a concurrent write was faster.
pub(super) fn is_race(problem: &Problem) -> bool {
    matches!(problem.code(), Code::Conflict | Code::AlreadyExists | Code::NotFound)
}

pub(super) fn contended() -> Problem {
    Problem::new(Code::Overloaded, "the files are being modified concurrently: retry the request")
}

/// The document `id` as a write has left it. Empty if the outcome had to be asked for again, and
/// the document has changed since.
fn written(outcome: Outcome, id: &str) -> StorageResult<Bytes> {
    let Some(outcome::Result::Transacted(done)) = outcome.result else {
        return Err(Problem::internal("a file write returned an unexpected outcome").into());
    };
    let documents = done.operations.into_iter().filter_map(|operation| operation.document);
    let document = documents.into_iter().rfind(|document| document.id == id);
    Ok(document
        .ok_or_else(|| {
            Problem::internal("the outcome of a file write does not include its document")
        })?
        .body)
}

/// `failure` for routes that answer with problems.
pub(super) fn problem(failure: StorageFailure) -> Problem {
    match failure {
        StorageFailure::Problem(problem) => problem,
        StorageFailure::Refused(_) => Problem::internal(failure.message()),
    }
}

pub(super) fn parse<T: DeserializeOwned>(document: Bytes) -> StorageResult<T> {
    Ok(serde_json::from_slice(&document).map_err(Problem::internal)?)
}

/// The document `id` of a system collection.
pub(super) fn find_document<T: DeserializeOwned>(
    view: &StateView,
    collection: &SystemCollection,
    id: &str,
) -> StorageResult<Option<T>> {
    let Some(collection) = view.system_collection(collection.name) else { return Ok(None) };
    view.get(&collection, id)?.map(|stored| parse(stored.body)).transpose()
}

pub(super) fn bucket_in(view: &StateView, id: &str) -> StorageResult<Bucket> {
    let bucket = find_document(view, &BUCKETS, id)?.ok_or_else(StorageFailure::no_bucket)?;
    record_bucket(id);
    Ok(bucket)
}

pub(super) fn object_in(
    view: &StateView,
    bucket: &str,
    name: &str,
) -> StorageResult<Option<StoredObject>> {
    let Some(objects) = view.system_collection(OBJECTS.name) else { return Ok(None) };
    view.get(&objects, &document_id(bucket, name))?
        .map(|stored| StoredObject::parse(stored.body))
        .transpose()
}

/// All documents of a system collection that has no more than a few thousand.
pub(super) fn list_documents(
    view: &StateView,
    collection: &SystemCollection,
    expired: &(dyn Fn() -> bool + Sync),
) -> std::result::Result<Vec<Bytes>, aerodb_engine::view::QueryError> {
    use aerodb_engine::view::ListQuery;
    let Some(collection) = view.system_collection(collection.name) else { return Ok(Vec::new()) };
    let mut query = ListQuery::of(1_000);
    let mut found = Vec::new();
    loop {
        let page = view.list(&collection, &query, expired)?;
        found.extend(page.items);
        query.cursor = page.next_cursor;
        if query.cursor.is_none() {
            return Ok(found);
        }
    }
}
