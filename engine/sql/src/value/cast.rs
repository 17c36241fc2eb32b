//! Casts of values at run time. `SqlType::casts_to` decides which casts a statement may use, and
//! this module performs them and charges the meter for their work and memory.

use super::datetime::time::{DAY, join_timestamp, out_of_range, round_fraction};
use super::structured::{
    build_network, convert_integer_to_bits, narrow_mac_address, parse_network, read_bits,
};
use super::text::build_vector;
use crate::base::limits::BYTES_PER_UNIT;
use crate::base::{SqlResult, sqlstate};
use crate::value::{
    ExactDecimal, JsonValue, SqlMeter, SqlType, SqlValue, StructuredType, TimeInterval,
};

/// Returns `number` if it fits the integer type `target`. `None` means that its computation
/// overflowed, which is the same error.
#[inline]
pub(crate) fn check_integer(number: Option<i64>, target: &SqlType) -> SqlResult<SqlValue> {
    let fits = |number: &i64| match target {
        SqlType::Int2 => i16::try_from(*number).is_ok(),
        SqlType::Int4 => i32::try_from(*number).is_ok(),
        _ => true,
    };
    number
        .filter(fits)
        .map(SqlValue::Int)
        .ok_or_else(|| error!(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "{target} out of range"))
}

pub(crate) fn narrow_float(number: f64) -> SqlResult<SqlValue> {
    let narrow = number as f32;
    if narrow.is_infinite() && number.is_finite() || narrow == 0.0 && number != 0.0 {
        bail!(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range for type real");
    }
    Ok(SqlValue::Real(narrow))
}

/// Charges for formatting `value` as text, before it is done.
pub(crate) fn charge_formatting(value: &SqlValue, meter: &mut SqlMeter) -> SqlResult<()> {
    /// Returns the nesting depth. Each level can double the output, by escaping the quotes of the
    /// level below.
    fn count_levels(value: &SqlValue) -> u32 {
        match value {
            SqlValue::Array(items) | SqlValue::Row(_, items) => {
                1 + items.iter().map(count_levels).max().unwrap_or(0)
            }
            _ => 0,
        }
    }
    if matches!(value, SqlValue::Text(_)) {
        return Ok(());
    }
    let bytes = value.measure().0;
    meter.spend(8 + bytes / 4)?;
    meter.reserve(bytes.saturating_mul(2_usize.saturating_pow(count_levels(value))))
}

/// Calls [`SqlValue::to_json`] in the session's time zone. Reserves memory first, because a float
/// such as `1e300` expands to a decimal with hundreds of digits.
pub(crate) fn convert_to_json(value: &SqlValue, meter: &mut SqlMeter) -> SqlResult<JsonValue> {
    fn estimate_growth(value: &SqlValue) -> usize {
        match value {
            SqlValue::Float(number) => {
                ExactDecimal::estimate_weight(*number) - ExactDecimal::estimate_weight(1.0)
            }
            SqlValue::Array(items) | SqlValue::Row(_, items) => {
                items.iter().map(estimate_growth).sum()
            }
            _ => 0,
        }
    }
    meter.reserve(estimate_growth(value))?;
    value.localize(true, meter)?.to_json()
}

impl SqlValue {
    /// Converts a value of type `source` to `target`, and charges for it. Pairs without a
    /// conversion of their own go through text, as assignments in PL/pgSQL do.
    pub(crate) fn cast(
        self,
        source: &SqlType,
        target: &SqlType,
        meter: &mut SqlMeter,
    ) -> SqlResult<Self> {
        if source == target {
            // Equal row types can still differ in their declared types.
            if let (Self::Row(from, values), SqlType::Row(to)) = (&self, target)
                && to.changes_strings_of(from)
            {
                return Ok(Self::row(to, to.truncate_fields(values.to_vec())));
            }
            return Ok(self);
        }
        if matches!(source, SqlType::RoundedTime { .. }) {
            return self.cast(&source.base(), target, meter);
        }
        if let SqlType::RoundedTimestamp { digits, .. } | SqlType::RoundedTime { digits, .. } =
            target
        {
            return round_fraction(self.cast(source, &target.base(), meter)?, *digits);
        }
        self.prepare_cast(target, meter)?.cast_in_utc(source, target, meter)
    }

    /// The conversion table. `prepare_cast` has already applied the session's time zone.
    fn cast_in_utc(
        self,
        source: &SqlType,
        target: &SqlType,
        meter: &mut SqlMeter,
    ) -> SqlResult<Self> {
        use {SqlType as To, SqlValue::*};
        meter.spend(1 + self.measure().0 / BYTES_PER_UNIT)?;
        Ok(match (&self, target) {
            (Null, _) => Null,
            (_, To::Void) => Self::void(),
            (Json(json), _) if *source == To::Dynamic => {
                charge_formatting(&self, meter)?;
                meter.convert(0, |charge| Self::from_json_within(json, target, charge))?
            }
            (_, To::Dynamic) => {
                charge_formatting(&self, meter)?;
                // Convert in UTC, because the result is the stored form of an undeclared field.
                let zone = std::mem::take(&mut meter.zone);
                let json = convert_to_json(&self, meter);
                meter.zone = zone;
                Self::from_json(&json?, target)?
            }
            (Interval(_), To::Time) if self.is_infinite() => return Err(out_of_range()),
            (_, To::Time | To::Structured(StructuredType::TimeTz)) if self.is_infinite() => Null,
            _ if self.is_infinite() => Self::parse(&self.to_string(), target)?,
            (JsonText(json), To::Jsonb) => {
                charge_formatting(&self, meter)?;
                Json(json.to_jsonb()?)
            }
            (Text(_), To::Text) | (Json(_), To::Jsonb) | (Row(..), To::Record) => self,
            (Numeric(_), To::Numeric(None)) | (Float(_), To::Float8) | (Real(_), To::Float4) => {
                self
            }
            (Int(number), _) if target.is_integer() => check_integer(Some(*number), target)?,
            (Int(number), To::Numeric(_)) => {
                Numeric((*number).into()).cast(source, target, meter)?
            }
            (Int(number), To::Float4) => Real(*number as f32),
            (Int(number), To::Float8) => Float(*number as f64),
            (Int(number), To::Bool) if *source == To::Int4 => Bool(*number != 0),
            (Int(number), To::Bytea) => super::bytes::encode_integer(*number, source),
            (Bytes(bytes), _) if target.is_integer() => {
                super::bytes::decode_integer(bytes, target)?
            }
            (Bool(value), To::Int4) => Int((*value).into()),
            (Structured(value), To::Json | To::Jsonb) if value.kind == StructuredType::Hstore => {
                Json(self.hstore().clone()).cast(&To::Jsonb, target, meter)?
            }
            (Structured(value), To::Text | To::Varchar(_) | To::Citext) => {
                value.cast_to_text().cast(&To::Text, target, meter)?
            }
            (Structured(value), To::Structured(kind @ StructuredType::Cidr)) => {
                let network = parse_network(&value.text).map(|it| build_network(it, *kind));
                network.map_or_else(|| kind.parse(&value.text), Ok)?
            }
            (Structured(value), To::Structured(StructuredType::MacAddress))
                if value.kind == StructuredType::MacAddress8 =>
            {
                narrow_mac_address(value)?
            }
            (Text(text), To::Structured(StructuredType::Bits(length))) => {
                read_bits(text, *length, true)?
            }
            (Int(number), To::Structured(StructuredType::Bits(length))) => {
                convert_integer_to_bits(*number, *length)
            }
            (Structured(value), To::Int4 | To::Int8) if self.natural_type().is_bit_string() => {
                let digits = if *target == To::Int4 { 32 } else { 64 };
                let text = if value.text.is_empty() { "0" } else { value.text.as_str() };
                let number = u64::from_str_radix(text, 2).ok().filter(|_| text.len() <= digits);
                let wrap = |it: u64| if digits == 32 { i64::from(it as i32) } else { it as i64 };
                check_integer(number.map(wrap), target)?
            }
            (Structured(_), To::Structured(StructuredType::ObjectId))
                if let Some(oid) = self.as_oid() =>
            {
                Self::oid(oid)
            }
            (Structured(_), To::Int4 | To::Int8) if let Some(oid) = self.as_oid() => {
                check_integer(Some(oid.into()), target)?
            }
            (Citext(text), To::Text) => Text(text.clone()),
            (Bool(value), To::Text | To::Varchar(_)) => Self::parse(&value.to_string(), target)?,
            (Numeric(number), _) if target.is_integer() => {
                if !number.is_finite() {
                    bail!(
                        crate::base::sqlstate::FEATURE_NOT_SUPPORTED,
                        "cannot convert {number} to {target}"
                    );
                }
                check_integer(number.to_integer(), target)?
            }
            (Numeric(number), To::Numeric(Some((precision, scale)))) => {
                Numeric(number.constrain(*precision, *scale)?)
            }
            (Real(_) | Float(_), _) if target.is_integer() => {
                let rounded = self.float().round_ties_even();
                let fits = (i64::MIN as f64..i64::MAX as f64).contains(&rounded);
                check_integer(fits.then_some(rounded as i64), target)?
            }
            (Real(_) | Float(_), To::Numeric(_)) => {
                meter.spend(16)?;
                // PostgreSQL keeps this many significant digits.
                let digits = if matches!(self, Real(_)) { 6 } else { 15 };
                Numeric(ExactDecimal::from_float(self.float(), digits)?)
                    .cast(source, target, meter)?
            }
            (Real(_), To::Float8) => Float(self.float()),
            (Float(number), To::Float4) => narrow_float(*number)?,
            (Date(days), To::Timestamp) => Timestamp(join_timestamp(*days, 0)?),
            (Date(days), To::TimestampTz) => TimestampTz(join_timestamp(*days, 0)?),
            (Timestamp(at) | TimestampTz(at), To::Timestamp) => Timestamp(*at),
            (Timestamp(at) | TimestampTz(at), To::TimestampTz) => TimestampTz(*at),
            (Timestamp(at) | TimestampTz(at), To::Date) => Date(at.div_euclid(DAY)),
            (Timestamp(at) | TimestampTz(at), To::Time) => Time(at.rem_euclid(DAY)),
            (Interval(interval), To::Time) => Time(interval.micros.rem_euclid(DAY)),
            (Time(micros), To::Interval) => Interval(TimeInterval::from_micros(*micros)),
            (
                Json(json),
                To::Bool
                | To::Int2
                | To::Int4
                | To::Int8
                | To::Numeric(_)
                | To::Float4
                | To::Float8,
            ) => match (json, *target == To::Bool) {
                (JsonValue::Null, _) => Null,
                (JsonValue::Bool(value), true) => Bool(*value),
                (JsonValue::Number(number), false) => {
                    Numeric(number.clone()).cast(source, target, meter)?
                }
                _ => bail!(
                    sqlstate::INVALID_PARAMETER_VALUE,
                    "cannot cast jsonb {} to type {target}",
                    json.kind().1
                ),
            },
            (Vector(parts), To::Vector(dimensions)) => build_vector(parts.to_vec(), *dimensions)?,
            (Array(items), To::Vector(dimensions)) => {
                let convert =
                    |item: &Self| match item.clone().cast(&To::Unknown, &To::Float4, meter)? {
                        Real(part) => Ok(part),
                        _ => Err(error!(
                            sqlstate::NULL_VALUE_NOT_ALLOWED,
                            "array must not contain nulls"
                        )),
                    };
                build_vector(items.iter().map(convert).collect::<SqlResult<_>>()?, *dimensions)?
            }
            (Array(items), To::Array(element)) => {
                let from = source.element().unwrap_or(&To::Unknown);
                let (from, to) =
                    if self.is_multidimensional() { (source, target) } else { (from, &**element) };
                let mut grown_bytes = 0;
                let items = items.iter().map(|item| {
                    let converted = item.clone().cast(from, to, meter)?;
                    let growth = converted.measure().0.saturating_sub(item.measure().0);
                    grown_bytes += growth;
                    meter.check_memory(grown_bytes)?;
                    meter.spend(growth / BYTES_PER_UNIT).map(|()| converted)
                });
                self.with_items(items.collect::<SqlResult<_>>()?)
            }
            (Row(from, values), To::Row(to)) => {
                if from.fields.len() != to.fields.len() {
                    bail!(
                        sqlstate::DATATYPE_MISMATCH,
                        "a row has {} fields instead of {}",
                        values.len(),
                        to.fields.len()
                    );
                }
                let fields = values.iter().zip(from.fields.iter().zip(&to.fields));
                let values = fields.map(|(value, (a, b))| value.clone().cast(&a.1, &b.1, meter));
                Self::row(to, to.truncate_fields(values.collect::<SqlResult<_>>()?))
            }
            (Text(text), _) => {
                let is_nested = matches!(
                    target,
                    To::Json | To::Jsonb | To::Array(_) | To::Vector(_) | To::Row(_)
                );
                // Estimate the result's memory. In a nested type, one byte of text can become a
                // whole element.
                let bytes = text.len() * if is_nested { 32 } else { 1 };
                meter.check_memory(bytes)?;
                meter.convert(8 + bytes / BYTES_PER_UNIT, |charge| {
                    Self::parse_within(text, target, charge)
                })?
            }
            _ => {
                charge_formatting(&self, meter)?;
                meter.convert(0, |charge| Self::parse_within(&self.to_string(), target, charge))?
            }
        })
    }
}
