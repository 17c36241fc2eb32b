//! The operations of S3 that this service has. Each is in the file of what it is about; `s3s`
//! answers all others with `NotImplemented`.

use aerodb_engine::credential::AccessOperation;
use futures::future::BoxFuture;
use s3s::dto::{
    AbortMultipartUploadInput, AbortMultipartUploadOutput, CompleteMultipartUploadInput,
    CompleteMultipartUploadOutput, CopyObjectInput, CopyObjectOutput, CreateBucketInput,
    CreateBucketOutput, CreateMultipartUploadInput, CreateMultipartUploadOutput, DeleteBucketInput,
    DeleteBucketOutput, DeleteObjectInput, DeleteObjectOutput, DeleteObjectsInput,
    DeleteObjectsOutput, GetBucketLocationInput, GetBucketLocationOutput, GetBucketVersioningInput,
    GetBucketVersioningOutput, GetObjectAttributesInput, GetObjectAttributesOutput, GetObjectInput,
    GetObjectOutput, GetObjectTaggingInput, GetObjectTaggingOutput, HeadBucketInput,
    HeadBucketOutput, HeadObjectInput, HeadObjectOutput, ListBucketsInput, ListBucketsOutput,
    ListMultipartUploadsInput, ListMultipartUploadsOutput, ListObjectVersionsInput,
    ListObjectVersionsOutput, ListObjectsInput, ListObjectsOutput, ListObjectsV2Input,
    ListObjectsV2Output, ListPartsInput, ListPartsOutput, PutObjectInput, PutObjectOutput,
    UploadPartCopyInput, UploadPartCopyOutput, UploadPartInput, UploadPartOutput,
};
use s3s::{S3, S3Request, S3Response, S3Result, s3_error};

use super::copy_source::CopiedObject;
use super::digests::AnnouncedChecksums;
use super::error::refusal;
use super::keys::S3SigningKey;
use crate::conditions::WriteConditions;
use crate::files::{FileAccess, ReplacementRules};
use crate::rate_limits::{DELETE, READ, upload};
use aerodb_api_core::rate_limits::RequestMeter;

/// The operations, for the key that has signed a request.
pub(super) struct S3Operations {
    pub(super) files: FileAccess,
    pub(super) key: S3SigningKey,
    pub(super) meter: RequestMeter,
    /// Checksums announced for the body.
    pub(super) announced: AnnouncedChecksums,
    /// Those of a write. `s3s` does not read them for all operations that have them.
    pub(super) conditions: WriteConditions,
    /// What the request copies.
    pub(super) copied: Option<CopiedObject>,
}

impl S3Operations {
    /// A write takes the place of any object that is as the request has it.
    pub(super) fn replacement_rules(&self) -> ReplacementRules {
        ReplacementRules { upsert: true, conditions: self.conditions.clone() }
    }

    /// What the request copies, if the key may read it.
    pub(super) fn source(&self) -> S3Result<CopiedObject> {
        let source = self.copied.clone();
        let source =
            source.ok_or_else(|| s3_error!(InvalidRequest, "the copy source is missing"))?;
        self.may_read(&source.bucket)?;
        self.count_request(&source.bucket, READ)?;
        Ok(source)
    }

    /// Counts the request against the rate limits of a bucket.
    fn count_request(&self, bucket: &str, operations: &[AccessOperation]) -> S3Result<()> {
        self.meter.count_bucket(bucket, operations).map_err(|problem| refusal(problem.into()))
    }

    /// Refuses a bucket that the key is not for.
    pub(super) fn may_read(&self, bucket: &str) -> S3Result<()> {
        match self.key.allows_bucket(bucket) {
            true => Ok(()),
            false => Err(s3_error!(
                AccessDenied,
                "the S3 key {} does not have access to this bucket",
                self.key.id()
            )),
        }
    }

    /// Refuses a bucket that the key is not for, and a key that may only read.
    pub(super) fn may_write(&self, bucket: &str) -> S3Result<()> {
        self.may_read(bucket)?;
        match self.key.allows_writes() {
            true => Ok(()),
            false => Err(s3_error!(AccessDenied, "the S3 key {} is read-only", self.key.id())),
        }
    }

    /// Refuses a key that may not change buckets.
    pub(super) fn may_manage(&self) -> S3Result<()> {
        match self.key.allows_bucket_changes() {
            true => Ok(()),
            false => Err(s3_error!(
                AccessDenied,
                "the S3 key {} cannot create or delete buckets",
                self.key.id()
            )),
        }
    }
}

/// Hands each operation to the method of the same name. A third column says what it counts as in
/// rate limits; a multipart upload counts once, when it is created.
///
/// The signatures are those of `#[async_trait]`. Under their lifetime bounds, the compiler proves
/// `Send` from scratch for each method, which is slow, so a plain function creates the future.
macro_rules! operations {
    ($($name:ident: $input:ident => $output:ident $(, $counted:expr)?;)*) => {
        impl S3 for S3Operations {
            $(fn $name<'service: 'future, 'future>(
                &'service self,
                request: S3Request<$input>,
            ) -> BoxFuture<'future, S3Result<S3Response<$output>>> {
                fn run(
                    service: &S3Operations,
                    request: S3Request<$input>,
                ) -> BoxFuture<'_, S3Result<S3Response<$output>>> {
                    Box::pin(async move {
                        $(service.count_request(&request.input.bucket, $counted)?;)?
                        Ok(S3Response::new(service.$name(request.input).await?))
                    })
                }
                run(self, request)
            })*
        }
    };
}

operations! {
    list_buckets: ListBucketsInput => ListBucketsOutput;
    create_bucket: CreateBucketInput => CreateBucketOutput;
    head_bucket: HeadBucketInput => HeadBucketOutput;
    delete_bucket: DeleteBucketInput => DeleteBucketOutput;
    get_bucket_location: GetBucketLocationInput => GetBucketLocationOutput;
    get_bucket_versioning: GetBucketVersioningInput => GetBucketVersioningOutput;
    list_objects: ListObjectsInput => ListObjectsOutput, READ;
    list_objects_v2: ListObjectsV2Input => ListObjectsV2Output, READ;
    list_object_versions: ListObjectVersionsInput => ListObjectVersionsOutput, READ;
    get_object: GetObjectInput => GetObjectOutput, READ;
    head_object: HeadObjectInput => HeadObjectOutput, READ;
    get_object_attributes: GetObjectAttributesInput => GetObjectAttributesOutput, READ;
    get_object_tagging: GetObjectTaggingInput => GetObjectTaggingOutput, READ;
    put_object: PutObjectInput => PutObjectOutput, upload(true);
    copy_object: CopyObjectInput => CopyObjectOutput, upload(true);
    delete_object: DeleteObjectInput => DeleteObjectOutput, DELETE;
    delete_objects: DeleteObjectsInput => DeleteObjectsOutput, DELETE;
    create_multipart_upload: CreateMultipartUploadInput => CreateMultipartUploadOutput, upload(true);
    upload_part: UploadPartInput => UploadPartOutput;
    upload_part_copy: UploadPartCopyInput => UploadPartCopyOutput;
    complete_multipart_upload: CompleteMultipartUploadInput => CompleteMultipartUploadOutput;
    abort_multipart_upload: AbortMultipartUploadInput => AbortMultipartUploadOutput;
    list_parts: ListPartsInput => ListPartsOutput;
    list_multipart_uploads: ListMultipartUploadsInput => ListMultipartUploadsOutput, READ;
}
