//! Tests of document versions and change events.

use crate::query::view::tests::*;

mod transactions;
mod versions;
