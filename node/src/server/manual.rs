//! The manual that nodes serve.

/// The path below `docs/` and the content of each page. The build script lists them.
pub(super) static PAGES: &[(&str, &str)] = &include!(concat!(env!("OUT_DIR"), "/manual.rs"));
