//! Bucket and object in the path of a request. It is read from the URL itself: a bucket may have a
//! name that also stands in routes.

use http::Uri;
use percent_encoding::percent_decode_str;

use super::error::{StorageFailure, StorageResult};

/// Prefix of object paths.
const OBJECTS: &str = "/storage/v1/object/";

/// The bucket and the object behind `/storage/v1/object/{before}`.
pub(super) fn object(uri: &Uri, before: &str) -> StorageResult<(String, String)> {
    bucket_and_object(uri, &format!("{OBJECTS}{before}"))
}

/// The bucket and the object behind the beginning of a path.
pub(super) fn bucket_and_object(uri: &Uri, beginning: &str) -> StorageResult<(String, String)> {
    let path = uri.path().strip_prefix(beginning);
    let (bucket, name) =
        path.and_then(|path| path.split_once('/')).ok_or_else(StorageFailure::no_object)?;
    Ok((decoded(bucket)?, decoded(name)?))
}

fn decoded(text: &str) -> StorageResult<String> {
    let text = percent_decode_str(text).decode_utf8();
    text.map(Into::into).map_err(|_| {
        StorageFailure::invalid_name("Invalid key: the decoded path is not valid UTF-8")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_path_names_a_bucket_and_an_object() {
        let read = |uri: &'static str, before| object(&Uri::from_static(uri), before).ok();
        let named = |bucket: &str, name: &str| Some((bucket.to_owned(), name.to_owned()));
        assert_eq!(read("/storage/v1/object/b/a%20b/c%2Fd", ""), named("b", "a b/c/d"));
        assert_eq!(read("/storage/v1/object/public/b/c?download=", "public/"), named("b", "c"));
        assert_eq!(read("/storage/v1/object/public/b/c", ""), named("public", "b/c"));
        assert_eq!(read("/storage/v1/object/b", ""), None);
        assert_eq!(read("/storage/v1/object/b/%ff", ""), None);
    }
}
