//! Requests for features that are not there. A client whose file is not encrypted, locked or shared
//! as it has asked must not be told that all is well. What ordinary clients always send passes,
//! where it asks for nothing.

use http::HeaderMap;
use s3s::{S3Result, s3_error};

use super::error::refusal;
use super::keys::S3SigningKey;
use crate::error::StorageFailure;
use crate::files::FileAccess;

/// An access list that lets everybody read.
const PUBLIC_READ: &str = "public-read";

/// Headers of features that are not there, and the values that ask for nothing.
const REFUSED: [(&str, &[&str]); 13] = [
    ("x-amz-server-side-encryption", &["aes256"]),
    ("x-amz-server-side-encryption-aws-kms-key-id", &[]),
    ("x-amz-server-side-encryption-context", &[]),
    ("x-amz-tagging", &[]),
    ("x-amz-object-lock-mode", &[]),
    ("x-amz-object-lock-retain-until-date", &[]),
    ("x-amz-object-lock-legal-hold", &["off"]),
    ("x-amz-bucket-object-lock-enabled", &["false"]),
    ("x-amz-website-redirect-location", &[]),
    // Appends to an object, which would be replaced instead.
    ("x-amz-write-offset-bytes", &[]),
    // Conditions of one-zone buckets: they would not be compared.
    ("x-amz-if-match-last-modified-time", &[]),
    ("x-amz-if-match-size", &[]),
    ("x-amz-if-match-initiated-time", &[]),
];

/// Beginnings of the names of such headers: encryption by the client's own key, also of the source
/// of a copy, and access lists by name.
const REFUSED_PREFIXES: [&str; 3] = [
    "x-amz-server-side-encryption-customer-",
    "x-amz-copy-source-server-side-encryption-customer-",
    "x-amz-grant-",
];

/// Access lists that give no rights to others than the owner.
const PRIVATE_LISTS: [&str; 3] = ["private", "bucket-owner-full-control", "bucket-owner-read"];

/// Refuses a request that asks for a feature which is not there. `path` is the bucket, and the key
/// of an object behind a `/`.
pub(super) async fn refuse(
    files: &FileAccess,
    caller: &S3SigningKey,
    path: &str,
    query: &str,
    headers: &HeaderMap,
) -> S3Result<()> {
    check_headers(headers)?;
    check_version(query)?;
    let Some(acl) = text(headers, "x-amz-acl").filter(|acl| !PRIVATE_LISTS.contains(&&**acl))
    else {
        return Ok(());
    };
    // The whole bucket is public, or nothing in it.
    let (bucket, key) = path.trim_start_matches('/').split_once('/').unwrap_or((path, ""));
    let is_public = match (acl.as_str(), key) {
        (PUBLIC_READ, "") => true,
        (PUBLIC_READ, _) => is_public(files, caller, bucket).await?,
        _ => false,
    };
    match is_public {
        true => Ok(()),
        false => Err(s3_error!(
            NotImplemented,
            "x-amz-acl: {acl}: object ACLs are not supported; make the bucket public instead"
        )),
    }
}

/// Whether everybody may read the objects of a bucket. One that is not there, or not for the
/// caller, is refused later.
async fn is_public(files: &FileAccess, caller: &S3SigningKey, bucket: &str) -> S3Result<bool> {
    let bucket = percent_encoding::percent_decode_str(bucket).decode_utf8_lossy();
    if !caller.allows_bucket(&bucket) {
        return Ok(true);
    }
    match files.bucket(&bucket).await {
        Ok(bucket) => Ok(bucket.public),
        Err(StorageFailure::Refused(_)) => Ok(true),
        Err(failure) => Err(refusal(failure)),
    }
}

fn check_headers(headers: &HeaderMap) -> S3Result<()> {
    for (name, value) in headers {
        let (name, value) = (name.as_str(), value.to_str().unwrap_or("?").trim());
        let harmless = REFUSED.iter().find(|(refused, _)| *refused == name);
        let asks = match harmless {
            Some((_, harmless)) => {
                !value.is_empty() && !harmless.contains(&&*value.to_ascii_lowercase())
            }
            None => REFUSED_PREFIXES.iter().any(|prefix| name.starts_with(prefix)),
        };
        if asks {
            return Err(s3_error!(
                NotImplemented,
                "{name} requests an unsupported feature: omit it and retry"
            ));
        }
    }
    Ok(())
}

/// Objects have one version, which S3 calls `null`.
fn check_version(query: &str) -> S3Result<()> {
    let version = query.split('&').find_map(|part| part.strip_prefix("versionId="));
    match version {
        None | Some("" | "null") => Ok(()),
        Some(_) => Err(s3_error!(
            NotImplemented,
            "versionId: object versioning is not supported, so the only valid version is null"
        )),
    }
}

fn text(headers: &HeaderMap, name: &str) -> Option<String> {
    Some(headers.get(name)?.to_str().unwrap_or("?").trim().to_ascii_lowercase())
        .filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use http::{HeaderName, HeaderValue};

    use super::*;

    #[test]
    fn s3_headers_of_missing_features_are_refused() {
        let check = |name: &'static str, value: &'static str| {
            let line = (HeaderName::from_static(name), HeaderValue::from_static(value));
            check_headers(&HeaderMap::from_iter([line])).is_ok()
        };
        for (name, value) in [
            ("x-amz-server-side-encryption", "AES256"),
            ("x-amz-storage-class", "STANDARD"),
            ("x-amz-storage-class", "GLACIER"),
            ("x-amz-checksum-crc32", "AAAAAA=="),
            ("x-amz-sdk-checksum-algorithm", "CRC32"),
            ("x-amz-tagging", ""),
            ("x-amz-tagging-directive", "COPY"),
            ("x-amz-object-lock-legal-hold", "OFF"),
            ("x-amz-bucket-object-lock-enabled", "false"),
            ("x-amz-metadata-directive", "REPLACE"),
            ("x-amz-meta-s3cmd-attrs", "uid:0"),
            ("x-amz-expected-bucket-owner", "1"),
            ("x-amz-request-payer", "requester"),
        ] {
            assert!(check(name, value), "{name}: {value}");
        }
        for (name, value) in [
            ("x-amz-server-side-encryption", "aws:kms"),
            ("x-amz-server-side-encryption", "aws:kms:dsse"),
            ("x-amz-server-side-encryption-aws-kms-key-id", "a"),
            ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
            ("x-amz-server-side-encryption-customer-key", "AAAA"),
            ("x-amz-copy-source-server-side-encryption-customer-key", "AAAA"),
            ("x-amz-tagging", "a=b"),
            ("x-amz-object-lock-mode", "GOVERNANCE"),
            ("x-amz-object-lock-legal-hold", "ON"),
            ("x-amz-bucket-object-lock-enabled", "true"),
            ("x-amz-grant-read", "id=1"),
            ("x-amz-website-redirect-location", "/a"),
            ("x-amz-write-offset-bytes", "5"),
            ("x-amz-if-match-size", "5"),
        ] {
            assert!(!check(name, value), "{name}: {value}");
        }
    }

    #[test]
    fn s3_objects_have_no_version_but_null() {
        for (query, expected) in [
            ("", true),
            ("versionId=null", true),
            ("uploadId=a&versionId=null", true),
            ("versionId=3HL4kqtJlcpXroDTDmJ", false),
            ("x-id=GetObject&versionId=1", false),
        ] {
            assert_eq!(check_version(query).is_ok(), expected, "{query}");
        }
    }
}
