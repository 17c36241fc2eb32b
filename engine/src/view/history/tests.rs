//! Tests of document versions and change events.

use crate::view::tests::*;

mod versions;
