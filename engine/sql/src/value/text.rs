//! The text form of values, as PostgreSQL reads and writes it.

use std::fmt::{self, Write};
use std::ops::RangeInclusive;
use std::sync::Arc;

use super::cast::check_integer;
use super::datetime::date_input::DateTimeInput;
use super::datetime::time;
use super::dimensions::{ArrayForm, check_dimension_count, count_elements};
use super::number::input::{parse_integer, parse_numeric};
use crate::base::{ConversionCharge, ErrorKind, SqlResult, limit_conversion, sqlstate};
use crate::value::{JsonText, JsonValue, RowType, SqlType, SqlValue, TimeInterval};

/// The maximum number of dimensions of a vector, as in pgvector.
const VECTOR_DIMENSIONS_MAX: usize = 16_000;

/// Writes the shortest form that round-trips. Uses scientific notation if the exponent is below -4
/// or at least `digits`.
fn write_float<T>(f: &mut fmt::Formatter<'_>, number: T, digits: i32) -> fmt::Result
where
    T: fmt::Display + fmt::LowerExp,
{
    let scientific = format!("{number:e}");
    let Some((mantissa, exponent)) = scientific.split_once('e') else {
        return f.write_str(&scientific.replace("inf", "Infinity"));
    };
    let exponent: i32 = exponent.parse().unwrap_or(0);
    if (-4..digits).contains(&exponent) {
        write!(f, "{number}")
    } else {
        write!(f, "{mantissa}e{exponent:+03}")
    }
}

/// Writes the elements of an array or the fields of a row, quoted where necessary.
fn write_items(f: &mut fmt::Formatter<'_>, items: &[SqlValue], is_array: bool) -> fmt::Result {
    let (open, close) = if is_array { ('{', '}') } else { ('(', ')') };
    f.write_char(open)?;
    for (index, item) in items.iter().enumerate() {
        f.write_str(if index == 0 { "" } else { "," })?;
        if item.is_null() {
            f.write_str(if is_array { "NULL" } else { "" })?;
            continue;
        }
        if is_array && let SqlValue::Array(inner) = item {
            write_items(f, inner, true)?;
            continue;
        }
        let text = item.to_string();
        let is_special =
            |c: char| [open, close, ',', '"', '\\'].contains(&c) || c.is_ascii_whitespace();
        if text.is_empty()
            || text.contains(is_special)
            || is_array && text.eq_ignore_ascii_case("null")
        {
            let quote = if is_array { "\\\"" } else { "\"\"" };
            write!(f, "\"{}\"", text.replace('\\', "\\\\").replace('"', quote))?;
        } else {
            f.write_str(&text)?;
        }
    }
    f.write_char(close)
}

impl fmt::Display for SqlValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => Ok(()),
            _ if self.is_infinite() => {
                f.write_str(if self.find_infinity() < 0 { "-infinity" } else { "infinity" })
            }
            Self::Bool(value) => f.write_str(if *value { "t" } else { "f" }),
            Self::Int(number) => write!(f, "{number}"),
            Self::Real(number) => write_float(f, number, 6),
            Self::Float(number) => write_float(f, number, 15),
            Self::Numeric(number) => write!(f, "{number}"),
            Self::Text(text) | Self::Citext(text) => f.write_str(text),
            Self::Bytes(bytes) => write!(f, "\\x{}", hex::encode(bytes)),
            Self::Uuid(bytes) => {
                let uuid = uuid::Uuid::from_bytes(*bytes).hyphenated();
                f.write_str(uuid.encode_lower(&mut uuid::Uuid::encode_buffer()))
            }
            Self::Date(days) => f.write_str(&time::format_date(*days)),
            Self::Time(micros) => f.write_str(&time::format_time(*micros)),
            Self::Timestamp(micros) => f.write_str(&time::format_timestamp(*micros, ' ', "")),
            Self::TimestampTz(micros) => f.write_str(&time::format_timestamp(*micros, ' ', "+00")),
            Self::Interval(interval) => write!(f, "{interval}"),
            Self::Json(json) => write!(f, "{json}"),
            Self::JsonText(json) => f.write_str(json.as_str()),
            Self::Vector(vector) => {
                let parts: Vec<_> = vector.iter().map(|x| Self::Real(*x).to_string()).collect();
                write!(f, "[{}]", parts.join(","))
            }
            Self::Structured(value) => f.write_str(&value.text),
            Self::Enum(enum_type, index) => f.write_str(&enum_type.labels[*index]),
            Self::Array(items) => match items.0.form {
                ArrayForm::Vector => {
                    let printed: Vec<_> = items.iter().map(Self::to_string).collect();
                    f.write_str(&printed.join(" "))
                }
                ArrayForm::StartingAt(_) => {
                    if self.has_explicit_bounds() {
                        write!(f, "{}=", self.format_bounds())?;
                    }
                    write_items(f, items, true)
                }
            },
            Self::Row(_, values) => write_items(f, values, false),
        }
    }
}

