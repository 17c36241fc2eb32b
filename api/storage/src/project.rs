//! Buckets as files of a project. Their policies are those of the collection `_objects`.

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use aerodb_proto::precondition::Kind as Condition;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::bucket::{self, BUCKETS, Bucket, BucketSettings};
use super::files::{find_document, list_documents, parse, problem};
use super::stores::count_store_buckets;
use aerodb_api_blobs::{OBJECT_STORES, RemoteStore};
use aerodb_api_core::project::{
    FileSchema, PlannedFile, ProjectFiles, ProjectPart, ProjectSecrets, PushContext, file_of,
    read_file,
};
use aerodb_api_http::error::{Code, Problem};

/// The files of this service.
pub struct BucketsProject;

const KIND: &str = "buckets";

/// A bucket, with the fields of `PUT /storage/v1/bucket/{bucket}`.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct BucketFile {
    /// Whether anyone can read the bucket's objects.
    #[serde(default)]
    public: bool,
    /// The maximum object size, as a number of bytes or a string such as `20MB`.
    #[serde(default)]
    file_size_limit: Value,
    /// Allowed MIME types, such as `["image/*"]`. Null allows all types.
    #[serde(default)]
    #[schema(value_type = Option<Vec<String>>)]
    allowed_mime_types: Value,
    /// The maximum total size of the objects, in the format of `file_size_limit`.
    #[serde(default)]
    quota_bytes: Value,
    /// The object store that holds the files. It must exist in the cluster.
    #[serde(default)]
    store: Option<String>,
}

impl BucketFile {
    fn of(bucket: &Bucket) -> Self {
        Self {
            public: bucket.public,
            file_size_limit: json!(bucket.file_size_limit),
            allowed_mime_types: json!(bucket.allowed_mime_types),
            quota_bytes: json!(bucket.quota_bytes),
            store: bucket.store_name().map(str::to_owned),
        }
    }
}

impl ProjectPart for BucketsProject {
    fn has_file(&self, kind: &str, _: &str) -> bool {
        kind == KIND
    }

    fn describe_files(&self) -> Vec<FileSchema> {
        vec![FileSchema::of::<BucketFile>(KIND)]
    }

    fn files(&self, view: &StateView) -> Result<ProjectFiles, Problem> {
        let named = |found| {
            let bucket: Bucket = parse(found).map_err(problem)?;
            Ok((format!("{KIND}/{}", bucket.id), file_of(&BucketFile::of(&bucket))?))
        };
        list_documents(view, &BUCKETS, &|| false)?.into_iter().map(named).collect()
    }

    fn plan(
        &self,
        context: &PushContext,
        (_, name): (&str, &str),
        wanted: Value,
        _: &mut ProjectSecrets,
    ) -> Result<PlannedFile, Problem> {
        let refused = |failure: super::error::StorageFailure| match failure {
            super::error::StorageFailure::Problem(problem) => problem,
            refused => Problem::parameter("", refused.message()),
        };
        bucket::check_name(name).map_err(refused)?;
        let wanted: BucketFile = read_file(wanted)?;
        let known: Option<Bucket> =
            find_document(&context.view, &BUCKETS, name).map_err(problem)?;
        if let Some(known) = &known
            && known.store_name() != wanted.store.as_deref()
        {
            let message = "cannot be changed; create another bucket and move the objects to it";
            return Err(Problem::parameter("/store", message));
        }
        let store = match (&known, &wanted.store) {
            (Some(known), _) => known.store.clone(),
            (None, None) => None,
            (None, Some(name)) => Some(store_key(&context.view, name)?),
        };
        let settings: BucketSettings = read_file(json!({
            "public": wanted.public,
            "file_size_limit": wanted.file_size_limit,
            "allowed_mime_types": wanted.allowed_mime_types,
            "quota_bytes": wanted.quota_bytes,
        }))?;
        let former =
            known.clone().unwrap_or_else(|| Bucket { id: name.to_owned(), ..Bucket::default() });
        let mut bucket = settings.apply(former).map_err(refused)?;
        bucket.store = store;
        bucket.changed_at = aerodb_engine::rfc3339(context.now_ms);
        Ok(PlannedFile {
            file: file_of(&BucketFile::of(&bucket))?,
            has_new_secret: false,
            write: Box::new(move |write: SystemWrite| match known {
                Some(known) => {
                    Ok(write.patch(&BUCKETS, &bucket.id, &bucket.build_patch_from(&known))?)
                }
                None => {
                    let write = write.insert(&BUCKETS, &bucket.id, &bucket)?;
                    match &bucket.store {
                        Some(store) => count_store_buckets(write, store, 1).map_err(problem),
                        None => Ok(write),
                    }
                }
            }),
        })
    }

    fn remove(
        &self,
        context: &PushContext,
        (_, name): (&str, &str),
        write: SystemWrite,
    ) -> Result<SystemWrite, Problem> {
        let bucket: Option<Bucket> =
            find_document(&context.view, &BUCKETS, name).map_err(problem)?;
        let Some(bucket) = bucket else { return Ok(write) };
        if bucket.objects > 0 {
            let detail = format!("the bucket has {} objects: empty it first", bucket.objects);
            return Err(Problem::new(Code::Conflict, detail));
        }
        let is_empty = json!({ "objects": 0, "store": { "$eq": bucket.store } });
        let write =
            write.delete(&BUCKETS, name)?.when(Condition::IfMatches(is_empty.to_string().into()));
        match &bucket.store {
            Some(store) => count_store_buckets(write, store, -1).map_err(problem),
            None => Ok(write),
        }
    }
}

/// The key of the object store `name`.
fn store_key(view: &StateView, name: &str) -> Result<String, Problem> {
    let store: Option<RemoteStore> = find_document(view, &OBJECT_STORES, name).map_err(problem)?;
    store.map(|store| store.key()).ok_or_else(|| {
        let message =
            format!("object store {name:?} not found: add it to /admin/storage/stores first");
        Problem::parameter("/store", message)
    })
}
