//! Tests of the program as scripts and operators see it, in one program, which links once.

// Tests measure real time and stop at the first surprise.
#![allow(clippy::disallowed_methods, clippy::unwrap_used)]

mod cli;
mod cluster_init;
mod deployment;
mod manual;
mod modules;
mod profiles;
mod quickstart;
// Its function is public because `cluster-tests` exports it.
#[allow(unreachable_pub)]
#[path = "../../../cluster-tests/src/skip.rs"]
mod skip;
mod starting;
mod supervisor;
mod terminal;
mod terminology;
mod texts;
