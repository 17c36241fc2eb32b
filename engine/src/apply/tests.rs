//! Tests of A1: all replicas reach the same state, regardless of batch boundaries and crashes.

use proto::{Batch, Effect, Effects, LogId, effect::Kind};

use super::*;
use crate::testing::{
    SeededRandom, TestEngine, TestLeader, ack, command, keyed, put, random, replay,
};

mod hidden;
mod parts;
mod refuses;
mod replicas;
