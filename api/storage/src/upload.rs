//! Uploads. One that is resumed goes on at any node: how much of it is stored stands in its
//! document, and is true on a majority of the disks.

mod quota;
mod whole;

use std::time::{Duration, Instant};

use aerodb_engine::prepare::SystemWrite;
use aerodb_proto::precondition::Kind as Condition;
use bytes::Bytes;
use futures::Stream;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::conditions::WriteConditions;
use super::error::{StorageFailure, StorageResult};
use super::files::{
    ContentSource, FileAccess, ReplacementRules, bucket_in, check_rights, find_document, object_in,
};
use super::object::{StoredObject, check_metadata, check_name, user_metadata_bytes};
use aerodb_api_blobs::{ChunkList, ContentLocation, ContentRef, UPLOADS, UploadId, next_part};
use aerodb_api_http::error::{Code, Problem};
pub(super) use quota::{UploadStage, UploadTarget};

/// Bytes of one object, whatever its bucket says.
pub(crate) const OBJECT_BYTES_MAX: u64 = 512 << 30;
/// How often the progress of an upload is written down.
const NOTED_EVERY: Duration = Duration::from_secs(1);
/// Bytes of an upload that count against quotas together: before they arrive, or afterwards if its
/// length is unknown.
pub(crate) const COUNTED_BYTES: u64 = 8 << 20;

/// Properties of the object that an upload creates.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ObjectProperties {
    pub content_type: Option<String>,
    pub(crate) cache_control: Option<String>,
    /// How the bytes are encoded, such as `gzip`; an empty text for not at all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) content_encoding: Option<String>,
    /// An object, or nothing.
    pub metadata: Option<Value>,
    /// Replaces an object of the same name.
    #[serde(default)]
    pub upsert: bool,
    /// How long it is to be, if that is known.
    pub size: Option<u64>,
    /// `Upload-Metadata` of a resumable upload, which its client can ask for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) upload_metadata: Option<String>,
    /// Those of the request that ends the upload.
    #[serde(skip)]
    pub(crate) conditions: WriteConditions,
}

impl ObjectProperties {
    /// Refuses what no object can have.
    pub(super) fn check(&self) -> StorageResult<()> {
        check_metadata(self.metadata.as_ref().unwrap_or(&Value::Null))?;
        for (name, value) in [
            ("content type", &self.content_type),
            ("cache control", &self.cache_control),
            ("content encoding", &self.content_encoding),
        ] {
            let is_header =
                |text: &String| text.len() <= 1_000 && http::HeaderValue::from_str(text).is_ok();
            if !value.as_ref().is_none_or(is_header) {
                return Err(StorageFailure::invalid(format!(
                    "{name}: expected a valid header value of at most 1000 characters"
                )));
            }
        }
        Ok(())
    }

    /// Gives `object` what these name.
    pub(super) fn apply(&self, object: &mut StoredObject) {
        if let Some(content_type) = &self.content_type {
            object.content_type.clone_from(content_type);
        }
        if let Some(cache_control) = &self.cache_control {
            object.cache_control.clone_from(cache_control);
        }
        if let Some(encoding) = &self.content_encoding {
            object.set_content_encoding(encoding);
        }
        if let Some(metadata) = &self.metadata {
            object.metadata.clone_from(metadata);
        }
    }
}

/// The document of an upload.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct UploadDocument {
    #[serde(rename = "_revision", default, skip_serializing)]
    revision: u64,
    #[serde(default, skip_serializing)]
    expires_at: String,
    bucket_id: String,
    name: String,
    properties: ObjectProperties,
    /// Bytes that it may have.
    bytes_max: u64,
    /// Id of the user that the object will belong to.
    owner: Option<String>,
    /// The caller that may continue it.
    caller: String,
    lifetime_ms: u64,
    /// Where the bucket keeps its files.
    #[serde(default)]
    place: ContentLocation,
    /// The part that is stored.
    received: Option<ContentRef>,
    /// Bytes that count against quotas until it ends: what has arrived, or is about to.
    #[serde(default)]
    arriving_bytes: u64,
    /// The revision at which it was admitted.
    #[serde(default)]
    admitted_at: u64,
}

