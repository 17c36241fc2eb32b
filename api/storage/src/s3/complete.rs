//! The end of an upload in parts: the object is made of those that the client names.

use std::collections::HashMap;

use s3s::dto::{CompleteMultipartUploadInput, CompleteMultipartUploadOutput, CompletedPart, ETag};
use s3s::{S3ErrorCode, S3Result, dto, s3_error};

use super::digests::{Checksum, etag_of_parts};
use super::error::refusal;
use super::object_checksums;
use super::object_parts::PartList;
use super::objects::S3Properties;
use super::operations::S3Operations;
use super::parts::{MultipartDocument, PartDocument};
use crate::object::StoredObject;
use crate::upload::UploadCompletion;
use aerodb_api_blobs::ChunkList;

/// The size of an object's part list. It also takes at most half of the document size limit.
const PART_LIST_BYTES_MAX: usize = 512 << 10;

impl S3Operations {
    pub(super) async fn complete_multipart_upload(
        &self,
        input: CompleteMultipartUploadInput,
    ) -> S3Result<CompleteMultipartUploadOutput> {
        self.may_write(&input.bucket)?;
        let begun = self.begun(&input.bucket, &input.key, &input.upload_id).await;
        let (bucket, key, upload) =
            (input.bucket.clone(), input.key.clone(), input.upload_id.clone());
        let done = match begun {
            Ok(begun) => self.make_of_parts(begun, input).await,
            Err(refused) => Err(refused),
        };
        let refused = match done {
            Ok(object) => return Ok(completed(object)),
            Err(refused) => refused,
        };
        if *refused.code() == S3ErrorCode::NoSuchUpload
            && let Ok(object) = self.files.find(&bucket, &key).await
            && object.content.upload.to_string() == upload
        {
            // The client asks again, as it has lost the answer.
            return Ok(completed(object));
        }
        Err(refused)
    }

    async fn make_of_parts(
        &self,
        begun: MultipartDocument,
        input: CompleteMultipartUploadInput,
    ) -> S3Result<StoredObject> {
        let mut upload = self.files.resume(&begun.id).await.map_err(refusal)?;
        let properties = upload.properties_mut();
        (properties.upsert, properties.conditions) = (true, self.conditions.clone());
        let stored = self.parts().all(&begun.id).await.map_err(refusal)?;
        let stored: HashMap<i32, PartDocument> =
            stored.into_iter().map(|part| (part.number, part)).collect();
        let sent = checksums_of(&input);
        let declared = declared_type(&begun, &input)?;
        let named = input.multipart_upload.and_then(|upload| upload.parts).unwrap_or_default();
        let parts = chosen(&named, &stored)?;
        let mut chunks = ChunkList::default();
        parts.iter().for_each(|part| chunks.extend(part.chunks.clone()));
        if input.mpu_object_size.is_some_and(|size| u64::try_from(size) != Ok(chunks.bytes())) {
            return Err(s3_error!(
                InvalidRequest,
                "the total size of the parts does not match the declared size"
            ));
        }
        for sent in &sent {
            object_checksums::check(sent, declared.as_deref(), &parts)?;
        }
        let etag = etag_of_parts(parts.iter().map(|part| part.md5.as_str()));
        let kind = begun.algorithm.or_else(|| Some(parts.first()?.checksum.as_ref()?.algorithm));
        let checksum =
            kind.and_then(|kind| object_checksums::kept(kind, declared.as_deref(), &parts));
        let state = &self.files.state;
        let bytes_max = PART_LIST_BYTES_MAX.min(state.limits().document_bytes_max / 2);
        let parts = PartList::build(&parts, checksum.as_ref(), bytes_max);
        let more = S3Properties { checksum, parts, ..begun.more }.to_value();
        let finish = UploadCompletion { chunks: Some(chunks), etag: Some(etag), more: Some(more) };
        let object = upload.finish(finish).await.map_err(refusal)?;
        self.parts().forget(&begun.id, stored.into_values()).await;
        Ok(object)
    }
}

/// The checksums of the whole object that the client has sent.
fn checksums_of(input: &CompleteMultipartUploadInput) -> Vec<Checksum> {
    Checksum::all_of(&dto::Checksum {
        checksum_crc32: input.checksum_crc32.clone(),
        checksum_crc32c: input.checksum_crc32c.clone(),
        checksum_crc64nvme: input.checksum_crc64nvme.clone(),
        checksum_sha1: input.checksum_sha1.clone(),
        checksum_sha256: input.checksum_sha256.clone(),
        ..Default::default()
    })
}

/// The type of the object's checksum, if the client has named one.
fn declared_type(
    begun: &MultipartDocument,
    input: &CompleteMultipartUploadInput,
) -> S3Result<Option<String>> {
    let sent = input.checksum_type.as_ref().map(|one| one.as_str().to_owned());
    match (&sent, &begun.checksum_type) {
        (Some(sent), Some(begun)) if sent != begun => Err(s3_error!(
            BadDigest,
            "x-amz-checksum-type is {sent}, but the upload was created with {begun}"
        )),
        (_, begun) => Ok(sent.or_else(|| begun.clone())),
    }
}

