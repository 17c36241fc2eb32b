//! Keeps the meaning of stored SQL while the objects that it names change.
//!
//! Before a change, the definitions that it can affect are bound by the interpreter's binder. A
//! drop follows their dependencies (`cascade`). After any other change they are rewritten where
//! necessary, bound again, and must resolve to the same objects (`preservation`).

mod binding;
mod cascade;
mod definitions;
mod preservation;

pub(crate) use definitions::{Definition, DefinitionKind};