/// How many requests an upload can take.
#[derive(Clone, Copy)]
enum UploadKind {
    /// Later requests can continue it on any node, so its document has all its properties.
    Resumable,
    /// The request that begins it also ends it. Its first bytes count against quotas at once.
    SingleRequest,
}

/// An upload that has not ended.
#[derive(Clone)]
pub(crate) struct Upload {
    files: FileAccess,
    id: UploadId,
    begun: UploadDocument,
}

/// How an upload ends.
#[derive(Debug, Default)]
pub(crate) struct UploadCompletion {
    /// The chunks in their order; `None`: what [`Upload::append`] brought.
    pub(crate) chunks: Option<ChunkList>,
    /// The object's tag, without quotes. Clients take one of 32 hexadecimal digits for the MD5.
    pub etag: Option<String>,
    /// Data of a protocol for the object.
    pub more: Option<Value>,
}

impl FileAccess {
    /// Begins an upload. Limits of the bucket and policies are checked here, before the body is
    /// read. Without an end it is forgotten after `lifetime`.
    pub(crate) async fn begin(
        &self,
        bucket: &str,
        name: &str,
        properties: ObjectProperties,
        lifetime: Duration,
    ) -> StorageResult<Upload> {
        self.begin_as(UploadKind::Resumable, bucket, name, properties, lifetime).await
    }

    async fn begin_as(
        &self,
        kind: UploadKind,
        bucket: &str,
        name: &str,
        properties: ObjectProperties,
        lifetime: Duration,
    ) -> StorageResult<Upload> {
        let mut begun = self.admitted(bucket, name, properties, lifetime).await?;
        let size = begun.properties.size.unwrap_or(0);
        let metadata_bytes = begun.metadata_bytes();
        begun.arriving_bytes = match kind {
            UploadKind::Resumable => metadata_bytes,
            UploadKind::SingleRequest => metadata_bytes + size.min(COUNTED_BYTES),
        };
        let mut stored = begun.clone();
        if matches!(kind, UploadKind::SingleRequest) {
            // The request keeps the metadata in memory. Replicate it only once, with the object.
            stored.properties.metadata = None;
        }
        let document = serde_json::to_value(stored).map_err(Problem::internal)?;
        let id = self.state.content().begin(document, lifetime).await?;
        let upload = Upload {
            files: self.clone(),
            id,
            begun: UploadDocument { revision: id.revision, ..begun },
        };
        let bytes = size + metadata_bytes;
        if bytes == 0 {
            return Ok(upload);
        }
        // Others may have begun meanwhile: only now is it known which come first.
        let stage = UploadStage::Begun { admitted_at: upload.begun.admitted_at, bytes };
        match self.check_quotas(&upload.target(), stage, id.revision).await {
            Ok(()) => Ok(upload),
            Err(failure) => {
                upload.give_up().await;
                Err(failure)
            }
        }
    }

    /// Refuses an upload that [`FileAccess::begin`] would refuse, and returns the id of the
    /// object's future owner.
    pub(super) async fn check_upload(
        &self,
        bucket: &str,
        name: &str,
        upsert: bool,
    ) -> StorageResult<Option<String>> {
        let properties = ObjectProperties { upsert, ..ObjectProperties::default() };
        Ok(self.admitted(bucket, name, properties, Duration::ZERO).await?.owner)
    }

