//! Objects, as S3 has them.

use std::collections::HashSet;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use http::{HeaderMap, HeaderName, HeaderValue, header};
use parking_lot::Mutex;
use s3s::dto::{
    CopyObjectInput, CopyObjectOutput, CopyObjectResult, DeleteObjectInput, DeleteObjectOutput,
    DeleteObjectsInput, DeleteObjectsOutput, DeletedObject, ETag, ETagCondition, Error,
    GetObjectAttributesInput, GetObjectAttributesOutput, GetObjectInput, GetObjectOutput,
    GetObjectTaggingInput, GetObjectTaggingOutput, HeadObjectInput, HeadObjectOutput, Metadata,
    MetadataDirective, ObjectAttributes, ObjectIdentifier, PutObjectInput, PutObjectOutput,
    StreamingBlob, Timestamp,
};
use s3s::{S3Error, S3Result, StdError, s3_error};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::buckets::time;
use super::copy_source::CopiedObject;
use super::digests::{BodyChecksums, BodyDigests, Checksum};
use super::error::refusal;
use super::object_parts::{PartList, SelectedBytes};
use super::operations::S3Operations;
use crate::conditions::{EntityTags, ObjectDeletion};
use crate::error::{StorageFailure, StorageResult};
use crate::files::FileAccess;
use crate::object::StoredObject;
use crate::upload::{ObjectProperties, UploadCompletion};

/// Objects that one request deletes.
const DELETED_MAX: usize = 1_000;

/// Properties of an object that only S3 has.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct S3Properties {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) checksum: Option<Checksum>,
    /// The parts of a completed multipart upload. Early releases did not store them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) parts: Option<PartList>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) content_disposition: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) content_encoding: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) content_language: Option<String>,
}

impl S3Properties {
    pub(super) fn of(object: &StoredObject) -> Self {
        // An object of another protocol has none of it.
        serde_json::from_value(object.more.clone()).unwrap_or_default()
    }

    pub(super) fn to_value(&self) -> Value {
        serde_json::to_value(self).unwrap_or_default()
    }
}

/// The metadata of a user as documents have it.
pub(super) fn metadata(sent: Option<Metadata>) -> Option<Value> {
    sent.map(|sent| {
        Value::Object(
            sent.into_iter().map(|(name, value)| (name, value.into())).collect::<Map<_, _>>(),
        )
    })
}

/// Metadata as headers have it. Other protocols can bring names that no header has: they are left
/// out, and counted.
fn metadata_headers(metadata: &Value) -> (Option<Metadata>, Option<i32>) {
    let (mut shown, mut missing) = (Metadata::default(), 0);
    for (name, value) in metadata.as_object().into_iter().flatten() {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        match HeaderName::from_bytes(format!("x-amz-meta-{name}").as_bytes()) {
            Ok(_) => drop(shown.insert(name.to_lowercase(), text)),
            Err(_) => missing += 1,
        }
    }
    ((!shown.is_empty()).then_some(shown), (missing > 0).then_some(missing))
}

/// The conditions of a request.
#[derive(Debug, Default)]
pub(super) struct S3Conditions {
    pub(super) if_match: Option<ETagCondition>,
    pub(super) if_none_match: Option<ETagCondition>,
    pub(super) if_modified_since: Option<Timestamp>,
    pub(super) if_unmodified_since: Option<Timestamp>,
}

impl S3Conditions {
    /// Refuses as RFC 9110 has it (13.2.2).
    fn check(&self, object: &StoredObject) -> S3Result<()> {
        let has = |condition: &ETagCondition| {
            condition.as_etag().is_none_or(|etag| etag.value() == object.etag)
        };
        // Headers have whole seconds.
        let seconds = object.updated_at.split('.').next().unwrap_or_default();
        let changed = time(&format!("{}Z", seconds.trim_end_matches('Z')));
        let is_later = |than: &Timestamp| changed.as_ref() > Some(than);
        let fails = match (&self.if_match, &self.if_unmodified_since) {
            (Some(condition), _) => !has(condition),
            (None, Some(than)) => is_later(than),
            (None, None) => false,
        };
        if fails {
            return Err(s3_error!(
                PreconditionFailed,
                "the object does not match the request's preconditions"
            ));
        }
        let is_known = match (&self.if_none_match, &self.if_modified_since) {
            (Some(condition), _) => has(condition),
            (None, Some(since)) => !is_later(since),
            (None, None) => false,
        };
        if is_known {
            let mut error = s3_error!(NotModified);
            let etag = HeaderValue::try_from(format!("\"{}\"", object.etag));
            error.set_headers(
                etag.into_iter().map(|etag| (header::ETAG, etag)).collect::<HeaderMap>(),
            );
            return Err(error);
        }
        Ok(())
    }

