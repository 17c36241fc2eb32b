//! Secondary indexes: computes the entries of a document. `apply` stores them, and the planner
//! (`view/plan/mod.rs`) uses them.
//!
//! A document has an entry for each value that a field's path reaches, and for each element of an
//! array, so that a condition means the same with and without an index. A compound index has an
//! entry for each combination of its fields' values. An array or object that is too long for an
//! entry is stored as null; no query looks up arrays or objects.
//!
//! Each entry has an [`EntryRole`]. One entry per document is its sort key, and has one of the
//! first three roles:
//!
//! - `Whole`: the document's values can be decoded exactly from the entry.
//! - `Inexact`: the entry sorts correctly, but its values cannot be decoded exactly.
//! - `Unsortable`: the entry does not give the document's position in the sort order.
//! - `Member`: any further entry, such as that of an array element.

pub(crate) mod bounds;
mod compact;
mod coverage;
mod declared_key;
mod decode;
pub(crate) mod encode;
mod expiry;
mod functions;
mod implication;
mod lookup;
mod order;
mod place;
pub(crate) mod reference;
mod scan;
mod search;
mod substring;
mod text;
mod typed;
mod vector;

pub(crate) use crate::storage::state::entry_role::{EntryRole, EntryRoles};
pub use declared_key::DeclaredKey;
pub(crate) use decode::EntryDecoder;
pub(crate) use functions::{
    KeyFunction, TextTransform, apply_key_functions, find_function_problem, has_key_function,
    needs_whole_collation, split_key_functions,
};
pub(crate) use implication::FilterPremises;
pub(crate) use place::{
    PlaceField, list_area_ranges, parse_geo_point, read_coordinates, read_number,
};
pub(crate) use scan::{EntryRange, IndexScan};
pub(crate) use search::SearchIndex;
pub(crate) use substring::SubstringSet;
pub use text::name_analysis;
pub(crate) use text::{TextFields, analysis, collect_strings_at, list_term_ranges};
pub(crate) use typed::TypedKey;
pub(crate) use vector::{VectorField, describe_invalid_vector, find_ivf_list_range, read_vector};

use std::borrow::Cow;
use std::collections::BTreeMap;

use aerodb_proto as proto;
use bytes::Bytes;
use proto::KeyForm;

use crate::base::levels;
use crate::document::date_time::{InCollection, comparable, is_among};
use crate::document::filter::Filter;
use crate::document::json::{self, FieldPath, JsonType, MemberNames, PathMatch, Value};
use crate::document::order::{SortDirection, StringOrder, is_number_column};
use crate::storage::error::Error;
use crate::storage::state::entry_id::{EntryId, append_id};
use crate::storage::state::keys;

/// The maximum number of fields in an index.
pub const INDEX_FIELDS_MAX: usize = 8;
// The next two limits must never change. A write finds the entries to remove by recomputing them
// from the old document, so every version must compute the same entries.
/// The maximum number of entries of one document in an index.
pub const INDEX_ENTRIES_MAX: usize = 1_000;
/// The maximum size of an array or object in an entry, and of all values below feature level 12.
const SHORT_ENTRY_BYTES_MAX: usize = 1_024;
/// The maximum size of an entry's values. PostgreSQL's B-tree holds 2,704 bytes. This limit only
/// refuses documents, so a new feature level can raise it.
pub const INDEX_ENTRY_BYTES_MAX: usize = 4_096;
/// The same limit for scalars in a non-unique index with functions. A sort key can be many times as
/// long as its string.
const FUNCTION_ENTRY_BYTES_MAX: usize = 32 << 10;
/// Multiplies the size limits for the sort keys of whole strings, so that a string still fits when
/// an index with the keys of prefixes is rebuilt.
const WHOLE_COLLATION_FACTOR: usize = 4;

/// The maximum number of distinct words of one document in a text index.
pub const TEXT_WORDS_MAX: usize = 40_000;

/// The entries of a document in one index, by encoded values.
pub(crate) type IndexEntries = BTreeMap<Vec<u8>, EntryRole>;

/// The initial capacity for an entry's values, which fits two short strings.
const TYPICAL_VALUES_BYTES: usize = 64;

/// A compiled index.
#[derive(Clone, Debug)]
pub struct CompiledIndex {
    /// Its record in the catalog.
    pub definition: proto::Index,
    pub(crate) fields: Vec<IndexedField>,
    /// A partial index: only matching documents have entries.
    pub(crate) filter: Option<Filter>,
    /// Set for a search index, which has no `fields` and its own entry format.
    pub(crate) search: Option<SearchIndex>,
    /// The top-level document fields that must be parsed to compute the entries.
    pub(crate) members: MemberNames,
    /// Entries hold the exact values of their documents, unless their role says otherwise: the
    /// index can answer index-only scans.
    pub(crate) holds_values: bool,
}

