//! Settings of an object store of another service.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::memory::InMemory;
use object_store::{BackoffConfig, ClientOptions, ObjectStore, RetryConfig};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use utoipa::ToSchema;

use aerodb_api_http::error::{Code, Problem};

/// How long a store may take to respond, and to send each further part of the response. The first
/// interval includes sending the request.
const SILENCE_TIME_MAX: Duration = Duration::from_secs(30);
/// How long a request that failed is repeated.
const RETRY_TIME_MAX: Duration = Duration::from_secs(15);
const RETRIES_MAX: usize = 5;

/// The settings of an external object store. Secrets are never returned.
#[derive(Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "type", rename_all = "lowercase", deny_unknown_fields)]
#[schema(as = ObjectStoreSettings)]
pub enum ObjectStoreSettings {
    /// Amazon S3 or an S3-compatible service.
    S3 {
        /// The bucket's name.
        bucket: String,
        /// The region, such as `eu-central-1`. The default is `us-east-1`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        region: Option<String>,
        /// The URL of an S3-compatible service.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        endpoint: Option<String>,
        /// Whether the bucket is addressed as a subdomain of `endpoint` instead of in the path.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        virtual_hosted_style: bool,
        /// The access key ID.
        access_key_id: String,
        /// The secret access key.
        secret_access_key: String,
        /// The session token of temporary credentials.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        session_token: Option<String>,
        /// The key prefix for all objects that AeroDB stores.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        prefix: String,
    },
    /// Google Cloud Storage.
    Gcs {
        /// The bucket's name.
        bucket: String,
        /// The service account key file, as a JSON object or a string.
        #[schema(value_type = Object)]
        service_account_key: Value,
        /// The key prefix for all objects that AeroDB stores.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        prefix: String,
    },
    /// Azure Blob Storage.
    Azure {
        /// The container's name.
        container: String,
        /// The storage account.
        account: String,
        /// An access key of the storage account.
        access_key: String,
        /// A custom endpoint URL.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        endpoint: Option<String>,
        /// The key prefix for all objects that AeroDB stores.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        prefix: String,
    },
}

impl ObjectStoreSettings {
    /// The settings without secrets.
    pub fn without_secrets(&self) -> Value {
        match self {
            Self::S3 { bucket, region, endpoint, access_key_id, prefix, .. } => {
                let mut shown = json!({
                    "type": "s3", "bucket": bucket, "region": region, "endpoint": endpoint,
                    "access_key_id": access_key_id, "prefix": prefix,
                });
                if matches!(self, Self::S3 { virtual_hosted_style: true, .. }) {
                    shown["virtual_hosted_style"] = true.into();
                }
                shown
            }
            Self::Gcs { bucket, prefix, service_account_key } => {
                let key = key_file(service_account_key).unwrap_or_default();
                json!({ "type": "gcs", "bucket": bucket, "client_email": key.get("client_email"), "prefix": prefix })
            }
            Self::Azure { container, account, endpoint, prefix, .. } => json!({
                "type": "azure", "container": container, "account": account, "endpoint": endpoint, "prefix": prefix,
            }),
        }
    }

    /// The key prefix for all objects that AeroDB stores.
    pub fn prefix(&self) -> &str {
        match self {
            Self::S3 { prefix, .. } | Self::Gcs { prefix, .. } | Self::Azure { prefix, .. } => {
                prefix
            }
        }
    }

    /// Whether `other` finds what these have stored. Keys, regions and URLs may differ.
    pub fn same_place(&self, other: &Self) -> bool {
        let place = |settings: &Self| match settings {
            Self::S3 { bucket, prefix, .. } => {
                ("s3", bucket.clone(), String::new(), prefix.clone())
            }
            Self::Gcs { bucket, prefix, .. } => {
                ("gcs", bucket.clone(), String::new(), prefix.clone())
            }
            Self::Azure { container, account, prefix, .. } => {
                ("azure", container.clone(), account.clone(), prefix.clone())
            }
        };
        place(self) == place(other)
    }

    /// A client of the store. It sends no request yet.
    ///
    /// # Errors
    /// When a setting has a value that it cannot have.
    pub fn open(&self) -> Result<Arc<dyn ObjectStore>, Problem> {
        self.build_client(options().with_read_timeout(SILENCE_TIME_MAX), false)
    }

