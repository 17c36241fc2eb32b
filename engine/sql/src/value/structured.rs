//! Types that documents store in their text form: `char(n)`, `bit(n)`, network addresses,
//! `timetz`, `point`, `tsvector` and ranges. A value keeps that form, and the parts by which it is
//! compared.

use std::net::IpAddr;
use std::sync::Arc;

use aerodb_search::text::TextVector;
use ipnet::IpNet;

use super::datetime::date_input::DateTimeInput;
use super::datetime::time::format_time;
use super::datetime::zone::format_offset;
use super::range::ValueRange;
use super::text_query::TextQueryValue;
use crate::base::{SqlResult, sqlstate};
use crate::value::{ObjectClass, SqlType, SqlValue};

/// The maximum `n` of `char(n)`. It is small because padding is allocated before the memory budget
/// is checked.
pub(crate) const PADDED_CHARS_MAX: u32 = 1_024;

/// The maximum `n` of `bit(n)`.
pub(crate) const FIXED_BITS_MAX: u32 = 64;

/// The bytes of memory that a bit string takes per byte of input, which can be hexadecimal.
pub(crate) const BIT_EXPANSION: usize = 8;

/// The estimated bytes of memory that parsed lexemes take per byte of input.
pub(crate) const LEXEME_EXPANSION: usize = 24;

/// A type whose values are [`SqlValue::Structured`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StructuredType {
    /// `char(n)`, or `bpchar` without a length. Trailing spaces do not count in comparisons.
    Char(Option<u32>),
    /// `bit(n)`, with at most 64 bits.
    Bits(u32),
    /// `bit varying` without a limit, which is the result of `||` on bit strings.
    VaryingBits,
    /// `inet`.
    Inet,
    /// `cidr`.
    Cidr,
    /// `macaddr`.
    MacAddress,
    /// `macaddr8`.
    MacAddress8,
    /// `time with time zone`.
    TimeTz,
    /// `point`.
    Point,
    /// `oid`, an unsigned integer that is written as a string in JSON.
    ObjectId,
    /// A type such as `regclass`: an OID that is printed as a name. No column can have it.
    ObjectName(ObjectClass),
    /// `tsvector`.
    TextVector,
    /// `tsquery`.
    TextQuery,
    /// `jsonpath`.
    JsonPath,
    /// `hstore`.
    Hstore,
    /// `ltree`.
    LabelPath,
    /// `lquery`.
    LabelPattern,
    /// `int4range`.
    Int4Range,
    /// `int8range`.
    Int8Range,
    /// `numrange`.
    NumericRange,
    /// `daterange`.
    DateRange,
    /// `tsrange`.
    TimestampRange,
    /// `tstzrange`.
    TimestampTzRange,
}

/// A value of a [`StructuredType`].
#[derive(Debug)]
pub struct StructuredValue {
    pub(crate) kind: StructuredType,
    pub(crate) text: String,
    /// The parsed components, which also form the sort key.
    pub(crate) parts: Vec<SqlValue>,
    /// The parsed form of a `tsquery`.
    pub(crate) text_query: Option<Box<TextQueryValue>>,
}

const TYPE_NAMES: [(&str, StructuredType); 32] = [
    ("bit", StructuredType::Bits(1)),
    ("bit varying", StructuredType::VaryingBits),
    ("varbit", StructuredType::VaryingBits),
    ("character", StructuredType::Char(Some(1))),
    ("char", StructuredType::Char(Some(1))),
    ("bpchar", StructuredType::Char(None)),
    ("inet", StructuredType::Inet),
    ("cidr", StructuredType::Cidr),
    ("macaddr", StructuredType::MacAddress),
    ("macaddr8", StructuredType::MacAddress8),
    ("time with time zone", StructuredType::TimeTz),
    ("timetz", StructuredType::TimeTz),
    ("point", StructuredType::Point),
    ("jsonpath", StructuredType::JsonPath),
    ("hstore", StructuredType::Hstore),
    ("ltree", StructuredType::LabelPath),
    ("lquery", StructuredType::LabelPattern),
    ("oid", StructuredType::ObjectId),
    ("regclass", StructuredType::ObjectName(ObjectClass::Relation)),
    ("regtype", StructuredType::ObjectName(ObjectClass::Type)),
    ("regproc", StructuredType::ObjectName(ObjectClass::Function)),
    ("regprocedure", StructuredType::ObjectName(ObjectClass::Signature)),
    ("regnamespace", StructuredType::ObjectName(ObjectClass::Schema)),
    ("regrole", StructuredType::ObjectName(ObjectClass::Role)),
    ("tsquery", StructuredType::TextQuery),
    ("tsvector", StructuredType::TextVector),
    ("int4range", StructuredType::Int4Range),
    ("int8range", StructuredType::Int8Range),
    ("numrange", StructuredType::NumericRange),
    ("daterange", StructuredType::DateRange),
    ("tsrange", StructuredType::TimestampRange),
    ("tstzrange", StructuredType::TimestampTzRange),
];

