//! The documents of uploads in parts: one for the upload, and one for each part with its chunks.

use aerodb_engine::filter::Filter;
use aerodb_engine::order::SortOrder;
use aerodb_engine::prepare::{self, SystemCollection, SystemWrite};
use aerodb_engine::view::ListQuery;
use aerodb_engine::{StateView, json};
use aerodb_proto::precondition::Kind as Condition;
use aerodb_raft::ReadConsistency;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::digests::{Checksum, ChecksumKind};
use super::objects::S3Properties;
use crate::error::{StorageFailure, StorageResult};
use aerodb_api_blobs::ChunkList;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// Uploads in parts, by their ids.
pub(crate) const UPLOADS: SystemCollection = SystemCollection {
    name: "_s3_uploads",
    indexes: &[
        r#"{"name":"name","fields":["bucket","key"]}"#,
        r#"{"name":"expiry","fields":["expires_at"],"ttl_seconds":0}"#,
    ],
    history_seconds: 0,
};
/// Their parts.
pub(crate) const PARTS: SystemCollection = SystemCollection {
    name: "_s3_parts",
    indexes: &[
        r#"{"name":"upload","fields":["upload","number"]}"#,
        r#"{"name":"expiry","fields":["expires_at"],"ttl_seconds":0}"#,
    ],
    history_seconds: 0,
};

/// Parts that are read together, and deleted together.
const TOGETHER_MAX: usize = 500;

/// An upload's document.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct MultipartDocument {
    #[serde(default, skip_serializing)]
    pub(super) id: String,
    #[serde(rename = "_created_at", default, skip_serializing)]
    pub(super) created_at: String,
    pub(super) bucket: String,
    pub(super) key: String,
    pub(super) more: S3Properties,
    /// The checksum that the client has chosen for all parts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) algorithm: Option<ChecksumKind>,
    /// Whether that of the object is over all bytes or over the parts' checksums, as S3 calls it.
    /// `None`: the client has not said it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) checksum_type: Option<String>,
    pub(super) expires_at: String,
}

/// A part's document.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct PartDocument {
    #[serde(rename = "_updated_at", default, skip_serializing)]
    pub(super) updated_at: String,
    pub(super) upload: String,
    pub(super) number: i32,
    pub(super) chunks: ChunkList,
    pub(super) size: u64,
    /// Hexadecimal digits.
    pub(super) md5: String,
    /// The one that the client knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) checksum: Option<Checksum>,
    /// All that were computed. Older versions store none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) checksums: Vec<Checksum>,
    pub(super) expires_at: String,
}

impl PartDocument {
    /// Its checksum by this algorithm, if it is known.
    pub(super) fn checksum_by(&self, kind: ChecksumKind) -> Option<&Checksum> {
        self.checksums.iter().chain(&self.checksum).find(|checksum| checksum.algorithm == kind)
    }

    fn id(&self) -> String {
        format!("{}.{}", self.upload, self.number)
    }
}

/// The last upload of a page: the next page has what is behind it.
#[derive(Clone, Debug, Default)]
pub(super) struct UploadMarker {
    pub(super) key: String,
    /// `None`: all uploads of the key were listed.
    pub(super) id: Option<String>,
}

impl UploadMarker {
    pub(super) fn of(begun: &MultipartDocument) -> Self {
        Self { key: begun.key.clone(), id: Some(begun.id.clone()) }
    }
}

/// Uploads in parts, as documents have them. Cheap to make.
pub(super) struct MultipartStore<'a>(pub(super) &'a ApiState);

