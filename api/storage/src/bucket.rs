//! Buckets: what is stored of them.

use aerodb_engine::prepare::SystemCollection;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::error::{StorageFailure, StorageResult};
use super::object::StoredObject;
use aerodb_api_blobs::store_name;

pub(crate) const BUCKETS: SystemCollection =
    SystemCollection { name: "_buckets", indexes: &[], history_seconds: 0 };

/// Bytes of a bucket's name.
const NAME_BYTES_MAX: usize = 100;
/// Types that a bucket allows by name.
const TYPES_MAX: usize = 100;

/// These stand in paths where a bucket does.
const RESERVED: [&str; 4] = ["sign", "list", "list-v2", "upload"];

/// A bucket.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Bucket {
    /// Its name.
    #[serde(default, skip_serializing)]
    pub id: String,
    #[serde(rename = "_created_at", default, skip_serializing)]
    pub created_at: String,
    /// When its settings changed last.
    #[serde(default)]
    pub(crate) changed_at: String,
    /// Every client may read its objects.
    #[serde(default)]
    pub public: bool,
    /// Id of the user that created the bucket.
    #[serde(default)]
    pub owner: Option<String>,
    /// Bytes of one object.
    #[serde(default)]
    pub file_size_limit: Option<u64>,
    /// Such as `image/png` or `image/*`.
    #[serde(default)]
    pub allowed_mime_types: Option<Vec<String>>,
    /// Bytes of all its objects.
    #[serde(default)]
    pub quota_bytes: Option<u64>,
    /// The key of the object store that has its files; `None`: the nodes have them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<String>,
    /// How many objects it has, and how long they are together.
    #[serde(default)]
    pub objects: u64,
    #[serde(default)]
    pub bytes: u64,
}

impl Bucket {
    /// As clients see it.
    pub(super) fn bucket_json(&self) -> Value {
        json!({
            "id": self.id,
            "name": self.id,
            "owner": self.owner.as_deref().unwrap_or_default(),
            "public": self.public,
            "type": "STANDARD",
            "file_size_limit": self.file_size_limit,
            "allowed_mime_types": self.allowed_mime_types,
            "quota_bytes": self.quota_bytes,
            "store": self.store_name(),
            "created_at": self.created_at,
            "updated_at": self.changed_at,
        })
    }

    /// Update operators that write its settings, and leave its usage alone.
    pub(super) fn settings_patch(&self) -> Value {
        json!({ "$set": {
            "public": self.public,
            "file_size_limit": self.file_size_limit,
            "allowed_mime_types": self.allowed_mime_types,
            "quota_bytes": self.quota_bytes,
            "changed_at": self.changed_at,
        } })
    }

    /// Like [`Self::settings_patch`], without the settings that `former` already has, so that a
    /// concurrent change of those stays.
    pub(super) fn build_patch_from(&self, former: &Self) -> Value {
        let known = former.settings_patch();
        let mut patch = self.settings_patch();
        if let Some(settings) = patch["$set"].as_object_mut() {
            settings.retain(|name, value| name == "changed_at" || known["$set"][name] != *value);
        }
        patch
    }

    /// The name of the object store that has its files.
    pub(super) fn store_name(&self) -> Option<&str> {
        self.store.as_deref().map(store_name)
    }

    /// Refuses an object that does not fit the bucket's settings.
    pub(super) fn check(&self, object: &StoredObject) -> StorageResult<()> {
        self.check_type(&object.content_type)?;
        match self.file_size_limit.filter(|bytes_max| object.size() > *bytes_max) {
            Some(bytes_max) => Err(StorageFailure::too_large(bytes_max)),
            None => Ok(()),
        }
    }

