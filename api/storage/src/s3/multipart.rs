//! Objects that come in parts, in any order and at any node. The object is made of them when the
//! client says so.

use std::ops;
use std::time::Duration;

use s3s::dto::{
    AbortMultipartUploadInput, AbortMultipartUploadOutput, ChecksumAlgorithm, ChecksumType,
    CopyPartResult, CreateMultipartUploadInput, CreateMultipartUploadOutput, ETag, ListPartsInput,
    ListPartsOutput, Range, StorageClass, StreamingBlob, UploadPartCopyInput, UploadPartCopyOutput,
    UploadPartInput, UploadPartOutput,
};
use s3s::{S3Result, dto, s3_error};

use super::buckets::{owner, time};
use super::copy_source::CopiedObject;
use super::digests::{AnnouncedChecksums, Checksum, ChecksumKind};
use super::error::refusal;
use super::objects::{DigestedBody, S3Conditions, S3Properties, metadata, open};
use super::operations::S3Operations;
use super::parts::{MultipartDocument, MultipartStore, PartDocument};
use crate::upload::ObjectProperties;

/// How long a client has for all parts.
const LIFETIME: Duration = Duration::from_secs(7 * 86_400);
/// Parts of an object.
const PARTS_MAX: i32 = 10_000;
/// Entries of a page.
pub(super) const PAGE_ITEMS_MAX: i32 = 1_000;