/// The length of the array literal at the start of `text`.
fn measure_subarray(text: &str) -> Option<usize> {
    let (mut depth, mut is_quoted, mut bytes) = (0_usize, false, text.bytes().enumerate());
    loop {
        match bytes.next()? {
            (_, b'\\') => {
                bytes.next()?;
            }
            (_, b'"') => is_quoted = !is_quoted,
            (_, b'{') if !is_quoted => depth += 1,
            (at, b'}') if !is_quoted && depth == 1 => return Some(at + 1),
            (_, b'}') if !is_quoted => depth = depth.checked_sub(1)?,
            _ => {}
        }
    }
}

/// Splits the bounds, such as `[0:1]=`, off an array literal. Returns `None` if they are malformed.
fn split_bounds(text: &str) -> Option<(Vec<RangeInclusive<i64>>, &str)> {
    let mut bounds = Vec::new();
    let mut rest = text.trim_ascii_start();
    while let Some(opened) = rest.strip_prefix('[') {
        let (range, after) = opened.split_once(']')?;
        let (lower, upper) = range.split_once(':').unwrap_or(("1", range));
        bounds.push(lower.parse().ok()?..=upper.parse().ok()?);
        rest = after.trim_ascii_start();
    }
    let elements = if bounds.is_empty() { rest } else { rest.strip_prefix('=')? };
    Some((bounds, elements))
}

fn parse_array(text: &str, element: &SqlType, charge: ConversionCharge<'_>) -> SqlResult<SqlValue> {
    let malformed =
        || error!(sqlstate::INVALID_TEXT_REPRESENTATION, "malformed array literal: \"{text}\"");
    let (bounds, elements) = split_bounds(text).ok_or_else(malformed)?;
    if bounds.iter().any(RangeInclusive::is_empty) {
        bail!(
            crate::base::sqlstate::ARRAY_SUBSCRIPT_ERROR,
            "upper bound cannot be less than lower bound"
        );
    }
    count_elements(&bounds)?;
    let mut array = parse_dimension(elements, element, &bounds, 0, charge)?;
    if array.list_dimensions().contains(&0) {
        array = SqlValue::array(Vec::new());
    }
    if bounds.is_empty() || bounds == array.list_bounds() { Ok(array) } else { Err(malformed()) }
}