    /// Refuses a content type that the bucket does not allow.
    pub(super) fn check_type(&self, content_type: &str) -> StorageResult<()> {
        let Some(allowed) = self.allowed_mime_types.as_ref().filter(|allowed| !allowed.is_empty())
        else {
            return Ok(());
        };
        let bare = content_type.split(';').next().unwrap_or_default().trim();
        let fits = |pattern: &String| match pattern.strip_suffix('*') {
            Some("*/") => true,
            Some(beginning) => bare
                .get(..beginning.len())
                .is_some_and(|found| found.eq_ignore_ascii_case(beginning)),
            None => bare.eq_ignore_ascii_case(pattern),
        };
        if allowed.iter().any(fits) {
            Ok(())
        } else {
            Err(StorageFailure::wrong_type(content_type))
        }
    }
}

/// Parameters for creating or updating a bucket.
#[derive(Clone, Debug, Default, Deserialize, utoipa::ToSchema)]
#[schema(as = BucketSettings)]
pub(crate) struct BucketSettings {
    /// The bucket name. Used only when creating a bucket.
    #[serde(default)]
    pub(super) id: Option<String>,
    /// An alias of `id`.
    #[serde(default)]
    pub(super) name: Option<String>,
    /// Whether anyone can read the bucket's objects.
    #[serde(default)]
    public: Option<bool>,
    /// The maximum object size, as a number of bytes or a string such as `20MB`. Null means no
    /// limit.
    #[serde(default, deserialize_with = "given")]
    #[schema(value_type = Option<Object>)]
    file_size_limit: Option<Value>,
    /// Allowed MIME types, such as `["image/*"]`. Null allows all types.
    #[serde(default, deserialize_with = "given")]
    #[schema(value_type = Option<Vec<String>>)]
    allowed_mime_types: Option<Value>,
    /// The maximum total size of the bucket's objects in bytes. Null means no quota.
    #[serde(default, deserialize_with = "given")]
    #[schema(value_type = Option<Object>)]
    quota_bytes: Option<Value>,
    /// The name of the object store in `/admin/storage/stores` that holds the files. Null stores
    /// them on the nodes. Cannot be changed after the bucket is created.
    #[serde(default)]
    store: Option<String>,
}

/// A member that is there, also as null.
fn given<'de, D: serde::Deserializer<'de>>(
    from: D,
) -> std::result::Result<Option<Value>, D::Error> {
    Value::deserialize(from).map(Some)
}

impl BucketSettings {
    /// A new bucket with these settings.
    pub(super) fn create(&self, id: String) -> StorageResult<Bucket> {
        self.apply(Bucket { id, store: self.store.clone(), ..Bucket::default() })
    }

    /// `bucket` with these settings.
    pub(super) fn apply(&self, mut bucket: Bucket) -> StorageResult<Bucket> {
        if self.store.is_some() && self.store.as_deref() != bucket.store_name() {
            let message =
                "store: cannot be changed; create another bucket and move the objects to it";
            return Err(StorageFailure::invalid(message));
        }
        if let Some(public) = self.public {
            bucket.public = public;
        }
        if let Some(limit) = &self.file_size_limit {
            bucket.file_size_limit = bytes("file_size_limit", limit)?;
        }
        if let Some(quota) = &self.quota_bytes {
            bucket.quota_bytes = bytes("quota_bytes", quota)?;
        }
        if let Some(types) = &self.allowed_mime_types {
            bucket.allowed_mime_types = mime_types(types)?;
        }
        Ok(bucket)
    }
}

fn mime_types(value: &Value) -> StorageResult<Option<Vec<String>>> {
    if value.is_null() {
        return Ok(None);
    }
    let types: Option<Vec<String>> = value.as_array().and_then(|types| {
        let texts = types.iter().map(|one| one.as_str().map(str::to_owned));
        texts.collect()
    });
    let is_type = |one: &String| {
        one.len() <= 200 && one.contains('/') && !one.chars().any(char::is_whitespace)
    };
    match types.filter(|types| types.len() <= TYPES_MAX && types.iter().all(is_type)) {
        Some(types) => Ok(Some(types)),
        None => Err(StorageFailure::invalid(
            "allowed_mime_types: expected at most 100 types such as `image/png` or `image/*`",
        )),
    }
}

