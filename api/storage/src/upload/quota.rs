//! Quotas while uploads last. An upload's document says how many of its bytes count, so that they
//! are given back with it: when the upload ends, is given up, or expires.

use aerodb_engine::StateView;
use aerodb_engine::filter::Filter;
use aerodb_engine::json::{self, FieldPath};
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::view::{Aggregate, Grouping, ListQuery, QueryError};
use aerodb_raft::ReadConsistency;
use serde_json::{Value, json};

use crate::error::{StorageFailure, StorageResult};
use crate::files::{FileAccess, bucket_in, find_document, object_in};
use crate::usage::{DEFAULTS, USAGE, UsageDocument};
use aerodb_api_blobs::{UPLOADS, UploadId};
use aerodb_api_http::error::Code;

/// The object that an upload is to become, as quotas see it.
pub(crate) struct UploadTarget<'a> {
    pub(crate) upload: UploadId,
    pub(crate) bucket: &'a str,
    pub(crate) name: &'a str,
    pub(crate) owner: Option<&'a str>,
}

/// How an upload stands to others that have not ended.
#[derive(Clone, Copy)]
pub(crate) enum UploadStage {
    /// It has just begun, for so many bytes. Uploads that were admitted later do not count against
    /// it: of those that begin at one time, the first ones go on.
    Begun { admitted_at: u64, bytes: u64 },
    /// More of it arrives, of which so many bytes are not in its document.
    Arriving { uncounted: u64 },
}

/// The quota of a bucket or a user, as it applies to one upload.
pub(super) struct UploadQuota {
    whose: &'static str,
    /// The field of uploads that has `id` if they count against this quota.
    field: &'static str,
    id: String,
    bytes_max: u64,
    used_bytes: u64,
    /// The bytes of the object that the upload replaces, which are free once it ends.
    replaced_bytes: u64,
}

impl UploadQuota {
    /// Refuses `bytes` if they do not fit. A smaller replacement is always allowed.
    pub(super) fn check_room(&self, bytes: u64) -> StorageResult<()> {
        let total = self.used_bytes.saturating_sub(self.replaced_bytes).saturating_add(bytes);
        if bytes > self.replaced_bytes && total > self.bytes_max {
            return Err(StorageFailure::over_quota(self.whose, self.bytes_max));
        }
        Ok(())
    }
}

/// The quotas that an upload of the object `name` counts against.
pub(super) fn list_quotas(
    view: &StateView,
    bucket: &str,
    name: &str,
    owner: Option<&str>,
) -> StorageResult<Vec<UploadQuota>> {
    let bucket = bucket_in(view, bucket)?;
    let replaced = object_in(view, &bucket.id, name)?;
    let replaced_bytes = replaced.as_ref().map_or(0, |object| object.charged_bytes());
    let mut quotas = Vec::new();
    if let Some(bytes_max) = bucket.quota_bytes {
        let (whose, field, id, used_bytes) = ("bucket", "bucket_id", bucket.id, bucket.bytes);
        quotas.push(UploadQuota { whose, field, id, bytes_max, used_bytes, replaced_bytes });
    }
    if let Some(owner) = owner {
        let user: UsageDocument = find_document(view, &USAGE, owner)?.unwrap_or_default();
        let defaults: Option<UsageDocument> = find_document(view, &USAGE, DEFAULTS)?;
        let quota = user.quota_bytes.or(defaults.and_then(|defaults| defaults.quota_bytes));
        let is_own = replaced.is_some_and(|object| object.owner.as_deref() == Some(owner));
        let replaced_bytes = if is_own { replaced_bytes } else { 0 };
        if let Some(bytes_max) = quota {
            let (whose, field, id, used_bytes) = ("user", "owner", owner.to_owned(), user.bytes);
            quotas.push(UploadQuota { whose, field, id, bytes_max, used_bytes, replaced_bytes });
        }
    }
    Ok(quotas)
}

impl FileAccess {
    /// Refuses an upload if objects and uploads together exceed a quota at `revision`, at which its
    /// document was written.
    pub(crate) async fn check_quotas(
        &self,
        target: &UploadTarget<'_>,
        stage: UploadStage,
        revision: u64,
    ) -> StorageResult<()> {
        let view = self.state.fresh(ReadConsistency::AtLeast { revision }).await?.view;
        for quota in list_quotas(&view, target.bucket, target.name, target.owner)? {
            let (view, upload, id) = (view.clone(), target.upload, quota.id.clone());
            let field = quota.field;
            let adding = move || arriving_bytes(&view, (field, &id), upload, stage);
            quota.check_room(self.state.fetching(adding).await?)?;
        }
        Ok(())
    }

    /// Changes how many bytes of an upload count, and returns the revision at which they do.
    pub(crate) async fn count_arriving(&self, upload: UploadId, bytes: i64) -> StorageResult<u64> {
        let id = upload.document.simple().to_string();
        let patch = json!({ "$inc": { "arriving_bytes": bytes } });
        match self.write_as_caller(SystemWrite::new().patch(&UPLOADS, &id, &patch)?).await {
            Err(problem) if problem.code() == Code::NotFound => Err(StorageFailure::no_upload()),
            other => Ok(other?.revision),
        }
    }
}

/// Bytes that count of the uploads whose `field` has the value `id`, as `upload` sees them.
fn arriving_bytes(
    view: &StateView,
    (field, id): (&str, &str),
    upload: UploadId,
    stage: UploadStage,
) -> Result<u64, QueryError> {
    let Some(uploads) = view.system_collection(UPLOADS.name) else { return Ok(0) };
    let mut filter = json!({ field: id });
    let own = match stage {
        UploadStage::Arriving { uncounted } => uncounted,
        UploadStage::Begun { admitted_at, bytes } => {
            let own = upload.document.simple().to_string();
            filter["$or"] = json!([
                { "admitted_at": { "$lt": admitted_at } },
                { "admitted_at": admitted_at, "id": { "$lt": own } },
            ]);
            bytes
        }
    };
    let filter = json::parse(filter.to_string().as_bytes(), &json::STORED).ok();
    let filter = filter.and_then(|filter| Filter::parse(&filter).ok());
    let sum = FieldPath::parse("arriving_bytes").ok().map(Aggregate::Sum);
    // Both are constant but for the values.
    debug_assert!(filter.is_some() && sum.is_some());
    let aggregates = sum.into_iter().map(|sum| ("bytes".to_owned(), sum)).collect();
    let grouping = Some(Grouping { group_by: Vec::new(), aggregates });
    let page =
        view.list(&uploads, &ListQuery { filter, grouping, ..ListQuery::of(1) }, &|| false)?;
    let row = page.items.first().and_then(|row| serde_json::from_slice::<Value>(row).ok());
    Ok(own + row.and_then(|row| row["bytes"].as_u64()).unwrap_or(0))
}