    /// Refuses the source of a copy.
    pub(super) fn check_source(&self, source: &StoredObject) -> StorageResult<()> {
        self.check(source).map_err(|_| StorageFailure::precondition_failed())
    }
}

/// A body that is on its way, its digests, and why it broke off.
pub(super) struct DigestedBody {
    pub(super) body: Pin<Box<dyn Stream<Item = Result<Bytes, StdError>> + Send>>,
    pub(super) digests: BodyDigests,
    broken: Arc<Mutex<Option<String>>>,
}

impl DigestedBody {
    pub(super) fn new(body: Option<StreamingBlob>, digests: BodyDigests) -> Self {
        let broken = Arc::new(Mutex::new(None));
        let (noted, computing) = (broken.clone(), digests.clone());
        let body = futures::stream::iter(body).flatten().inspect(move |part| match part {
            Ok(part) => computing.update(part),
            Err(error) => *noted.lock() = Some(error.to_string()),
        });
        Self { body: Box::pin(body), digests, broken }
    }

    /// Why the body was not taken: `s3s` finds some of that while it is read.
    pub(super) fn refusal(&self, failure: StorageFailure) -> S3Error {
        match self.broken.lock().as_deref() {
            Some(why) if why.contains("Sha256Mismatch") => {
                s3_error!(BadDigest, "the body does not match the checksum in x-amz-content-sha256")
            }
            Some(why) if why.contains("SignatureMismatch") => {
                s3_error!(SignatureDoesNotMatch, "a chunk of the body has an invalid signature")
            }
            Some(_) => s3_error!(IncompleteBody, "the request body ended unexpectedly"),
            None => refusal(failure),
        }
    }
}

impl S3Operations {
    async fn find(&self, bucket: &str, key: &str) -> S3Result<StoredObject> {
        self.may_read(bucket)?;
        self.files.find(bucket, key).await.map_err(refusal)
    }

    pub(super) async fn get_object(&self, input: GetObjectInput) -> S3Result<GetObjectOutput> {
        let object = self.find(&input.bucket, &input.key).await?;
        let conditions = S3Conditions {
            if_match: input.if_match,
            if_none_match: input.if_none_match,
            if_modified_since: input.if_modified_since,
            if_unmodified_since: input.if_unmodified_since,
        };
        conditions.check(&object)?;
        let more = S3Properties::of(&object);
        let selected = SelectedBytes::select(&more, object.size(), input.range, input.part_number)?;
        let body = open(&self.files, &object, selected.range.clone()).await?;
        let head = head(&object, more, selected, input.checksum_mode.is_some());
        Ok(GetObjectOutput {
            accept_ranges: head.accept_ranges,
            body: Some(body),
            cache_control: head.cache_control,
            checksum_crc32: head.checksum_crc32,
            checksum_crc32c: head.checksum_crc32c,
            checksum_crc64nvme: head.checksum_crc64nvme,
            checksum_sha1: head.checksum_sha1,
            checksum_sha256: head.checksum_sha256,
            checksum_type: head.checksum_type,
            content_disposition: head.content_disposition,
            content_encoding: head.content_encoding,
            content_language: head.content_language,
            content_length: head.content_length,
            content_range: head.content_range,
            content_type: head.content_type,
            e_tag: head.e_tag,
            last_modified: head.last_modified,
            metadata: head.metadata,
            missing_meta: head.missing_meta,
            parts_count: head.parts_count,
            ..Default::default()
        })
    }

    pub(super) async fn head_object(&self, input: HeadObjectInput) -> S3Result<HeadObjectOutput> {
        let object = self.find(&input.bucket, &input.key).await?;
        let conditions = S3Conditions {
            if_match: input.if_match,
            if_none_match: input.if_none_match,
            if_modified_since: input.if_modified_since,
            if_unmodified_since: input.if_unmodified_since,
        };
        conditions.check(&object)?;
        let more = S3Properties::of(&object);
        let selected = SelectedBytes::select(&more, object.size(), input.range, input.part_number)?;
        Ok(head(&object, more, selected, input.checksum_mode.is_some()))
    }

    pub(super) async fn get_object_attributes(
        &self,
        input: GetObjectAttributesInput,
    ) -> S3Result<GetObjectAttributesOutput> {
        let object = self.find(&input.bucket, &input.key).await?;
        let S3Properties { checksum, parts, .. } = S3Properties::of(&object);
        // `s3s` does not split a header that lists several attributes.
        let wants_parts = input.object_attributes.iter().any(|names| {
            names.as_str().split(',').any(|name| name.trim() == ObjectAttributes::OBJECT_PARTS)
        });
        let (marker, limit) = (input.part_number_marker, input.max_parts);
        let parts = parts.filter(|_| wants_parts);
        Ok(GetObjectAttributesOutput {
            object_parts: parts.map(|parts| parts.list_page(checksum.as_ref(), marker, limit)),
            checksum: checksum.map(|checksum| checksum.to_dto()),
            last_modified: time(&object.updated_at),
            object_size: i64::try_from(object.size()).ok(),
            e_tag: Some(ETag::Strong(object.etag)),
            ..Default::default()
        })
    }

