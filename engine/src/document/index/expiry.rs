//! TTL indexes. A document expires `ttl_seconds` after the timestamp in the indexed field.
//!
//! The *canonical* form of a timestamp is RFC 3339 in UTC, ending in `Z`, with an optional
//! fraction. Such strings sort chronologically, except within one second, so expired documents form
//! one key range. A document whose field holds no timestamp never expires.
//!
//! Timestamps in other forms, such as with a UTC offset, are handled in one of three ways:
//!
//! - An index on a `date-time` field already stores every timestamp in the canonical form,
//!   sometimes followed by further digits.
//! - Other indexes give the document an *extra entry* with the canonical form.
//! - Unique indexes and those from before feature level 6 cannot have extra entries, so they ignore
//!   such timestamps.

use super::{CompiledIndex, bounds, encode};
use crate::base::time::{ParsedTime, RFC3339_BYTES, rfc3339, unix_ms};
use crate::document::json::Value;

/// The length of a canonical timestamp up to the end of its seconds.
const UP_TO_SECONDS: usize = "2026-01-02T03:04:05".len();

impl CompiledIndex {
    /// Whether this is a TTL index that is ready for use.
    pub(crate) fn expires(&self) -> bool {
        self.definition.ttl_seconds.is_some()
            && self.definition.state() == aerodb_proto::IndexState::Ready
    }

    /// When `document` expires, in milliseconds since the epoch, or `None` for never. Its earliest
    /// timestamp applies.
    pub(crate) fn expires_ms(&self, document: &Value) -> Option<u64> {
        let ttl_seconds = self.definition.ttl_seconds?;
        if self.filter.as_ref().is_some_and(|filter| !filter.matches(document)) {
            return None;
        }
        let read = |text: &str| match self.accepts_any_format() {
            true => ParsedTime::parse(text)?.unix_ms(),
            false => unix_ms(text),
        };
        Some(self.find_earliest(document, read)?.saturating_add(ttl_seconds.saturating_mul(1_000)))
    }

    /// Encodes the extra entry for `document`, or returns `None` if it needs none.
    #[inline]
    pub(super) fn build_expiry_entry(&self, document: &Value) -> Option<Vec<u8>> {
        match self.accepts_any_format() && !self.has_date_time_field() {
            true => self.build_canonical_entry(document),
            false => None,
        }
    }

    fn build_canonical_entry(&self, document: &Value) -> Option<Vec<u8>> {
        // `ParsedTime::parse` accepts any form, and the function `unix_ms` only the canonical one.
        let earliest = self.find_earliest(document, |text| ParsedTime::parse(text)?.unix_ms())?;
        if self.find_earliest(document, unix_ms) == Some(earliest) {
            return None;
        }
        let mut values = Vec::new();
        self.fields.first()?.encode(&Value::String(rfc3339(earliest)), &mut values);
        Some(values)
    }

    /// Whether the expiry scan must examine the entry at `key`. It can skip a non-canonical
    /// timestamp if the document also has a canonical entry.
    pub(crate) fn may_determine_expiry(&self, key: &[u8]) -> bool {
        let mut value = Value::Null;
        let is_descending = self.fields.first().is_some_and(|field| field.is_descending());
        let is_time = |text: &str| match self.has_date_time_field() {
            true => text.get(..RFC3339_BYTES).and_then(unix_ms).is_some(),
            false => unix_ms(text).is_some(),
        };
        !self.accepts_any_format()
            || (encode::decode(key, is_descending, false, &mut value).is_some()
                && value.as_str().is_some_and(is_time))
    }

    /// Whether non-canonical timestamps expire too. A unique index cannot use extra entries for
    /// that, because they would reserve values that the document does not have.
    fn accepts_any_format(&self) -> bool {
        self.definition.reads_times
            && self.definition.ttl_seconds.is_some()
            && (!self.definition.unique || self.has_date_time_field())
    }

    fn has_date_time_field(&self) -> bool {
        self.fields.first().is_some_and(|field| field.path.is_date_time())
    }

    /// The earliest timestamp that `read` finds in the field's strings.
    fn find_earliest(&self, document: &Value, read: impl Fn(&str) -> Option<u64>) -> Option<u64> {
        let mut earliest: Option<u64> = None;
        self.fields.first()?.path.any(document, &mut |value| {
            for value in std::iter::once(value).chain(value.as_array().into_iter().flatten()) {
                earliest = earliest.into_iter().chain(value.as_str().and_then(&read)).min();
            }
            false
        });
        earliest
    }

