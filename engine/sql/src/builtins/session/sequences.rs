//! The signatures of the functions for sequences.

use std::sync::Arc;

use super::SessionFunction::{self, Sequence};
use crate::base::SqlResult;
use crate::builtins::{FunctionBody, FunctionRegistry};
use crate::value::{RowType, SqlType};

/// Implements `SELECT ... FROM sequence`, by returning the sequence's only row. User SQL cannot
/// call this function by name.
pub(crate) const READ_SEQUENCE: &str = "pg_catalog.read_sequence";

pub(crate) fn build_sequence_row_type() -> SqlResult<Arc<RowType>> {
    RowType::new(vec![
        ("last_value".to_owned(), SqlType::Int8),
        ("log_cnt".to_owned(), SqlType::Int8),
        ("is_called".to_owned(), SqlType::Bool),
    ])
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum SequenceFunction {
    Current,
    Last,
    Next,
    Set,
    ReadRow,
}

pub(super) fn register(r: &mut FunctionRegistry) {
    r.declare_volatile(
        READ_SEQUENCE,
        "text, text -> row last_value:int8 log_cnt:int8 is_called:bool",
        Sequence(SequenceFunction::ReadRow),
    );
    r.declare_volatile("currval", "regclass as text -> int8", Sequence(SequenceFunction::Current));
    r.declare_volatile("lastval", "-> int8", Sequence(SequenceFunction::Last));
    let mut add_writing = |name, signature, body: SessionFunction| {
        r.register(name, signature, FunctionBody::Session(body), |it| {
            it.is_volatile = true;
            it.is_writing = true;
        })
    };
    add_writing("nextval", "regclass as text -> int8", Sequence(SequenceFunction::Next));
    add_writing(
        "setval",
        "regclass as text, int8, bool as is_called: bool = true -> int8",
        Sequence(SequenceFunction::Set),
    );
}