/// Reads a list in braces that is nested in `depth` others.
fn parse_dimension(
    text: &str,
    element: &SqlType,
    bounds: &[RangeInclusive<i64>],
    depth: usize,
    charge: ConversionCharge<'_>,
) -> SqlResult<SqlValue> {
    check_dimension_count(depth + 1)?;
    let malformed =
        || error!(sqlstate::INVALID_TEXT_REPRESENTATION, "malformed array literal: \"{text}\"");
    let inner = text.trim_ascii().strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
    let mut rest = inner.ok_or_else(malformed)?.trim_ascii_start();
    let mut items = Vec::new();
    while !rest.is_empty() {
        charge(size_of::<SqlValue>())?;
        if rest.starts_with('{') {
            let (subarray, after) = rest.split_at(measure_subarray(rest).ok_or_else(malformed)?);
            items.push(parse_dimension(subarray, element, bounds, depth + 1, charge)?);
            rest = after.trim_ascii_start();
        } else {
            let (item, after) = split_element(rest).ok_or_else(malformed)?;
            items.push(
                item.map_or(Ok(SqlValue::Null), |it| SqlValue::parse_within(&it, element, charge))?,
            );
            rest = after.trim_ascii_start();
        }
        if !rest.is_empty() {
            let next = rest.strip_prefix(',').map(str::trim_ascii_start);
            rest = next.filter(|next| !next.is_empty()).ok_or_else(malformed)?;
        }
    }
    SqlValue::check_rectangular(&items)?;
    Ok(SqlValue::array_from(bounds.get(depth).map_or(1, |range| *range.start()), items))
}

/// Splits the first array element off `text`. Returns the unescaped element (`None` for `NULL`) and
/// the rest, or `None` if the input is malformed.
fn split_element(text: &str) -> Option<(Option<String>, &str)> {
    let is_quoted = text.starts_with('"');
    let (mut item, mut characters) = (String::new(), text[usize::from(is_quoted)..].chars());
    // Escaped characters are never trimmed.
    let mut escaped_end = 0;
    while is_quoted || !matches!(characters.clone().next(), None | Some(',')) {
        match characters.next()? {
            '\\' => {
                item.push(characters.next()?);
                escaped_end = item.len();
            }
            '"' if is_quoted => break,
            '"' | '{' | '}' if !is_quoted => return None,
            other => item.push(other),
        }
    }
    let item = match item.trim_ascii_end() {
        _ if is_quoted => Some(item),
        bare if escaped_end > 0 => Some(item[..bare.len().max(escaped_end)].to_owned()),
        "" => return None,
        bare => (!bare.eq_ignore_ascii_case("null")).then(|| bare.to_owned()),
    };
    Some((item, characters.as_str()))
}

/// Reads a row literal such as `(1,"a b",)`.
fn parse_row(
    text: &str,
    row_type: &Arc<RowType>,
    charge: ConversionCharge<'_>,
) -> SqlResult<SqlValue> {
    let malformed =
        || error!(sqlstate::INVALID_TEXT_REPRESENTATION, "malformed record literal: \"{text}\"");
    charge(text.len() + row_type.fields.len() * size_of::<SqlValue>())?;
    let (mut rest, mut values) = (text.trim_ascii(), Vec::new());
    for (_, field_type) in &row_type.fields {
        let start = rest.strip_prefix(if values.is_empty() { '(' } else { ',' });
        let (field, after) = start.and_then(split_field).ok_or_else(malformed)?;
        values
            .push(field.map_or(Ok(SqlValue::Null), |it| {
                SqlValue::parse_within(&it, field_type, charge)
            })?);
        rest = after;
    }
    if rest == ")" {
        Ok(SqlValue::row(row_type, row_type.truncate_fields(values)))
    } else {
        Err(malformed())
    }
}

/// Splits the first row field off `text`. Returns the unescaped field (`None` for `NULL`) and the
/// rest, or `None` if the input is malformed.
fn split_field(text: &str) -> Option<(Option<String>, &str)> {
    let (mut field, mut is_quoted, mut characters) = (String::new(), false, text.chars());
    while is_quoted || !characters.as_str().starts_with([',', ')']) {
        match characters.next()? {
            '\\' => field.push(characters.next()?),
            '"' if is_quoted && characters.as_str().starts_with('"') => {
                field.extend(characters.next())
            }
            '"' => is_quoted = !is_quoted,
            other => field.push(other),
        }
    }
    let rest = characters.as_str();
    Some(((rest.len() < text.len()).then_some(field), rest))
}

