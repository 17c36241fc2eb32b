//! Until when the log archive reaches while its target does not take it. Only the leader sends the
//! log, but any node is asked, and another one may lead before the target is back: so it is a
//! document.

use std::time::Duration;

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use serde::{Deserialize, Serialize};

use super::plan::PLAN;
use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// Beside the plan.
const ID: &str = "archive";
/// Shorter delays are not written down.
const DELAY_MIN: Duration = Duration::from_secs(60);

/// A log archive that is behind.
#[derive(Serialize, Deserialize)]
pub struct ArchiveDelay {
    /// The archive has what was written before, milliseconds since the epoch.
    pub(crate) archived_until_ms: u64,
}

impl ArchiveDelay {
    /// `None`: the archive is up to date.
    pub(crate) fn read(view: &StateView) -> Result<Option<Self>, Problem> {
        PLAN.get(view, ID)
    }

    /// Writes down that the archive is `behind`, or, with `None`, that it is up to date. A delay
    /// that is known keeps its beginning: a new leader does not know it.
    pub async fn note(state: &ApiState, behind: Option<Duration>) -> Result<(), Problem> {
        let write = match (Self::read(&*state.local()?)?, behind) {
            (None, Some(behind)) if behind >= DELAY_MIN => {
                let behind_ms = u64::try_from(behind.as_millis()).unwrap_or(u64::MAX);
                let archived_until_ms = state.now_ms().saturating_sub(behind_ms);
                SystemWrite::new().put(&PLAN, ID, &Self { archived_until_ms })?
            }
            (Some(_), None) => SystemWrite::new().delete(&PLAN, ID)?,
            _ => return Ok(()),
        };
        state.write_as_service(write, None).await.map(drop)
    }
}