    /// Says that there are no tags: some tools ask before they copy.
    pub(super) async fn get_object_tagging(
        &self,
        input: GetObjectTaggingInput,
    ) -> S3Result<GetObjectTaggingOutput> {
        self.find(&input.bucket, &input.key).await?;
        Ok(GetObjectTaggingOutput { tag_set: Vec::new(), version_id: None })
    }

    pub(super) async fn put_object(&self, input: PutObjectInput) -> S3Result<PutObjectOutput> {
        self.may_write(&input.bucket)?;
        let size = input.content_length.and_then(|length| u64::try_from(length).ok());
        let properties = ObjectProperties {
            content_type: input.content_type,
            cache_control: input.cache_control,
            metadata: metadata(input.metadata),
            upsert: true,
            size,
            conditions: self.conditions.clone(),
            ..ObjectProperties::default()
        };
        let upload =
            self.files.begin_whole(&input.bucket, &input.key, properties).await.map_err(refusal)?;
        let mut incoming = DigestedBody::new(input.body, self.announced.digests([]));
        let stored = upload.write_whole(&mut incoming.body, size.unwrap_or(u64::MAX)).await;
        let stored = stored.map_err(|failure| incoming.refusal(failure));
        let checked =
            stored.and_then(|chunks| Ok((chunks, self.announced.check(&incoming.digests)?)));
        let (chunks, BodyChecksums { md5, announced: checksum, .. }) = match checked {
            Ok(checked) => checked,
            Err(error) => {
                // It ends by itself if that fails.
                let _ = upload.abort().await;
                return Err(error);
            }
        };
        let shown = checksum.as_ref().map(Checksum::to_dto).unwrap_or_default();
        let more = S3Properties {
            checksum,
            parts: None,
            content_disposition: input.content_disposition,
            content_encoding: input.content_encoding,
            content_language: input.content_language,
        };
        let finish = UploadCompletion {
            chunks: Some(chunks),
            etag: Some(hex::encode(md5)),
            more: Some(more.to_value()),
        };
        let object = upload.finish(finish).await.map_err(refusal)?;
        Ok(PutObjectOutput {
            e_tag: Some(ETag::Strong(object.etag)),
            checksum_crc32: shown.checksum_crc32,
            checksum_crc32c: shown.checksum_crc32c,
            checksum_crc64nvme: shown.checksum_crc64nvme,
            checksum_sha1: shown.checksum_sha1,
            checksum_sha256: shown.checksum_sha256,
            checksum_type: shown.checksum_type,
            ..Default::default()
        })
    }

    pub(super) async fn copy_object(&self, input: CopyObjectInput) -> S3Result<CopyObjectOutput> {
        self.may_write(&input.bucket)?;
        let CopiedObject { bucket, key } = self.source()?;
        let conditions = S3Conditions {
            if_match: input.copy_source_if_match,
            if_none_match: input.copy_source_if_none_match,
            if_modified_since: input.copy_source_if_modified_since,
            if_unmodified_since: input.copy_source_if_unmodified_since,
        };
        let replaces =
            input.metadata_directive.is_some_and(|one| one.as_str() == MetadataDirective::REPLACE);
        let properties = replaces.then(|| ObjectProperties {
            content_type: input.content_type,
            cache_control: input.cache_control,
            metadata: Some(metadata(input.metadata).unwrap_or_default()),
            ..ObjectProperties::default()
        });
        let (from, to) = ((&*bucket, &*key), (&*input.bucket, &*input.key));
        let (rules, check) =
            (self.replacement_rules(), |source: &StoredObject| conditions.check_source(source));
        let copied = self.files.copy(from, to, properties.as_ref(), &rules, &check).await;
        let object = copied.map_err(refusal)?;
        let result = CopyObjectResult {
            last_modified: time(&object.updated_at),
            e_tag: Some(ETag::Strong(object.etag)),
            ..Default::default()
        };
        Ok(CopyObjectOutput { copy_object_result: Some(result), ..Default::default() })
    }

