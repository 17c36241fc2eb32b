//! Z-order (Morton) cells. The bits of longitude and latitude are interleaved, so that a square is
//! a range of numbers. The smallest cells are a centimeter wide.

use super::Place;

/// The approximate maximum number of ranges that cover an area.
const RANGES_MAX: usize = 32;

/// The number of the smallest cell that contains a point.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PlaceCell(pub u64);

/// West, south, east and north in degrees; west is less than east.
pub(super) type PlaceBox = [f64; 4];

impl From<Place> for PlaceCell {
    fn from(place: Place) -> Self {
        // Map a coordinate, whose range spans `extent` degrees, to one of 2^32 steps.
        let part = |degrees: f64, extent: f64| {
            ((degrees / extent + 0.5) * 4_294_967_296.0).clamp(0.0, 4_294_967_295.0) as u32
        };
        Self(
            spread_bits(part(place.longitude, 360.0)) << 1
                | spread_bits(part(place.latitude, 180.0)),
        )
    }
}

impl PlaceCell {
    /// The center of the cell.
    pub fn place(self) -> Place {
        let degrees = |part: u32, extent: f64| {
            (f64::from(part) + 0.5) / 4_294_967_296.0 * extent - extent / 2.0
        };
        let (longitude, latitude) = (compact_bits(self.0 >> 1), compact_bits(self.0));
        Place { longitude: degrees(longitude, 360.0), latitude: degrees(latitude, 180.0) }
    }
}

/// Spreads the bits of a number, inserting a zero before each.
fn spread_bits(number: u32) -> u64 {
    let mut bits = u64::from(number);
    bits = (bits | bits << 16) & 0x0000_ffff_0000_ffff;
    bits = (bits | bits << 8) & 0x00ff_00ff_00ff_00ff;
    bits = (bits | bits << 4) & 0x0f0f_0f0f_0f0f_0f0f;
    bits = (bits | bits << 2) & 0x3333_3333_3333_3333;
    (bits | bits << 1) & 0x5555_5555_5555_5555
}

/// Extracts the even-numbered bits. This is the inverse of [`spread_bits`].
fn compact_bits(bits: u64) -> u32 {
    let mut bits = bits & 0x5555_5555_5555_5555;
    bits = (bits | bits >> 1) & 0x3333_3333_3333_3333;
    bits = (bits | bits >> 2) & 0x0f0f_0f0f_0f0f_0f0f;
    bits = (bits | bits >> 4) & 0x00ff_00ff_00ff_00ff;
    bits = (bits | bits >> 8) & 0x0000_ffff_0000_ffff;
    (bits | bits >> 16) as u32
}

/// A square of cells, whose numbers have a common prefix.
#[derive(Clone, Copy)]
struct CellSquare {
    first: u64,
    /// The number of bits after the common prefix.
    bits: u32,
}

impl CellSquare {
    fn last(self) -> u64 {
        match self.bits {
            64 => u64::MAX,
            bits => self.first | ((1 << bits) - 1),
        }
    }

    /// The four quadrants.
    fn split_into_quadrants(self) -> [Self; 4] {
        let bits = self.bits - 2;
        [0, 1, 2, 3].map(|part| Self { first: self.first | part << bits, bits })
    }

    /// Returns whether this square intersects the box, and whether it lies entirely within the box.
    fn compare(self, [west, south, east, north]: PlaceBox) -> (bool, bool) {
        let (low, high) = (PlaceCell(self.first).place(), PlaceCell(self.last()).place());
        let touches = low.longitude <= east
            && high.longitude >= west
            && low.latitude <= north
            && high.latitude >= south;
        let within = low.longitude >= west
            && high.longitude <= east
            && low.latitude >= south
            && high.latitude <= north;
        (touches, within)
    }
}

/// Inclusive ranges of cells that cover `boxes` with little excess. Descends a quadtree level by
/// level, splitting the squares on a box's boundary until there are too many ranges.
pub(super) fn cover_with_ranges(boxes: &[PlaceBox]) -> Vec<(u64, u64)> {
    let mut found: Vec<(u64, u64)> = Vec::new();
    // The squares that are divided further, all of one size.
    let mut boundary = vec![CellSquare { first: 0, bits: 64 }];
    while !boundary.is_empty() && boundary[0].bits > 0 && found.len() + boundary.len() <= RANGES_MAX
    {
        let mut next = Vec::new();
        for part in boundary.iter().flat_map(|square| square.split_into_quadrants()) {
            let compared = boxes.iter().map(|area| part.compare(*area));
            let (touches, within) =
                compared.fold((false, false), |all, one| (all.0 | one.0, all.1 | one.1));
            if within {
                found.push((part.first, part.last()));
            } else if touches {
                next.push(part);
            }
        }
        boundary = next;
    }
    found.extend(boundary.into_iter().map(|square| (square.first, square.last())));
    merge_ranges(found)
}

/// Sorts ranges, and merges those that overlap or touch.
pub(super) fn merge_ranges(mut ranges: Vec<(u64, u64)>) -> Vec<(u64, u64)> {
    ranges.sort_unstable();
    let mut merged: Vec<(u64, u64)> = Vec::with_capacity(ranges.len());
    for (first, last) in ranges {
        match merged.last_mut() {
            Some((_, end)) if first <= end.saturating_add(1) => *end = last.max(*end),
            _ => merged.push((first, last)),
        }
    }
    merged
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn cells_hold_their_places(longitude in -180.0..180.0, latitude in -90.0..90.0, size in 0.000_01..90.0_f64) {
            let place = Place::new(longitude, latitude).unwrap();
            let cell = PlaceCell::from(place);
            prop_assert!(cell.place().distance(place) < 0.02);
            let area = [longitude - size, latitude - size, longitude + size, latitude + size];
            let ranges = cover_with_ranges(&[area]);
            prop_assert!(ranges.len() <= 4 * RANGES_MAX);
            prop_assert!(ranges.iter().any(|(first, last)| (*first..=*last).contains(&cell.0)));
            // At the edge, too.
            let corner = PlaceCell::from(Place { longitude: area[2].min(180.0), latitude: area[3].min(90.0) });
            prop_assert!(ranges.iter().any(|(first, last)| (*first..=*last).contains(&corner.0)));
        }
    }
}
