//! Content in object stores of other services: Amazon S3 and services with its protocol, Google
//! Cloud Storage, Azure. They hold the same chunks as nodes do, verified in the same way.
//!
//! A chunk is called `[prefix/]aerodb/<store>/<cluster>/<shard>/<upload>.<hash>`. `<store>` is a
//! key that no other store ever has ([`RemoteStore::key`]).

mod garbage_collection;
mod settings;

use std::collections::HashMap;
use std::error::Error as _;
use std::sync::Arc;

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemCollection;
use bytes::Bytes;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::names::{Chunk, ContentLocation, UploadId};
use super::store::{file_name, shard_of};
use super::{ContentService, ContentState};
use aerodb_api_http::error::{Code, Problem};
pub(super) use garbage_collection::run;
pub use settings::{ObjectStoreSettings, keep_stores_in_memory};

/// Object stores, by their names.
pub const OBJECT_STORES: SystemCollection =
    SystemCollection { name: "_object_stores", indexes: &[], history_seconds: 0 };

/// Deleted stores that may still hold content, by their keys. They are forgotten after a week.
pub const FORMER_STORES: SystemCollection = SystemCollection {
    name: "_former_object_stores",
    indexes: &[r#"{"name":"expiry","fields":["expires_at"],"ttl_seconds":0}"#],
    history_seconds: 0,
};

/// The folder of all stores.
const FOLDER: &str = "aerodb";
/// A file by which a store is recognised at another address.
const MARKER: &str = "store";
/// Characters of a store's answer that are passed on.
const CAUSE_CHARS_MAX: usize = 500;

/// The document of an object store.
#[derive(Clone, Serialize, Deserialize)]
pub struct RemoteStore {
    /// Its name.
    #[serde(default, skip_serializing)]
    pub id: String,
    /// The revision of the store's document.
    #[serde(rename = "_revision", default, skip_serializing)]
    pub revision: u64,
    /// Chosen by chance for each new store, and when it gets another place.
    pub instance: String,
    /// How the store is reached.
    pub settings: ObjectStoreSettings,
    /// Changes with each bucket that is made in the store or deleted, so that a concurrent
    /// change of the store conflicts. It is no count: a restore of buckets leaves it alone.
    #[serde(default)]
    pub buckets: i64,
}

impl RemoteStore {
    /// A new store.
    pub fn new(name: &str, settings: ObjectStoreSettings) -> Self {
        let instance = format!("{:016x}", rand::random::<u64>());
        Self { id: name.to_owned(), revision: 0, instance, settings, buckets: 0 }
    }

    /// Its name and its instance: the key of the store for buckets and content.
    pub fn key(&self) -> String {
        format!("{}.{}", self.id, self.instance)
    }
}

/// The name in the key of a store.
pub fn store_name(key: &str) -> &str {
    key.split_once('.').map_or(key, |(name, _)| name)
}

/// Clients of the stores in use, each with the revision of its settings.
#[derive(Default)]
pub(crate) struct StoreClients(Mutex<HashMap<String, (u64, StoreClient)>>);

/// A client of one store.
#[derive(Clone)]
struct StoreClient {
    store: Arc<dyn ObjectStore>,
    prefix: Arc<str>,
}

impl StoreClient {
    fn open(settings: &ObjectStoreSettings) -> Result<Self, Problem> {
        Ok(Self { store: settings.open()?, prefix: settings.prefix().into() })
    }

    /// The folder of the store `key`.
    fn root(&self, key: &str) -> Path {
        Path::from(format!("{}/{FOLDER}/{key}", self.prefix))
    }

    /// The folder of what `cluster` keeps there.
    fn folder(&self, key: &str, cluster: &str) -> Path {
        self.root(key).join(cluster)
    }
}

/// The cause of an error, in as many words as help: what the service says, if it says anything.
pub fn cause(error: &object_store::Error) -> String {
    let mut cause = error.to_string();
    let mut deeper = error.source();
    while let Some(error) = deeper {
        let text = error.to_string();
        // Most errors repeat the one beneath.
        if !cause.contains(&text) {
            cause = format!("{cause}: {text}");
        }
        deeper = error.source();
    }
    if let (Some(code), Some(message)) = (element(&cause, "Code"), element(&cause, "Message")) {
        cause = format!("{code}: {message}");
    }
    let shown = cause.split_whitespace().collect::<Vec<_>>().join(" ");
    shown.chars().take(CAUSE_CHARS_MAX).collect()
}

/// The text of an element in an answer that all three services give in XML.
fn element<'a>(answer: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = answer.split_once(&format!("<{name}>"))?;
    Some(rest.split_once("</")?.0)
}

fn unavailable(name: &str, error: &object_store::Error) -> Problem {
    let cause = cause(error);
    tracing::warn!(store = name, cause, "object store request failed");
    // Every client may read a public bucket, and the cause names hosts and accounts.
    let detail = "the request to the bucket's object store failed; retry later";
    Problem::new(Code::StoreUnavailable, detail)
}

/// The store `name`, as `view` has it.
fn found(view: &StateView, name: &str) -> Result<Option<RemoteStore>, Problem> {
    let Some(collection) = view.system_collection(OBJECT_STORES.name) else { return Ok(None) };
    let stored = view.get(&collection, name)?;
    stored.map(|stored| serde_json::from_slice(&stored.body).map_err(Problem::internal)).transpose()
}

impl ContentState {
    /// A client of the store `key`.
    fn client(&self, key: &str) -> Result<StoreClient, Problem> {
        let name = store_name(key);
        let Some(stored) =
            found(&*self.handle.local_view()?, name)?.filter(|stored| stored.key() == key)
        else {
            return Err(Problem::new(
                Code::StoreUnavailable,
                "cannot access the file because the bucket's object store was deleted",
            ));
        };
        let mut clients = self.clients.0.lock();
        match clients.get(name) {
            Some((revision, client)) if *revision == stored.revision => Ok(client.clone()),
            _ => {
                let client = StoreClient::open(&stored.settings)?;
                clients.insert(name.to_owned(), (stored.revision, client.clone()));
                Ok(client)
            }
        }
    }

