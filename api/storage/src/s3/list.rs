//! Lists of objects, as S3 has them.

use percent_encoding::{AsciiSet, utf8_percent_encode};
use s3s::dto::{
    CommonPrefix, ETag, EncodingType, ListObjectsInput, ListObjectsOutput, ListObjectsV2Input,
    ListObjectsV2Output, Object, ObjectStorageClass,
};
use s3s::{S3Result, s3_error};

use aerodb_api_http::percent::COMPONENT_ESCAPES;

use super::buckets::{owner, time};
use super::error::refusal;
use super::operations::S3Operations;
use crate::list::{ObjectListing, ObjectQuery};
use crate::object;

/// Entries of a page.
const PAGE_ITEMS_MAX: i32 = 1_000;

const NAME_ESCAPES: &AsciiSet = &COMPONENT_ESCAPES.remove(b'/').remove(b'*');

/// Names as an answer has them. XML cannot have all characters: clients may ask for URL encoding.
pub(super) struct NameEncoding(pub(super) Option<EncodingType>);

impl NameEncoding {
    pub(super) fn text(&self, text: &str) -> String {
        if self.0.is_none() {
            return text.to_owned();
        }
        utf8_percent_encode(text, NAME_ESCAPES).to_string()
    }

    fn objects(&self, objects: Vec<object::StoredObject>, with_owner: bool) -> Vec<Object> {
        let shown = |object: object::StoredObject| Object {
            key: Some(self.text(&object.name)),
            last_modified: time(&object.updated_at),
            size: i64::try_from(object.size()).ok(),
            e_tag: Some(ETag::Strong(object.etag)),
            storage_class: Some(ObjectStorageClass::from_static(ObjectStorageClass::STANDARD)),
            owner: with_owner.then(owner),
            ..Object::default()
        };
        objects.into_iter().map(shown).collect()
    }

    pub(super) fn folders(&self, folders: &[String]) -> Vec<CommonPrefix> {
        folders.iter().map(|folder| CommonPrefix { prefix: Some(self.text(folder)) }).collect()
    }
}

/// The entries that a page has at most.
pub(super) fn page_limit(wanted: Option<i32>) -> S3Result<i32> {
    match wanted.unwrap_or(PAGE_ITEMS_MAX) {
        limit if limit < 0 => Err(s3_error!(InvalidArgument, "max-keys must not be negative")),
        limit => Ok(limit.min(PAGE_ITEMS_MAX)),
    }
}

/// Whether a list shows folders instead of what is in them.
pub(super) fn shows_folders(delimiter: Option<&str>) -> S3Result<bool> {
    match delimiter {
        None | Some("") => Ok(false),
        Some("/") => Ok(true),
        Some(_) => Err(s3_error!(NotImplemented, "the only supported delimiter is /")),
    }
}

impl S3Operations {
    pub(super) async fn list(
        &self,
        bucket: &str,
        prefix: Option<&str>,
        delimiter: Option<&str>,
        after: Option<&str>,
        limit: i32,
    ) -> S3Result<ObjectListing> {
        self.may_read(bucket)?;
        let delimiter = shows_folders(delimiter)?;
        if limit == 0 {
            self.files.bucket(bucket).await.map_err(refusal)?;
            return Ok(ObjectListing::default());
        }
        let after = after.filter(|after| !after.is_empty()).map(str::to_owned);
        let limit = usize::try_from(limit).unwrap_or_default();
        let prefix = prefix.unwrap_or_default().to_owned();
        let list = ObjectQuery { prefix, after, delimiter, limit, ..ObjectQuery::default() };
        self.files.list(bucket, list).await.map_err(refusal)
    }

    pub(super) async fn list_objects(
        &self,
        input: ListObjectsInput,
    ) -> S3Result<ListObjectsOutput> {
        let limit = page_limit(input.max_keys)?;
        let (prefix, delimiter, marker) =
            (input.prefix.as_deref(), input.delimiter.as_deref(), input.marker.as_deref());
        let listed = self.list(&input.bucket, prefix, delimiter, marker, limit).await?;
        let encoding = NameEncoding(input.encoding_type.clone());
        Ok(ListObjectsOutput {
            prefix: Some(encoding.text(prefix.unwrap_or_default())),
            marker: Some(encoding.text(marker.unwrap_or_default())),
            delimiter: delimiter.map(|text| encoding.text(text)),
            max_keys: Some(limit),
            is_truncated: Some(listed.next.is_some()),
            next_marker: listed.next.as_deref().map(|next| encoding.text(next)),
            contents: Some(encoding.objects(listed.objects, true)),
            common_prefixes: Some(encoding.folders(&listed.folders)),
            name: Some(input.bucket),
            encoding_type: input.encoding_type,
            request_charged: None,
        })
    }

    pub(super) async fn list_objects_v2(
        &self,
        input: ListObjectsV2Input,
    ) -> S3Result<ListObjectsV2Output> {
        let limit = page_limit(input.max_keys)?;
        let (prefix, delimiter) = (input.prefix.as_deref(), input.delimiter.as_deref());
        // The token of a page is the last name of the page before it.
        let after = input.continuation_token.as_deref().or(input.start_after.as_deref());
        let listed = self.list(&input.bucket, prefix, delimiter, after, limit).await?;
        let encoding = NameEncoding(input.encoding_type.clone());
        Ok(ListObjectsV2Output {
            prefix: Some(encoding.text(prefix.unwrap_or_default())),
            start_after: input.start_after.as_deref().map(|text| encoding.text(text)),
            delimiter: delimiter.map(|text| encoding.text(text)),
            max_keys: Some(limit),
            key_count: i32::try_from(listed.objects.len() + listed.folders.len()).ok(),
            is_truncated: Some(listed.next.is_some()),
            continuation_token: input.continuation_token,
            next_continuation_token: listed.next,
            contents: Some(encoding.objects(listed.objects, input.fetch_owner == Some(true))),
            common_prefixes: Some(encoding.folders(&listed.folders)),
            name: Some(input.bucket),
            encoding_type: input.encoding_type,
            request_charged: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s3_encoding_type_encodes_listed_names() {
        let url = NameEncoding(Some(EncodingType::from_static(EncodingType::URL)));
        assert_eq!(url.text("a b/ä+%.txt"), "a%20b/%C3%A4%2B%25.txt");
        assert_eq!(NameEncoding(None).text("a b/ä+%.txt"), "a b/ä+%.txt");
    }

    #[test]
    fn s3_list_pages_are_bounded() {
        assert_eq!(page_limit(None).unwrap(), 1_000);
        assert_eq!((page_limit(Some(5_000)).unwrap(), page_limit(Some(0)).unwrap()), (1_000, 0));
        assert!(page_limit(Some(-1)).is_err());
    }
}
