//! Test fixtures of the engine: a node on real RocksDB that can crash, a leader whose log can
//! delay, lose and void entries, scenarios written as text, and random commands.

mod allocations;
mod catalog_changes;
mod commands;
mod layers;
mod leader;
mod node;
mod script;
mod seeds;
mod sequence;

pub(crate) use allocations::count_allocations;
pub(crate) use catalog_changes::{random_catalog_changes, together};
pub(crate) use commands::{
    IDS, SECRET, SeededRandom, ack, bootstrap, caller, command, create, create_index, create_with,
    delete, drop, drop_index, drop_policy, index_upkeep, insert, keyed, patch, patch_or_create,
    policy, put, random, relate, restore, set_schema, sign_in, snapshot, transact, upsert,
    user_caller, when,
};
pub(crate) use leader::{START_MS, TestLeader, outcome};
pub(crate) use node::{TestEngine, copy_dir, env, replay};
pub(crate) use script::{check, check_on, check_with, show};
pub(crate) use seeds::{at_least, cases, seeds};
pub(crate) use sequence::command_of;