    async fn admitted(
        &self,
        bucket: &str,
        name: &str,
        properties: ObjectProperties,
        lifetime: Duration,
    ) -> StorageResult<UploadDocument> {
        check_name(name)?;
        properties.check()?;
        let (view, rights) = self.read().await?;
        let bucket = bucket_in(&view, bucket)?;
        let limits = [bucket.file_size_limit, view.sql_schema().api_settings().file_bytes_max];
        let bytes_max = limits.into_iter().flatten().fold(OBJECT_BYTES_MAX, u64::min);
        let begun = UploadDocument {
            revision: 0,
            expires_at: self.state.content().expiry(lifetime),
            bucket_id: bucket.id.clone(),
            name: name.to_owned(),
            bytes_max: properties.size.unwrap_or(bytes_max),
            properties,
            owner: self.owner(&rights),
            caller: self.caller_id().to_owned(),
            lifetime_ms: u64::try_from(lifetime.as_millis()).unwrap_or_default(),
            place: self.state.content().place(bucket.store.as_deref()),
            received: None,
            arriving_bytes: 0,
            admitted_at: view.revision(),
        };
        let new = begun.object(ContentRef::empty());
        // Absent properties are determined when the upload ends.
        if let Some(content_type) = &begun.properties.content_type {
            bucket.check_type(content_type)?;
        }
        if begun.properties.size.is_some_and(|size| size > bytes_max) {
            return Err(StorageFailure::too_large(bytes_max));
        }
        let existing = object_in(&view, &bucket.id, name)?;
        check_rights(&rights, &new, existing.as_ref(), begun.properties.upsert, None).await?;
        // They are decided with the write; here they spare the client a body sent for nothing.
        begun.properties.conditions.check_as(&rights, &bucket, existing.as_ref()).await?;
        if let Some(quota) = bucket.quota_bytes
            && bucket.bytes.saturating_add(begun.properties.size.unwrap_or(0)) > quota
            && !begun.properties.upsert
        {
            return Err(StorageFailure::over_quota("bucket", quota));
        }
        // An upload that cannot fit must not cost the cluster a write of its metadata.
        let bytes = begun.properties.size.unwrap_or(0).saturating_add(begun.metadata_bytes());
        for quota in quota::list_quotas(&view, &bucket.id, name, begun.owner.as_deref())? {
            quota.check_room(bytes)?;
        }
        Ok(begun)
    }

    /// Goes on with an upload that began at any node.
    pub(crate) async fn resume(&self, id: &str) -> StorageResult<Upload> {
        let id: UploadId = id.parse().map_err(|_| StorageFailure::no_upload())?;
        let (view, rights) = self.read().await?;
        let begun: Option<UploadDocument> =
            find_document(&view, &UPLOADS, &id.document.simple().to_string())?;
        // One that began before the cluster was restored has its beginning elsewhere.
        let is_own = |begun: &UploadDocument| self.state.content().writes_to(&begun.place);
        let is_theirs = |begun: &UploadDocument| {
            is_own(begun) && (begun.caller == self.caller_id() || rights.is_operator())
        };
        let begun = begun.filter(is_theirs).ok_or_else(StorageFailure::no_upload)?;
        Ok(Upload { files: self.clone(), id, begun })
    }
}

impl UploadDocument {
    /// Bytes of its metadata that count against quotas until it ends.
    fn metadata_bytes(&self) -> u64 {
        user_metadata_bytes(self.properties.metadata.as_ref().unwrap_or(&Value::Null))
    }

    /// The object that it becomes.
    fn object(&self, content: ContentRef) -> StoredObject {
        let mut object =
            StoredObject::new(&self.bucket_id, &self.name, self.owner.clone(), content);
        self.properties.apply(&mut object);
        object
    }
}

impl Upload {
    /// Its id, for [`FileAccess::resume`]: letters, digits and `-`.
    pub(crate) fn id(&self) -> String {
        self.id.to_string()
    }

    /// Bytes that are stored, from the beginning on.
    pub(crate) fn offset(&self) -> u64 {
        self.begun.received.as_ref().map_or(0, |received| received.size)
    }

    pub(crate) fn bucket(&self) -> &str {
        &self.begun.bucket_id
    }

    pub(crate) fn name(&self) -> &str {
        &self.begun.name
    }

    pub(crate) fn properties(&self) -> &ObjectProperties {
        &self.begun.properties
    }

    /// Changes what the object is to be like. It counts for [`Upload::finish`] of this value.
    pub(crate) fn properties_mut(&mut self) -> &mut ObjectProperties {
        &mut self.begun.properties
    }

