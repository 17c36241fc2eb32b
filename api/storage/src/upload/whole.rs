//! Uploads of one request. No other node can continue one when its node fails, so it is forgotten
//! soon after.

use std::convert::Infallible;
use std::time::Duration;

use aerodb_engine::prepare::SystemWrite;
use bytes::Bytes;
use futures::Stream;
use serde_json::json;
use tokio::time::sleep;

use super::super::error::StorageResult;
use super::super::files::FileAccess;
use super::{ObjectProperties, Upload, UploadKind};
use aerodb_api_blobs::{ChunkList, UPLOADS, UploadId};

/// The lifetime of such an upload, as a multiple of the time that unused content is kept.
const LIFETIME_FACTOR: u32 = 5;
/// Extensions within a lifetime, while the body arrives.
const EXTENSIONS: u32 = 5;

impl FileAccess {
    /// [`FileAccess::begin`], for [`Upload::write_whole`]. Its first bytes count against quotas at
    /// once.
    pub(crate) async fn begin_whole(
        &self,
        bucket: &str,
        name: &str,
        properties: ObjectProperties,
    ) -> StorageResult<Upload> {
        let lifetime = self.whole_lifetime();
        self.begin_as(UploadKind::SingleRequest, bucket, name, properties, lifetime).await
    }

    /// The time that an upload of one request has left, unless [`FileAccess::extend`] adds more.
    pub(crate) fn whole_lifetime(&self) -> Duration {
        self.state.options().unused_content * LIFETIME_FACTOR
    }

    /// Extends an upload's time again and again, until it is dropped.
    pub(crate) async fn extend(&self, upload: UploadId) -> Infallible {
        let lifetime = self.whole_lifetime();
        loop {
            sleep(lifetime / EXTENSIONS).await;
            let patch = json!({ "$set": { "expires_at": self.state.content().expiry(lifetime) } });
            let write =
                SystemWrite::new().patch(&UPLOADS, &upload.document.simple().to_string(), &patch);
            let extended = async { self.write_as_caller(write?).await };
            if let Err(problem) = extended.await {
                tracing::debug!(code = problem.code().name(), %upload, "failed to extend an upload's expiration");
            }
        }
    }
}

impl Upload {
    /// Stores `body` of at most `bytes_max`, and extends the upload's time for as long as it takes.
    pub(crate) async fn write_whole<E>(
        &self,
        body: &mut (impl Stream<Item = StorageResult<Bytes, E>> + Unpin + Send),
        bytes_max: u64,
    ) -> StorageResult<ChunkList> {
        let size = self.begun.properties.size;
        let counted = self.begun.arriving_bytes.saturating_sub(self.begun.metadata_bytes());
        tokio::select! {
            stored = self.write(body, bytes_max, size, counted) => stored,
            never = self.files.extend(self.id) => match never {},
        }
    }
}
