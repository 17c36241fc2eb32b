//! The items of a JSON path: how they compare, and the methods that convert one to another.

use super::suppress;
use super::times::{PathTime, PathZone};
use crate::base::{SqlResult, sqlstate};
use crate::value::number::decimal::RoundingMode;
use crate::value::{ExactDecimal, JsonValue, SqlType, SqlValue};

/// A value that a path produces. For a date or time, `time` is set and `json` is its ISO string.
#[derive(Clone)]
pub(in crate::builtins) struct PathItem {
    pub(in crate::builtins) json: JsonValue,
    time: Option<PathTime>,
}

impl From<JsonValue> for PathItem {
    fn from(json: JsonValue) -> Self {
        Self { json, time: None }
    }
}

impl PathItem {
    pub(super) fn from_time(time: PathTime) -> Self {
        Self { json: JsonValue::String(time.to_string().into()), time: Some(time) }
    }

    /// The SQL value of a scalar.
    pub(in crate::builtins) fn to_sql(&self) -> SqlResult<SqlValue> {
        match (&self.json, self.time) {
            (_, Some(time)) => SqlValue::parse(&time.to_string(), &time.sql_type()),
            (JsonValue::Bool(value), _) => Ok(SqlValue::Bool(*value)),
            (other, _) => Ok(other.to_text().map_or(SqlValue::Null, SqlValue::Text)),
        }
    }

    pub(super) fn as_string(&self) -> Option<&str> {
        match (&self.json, self.time) {
            (JsonValue::String(text), None) => Some(text),
            _ => None,
        }
    }

    /// Applies a comparison or `starts with`. `None` is the truth value unknown.
    pub(super) fn compare(
        &self,
        operator: &str,
        other: &Self,
        zone: &PathZone,
    ) -> SqlResult<Option<bool>> {
        if operator == "starts" {
            return Ok(self.as_string().zip(other.as_string()).map(|(a, b)| a.starts_with(b)));
        }
        let ordering = match (self.time, other.time) {
            (Some(a), Some(b)) => a.compare(b, zone)?,
            (None, None) if self.json.kind() == other.json.kind() => {
                self.json.is_scalar().then(|| self.json.cmp(&other.json))
            }

            // Items of different types are not comparable, except that null differs from
            // everything.
            _ => {
                let has_null = self.json == JsonValue::Null || other.json == JsonValue::Null;
                return Ok(has_null.then_some(matches!(operator, "!=" | "<>")));
            }
        };
        Ok(ordering.map(|ordering| match operator {
            "==" => ordering.is_eq(),
            "<" => ordering.is_lt(),
            "<=" => ordering.is_le(),
            ">" => ordering.is_gt(),
            ">=" => ordering.is_ge(),
            _ => ordering.is_ne(),
        }))
    }

    /// Applies an item method, such as `.floor()` in `$.price.floor()`.
    pub(super) fn call_method(
        &self,
        method: &str,
        arguments: &[JsonValue],
        zone: &PathZone,
    ) -> SqlResult<Self> {
        let result = match method {
            "datetime" | "date" | "time" | "time_tz" | "timestamp" | "timestamp_tz" => {
                return self.read_time(method, arguments, zone).map(Self::from_time);
            }
            "type" => Some(JsonValue::String(match self.time {
                Some(time) => time.sql_type().to_string().into(),
                None => self.json.kind().1.into(),
            })),
            _ if !self.json.is_scalar() => None,
            "string" => self.json.to_text().map(JsonValue::String),
            "boolean" => self.read_boolean().map(JsonValue::Bool),
            "decimal" if !arguments.is_empty() => {
                self.read_decimal(arguments)?.map(JsonValue::Number)
            }
            "number" | "decimal" => self.read_exact()?.map(JsonValue::Number),
            _ => self.read_number(method).map(JsonValue::Number),
        };
        result.map(Self::from).ok_or_else(|| {
            error!(
                sqlstate::NON_NUMERIC_SQL_JSON_ITEM,
                "the JSON path method {method}() cannot convert this item"
            )
        })
    }

