//! The select policies on `storage.buckets`, which let users list and read buckets.

use aerodb_api_core::caller::Caller;
use aerodb_api_core::sql::{SqlMode, SqlRequest, run_sql};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_engine::credential::AccessOperation;
use aerodb_engine::sql::BUCKET_POLICY_FUNCTION;
use aerodb_proto::RunSql;
use serde_json::{Value, json};

use super::bucket::{BUCKETS, Bucket};
use super::error::StorageResult;
use super::files::FileAccess;

/// Passes the buckets to the query.
const ROWS_SETTING: &str = "aerodb.buckets";

/// Refuses a caller whose role lacks `USAGE` on the schema `storage`.
pub(super) async fn check_schema_usage(state: &ApiState, caller: &Caller) -> StorageResult<()> {
    if caller.is_bound_by_policies() {
        let (view, _) = FileAccess::new(state, caller).read().await?;
        view.check_privilege(BUCKETS.name, &caller.who(&view)?, AccessOperation::Select)?;
    }
    Ok(())
}

/// Whether such policies decide which buckets `caller` sees.
pub(super) fn has_bucket_policies(state: &ApiState, caller: &Caller) -> bool {
    let (schema, name) = BUCKET_POLICY_FUNCTION;
    caller.is_bound_by_policies() && state.catalog().sql().has_function(schema, name)
}

fn describe_row(bucket: &Bucket) -> Value {
    let mut row = bucket.bucket_json();
    let owner = row["owner"].take();
    row["owner_id"] = json!(owner.as_str().filter(|it| !it.is_empty()));
    row["owner"] = json!(owner.as_str().filter(|it| uuid::Uuid::parse_str(it).is_ok()));
    row["avif_autodetection"] = false.into();
    row
}

/// Those of `buckets` that the policies admit.
pub(super) async fn filter_buckets(
    state: &ApiState,
    caller: &Caller,
    mut buckets: Vec<Bucket>,
) -> Result<Vec<Bucket>, Problem> {
    let (schema, name) = BUCKET_POLICY_FUNCTION;
    let call = format!("{schema}.{name}(current_setting('{ROWS_SETTING}')::jsonb)");
    let mut settings = caller.request_settings.as_deref().cloned().unwrap_or_default();
    settings.insert(
        ROWS_SETTING.to_owned(),
        Value::from_iter(buckets.iter().map(describe_row)).to_string(),
    );
    let statements = vec![format!("select {call} as ids")];
    let sql = RunSql { statements, settings, is_generated: true, ..RunSql::default() };
    let request = SqlRequest { mode: SqlMode::ReadOnly, ..SqlRequest::new(sql) };
    let result = run_sql(state, caller, request).await?.results.results.pop().unwrap_or_default();
    let rows: Value = serde_json::from_slice(&result.json).map_err(Problem::internal)?;
    buckets.retain(|bucket| {
        rows[0]["ids"].as_array().is_some_and(|ids| ids.iter().any(|id| *id == *bucket.id))
    });
    Ok(buckets)
}
