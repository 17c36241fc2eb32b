//! Buckets, as S3 has them.

use s3s::S3Result;
use s3s::dto::{
    Bucket, CreateBucketInput, CreateBucketOutput, DeleteBucketInput, DeleteBucketOutput,
    GetBucketLocationInput, GetBucketLocationOutput, GetBucketVersioningInput,
    GetBucketVersioningOutput, HeadBucketInput, HeadBucketOutput, ListBucketsInput,
    ListBucketsOutput, ObjectCannedACL, Owner, Timestamp, TimestampFormat,
};

use super::REGION;
use super::error::refusal;
use super::operations::S3Operations;
use crate::bucket;

/// Parses a time stored in a document.
pub(super) fn time(text: &str) -> Option<Timestamp> {
    Timestamp::parse(TimestampFormat::DateTime, text).ok()
}

/// Everything belongs to the cluster.
pub(super) fn owner() -> Owner {
    Owner { id: Some("aerodb".to_owned()), display_name: Some("aerodb".to_owned()) }
}

impl S3Operations {
    pub(super) async fn list_buckets(
        &self,
        input: ListBucketsInput,
    ) -> S3Result<ListBucketsOutput> {
        let prefix = input.prefix.clone().unwrap_or_default();
        let all = self.files.buckets().await.map_err(refusal)?.into_iter();
        let shown =
            all.filter(|one| self.key.allows_bucket(&one.id) && one.id.starts_with(&prefix));
        let shown = shown.map(|one| Bucket {
            bucket_region: Some(REGION.to_owned()),
            creation_date: time(&one.created_at),
            name: Some(one.id),
            bucket_arn: None,
        });
        Ok(ListBucketsOutput {
            buckets: Some(shown.collect()),
            owner: Some(owner()),
            prefix: input.prefix,
            ..Default::default()
        })
    }

    pub(super) async fn create_bucket(
        &self,
        input: CreateBucketInput,
    ) -> S3Result<CreateBucketOutput> {
        self.may_manage()?;
        let public = input.acl.is_some_and(|acl| acl.as_str() == ObjectCannedACL::PUBLIC_READ);
        let new = bucket::Bucket { id: input.bucket.clone(), public, ..bucket::Bucket::default() };
        self.files.create_bucket(new).await.map_err(refusal)?;
        Ok(CreateBucketOutput { location: Some(format!("/{}", input.bucket)), bucket_arn: None })
    }

    pub(super) async fn head_bucket(&self, input: HeadBucketInput) -> S3Result<HeadBucketOutput> {
        self.may_read(&input.bucket)?;
        self.files.bucket(&input.bucket).await.map_err(refusal)?;
        Ok(HeadBucketOutput { bucket_region: Some(REGION.to_owned()), ..Default::default() })
    }

    pub(super) async fn delete_bucket(
        &self,
        input: DeleteBucketInput,
    ) -> S3Result<DeleteBucketOutput> {
        self.may_manage()?;
        self.files.delete_bucket(&input.bucket).await.map_err(refusal)?;
        Ok(DeleteBucketOutput {})
    }

    pub(super) async fn get_bucket_location(
        &self,
        input: GetBucketLocationInput,
    ) -> S3Result<GetBucketLocationOutput> {
        self.head_bucket(HeadBucketInput { bucket: input.bucket, expected_bucket_owner: None })
            .await?;
        // None is how S3 names us-east-1.
        Ok(GetBucketLocationOutput::default())
    }

    /// Says that there are no versions.
    pub(super) async fn get_bucket_versioning(
        &self,
        input: GetBucketVersioningInput,
    ) -> S3Result<GetBucketVersioningOutput> {
        self.head_bucket(HeadBucketInput { bucket: input.bucket, expected_bucket_owner: None })
            .await?;
        Ok(GetBucketVersioningOutput::default())
    }
}