/// One field of an index.
#[derive(Clone, Debug)]
pub(crate) struct IndexedField {
    pub(crate) path: FieldPath,
    pub(crate) direction: SortDirection,
    functions: Vec<KeyFunction>,
    /// Whether it has linguistic sort keys of whole strings, as opposed to prefixes or none.
    collates_whole_strings: bool,
    form: KeyForm,
}

/// A field's encoded values, and the one that the document is sorted by.
type FieldValues = (Vec<Vec<u8>>, Option<Vec<u8>>);

/// Why a document cannot be indexed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum IndexingError {
    #[error("the document would have more than {INDEX_ENTRIES_MAX} entries in index {0:?}")]
    TooMany(String),
    #[error(
        "the document has more than {TEXT_WORDS_MAX} distinct words in text index {0:?}: split it \
         into smaller documents"
    )]
    TooManyWords(String),
    #[error("field `{path}` must be a vector of {dimensions} numbers for index {name:?}: {found}")]
    InvalidVector { name: String, path: String, dimensions: usize, found: String },
    #[error(
        "field `{path}` is not a valid geo point for index {name:?}: expected [longitude, \
         latitude] in degrees, {{\"lat\":59.91,\"lng\":10.75}}, or a GeoJSON Point"
    )]
    NoPlace { name: String, path: String },
    #[error("the document's values for index {0:?} exceed {INDEX_ENTRY_BYTES_MAX} bytes")]
    TooLarge(String),
    #[error(
        "unique index {0:?} cannot index an object, a nested array, or an array of nulls larger \
         than {SHORT_ENTRY_BYTES_MAX} bytes"
    )]
    NotComparable(String),
    /// Has the detail of a [`levels::UPGRADE_UNFINISHED`] refusal.
    #[error("{0}")]
    NeedsUpgrade(String),
}

impl CompiledIndex {
    /// Compiles a definition from the catalog.
    ///
    /// # Errors
    /// If the definition is corrupted. It was validated before it was stored.
    pub(crate) fn compile(definition: proto::Index) -> Result<Self, Error> {
        let damaged = |error: &dyn std::fmt::Display| Error::malformed("an index", error);
        let mut forms = definition.key_encoding.clone().unwrap_or_default().field_forms.into_iter();
        let field = |field: &proto::IndexField| {
            let direction =
                if field.descending { SortDirection::Descending } else { SortDirection::Ascending };
            let (path, mut functions) = split_key_functions(&field.path);
            let path = FieldPath::parse(path).map_err(|error| damaged(&error))?;
            let is_date_time = is_among(&definition.date_time_fields, "", &path);
            let mut path = if is_date_time { path.into_date_time() } else { path };
            if functions.contains(&KeyFunction::Collate) {
                path.set_string_order(StringOrder::Linguistic);
            }
            if functions.contains(&KeyFunction::Verbatim) {
                path = path.into_verbatim();
            }
            if !definition.unique && functions.iter().any(KeyFunction::is_lossy) {
                functions.push(KeyFunction::Shorten);
            }
            let collates_whole_strings =
                definition.collates_whole_strings && functions.contains(&KeyFunction::Collate);
            let form = forms.next().map_or(Ok(KeyForm::Plain), KeyForm::try_from);
            let form = form.map_err(|error| damaged(&error))?;
            Ok::<_, Error>(IndexedField {
                path,
                direction,
                functions,
                collates_whole_strings,
                form,
            })
        };
        let mut fields =
            definition.fields.iter().map(field).collect::<Result<Vec<IndexedField>, _>>()?;
        let filter = match definition.filter.is_empty() {
            true => None,
            false => {
                let value = json::parse(&definition.filter, &json::STORED)
                    .map_err(|error| damaged(&error))?;
                let filter = Filter::parse_index_filter(&value, definition.reads_times)
                    .map_err(|error| damaged(&error))?;
                Some(filter.comparing_date_times(&definition.date_time_fields))
            }
        };
        let search = match fields.pop_if(|it| it.functions.contains(&KeyFunction::Substrings)) {
            Some(field) => Some(SearchIndex::Substring(field.path)),
            None => SearchIndex::compile(&definition)?,
        };
        let mut members = MemberNames::default();
        fields.iter().for_each(|field| members.add(&field.path));
        search.iter().for_each(|search| search.each_path(&mut |path| members.add(path)));
        filter.iter().for_each(|filter: &Filter| filter.each_path(&mut |path| members.add(path)));
        // Two fields cannot be decoded into one document if one contains the other.
        let is_disjoint = |at: usize| {
            fields
                .iter()
                .enumerate()
                .all(|(other, field)| other == at || !fields[at].path.starts_with(&field.path))
        };
        let holds_values = search.is_none()
            && definition.tells_values
            && fields.iter().all(|field| field.functions.is_empty())
            && (0..fields.len()).all(is_disjoint);
        Ok(Self { definition, fields, filter, search, members, holds_values })
    }

