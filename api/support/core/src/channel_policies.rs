//! Authorizes private realtime channels: evaluates the SQL policies on `realtime.messages` for one
//! caller and topic.

use aerodb_engine::sql::{CHANNEL_POLICY_FUNCTION, SqlReadContext, quote_string};
use aerodb_proto::RunSql;

use crate::caller::Caller;
use crate::state::ApiState;
use aerodb_api_http::error::Problem;

/// What the policies allow. Each pair is for broadcasts and for presence.
#[derive(Clone, Copy, Debug)]
pub struct ChannelVerdict {
    /// Whether the caller can receive `[broadcasts, presence]`.
    pub receives: [bool; 2],
    /// Whether the caller can send `[broadcasts, presence]`.
    pub sends: [bool; 2],
    /// Whether `_messages` has policies too.
    pub has_native_policies: bool,
}

/// Returns `None` if no such policy exists or the caller bypasses policies. A policy that raises an
/// error denies access.
///
/// # Errors
/// If the node cannot run the query.
pub async fn evaluate_channel_policies(
    state: &ApiState,
    caller: &Caller,
    topic: &str,
) -> Result<Option<ChannelVerdict>, Problem> {
    let (view, (schema, name)) = (state.local()?, CHANNEL_POLICY_FUNCTION);
    if !caller.is_bound_by_policies() || !view.sql_schema().has_function(schema, name) {
        return Ok(None);
    }
    let (who, now_ms, topic) = (caller.who(&view)?, state.now_ms(), quote_string(topic));
    let native = view.system_collection("_messages");
    let has_native_policies = native.is_some_and(|collection| !collection.policies.is_empty());
    let run = move |is_cancelled: &(dyn Fn() -> bool + Sync)| {
        let context = SqlReadContext { who: &who, now_ms, seed: rand::random(), is_cancelled };
        let evaluate = |operation: &str| {
            let test = |kind: &str| {
                format!("select 1 where {schema}.{name}({topic}, '{kind}', '{operation}')")
            };
            let setting = format!("select pg_catalog.set_config('realtime.topic', {topic}, true)");
            let statements = vec![setting, test("broadcast"), test("presence")];
            let sql = RunSql { statements, is_generated: true, ..RunSql::default() };
            view.run_sql(&sql, &context).map(|outcome| {
                let results = outcome.result.map(|it| it.results).unwrap_or_default();
                [1_usize, 2].map(|at| results.get(at).is_some_and(|result| result.row_count == 1))
            })
        };
        evaluate("select").and_then(|receives| {
            evaluate("insert").map(|sends| ChannelVerdict { receives, sends, has_native_policies })
        })
    };
    state.blocking_of(Some(caller), run).await.map(Some)
}
