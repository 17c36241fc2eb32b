//! Objects: what is stored of them beside their content.

use aerodb_engine::prepare::SystemCollection;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::error::{StorageFailure, StorageResult};
use aerodb_api_blobs::ContentRef;
use aerodb_api_http::error::Problem;

/// Objects, by [`document_id`]. Policies of objects are policies of this collection.
pub(crate) const OBJECTS: SystemCollection = SystemCollection {
    name: "_objects",
    indexes: &[r#"{"name":"name","fields":["bucket_id","name"]}"#, aerodb_api_blobs::INDEX],
    history_seconds: 0,
};

/// Bytes of an object's name: with that of its bucket it fits an entry of an index.
pub(crate) const NAME_BYTES_MAX: usize = 900;
/// Bytes of the metadata that users give an object.
const METADATA_BYTES_MAX: usize = 64 << 10;
/// Bytes of an object's name and headers that do not count against quotas.
const FREE_HEADER_BYTES: u64 = 1 << 10;
/// Default `Cache-Control` of objects.
const CACHE_CONTROL: &str = "no-cache";
/// The member of [`StoredObject::more`] that says how the content is encoded. S3 has it there, too.
const CONTENT_ENCODING: &str = "content_encoding";
/// Default content type of objects.
pub(crate) const OCTETS: &str = "application/octet-stream";

/// An object's document.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct StoredObject {
    #[serde(rename = "_revision", default, skip_serializing)]
    pub(super) revision: u64,
    #[serde(rename = "_created_at", default, skip_serializing)]
    pub created_at: String,
    #[serde(rename = "_updated_at", default, skip_serializing)]
    pub(crate) updated_at: String,
    /// The id that clients see. It stays with a move.
    pub(crate) object_id: String,
    pub(crate) bucket_id: String,
    pub name: String,
    /// The folders of its name, the outermost first: for policies.
    pub(super) folders: Vec<String>,
    /// Id of the user that uploaded the object.
    #[serde(default)]
    pub owner: Option<String>,
    pub content_type: String,
    pub(crate) cache_control: String,
    /// Without quotes.
    pub etag: String,
    /// Metadata given by users.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub metadata: Value,
    /// Data of a protocol, such as checksums.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub more: Value,
    /// Bytes that count against quotas besides the content. Stored, because usage must shrink by
    /// exactly what it grew by, and objects from early releases were charged nothing.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) metadata_bytes: u64,
    #[serde(flatten)]
    pub content: ContentRef,
    /// The document as it is stored; empty if it is not yet.
    #[serde(skip)]
    pub(super) stored: Bytes,
}

fn is_zero(bytes: &u64) -> bool {
    *bytes == 0
}

/// Bytes of `metadata` as JSON; 0 if it is empty.
pub(super) fn user_metadata_bytes(metadata: &Value) -> u64 {
    let is_empty = metadata.as_object().is_none_or(Map::is_empty);
    if is_empty { 0 } else { metadata.to_string().len() as u64 }
}

/// The id of an object's document: names are too long for ids.
pub(super) fn document_id(bucket: &str, name: &str) -> String {
    // No bucket has a `/` in its name.
    blake3::hash([bucket, "/", name].concat().as_bytes()).to_hex().to_string()
}

/// An id that clients know an object by.
pub(super) fn new_id() -> String {
    uuid::Builder::from_random_bytes(rand::random()).into_uuid().to_string()
}

/// The folders of a name.
fn folders(name: &str) -> Vec<String> {
    let mut folders: Vec<String> = name.split('/').map(str::to_owned).collect();
    folders.pop();
    folders
}

/// `name` as clients of Supabase Storage upload it: without slashes that separate nothing.
pub(super) fn without_empty_folders(name: &str) -> String {
    name.split('/').filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/")
}

/// Refuses what cannot be an object's name.
pub(super) fn check_name(name: &str) -> StorageResult<()> {
    let problem = if name.is_empty() {
        "is empty"
    } else if name.len() > NAME_BYTES_MAX {
        return Err(StorageFailure::invalid_name(format!(
            "Invalid key: an object name cannot exceed {NAME_BYTES_MAX} bytes"
        )));
    } else if name.chars().any(|c| c.is_control() || matches!(c, '\u{fffe}' | '\u{ffff}')) {
        // XML has none of them, so S3 could not list the object.
        "contains control characters"
    } else if name.split('/').any(|part| part == "." || part == "..") {
        "contains a `.` or `..` segment, which URLs cannot preserve"
    } else if name.starts_with('/') {
        "begins with a slash"
    } else {
        return Ok(());
    };
    Err(StorageFailure::invalid_name(format!("Invalid key: {name:?} {problem}")))
}

/// Refuses metadata that is no object, or too long.
pub(super) fn check_metadata(metadata: &Value) -> StorageResult<()> {
    match metadata {
        Value::Null => Ok(()),
        Value::Object(_) if metadata.to_string().len() <= METADATA_BYTES_MAX => Ok(()),
        _ => Err(StorageFailure::invalid("metadata: expected a JSON object of at most 64 KiB")),
    }
}

impl StoredObject {
    /// The object that is stored as `document`.
    pub(super) fn parse(document: Bytes) -> StorageResult<Self> {
        let object: Self = serde_json::from_slice(&document).map_err(Problem::internal)?;
        Ok(Self { stored: document, ..object })
    }

