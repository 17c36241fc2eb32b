//! Samples a table for the SQL planner, by reading short runs of rows at evenly spaced IDs. A
//! sample depends only on the rows, so the leader's plans stay deterministic.

use std::collections::BTreeSet;

use aerodb_sql::{ScanRequest, SqlMeter, TableSample};

use super::columns::ColumnDecoder;
use super::key_walk::KeyWalk;
use super::page::{PageReader, RowSelection};
use super::planning::ScannedTable;
use super::statistics::MeteredStatistics;
use super::{KEY_UNITS, ScanError};
use crate::catalog::policy::DocumentAccess;
use crate::catalog::sql::TableKind;
use crate::storage::state::keys;

/// The IDs that are read at each end of a table. They show which characters IDs have, and skipping
/// them discards outliers.
const EDGE_IDS: usize = 16;
/// The leading characters of IDs, after their common prefix, that are interpolated.
const INTERPOLATED_BYTES: usize = 12;

/// The parameters of a quadratic sequence that shifts each position by a fraction of the stride.
const JITTER_MULTIPLIER: u128 = 158;
const JITTER_MODULUS: u128 = 257;

/// Returns `count` ascending positions between two IDs, which are read as numbers whose digits are
/// the bytes in `alphabet`.
fn interpolate_ids(first: &[u8], last: &[u8], alphabet: &[u8], count: usize) -> Vec<Vec<u8>> {
    let prefix_bytes = first.iter().zip(last).take_while(|(a, b)| a == b).count();
    let digits = prefix_bytes..prefix_bytes + INTERPOLATED_BYTES;
    let base = alphabet.len() as u128;
    let to_number = |id: &[u8]| {
        digits.clone().fold(0_u128, |number, position| {
            let digit = id.get(position).map_or(0, |byte| alphabet.partition_point(|it| it < byte));
            number * base + digit as u128
        })
    };
    let start = to_number(first);
    let stride = to_number(last).saturating_sub(start) / count as u128;
    let to_id = |index: u128| {
        // A fixed stride could coincide with a period in the data, so add a scrambled offset.
        let jitter = index * index * JITTER_MULTIPLIER % JITTER_MODULUS;
        let mut number = start + stride * index + stride * jitter / JITTER_MODULUS;
        let mut id = first[..prefix_bytes].to_vec();
        id.resize(digits.end, 0);
        for position in digits.clone().rev() {
            id[position] = alphabet[(number % base) as usize];
            number /= base;
        }
        id
    };
    (0..count as u128).map(to_id).collect()
}

impl ScannedTable<'_> {
    /// The size of the table, and about `request.rows_wanted` rows, less those that `access` hides.
    pub(super) fn read_sample(
        self,
        request: &ScanRequest<'_>,
        access: &DocumentAccess,
        meter: &mut SqlMeter,
    ) -> Result<TableSample, ScanError> {
        let statistics = MeteredStatistics::new(self.source, self.collection);
        let table_rows = statistics.count_table_rows()? as usize;
        meter.spend(statistics.units.get())?;
        // The SQL predicates of policies must not run on rows that the query does not read.
        if request.rows_wanted == 0
            || access.with_predicates().is_some()
            || self.table.kind != TableKind::Collection
        {
            return Ok(TableSample { table_rows, ..TableSample::default() });
        }
        let mut ids = if table_rows <= request.rows_wanted {
            self.read_ids(self.walk_from(None), request.rows_wanted, meter)?
        } else {
            self.draw_ids(request.rows_wanted, meter)?
        };
        let filter = self.build_query(request, access, meter)?.filter.unwrap_or_default();
        let mut selection = RowSelection {
            residual: filter.clone(),
            filter,
            decoder: ColumnDecoder::new(self.table, request.columns),
            changed_ids: BTreeSet::new(),
        };
        let mut page = PageReader::new(self, &mut selection, ids.len(), meter);
        page.read_ids(&mut ids)?;
        let rows = std::mem::take(&mut page.rows).into_iter().map(|row| row.values).collect();
        Ok(TableSample { table_rows, drawn_rows: page.examined, rows })
    }

    /// An ascending walk over the IDs from `position`, or from the start of the table.
    fn walk_from(self, position: Option<Vec<u8>>) -> KeyWalk {
        let (start, end) = keys::ids_after(None);
        let is_reversed = false;
        KeyWalk::over_ids(self.collection.id, vec![(position.unwrap_or(start), end)], is_reversed)
    }

    /// Reads up to `count` IDs from `walk`.
    fn read_ids(
        self,
        mut walk: KeyWalk,
        count: usize,
        meter: &mut SqlMeter,
    ) -> Result<Vec<Vec<u8>>, ScanError> {
        let mut ids = Vec::new();
        walk.visit_keys::<ScanError>(self.source, |key| {
            ids.push(key.position.to_vec());
            let wants_more = ids.len() < count;
            Ok(wants_more)
        })?;
        meter.spend(walk.units + ids.len() * KEY_UNITS)?;
        Ok(ids)
    }

    /// Picks about `count` IDs across the table without scanning it: reads its lowest and highest
    /// IDs, interpolates positions between them, and takes a short run of IDs from each position.
    fn draw_ids(self, count: usize, meter: &mut SqlMeter) -> Result<Vec<Vec<u8>>, ScanError> {
        let all_ids = keys::ids_after(None);
        let is_reversed = true;
        let backward = KeyWalk::over_ids(self.collection.id, vec![all_ids], is_reversed);
        let lowest = self.read_ids(self.walk_from(None), EDGE_IDS, meter)?;
        let highest = self.read_ids(backward, EDGE_IDS, meter)?;
        // Interpolate between the innermost of these IDs, so that outliers do not stretch the
        // range.
        let Some((first, last)) = lowest.last().zip(highest.last()) else { return Ok(Vec::new()) };
        let prefix_bytes = first.iter().zip(last).take_while(|(a, b)| a == b).count();
        let digits = lowest
            .iter()
            .chain(&highest)
            .flat_map(|id| id.iter().skip(prefix_bytes).take(INTERPOLATED_BYTES));
        let alphabet = Vec::from_iter(digits.copied().collect::<BTreeSet<_>>());
        if alphabet.is_empty() {
            return Ok(lowest);
        }
        let mut ids: Vec<Vec<u8>> = Vec::new();
        for position in
            interpolate_ids(first, last, &alphabet, count.div_ceil(TableSample::RUN_ROWS))
        {
            // Several positions can fall into one gap between IDs. Start after the last drawn ID,
            // so that no row is drawn twice. Appending a zero byte gives the next possible ID.
            let successor = ids.last().map(|id| [&id[..], &[0]].concat());
            let walk = self.walk_from(successor.max(Some(position)));
            ids.extend(self.read_ids(walk, TableSample::RUN_ROWS, meter)?);
        }
        Ok(ids)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_cover_decimal_ids_evenly() {
        let positions = interpolate_ids(b"0000000", b"0012000", b"0123456789", 12);
        assert_eq!(positions.len(), 12);
        for (thousands, position) in positions.iter().enumerate() {
            assert!(position.starts_with(format!("{thousands:04}").as_bytes()), "{position:?}");
        }
    }
}