/// A number of bytes: `20000000`, `"20000000"`, `"20mb"` or `"1.5 GB"`. Units are decimal, as in
/// Supabase Storage; `MiB` is a power of 1024. Null and 0 are no limit.
fn bytes(name: &str, value: &Value) -> StorageResult<Option<u64>> {
    let parse = |text: &str| {
        let text = text.trim();
        let unit_at = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
        let (number, unit) = text.split_at(unit_at);
        let unit = unit.trim().to_ascii_uppercase();
        let unit = unit.strip_suffix('B').unwrap_or(&unit);
        let (base, prefix) =
            unit.strip_suffix('I').map_or((1_000_f64, unit), |prefix| (1_024_f64, prefix));
        let power = match prefix {
            "" => 0,
            "K" => 1,
            "M" => 2,
            "G" => 3,
            "T" => 4,
            _ => return None,
        };
        let bytes = number.parse::<f64>().ok()? * base.powi(power);
        // `1.1MB` is a little more than a whole number in binary.
        let is_whole = (bytes - bytes.round()).abs() < 0.01;
        // Below 2^53 it is exact.
        (is_whole && bytes < 9e15).then_some(bytes.round() as u64)
    };
    let found = match value {
        Value::Null => Some(0),
        Value::Number(number) => number.as_u64(),
        Value::String(text) => parse(text),
        _ => None,
    };
    let found = found.ok_or_else(|| {
        StorageFailure::invalid(format!(
            "{name}: expected a number of bytes or a string such as `20MB`"
        ))
    })?;
    Ok((found > 0).then_some(found))
}

/// Refuses what cannot be a bucket's name.
pub(super) fn check_name(name: &str) -> StorageResult<()> {
    let fits = |c: char| c.is_alphanumeric() || "_-!.*'() &$@=;:+,?".contains(c);
    if name.is_empty()
        || name.len() > NAME_BYTES_MAX
        || name.trim() != name
        || !name.chars().all(fits)
    {
        let message = "Bucket name invalid: expected 1 to 100 bytes of letters, digits and \
             `_-!.*'() &$@=;:+,?`";
        return Err(StorageFailure::invalid_bucket(message));
    }
    if RESERVED.contains(&name) || name.starts_with('_') || name == "." || name == ".." {
        return Err(StorageFailure::invalid_bucket(format!(
            "Bucket name invalid: {name:?} is reserved in URL paths"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_size_limit_accepts_units() {
        for (text, expected) in [
            (json!("20mb"), Some(Some(20_000_000))),
            (json!("1.1 MB"), Some(Some(1_100_000))),
            (json!("5k"), Some(Some(5_000))),
            (json!("1.5 GiB"), Some(Some(3 << 29))),
            (json!("100B"), Some(Some(100))),
            (json!("500"), Some(Some(500))),
            (json!(500), Some(Some(500))),
            (json!(0), Some(None)),
            (json!(null), Some(None)),
            (json!("1.5"), None),
            (json!("many"), None),
            (json!(-1), None),
            (json!("1 mile"), None),
        ] {
            assert_eq!(bytes("x", &text).ok(), expected, "{text}");
        }
    }

    #[test]
    fn bucket_accepts_only_its_allowed_mime_types() {
        let allowed = |types: &[&str], content_type: &str| {
            let types = Some(types.iter().map(|one| (*one).to_owned()).collect());
            Bucket { allowed_mime_types: types, ..Bucket::default() }
                .check_type(content_type)
                .is_ok()
        };
        assert!(
            allowed(&["image/*"], "image/png")
                && allowed(&["text/plain"], "Text/Plain; charset=utf-8")
        );
        assert!(allowed(&[], "a/b") && allowed(&["*/*", "x/y"], "x/y"));
        assert!(!allowed(&["image/*"], "text/html") && !allowed(&["text/plain"], "text/plainer"));
    }

    #[test]
    fn bucket_names_are_checked() {
        for good in ["a", "public", "my bucket", "Bilder-ä"] {
            assert!(check_name(good).is_ok(), "{good}");
        }
        for bad in ["", " a", "a/b", "a\n", "list", "..", "_x", &"x".repeat(101)] {
            assert!(check_name(bad).is_err(), "{bad:?}");
        }
    }
}