impl S3Operations {
    pub(super) fn parts(&self) -> MultipartStore<'_> {
        MultipartStore(&self.files.state)
    }

    pub(super) async fn begun(
        &self,
        bucket: &str,
        key: &str,
        id: &str,
    ) -> S3Result<MultipartDocument> {
        self.parts().find_upload(bucket, key, id).await.map_err(refusal)
    }

    pub(super) async fn create_multipart_upload(
        &self,
        input: CreateMultipartUploadInput,
    ) -> S3Result<CreateMultipartUploadOutput> {
        self.may_write(&input.bucket)?;
        let properties = ObjectProperties {
            content_type: input.content_type,
            cache_control: input.cache_control,
            metadata: metadata(input.metadata),
            upsert: true,
            ..ObjectProperties::default()
        };
        let upload = self
            .files
            .begin(&input.bucket, &input.key, properties, LIFETIME)
            .await
            .map_err(refusal)?;
        let begun = MultipartDocument {
            id: upload.id(),
            created_at: String::new(),
            bucket: input.bucket.clone(),
            key: input.key.clone(),
            more: S3Properties {
                checksum: None,
                parts: None,
                content_disposition: input.content_disposition,
                content_encoding: input.content_encoding,
                content_language: input.content_language,
            },
            algorithm: input
                .checksum_algorithm
                .as_ref()
                .and_then(|one| ChecksumKind::named(one.as_str())),
            checksum_type: input.checksum_type.as_ref().map(|one| one.as_str().to_owned()),
            expires_at: upload.expires_at().to_owned(),
        };
        self.parts().begin(&begun).await.map_err(refusal)?;
        Ok(CreateMultipartUploadOutput {
            bucket: Some(input.bucket),
            key: Some(input.key),
            upload_id: Some(begun.id),
            checksum_algorithm: input.checksum_algorithm,
            checksum_type: input.checksum_type,
            abort_date: time(&begun.expires_at),
            ..Default::default()
        })
    }

    /// Takes a part.
    async fn store(
        &self,
        begun: &MultipartDocument,
        number: i32,
        body: Option<StreamingBlob>,
        announced: &AnnouncedChecksums,
        size: Option<u64>,
    ) -> S3Result<PartDocument> {
        check_part_number(number)?;
        let upload = self.files.resume(&begun.id).await.map_err(refusal)?;
        let digests = announced.digests(begun.algorithm.into_iter().chain(ChecksumKind::CRCS));
        let mut incoming = DigestedBody::new(body, digests);
        let stored = upload.write_part(&mut incoming.body, size).await;
        let chunks = stored.map_err(|failure| incoming.refusal(failure))?;
        if size.is_some_and(|size| size != chunks.bytes()) {
            return Err(s3_error!(IncompleteBody, "the part is shorter than its declared length"));
        }
        let found = announced.check(&incoming.digests)?;
        let of_upload = |one: &&Checksum| Some(one.algorithm) == begun.algorithm;
        let checksum = found.announced.or_else(|| found.computed.iter().find(of_upload).cloned());
        let part = PartDocument {
            updated_at: aerodb_engine::rfc3339(self.files.state.now_ms()),
            upload: begun.id.clone(),
            number,
            size: chunks.bytes(),
            chunks,
            md5: hex::encode(found.md5),
            checksum,
            checksums: found.computed,
            expires_at: begun.expires_at.clone(),
        };
        self.parts().put(&part).await.map_err(refusal)?;
        Ok(part)
    }

    pub(super) async fn upload_part(&self, input: UploadPartInput) -> S3Result<UploadPartOutput> {
        self.may_write(&input.bucket)?;
        let begun = self.begun(&input.bucket, &input.key, &input.upload_id).await?;
        let size = input.content_length.and_then(|length| u64::try_from(length).ok());
        let part = self.store(&begun, input.part_number, input.body, &self.announced, size).await?;
        let shown = part.checksum.as_ref().map(Checksum::to_dto).unwrap_or_default();
        Ok(UploadPartOutput {
            e_tag: Some(ETag::Strong(part.md5)),
            checksum_crc32: shown.checksum_crc32,
            checksum_crc32c: shown.checksum_crc32c,
            checksum_crc64nvme: shown.checksum_crc64nvme,
            checksum_sha1: shown.checksum_sha1,
            checksum_sha256: shown.checksum_sha256,
            ..Default::default()
        })
    }

    pub(super) async fn upload_part_copy(
        &self,
        input: UploadPartCopyInput,
    ) -> S3Result<UploadPartCopyOutput> {
        self.may_write(&input.bucket)?;
        let CopiedObject { bucket, key } = self.source()?;
        let begun = self.begun(&input.bucket, &input.key, &input.upload_id).await?;
        let source = self.files.find(&bucket, &key).await.map_err(refusal)?;
        let conditions = S3Conditions {
            if_match: input.copy_source_if_match,
            if_none_match: input.copy_source_if_none_match,
            if_modified_since: input.copy_source_if_modified_since,
            if_unmodified_since: input.copy_source_if_unmodified_since,
        };
        conditions.check_source(&source).map_err(refusal)?;
        let range = match &input.copy_source_range {
            Some(text) => copied_range(text, source.size())?,
            None => 0..source.size(),
        };
        let size = range.end - range.start;
        let body = open(&self.files, &source, range).await?;
        let part = self
            .store(
                &begun,
                input.part_number,
                Some(body),
                &AnnouncedChecksums::default(),
                Some(size),
            )
            .await?;
        let shown = part.checksum.as_ref().map(Checksum::to_dto).unwrap_or_default();
        let result = CopyPartResult {
            e_tag: Some(ETag::Strong(part.md5)),
            last_modified: time(&part.updated_at),
            checksum_crc32: shown.checksum_crc32,
            checksum_crc32c: shown.checksum_crc32c,
            checksum_crc64nvme: shown.checksum_crc64nvme,
            checksum_sha1: shown.checksum_sha1,
            checksum_sha256: shown.checksum_sha256,
            ..Default::default()
        };
        Ok(UploadPartCopyOutput { copy_part_result: Some(result), ..Default::default() })
    }

    pub(super) async fn abort_multipart_upload(
        &self,
        input: AbortMultipartUploadInput,
    ) -> S3Result<AbortMultipartUploadOutput> {
        self.may_write(&input.bucket)?;
        let begun = self.begun(&input.bucket, &input.key, &input.upload_id).await?;
        match self.files.resume(&begun.id).await {
            Ok(upload) => upload.abort().await.map_err(refusal)?,
            // It has ended.
            Err(failure) if failure.status() == 404 => {}
            Err(failure) => return Err(refusal(failure)),
        }
        let parts = self.parts().all(&begun.id).await.map_err(refusal)?;
        self.parts().forget(&begun.id, parts).await;
        Ok(AbortMultipartUploadOutput::default())
    }

    pub(super) async fn list_parts(&self, input: ListPartsInput) -> S3Result<ListPartsOutput> {
        self.may_read(&input.bucket)?;
        let begun = self.begun(&input.bucket, &input.key, &input.upload_id).await?;
        let limit = input.max_parts.unwrap_or(PAGE_ITEMS_MAX).clamp(1, PAGE_ITEMS_MAX);
        let behind = input.part_number_marker.unwrap_or(0);
        let listed = self
            .parts()
            .list_parts_after(&begun.id, behind, usize::try_from(limit).unwrap_or(1))
            .await;
        let (parts, is_truncated) = listed.map_err(refusal)?;
        let last = parts.last().map(|part| part.number);
        let parts = parts.into_iter().map(|part| {
            let checksum = part.checksum.as_ref().map(Checksum::to_dto).unwrap_or_default();
            dto::Part {
                part_number: Some(part.number),
                e_tag: Some(ETag::Strong(part.md5)),
                size: i64::try_from(part.size).ok(),
                last_modified: time(&part.updated_at),
                checksum_crc32: checksum.checksum_crc32,
                checksum_crc32c: checksum.checksum_crc32c,
                checksum_crc64nvme: checksum.checksum_crc64nvme,
                checksum_sha1: checksum.checksum_sha1,
                checksum_sha256: checksum.checksum_sha256,
                ..Default::default()
            }
        });
        Ok(ListPartsOutput {
            parts: Some(parts.collect()),
            is_truncated: Some(is_truncated),
            next_part_number_marker: last.filter(|_| is_truncated),
            part_number_marker: Some(behind),
            max_parts: Some(limit),
            checksum_algorithm: begun.algorithm.and_then(checksum_name),
            checksum_type: begun.checksum_type.map(ChecksumType::from),
            abort_date: time(&begun.expires_at),
            bucket: Some(begun.bucket),
            key: Some(begun.key),
            upload_id: Some(begun.id),
            owner: Some(owner()),
            storage_class: Some(StorageClass::from_static(StorageClass::STANDARD)),
            ..Default::default()
        })
    }
}

