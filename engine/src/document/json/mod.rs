//! The JSON values that documents, filters and patches are made of.
//!
//! The parser is stricter than most, because silently repairing input would store something other
//! than what the client sent. It rejects duplicate keys, out-of-range numbers and unpaired
//! surrogates. Numbers keep their type (`1` and `1.0` are returned as written), but are compared by
//! value.

mod cells;
mod count;
mod decimal;
mod floats;
mod members;
mod parse;
mod path;
mod splice;
mod stored;
mod value;
mod verbatim;
mod verbatim_fields;
mod write;

#[cfg(test)]
pub(crate) mod tests;

pub use count::{count_values, has_more_items};
pub use decimal::{DecimalNumber, NumberMode};
pub use members::{MemberNames, MembersReader, parse_members};
pub use parse::{DEPTH_CEILING, EXACT, Error, JsonErrorKind, Limits, STORED, parse, parse_row};
pub use path::{FieldPath, PATH_BYTES_MAX, PATH_SEGMENTS_MAX, PathError, PathMatch, PathSegment};
pub(crate) use stored::locate_expected;
pub use stored::{RawMember, each_member, member_as_text, members_as_text};
pub use value::{JsonType, Value};
pub(crate) use verbatim::ArrayDimension;
pub use verbatim::VerbatimJson;
pub use verbatim_fields::parse_with_verbatim;

pub(crate) use crate::base::json_string::write_string;
pub(crate) use cells::convert_cell;
pub(crate) use floats::read_floats;
pub(crate) use members::unpack_members;
pub(crate) use parse::parse_restored;
pub(crate) use splice::{SpliceResult, splice};