    /// The client of the store where `place` is, and the path of a chunk there.
    fn locate<'a>(
        &self,
        place: &'a ContentLocation,
        upload: UploadId,
        chunk: &Chunk,
    ) -> Result<(&'a str, StoreClient, Path), Problem> {
        let (key, cluster) = place.store().ok_or_else(|| {
            Problem::internal(
                "an object store operation was requested for a file that is not in an object store",
            )
        })?;
        let client = self.client(key)?;
        let shard = format!("{:02x}", shard_of(upload));
        let path = client.folder(key, cluster).join(shard).join(file_name(upload, &chunk.hash));
        Ok((store_name(key), client, path))
    }

    /// Writes a chunk to its store.
    pub(super) async fn put_remote(
        &self,
        place: &ContentLocation,
        upload: UploadId,
        chunk: &Chunk,
        content: Bytes,
    ) -> Result<(), Problem> {
        if self.handle.are_side_effects_suspended() {
            let detail = "this cluster was restored from a backup; run `aerodb cluster release` to allow writes to external services";
            return Err(Problem::new(Code::StoreUnavailable, detail));
        }
        let (name, client, path) = self.locate(place, upload, chunk)?;
        client.store.put(&path, content.into()).await.map_err(|error| unavailable(name, &error))?;
        Ok(())
    }

    /// Reads a chunk from its store. The caller verifies it.
    pub(super) async fn get_remote(
        &self,
        place: &ContentLocation,
        upload: UploadId,
        chunk: &Chunk,
    ) -> Result<Bytes, Problem> {
        let (name, client, path) = self.locate(place, upload, chunk)?;
        let found = client.store.get(&path).await.map_err(|error| unavailable(name, &error))?;
        if found.meta.size != u64::from(chunk.bytes) {
            tracing::warn!(store = name, %path, bytes = found.meta.size, "object store returned a file of unexpected size");
            return Err(Problem::new(
                Code::ContentUnavailable,
                "the file in the object store differs from the uploaded one",
            ));
        }
        found.bytes().await.map_err(|error| unavailable(name, &error))
    }
}

impl ContentService {
    /// Where new content is put: on the nodes, or in the object store with that key.
    pub fn place(&self, store: Option<&str>) -> ContentLocation {
        store.map_or_else(ContentLocation::default, |key| {
            ContentLocation::remote(key, &self.0.handle.cluster_id())
        })
    }

    /// Whether this cluster writes to `place`, and not a former one that it was restored from.
    pub fn writes_to(&self, place: &ContentLocation) -> bool {
        place.store().is_none_or(|(_, cluster)| *cluster == *self.0.handle.cluster_id())
    }

    /// Writes, reads, lists and deletes a small file, as AeroDB does with the store later. The
    /// files of a store that `is_used` must be there.
    ///
    /// # Errors
    /// When a step fails, with the store's own words.
    pub async fn check_store(&self, store: &RemoteStore, is_used: bool) -> Result<(), Problem> {
        let client = StoreClient::open(&store.settings)?;
        let folder = client.folder(&store.key(), &self.0.handle.cluster_id());
        let file = folder.clone().join(format!("check-{:016x}", rand::random::<u64>()));
        let failed = |step: &str, error: object_store::Error| {
            Problem::new(Code::InvalidParameter, format!("{step} failed: {}", cause(&error)))
        };
        let content = Bytes::from_static(b"AeroDB checks whether it can store files here.");
        client
            .store
            .put(&file, content.clone().into())
            .await
            .map_err(|error| failed("writing a test file", error))?;
        let reading = async { client.store.get(&file).await?.bytes().await };
        let read = reading.await.map_err(|error| failed("reading the test file", error))?;
        let listing = async { client.store.list_with_delimiter(Some(&folder)).await };
        let listed = listing.await.map_err(|error| failed("listing files", error))?;
        client
            .store
            .delete(&file)
            .await
            .map_err(|error| failed("deleting the test file", error))?;
        if read != content || !listed.objects.iter().any(|found| found.location == file) {
            let detail =
                "the object store did not return the test file as written; check the endpoint";
            return Err(Problem::new(Code::InvalidParameter, detail));
        }
        let marker = client.root(&store.key()).join(MARKER);
        let marked = match is_used {
            false => client
                .store
                .put(&marker, Bytes::from_static(b"AeroDB keeps files here.").into())
                .await
                .map(drop),
            true => client.store.head(&marker).await.map(drop),
        };
        match marked {
            Err(object_store::Error::NotFound { .. }) => {
                let detail = "this object store is used by buckets, but their files were not \
                              found at the new location; use the same service that stores them";
                Err(Problem::new(Code::InvalidParameter, detail))
            }
            other => other.map_err(|error| failed("checking for existing files", error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_store_error_is_shortened() {
        let source = format!("refused\n  with   {}", "x".repeat(1_000)).into();
        let told = cause(&object_store::Error::Generic { store: "S3", source });
        assert!(told.starts_with("Generic S3 error: refused with xxx"), "{told}");
        assert_eq!((told.len(), told.matches("refused").count()), (CAUSE_CHARS_MAX, 1));
        let answer =
            "404 <Error><Code>NoSuchBucket</Code><Message>There is\nnone</Message></Error>";
        let told = cause(&object_store::Error::Generic { store: "S3", source: answer.into() });
        assert_eq!(told, "NoSuchBucket: There is none");
    }
}