    /// The key range of documents that may have expired by `now_ms`, without the prefix of the
    /// index.
    pub(crate) fn expired_range(&self, now_ms: u64) -> Option<(Vec<u8>, Vec<u8>)> {
        let (ttl_seconds, field) = (self.definition.ttl_seconds?, self.fields.first()?);
        let last_ms = now_ms.checked_sub(ttl_seconds.saturating_mul(1_000))?;
        // Fractions of this second sort before its `Z`.
        let last = format!("{}Z", &rfc3339(last_ms)[..UP_TO_SECONDS]);
        let interval = bounds::strings_until(&last);
        Some(if field.is_descending() { interval.inverted().keys(&[]) } else { interval.keys(&[]) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::index::{EntryRole, IndexEntries};
    use crate::document::json::tests::value;

    /// A TTL index in the earlier format, or with `reads_times` in the current one.
    fn index_of(reads_times: bool, descending: bool, ttl_seconds: u64) -> CompiledIndex {
        let field = aerodb_proto::IndexField { path: "at".into(), descending };
        let definition = aerodb_proto::Index {
            fields: vec![field],
            ttl_seconds: Some(ttl_seconds),
            reads_times,
            filter: br#"{"keep":{"$ne":true}}"#.to_vec().into(),
            ..aerodb_proto::Index::default()
        };
        CompiledIndex::compile(definition).unwrap()
    }

    fn index(descending: bool, ttl_seconds: u64) -> CompiledIndex {
        index_of(true, descending, ttl_seconds)
    }

    #[test]
    fn ttl_counts_from_the_earliest_time() {
        let (released, index) = (index_of(false, false, 10), index(false, 10));
        for (document, before, expected) in [
            (r#"{"at":"1970-01-01T00:00:05Z"}"#, Some(15_000), Some(15_000)),
            (r#"{"at":"1970-01-01T00:00:05.250Z"}"#, Some(15_250), Some(15_250)),
            (
                r#"{"at":["1970-01-01T00:00:09Z","1970-01-01T00:00:05Z",3]}"#,
                Some(15_000),
                Some(15_000),
            ),
            (
                r#"{"at":["1970-01-01T00:00:09Z","1970-01-01 02:00:05+02"]}"#,
                Some(19_000),
                Some(15_000),
            ),
            (r#"{"at":"1970-01-01T00:00:05Z","keep":true}"#, None, None),
            (r#"{"at":"1970-01-01T00:00:05+00:00"}"#, None, Some(15_000)),
            (r#"{"at":"1970-01-01T00:01"}"#, None, Some(70_000)),
            (r#"{"at":"soon"}"#, None, None),
            (r#"{"at":5}"#, None, None),
            ("{}", None, None),
        ] {
            assert_eq!(released.expires_ms(&value(document)), before, "{document}");
            assert_eq!(index.expires_ms(&value(document)), expected, "{document}");
        }
    }

    /// The leader recomputes the entries to remove, so an index's format must never change.
    #[test]
    fn ttl_index_keeps_the_entries_of_its_format() {
        for (at, more) in [
            ("1970-01-01T00:00:05Z", None),
            ("1970-01-01T02:00:05+02:00", Some("1970-01-01T00:00:05.000Z")),
            ("1970-01-01T00:01Z", Some("1970-01-01T00:01:00.000Z")),
            ("1970-01-01", Some("1970-01-01T00:00:00.000Z")),
            ("soon", None),
        ] {
            let document = value(&format!(r#"{{"at":"{at}"}}"#));
            let entry = |text: &str, role| {
                let mut values = Vec::new();
                encode::encode(&Value::from(text), &mut values);
                (values, role)
            };
            let released = IndexEntries::from([entry(at, EntryRole::WHOLE)]);
            assert_eq!(index_of(false, false, 0).entries(&document), Ok(released.clone()), "{at}");
            let mut all = released;
            all.extend(more.map(|text| entry(text, EntryRole::Member)));
            let index = index(false, 0);
            assert_eq!(index.entries(&document), Ok(all.clone()), "{at}");
            let may_lead =
                |(values, _): &(&Vec<u8>, &EntryRole)| index.may_determine_expiry(values);
            assert_eq!(all.iter().filter(may_lead).count(), usize::from(at != "soon"), "{at}");
            let unique = aerodb_proto::Index { unique: true, ..index.definition.clone() };
            assert_eq!(
                CompiledIndex::compile(unique).unwrap().entries(&document).unwrap().len(),
                1,
                "{at}"
            );
        }
    }

    /// All expired documents lie within the key range, in either direction.
    #[test]
    fn ttl_key_range_contains_all_expired_documents() {
        let now_ms = 1_700_000_000_500;
        for (index, ttl) in [(index(false, 60), 60), (index(true, 60), 60), (index(false, 0), 0)] {
            let (from, to) = index.expired_range(now_ms).unwrap();
            for behind_ms in [0, 1, 499, 500, 501, 999, 1_000, 86_400_000] {
                let time = rfc3339(now_ms - ttl * 1_000 - behind_ms);
                let document = value(&format!(r#"{{"at":"{time}"}}"#));
                assert!(index.expires_ms(&document).unwrap() <= now_ms);
                for key in index.entries(&document).unwrap().keys() {
                    assert!(from <= *key && *key < to, "{time}");
                }
                let elsewhere = format!(
                    "{}+14:00",
                    rfc3339(now_ms - ttl * 1_000 - behind_ms + 14 * 3_600_000)
                        .trim_end_matches('Z')
                );
                let document = value(&format!(r#"{{"at":"{elsewhere}"}}"#));
                assert!(index.expires_ms(&document).unwrap() <= now_ms);
                let entries = index.entries(&document).unwrap();
                let found = entries
                    .keys()
                    .filter(|key| from <= **key && **key < to && index.may_determine_expiry(key));
                assert_eq!(found.count(), 1, "{elsewhere}");
            }
            let later = value(&format!(r#"{{"at":"{}"}}"#, rfc3339(now_ms + 1_000)));
            assert!(index.entries(&later).unwrap().keys().all(|key| *key < from || *key >= to));
        }
        assert_eq!(index(false, 2).expired_range(1_999), None, "nothing is older than the epoch");
    }
}
