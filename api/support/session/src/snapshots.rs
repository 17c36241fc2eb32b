//! Implements `pg_export_snapshot` and `SET TRANSACTION SNAPSHOT`. They let several read-only
//! transactions on one node read the same state, as the workers of `pg_dump --jobs` do.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use aerodb_engine::StateView;
use aerodb_proto::IsolationLevel;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult};
use parking_lot::Mutex;

use crate::DatabaseSession;
use crate::errors::build_hinted_error;

/// The snapshots that this node has exported, by identifier. The references are weak, so a snapshot
/// expires when the last transaction that reads it ends.
#[derive(Default)]
pub struct ExportedSnapshots(Mutex<BTreeMap<String, Weak<StateView>>>);

impl ExportedSnapshots {
    /// Registers `snapshot`, and returns its identifier. The identifier is random so that it cannot
    /// be guessed, because it gives access to a past state.
    pub fn export(&self, snapshot: &Weak<StateView>) -> String {
        let mut snapshots = self.0.lock();
        snapshots.retain(|_, known| known.strong_count() > 0);
        if let Some((id, _)) = snapshots.iter().find(|(_, known)| known.ptr_eq(snapshot)) {
            return id.clone();
        }
        let id = format!("{:032X}", rand::random::<u128>());
        snapshots.insert(id.clone(), snapshot.clone());
        id
    }

    fn find(&self, id: &str) -> Option<Arc<StateView>> {
        self.0.lock().get(id)?.upgrade()
    }
}

impl DatabaseSession {
    pub(crate) fn import_snapshot(&mut self, id: &str) -> SqlResult<()> {
        let transaction = &self.transaction;
        if transaction.has_queried
            || transaction.leader.is_some()
            || !transaction.savepoints.is_empty()
        {
            let message = "SET TRANSACTION SNAPSHOT must be called before any query";
            return Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, message));
        }
        if self.isolation() == IsolationLevel::ReadCommitted || self.may_write_later() {
            let message = "importing a snapshot into this transaction is not supported";
            let hint = "Start it with BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY.";
            return Err(build_hinted_error(sqlstate::FEATURE_NOT_SUPPORTED, message, hint));
        }
        let Some(snapshot) = self.state.service::<ExportedSnapshots>().find(id) else {
            let message = format!("snapshot \"{id}\" does not exist");
            let hint = "Connect to the node that exported it, and keep that transaction open.";
            return Err(build_hinted_error(sqlstate::UNDEFINED_OBJECT, message, hint));
        };
        self.transaction.snapshot = Some(snapshot);
        self.transaction.has_queried = true;
        Ok(())
    }
}
