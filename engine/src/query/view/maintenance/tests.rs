//! Retention and garbage collection.

use crate::query::view::tests::*;

mod collecting;
mod trigger_history;