    pub(super) async fn delete_object(
        &self,
        input: DeleteObjectInput,
    ) -> S3Result<DeleteObjectOutput> {
        self.may_write(&input.bucket)?;
        let if_match = self.conditions.if_match.clone();
        let deletion = ObjectDeletion { name: input.key, if_match };
        let results = self.files.delete_if(&input.bucket, &[deletion]).await.map_err(refusal)?;
        match results.refused.into_iter().next() {
            Some((_, failure)) => Err(refusal(failure)),
            None => Ok(DeleteObjectOutput::default()),
        }
    }

    pub(super) async fn delete_objects(
        &self,
        input: DeleteObjectsInput,
    ) -> S3Result<DeleteObjectsOutput> {
        self.may_write(&input.bucket)?;
        let objects = input.delete.objects;
        if objects.len() > DELETED_MAX {
            return Err(s3_error!(
                MalformedXML,
                "a request can delete at most {DELETED_MAX} objects"
            ));
        }
        let (objects, unsupported): (Vec<_>, Vec<_>) = objects.into_iter().partition(is_supported);
        let named = objects.iter().map(|object| (object.key.clone(), object.version_id.clone()));
        let named: Vec<_> = named.collect();
        let deletions: Vec<_> = objects.into_iter().map(deletion).collect();
        let results = self.files.delete_if(&input.bucket, &deletions).await.map_err(refusal)?;
        let refused = results.refused.into_iter().map(|(key, failure)| (key, refusal(failure)));
        let unsupported = unsupported.into_iter().map(|object| {
            let why = "only the null version ID and the ETag condition are supported";
            (object.key, s3_error!(NotImplemented, "{why}"))
        });
        let errors: Vec<_> = refused.chain(unsupported).map(deletion_error).collect();
        // One that was not there counts as deleted.
        let mut seen: HashSet<_> = errors.iter().filter_map(|error| error.key.clone()).collect();
        let named = named.into_iter().filter(|(key, _)| seen.insert(key.clone()));
        let deleted = named.map(|(key, version_id)| DeletedObject {
            key: Some(key),
            version_id,
            ..Default::default()
        });
        let shown = input.delete.quiet != Some(true);
        Ok(DeleteObjectsOutput {
            deleted: shown.then(|| deleted.collect()),
            errors: (!errors.is_empty()).then_some(errors),
            ..Default::default()
        })
    }
}

/// Whether all that a client says of an object that is to be deleted can be compared.
fn is_supported(object: &ObjectIdentifier) -> bool {
    object.version_id.as_deref().is_none_or(|version| matches!(version, "" | "null"))
        && object.last_modified_time.is_none()
        && object.size.is_none()
}

fn deletion(object: ObjectIdentifier) -> ObjectDeletion {
    let tags = object.e_tag.map(|etag| match EntityTags::unquoted(etag.value()) {
        any if any == "*" => EntityTags::Any,
        tag => EntityTags::Listed(vec![tag]),
    });
    ObjectDeletion { name: object.key, if_match: tags }
}

fn deletion_error((key, error): (String, S3Error)) -> Error {
    Error {
        code: Some(error.code().as_str().to_owned()),
        key: Some(key),
        message: error.message().map(str::to_owned),
        version_id: None,
    }
}

/// The bytes of an object.
pub(super) async fn open(
    files: &FileAccess,
    object: &StoredObject,
    range: Range<u64>,
) -> S3Result<StreamingBlob> {
    let stream = files.open(object, range).await.map_err(refusal)?;
    Ok(s3s::Body::http_body_unsync(axum::body::Body::from_stream(stream)).into())
}

fn head(
    object: &StoredObject,
    more: S3Properties,
    selected: SelectedBytes,
    with_checksum: bool,
) -> HeadObjectOutput {
    let content_range = selected.format_content_range(object.size());
    let checksum = selected.checksum.filter(|_| with_checksum).unwrap_or_default();
    let (metadata, missing_meta) = metadata_headers(&object.metadata);
    HeadObjectOutput {
        accept_ranges: Some("bytes".to_owned()),
        cache_control: Some(object.cache_control.clone()),
        checksum_crc32: checksum.checksum_crc32,
        checksum_crc32c: checksum.checksum_crc32c,
        checksum_crc64nvme: checksum.checksum_crc64nvme,
        checksum_sha1: checksum.checksum_sha1,
        checksum_sha256: checksum.checksum_sha256,
        checksum_type: checksum.checksum_type,
        content_disposition: more.content_disposition,
        content_encoding: more.content_encoding,
        content_language: more.content_language,
        content_length: i64::try_from(selected.range.end - selected.range.start).ok(),
        content_range,
        content_type: Some(object.content_type.clone()),
        e_tag: Some(ETag::Strong(object.etag.clone())),
        last_modified: time(&object.updated_at),
        metadata,
        missing_meta,
        parts_count: selected.parts_count,
        ..Default::default()
    }
}
