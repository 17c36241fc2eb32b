//! Geospatial primitives: points, distances, areas, and the cells by which they are indexed.

mod area;
mod cells;

pub use area::{AREA_POINTS_MAX, PlaceArea};
pub use cells::PlaceCell;

/// The mean radius of the earth in meters.
const EARTH_RADIUS: f64 = 6_371_008.8;
/// Half of the earth's circumference, which is the largest possible distance.
pub const DISTANCE_MAX: f64 = EARTH_RADIUS * std::f64::consts::PI;

/// A geo point, in degrees.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Place {
    longitude: f64,
    latitude: f64,
}

/// The error for coordinates that are out of range.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error(
    "invalid geo point [{0}, {1}]: expected a longitude from -180 to 180 followed by a latitude \
     from -90 to 90"
)]
pub struct PlaceError(f64, f64);

impl Place {
    /// The point with these coordinates.
    ///
    /// # Errors
    /// If a coordinate is out of range, such as a latitude of 200.
    pub fn new(longitude: f64, latitude: f64) -> Result<Self, PlaceError> {
        if longitude.abs() <= 180.0 && latitude.abs() <= 90.0 {
            Ok(Self { longitude, latitude })
        } else {
            Err(PlaceError(longitude, latitude))
        }
    }

    /// Like [`Place::new`], but wraps a longitude beyond ±180 around the globe.
    ///
    /// # Errors
    /// When the latitude is out of range or the longitude is not finite.
    pub fn wrapping(longitude: f64, latitude: f64) -> Result<Self, PlaceError> {
        if longitude.abs() <= 180.0 {
            return Self::new(longitude, latitude);
        }
        Self::new((longitude + 180.0).rem_euclid(360.0) - 180.0, latitude)
            .map_err(|_| PlaceError(longitude, latitude))
    }

    /// Degrees east.
    pub fn longitude(self) -> f64 {
        self.longitude
    }

    /// Degrees north.
    pub fn latitude(self) -> f64 {
        self.latitude
    }

    /// Whether it is a pole, which lies at all longitudes.
    fn is_pole(self) -> bool {
        self.latitude.abs() == 90.0
    }

    /// The same point with its other longitude, if it is on the antimeridian.
    fn mirror_on_antimeridian(self) -> Option<Self> {
        let other = Self { longitude: -self.longitude, ..self };
        (self.longitude.abs() == 180.0).then_some(other)
    }

    /// The great-circle distance to another point in meters, by the haversine formula.
    pub fn distance(self, other: Self) -> f64 {
        let is_same_pole = self.is_pole() && self.latitude == other.latitude;
        if is_same_pole || self.mirror_on_antimeridian() == Some(other) {
            // The formula would leave a small rounding error.
            return 0.0;
        }
        let half_sine = |degrees: f64| (degrees.to_radians() / 2.0).sin().powi(2);
        let haversine = half_sine(other.latitude - self.latitude)
            + self.latitude.to_radians().cos()
                * other.latitude.to_radians().cos()
                * half_sine(other.longitude - self.longitude);
        2.0 * EARTH_RADIUS * haversine.sqrt().min(1.0).asin()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distances_are_those_of_a_ball() {
        let place = |longitude, latitude| Place::new(longitude, latitude).unwrap();
        let (oslo, bergen) = (place(10.7522, 59.9139), place(5.3221, 60.3913));
        assert!((oslo.distance(bergen) - 305_000.0).abs() < 2_000.0, "{}", oslo.distance(bergen));
        assert!(place(179.9, 0.0).distance(place(-179.9, 0.0)) < 23_000.0);
        assert_eq!(place(180.0, 5.0).distance(place(-180.0, 5.0)), 0.0);
        assert_eq!(place(10.0, -90.0).distance(place(70.0, -90.0)), 0.0);
        assert!((place(0.0, 90.0).distance(place(0.0, -90.0)) - DISTANCE_MAX).abs() < 1.0);
        assert!(Place::new(10.0, 200.0).is_err() && Place::new(f64::NAN, 0.0).is_err());
    }
}
