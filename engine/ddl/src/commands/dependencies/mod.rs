//! Keeps the meaning of stored SQL while the objects that it names change.
//!
//! The objects to which each definition is bound are recorded in a `graph`. A drop follows it
//! (`cascade`). After any other change, the dependents are rewritten where necessary, bound again,
//! and must resolve to the same objects (`preservation`).

mod binding;
mod cascade;
mod definitions;
mod graph;
mod preservation;

pub(crate) use definitions::{Definition, DefinitionKind};
pub(crate) use graph::SharedDependencies;