impl MultipartStore<'_> {
    /// The upload `id` of this object.
    pub(super) async fn find_upload(
        &self,
        bucket: &str,
        key: &str,
        id: &str,
    ) -> StorageResult<MultipartDocument> {
        let view = self.0.fresh(ReadConsistency::Linearizable).await?.view;
        let uploads = view.system_collection(UPLOADS.name).ok_or_else(StorageFailure::no_upload)?;
        let found = view.get(&uploads, id)?.ok_or_else(StorageFailure::no_upload)?;
        let begun: MultipartDocument =
            serde_json::from_slice(&found.body).map_err(Problem::internal)?;
        if begun.bucket == bucket && begun.key == key {
            Ok(begun)
        } else {
            Err(StorageFailure::no_upload())
        }
    }

    /// Uploads to a bucket behind `after`, by the names of their objects. True: there are more.
    pub(super) async fn list_uploads(
        &self,
        bucket: &str,
        prefix: &str,
        after: &UploadMarker,
        limit: usize,
    ) -> StorageResult<(Vec<MultipartDocument>, bool)> {
        let view = self.0.fresh(ReadConsistency::Linearizable).await?.view;
        let mut found = Vec::new();
        if let Some(id) = &after.id {
            // Several uploads of one object.
            let of_object = [
                ("bucket", bucket.into()),
                ("key", after.key.as_str().into()),
                ("id", behind(id.as_str().into())),
            ];
            let (same, more) = page(&view, &UPLOADS, of_object, limit)?;
            if more {
                return Ok((same, true));
            }
            found = same;
        }
        let mut key = vec![("$gt".to_owned(), after.key.as_str().into())];
        if !prefix.is_empty() {
            key.push(("$startsWith".to_owned(), prefix.into()));
        }
        let of_others = [("bucket", bucket.into()), ("key", json::Value::Object(key))];
        let (others, more): (Vec<MultipartDocument>, bool) =
            page(&view, &UPLOADS, of_others, limit)?;
        found.extend(others);
        Ok((found, more))
    }

    /// Parts with numbers above `after`. True: there are more.
    pub(super) async fn list_parts_after(
        &self,
        upload: &str,
        after: i32,
        limit: usize,
    ) -> StorageResult<(Vec<PartDocument>, bool)> {
        let view = self.0.fresh(ReadConsistency::Linearizable).await?.view;
        page(
            &view,
            &PARTS,
            [("upload", upload.into()), ("number", behind(i64::from(after).into()))],
            limit,
        )
    }

    pub(super) async fn all(&self, upload: &str) -> StorageResult<Vec<PartDocument>> {
        let mut all: Vec<PartDocument> = Vec::new();
        loop {
            let (parts, more) = self
                .list_parts_after(upload, all.last().map_or(0, |part| part.number), TOGETHER_MAX)
                .await?;
            all.extend(parts);
            if !more {
                return Ok(all);
            }
        }
    }

    pub(super) async fn begin(&self, begun: &MultipartDocument) -> StorageResult<()> {
        self.write(SystemWrite::new().insert(&UPLOADS, &begun.id, begun)).await
    }

    /// Writes a part, in place of one with its number, unless the upload has ended.
    pub(super) async fn put(&self, part: &PartDocument) -> StorageResult<()> {
        let write = SystemWrite::new().get(&UPLOADS, &part.upload);
        let write = write.map(|write| write.when(Condition::IfExists(true)));
        self.write(write.and_then(|write| write.put(&PARTS, &part.id(), part))).await.map_err(
            |failure| match failure {
                StorageFailure::Problem(problem)
                    if matches!(problem.code(), Code::Conflict | Code::NotFound) =>
                {
                    StorageFailure::no_upload()
                }
                other => other,
            },
        )
    }

    /// Deletes the parts of an upload that has ended. Parts that cannot be deleted now expire
    /// later.
    pub(super) async fn forget(&self, upload: &str, parts: impl IntoIterator<Item = PartDocument>) {
        let mut writes = vec![SystemWrite::new().delete(&UPLOADS, upload)];
        let ids: Vec<String> = parts.into_iter().map(|part| part.id()).collect();
        for ids in ids.chunks(TOGETHER_MAX) {
            writes.push(
                ids.iter().try_fold(SystemWrite::new(), |write, id| write.delete(&PARTS, id)),
            );
        }
        for write in writes {
            if let Err(failure) = self.write(write).await {
                tracing::debug!(
                    upload,
                    message = failure.message(),
                    "failed to clean up a multipart upload"
                );
            }
        }
    }

    async fn write(
        &self,
        write: std::result::Result<SystemWrite, prepare::Error>,
    ) -> StorageResult<()> {
        self.0.write_as_service(write?, None).await?;
        Ok(())
    }
}

fn behind(value: json::Value) -> json::Value {
    json::Value::Object(vec![("$gt".to_owned(), value)])
}

/// The first documents whose fields have these values, in the order of the last field.
fn page<T: DeserializeOwned, const FIELDS: usize>(
    view: &StateView,
    collection: &SystemCollection,
    fields: [(&str, json::Value); FIELDS],
    limit: usize,
) -> StorageResult<(Vec<T>, bool)> {
    let Some(collection) = view.system_collection(collection.name) else {
        return Ok((Vec::new(), false));
    };
    let order = SortOrder::parse(fields[FIELDS - 1].0).map_err(Problem::internal)?;
    let filter = json::Value::Object(fields.map(|(name, value)| (name.to_owned(), value)).into());
    let filter = Some(Filter::parse(&filter).map_err(Problem::internal)?);
    let page =
        view.list(&collection, &ListQuery { filter, order, ..ListQuery::of(limit) }, &|| false)?;
    let items = page
        .items
        .iter()
        .map(|item| serde_json::from_slice(item))
        .collect::<std::result::Result<_, _>>();
    Ok((items.map_err(Problem::internal)?, page.next_cursor.is_some()))
}