    /// This index for a SQL table with these columns, whose types decide how numbers compare.
    pub(crate) fn with_number_order(mut self, columns: &[proto::SqlColumn]) -> Self {
        self.filter = self.filter.take().map(|filter| filter.with_number_order(columns));
        for field in self.fields.iter_mut().filter(|it| is_number_column(columns, &it.path)) {
            field.path.mark_number();
        }
        self
    }

    /// Whether it is known to need no new compilation after its table has changed to `columns`.
    pub(crate) fn fits_columns(&self, columns: &[proto::SqlColumn]) -> bool {
        self.filter.is_none()
            && self
                .fields
                .iter()
                .all(|it| it.path.is_number() == is_number_column(columns, &it.path))
    }

    /// Whether existing documents are still being added.
    pub fn is_building(&self) -> bool {
        self.definition.state() == proto::IndexState::Building
    }

    /// Whether documents may lack entries in it.
    pub(crate) fn is_incomplete(&self) -> bool {
        self.is_building() || self.definition.lacks_entries
    }

    pub(crate) fn is_for_substrings(&self) -> bool {
        matches!(self.search, Some(SearchIndex::Substring(_)))
    }

    /// Whether writes maintain it.
    pub(crate) fn is_kept(&self) -> bool {
        self.definition.state() != proto::IndexState::Failed
    }

    /// Whether reads at `revision` may use it.
    pub(crate) fn serves(&self, revision: u64) -> bool {
        self.definition.state() == proto::IndexState::Ready
            && self.definition.ready_revision <= revision
            && !self.definition.lacks_entries
    }

    /// The revision at which its build ended, regardless of later conversions of its keys.
    pub(crate) fn first_ready_revision(&self) -> u64 {
        self.definition.original_ready_revision.unwrap_or(self.definition.ready_revision)
    }

    /// Whether its constraint has covered all documents from `revision` on.
    pub(crate) fn is_enforced_since(&self, revision: u64) -> bool {
        self.is_kept() && !self.is_incomplete() && self.first_ready_revision() <= revision
    }

    /// The entries that `document` has.
    pub(crate) fn entries(&self, document: &Value) -> Result<IndexEntries, IndexingError> {
        if self.filter.as_ref().is_some_and(|filter| !filter.matches(document)) {
            return Ok(IndexEntries::new());
        }
        if let Some(search) = &self.search {
            return search.entries(&self.definition.name, document);
        }
        let mut single_entry = Vec::with_capacity(TYPICAL_VALUES_BYTES);
        match self.encode_single_entry(document, &mut single_entry) {
            Some(role) => {
                let mut entries = IndexEntries::new();
                self.compact_values(&mut single_entry, 0);
                entries.insert(single_entry, role);
                Ok(entries)
            }
            None => self.list_all_entries(document, INDEX_ENTRY_BYTES_MAX),
        }
    }

    /// The entries of a new document, in their log format. `entry` is a scratch buffer.
    pub(crate) fn new_entries(
        &self,
        document: &Value,
        entry: &mut Vec<u8>,
    ) -> Result<Vec<Bytes>, IndexingError> {
        if self.filter.as_ref().is_some_and(|filter| !filter.matches(document)) {
            return Ok(Vec::new());
        }
        let to_log_format = |entries: IndexEntries| {
            entries.iter().map(|(values, role)| role.entry(values)).collect()
        };
        if let Some(search) = &self.search {
            return search.entries(&self.definition.name, document).map(to_log_format);
        }
        entry.clear();
        // The log format is a role byte and then the values. The byte is corrected below.
        entry.push(EntryRole::WHOLE.byte());
        match self.encode_single_entry(document, entry) {
            Some(role) => {
                entry[0] = role.byte();
                self.compact_values(entry, 1);
                Ok(vec![Bytes::copy_from_slice(entry)])
            }
            None => self.list_all_entries(document, INDEX_ENTRY_BYTES_MAX).map(to_log_format),
        }
    }

    /// Refuses a document whose entries are too long for a cluster at `feature_level`. An older
    /// leader would take it for unindexable, and so would never remove those entries.
    pub(crate) fn check_level(
        &self,
        document: &Value,
        feature_level: u32,
    ) -> Result<(), IndexingError> {
        if feature_level >= proto::FEATURE_LEVEL_12
            || self.search.is_some()
            || self.encode_single_entry(document, &mut Vec::new()).is_some()
            || self.list_all_entries(document, SHORT_ENTRY_BYTES_MAX).is_ok()
        {
            return Ok(());
        }
        // An upgrade changes nothing if the filter excludes the document, or no level accepts it.
        if self.entries(document).unwrap_or_default().is_empty() {
            return Ok(());
        }
        let name = &self.definition.name;
        let what = format!("An entry of more than {SHORT_ENTRY_BYTES_MAX} bytes in index {name:?}");
        levels::check(feature_level, proto::FEATURE_LEVEL_12, &what)
            .map_err(IndexingError::NeedsUpgrade)
    }

