//! Uploads to an object store, which may be slow or require checksums.

use std::sync::Arc;
use std::time::Duration;

use aerodb_api_blobs::{ObjectStoreSettings, store_error_text};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutPayload};
use tokio::sync::OnceCell;

use crate::error::{Error, Result};

/// The time that any upload may take, in addition to the time for its content.
const UPLOAD_TIME_MIN: Duration = Duration::from_secs(60);
/// The slowest supported link. The HTTP client does not report the progress of an upload, so the
/// deadline depends on the size.
const UPLOAD_BYTES_PER_SECOND_MIN: u64 = 16 << 10;

/// Writes objects. Its clients are created on first use, because most callers only read.
pub(crate) struct StoreUploader {
    settings: ObjectStoreSettings,
    plain: OnceCell<Arc<dyn ObjectStore>>,
    /// Set once the store has asked for checksums, as buckets with Object Lock do. They are not
    /// sent unasked, because some S3-compatible services reject the header.
    with_checksums: OnceCell<Arc<dyn ObjectStore>>,
}

impl StoreUploader {
    pub(crate) fn new(settings: ObjectStoreSettings) -> Self {
        Self { settings, plain: OnceCell::new(), with_checksums: OnceCell::new() }
    }

    pub(crate) async fn put(&self, path: &Path, object: Vec<u8>) -> Result<()> {
        let payload = PutPayload::from(object);
        if !self.with_checksums.initialized() {
            let store = self.plain.get_or_try_init(|| async { self.open_client(false) }).await?;
            match put_in_time(&**store, path, payload.clone()).await {
                Err(Error::Target(why)) if asks_for_checksum(&why) => {}
                result => return result,
            }
        }
        let store =
            self.with_checksums.get_or_try_init(|| async { self.open_client(true) }).await?;
        put_in_time(&**store, path, payload).await
    }

    fn open_client(&self, with_checksums: bool) -> Result<Arc<dyn ObjectStore>> {
        let opened = self.settings.open_for_uploads(with_checksums);
        opened.map_err(|problem| Error::Settings(problem.detail().to_owned()))
    }
}

async fn put_in_time(store: &dyn ObjectStore, path: &Path, payload: PutPayload) -> Result<()> {
    let bytes = payload.content_length() as u64;
    let time_max = UPLOAD_TIME_MIN + Duration::from_secs(bytes / UPLOAD_BYTES_PER_SECOND_MIN);
    let written = tokio::time::timeout(time_max, store.put(path, payload)).await.map_err(|_| {
        let seconds = time_max.as_secs();
        Error::Target(format!("an upload of {bytes} bytes timed out after {seconds} s"))
    })?;
    written.map(drop).map_err(|error| Error::Target(store_error_text(&error)))
}

/// Services use different error codes, but their messages name one of these headers.
fn asks_for_checksum(error: &str) -> bool {
    let error = error.to_ascii_lowercase();
    ["content-md5", "contentmd5", "checksum"].iter().any(|word| error.contains(*word))
}

#[cfg(test)]
mod tests {
    use object_store::memory::InMemory;
    use object_store::throttle::{ThrottleConfig, ThrottledStore};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn upload_deadline_grows_with_the_size() {
        let wait_put_per_call = Duration::from_secs(100);
        let config = ThrottleConfig { wait_put_per_call, ..ThrottleConfig::default() };
        let (store, path) = (ThrottledStore::new(InMemory::new(), config), Path::from("object"));
        put_in_time(&store, &path, vec![0_u8; 1 << 20].into()).await.unwrap();
        let error = put_in_time(&store, &path, vec![0_u8; 1].into()).await.unwrap_err();
        assert!(error.to_string().contains("timed out after 60 s"), "{error}");
    }
}
