//! Settings of a target.

use std::path::PathBuf;

use aerodb_api_blobs::ObjectStoreSettings;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::manifest::BackupName;

/// Where backups are kept. Secrets are never shown again.
#[derive(Clone, PartialEq)]
pub enum TargetSettings {
    /// A folder that every node reaches by this path.
    Folder(PathBuf),
    /// An object store of another service.
    Store(ObjectStoreSettings),
}

/// A folder, as it is stored.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FolderSettings {
    #[serde(rename = "type")]
    _kind: String,
    path: PathBuf,
}

const FOLDER: &str = "folder";
/// The environment variable that selects virtual-hosted-style requests for an S3 endpoint.
const VIRTUAL_HOSTED_STYLE: &str = "AWS_VIRTUAL_HOSTED_STYLE_REQUEST";

impl Serialize for TargetSettings {
    fn serialize<S: Serializer>(&self, to: S) -> std::result::Result<S::Ok, S::Error> {
        match self {
            Self::Folder(path) => json!({ "type": FOLDER, "path": path }).serialize(to),
            Self::Store(settings) => settings.serialize(to),
        }
    }
}

impl<'de> Deserialize<'de> for TargetSettings {
    fn deserialize<D: Deserializer<'de>>(from: D) -> std::result::Result<Self, D::Error> {
        let value = Value::deserialize(from)?;
        if value["type"] == FOLDER {
            let folder = serde_json::from_value::<FolderSettings>(value);
            return folder.map(|folder| Self::Folder(folder.path)).map_err(de::Error::custom);
        }
        serde_json::from_value(value).map(Self::Store).map_err(de::Error::custom)
    }
}

impl TargetSettings {
    /// Reads `s3://bucket/folder`, `gs://…`, `az://…` or the path of a folder. `variable` looks for
    /// keys where the tools of these services do, in the environment.
    ///
    /// # Errors
    /// When the text is none of these, or a key is missing.
    pub fn parse(text: &str, variable: &dyn Fn(&str) -> Option<String>) -> Result<Self> {
        let Some((scheme, rest)) = text.split_once("://") else {
            return Ok(Self::Folder(text.into()));
        };
        let (place, folder) = rest.split_once('/').unwrap_or((rest, ""));
        let (place, prefix) = (place.to_owned(), folder.trim_matches('/').to_owned());
        let optional = |names: &[&str]| {
            names.iter().find_map(|name| variable(name).filter(|value| !value.is_empty()))
        };
        let required = |name: &str| {
            optional(&[name]).ok_or_else(|| {
                Error::Settings(format!("missing credentials for {text}: set {name}"))
            })
        };
        Ok(Self::Store(match scheme {
            "s3" => ObjectStoreSettings::S3 {
                bucket: place,
                region: optional(&["AWS_REGION", "AWS_DEFAULT_REGION"]),
                endpoint: optional(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]),
                virtual_hosted_style: match optional(&[VIRTUAL_HOSTED_STYLE]).as_deref() {
                    None | Some("false") => false,
                    Some("true") => true,
                    Some(other) => {
                        return Err(Error::Settings(format!(
                            "invalid {VIRTUAL_HOSTED_STYLE} {other:?}: expected true or false"
                        )));
                    }
                },
                access_key_id: required("AWS_ACCESS_KEY_ID")?,
                secret_access_key: required("AWS_SECRET_ACCESS_KEY")?,
                session_token: optional(&["AWS_SESSION_TOKEN"]),
                prefix,
            },
            "gs" => {
                let file = required("GOOGLE_APPLICATION_CREDENTIALS")?;
                let key = std::fs::read_to_string(&file)
                    .map_err(|error| Error::Settings(format!("cannot read {file}: {error}")))?;
                let service_account_key = Value::String(key);
                ObjectStoreSettings::Gcs { bucket: place, service_account_key, prefix }
            }
            "az" => ObjectStoreSettings::Azure {
                container: place,
                account: required("AZURE_STORAGE_ACCOUNT")?,
                access_key: required("AZURE_STORAGE_KEY")?,
                endpoint: optional(&["AZURE_STORAGE_ENDPOINT"]),
                prefix,
            },
            _ => {
                let detail = format!(
                    "invalid backup destination {text}: expected a directory, or an s3://, gs:// \
                     or az:// URL with a bucket"
                );
                return Err(Error::Settings(detail));
            }
        }))
    }

    /// Whether the credentials include a session token, and therefore expire.
    pub fn has_temporary_credentials(&self) -> bool {
        matches!(self, Self::Store(ObjectStoreSettings::S3 { session_token: Some(_), .. }))
    }

    /// The settings without secrets.
    pub fn without_secrets(&self) -> Value {
        match self {
            Self::Folder(path) => json!({ "type": FOLDER, "path": path }),
            Self::Store(settings) => settings.without_secrets(),
        }
    }

    /// The target as [`TargetSettings::parse`] reads it.
    pub fn text(&self) -> String {
        let (scheme, place, prefix) = match self {
            Self::Folder(path) => return path.display().to_string(),
            Self::Store(ObjectStoreSettings::S3 { bucket, prefix, .. }) => ("s3", bucket, prefix),
            Self::Store(ObjectStoreSettings::Gcs { bucket, prefix, .. }) => ("gs", bucket, prefix),
            Self::Store(ObjectStoreSettings::Azure { container, prefix, .. }) => {
                ("az", container, prefix)
            }
        };
        format!("{scheme}://{place}/{prefix}").trim_end_matches('/').to_owned()
    }

    /// Whether `other` finds what these have stored. Keys and regions may differ.
    pub fn same_place(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Folder(one), Self::Folder(other)) => one == other,
            // Another service may have a bucket of the same name.
            (Self::Store(one), Self::Store(other)) => {
                one.same_place(other) && endpoint(one) == endpoint(other)
            }
            _ => false,
        }
    }
}

fn endpoint(store: &ObjectStoreSettings) -> Option<&str> {
    match store {
        ObjectStoreSettings::S3 { endpoint, .. } | ObjectStoreSettings::Azure { endpoint, .. } => {
            endpoint.as_deref()
        }
        ObjectStoreSettings::Gcs { .. } => None,
    }
}

/// What a process is asked to prove: that a backup can be restored.
#[derive(Serialize, Deserialize)]
pub struct ProofRequest {
    /// Where the backup is.
    pub target: TargetSettings,
    /// The cluster that made it.
    pub cluster_id: String,
    /// The backup.
    pub backup: BackupName,
    /// A folder with room for all of it.
    pub scratch: PathBuf,
}
