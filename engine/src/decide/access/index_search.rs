//! Uses an index to find the documents that can match a filter. The result includes *pending*
//! writes, which are decided but not yet applied, and so are missing from the index.

use std::collections::BTreeSet;

use crate::base::work::WorkMeter;
use crate::decide::base::error::DecideError;
use crate::decide::overlay::Overlay;
use crate::decide::write::target::TargetCollection;
use crate::document::filter::Filter;
use crate::document::index::{CompiledIndex, EntryRoles, IndexScan};
use crate::document::matcher::FilterMatcher;
use crate::storage::error::Error;
use crate::storage::state::{self, INDEX, META, keys};

/// How much of a filter an index must cover.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::decide) enum FilterCoverage {
    /// The index covers the whole filter, so the scan returns exactly the matches.
    Whole,
    /// The index may cover only part of the filter, so the scan returns a superset of the matches.
    Part,
    /// Like `Part`, but a scan that finds too many entries is truncated instead of abandoned.
    Sample,
}

/// Uses an index to find a superset of the IDs that match `filter`. The set is exact if the index
/// covers the whole filter. Returns `None` if no index narrows the search to about `documents_max`.
pub(super) fn candidates_by_index(
    overlay: &Overlay,
    target: &TargetCollection,
    filter: &Filter,
    documents_max: usize,
    meter: &WorkMeter<'_>,
) -> Result<Option<BTreeSet<String>>, DecideError> {
    match find_by_index(overlay, target, filter, documents_max, FilterCoverage::Whole, meter)? {
        None => find_by_index(overlay, target, filter, documents_max, FilterCoverage::Part, meter),
        matches => Ok(matches),
    }
}

/// Uses an index to find candidate IDs, or only the first ones if there are too many. Returns
/// `None` if no index serves the filter.
pub(super) fn sample_by_index(
    overlay: &Overlay,
    target: &TargetCollection,
    filter: &Filter,
    documents_max: usize,
    meter: &WorkMeter<'_>,
) -> Result<Option<BTreeSet<String>>, DecideError> {
    find_by_index(overlay, target, filter, documents_max, FilterCoverage::Sample, meter)
}

/// Finds IDs through an index in the applied state, adjusted for pending writes. Returns `None` if
/// no index provides `coverage`.
pub(in crate::decide) fn find_by_index(
    overlay: &Overlay,
    target: &TargetCollection,
    filter: &Filter,
    documents_max: usize,
    coverage: FilterCoverage,
    meter: &WorkMeter<'_>,
) -> Result<Option<BTreeSet<String>>, DecideError> {
    if overlay.catalog().is_partitioned(target.id) {
        return Ok(None);
    }
    let mut found = None;
    for index in overlay.catalog().indexes(target.id) {
        found = scan_index(overlay, target, index, (filter, coverage), documents_max)?;
        if found.is_some() {
            overlay.index_usage().record_use(target.id, index.definition.id);
            break;
        }
    }
    let Some(mut matching) = found else { return Ok(None) };
    // The index does not reflect pending writes yet, so test those documents against the filter
    // instead.
    if overlay.pending_since(target.id, 0).next().is_some() {
        matching.retain(|id| !overlay.is_pending(target.id, id));
    }
    let mut matcher = FilterMatcher::new(filter);
    for (id, document) in overlay.pending_since(target.id, 0) {
        if let Some(document) = document
            && matcher.matches_view::<DecideError>(document.body.view(), meter)?
        {
            matching.insert(id.to_owned());
        }
    }
    Ok(Some(matching))
}

/// Scans `index` in the applied state. Returns `None` if it lacks `coverage` or, except for a
/// sample, finds too many IDs. The limit is `documents_max` plus one for each pending write, which
/// may remove a match.
fn scan_index(
    overlay: &Overlay,
    target: &TargetCollection,
    index: &std::sync::Arc<CompiledIndex>,
    (filter, coverage): (&Filter, FilterCoverage),
    documents_max: usize,
) -> Result<Option<BTreeSet<String>>, DecideError> {
    let (revision, snapshot) = overlay.applied_for_statement();
    let counts =
        state::index_counts(&|key| snapshot.get(META, key), target.id, index.definition.id)?;
    let Ok(scan) =
        IndexScan::find(index, Some(filter), EntryRoles::at(&counts, revision), revision)
    else {
        return Ok(None);
    };
    // If `bounded` is 0, the filter restricts no indexed field, so the scan would read the whole
    // index.
    if (coverage == FilterCoverage::Whole && !scan.covers_filter) || scan.bounded == 0 {
        return Ok(None);
    }
    let entries_max = documents_max + overlay.pending_since(target.id, 0).count();
    let key = |values: &[u8]| keys::index_position(target.id, index.definition.id, values);
    let mut ids = BTreeSet::new();
    for (from, end) in &scan.ranges {
        let mut entries = snapshot.scan(INDEX, &key(from), &key(end), false);
        while let Some((key, _)) = entries.next().map_err(Error::from)? {
            if ids.len() > entries_max {
                return Ok((coverage == FilterCoverage::Sample).then_some(ids));
            }
            ids.insert(index.read_id(keys::index_parts(key))?.as_str()?.to_owned());
        }
    }
    Ok(Some(ids))
}
