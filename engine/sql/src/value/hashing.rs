//! Hashes values so that those that compare as equal, such as `1.0` and `1.00`, hash alike. Every
//! part that a comparison reads is hashed, so that a caller cannot construct colliding keys.

use std::hash::{Hash, Hasher};
use std::mem::discriminant;

use aerodb_search::unicode17;

use crate::value::{JsonValue, SqlValue};

fn hash_float(number: f64, state: &mut impl Hasher) {
    // Adding zero turns -0 into 0.
    state.write_u64(if number.is_nan() { u64::MAX } else { (number + 0.0).to_bits() });
}

impl Hash for SqlValue {
    fn hash<H: Hasher>(&self, state: &mut H) {
        discriminant(self).hash(state);
        match self {
            Self::Null => {}
            Self::Bool(value) => value.hash(state),
            Self::Int(number)
            | Self::Date(number)
            | Self::Time(number)
            | Self::Timestamp(number)
            | Self::TimestampTz(number) => state.write_i64(*number),
            Self::Real(_) | Self::Float(_) => hash_float(self.float(), state),
            Self::Numeric(number) => number.hash(state),
            Self::Text(text) => text.hash(state),
            Self::Citext(text) => {
                text.chars().flat_map(unicode17::lowercase).for_each(|it| it.hash(state));
                // End with a non-character, so that the keys `(ab, c)` and `(a, bc)` differ.
                state.write_u32(u32::MAX);
            }
            Self::Bytes(bytes) => bytes.hash(state),
            Self::Uuid(bytes) => state.write_u128(u128::from_le_bytes(*bytes)),
            Self::Interval(interval) => interval.total_micros().hash(state),
            Self::Json(json) => json.hash(state),
            Self::JsonText(json) => json.as_str().hash(state),
            Self::Vector(parts) => {
                state.write_usize(parts.len());
                parts.iter().for_each(|part| hash_float(f64::from(*part), state));
            }
            Self::Structured(value) => value.parts.hash(state),
            Self::Enum(_, position) => position.hash(state),
            Self::Array(items) => {
                self.lower_bound().hash(state);
                items[..].hash(state);
            }
            Self::Row(_, fields) => fields[..].hash(state),
        }
    }
}

impl Hash for JsonValue {
    fn hash<H: Hasher>(&self, state: &mut H) {
        discriminant(self).hash(state);
        match self {
            Self::Null => {}
            Self::String(text) => text.hash(state),
            Self::Number(number) => number.hash(state),
            Self::Bool(value) => value.hash(state),
            Self::Array(items) => items[..].hash(state),
            Self::Object(members) => members[..].hash(state),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::hash::BuildHasher;

    use crate::value::{SqlType, SqlValue, StructuredType};

    #[test]
    fn equal_values_hash_alike() {
        let hasher = hashbrown::DefaultHashBuilder::default();
        for (value_type, spellings) in [
            (SqlType::NUMERIC, ["10", "10.00"]),
            (SqlType::NUMERIC, ["0", "-0.000"]),
            (SqlType::NUMERIC, ["1.5", "1.500000000000000000000000"]),
            (SqlType::NUMERIC, ["1e20", "100000000000000000000.0"]),
            (SqlType::Float8, ["0", "-0"]),
            (SqlType::Float8, ["NaN", "-NaN"]),
            (SqlType::Citext, ["Äb", "äB"]),
            (SqlType::Interval, ["1 mon", "720 hours"]),
            (SqlType::Jsonb, [r#"{"a":[1],"b":2}"#, r#"{"b":2,"a":[1.0]}"#]),
            (SqlType::Structured(StructuredType::Char(None)), ["a", "a  "]),
        ] {
            let [a, b] = spellings.map(|text| SqlValue::parse(text, &value_type).unwrap());
            assert_eq!(a, b);
            assert_eq!(hasher.hash_one(a), hasher.hash_one(b), "{spellings:?}");
        }
    }
}
