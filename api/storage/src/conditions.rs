//! Conditions of a write on the object that has its name: `If-Match` and `If-None-Match`. They are
//! checked against the revision of the object's document that the write replaces, so no other write
//! comes between.

use http::header::{IF_MATCH, IF_NONE_MATCH};
use http::{HeaderMap, HeaderName};

use super::bucket::Bucket;
use super::error::{StorageFailure, StorageResult};
use super::object::StoredObject;
use super::rights::StorageRights;

/// Entity tags that a request names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EntityTags {
    /// `*`: that of any object.
    Any,
    /// Without quotes.
    Listed(Vec<String>),
}

impl EntityTags {
    /// The tags of a header, which may come more than once.
    pub(crate) fn of_header(headers: &HeaderMap, name: &HeaderName) -> Option<Self> {
        let mut listed = Vec::new();
        for value in headers.get_all(name) {
            // What is no text is the tag of no object.
            let tags = value.to_str().unwrap_or_default().split(',').map(str::trim);
            listed.extend(tags.map(Self::unquoted));
        }
        match listed.is_empty() {
            true => None,
            false if listed.iter().any(|tag| tag == "*") => Some(Self::Any),
            false => Some(Self::Listed(listed)),
        }
    }

    /// A tag, which some clients send without quotes.
    pub(crate) fn unquoted(tag: &str) -> String {
        tag.trim_start_matches("W/").trim_matches('"').to_owned()
    }

    fn include(&self, object: &StoredObject) -> bool {
        match self {
            Self::Any => true,
            Self::Listed(tags) => tags.contains(&object.etag),
        }
    }
}

/// What has to hold of the object in whose place another is written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WriteConditions {
    pub(crate) if_match: Option<EntityTags>,
    pub(crate) if_none_match: Option<EntityTags>,
}

impl WriteConditions {
    /// Those of a request.
    pub(crate) fn of(headers: &HeaderMap) -> Self {
        Self {
            if_match: EntityTags::of_header(headers, &IF_MATCH),
            if_none_match: EntityTags::of_header(headers, &IF_NONE_MATCH),
        }
    }

    /// Refuses the write if `existing` is not as it has to be, or hidden from the caller: a
    /// condition must not tell what it holds.
    pub(crate) async fn check_as(
        &self,
        rights: &StorageRights,
        bucket: &Bucket,
        existing: Option<&StoredObject>,
    ) -> StorageResult<()> {
        match existing {
            Some(object) if *self != Self::default() && !rights.reads(bucket, object).await? => {
                Err(StorageFailure::precondition_failed())
            }
            existing => self.check(existing),
        }
    }

    /// Refuses the write if `existing` is not as it has to be.
    fn check(&self, existing: Option<&StoredObject>) -> StorageResult<()> {
        match (&self.if_match, existing) {
            (Some(_), None) => return Err(StorageFailure::no_object()),
            (Some(tags), Some(object)) if !tags.include(object) => {
                return Err(StorageFailure::precondition_failed());
            }
            _ => {}
        }
        let is_excluded = |tags: &EntityTags| existing.is_some_and(|object| tags.include(object));
        match self.if_none_match.as_ref().is_some_and(is_excluded) {
            true => Err(StorageFailure::precondition_failed()),
            false => Ok(()),
        }
    }
}

/// An object that is to be deleted, by its name.
#[derive(Clone, Debug)]
pub(crate) struct ObjectDeletion {
    pub(crate) name: String,
    /// The tags of which it must have one.
    pub(crate) if_match: Option<EntityTags>,
}

impl ObjectDeletion {
    /// Without a condition.
    pub(crate) fn of(name: &str) -> Self {
        Self { name: name.to_owned(), if_match: None }
    }

    /// Refuses the deletion if `existing` is not as it has to be. One without a condition may be
    /// missing.
    pub(crate) fn check(&self, existing: Option<&StoredObject>) -> StorageResult<()> {
        match (&self.if_match, existing) {
            // The request asks whether there is one: that is its condition.
            (Some(EntityTags::Any), None) => Err(StorageFailure::precondition_failed()),
            (Some(EntityTags::Listed(_)), None) => Err(StorageFailure::no_object()),
            (Some(tags), Some(object)) if !tags.include(object) => {
                Err(StorageFailure::precondition_failed())
            }
            _ => Ok(()),
        }
    }
}

/// What came of deletions.
#[derive(Debug, Default)]
pub(crate) struct DeletionResults {
    pub(crate) deleted: Vec<StoredObject>,
    /// Names of objects that were not as they had to be, and why they stay.
    pub(crate) refused: Vec<(String, StorageFailure)>,
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;
    use aerodb_api_blobs::ContentRef;

    fn object(etag: &str) -> StoredObject {
        let etag = etag.to_owned();
        StoredObject { etag, ..StoredObject::new("b", "a", None, ContentRef::empty()) }
    }

    #[test]
    fn write_conditions_compare_entity_tags() {
        let check = |name: HeaderName, value: &'static str, existing: Option<&str>| {
            let headers = HeaderMap::from_iter([(name, HeaderValue::from_static(value))]);
            let existing = existing.map(object);
            let checked = WriteConditions::of(&headers).check(existing.as_ref());
            checked.err().map_or(200, |failure| failure.status())
        };
        for (value, existing, if_match, if_none_match) in [
            ("*", None, 404, 200),
            ("*", Some("a"), 200, 412),
            ("\"a\"", None, 404, 200),
            ("\"a\"", Some("a"), 200, 412),
            ("a", Some("a"), 200, 412),
            ("\"b\", \"a\"", Some("a"), 200, 412),
            ("\"b\"", Some("a"), 412, 200),
        ] {
            let statuses =
                (check(IF_MATCH, value, existing), check(IF_NONE_MATCH, value, existing));
            assert_eq!(statuses, (if_match, if_none_match), "{value} {existing:?}");
        }
        assert_eq!(WriteConditions::of(&HeaderMap::new()), WriteConditions::default());
    }

    #[test]
    fn conditional_deletions_need_an_object() {
        let check = |if_match: Option<EntityTags>, existing: Option<&str>| {
            let deletion = ObjectDeletion { if_match, ..ObjectDeletion::of("a") };
            let checked = deletion.check(existing.map(object).as_ref());
            checked.err().map_or(200, |failure| failure.status())
        };
        let tag = |tag: &str| Some(EntityTags::Listed(vec![tag.to_owned()]));
        assert_eq!((check(None, None), check(None, Some("a"))), (200, 200));
        assert_eq!((check(tag("a"), Some("a")), check(tag("b"), Some("a"))), (200, 412));
        assert_eq!((check(tag("a"), None), check(Some(EntityTags::Any), None)), (404, 412));
        assert_eq!(check(Some(EntityTags::Any), Some("a")), 200);
    }
}
