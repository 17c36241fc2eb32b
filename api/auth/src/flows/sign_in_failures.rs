//! Failed sign-ins for the audit log. They are summed by account and address, and written a few at
//! a time: otherwise strangers could fill the log.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::prepare::SystemWrite;
use parking_lot::Mutex;
use serde_json::json;
use tokio::time::sleep;

use aerodb_api_core::audit::with_audit_entry_by;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// How long failures are summed.
const SUMMED_FOR: Duration =
    if cfg!(test) { Duration::from_millis(500) } else { Duration::from_secs(10) };
/// Entries of one write; what finds no room is summed in one more.
const ENTRIES_MAX: usize = 32;

/// Failures of one kind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct SignInFailure {
    /// Whose password or code was asked for: what the client said.
    pub(crate) account: String,
    /// Where the client was.
    pub(crate) address: Option<IpAddr>,
    /// The code of the refusal.
    pub(crate) code: &'static str,
}

/// Failures that are not written yet. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct SignInFailureLog(Arc<Mutex<HashMap<SignInFailure, u64>>>);

impl SignInFailureLog {
    /// Counts a failure. The first one after a while has all be written a little later.
    pub(crate) fn note(&self, state: &ApiState, failed: SignInFailure) {
        if self.count(failed) {
            let (failures, state) = (self.clone(), state.clone());
            tokio::spawn(async move {
                // A node that stops writes what it has.
                state.shutdown().run_until_cancelled(sleep(SUMMED_FOR)).await;
                if let Err(problem) = failures.write(&state).await {
                    tracing::warn!(
                        code = problem.code().name(),
                        "failed sign-ins could not be written to the audit log"
                    );
                }
            });
        }
    }

    /// Whether it is the first one.
    fn count(&self, failed: SignInFailure) -> bool {
        let mut waiting = self.0.lock();
        let is_first = waiting.is_empty();
        let has_room = waiting.len() < ENTRIES_MAX || waiting.contains_key(&failed);
        *waiting.entry(if has_room { failed } else { SignInFailure::default() }).or_default() += 1;
        is_first
    }

    async fn write(&self, state: &ApiState) -> Result<(), Problem> {
        let waiting = std::mem::take(&mut *self.0.lock());
        let mut write = SystemWrite::new();
        for (SignInFailure { account, address, code }, count) in waiting {
            let detail = json!({ "address": address, "code": code, "count": count });
            write = with_audit_entry_by(
                write,
                state.now_ms(),
                "anonymous",
                "sign_in_failed",
                &account,
                detail,
            )?;
        }
        state.write_as_service(write, None).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sign_in_failures_are_summed_and_bounded() {
        let failures = SignInFailureLog::default();
        let failed =
            |account: String| SignInFailure { account, address: None, code: "invalid_credentials" };
        assert!(failures.count(failed("ada".into())) && !failures.count(failed("ada".into())));
        for n in 0..100 {
            failures.count(failed(n.to_string()));
        }
        let waiting = failures.0.lock();
        assert_eq!((waiting.len(), waiting[&failed("ada".into())]), (ENTRIES_MAX + 1, 2));
        assert_eq!(waiting.values().sum::<u64>(), 102);
    }
}
