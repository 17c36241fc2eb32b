//! Scenario tests of decide (see [`crate::testing::check`]). A test of one of the nine rules in
//! `docs/design/replication.md` names the code that enforces the rule, without which it fails.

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

mod audit;
mod backup_documents;
mod bulk;
mod catalog_change;
mod column_changes;
mod date_times;
mod delays;
mod detached;
mod documents;
mod idempotency;
mod indexes;
mod interactive;
mod key_encodings;
mod lacking;
mod levels;
mod policies;
mod policies_model;
mod policy_statements;
mod quota;
mod references;
mod references_model;
mod rules;
mod schema;
mod sessions;
mod snapshots;
mod sql_host;
mod sql_transactions;
mod stepped;
mod system;
mod transactions;
mod triggers;
mod upserts;
mod work_limits;