    /// A client without a request timeout: the caller must limit the time of each upload.
    /// `with_checksums` makes it send checksums to S3-compatible services, as it does to Amazon S3.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn open_for_uploads(&self, with_checksums: bool) -> Result<Arc<dyn ObjectStore>, Problem> {
        self.build_client(options(), with_checksums)
    }

    fn build_client(
        &self,
        options: ClientOptions,
        with_checksums: bool,
    ) -> Result<Arc<dyn ObjectStore>, Problem> {
        if let Some(store) = MEMORY.get() {
            return Ok(store.clone());
        }
        aerodb_api_http::outgoing::install_tls_provider();
        // Credentials are always given here. Without them the library would ask the machine's
        // metadata service.
        let retries = retries();
        match self {
            Self::S3 {
                bucket,
                region,
                endpoint,
                virtual_hosted_style,
                access_key_id,
                secret_access_key,
                session_token,
                ..
            } => {
                named("bucket", bucket)?;
                named("access_key_id", access_key_id)?;
                named("secret_access_key", secret_access_key)?;
                let mut builder = AmazonS3Builder::new()
                    .with_bucket_name(bucket)
                    .with_access_key_id(access_key_id)
                    .with_secret_access_key(secret_access_key)
                    .with_client_options(options)
                    .with_retry(retries)
                    // Some S3-compatible services lack bulk deletion.
                    .with_disable_bulk_delete(true)
                    // Wildcard certificates do not cover bucket names with dots.
                    .with_virtual_hosted_style_request(
                        *virtual_hosted_style || (endpoint.is_none() && !bucket.contains('.')),
                    );
                // Buckets with Object Lock reject uploads without a checksum.
                if with_checksums || endpoint.is_none() {
                    builder = builder.with_checksum_algorithm(Checksum::SHA256);
                }
                if let Some(region) = region {
                    builder = builder.with_region(region);
                }
                if let Some(token) = session_token {
                    named("session_token", token)?;
                    builder = builder.with_token(token);
                }
                if let Some(endpoint) = endpoint {
                    let mut endpoint = url(endpoint, bucket)?;
                    if *virtual_hosted_style {
                        endpoint = add_bucket_to_host(&endpoint, bucket)?;
                    }
                    builder = builder.with_endpoint(endpoint);
                }
                builder.build().map(|store| Arc::new(store) as _).map_err(unusable)
            }
            Self::Gcs { bucket, service_account_key, .. } => {
                named("bucket", bucket)?;
                let key = key_file(service_account_key).ok_or_else(|| {
                    let message = "expected the JSON key file of a service account, with `client_email` and `private_key`";
                    Problem::new(Code::InvalidParameter, format!("service_account_key: {message}"))
                })?;
                let builder = GoogleCloudStorageBuilder::new()
                    .with_bucket_name(bucket)
                    .with_service_account_key(Value::Object(key).to_string())
                    .with_client_options(options)
                    .with_retry(retries);
                builder.build().map(|store| Arc::new(store) as _).map_err(unusable)
            }
            Self::Azure { container, account, access_key, endpoint, .. } => {
                named("container", container)?;
                named("account", account)?;
                named("access_key", access_key)?;
                let mut builder = MicrosoftAzureBuilder::new()
                    .with_container_name(container)
                    .with_account(account)
                    .with_access_key(access_key)
                    .with_client_options(options)
                    .with_retry(retries);
                if let Some(endpoint) = endpoint {
                    builder = builder.with_endpoint(url(endpoint, container)?);
                }
                builder.build().map(|store| Arc::new(store) as _).map_err(unusable)
            }
        }
    }
}

/// The store that stands for all others, if there is one.
static MEMORY: OnceLock<Arc<InMemory>> = OnceLock::new();

/// Keeps the content of every object store in this process from now on, for tests.
pub fn keep_stores_in_memory() {
    MEMORY.get_or_init(Arc::default);
}

fn options() -> ClientOptions {
    // Stores in the same network often have no certificate.
    ClientOptions::new().with_allow_http(true).with_timeout_disabled()
}

fn retries() -> RetryConfig {
    RetryConfig {
        backoff: BackoffConfig::default(),
        max_retries: RETRIES_MAX,
        retry_timeout: RETRY_TIME_MAX,
    }
}

fn named(field: &str, value: &str) -> Result<(), Problem> {
    match value.trim().is_empty() || value.trim() != value {
        true => Err(Problem::new(
            Code::InvalidParameter,
            format!("{field}: must not be empty, or start or end with whitespace"),
        )),
        false => Ok(()),
    }
}

/// The URL of a service, without the name of the bucket.
fn url(endpoint: &str, bucket: &str) -> Result<String, Problem> {
    let trimmed = endpoint.trim().trim_end_matches('/');
    let parsed = trimmed.parse::<http::Uri>().ok().filter(|url| url.host().is_some());
    let message = match parsed {
        Some(url) if !matches!(url.scheme_str(), Some("http" | "https")) => {
            "must start with https:// or http://"
        }
        None => "expected a URL such as https://minio.example:9000",
        // It is shown to admins, and secrets are not.
        Some(_) if endpoint.contains(['@', '?', '#']) => {
            "must not contain credentials, a query or a fragment"
        }
        Some(url) if url.path().ends_with(&format!("/{bucket}")) => {
            "must not end with the bucket name"
        }
        Some(_) => return Ok(trimmed.to_owned()),
    };
    Err(Problem::new(Code::InvalidParameter, format!("endpoint: {message}")))
}