pub(super) fn checksum_name(algorithm: ChecksumKind) -> Option<ChecksumAlgorithm> {
    let name = serde_json::to_value(algorithm).ok()?.as_str()?.to_uppercase();
    Some(ChecksumAlgorithm::from(name))
}

pub(super) fn check_part_number(number: i32) -> S3Result<()> {
    if !(1..=PARTS_MAX).contains(&number) {
        return Err(s3_error!(
            InvalidArgument,
            "the part number must be between 1 and {PARTS_MAX}"
        ));
    }
    Ok(())
}

/// Parses `x-amz-copy-source-range`. Unlike `Range`, it must name both ends, within the source.
fn copied_range(text: &str, size: u64) -> S3Result<ops::Range<u64>> {
    let Ok(range @ Range::Int { last: Some(last), .. }) = Range::parse(text) else {
        return Err(s3_error!(
            InvalidArgument,
            "invalid x-amz-copy-source-range {text:?}: expected bytes=first-last, such as bytes=0-9"
        ));
    };
    if last >= size {
        return Err(s3_error!(
            InvalidRange,
            "the range {text} is outside the source, which has {size} bytes"
        ));
    }
    Ok(range.check(size)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copied_range_lies_within_the_source() {
        for (text, expected) in [
            ("bytes=0-9", Ok(0..10)),
            ("bytes=3-", Err("InvalidArgument")),
            ("bytes=-4", Err("InvalidArgument")),
            ("bytes=0-10", Err("InvalidRange")),
            ("bytes=10-10", Err("InvalidRange")),
            ("bytes=x", Err("InvalidArgument")),
        ] {
            let found = copied_range(text, 10).map_err(|error| error.code().as_str().to_owned());
            assert_eq!(found, expected.map_err(str::to_owned), "{text}");
        }
    }
}
