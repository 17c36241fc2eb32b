//! Values of `_id` as ids, which are texts.

use std::collections::{BTreeMap, BTreeSet};

use super::bson::BsonValue;
use super::documents::source_document;
use super::dump::DumpedCollection;
use crate::SourceError;
use crate::storable::{ConversionLog, DocumentConversion};

/// Bytes of an id at most.
const ID_BYTES_MAX: usize = 128;
/// As much of a long id is kept as it is.
const BEGINNING_BYTES: usize = 80;

/// Kinds of ids. Different kinds in one collection may have the same text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum IdKind {
    Missing,
    ObjectId,
    Text,
    Number,
    Other,
}

/// The `_id` of a document.
#[derive(Clone, Debug)]
pub(super) struct DocumentId {
    pub(super) kind: IdKind,
    /// What it becomes.
    pub(super) text: String,
    /// What it was, as the shell of MongoDB shows it.
    pub(super) original: String,
}

impl DocumentId {
    /// That of a document without one.
    pub(super) fn missing() -> Self {
        Self { kind: IdKind::Missing, text: String::new(), original: String::new() }
    }

    /// The id for a value of `_id`, whose JSON is known.
    pub(super) fn of(
        value: &BsonValue<'_>,
        json: &str,
        conversion: &mut DocumentConversion<'_>,
    ) -> Self {
        let (text, kind) = id_of(value, json, conversion);
        let original = match value {
            BsonValue::ObjectId(_) => format!("ObjectId({json})"),
            BsonValue::Date(_) => format!("Date({json})"),
            BsonValue::Binary { .. } => format!("Binary({json})"),
            // Where all numbers are floats, 5 and 5.0 are the same.
            _ if kind == IdKind::Number => text.clone(),
            _ => json.to_owned(),
        };
        Self { kind, text, original }
    }
}

/// Ids that documents with different values of `_id` would share, each with these values. Only
/// digests of all ids are in memory at once.
pub(super) fn shared_ids(
    dumped: &DumpedCollection,
) -> Result<BTreeMap<String, BTreeSet<String>>, SourceError> {
    let mut log = ConversionLog::default();
    let mut all = Vec::new();
    for document in dumped.read()? {
        let (_, id) = source_document(&document?, &mut log)?;
        if id.kind != IdKind::Missing {
            all.push(fingerprint(id.text.as_bytes()));
        }
    }
    all.sort_unstable();
    let twice = all.windows(2).filter(|pair| pair[0] == pair[1]).map(|pair| pair[0]);
    let twice: BTreeSet<u128> = twice.collect();
    let mut shared: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    if twice.is_empty() {
        return Ok(shared);
    }
    for document in dumped.read()? {
        let (_, id) = source_document(&document?, &mut log)?;
        if id.kind != IdKind::Missing && twice.contains(&fingerprint(id.text.as_bytes())) {
            shared.entry(id.text).or_default().insert(id.original);
        }
    }
    // A dump of a running server may have one document twice.
    shared.retain(|_, originals| originals.len() > 1);
    Ok(shared)
}

/// The id for a value of `_id`, whose JSON is known.
pub(super) fn id_of(
    value: &BsonValue<'_>,
    json: &str,
    conversion: &mut DocumentConversion<'_>,
) -> (String, IdKind) {
    let kind = match value {
        BsonValue::ObjectId(_) => IdKind::ObjectId,
        BsonValue::Text(_) => IdKind::Text,
        BsonValue::Int32(_)
        | BsonValue::Int64(_)
        | BsonValue::Double(_)
        | BsonValue::Decimal(_) => IdKind::Number,
        _ => IdKind::Other,
    };
    let text = serde_json::from_str::<String>(json).unwrap_or_else(|_| json.to_owned());
    // A whole number of a shell, where all numbers are floats.
    let text = match (kind, text.strip_suffix(".0")) {
        (IdKind::Number, Some(whole)) => whole.to_owned(),
        _ => text,
    };
    let id = acceptable(&text);
    if id != text {
        let change =
            "are too long or contain characters that are invalid in an ID, and are rewritten";
        conversion.changed("values of `_id`", change, "update the documents that reference them");
    }
    (id, kind)
}

/// `text` as an id: the same for the same text, and different for different ones.
fn acceptable(text: &str) -> String {
    let is_fine = !text.is_empty()
        && text.len() <= ID_BYTES_MAX
        && !text.starts_with('_')
        && !matches!(text, "." | "..")
        && !text.chars().any(char::is_control);
    if is_fine {
        return text.to_owned();
    }
    let mut beginning = String::new();
    for one in text.trim_start_matches('_').chars().filter(|one| !one.is_control()) {
        if beginning.len() + one.len_utf8() > BEGINNING_BYTES {
            break;
        }
        beginning.push(one);
    }
    let beginning = if beginning.is_empty() { "id" } else { &beginning };
    format!("{beginning}-{:032x}", fingerprint(text.as_bytes()))
}

/// The folder of a file with this id, which no other id has.
pub(super) fn folder_of(id: &str) -> String {
    let is_plain = |one: char| one.is_ascii_alphanumeric() || one == '-';
    match !id.is_empty() && id.len() <= BEGINNING_BYTES && id.chars().all(is_plain) {
        true => id.to_owned(),
        false => format!("id_{:032x}", fingerprint(id.as_bytes())),
    }
}

/// FNV-1a with 128 bits: the same in every version of this program.
fn fingerprint(bytes: &[u8]) -> u128 {
    const BASIS: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    const PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;
    bytes.iter().fold(BASIS, |hash, byte| (hash ^ u128::from(*byte)).wrapping_mul(PRIME))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_acceptable_and_differ() {
        for text in ["5f", "a b", "{\"a\":1}"] {
            assert_eq!(acceptable(text), text);
        }
        let long = "x".repeat(200);
        let others = ["", "_a", "__a", "..", "a\nb", &long, &long[1..]].map(acceptable);
        for (position, id) in others.iter().enumerate() {
            assert!(id.len() <= ID_BYTES_MAX && !id.starts_with('_'), "{id}");
            assert!(!others[..position].contains(id), "{id}");
        }
    }
}
