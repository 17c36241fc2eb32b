//! Reads file content from the S3 endpoint or bucket given by `--storage`.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use aerodb_backup_target::TargetSettings;
use aerodb_migration::SourceFile;
use bytes::Bytes;
use object_store::path::Path;
use object_store::{GetOptions, ObjectMeta, ObjectStore, ObjectStoreExt};

use crate::shared::exit::UserError;

/// The bytes fetched by the first request, enough for most files.
const FIRST_BYTES: u64 = 1 << 20;

/// The object store that holds the source's files.
pub(super) struct ProjectStorage {
    place: StoragePlace,
    /// Clients of buckets, by name.
    stores: Mutex<HashMap<String, Arc<dyn ObjectStore>>>,
}

enum StoragePlace {
    /// The URL of an S3 endpoint that serves the project's buckets, such as Supabase's.
    Service(String),
    /// One bucket with all files, such as `s3://backup/files`.
    Bucket { address: String, folder: String },
}

/// A file of the storage service.
pub(super) struct StoredFile {
    pub(super) store: Arc<dyn ObjectStore>,
    pub(super) meta: ObjectMeta,
    /// The prefetched start of the content, possibly empty.
    pub(super) first: Bytes,
}

impl ProjectStorage {
    /// Parses the URL and checks that credentials are configured.
    pub(super) fn parse(address: &str) -> Result<Self, UserError> {
        let address = address.trim_end_matches('/');
        let place = match address.split_once("://") {
            Some(("https" | "http", _)) => StoragePlace::Service(address.to_owned()),
            Some(("s3", rest)) => {
                let (bucket, folder) = rest.split_once('/').unwrap_or((rest, ""));
                let folder = folder.to_owned();
                StoragePlace::Bucket { address: format!("s3://{bucket}"), folder }
            }
            _ => {
                return Err(UserError::usage(format!("--storage {address} is not an S3 URL"))
                    .remedy(
                        "use s3://bucket/folder or https://PROJECT.supabase.co/storage/v1/s3",
                    ));
            }
        };
        let storage = Self { place, stores: Mutex::default() };
        storage.store("files")?;
        Ok(storage)
    }

    /// Returns the cached client for one of the project's buckets.
    fn store(&self, bucket: &str) -> Result<Arc<dyn ObjectStore>, UserError> {
        let mut stores = self.stores.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(store) = stores.get(bucket) {
            return Ok(store.clone());
        }
        let (address, endpoint) = match &self.place {
            StoragePlace::Service(endpoint) => (format!("s3://{bucket}"), Some(endpoint)),
            StoragePlace::Bucket { address, .. } => (address.clone(), None),
        };
        let variable = |name: &str| match (name, endpoint) {
            ("AWS_ENDPOINT_URL_S3", Some(endpoint)) => Some(endpoint.clone()),
            _ => std::env::var(name).ok(),
        };
        let wrong = |why: String| {
            UserError::usage("cannot read the project's files").why(why).remedy(
                "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and AWS_REGION to the region of the project",
            )
        };
        let settings =
            TargetSettings::parse(&address, &variable).map_err(|error| wrong(error.to_string()))?;
        let TargetSettings::Store(settings) = settings else {
            return Err(wrong(format!("{address} is not an object store")));
        };
        let store = settings.open().map_err(|problem| wrong(problem.detail().to_owned()))?;
        stores.insert(bucket.to_owned(), store.clone());
        Ok(store)
    }

    /// Fetches a file's metadata. With `is_needed`, the same request prefetches the start of its
    /// content.
    pub(super) async fn find(
        &self,
        file: &SourceFile,
        is_needed: bool,
    ) -> Result<StoredFile, String> {
        let store = self.store(&file.bucket).map_err(|error| error.to_string())?;
        let own_key = || format!("{}/{}", file.bucket, file.name);
        let key = match &self.place {
            StoragePlace::Service(_) => file.name.clone(),
            StoragePlace::Bucket { folder, .. } => {
                let key = if file.key.is_empty() { own_key() } else { file.key.clone() };
                format!("{folder}/{key}").trim_start_matches('/').to_owned()
            }
        };
        let path = Path::parse(&key).map_err(|error| error.to_string())?;
        let options = GetOptions { range: Some((0..FIRST_BYTES).into()), ..GetOptions::default() };
        // The range request fails for an empty file. Other errors recur in the `HEAD` request
        // below.
        if is_needed && let Ok(found) = store.get_opts(&path, options).await {
            let meta = found.meta.clone();
            if let Ok(first) = found.bytes().await {
                return Ok(StoredFile { store, meta, first });
            }
        }
        let meta = store.head(&path).await.map_err(|error| error.to_string())?;
        Ok(StoredFile { store, meta, first: Bytes::new() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn storage_address_is_a_service_or_a_bucket() {
        for wrong in ["files", "ftp://a/b", "gs://bucket"] {
            let error = ProjectStorage::parse(wrong).err().map(|error| error.to_string());
            assert!(error.is_some_and(|error| error.contains("--storage")), "{wrong}");
        }
    }
}
