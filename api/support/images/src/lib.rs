//! Decodes, resizes and encodes images in bounded memory.
//!
//! The image libraries are generic, so their code is compiled in the crate that calls them. This
//! crate depends on nothing else in AeroDB, so that it is rarely compiled again.

mod read;
mod scale;

pub use scale::{PreviewError, PreviewFit, PreviewFormat, PreviewPlan, PreviewRequest};