pub(crate) fn build_vector(parts: Vec<f32>, dimensions: Option<u32>) -> SqlResult<SqlValue> {
    if !(1..=VECTOR_DIMENSIONS_MAX).contains(&parts.len()) || parts.iter().any(|x| !x.is_finite()) {
        bail!(
            sqlstate::DATA_EXCEPTION,
            "a vector must have 1 to {VECTOR_DIMENSIONS_MAX} finite dimensions"
        );
    }
    if let Some(expected) = dimensions.filter(|expected| *expected as usize != parts.len()) {
        bail!(sqlstate::DATA_EXCEPTION, "expected {expected} dimensions, not {}", parts.len());
    }
    Ok(SqlValue::Vector(parts.into()))
}

impl SqlValue {
    /// Reads the text form of a value of `target`.
    pub fn parse(text: &str, target: &SqlType) -> SqlResult<Self> {
        Self::parse_within(text, target, &mut limit_conversion())
    }

    /// Like [`Self::parse`], within the budget of `charge`.
    pub fn parse_within(
        text: &str,
        target: &SqlType,
        charge: ConversionCharge<'_>,
    ) -> SqlResult<Self> {
        if let Some(value) = super::stored::canonical::parse_canonical(text.as_bytes(), target) {
            return Ok(value);
        }
        let invalid = || {
            error!(
                sqlstate::INVALID_TEXT_REPRESENTATION,
                "invalid input syntax for type {target}: \"{text}\""
            )
        };
        let too_large = || {
            error!(
                sqlstate::NUMERIC_VALUE_OUT_OF_RANGE,
                "value \"{text}\" is out of range for type {target}"
            )
        };
        let trimmed = text.trim_ascii();
        let value = match target {
            SqlType::Unknown | SqlType::Text => Self::text(text),
            SqlType::Citext => Self::Citext(text.into()),
            SqlType::Dynamic => Self::Json(JsonValue::String(text.into())),
            SqlType::Void => Self::void(),
            SqlType::Varchar(length) if text.len() <= *length as usize => Self::text(text),
            SqlType::Varchar(length) => {
                let end = text.char_indices().nth(*length as usize).map_or(text.len(), |at| at.0);
                if text[end..].contains(|character| character != ' ') {
                    bail!(
                        sqlstate::STRING_DATA_RIGHT_TRUNCATION,
                        "value too long for type character varying({length})"
                    );
                }
                Self::text(&text[..end])
            }
            SqlType::Bool => match trimmed.to_ascii_lowercase().as_str() {
                "t" | "tr" | "tru" | "true" | "y" | "ye" | "yes" | "on" | "1" => Self::Bool(true),
                "f" | "fa" | "fal" | "fals" | "false" | "n" | "no" | "of" | "off" | "0" => {
                    Self::Bool(false)
                }
                _ => return Err(invalid()),
            },
            SqlType::Int2 | SqlType::Int4 | SqlType::Int8 => {
                let number = match trimmed.parse::<i64>() {
                    Ok(number) => number,
                    Err(_) => {
                        let wide = parse_integer(trimmed).ok_or_else(invalid)?;
                        wide.map_err(|_| too_large())?.to_integer().ok_or_else(too_large)?
                    }
                };
                check_integer(Some(number), target)?
            }
            SqlType::Numeric(None) => Self::Numeric(parse_numeric(text)?),
            SqlType::Numeric(Some((precision, scale))) => {
                // A number beyond AeroDB's range exceeds every precision in PostgreSQL too.
                let number = parse_numeric(text).map_err(|it| it.with_kind(ErrorKind::Ordinary))?;
                Self::Numeric(number.constrain(*precision, *scale)?)
            }
            SqlType::Float4 | SqlType::Float8 => {
                let value = if *target == SqlType::Float4 {
                    trimmed.parse().map(Self::Real)
                } else {
                    trimmed.parse().map(Self::Float)
                };
                let value = value.map_err(|_| invalid())?;
                let mantissa = trimmed.split(['e', 'E']).next().unwrap_or("");
                let is_nonzero = mantissa.contains(|digit| matches!(digit, '1'..='9'));
                // Rust rounds an underflow to zero and an overflow to infinity. PostgreSQL rejects
                // both.
                if is_nonzero && (value.float() == 0.0 || value.float().is_infinite()) {
                    return Err(too_large());
                }
                value
            }
            SqlType::Bytea => super::bytes::parse_bytes(text)?,
            SqlType::Uuid => {
                let bare = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
                let groups = bare.unwrap_or(text).split('-');
                let is_grouped =
                    groups.clone().all(|group| !group.is_empty() && group.len() % 4 == 0);
                let bytes = hex::decode(groups.collect::<String>()).ok().filter(|_| is_grouped);
                Self::Uuid(bytes.and_then(|bytes| bytes.try_into().ok()).ok_or_else(invalid)?)
            }
            SqlType::Date => Self::Date(DateTimeInput::parse_date(text)?.to_date()),
            SqlType::Time => Self::Time(DateTimeInput::parse_time(text)?.micros),
            SqlType::Timestamp => Self::Timestamp(DateTimeInput::parse_date(text)?.to_local()?),
            SqlType::TimestampTz => Self::TimestampTz(DateTimeInput::parse_date(text)?.to_utc()?),
            SqlType::RoundedTimestamp { digits, .. } | SqlType::RoundedTime { digits, .. } => {
                time::round_fraction(Self::parse(text, &target.base())?, *digits)?
            }
            SqlType::Interval => Self::Interval(TimeInterval::parse(text)?),
            SqlType::Json => return JsonText::parse_within(text, charge).map(Self::JsonText),
            SqlType::Jsonb => return JsonValue::parse_within(text, charge).map(Self::Json),
            SqlType::Vector(dimensions) => {
                let inner = trimmed.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
                let parts = inner.ok_or_else(invalid)?.split(',');
                let parts: Result<_, _> = parts.map(|part| part.trim_ascii().parse()).collect();
                build_vector(parts.map_err(|_| invalid())?, *dimensions)?
            }
            SqlType::Structured(kind) => {
                if *target == SqlType::JSON_PATH {
                    charge(text.len() * super::json::path::PATH_EXPANSION)?;
                }
                if *target == SqlType::TEXT_VECTOR || *target == SqlType::TEXT_QUERY {
                    charge(text.len() * super::structured::LEXEME_EXPANSION)?;
                }
                if *target == SqlType::VARYING_BITS {
                    charge(text.len() * super::structured::BIT_EXPANSION)?;
                }
                if *target == SqlType::LQUERY {
                    charge(text.len() * super::ltree::PATTERN_EXPANSION)?;
                }
                if *target == SqlType::HSTORE {
                    charge(text.len() * super::hstore::PAIR_EXPANSION)?;
                }
                kind.parse(text)?
            }
            SqlType::Enum(enum_type) => match enum_type.labels.iter().position(|it| it == text) {
                // Account for the linear search: each label compared counts as one byte.
                Some(index) => charge(index).map(|()| Self::Enum(enum_type.clone(), index))?,
                None => bail!(
                    sqlstate::INVALID_TEXT_REPRESENTATION,
                    "invalid input value for enum {target}: \"{text}\""
                ),
            },
            SqlType::Array(element) => return parse_array(text, element, charge),
            SqlType::Row(row_type) => return parse_row(text, row_type, charge),
            SqlType::Record => {
                refuse!("an anonymous row written as a string", "Use ROW(...).")
            }
        };
        charge(value.measure().0).map(|()| value)
    }
}
