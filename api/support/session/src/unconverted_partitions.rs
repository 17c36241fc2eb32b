//! Delays a statement that names a partition of feature level 11 until the leader has converted it
//! to a table. For small tables, an upgrade or a restore then causes no errors.

use std::time::Duration;

use aerodb_proto::FEATURE_LEVEL_12;
use aerodb_sql::SqlResult;
use tokio::time::{Instant, sleep};

use crate::DatabaseSession;

/// How long a statement waits for the feature level, which stays low while an old node is a member.
const LEVEL_WAIT_MAX: Duration = Duration::from_secs(5);
const CONVERSION_WAIT_MAX: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl DatabaseSession {
    /// Compares only words, because a wrong guess costs nothing but the wait.
    pub(crate) fn names_unconverted_partition(&self, text: &str) -> bool {
        self.state.catalog().list_unconverted_partitions().any(|name| {
            let mut words = text.split(|it: char| !it.is_alphanumeric() && it != '_');
            words.any(|word| word.eq_ignore_ascii_case(name))
        })
    }

    /// If the wait ends first, the statement fails with an error that explains the conversion.
    pub(crate) async fn wait_for_partitions(&self, text: &str) -> SqlResult<()> {
        let start = Instant::now();
        let find_wait_max = || match self.state.handle().feature_level() {
            FEATURE_LEVEL_12.. => CONVERSION_WAIT_MAX,
            _ => LEVEL_WAIT_MAX,
        };
        while self.names_unconverted_partition(text) && start.elapsed() < find_wait_max() {
            self.interrupt.guard(sleep(POLL_INTERVAL)).await?;
        }
        Ok(())
    }
}