    /// The entries of a document that matches the filter of the index. `entry_bytes_max` decides
    /// only whether it is refused, and never changes an entry.
    fn list_all_entries(
        &self,
        document: &Value,
        entry_bytes_max: usize,
    ) -> Result<IndexEntries, IndexingError> {
        let mut entries = IndexEntries::new();
        entries.extend(self.build_expiry_entry(document).map(|values| (values, EntryRole::Member)));
        let (mut sort_key, mut sortable) = (Vec::new(), true);
        // Build the cross product of the fields' values, one field at a time.
        let mut combinations: Vec<Vec<u8>> = vec![Vec::new()];
        for field in &self.fields {
            let Some((values, sort_value)) = field.encode_values(document, entry_bytes_max) else {
                return Err(IndexingError::TooLarge(self.definition.name.clone()));
            };
            sortable &= sort_value.is_some();
            sort_key.extend(sort_value.as_ref().or(values.first()).into_iter().flatten());
            if combinations.len() * values.len() > INDEX_ENTRIES_MAX {
                return Err(IndexingError::TooMany(self.definition.name.clone()));
            }
            let append_values = |before: &Vec<u8>| {
                values.iter().map(|value| [&before[..], value].concat()).collect::<Vec<_>>()
            };
            combinations = combinations.iter().flat_map(append_values).collect();
            let bytes_max = self.scale_size_limit(entry_bytes_max);
            if combinations.iter().any(|values| values.len() > bytes_max) {
                return Err(IndexingError::TooLarge(self.definition.name.clone()));
            }
        }
        entries.extend(combinations.into_iter().map(|values| (values, EntryRole::Member)));
        entries.insert(
            sort_key,
            if sortable { self.find_sort_role(document) } else { EntryRole::Unsortable },
        );
        if self.definition.key_encoding.is_none() {
            return Ok(entries);
        }
        let compact_entry = |(mut values, role): (Vec<u8>, EntryRole)| {
            self.compact_values(&mut values, 0);
            (values, role)
        };
        Ok(entries.into_iter().map(compact_entry).collect())
    }

    /// Converts the plain values in `entry[start..]` to the forms of their fields. This comes last,
    /// so that size limits and roles do not depend on the forms.
    #[inline]
    fn compact_values(&self, entry: &mut Vec<u8>, start: usize) {
        if self.definition.key_encoding.is_none() {
            return;
        }
        let end = entry.len();
        let mut at = start;
        for field in &self.fields {
            let length = encode::length(&entry[at..end], field.is_descending()).unwrap_or(end - at);
            let copy = entry.len();
            entry.extend_from_within(at..at + length);
            field.invert(&mut entry[copy..]);
            compact::rewrite(field.form, entry, copy);
            field.invert(&mut entry[copy..]);
            at += length;
        }
        entry.drain(start..end);
    }

    /// The role of the entry by which `document` is sorted.
    fn find_sort_role(&self, document: &Value) -> EntryRole {
        self.fields.iter().enumerate().fold(EntryRole::WHOLE, |role, (at, field)| {
            match field.path.single(document) {
                PathMatch::One(value) if self.holds_values || field.has_unordered_key(value) => {
                    field.extend_role(role, at, value)
                }
                _ => role,
            }
        })
    }

    /// Fast path for a document with a single entry: appends its plain values and returns its role.
    /// `None` if a path reaches several values or an array, or the entry is too long; what was
    /// appended is then useless.
    fn encode_single_entry(&self, document: &Value, values: &mut Vec<u8>) -> Option<EntryRole> {
        if self.build_expiry_entry(document).is_some() {
            return None;
        }
        let (begin, mut role) = (values.len(), EntryRole::WHOLE);
        for (at, field) in self.fields.iter().enumerate() {
            if field.is_sql_path() {
                field.encode_plain(&field.read_sql_path(document), values);
                continue;
            }
            let value = match field.path.single(document) {
                PathMatch::One(Value::Array(_)) | PathMatch::Many => return None,
                PathMatch::One(value) => value,
                PathMatch::Missing => &Value::Null,
            };
            // Parse a timestamp once, for both its encoding and its role.
            if self.holds_values
                && field.path.is_date_time()
                && let Cow::Owned(normalized) = comparable(value)
            {
                let start = values.len();
                encode::encode(&normalized, values);
                field.invert(&mut values[start..]);
                role = role.inexact();
                continue;
            }
            field.encode_plain(value, values);
            if self.holds_values || field.has_unordered_key(value) {
                role = field.extend_role(role, at, value);
            }
        }
        let has_functions = self.fields.iter().any(|field| !field.functions.is_empty());
        let is_extended = has_functions && !self.definition.unique;
        // A longer entry needs the general path, which replaces a long object by null.
        let bytes_max = if is_extended { FUNCTION_ENTRY_BYTES_MAX } else { SHORT_ENTRY_BYTES_MAX };
        (values.len() - begin <= self.scale_size_limit(bytes_max)).then_some(role)
    }

