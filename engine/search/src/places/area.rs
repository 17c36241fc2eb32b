//! The areas of geospatial filters: circles, boxes and polygons.
//!
//! A query scans the index ranges from [`PlaceArea::cells`], which cover the area's bounding boxes,
//! and tests each candidate with [`PlaceArea::contains`]. Points on the antimeridian and at the
//! poles have several equivalent longitudes, and both steps accept any of them.

use super::cells::{PlaceBox, cover_with_ranges, merge_ranges};
use super::{DISTANCE_MAX, EARTH_RADIUS, Place, PlaceError};

/// The maximum number of vertices of a polygon, or of all polygons of a MultiPolygon together.
pub const AREA_POINTS_MAX: usize = 10_000;

/// The maximum number of bounding boxes that cover a MultiPolygon. Further polygons share boxes,
/// which bounds the cost of computing index ranges.
const BOUNDING_BOXES_MAX: usize = 64;

/// The margin by which bounding boxes are widened. It exceeds the error of rounding a point to its
/// index cell's center, so that points near an edge remain candidates.
const EDGE_DEGREES: f64 = 1e-7;

/// An area on earth.
#[derive(Clone, Debug, PartialEq)]
pub enum PlaceArea {
    /// All points within this many meters of a center.
    Circle(Place, f64),
    /// The box between a southwest and a northeast corner. It crosses the antimeridian if the first
    /// longitude is the greater one.
    Box(Place, Place),
    /// The points inside the first ring and outside the others, as in GeoJSON.
    Polygon(Vec<Vec<Place>>),
    /// The union of several polygons.
    MultiPolygon(Vec<Vec<Vec<Place>>>),
}

impl PlaceArea {
    /// The box with these edges in degrees. Longitudes may exceed ±180, as the bounds of a web map
    /// do when it is zoomed out or panned across the antimeridian.
    ///
    /// # Errors
    /// When a latitude is out of range or a longitude is not finite.
    pub fn from_bounds([west, south, east, north]: [f64; 4]) -> Result<Self, PlaceError> {
        let (from, to) = (Place::wrapping(west, south)?, Place::wrapping(east, north)?);
        Ok(if east - west >= 360.0 {
            Self::Box(Place { longitude: -180.0, ..from }, Place { longitude: 180.0, ..to })
        } else {
            Self::Box(from, to)
        })
    }

    /// The number of polygon edges that [`PlaceArea::contains`] may test.
    pub fn count_edges(&self) -> usize {
        match self {
            Self::Circle(..) | Self::Box(..) => 0,
            Self::Polygon(rings) => rings.iter().map(Vec::len).sum(),
            Self::MultiPolygon(polygons) => polygons.iter().flatten().map(Vec::len).sum(),
        }
    }

    /// Whether the area contains `place`, under any of that point's equivalent longitudes.
    pub fn contains(&self, place: Place) -> bool {
        self.contains_coordinates(place)
            || place.mirror_on_antimeridian().is_some_and(|place| self.contains_coordinates(place))
    }

    /// Like [`Self::contains`], but treats the longitudes 180 and -180 as different.
    fn contains_coordinates(&self, place: Place) -> bool {
        match self {
            PlaceArea::Circle(center, distance) => center.distance(place) <= *distance,
            PlaceArea::Box(from, to) => {
                let is_between = if from.longitude <= to.longitude {
                    (from.longitude..=to.longitude).contains(&place.longitude)
                } else {
                    place.longitude >= from.longitude || place.longitude <= to.longitude
                };
                (is_between || place.is_pole())
                    && (from.latitude..=to.latitude).contains(&place.latitude)
            }
            PlaceArea::Polygon(rings) => is_in_polygon(rings, place),
            PlaceArea::MultiPolygon(polygons) => {
                polygons.iter().any(|rings| is_in_polygon(rings, place))
            }
        }
    }

