//! JSON as AeroDB understands it: documents, filters and patches are values of this module.
//!
//! Strict where other readers are generous, because a database that repairs its input in silence
//! stores something else than it was given: no duplicate keys, no number that does not fit, no half
//! of a surrogate pair. Numbers keep their kind (`1` and `1.0` are written back as they came) and
//! are nevertheless compared by what they are worth.

mod count;
mod decimal;
mod floats;
mod members;
mod parse;
mod path;
mod splice;
mod stored;
mod value;
mod write;

#[cfg(test)]
pub(crate) mod tests;

pub use count::{count_values, has_more_items};
pub use decimal::{DecimalNumber, NumberMode};
pub use members::{MemberNames, MembersReader, parse_members};
pub use parse::{DEPTH_CEILING, EXACT, Error, JsonErrorKind, Limits, STORED, parse};
pub use path::{FieldPath, PATH_BYTES_MAX, PATH_SEGMENTS_MAX, PathError, PathMatch, PathSegment};
pub use stored::{RawMember, each_member, member_as_text, members_as_text};
pub use value::{JsonType, Value};

pub(crate) use floats::read_floats;
pub(crate) use splice::{SpliceResult, splice};
pub(crate) use write::write_string;