    /// An object of which no more is known.
    pub(super) fn new(
        bucket: &str,
        name: &str,
        owner: Option<String>,
        content: ContentRef,
    ) -> Self {
        Self {
            revision: 0,
            created_at: String::new(),
            updated_at: String::new(),
            object_id: new_id(),
            bucket_id: bucket.to_owned(),
            name: name.to_owned(),
            folders: folders(name),
            owner,
            content_type: OCTETS.to_owned(),
            cache_control: CACHE_CONTROL.to_owned(),
            etag: String::new(),
            metadata: Value::Null,
            more: Value::Null,
            metadata_bytes: 0,
            content,
            stored: Bytes::new(),
        }
    }

    /// The document, for policies.
    pub(super) fn body(&self) -> StorageResult<Bytes> {
        match self.stored.is_empty() {
            true => Ok(serde_json::to_vec(self).map_err(Problem::internal)?.into()),
            false => Ok(self.stored.clone()),
        }
    }

    /// The object under another name, not stored yet.
    pub(super) fn renamed_to(&self, bucket: &str, name: &str) -> Self {
        let (bucket_id, name, folders) = (bucket.to_owned(), name.to_owned(), folders(name));
        Self { bucket_id, name, folders, stored: Bytes::new(), ..self.clone() }
    }

    /// How the content is encoded, such as `gzip`. Clients decode it.
    pub(super) fn content_encoding(&self) -> Option<&str> {
        self.more.get(CONTENT_ENCODING)?.as_str()
    }

    /// Says how the content is encoded; not at all, if the text is empty.
    pub(super) fn set_content_encoding(&mut self, encoding: &str) {
        let mut more = match std::mem::take(&mut self.more) {
            Value::Object(more) => more,
            _ => Map::new(),
        };
        more.remove(CONTENT_ENCODING);
        if !encoding.is_empty() {
            more.insert(CONTENT_ENCODING.to_owned(), encoding.into());
        }
        if !more.is_empty() {
            self.more = Value::Object(more);
        }
    }

    /// Its length in bytes.
    pub(crate) fn size(&self) -> u64 {
        self.content.size
    }

    /// Bytes that count against quotas.
    pub(super) fn charged_bytes(&self) -> u64 {
        self.size() + self.metadata_bytes
    }

    /// Sets what a new object is charged besides its content.
    pub(super) fn charge_metadata(&mut self) {
        let headers = self.name.len() + self.content_type.len() + self.cache_control.len();
        let headers = headers as u64 + user_metadata_bytes(&self.more);
        let bytes = user_metadata_bytes(&self.metadata) + headers.saturating_sub(FREE_HEADER_BYTES);
        // No object is free, so a full quota also refuses empty ones.
        self.metadata_bytes = bytes.max(u64::from(self.size() == 0));
    }

    /// The members that all lists show.
    fn file_metadata(&self) -> Value {
        json!({
            "eTag": format!("\"{}\"", self.etag),
            "size": self.size(),
            "mimetype": self.content_type,
            "cacheControl": self.cache_control,
            "lastModified": self.updated_at,
            "contentLength": self.size(),
            "httpStatusCode": 200,
        })
    }

    /// As an entry of a list, called `name` there.
    pub(super) fn listed(&self, name: &str) -> Value {
        json!({
            "name": name,
            "id": self.object_id,
            "updated_at": self.updated_at,
            "created_at": self.created_at,
            "last_accessed_at": self.updated_at,
            "metadata": self.file_metadata(),
        })
    }

    /// As the answer to a delete has it.
    pub(super) fn deleted(&self) -> Value {
        let mut shown = self.listed(&self.name);
        shown["bucket_id"] = self.bucket_id.as_str().into();
        shown["owner"] = self.owner.as_deref().unwrap_or_default().into();
        shown["owner_id"] = shown["owner"].clone();
        shown["version"] = self.revision.to_string().into();
        shown["user_metadata"] = self.metadata.clone();
        shown
    }

    /// As `/object/info` shows it.
    pub(super) fn info(&self) -> Value {
        json!({
            "id": self.object_id,
            "name": self.name,
            "version": self.revision.to_string(),
            "bucket_id": self.bucket_id,
            "size": self.size(),
            "content_type": self.content_type,
            "cache_control": self.cache_control,
            "etag": format!("\"{}\"", self.etag),
            "metadata": if self.metadata.is_null() { json!({}) } else { self.metadata.clone() },
            "last_modified": self.updated_at,
            "created_at": self.created_at,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_names_are_checked() {
        for good in ["a", "a/b.txt", "ä b/c%20d", "a//b", "folder/", &"x".repeat(900)] {
            assert!(check_name(good).is_ok(), "{good}");
        }
        for bad in ["", "/a", "a/../b", ".", "a\nb", "a\0", "a\u{ffff}", &"x".repeat(901)] {
            assert!(check_name(bad).is_err(), "{bad:?}");
        }
        assert_eq!(folders("a/b/c.txt"), ["a", "b"]);
        assert_eq!(folders("c.txt"), [""; 0]);
        assert_ne!(document_id("a", "b"), document_id("b", "a"));
    }

    #[test]
    fn content_encoding_is_kept_beside_what_other_protocols_have() {
        let mut object = StoredObject::new("a", "b.gz", None, ContentRef::empty());
        object.set_content_encoding("");
        assert_eq!((object.content_encoding(), &object.more), (None, &Value::Null));
        object.more = json!({ "content_language": "en" });
        object.set_content_encoding("gzip");
        assert_eq!(object.content_encoding(), Some("gzip"));
        object.set_content_encoding("");
        assert_eq!(object.more, json!({ "content_language": "en" }));
    }
}
