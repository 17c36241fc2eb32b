//! Changes of how long a collection keeps its history.

use serde::{Deserialize, Deserializer};
use utoipa::ToSchema;

use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// An update to a collection's history settings. Omitted fields are unchanged.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct HistoryChange {
    /// The retention period in seconds.
    pub(super) retention_seconds: Option<u64>,
    /// The maximum number of revisions to retain, counted back from the cluster's latest revision.
    /// Null means no limit.
    #[serde(default, deserialize_with = "present")]
    #[schema(value_type = Option<u64>)]
    revisions_max: Option<Option<u64>>,
    /// The maximum uncompressed size of earlier versions, change events and old index entries, in
    /// bytes. Null means no limit.
    #[serde(default, deserialize_with = "present")]
    #[schema(value_type = Option<u64>)]
    bytes_max: Option<Option<u64>>,
}

impl HistoryChange {
    /// The bounds on revisions and bytes, as commands have them: 0 for none.
    pub(super) fn bounds(&self) -> (Option<u64>, Option<u64>) {
        let number = |bound: Option<Option<u64>>| bound.map(Option::unwrap_or_default);
        (number(self.revisions_max), number(self.bytes_max))
    }
}

/// Tells null from what is absent.
fn present<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Option<u64>>, D::Error> {
    Option::deserialize(input).map(Some)
}

pub(super) fn check_history(
    history: Option<&HistoryChange>,
    state: &ApiState,
) -> Result<(), Problem> {
    let Some(history) = history else { return Ok(()) };
    let max = state.options().history_seconds_max;
    if history.retention_seconds.is_some_and(|seconds| !(1..=max).contains(&seconds)) {
        return Err(Problem::parameter(
            "/history/retention_seconds",
            format!("expected an integer from 1 to {max}"),
        ));
    }
    for (name, bound) in
        [("revisions_max", history.revisions_max), ("bytes_max", history.bytes_max)]
    {
        if bound == Some(Some(0)) {
            let what = "expected a positive integer, or null for no limit";
            return Err(Problem::parameter(&format!("/history/{name}"), what));
        }
    }
    Ok(())
}