    /// Bytes that it may have.
    pub(crate) fn bytes_max(&self) -> u64 {
        self.begun.bytes_max
    }

    /// When it is forgotten, unless it goes on: RFC 3339.
    pub(crate) fn expires_at(&self) -> &str {
        &self.begun.expires_at
    }

    fn target(&self) -> UploadTarget<'_> {
        UploadTarget {
            upload: self.id,
            bucket: &self.begun.bucket_id,
            name: &self.begun.name,
            owner: self.begun.owner.as_deref(),
        }
    }

    /// Counts `bytes` that arrive against quotas, and refuses them where there is no room.
    async fn count(&self, bytes: u64) -> StorageResult<()> {
        let counted = i64::try_from(bytes).unwrap_or(i64::MAX);
        let revision = self.files.count_arriving(self.id, counted).await?;
        let stage = UploadStage::Arriving { uncounted: 0 };
        let checked = self.files.check_quotas(&self.target(), stage, revision).await;
        if checked.is_err() {
            // They count until the upload ends if this fails.
            let _ = self.files.count_arriving(self.id, -counted).await;
        }
        checked
    }

    /// Stores what follows, and says how much is stored then. Of a body that breaks off, that is
    /// kept which came. An upload that exceeds a quota is given up: it would keep the room.
    pub(crate) async fn append<E>(
        &mut self,
        body: &mut (impl Stream<Item = StorageResult<Bytes, E>> + Unpin + Send),
    ) -> StorageResult<u64> {
        let bytes_max = self.begun.bytes_max;
        let before = self.received().await?;
        let contents = self.files.state.content().clone();
        let mut writing =
            contents.write(self.id, &self.begun.place, bytes_max.saturating_sub(before.bytes()));
        let with = |stored: &ChunkList| {
            let mut all = before.clone();
            all.extend(stored.clone());
            all
        };
        let mut noted = Instant::now();
        let broken = loop {
            match next_part(body, self.files.state.options().body_timeout).await {
                Ok(Some(part)) => {
                    writing.push(part).await.map_err(|problem| longer(problem, bytes_max))?;
                    self.files.body.retain(writing.buffered_bytes());
                }
                Ok(None) => break None,
                Err(problem) => break Some(problem),
            }
            if noted.elapsed() >= NOTED_EVERY {
                let stored = with(writing.stored().await?);
                if stored.bytes() > self.offset() {
                    self.note(stored).await?;
                }
                noted = Instant::now();
            }
        };
        let stored = with(&writing.finish().await?);
        if stored.bytes() > self.offset() {
            self.note(stored).await?;
        }
        match broken {
            Some(problem) => Err(problem.into()),
            None => Ok(self.offset()),
        }
    }

    /// Stores a part of the object, and leaves it to the caller to remember the chunks: parts come
    /// in any order. One that breaks off counts until the upload ends, as it is on the disks until
    /// then.
    pub(crate) async fn write_part<E>(
        &self,
        body: &mut (impl Stream<Item = StorageResult<Bytes, E>> + Unpin + Send),
        size: Option<u64>,
    ) -> StorageResult<ChunkList> {
        self.write(body, size.unwrap_or(u64::MAX), size, 0).await
    }

    /// Stores `body` of at most `bytes_max`, and of `size` if that is known. `counted` bytes count
    /// against quotas already.
    async fn write<E>(
        &self,
        body: &mut (impl Stream<Item = StorageResult<Bytes, E>> + Unpin + Send),
        bytes_max: u64,
        size: Option<u64>,
        mut counted: u64,
    ) -> StorageResult<ChunkList> {
        let mut writing = self.files.state.content().write(self.id, &self.begun.place, bytes_max);
        let mut arrived = 0;
        while let Some(part) = next_part(body, self.files.state.options().body_timeout).await? {
            arrived += part.len() as u64;
            let uncounted = arrived.saturating_sub(counted);
            // Nothing beyond the size is taken.
            let ahead = size.map_or(0, |size| size.saturating_sub(counted).min(COUNTED_BYTES));
            if uncounted > 0 && (ahead > 0 || uncounted > COUNTED_BYTES) {
                let next = uncounted.max(ahead);
                self.count(next).await?;
                counted += next;
            }
            writing.push(part).await.map_err(|problem| longer(problem, bytes_max))?;
            self.files.body.retain(writing.buffered_bytes());
        }
        if arrived > counted {
            let stage = UploadStage::Arriving { uncounted: arrived - counted };
            self.files.check_quotas(&self.target(), stage, self.id.revision).await?;
        }
        Ok(writing.finish().await?)
    }

    /// Ends the upload: from now on there is the object.
    pub(crate) async fn finish(self, finish: UploadCompletion) -> StorageResult<StoredObject> {
        let chunks = match finish.chunks {
            Some(chunks) => chunks,
            None => self.received().await?,
        };
        if let Some(announced) = self.begun.properties.size.filter(|size| *size != chunks.bytes()) {
            return Err(StorageFailure::wrong_size(announced, chunks.bytes()));
        }
        self.begun.properties.check()?;
        let content = self.files.state.content().seal(self.id, &self.begun.place, chunks).await?;
        // The ending says that it is no MD5.
        let etag = finish.etag.unwrap_or_else(|| format!("{}-1", content.digest()));
        let object = self.begun.object(content);
        let more = finish.more.unwrap_or_else(|| object.more.clone());
        let object = StoredObject { etag, more, ..object };
        let ObjectProperties { upsert, conditions, .. } = self.begun.properties;
        let rules = ReplacementRules { upsert, conditions };
        self.files.place(object, &rules, ContentSource::Upload(self.id)).await
    }

    /// Gives it up. Its chunks are deleted a little later.
    pub(crate) async fn abort(self) -> StorageResult<()> {
        Ok(self.files.state.content().abandon(self.id).await?)
    }

    /// [`Upload::abort`] for an upload that has failed. It ends when its time is over otherwise.
    async fn give_up(&self) {
        if let Err(failure) = self.clone().abort().await {
            tracing::debug!(upload = %self.id, code = failure.code(), "failed to abort an upload");
        }
    }

    /// The chunks that are stored.
    async fn received(&self) -> StorageResult<ChunkList> {
        match &self.begun.received {
            Some(received) => Ok(self.files.state.content().chunks(received).await?),
            None => Ok(ChunkList::default()),
        }
    }

    /// Writes down what is stored, and gives the upload up if that exceeds a quota.
    async fn note(&mut self, stored: ChunkList) -> StorageResult<()> {
        let state = &self.files.state;
        let received = state.content().seal(self.id, &self.begun.place, stored).await?;
        let expires_at = state.content().expiry(Duration::from_millis(self.begun.lifetime_ms));
        let patch = json!({ "$set": {
            "received": received,
            "expires_at": expires_at,
            "arriving_bytes": received.size + self.begun.metadata_bytes(),
        } });
        let id = self.id.document.simple().to_string();
        let write = SystemWrite::new().patch(&UPLOADS, &id, &patch)?;
        let write = write.when(Condition::IfRevision(self.begun.revision));
        let outcome =
            self.files.write_as_caller(write).await.map_err(|problem| match problem.code() {
                // Another request has gone on with it, or ended it.
                Code::Conflict => StorageFailure::raced(),
                Code::NotFound => StorageFailure::no_upload(),
                _ => problem.into(),
            })?;
        self.begun.revision = outcome.revision;
        self.begun.expires_at = expires_at;
        self.begun.received = Some(received);
        let checked = self
            .files
            .check_quotas(&self.target(), UploadStage::Arriving { uncounted: 0 }, outcome.revision)
            .await;
        if checked.as_ref().is_err_and(StorageFailure::is_over_quota) {
            self.give_up().await;
        }
        checked
    }
}

fn longer(problem: Problem, bytes_max: u64) -> StorageFailure {
    match problem.code() {
        Code::BodyTooLarge => StorageFailure::too_large(bytes_max),
        _ => problem.into(),
    }
}