    fn scale_size_limit(&self, bytes_max: usize) -> usize {
        if self.definition.collates_whole_strings {
            bytes_max * WHOLE_COLLATION_FACTOR
        } else {
            bytes_max
        }
    }

    /// Refuses a document whose uniqueness cannot be checked, because an object or array is too
    /// long and is indexed as null. A long array with a non-null element is accepted: a duplicate
    /// array would conflict on that element's entry.
    pub(crate) fn check_comparable(&self, document: &Value) -> Result<(), IndexingError> {
        // A conversion must accept whatever its original holds.
        if !self.definition.unique
            || self.definition.is_conversion
            || self.filter.as_ref().is_some_and(|filter| !filter.matches(document))
        {
            return Ok(());
        }
        let mut encoded = Vec::new();
        let mut is_long = |value: &Value| {
            encoded.clear();
            encode::encode(value, &mut encoded);
            encoded.len() > SHORT_ENTRY_BYTES_MAX
        };
        let mut found = false;
        for field in &self.fields {
            field.path.any(document, &mut |value| {
                found |= match value {
                    Value::Object(_) => is_long(value),
                    Value::Array(elements) => {
                        elements.iter().any(|it| {
                            matches!(it.kind(), JsonType::Array | JsonType::Object) && is_long(it)
                        }) || (elements.iter().all(Value::is_null) && is_long(value))
                    }
                    _ => false,
                };
                found
            });
        }
        if found { Err(IndexingError::NotComparable(self.definition.name.clone())) } else { Ok(()) }
    }

    /// Whether the uniqueness constraint applies to an entry with these values. It does not if a
    /// value is null or missing, except in a field with `$nulls`.
    pub(crate) fn claims(&self, values: &[u8]) -> bool {
        let mut rest = values;
        self.fields.iter().all(|field| {
            let null = if field.is_descending() { !encode::NULL } else { encode::NULL };
            let starts_with_null = rest.first() == Some(&null);
            let length = encode::length(rest, field.is_descending()).unwrap_or(rest.len());
            rest = &rest[length..];
            !starts_with_null || field.functions.contains(&KeyFunction::Nulls)
        })
    }

    /// The form of the document IDs in its keys.
    pub(crate) fn id_form(&self) -> KeyForm {
        self.definition.key_encoding.as_ref().map_or(KeyForm::Plain, proto::KeyEncoding::id_form)
    }

    /// The stored key of the entry with `values` of the document `id`.
    pub(crate) fn entry_key(&self, collection: u32, values: &[u8], id: &[u8]) -> Vec<u8> {
        keys::index_entry(collection, self.definition.id, values, id, self.id_form())
    }

    /// Like [`Self::entry_key`], without the prefix of the index.
    pub(crate) fn join_id(&self, values: &[u8], id: &[u8]) -> Vec<u8> {
        let mut key = values.to_vec();
        append_id(self.id_form(), id, &mut key);
        key
    }

    /// The document ID in `key`, which starts with the values.
    #[inline]
    pub(crate) fn read_id<'k>(&self, key: &'k [u8]) -> Result<EntryId<'k>, Error> {
        let id = self.values_length(key).and_then(|length| key.get(length..));
        EntryId::decode(id.ok_or_else(|| Error::malformed("an index entry", "corrupt values"))?)
    }

    /// The length of the values in `key`. The encoded ID follows.
    pub(crate) fn values_length(&self, key: &[u8]) -> Option<usize> {
        self.leading_length(key, self.fields.len())
    }

    /// The length of the first `fields` values in `key`.
    pub(crate) fn leading_length(&self, key: &[u8], fields: usize) -> Option<usize> {
        if let Some(search) = &self.search {
            return search.values_length(key);
        }
        let mut fields = self.fields.iter().take(fields);
        fields
            .try_fold(0, |at, field| Some(at + encode::length(&key[at..], field.is_descending())?))
    }
}

impl IndexedField {
    pub(crate) fn is_descending(&self) -> bool {
        self.direction == SortDirection::Descending
    }

    /// Appends the encoded `value`, inverted if the field is descending.
    pub(crate) fn encode(&self, value: &Value, out: &mut Vec<u8>) {
        let from = out.len();
        self.encode_ascending(value, out);
        compact::rewrite(self.form, out, from);
        self.invert(&mut out[from..]);
    }

    /// Like [`Self::encode`], but ignores the field's form.
    fn encode_plain(&self, value: &Value, out: &mut Vec<u8>) {
        let from = out.len();
        self.encode_ascending(value, out);
        self.invert(&mut out[from..]);
    }

    fn encode_ascending(&self, value: &Value, out: &mut Vec<u8>) {
        let result = apply_key_functions(&self.functions, value);
        match result.as_ref().unwrap_or(value) {
            value if self.path.is_date_time() => encode::encode(&comparable(value), out),
            Value::String(text) if self.collates_whole_strings => {
                encode::encode_bytes(&aerodb_sql::build_sort_key(text), out);
            }
            Value::String(text) if self.is_collated() => {
                encode::encode_bytes(&aerodb_sql::build_prefix_sort_key(text), out);
            }
            value => encode::encode(value, out),
        }
    }