    /// Inclusive ranges of [`PlaceCell`](super::PlaceCell) numbers that cover the area.
    pub fn cells(&self) -> Vec<(u64, u64)> {
        let widen = |[west, south, east, north]: PlaceBox| {
            [west - EDGE_DEGREES, south - EDGE_DEGREES, east + EDGE_DEGREES, north + EDGE_DEGREES]
        };
        let boxes: Vec<PlaceBox> = self.list_bounding_boxes().into_iter().map(widen).collect();
        let is_missing = |edge: &PlaceBox| !boxes.iter().any(|area| contains_box(area, edge));
        let edges: Vec<PlaceBox> =
            boxes.iter().flat_map(|area| list_equivalent_edges(*area)).filter(is_missing).collect();
        let mut ranges = cover_with_ranges(&boxes);
        if !edges.is_empty() {
            // Cover these separately, so that the covering of the area itself stays tight.
            ranges.extend(cover_with_ranges(&edges));
            ranges = merge_ranges(ranges);
        }
        ranges
    }

    /// Bounding boxes that together contain the area. None crosses the antimeridian.
    fn list_bounding_boxes(&self) -> Vec<PlaceBox> {
        match self {
            PlaceArea::Circle(center, distance) => bound_circle(*center, *distance),
            PlaceArea::Box(from, to) => {
                split_at_antimeridian(from.longitude, to.longitude, from.latitude, to.latitude)
            }
            PlaceArea::Polygon(rings) => vec![bounding_box(std::slice::from_ref(rings))],
            PlaceArea::MultiPolygon(polygons) => {
                let per_box = polygons.len().div_ceil(BOUNDING_BOXES_MAX).max(1);
                polygons.chunks(per_box).map(bounding_box).collect()
            }
        }
    }
}

/// The smallest box that contains the outer rings of `polygons`.
fn bounding_box(polygons: &[Vec<Vec<Place>>]) -> PlaceBox {
    let empty = [f64::INFINITY, f64::INFINITY, f64::NEG_INFINITY, f64::NEG_INFINITY];
    let vertices = polygons.iter().filter_map(|rings| rings.first()).flatten();
    vertices.fold(empty, |[west, south, east, north], vertex| {
        let Place { longitude, latitude } = *vertex;
        [west.min(longitude), south.min(latitude), east.max(longitude), north.max(latitude)]
    })
}

/// Whether `place` is inside the first ring and outside the others, which are holes.
fn is_in_polygon(rings: &[Vec<Place>], place: Place) -> bool {
    let mut rings = rings.iter().map(|ring| is_in_ring(ring, place));
    rings.next() == Some(true) && !rings.any(|is_hole| is_hole)
}

/// The boxes around a circle.
fn bound_circle(center: Place, distance: f64) -> Vec<PlaceBox> {
    let angle = distance / EARTH_RADIUS;
    let (south, north) =
        (center.latitude - angle.to_degrees(), center.latitude + angle.to_degrees());
    // A circle that contains a pole spans all longitudes.
    if south <= -90.0 || north >= 90.0 || distance >= DISTANCE_MAX / 2.0 {
        return vec![[-180.0, south.max(-90.0), 180.0, north.min(90.0)]];
    }
    // Half of the circle's extent in longitude, which grows toward the poles.
    let width = (angle.sin() / center.latitude.to_radians().cos()).min(1.0).asin().to_degrees();
    let wrap = |longitude: f64| match longitude {
        longitude if longitude < -180.0 => longitude + 360.0,
        longitude if longitude > 180.0 => longitude - 360.0,
        longitude => longitude,
    };
    if width >= 180.0 {
        vec![[-180.0, south, 180.0, north]]
    } else {
        split_at_antimeridian(
            wrap(center.longitude - width),
            wrap(center.longitude + width),
            south,
            north,
        )
    }
}

/// One box, or two if it crosses the antimeridian.
fn split_at_antimeridian(west: f64, east: f64, south: f64, north: f64) -> Vec<PlaceBox> {
    if west <= east {
        vec![[west, south, east, north]]
    } else {
        vec![[west, south, 180.0, north], [-180.0, south, east, north]]
    }
}

