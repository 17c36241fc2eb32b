//! Scenario tests of decide (see [`crate::testing::check`]). A test of one of the nine rules in
//! `docs/design/replication.md` names the code that enforces the rule, without which it fails.

use std::sync::Arc;

use aerodb_proto as proto;
use prost::Message;
use proto::command::Op;
use proto::{Command, Outcome, Refusal};

use super::*;
use crate::Limits;
use crate::apply::ApplyResult;
use crate::catalog::API_KEYS;
use crate::query::view;
use crate::storage::state::record::DocumentRecord;
use crate::testing::{SeededRandom, TestEngine, TestLeader, check, check_with, outcome, put, show};

impl Decider {
    /// Adds or removes an API key in the overlay, as a pending command would.
    pub(crate) fn note_key(&mut self, secret: &str, known: bool) {
        let (revision, created_ms) = (self.revision, self.times.clock_ms);
        let document = DocumentRecord {
            revision,
            created_ms,
            reserved_xmin: 0,
            body: bytes::Bytes::from_static(b"{}").into(),
        };
        self.overlay.stage_document(
            API_KEYS,
            &view::api_key_id(secret),
            None,
            known.then_some(document),
        );
        self.overlay.commit(self.next_seq(), revision);
    }
}

mod access;
mod audit;
mod backup_documents;
mod batched;
mod commands;
mod date_times;
mod definitions;
mod delays;
mod detached;
mod disk_space;
mod idempotency;
mod lacking;
mod levels;
mod quota;
mod rules;
mod sessions;
mod snapshots;
mod sql_host;
mod sql_transactions;
mod transactions;
mod triggers;
mod work_limits;
