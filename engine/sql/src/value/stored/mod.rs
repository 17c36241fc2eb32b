//! Conversion between SQL values and JSON: documents, RPC arguments and results, and `to_jsonb`.

pub(crate) mod canonical;
pub(crate) mod decoder;

use aerodb_search::text::is_source_text;

use super::datetime::time::format_timestamp;
use crate::base::{ConversionCharge, SqlResult, limit_conversion, sqlstate};
use crate::value::{
    ExactDecimal, JsonValue, RowType, SqlType, SqlValue, StructuredType, UNDECLARED_FIELDS,
};

/// Significant digits that survive storage as a 64-bit float.
const STORED_DIGITS_MAX: usize = 15;

impl SqlValue {
    /// Whether it is the number `NaN`.
    #[inline]
    pub fn is_nan(&self) -> bool {
        match self {
            Self::Float(number) => number.is_nan(),
            Self::Real(number) => number.is_nan(),
            Self::Numeric(number) => number.is_nan(),
            _ => false,
        }
    }

    /// Whether it is one of the numbers that JSON lacks: `NaN`, `Infinity` or `-Infinity`.
    #[inline]
    pub fn is_non_finite(&self) -> bool {
        match self {
            Self::Float(number) => !number.is_finite(),
            Self::Real(number) => !number.is_finite(),
            Self::Numeric(number) => !number.is_finite(),
            _ => false,
        }
    }

    /// Whether it is an infinite number, or an array or a composite value that contains one.
    pub fn has_infinite_number(&self) -> bool {
        match self {
            Self::Array(items) | Self::Row(_, items) => items.iter().any(Self::has_infinite_number),
            other => other.is_non_finite() && !other.is_nan(),
        }
    }

    /// The value as `to_jsonb` and PostgREST present it.
    pub fn to_json(&self) -> SqlResult<JsonValue> {
        let string = |text: String| JsonValue::String(text.into());
        Ok(match self {
            Self::Null => JsonValue::Null,
            Self::Bool(value) => JsonValue::Bool(*value),
            Self::Int(number) => JsonValue::Number((*number).into()),
            Self::Numeric(number) if number.is_finite() => JsonValue::Number(number.clone()),
            Self::Real(_) | Self::Float(_) if self.float().is_finite() => {
                JsonValue::Number(ExactDecimal::parse(&self.to_string())?)
            }
            Self::Text(text) => JsonValue::String(text.clone()),
            Self::Timestamp(micros) => string(format_timestamp(*micros, 'T', "")),
            Self::TimestampTz(micros) => string(format_timestamp(*micros, 'T', "+00:00")),
            Self::Json(json) => json.clone(),
            Self::JsonText(json) => json.to_jsonb()?,
            Self::Array(items) => {
                JsonValue::array(items.iter().map(Self::to_json).collect::<SqlResult<_>>()?)
            }
            Self::Row(row_type, values) => {
                row_type.build_object(values, |value, _| value.to_json())?
            }
            Self::Structured(it) if it.kind == StructuredType::Hstore => self.hstore().clone(),
            other => string(other.to_string()),
        })
    }

    /// The value as a document stores it in a column of type `column`. Vectors become arrays.
    /// This is for columns with 64-bit numbers: an unconstrained `numeric` is rounded to fit, and
    /// any other number that does not fit is refused.
    pub fn to_stored(&self, column: &SqlType) -> SqlResult<JsonValue> {
        self.check_storable()?;
        Ok(match self {
            _ if self.is_non_finite() => self.to_json()?,
            Self::Numeric(number) if !number.is_integer() || number.to_integer().is_none() => {
                let rounded = ExactDecimal::from_float(number.to_float(), STORED_DIGITS_MAX)?;
                if rounded != *number && *column != SqlType::NUMERIC {
                    return Err(error!(
                        sqlstate::NUMERIC_VALUE_OUT_OF_RANGE,
                        "{number} has more than {STORED_DIGITS_MAX} significant digits"
                    )
                    .restricted());
                }
                JsonValue::Number(rounded)
            }
            Self::Vector(parts) => {
                Self::array(parts.iter().map(|x| Self::Real(*x)).collect()).to_json()?
            }
            Self::Array(items) => {
                let items =
                    items.iter().map(|item| item.to_stored(column.element().unwrap_or(column)));
                JsonValue::array(items.collect::<SqlResult<_>>()?)
            }
            Self::Structured(it) if it.kind == StructuredType::Hstore => {
                JsonValue::String(it.text.as_str().into())
            }
            other => other.to_json()?,
        })
    }

    /// A lower bound of the size of an array's or a row's stored JSON: that of its strings and
    /// field names. It is 0 for other values.
    pub fn count_nested_string_bytes(&self) -> usize {
        let count = |item: &Self| match item {
            Self::Text(text) => text.len(),
            Self::Structured(value) if matches!(value.kind, StructuredType::Char(_)) => {
                value.text.len()
            }
            other => other.count_nested_string_bytes(),
        };
        match self {
            Self::Array(items) => items.iter().map(count).sum(),
            Self::Row(row, fields) => row.name_bytes + fields.iter().map(count).sum::<usize>(),
            _ => 0,
        }
    }

