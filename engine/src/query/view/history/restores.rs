//! Distinguishes this cluster's revisions from those of a cluster whose backup it was restored
//! from.
//!
//! A restore skips a large, random number of revisions and records the gap. Whatever the former
//! cluster wrote after the backup has a revision in that gap. Another restore of the same backup
//! has its revisions either in the gap or far ahead of this cluster's.

use aerodb_proto::RevisionGaps;
use prost::Message;

use crate::query::view::{QueryError, StateView};
use crate::storage::error::Error;
use crate::storage::state::keys;

/// A revision that is more than this far ahead of this node is assumed to come from another
/// cluster. If the node really lags that much, the only cost is that clients reload their data.
const LAG_REVISIONS_MAX: u64 = 1 << 21;

/// Which cluster a client's revision comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RevisionOrigin {
    /// This cluster. It may not have reached the revision yet.
    Own,
    /// A former cluster, whose state at that revision is part of this cluster's history.
    Inherited,
    /// Another cluster, which had writes at that revision that this one lacks.
    Discarded,
}

impl StateView {
    /// Classifies the revision from which a client wants to resume.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn find_revision_origin(&self, revision: u64) -> Result<RevisionOrigin, QueryError> {
        // Epoch 0 means that the cluster was never restored. Revision 0 is the empty state, which
        // all clusters share.
        if self.epoch() == 0 || revision == 0 {
            return Ok(RevisionOrigin::Own);
        }
        let gaps = self.read_revision_gaps()?.gaps;
        let is_skipped = gaps.iter().any(|gap| gap.after < revision && revision < gap.before);
        if is_skipped || revision > self.revision() + LAG_REVISIONS_MAX {
            Ok(RevisionOrigin::Discarded)
        } else if gaps.iter().any(|gap| revision <= gap.after) {
            Ok(RevisionOrigin::Inherited)
        } else {
            Ok(RevisionOrigin::Own)
        }
    }

    pub(crate) fn read_revision_gaps(&self) -> Result<RevisionGaps, Error> {
        let stored = self.statistic(keys::REVISION_GAPS)?.unwrap_or_default();
        RevisionGaps::decode(&*stored).map_err(|error| Error::malformed("the revision gaps", error))
    }
}