impl StructuredType {
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        TYPE_NAMES.iter().find(|(known, _)| *known == name).map(|(_, kind)| *kind)
    }

    pub(crate) fn name(self) -> &'static str {
        let sized = if matches!(self, Self::Bits(_)) { "bit" } else { "character" };
        TYPE_NAMES.iter().find(|(_, kind)| *kind == self).map_or(sized, |(name, _)| name)
    }

    pub(crate) fn build(self, text: String, parts: Vec<SqlValue>) -> SqlValue {
        SqlValue::Structured(Arc::new(StructuredValue {
            kind: self,
            text,
            parts,
            text_query: None,
        }))
    }

    pub(crate) fn parse(self, text: &str) -> SqlResult<SqlValue> {
        let trimmed = text.trim_ascii();
        let parsed = match self {
            Self::Char(length) => return pad_text(text, length),
            Self::Bits(length) => return read_bits(text, length, false),
            Self::VaryingBits => return Ok(build_bits(read_binary_digits(text)?, self)),
            Self::TextQuery => return TextQueryValue::parse(text),
            Self::TextVector => {
                let vector = TextVector::parse(text).map(|it| build_text_vector(&it));
                return vector.ok_or_else(|| {
                    error!(sqlstate::SYNTAX_ERROR, "syntax error in tsvector: \"{text}\"")
                });
            }
            Self::TimeTz => {
                return DateTimeInput::parse_zoned_time(
                    text,
                    &crate::value::SessionZone::default(),
                );
            }
            Self::Inet | Self::Cidr => parse_network(text)
                .filter(|it| self == Self::Inet || it.addr() == it.network())
                .map(|it| build_network(it, self)),
            Self::MacAddress | Self::MacAddress8 => parse_mac_address(trimmed, self),
            Self::Point => parse_point(trimmed),
            // Never parse a `regclass` from a string. Functions put these values into dynamic SQL,
            // so only a catalog lookup may create one.
            Self::ObjectName(_) => {
                refuse!(format!("this conversion to {}", self.name()), "Use an explicit cast.")
            }
            Self::JsonPath => return super::json::path::JsonPath::parse_value(text),
            Self::Hstore => return super::hstore::parse_hstore(text),
            Self::LabelPath => return super::ltree::parse_path(text),
            Self::LabelPattern => return super::ltree::parse_pattern_value(text),
            Self::ObjectId => return parse_object_id(text),
            range => return ValueRange::parse(trimmed, range)?.into_value(range),
        };
        parsed.ok_or_else(|| {
            error!(
                sqlstate::INVALID_TEXT_REPRESENTATION,
                "invalid input syntax for type {}: \"{text}\"",
                self.name()
            )
        })
    }
}

impl StructuredValue {
    /// The text form.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    pub(super) fn count_bytes(&self) -> usize {
        self.text.len() + SqlValue::count_bytes(&self.parts)
    }

    /// The time of a `timetz`, in its own zone.
    pub(crate) fn local_time(&self) -> i64 {
        self.parts[2].int()
    }

    /// The microseconds of a `timetz` east of UTC.
    pub(crate) fn offset(&self) -> i64 {
        -self.parts[1].int()
    }

    /// The result of a cast to `text`, which can differ from the text form.
    pub(crate) fn cast_to_text(&self) -> SqlValue {
        match self.kind {
            // The content without its padding.
            StructuredType::Char(_) => self.parts[0].clone(),
            StructuredType::Inet if !self.text.contains('/') => {
                // Append the prefix length.
                SqlValue::text(format!("{}/{}", self.text, self.parts[2]))
            }
            _ => SqlValue::text(&*self.text),
        }
    }
}

