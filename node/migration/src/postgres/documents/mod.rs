//! Rows as documents.

mod array;
mod changes;
mod ids;
mod time;
mod value;
mod writer;

pub(crate) use array::{ArrayItem, array_items};
pub(crate) use changes::{changed_values, describe_unchecked_values};
pub(crate) use time::date_time;
pub(crate) use writer::DocumentWriter;
