//! Ends a session whose login has been revoked, or has expired.

use std::time::Duration;

use aerodb_api_core::caller::state_position;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult};

use super::{DatabaseSession, convert_problem};

/// How soon a connection ends after its login has been revoked.
const LOGIN_CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl DatabaseSession {
    /// Checks the login on this node. Reads and the leader check it again in their own state.
    pub(super) fn check_login(&mut self) -> SqlResult<()> {
        let confirmed = self.state.local().and_then(|view| {
            let position = Some(state_position(&view));
            if self.login_confirmed_at != position {
                self.caller.confirm(&view)?;
                self.login_confirmed_at = position;
            }
            Ok(())
        });
        confirmed.map_err(|problem| self.report_problem(&problem))
    }

    /// Completes when the login can no longer be confirmed, whatever the session is doing.
    pub fn watch_login(&self) -> impl Future<Output = SqlError> + use<> {
        let state = self.state.clone();
        let caller = self.caller.clone();
        async move {
            loop {
                tokio::time::sleep(LOGIN_CHECK_INTERVAL).await;
                match state.local().and_then(|view| caller.confirm(&view)) {
                    Ok(()) => {}
                    Err(problem) if problem.status() == 401 => return convert_problem(&problem),
                    // A commit may be in progress, so the error must not suggest a retry.
                    Err(problem) => {
                        return SqlError::new(sqlstate::CONNECTION_FAILURE, problem.detail());
                    }
                }
            }
        }
    }
}
