//! Which log lines a node writes, and for how long it writes more of them.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Applies a filter such as `info,aerodb_raft=debug`; says why it cannot.
type ApplyFilter = dyn Fn(&str) -> Result<(), String> + Send + Sync;

/// The log level of a node, which can be raised for a while. Cheap to clone.
#[derive(Clone, Default)]
pub struct LogLevelControl(Option<Arc<LogLevelState>>);

struct LogLevelState {
    usual: String,
    apply: Box<ApplyFilter>,
    raised: Mutex<RaisedLevel>,
}

#[derive(Default)]
struct RaisedLevel {
    /// Tells a change from those before it.
    number: u64,
    filter: Option<(String, u64)>,
}

/// The log level of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LogLevelStatus {
    /// A level, or levels by module, such as `info,aerodb_raft=debug`.
    pub level: String,
    /// When a temporary level expires, in milliseconds since the epoch. Null for the configured
    /// level.
    pub until_ms: Option<u64>,
}

impl fmt::Debug for LogLevelControl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LogLevelControl").field(&self.status()).finish()
    }
}

impl LogLevelControl {
    /// A node that logs by the filter `usual`, and by another one after `apply`.
    pub fn new(
        usual: String,
        apply: impl Fn(&str) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        let state = LogLevelState { usual, apply: Box::new(apply), raised: Mutex::default() };
        Self(Some(Arc::new(state)))
    }

    /// The level that is in force.
    pub fn status(&self) -> LogLevelStatus {
        let Some(state) = &self.0 else { return LogLevelStatus::default() };
        match &state.raised.lock().filter {
            Some((level, until_ms)) => {
                LogLevelStatus { level: level.clone(), until_ms: Some(*until_ms) }
            }
            None => LogLevelStatus { level: state.usual.clone(), until_ms: None },
        }
    }

    /// Logs by `filter` until [`Self::restore`] is called with the number that this returns.
    ///
    /// # Errors
    /// When the filter cannot be read: why.
    pub fn override_level(&self, filter: &str, until_ms: u64) -> Result<u64, String> {
        let Some(state) = &self.0 else {
            return Err("cannot change the log level because logging is not enabled on this node"
                .to_owned());
        };
        let mut raised = state.raised.lock();
        (state.apply)(filter)?;
        raised.number += 1;
        raised.filter = Some((filter.to_owned(), until_ms));
        Ok(raised.number)
    }

    /// Returns to the usual level; with a number only if nothing has changed since.
    pub fn restore(&self, number: Option<u64>) {
        let Some(state) = &self.0 else { return };
        let mut raised = state.raised.lock();
        if number.is_none_or(|number| number == raised.number) && raised.filter.take().is_some() {
            // It was in force before.
            let _ = (state.apply)(&state.usual);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_level_returns_by_itself_unless_it_was_changed_again() {
        let applied = Arc::new(Mutex::new(Vec::new()));
        let seen = applied.clone();
        let control = LogLevelControl::new("info".into(), move |filter| {
            if filter == "loud" {
                return Err("no such level".into());
            }
            seen.lock().push(filter.to_owned());
            Ok(())
        });
        assert!(control.override_level("loud", 5).is_err());
        assert_eq!(control.status(), LogLevelStatus { level: "info".into(), until_ms: None });
        let first = control.override_level("debug", 5).unwrap();
        let second = control.override_level("warn", 9).unwrap();
        control.restore(Some(first));
        assert_eq!(control.status(), LogLevelStatus { level: "warn".into(), until_ms: Some(9) });
        control.restore(Some(second));
        control.restore(None);
        assert_eq!(*applied.lock(), ["debug", "warn", "info"]);
    }
}
