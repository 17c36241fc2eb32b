//! The source of a copy. `s3s` refuses buckets that AWS could not have, such as `user_files`, so it
//! gets a stand-in, and the source is read here.

use http::{HeaderMap, HeaderValue};
use percent_encoding::percent_decode_str;
use s3s::{S3Result, s3_error};

/// The header that names it: a bucket and a key, encoded as in a URL.
const HEADER: &str = "x-amz-copy-source";

/// An object that is to be copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CopiedObject {
    pub(super) bucket: String,
    pub(super) key: String,
}

impl CopiedObject {
    /// Takes it out of the headers, if there is one.
    pub(super) fn take(headers: &mut HeaderMap) -> S3Result<Option<Self>> {
        let Some(named) = headers.get(HEADER) else { return Ok(None) };
        let source = Self::parse(named.to_str().unwrap_or_default())?;
        headers.insert(HEADER, HeaderValue::from_static("bucket/key"));
        Ok(Some(source))
    }

    fn parse(named: &str) -> S3Result<Self> {
        let (path, version) = named.split_once("?versionId=").unwrap_or((named, ""));
        let path = percent_decode_str(path).decode_utf8().unwrap_or_default();
        let path = path.strip_prefix('/').unwrap_or(&path);
        if path.starts_with("arn:") || !matches!(version, "" | "null") {
            return Err(s3_error!(
                NotImplemented,
                "the copy source must be a bucket and key; version IDs other than null \
                 are not supported"
            ));
        }
        match path.split_once('/') {
            Some((bucket, key)) if !bucket.is_empty() && !key.is_empty() => {
                Ok(Self { bucket: bucket.to_owned(), key: key.to_owned() })
            }
            _ => Err(s3_error!(
                InvalidArgument,
                "{HEADER} must be a bucket and key, such as photos/a.jpg"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_source_may_be_in_any_bucket() {
        let source = |bucket: &str, key: &str| {
            Ok(CopiedObject { bucket: bucket.to_owned(), key: key.to_owned() })
        };
        for (named, expected) in [
            ("photos/a.jpg", source("photos", "a.jpg")),
            ("/user_files/a%20b/%C3%A4+c?versionId=null", source("user_files", "a b/ä+c")),
            ("b/a%3FversionId=1", source("b", "a?versionId=1")),
            ("photos/a?versionId=3", Err("NotImplemented")),
            ("arn:aws:s3:eu:1:accesspoint/a/object/b", Err("NotImplemented")),
            ("photos", Err("InvalidArgument")),
            ("photos/", Err("InvalidArgument")),
        ] {
            let found = CopiedObject::parse(named);
            let found = found.map_err(|error| error.code().as_str().to_owned());
            assert_eq!(found, expected.map_err(str::to_owned), "{named}");
        }
        let mut headers = HeaderMap::new();
        assert_eq!(CopiedObject::take(&mut headers).unwrap(), None);
        headers.insert(HEADER, HeaderValue::from_static("b/a"));
        assert!(CopiedObject::take(&mut headers).unwrap().is_some());
        assert_eq!(headers[HEADER], "bucket/key");
    }
}
