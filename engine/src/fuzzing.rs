//! Entry points for the fuzz targets (`fuzz/`) into private functions. Not part of the interface.

use crate::apply::{self, ApplyEntry, ApplyResult};
use crate::base::limits::Limits;
use crate::document::filter::Filter;
use crate::document::index::bounds::{self, KeyInterval};
use crate::document::index::encode;
use crate::document::json::{FieldPath, Value};
use crate::engine::Engine;
use crate::prepare::{self, InsertBody};
use crate::storage::error::Error;

/// A half-open range of index keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedRange {
    /// The inclusive start.
    pub from: Vec<u8>,
    /// The exclusive end.
    pub to: Vec<u8>,
}

/// The index key of `value`.
pub fn key(value: &Value, descending: bool) -> Vec<u8> {
    let mut key = Vec::new();
    encode::encode(value, &mut key);
    if descending {
        key.iter_mut().for_each(|byte| *byte = !*byte);
    }
    key
}

/// The length of the key at the start of `bytes`, or `None` if it is malformed.
pub fn key_length(bytes: &[u8], descending: bool) -> Option<usize> {
    encode::length(bytes, descending)
}

/// The key ranges of an index on `path` that contain all matches of `filter`, or `None` if an index
/// cannot use the filter. `single` means that no document has several values.
pub fn bounds(
    filter: &Filter,
    path: &FieldPath,
    single: bool,
    descending: bool,
) -> Option<Vec<EncodedRange>> {
    let intervals = bounds::intervals(&bounds::tests_of(filter, path), single)?;
    let range = |interval: &KeyInterval| {
        let interval = if descending { interval.inverted() } else { interval.clone() };
        let (from, to) = interval.keys(&[]);
        EncodedRange { from, to }
    };
    Some(intervals.iter().map(range).collect())
}

/// Prepares an insert's body with both the fast path, if that accepts it, and the parser.
pub fn inserts(
    body: &[u8],
    limits: &Limits,
) -> (Option<InsertBody>, Result<InsertBody, prepare::Error>) {
    let mut no_id = String::new;
    (
        prepare::plain_insert(body, &mut no_id, limits),
        prepare::insert_by_values(body, &mut no_id, limits),
    )
}

/// Results of applying the first run of `entries`, without writing.
///
/// # Errors
/// As [`Engine::apply`].
pub fn plan(engine: &Engine, entries: &[ApplyEntry]) -> Result<Vec<ApplyResult>, Error> {
    let current = engine.current();
    Ok(apply::plan(
        &current.tables,
        &current.document_cache,
        &current.helpers,
        &current.meta,
        entries,
    )?
    .applied)
}
