//! What all of decide uses: errors, timestamps, and the parsing and patching of documents.

pub(super) mod change;
pub(super) mod error;
pub(super) mod response_size;
pub(super) mod stored;
pub(super) mod times;
