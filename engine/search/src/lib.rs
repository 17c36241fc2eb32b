//! Primitives for full-text, geospatial and vector search, independent of documents. Index entries
//! are derived from their output, so the same input must produce the same result in every version
//! and on every machine.

pub mod places;
pub mod text;
pub mod unicode17;
pub mod vectors;
