//! Ends a session whose login has been revoked, or has expired.

use std::time::Duration;

use aerodb_api_core::caller::state_position;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult};

use crate::{DatabaseSession, convert_problem};

/// How often the login is checked. This bounds how long a connection outlives its revocation.
const LOGIN_CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl DatabaseSession {
    /// Fails if the login is no longer valid in this node's state. The check is skipped if the
    /// state has not changed since the last one. This node may lag, so reads and the leader check
    /// the login again in the state that they use.
    pub(crate) fn check_login(&mut self) -> SqlResult<()> {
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

    /// Polls the login in the background, and completes with the error that ends the session once
    /// the login is invalid or cannot be checked.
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