    /// Applies a date or time method, whose optional argument is a template or a precision.
    fn read_time(
        &self,
        method: &str,
        arguments: &[JsonValue],
        zone: &PathZone,
    ) -> SqlResult<PathTime> {
        let Some(text) = self.as_string() else {
            bail!(
                sqlstate::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION,
                "the JSON path method {method}() needs a string"
            )
        };
        match arguments.first() {
            None => PathTime::parse_iso(text)?.convert(method, zone),
            Some(JsonValue::String(template)) => PathTime::parse(text, template),
            Some(digits) => match read_integer(digits) {
                Some(digits) => Ok(self.read_time(method, &[], zone)?.round(digits.unsigned_abs())),
                None => bail!(
                    sqlstate::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION,
                    "the precision of {method}() is out of range"
                ),
            },
        }
    }

    fn read_boolean(&self) -> Option<bool> {
        match &self.json {
            JsonValue::Number(_) => read_integer(&self.json).map(|number| number != 0),
            other => Some(SqlValue::parse(&other.to_text()?, &SqlType::Bool).ok()?.is_true()),
        }
    }

    /// `decimal(precision, scale)`. Returns `None` if the item does not fit.
    fn read_decimal(&self, arguments: &[JsonValue]) -> SqlResult<Option<ExactDecimal>> {
        let scale = arguments.get(1).map_or(Some(0), read_integer);
        let Some((precision, scale)) = read_integer(&arguments[0]).zip(scale) else {
            return Ok(None);
        };
        if !(1..=1_000).contains(&precision) || !(-1_000..=1_000).contains(&scale) {
            bail!(
                sqlstate::INVALID_PARAMETER_VALUE,
                "the precision or scale of decimal() is out of range"
            );
        }
        let Some(number) = self.read_exact()? else { return Ok(None) };
        let rounded = number.round(scale.into(), RoundingMode::HalfAwayFromZero)?;
        // The magnitude must be below 10^(precision - scale), such as 1000 for `decimal(5, 2)`.
        let end = ExactDecimal::parse(&format!("1e{}", precision - scale)).ok();
        Ok(end.is_none_or(|end| rounded < end && rounded.negate() < end).then_some(rounded))
    }

    /// `number()`. Returns `None` if the item cannot be converted.
    fn read_exact(&self) -> SqlResult<Option<ExactDecimal>> {
        match self.as_string() {
            Some(text) => suppress(ExactDecimal::parse(text)),
            None => Ok(self.read_number("number")),
        }
    }

    /// Applies a numeric method. Returns `None` if the item cannot be converted.
    fn read_number(&self, method: &str) -> Option<ExactDecimal> {
        let integer_type = if method == "integer" { SqlType::Int4 } else { SqlType::Int8 };
        let parse_integer =
            |text: &str| Some(ExactDecimal::from(SqlValue::parse(text, &integer_type).ok()?.int()));
        let parse_float = |text: &str| {
            Some(SqlValue::parse(text, &SqlType::Float8).ok()?.float()).filter(|it| it.is_finite())
        };
        let JsonValue::Number(number) = &self.json else {
            // Conversion methods also accept a string, but `abs`, `floor` and `ceiling` do not.
            let text = self.as_string()?;
            return match method {
                "integer" | "bigint" => parse_integer(text),
                "double" => ExactDecimal::from_float(parse_float(text)?, f64::DIGITS as usize).ok(),
                _ => None,
            };
        };
        match method {
            "integer" | "bigint" => parse_integer(&number.to_integer()?.to_string()),
            // `double()` only checks the range of a number, and keeps its digits.
            "double" => parse_float(&number.to_string()).map(|_| number.clone()),
            "floor" => number.round(0, RoundingMode::Floor).ok(),
            "ceiling" => number.round(0, RoundingMode::Ceiling).ok(),
            "abs" if number.sign() < 0 => Some(number.negate()),
            _ => Some(number.clone()),
        }
    }
}

fn read_integer(number: &JsonValue) -> Option<i32> {
    number.to_string().parse().ok()
}