/// Returns thin boxes for the other coordinates of points on this box's edges. A box that reaches
/// longitude 180 also needs a strip at -180 and vice versa, and a box that reaches a pole needs a
/// strip across all longitudes. The box must already be widened by [`EDGE_DEGREES`].
fn list_equivalent_edges([west, south, east, north]: PlaceBox) -> impl Iterator<Item = PlaceBox> {
    let edges = [
        (west < -180.0, [180.0 - EDGE_DEGREES, south, 180.0, north]),
        (east > 180.0, [-180.0, south, EDGE_DEGREES - 180.0, north]),
        (south < -90.0, [-180.0, -90.0, 180.0, EDGE_DEGREES - 90.0]),
        (north > 90.0, [-180.0, 90.0 - EDGE_DEGREES, 180.0, 90.0]),
    ];
    edges.into_iter().filter_map(|(is_reached, edge)| is_reached.then_some(edge))
}

/// Whether the first box contains all of `other`.
fn contains_box([west, south, east, north]: &PlaceBox, other: &PlaceBox) -> bool {
    *west <= other[0] && *south <= other[1] && *east >= other[2] && *north >= other[3]
}

/// Whether a point is inside a ring, by ray casting: a ray to the east crosses the ring an odd
/// number of times. A pole is inside if the ring has an edge along it.
fn is_in_ring(ring: &[Place], place: Place) -> bool {
    let mut edges = ring.iter().zip(ring.iter().cycle().skip(1));
    if place.is_pole() {
        return edges.any(|(a, b)| {
            (a.latitude, b.latitude) == (place.latitude, place.latitude)
                && a.longitude != b.longitude
        });
    }
    let crosses = |(a, b): &(&Place, &Place)| {
        (a.latitude > place.latitude) != (b.latitude > place.latitude)
            && place.longitude
                < (b.longitude - a.longitude) * (place.latitude - a.latitude)
                    / (b.latitude - a.latitude)
                    + a.longitude
    };
    edges.filter(crosses).count() % 2 == 1
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::PlaceCell;
    use super::*;

    fn place(longitude: f64, latitude: f64) -> Place {
        Place::new(longitude, latitude).unwrap()
    }

    #[test]
    fn areas_contain_their_places() {
        let square = [(0.0, 0.0), (4.0, 0.0), (4.0, 4.0), (0.0, 4.0)].map(|(x, y)| place(x, y));
        let hole = [(1.0, 1.0), (2.0, 1.0), (2.0, 2.0), (1.0, 2.0)].map(|(x, y)| place(x, y));
        let polygon = PlaceArea::Polygon(vec![square.to_vec(), hole.to_vec()]);
        assert!(polygon.contains(place(3.0, 3.0)));
        assert!(!polygon.contains(place(1.5, 1.5)) && !polygon.contains(place(5.0, 1.0)));
        let fiji = PlaceArea::Box(place(177.0, -20.0), place(-178.0, -15.0));
        assert!(fiji.contains(place(179.0, -17.0)) && fiji.contains(place(-179.0, -17.0)));
        assert!(!fiji.contains(place(0.0, -17.0)));
    }

    #[test]
    fn boxes_wrap_around_the_antimeridian() {
        let longitudes = [-172.0, -77.0, 178.0];
        for (west, east, expected) in [
            (-250.0, 250.0, [true, true, true]),
            (10.0, 370.0, [true, true, true]),
            (170.0, 195.0, [true, false, true]),
            (-190.0, -165.0, [true, false, true]),
            (180.0, 190.0, [true, false, false]),
            (640.0, 650.0, [false, true, false]),
        ] {
            let area = PlaceArea::from_bounds([west, -20.0, east, 0.0]).unwrap();
            let found = longitudes.map(|longitude| area.contains(place(longitude, -10.0)));
            assert_eq!(found, expected, "{west} to {east}");
        }
        assert!(PlaceArea::from_bounds([0.0, 0.0, f64::INFINITY, 1.0]).is_err());
    }

    #[test]
    fn cells_cover_every_polygon_of_a_multipolygon() {
        let wests = || (-170..170).map(f64::from);
        let triangle = |x: f64| vec![vec![place(x, 0.0), place(x + 0.5, 0.0), place(x, 0.5)]];
        let area = PlaceArea::MultiPolygon(wests().map(triangle).collect());
        let cells = area.cells();
        for west in wests() {
            let inside = place(west + 0.1, 0.1);
            assert!(area.contains(inside) && !area.contains(place(west + 0.7, 0.1)), "{west}");
            let cell = PlaceCell::from(inside).0;
            assert!(cells.iter().any(|(first, last)| (*first..=*last).contains(&cell)), "{west}");
        }
    }

    /// The 180th meridian has two longitudes, and a pole has all.
    #[test]
    fn areas_contain_places_by_all_their_longitudes() {
        let (south, north) = (place(-180.0, -17.0), place(180.0, 90.0));
        let ring = |west: f64, east: f64| {
            let corners = [(west, -20.0), (east, -20.0), (east, 90.0), (west, 90.0)];
            PlaceArea::Polygon(vec![corners.map(|(x, y)| place(x, y)).to_vec()])
        };
        let west_of_it = PlaceArea::Box(place(170.0, -20.0), place(180.0, 90.0));
        let east_of_it = PlaceArea::Box(place(-180.0, -20.0), place(-170.0, 90.0));
        let apart = PlaceArea::Box(place(0.0, -20.0), place(10.0, 89.0));
        let circle = |center: Place| PlaceArea::Circle(center, 0.0);
        for (area, place, expected) in [
            (&west_of_it, south, true),
            (&east_of_it, place(180.0, -17.0), true),
            (&west_of_it, place(20.0, 90.0), true),
            (&apart, south, false),
            (&apart, place(5.0, 90.0), false),
            // A point on the border of two polygons belongs to the eastern one, here as elsewhere.
            (&ring(-180.0, -170.0), place(180.0, -17.0), true),
            (&ring(-180.0, -170.0), south, true),
            (&ring(-180.0, -170.0), place(20.0, 90.0), true),
            (&ring(170.0, 179.0), south, false),
            (&circle(place(180.0, -17.0)), south, true),
            (&circle(north), place(20.0, 90.0), true),
        ] {
            assert_eq!(area.contains(place), expected, "{place:?} in {area:?}");
            let (cell, cells) = (PlaceCell::from(place).0, area.cells());
            let has_cell = cells.iter().any(|(first, last)| (*first..=*last).contains(&cell));
            assert!(has_cell || !expected, "{place:?} of {area:?}");
            assert!(cells.is_sorted(), "{area:?}");
        }
    }

    proptest! {
        #[test]
        fn areas_lie_in_their_cells(
            center in (-180.0..180.0, -90.0..90.0), other in (-180.0..180.0, -90.0..90.0), share in 0.0..1.1_f64,
        ) {
            let (center, other) = (place(center.0, center.1), place(other.0, other.1));
            let circle = PlaceArea::Circle(center, center.distance(other) * share);
            let (south, north) = (center.latitude.min(other.latitude), center.latitude.max(other.latitude));
            let square = PlaceArea::Box(place(center.longitude, south), place(other.longitude, north));
            let triangle = PlaceArea::Polygon(vec![vec![center, other, place(0.0, 0.0)]]);
            for area in [circle, square, triangle] {
                let cells = area.cells();
                let points = (0..=8).map(|step| f64::from(step) / 8.0);
                let points = points.map(|part| Place {
                    longitude: center.longitude + (other.longitude - center.longitude) * part,
                    latitude: center.latitude + (other.latitude - center.latitude) * part,
                });
                for place in points.filter(|place| area.contains(*place)) {
                    let cell = PlaceCell::from(place).0;
                    prop_assert!(
                        cells.iter().any(|(first, last)| (*first..=*last).contains(&cell)),
                        "{place:?} of {area:?}"
                    );
                }
            }
        }
    }
}