fn completed(object: StoredObject) -> CompleteMultipartUploadOutput {
    let checksum =
        S3Properties::of(&object).checksum.as_ref().map(Checksum::to_dto).unwrap_or_default();
    CompleteMultipartUploadOutput {
        location: Some(format!("{}/{}/{}", super::PATH, object.bucket_id, object.name)),
        bucket: Some(object.bucket_id),
        key: Some(object.name),
        e_tag: Some(ETag::Strong(object.etag)),
        checksum_crc32: checksum.checksum_crc32,
        checksum_crc32c: checksum.checksum_crc32c,
        checksum_crc64nvme: checksum.checksum_crc64nvme,
        checksum_sha1: checksum.checksum_sha1,
        checksum_sha256: checksum.checksum_sha256,
        checksum_type: checksum.checksum_type,
        ..Default::default()
    }
}

/// The parts that a client names, in the order of their numbers.
fn chosen<'a>(
    named: &[CompletedPart],
    stored: &'a HashMap<i32, PartDocument>,
) -> S3Result<Vec<&'a PartDocument>> {
    let mut chosen: Vec<&PartDocument> = Vec::new();
    for part in named {
        let number = part.part_number.unwrap_or_default();
        if chosen.last().is_some_and(|last| last.number >= number) {
            return Err(s3_error!(
                InvalidPartOrder,
                "the parts must be listed in ascending order of part number"
            ));
        }
        let sent = Checksum::all_of(&dto::Checksum {
            checksum_crc32: part.checksum_crc32.clone(),
            checksum_crc32c: part.checksum_crc32c.clone(),
            checksum_crc64nvme: part.checksum_crc64nvme.clone(),
            checksum_sha1: part.checksum_sha1.clone(),
            checksum_sha256: part.checksum_sha256.clone(),
            ..Default::default()
        });
        let has = |one: &PartDocument, sent: &Checksum| {
            one.checksum_by(sent.algorithm).is_none_or(|known| known == sent)
        };
        let is_same = |one: &&PartDocument| {
            part.e_tag.as_ref().is_none_or(|etag| etag.value() == one.md5)
                && sent.iter().all(|sent| has(one, sent))
        };
        chosen.push(stored.get(&number).filter(is_same).ok_or_else(|| {
            s3_error!(
                InvalidPart,
                "part {number} was not found, or its ETag or checksum does not match"
            )
        })?);
    }
    match chosen.is_empty() {
        true => Err(s3_error!(MalformedXML, "the request must list at least one part")),
        false => Ok(chosen),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::s3::digests::ChecksumKind;

    #[test]
    fn s3_multipart_upload_is_completed_from_the_named_parts() {
        let part = |number: i32| PartDocument {
            updated_at: String::new(),
            upload: "u".into(),
            number,
            chunks: ChunkList::default(),
            size: 0,
            md5: format!("e{number}"),
            checksum: Some(Checksum {
                algorithm: ChecksumKind::Crc32,
                value: format!("c{number}"),
            }),
            checksums: Vec::new(),
            expires_at: String::new(),
        };
        let stored = HashMap::from([1, 2, 7].map(|number| (number, part(number))));
        let check = |named: &[(i32, &str)]| {
            let named = named.iter().map(|(number, etag)| CompletedPart {
                part_number: Some(*number),
                e_tag: Some(ETag::Strong((*etag).to_owned())),
                ..CompletedPart::default()
            });
            let chosen = chosen(&named.collect::<Vec<_>>(), &stored);
            let numbers = |parts: Vec<&PartDocument>| {
                parts.iter().map(|part| part.number).collect::<Vec<_>>()
            };
            chosen.map(numbers).map_err(|error| error.code().as_str().to_owned())
        };
        let with_checksum = |value: &str| {
            let checksum_crc32 = Some(value.to_owned());
            let (part_number, e_tag) = (Some(1), Some(ETag::Strong("e1".to_owned())));
            let part = CompletedPart { part_number, e_tag, checksum_crc32, ..Default::default() };
            chosen(&[part], &stored).map(|parts| parts.len()).ok()
        };
        assert_eq!((with_checksum("c1"), with_checksum("c2")), (Some(1), None));
        assert_eq!(check(&[(1, "e1"), (7, "e7")]), Ok(vec![1, 7]));
        assert_eq!(check(&[(7, "e7"), (1, "e1")]), Err("InvalidPartOrder".into()));
        assert_eq!(check(&[(1, "e2")]), Err("InvalidPart".into()));
        assert_eq!(check(&[(3, "e3")]), Err("InvalidPart".into()));
        assert_eq!(check(&[]), Err("MalformedXML".into()));
    }
}