    /// Parses a stored string. A `tsvector` from a release before 0.3.0 can have the
    /// original, unanalyzed text instead of lexemes. Such a value is kept unchanged, because the
    /// language to analyze it in is unknown.
    pub fn parse_stored(
        text: &str,
        target: &SqlType,
        charge: ConversionCharge<'_>,
    ) -> SqlResult<Self> {
        let keep = || Ok(super::structured::build_source_vector(text.to_owned()));
        let is_vector = *target == SqlType::TEXT_VECTOR;
        if is_vector && is_source_text(text) {
            return keep();
        }
        match Self::parse_within(text, target, charge) {
            Err(error) if is_vector && error.code == sqlstate::SYNTAX_ERROR => keep(),
            parsed => parsed,
        }
    }

    /// Reads a stored field or an RPC argument as a value of `target`. JSON `null` is `NULL`.
    pub fn from_json(json: &JsonValue, target: &SqlType) -> SqlResult<Self> {
        Self::from_json_within(json, target, &mut limit_conversion())
    }

    /// Like [`Self::from_json`], within the budget of `charge`.
    pub fn from_json_within(
        json: &JsonValue,
        target: &SqlType,
        charge: ConversionCharge<'_>,
    ) -> SqlResult<Self> {
        Ok(match (json, target) {
            (JsonValue::Null, _) => Self::Null,
            (_, SqlType::Json) => Self::parse_within(&json.to_string(), target, charge)?,
            (_, SqlType::Jsonb | SqlType::Dynamic) => Self::Json(json.clone()),
            (JsonValue::String(text), SqlType::Text) => Self::Text(text.clone()),
            // Accept an unanalyzed `tsvector` here too, because stored rows that a function returns
            // are read back from JSON.
            (JsonValue::String(text), _)
                if *target == SqlType::TEXT_VECTOR && is_source_text(text) =>
            {
                Self::parse_stored(text, target, charge)?
            }
            (JsonValue::String(text), _) => Self::parse_within(text, target, charge)?,
            (JsonValue::Number(number), _) if target.is_integer() && number.is_integer() => {
                super::cast::check_integer(number.to_integer(), target)?
            }
            (JsonValue::Array(items), SqlType::Array(element)) => {
                charge(items.len() * size_of::<Self>())?;
                // An element of these types can itself be a JSON array.
                let is_flat = matches!(
                    **element,
                    SqlType::Json | SqlType::Jsonb | SqlType::Dynamic | SqlType::Vector(_)
                );
                let read = |item: &JsonValue| match item {
                    JsonValue::Array(_) if !is_flat => Self::from_json_within(item, target, charge),
                    _ => Self::from_json_within(item, element, charge),
                };
                Self::build_rectangular(items.iter().map(read).collect::<SqlResult<_>>()?)?
            }
            (JsonValue::Object(members), SqlType::Structured(StructuredType::Hstore)) => {
                charge(json.measure().0 * super::hstore::PAIR_EXPANSION)?;
                let pairs = members.iter().map(|(key, value)| {
                    (key.clone(), value.to_text().map_or(JsonValue::Null, JsonValue::String))
                });
                super::hstore::build_hstore(pairs.collect())
            }
            (JsonValue::Object(_), SqlType::Row(row)) => {
                Self::row(row, row.read_document(json, charge)?)
            }
            (JsonValue::Number(number), SqlType::Numeric(None)) => Self::Numeric(number.clone()),
            (JsonValue::Number(number), SqlType::Numeric(Some((precision, scale)))) => {
                let number = number.constrain(*precision, *scale)?;
                charge(number.weight())?;
                Self::Numeric(number)
            }
            _ => Self::parse_within(&json.to_string(), target, charge)?,
        })
    }
}

impl RowType {
    /// The row that a document represents. Absent fields are `NULL`.
    pub fn read_document(
        &self,
        document: &JsonValue,
        charge: ConversionCharge<'_>,
    ) -> SqlResult<Vec<SqlValue>> {
        charge(self.fields.len() * size_of::<SqlValue>() + self.name_bytes)?;
        let mut read = |(name, field_type): &(String, SqlType)| {
            if name == UNDECLARED_FIELDS {
                return Ok(self.collect_undeclared(document));
            }
            SqlValue::from_json_within(
                document.get(name).unwrap_or(&JsonValue::Null),
                field_type,
                charge,
            )
        };
        let mut values = Vec::with_capacity(self.fields.len());
        for field in &self.fields {
            values.push(read(field)?);
        }
        Ok(values)
    }

    /// The members of `document` that are not fields, as an object.
    pub(super) fn collect_undeclared(&self, document: &JsonValue) -> SqlValue {
        let is_undeclared = |key: &str| key == UNDECLARED_FIELDS || self.find(key).is_none();
        let rest = document.members().iter().filter(|(key, _)| is_undeclared(key));
        SqlValue::Json(JsonValue::object(rest.cloned().collect()))
    }

    /// The document that stores a row.
    pub fn write_document(&self, values: &[SqlValue]) -> SqlResult<JsonValue> {
        self.build_object(values, SqlValue::to_stored)
    }

    fn build_object(
        &self,
        values: &[SqlValue],
        convert: fn(&SqlValue, &SqlType) -> SqlResult<JsonValue>,
    ) -> SqlResult<JsonValue> {
        let mut members = Vec::with_capacity(values.len());
        for ((name, field_type), value) in self.fields.iter().zip(values) {
            let json = convert(value, field_type)?;
            if name == UNDECLARED_FIELDS {
                // Put undeclared fields first. The last duplicate key wins, so they never replace a
                // declared column.
                members.splice(0..0, json.members().iter().cloned());
            } else {
                members.push((name.as_str().into(), json));
            }
        }
        Ok(JsonValue::object(members))
    }
}
