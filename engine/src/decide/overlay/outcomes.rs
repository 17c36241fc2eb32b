//! Keeps the outcomes and idempotency records of unapplied commands, so that a retry is recognized
//! even before the first attempt is applied.

use aerodb_proto::{IdempotencyRecord, Outcome};
use prost::Message;

use super::{Overlay, OverlayKey};
use crate::decide::base::CommandNumber;
use crate::storage::error::Error;
use crate::storage::state::keys;

impl Overlay {
    pub(in crate::decide) fn idempotency(
        &self,
        digest: &[u8],
    ) -> Result<Option<IdempotencyRecord>, Error> {
        if let Some((_, record)) = self.idempotency.get(digest) {
            return Ok(Some(record.clone()));
        }
        let bytes = self.get_meta(&keys::idempotency(digest))?;
        let record = bytes.map(|bytes| IdempotencyRecord::decode(&*bytes)).transpose();
        record.map_err(|e| Error::malformed("an idempotency record", e))
    }

    pub(in crate::decide) fn has_idempotency_capacity(&self) -> bool {
        self.idempotency_bytes < self.engine.limits().idempotency_bytes_max
    }

    /// Large results get half of the store, so that a few requests cannot fill it for everyone.
    pub(in crate::decide) fn has_capacity_for_large_result(&self) -> bool {
        self.idempotency_bytes < self.engine.limits().idempotency_bytes_max / 2
    }

    pub(in crate::decide) fn remember_idempotency(&mut self, seq: u64, record: IdempotencyRecord) {
        self.idempotency_bytes += record.encoded_len() as u64;
        self.prune_queue.push_back((seq, OverlayKey::Idempotency(record.key.to_vec())));
        self.idempotency.insert(record.key.to_vec(), (seq, record));
    }

    /// Subtracts the size of removed idempotency keys. The total is exact again in the next epoch.
    pub(in crate::decide) fn forget_idempotency(&mut self, bytes: u64) {
        self.idempotency_bytes = self.idempotency_bytes.saturating_sub(bytes);
    }

    pub(in crate::decide) fn remember_outcome(
        &mut self,
        seq: u64,
        number: CommandNumber,
        outcome: &Outcome,
    ) {
        self.prune_queue.push_back((seq, OverlayKey::Outcome((number.session, number.number))));
        self.outcomes.insert((number.session, number.number), outcome.encode_to_vec());
    }

    /// The outcome of a command that is decided and not applied yet.
    pub(in crate::decide) fn outcome(
        &self,
        number: CommandNumber,
    ) -> Result<Option<Outcome>, Error> {
        let bytes = self.outcomes.get(&(number.session, number.number));
        let outcome = bytes.map(|bytes| Outcome::decode(&**bytes)).transpose();
        outcome.map_err(|e| Error::malformed("a stored idempotent result", e))
    }
}