/// The URL of a bucket that is addressed as a subdomain of the service.
fn add_bucket_to_host(endpoint: &str, bucket: &str) -> Result<String, Problem> {
    let uri = endpoint.parse::<http::Uri>().ok();
    let host = uri.as_ref().and_then(http::Uri::host).unwrap_or_default();
    let is_ip_address = host.starts_with('[') || host.parse::<std::net::Ipv4Addr>().is_ok();
    let is_host_name = bucket.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '.');
    if is_ip_address || !is_host_name {
        let detail = "virtual_hosted_style: requires a host name in `endpoint`, and a bucket name \
                      that has only letters, digits, hyphens and dots";
        return Err(Problem::new(Code::InvalidParameter, detail));
    }
    Ok(endpoint.replacen("://", &format!("://{bucket}."), 1))
}

/// The key file of a service account. People also send the file's text.
fn key_file(value: &Value) -> Option<Map<String, Value>> {
    let key = match value {
        Value::String(text) => serde_json::from_str(text).ok()?,
        Value::Object(key) => key.clone(),
        _ => return None,
    };
    ["client_email", "private_key"].iter().all(|field| key.contains_key(*field)).then_some(key)
}

fn unusable(error: object_store::Error) -> Problem {
    Problem::new(Code::InvalidParameter, super::cause(&error))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn opened(settings: Value) -> Result<(), String> {
        let settings: ObjectStoreSettings =
            serde_json::from_value(settings).map_err(|error| error.to_string())?;
        settings.open().map(drop).map_err(|problem| problem.detail().to_owned())
    }

    fn s3(endpoint: &str) -> Value {
        json!({ "type": "s3", "bucket": "b", "endpoint": endpoint, "access_key_id": "a", "secret_access_key": "s" })
    }

    #[test]
    fn object_store_settings_are_checked() {
        assert_eq!(opened(s3("https://minio.example:9000/")), Ok(()));
        for (settings, part) in [
            (s3("minio.example"), "must start with https"),
            (s3("https://minio.example/b"), "must not end with the bucket name"),
            (s3("https://a:secret@minio.example"), "must not contain credentials"),
            (json!({ "type": "ftp" }), "unknown variant"),
            (
                json!({ "type": "gcs", "bucket": "b", "service_account_key": "{}" }),
                "service_account_key",
            ),
            (json!({ "type": "azure", "container": "c", "account": "a", "access_key": "%" }), ""),
            (json!({ "type": "azure", "container": "c", "account": "a", "key": "x" }), "key"),
        ] {
            let error = opened(settings.clone()).unwrap_err();
            assert!(error.contains(part), "{settings}: {error}");
        }
    }

    #[test]
    fn virtual_hosted_style_needs_a_host_name() {
        let url = add_bucket_to_host("https://oss.example:9000", "b").ok();
        assert_eq!(url.as_deref(), Some("https://b.oss.example:9000"));
        assert!(add_bucket_to_host("http://127.0.0.1:9000", "b").is_err());
        assert!(add_bucket_to_host("https://oss.example", "other.example/b").is_err());
        let mut stored = s3("https://oss.example");
        stored["virtual_hosted_style"] = json!(true);
        assert_eq!(opened(stored), Ok(()));
    }

    #[test]
    fn object_store_secrets_are_hidden() {
        let settings: ObjectStoreSettings =
            serde_json::from_value(s3("http://127.0.0.1:1")).unwrap();
        assert_eq!(settings.without_secrets()["access_key_id"], "a");
        assert!(!settings.without_secrets().to_string().contains("secret"));
        let mut expiring = s3("http://127.0.0.1:1");
        expiring["session_token"] = json!("hidden");
        assert_eq!(opened(expiring.clone()), Ok(()));
        let settings: ObjectStoreSettings = serde_json::from_value(expiring).unwrap();
        assert!(!settings.without_secrets().to_string().contains("hidden"));
        let key = json!({ "client_email": "x@y", "private_key": "hidden" });
        for key in [key.clone(), Value::String(key.to_string())] {
            let settings = ObjectStoreSettings::Gcs {
                bucket: "b".into(),
                service_account_key: key,
                prefix: String::new(),
            };
            assert_eq!(settings.without_secrets()["client_email"], "x@y");
            assert!(!settings.without_secrets().to_string().contains("hidden"));
        }
    }
}