    /// Whether the key of `value` is not at the position where the value sorts.
    #[inline]
    fn has_unordered_key(&self, value: &Value) -> bool {
        encode::has_unordered_key(value) || self.path.is_negative_infinity(value)
    }

    /// The role of an entry after adding `value` at the position `at`.
    fn extend_role(&self, role: EntryRole, at: usize, value: &Value) -> EntryRole {
        if self.path.is_negative_infinity(value) {
            return EntryRole::Unsortable;
        }
        match self.path.is_date_time() && matches!(comparable(value), Cow::Owned(_)) {
            // The entry holds a normalized string that differs from the document's.
            true => role.inexact(),
            false => role.with(at, value),
        }
    }

    /// Inverts an encoding if this field is descending.
    pub(crate) fn invert(&self, bytes: &mut [u8]) {
        if self.is_descending() {
            bytes.iter_mut().for_each(|byte| *byte = !*byte);
        }
    }

    /// The encoded values of the document in this field, and the one that it is sorted by, if there
    /// is one. `None` if a value is too long.
    fn encode_values(&self, document: &Value, entry_bytes_max: usize) -> Option<FieldValues> {
        let factor = if self.collates_whole_strings { WHOLE_COLLATION_FACTOR } else { 1 };
        let encode_within = |value: &Value, bytes_max: usize| {
            let mut out = Vec::new();
            self.encode_plain(value, &mut out);
            Some(out).filter(|out| out.len() <= bytes_max * factor)
        };
        if self.is_sql_path() {
            let key = encode_within(&self.read_sql_path(document), entry_bytes_max)?;
            return Some((vec![key.clone()], Some(key)));
        }
        let encoded = |value: &Value| match value.kind() {
            JsonType::Array | JsonType::Object => encode_within(value, SHORT_ENTRY_BYTES_MAX),
            _ => encode_within(value, entry_bytes_max),
        };
        let (mut values, mut too_long) = (Vec::new(), false);
        self.path.any(document, &mut |value| {
            for value in std::iter::once(value).chain(value.as_array().into_iter().flatten()) {
                match encoded(value) {
                    Some(found) => values.push(found),
                    None if matches!(value.kind(), JsonType::Array | JsonType::Object) => {
                        values.extend(encoded(&Value::Null));
                    }
                    None => too_long = true,
                }
            }
            too_long
        });
        if too_long {
            return None;
        }
        if values.is_empty() {
            values.extend(encoded(&Value::Null));
        }
        values.sort_unstable();
        values.dedup();
        let sort_value = match self.path.single(document) {
            PathMatch::One(value) => encoded(value),
            PathMatch::Missing => encoded(&Value::Null),
            PathMatch::Many => None,
        };
        Some((values, sort_value))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::document::json::tests::{value, value_of};

    fn index(fields: &[(&str, bool)], filter: &str) -> CompiledIndex {
        let field = |(path, descending): &(&str, bool)| proto::IndexField {
            path: (*path).into(),
            descending: *descending,
        };
        let definition = proto::Index {
            name: "i".into(),
            fields: fields.iter().map(field).collect(),
            filter: filter.as_bytes().to_vec().into(),
            tells_values: true,
            ..proto::Index::default()
        };
        CompiledIndex::compile(definition).unwrap()
    }

    fn key(index: &CompiledIndex, values: &[&str]) -> Vec<u8> {
        let mut out = Vec::new();
        index
            .fields
            .iter()
            .zip(values)
            .for_each(|(field, text)| field.encode(&value(text), &mut out));
        out
    }

    #[track_caller]
    fn check(index: &CompiledIndex, document: &str, expected: &[(&[&str], EntryRole)]) {
        let expected: IndexEntries =
            expected.iter().map(|(values, role)| (key(index, values), *role)).collect();
        assert_eq!(index.entries(&value(document)), Ok(expected), "{document}");
    }

    #[test]
    fn negative_infinity_is_unsortable_only_in_a_number_column() {
        for (sql_type, role) in [("real", EntryRole::Unsortable), ("text", EntryRole::WHOLE)] {
            let column = proto::SqlColumn {
                name: "a".into(),
                sql_type: sql_type.into(),
                ..Default::default()
            };
            let a = index(&[("a", false)], "").with_number_order(&[column]);
            check(&a, r#"{"a":"-Infinity"}"#, &[(&[r#""-Infinity""#], role)]);
            check(&a, r#"{"a":"Infinity"}"#, &[(&[r#""Infinity""#], EntryRole::WHOLE)]);
        }
    }

    #[test]
    fn index_has_an_entry_for_every_value() {
        let a = index(&[("a", false)], "");
        check(&a, r#"{"a":1}"#, &[(&["1"], EntryRole::WHOLE)]);
        check(&a, r#"{}"#, &[(&["null"], EntryRole::WHOLE)]);
        check(
            &a,
            r#"{"a":[2,1,2]}"#,
            &[
                (&["1"], EntryRole::Member),
                (&["2"], EntryRole::Member),
                (&["[2,1,2]"], EntryRole::Inexact),
            ],
        );
        check(&a, r#"{"a":[]}"#, &[(&["[]"], EntryRole::WHOLE)]);
        let b = index(&[("a.b", false)], "");
        check(
            &b,
            r#"{"a":[{"b":1},{"b":2},{"c":3}]}"#,
            &[(&["1"], EntryRole::Unsortable), (&["2"], EntryRole::Member)],
        );
        check(&b, r#"{"a":[1]}"#, &[(&["null"], EntryRole::WHOLE)]);
        check(&b, r#"{"a":[{"c":1}]}"#, &[(&["null"], EntryRole::Unsortable)]);
        let ab = index(&[("a", false), ("b", true)], "");
        check(
            &ab,
            r#"{"a":[1],"b":"x"}"#,
            &[(&["1", r#""x""#], EntryRole::Member), (&["[1]", r#""x""#], EntryRole::Inexact)],
        );
    }

    proptest! {
        #[test]
        fn single_index_entry_equals_the_general_path(a in value_of(3), b in value_of(2), descending in any::<bool>()) {
            let document = Value::Object(vec![("a".into(), a), ("b".into(), b)]);
            for fields in [&[("a", descending)][..], &[("a.b", false)], &[("a.0", false), ("c", descending)], &[("b", true), ("a.b.0", false)]] {
                let index = index(fields, "");
                let mut only = Vec::new();
                if let Some(role) = index.encode_single_entry(&document, &mut only) {
                    prop_assert_eq!(index.list_all_entries(&document, INDEX_ENTRY_BYTES_MAX), Ok(IndexEntries::from([(only, role)])));
                }
                let to_log_format = index.entries(&document).map(|all| all.iter().map(|(values, role)| role.entry(values)).collect());
                prop_assert_eq!(index.new_entries(&document, &mut b"left".to_vec()), to_log_format);
            }
        }
    }

    proptest! {
        #[test]
        fn index_entries_decode_to_document_values(a in value_of(2), b in value_of(3), descending in any::<bool>()) {
            let document = Value::Object(vec![("a".into(), a), ("b".into(), b)]);
            for fields in [&[("a", descending)][..], &[("a.b", false), ("b", descending)], &[("c", descending), ("a.0", false)]] {
                let index = index(fields, "");
                let Ok(entries) = index.entries(&document) else { continue };
                let mut decoder = EntryDecoder::new(&index);
                // Decode twice, to test the reuse of buffers.
                for (values, role) in entries.iter().chain(&entries) {
                    let key = [&values[..], b"id"].concat();
                    let decoded = decoder.read(&key, *role);
                    prop_assert_eq!(decoded.map(|(id, _)| id), matches!(role, EntryRole::Whole(_)).then_some(&b"id"[..]));
                    let decoded = decoded.map(|(_, decoded)| decoded);
                    for field in decoded.iter().flat_map(|_| &index.fields) {
                        let single = |document| match field.path.single(document) {
                            PathMatch::One(value) => value.clone(),
                            _ => Value::Null,
                        };
                        prop_assert_eq!(decoded.map(single), Some(single(&document)));
                    }
                }
            }
        }
    }

    /// Nothing of one entry leaks into the next: equal numbers, strings with a common prefix, and
    /// one that seems to end where the other does.
    #[test]
    fn entry_decoder_keeps_nothing_of_earlier_entries() {
        let documents = [
            r#"{"a":"x","b":1}"#,
            r#"{"a":"x","b":1.0}"#,
            r#"{"a":1.0,"b":"x"}"#,
            r#"{"a":1,"b":"x"}"#,
            r#"{"a":null,"b":""}"#,
            r#"{"a":"","b":"x"}"#,
            r#"{"a":"xy","b":"x"}"#,
            r#"{"a":"x","b":"y"}"#,
            r#"{"a":"x\u0000","b":"y"}"#,
            r#"{"a":"x\u0000\u0001@y","b":"y"}"#,
        ];
        for descending in [false, true] {
            let ab = index(&[("a", descending), ("b", descending)], "");
            let mut decoder = EntryDecoder::new(&ab);
            for text in documents
                .iter()
                .flat_map(|before| documents.iter().flat_map(move |text| [before, text]))
            {
                let (document, mut key) = (value(text), Vec::new());
                let role = ab.encode_single_entry(&document, &mut key).unwrap();
                key.extend(b"id");
                assert_eq!(decoder.read(&key, role), Some((&b"id"[..], &document)), "{text}");
            }
        }
    }

    #[test]
    fn entry_role_marks_values_that_cannot_be_decoded() {
        let ab = index(&[("a", false), ("b", true)], "");
        let role = |document: &str| {
            ab.entries(&value(document)).unwrap().into_values().next_back().unwrap()
        };
        for (document, decoded) in [
            (r#"{"a":1.0,"b":"x"}"#, Some(r#"{"a":1.0,"b":"x"}"#)),
            (r#"{"a":1,"b":1e300}"#, Some(r#"{"a":1,"b":1e300}"#)),
            (r#"{"a":18446744073709551615,"b":[]}"#, Some(r#"{"a":18446744073709551615,"b":[]}"#)),
            (r#"{"a":-0.0}"#, None),
            (r#"{"a":{"y":1,"x":1}}"#, None),
        ] {
            let (mut key, mut decoder) = (Vec::new(), EntryDecoder::new(&ab));
            assert!(
                ab.encode_single_entry(&value(document), &mut key).is_some()
                    || document.contains("[]"),
                "{document}"
            );
            if document.contains("[]") {
                key = ab.entries(&value(document)).unwrap().into_keys().next_back().unwrap();
            }
            assert_eq!(
                decoder.read(&key, role(document)),
                decoded.map(value).as_ref().map(|decoded| (&b""[..], decoded)),
                "{document}"
            );
        }
        // Index-only scans need fields that do not overlap, and an index in the current format.
        assert!(!index(&[("a", false), ("a.b", false)], "").holds_values);
        assert!(!index(&[("a.b", false), ("a", false)], "").holds_values);
        let older = proto::Index { tells_values: false, ..ab.definition.clone() };
        let older = CompiledIndex::compile(older).unwrap();
        assert_eq!(
            older.entries(&value(r#"{"a":1.0}"#)).unwrap().into_values().next(),
            Some(EntryRole::WHOLE)
        );
    }

    #[test]
    fn partial_index_holds_matching_documents() {
        let partial = index(&[("a", false)], r#"{"on":true}"#);
        check(&partial, r#"{"a":1,"on":true}"#, &[(&["1"], EntryRole::WHOLE)]);
        check(&partial, r#"{"a":1}"#, &[]);
    }

    #[test]
    fn index_entries_are_bounded() {
        let a = index(&[("a", false), ("b", false)], "");
        let many: Vec<String> = (0..40).map(|n| n.to_string()).collect();
        let document = format!(r#"{{"a":[{0}],"b":[{0}]}}"#, many.join(","));
        assert_eq!(a.entries(&value(&document)), Err(IndexingError::TooMany("i".into())));
        let long = format!(r#"{{"a":"{}"}}"#, "x".repeat(INDEX_ENTRY_BYTES_MAX));
        assert_eq!(a.entries(&value(&long)), Err(IndexingError::TooLarge("i".into())));
        // A long array has entries for its elements, but its sort key is too long.
        let one = index(&[("a", false)], "");
        let long = format!(r#"{{"a":[{}{}]}}"#, many.join(","), r#","x""#.repeat(400));
        let entries = one.entries(&value(&long)).unwrap();
        assert!(entries.len() == 42 && entries.values().any(|role| *role == EntryRole::Unsortable));
    }

    #[test]
    fn only_long_entries_need_feature_level_12() {
        let needs_upgrade = |index: &CompiledIndex, length: usize| {
            let document = value(&format!(r#"{{"a":"{}"}}"#, "x".repeat(length)));
            assert_eq!(index.check_level(&document, 12), Ok(()));
            index.check_level(&document, 11).is_err()
        };
        let plain = index(&[("a", false)], "");
        // The encoding of a string adds three bytes.
        for (length, expected) in [(1_021, false), (1_022, true), (4_093, true), (4_094, false)] {
            assert_eq!(needs_upgrade(&plain, length), expected, "{length}");
        }
        assert!(!needs_upgrade(&index(&[("a", false)], r#"{"b":1}"#), 2_000));
    }

    /// Stored entries depend on the size at which an object becomes null.
    #[test]
    fn long_object_is_indexed_as_null_at_every_level() {
        let plain = index(&[("a", false)], "");
        let document = value(&format!(r#"{{"a":{{"b":"{}"}}}}"#, "x".repeat(2_000)));
        let expected = IndexEntries::from([(vec![encode::NULL], EntryRole::Unsortable)]);
        assert_eq!(plain.entries(&document), Ok(expected));
        assert_eq!(plain.check_level(&document, 11), Ok(()));
    }

    #[test]
    fn unique_index_ignores_null() {
        for descending in [false, true] {
            let ab = index(&[("a", descending), ("b", !descending)], "");
            assert!(ab.claims(&key(&ab, &["1", r#""x""#])));
            assert!(!ab.claims(&key(&ab, &["1", "null"])));
            assert!(!ab.claims(&key(&ab, &["null", "1"])));
            let mut whole = key(&ab, &[r#"[1,{"a":"b"}]"#, "1"]);
            let length = whole.len();
            whole.extend(b"the id");
            assert_eq!(ab.values_length(&whole), Some(length));
        }
    }
}