fn pad_text(text: &str, length: Option<u32>) -> SqlResult<SqlValue> {
    let content = text.trim_end_matches(' ');
    let padded = match length.map(|length| length as usize) {
        Some(length) if content.chars().count() > length => {
            bail!(
                sqlstate::STRING_DATA_RIGHT_TRUNCATION,
                "value too long for type character({length})"
            )
        }
        Some(length) => {
            let spaces = length - content.chars().count();
            let mut padded = String::with_capacity(content.len() + spaces);
            padded.push_str(content);
            padded.extend(std::iter::repeat_n(' ', spaces));
            padded
        }
        None => text.to_owned(),
    };
    Ok(StructuredType::Char(None).build(padded, vec![SqlValue::text(content)]))
}

/// Reads binary digits, or hexadecimal ones after an `x`, and returns them as binary digits.
fn read_binary_digits(text: &str) -> SqlResult<String> {
    let (digits, width) = match text.strip_prefix(['x', 'X']) {
        Some(hex) => (hex, 4_u32),
        None => (text.strip_prefix(['b', 'B']).unwrap_or(text), 1_u32),
    };
    if !digits.chars().all(|digit| digit.is_digit(1 << width)) {
        bail!(
            sqlstate::INVALID_TEXT_REPRESENTATION,
            "invalid input syntax for type bit: \"{text}\""
        );
    }
    let values = digits.chars().filter_map(|digit| digit.to_digit(16));
    let bits = values.flat_map(|it| (0..width).rev().map(move |at| (it >> at) & 1 == 1));
    Ok(bits.map(|is_set| if is_set { '1' } else { '0' }).collect())
}

/// The bit string of the type `kind` with these binary digits.
pub(crate) fn build_bits(digits: String, kind: StructuredType) -> SqlValue {
    let parts = vec![SqlValue::Bytes(digits.as_bytes().into())];
    kind.build(digits, parts)
}

/// Reads a `bit(length)`. With `is_resized`, as in a cast, the digits are truncated or padded to
/// `length`. Otherwise the length must match.
pub(crate) fn read_bits(text: &str, length: u32, is_resized: bool) -> SqlResult<SqlValue> {
    let digits = read_binary_digits(text)?;
    if !is_resized && digits.len() != length as usize {
        bail!(
            sqlstate::STRING_DATA_LENGTH_MISMATCH,
            "the bit string's length does not match type bit({length})"
        );
    }
    let resized = digits.chars().chain(std::iter::repeat('0')).take(length as usize);
    Ok(build_bits(resized.collect(), StructuredType::Bits(length)))
}

/// Reads a literal such as `b'101'` or `x'1f'`, whose `prefix` is `b` or `x`. Its type is `bit(n)`
/// if that can have its length.
pub(crate) fn read_bit_literal(prefix: char, content: &str) -> SqlResult<SqlValue> {
    let digits = read_binary_digits(&format!("{prefix}{content}"))?;
    let kind = match u32::try_from(digits.len()) {
        Ok(length @ 1..=FIXED_BITS_MAX) => StructuredType::Bits(length),
        _ => StructuredType::VaryingBits,
    };
    Ok(build_bits(digits, kind))
}

/// The rightmost `length` bits of the two's complement of `number`.
pub(crate) fn convert_integer_to_bits(number: i64, length: u32) -> SqlValue {
    let bits = (0..length).rev().map(|at| (number >> at.min(63)) & 1 == 1);
    let digits: String = bits.map(|is_set| if is_set { '1' } else { '0' }).collect();
    build_bits(digits, StructuredType::Bits(length))
}

/// `offset` is in microseconds east of UTC.
pub(crate) fn build_zoned_time(micros: i64, offset: i64) -> SqlValue {
    let text = format_time(micros) + &format_offset(offset, false);
    // Values sort by their UTC time, and then by their offset.
    let parts =
        vec![SqlValue::Int(micros - offset), SqlValue::Int(-offset), SqlValue::Time(micros)];
    StructuredType::TimeTz.build(text, parts)
}

pub(crate) fn build_text_vector(vector: &TextVector) -> SqlValue {
    let parts = vec![SqlValue::Bytes(vector.build_sort_key().into())];
    StructuredType::TextVector.build(vector.to_string(), parts)
}

/// A `tsvector` of unanalyzed text, as releases before 0.3.0 stored it.
pub(crate) fn build_source_vector(source: String) -> SqlValue {
    let parts = vec![SqlValue::Bytes(source.as_bytes().into())];
    StructuredType::TextVector.build(source, parts)
}

