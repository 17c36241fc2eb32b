//! Tests that all kinds of scans find the same documents.

use crate::query::view::tests::*;

mod adaptive;
mod gathered;
mod index_only;
mod parts;
