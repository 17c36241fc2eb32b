//! Below feature level 11, DDL that does not fit into one transaction runs online.

use aerodb_proto::FEATURE_LEVEL_11;
use aerodb_sql::SqlError;
use aerodb_sql::base::sqlstate;

use super::DatabaseSession;

impl DatabaseSession {
    /// Whether an autocommit statement runs online after `error`. A `DO` block must stay atomic.
    pub(super) fn should_retry_online(&self, tag: &str, error: &SqlError) -> bool {
        self.state.feature_level() < FEATURE_LEVEL_11
            && [sqlstate::PROGRAM_LIMIT_EXCEEDED, sqlstate::OUT_OF_MEMORY].contains(&error.code)
            && self.caller.is_developer()
            && tag != "DO"
            && !self.is_closed
    }
}