pub(crate) fn build_point(x: f64, y: f64) -> SqlValue {
    let (x, y) = (SqlValue::Float(x), SqlValue::Float(y));
    StructuredType::Point.build(format!("({x},{y})"), vec![x, y])
}

fn parse_point(text: &str) -> Option<SqlValue> {
    let inner = text.strip_prefix('(').map_or(Some(text), |rest| rest.strip_suffix(')'))?;
    let (x, y) = inner.split_once(',')?;
    let read = |text| Some(SqlValue::parse(text, &SqlType::Float8).ok()?.float());
    Some(build_point(read(x)?, read(y)?))
}

fn parse_object_id(text: &str) -> SqlResult<SqlValue> {
    let number = SqlValue::parse(text, &SqlType::Int8)?.int();
    if number < 0 {
        refuse!("a negative oid", "Add 4294967296.");
    }
    if number > i64::from(u32::MAX) {
        bail!(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "OID out of range");
    }
    Ok(StructuredType::ObjectId.build(number.to_string(), vec![SqlValue::Int(number)]))
}

fn build_mac_address(bytes: Vec<u8>, kind: StructuredType) -> SqlValue {
    let groups: Vec<_> = bytes.chunks(1).map(hex::encode).collect();
    kind.build(groups.join(":"), vec![SqlValue::Bytes(bytes.into())])
}

fn parse_mac_address(text: &str, kind: StructuredType) -> Option<SqlValue> {
    let mut bytes = hex::decode(text.replace([':', '-', '.'], "")).ok()?;
    match (kind, bytes.len()) {
        (StructuredType::MacAddress, 6) | (StructuredType::MacAddress8, 8) => {}
        // EUI-64 extends an address of 6 bytes in its middle.
        (StructuredType::MacAddress8, 6) => {
            bytes.insert(3, 0xff);
            bytes.insert(4, 0xfe);
        }
        _ => return None,
    }
    Some(build_mac_address(bytes, kind))
}

/// Converts a `macaddr8` that extends a `macaddr` back to that.
pub(crate) fn narrow_mac_address(address: &StructuredValue) -> SqlResult<SqlValue> {
    let &[a, b, c, 0xff, 0xfe, d, e, f] = address.parts[0].bytes() else {
        bail!(
            sqlstate::NUMERIC_VALUE_OUT_OF_RANGE,
            "macaddr8 data out of range to convert to macaddr"
        )
    };
    Ok(build_mac_address(vec![a, b, c, d, e, f], StructuredType::MacAddress))
}

/// Reads an IP address with an optional prefix length, in PostgreSQL's syntax.
pub(crate) fn parse_network(text: &str) -> Option<IpNet> {
    let Some((address, prefix)) = text.split_once('/') else {
        return text.parse::<IpAddr>().ok().map(IpNet::from);
    };
    let prefix_bits = prefix.parse::<u8>().ok()?;
    // A network such as `10.1/16` can omit the bytes after its prefix.
    let expand = || -> Option<IpAddr> {
        let bytes = address.split('.').count();
        let padding = ".0".repeat(4_usize.checked_sub(bytes)?);
        if usize::from(prefix_bits) / 8 > bytes {
            return None;
        }
        format!("{address}{padding}").parse().ok()
    };
    IpNet::new(address.parse::<IpAddr>().ok().or_else(expand)?, prefix_bits).ok()
}

pub(crate) fn address_to_number(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(v4) => v4.to_bits().into(),
        IpAddr::V6(v6) => v6.to_bits(),
    }
}

/// The value of type `inet`, or the network as a `cidr`.
pub(crate) fn build_network(network: IpNet, kind: StructuredType) -> SqlValue {
    let network = if kind == StructuredType::Cidr { network.trunc() } else { network };
    let width = network.max_prefix_len();
    let text = if kind == StructuredType::Inet && network.prefix_len() == width {
        network.addr().to_string()
    } else {
        network.to_string()
    };
    // Sorts by family, network, prefix length and address. `Uuid` only serves as a 128-bit value,
    // in which the address is aligned with the most significant bit.
    let align = |address| (address_to_number(address) << (128 - width)).to_be_bytes();
    let parts = vec![
        SqlValue::Int(width.into()),
        SqlValue::Uuid(align(network.network())),
        SqlValue::Int(network.prefix_len().into()),
        SqlValue::Uuid(align(network.addr())),
    ];
    kind.build(text, parts)
}
