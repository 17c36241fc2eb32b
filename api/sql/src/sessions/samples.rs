//! Reads the current rows of a table for a `DO` block whose definitions depend on them.

use std::sync::Arc;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::sql::note_audited_reads;
use aerodb_api_core::state::ApiState;
use aerodb_ddl::RowSampler;
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::TableDefinition;
use aerodb_engine::sql::{SqlReadContext, quote_always};
use aerodb_proto as proto;

/// The rows of one table that a block sees while it is planned.
const SAMPLE_ROWS_MAX: usize = 10_000;

/// A sample only predicts what the block's query returns, and the migration verifies the result.
/// So a table that cannot be read counts as empty.
pub(crate) fn create_sampler(
    state: &ApiState,
    caller: &Caller,
    view: &Arc<StateView>,
) -> Arc<RowSampler> {
    let state = state.clone();
    let caller = caller.clone();
    let view = view.clone();
    Arc::new(move |table| read_sample(&state, &caller, &view, table).unwrap_or_default())
}

fn read_sample(
    state: &ApiState,
    caller: &Caller,
    view: &StateView,
    wanted: &TableDefinition,
) -> Option<Vec<Vec<Option<String>>>> {
    let stored = view.sql_schema().catalog().table(&wanted.schema, &wanted.name)?;
    let columns = wanted.columns.iter().map(|column| match stored.row_type.find(&column.name) {
        Some(_) => format!("{}::text", quote_always(&column.name)),
        None => "null::text".to_owned(),
    });
    let columns = columns.collect::<Vec<_>>().join(", ");
    let schema = quote_always(&wanted.schema);
    let name = quote_always(&wanted.name);
    let query = format!("select {columns} from {schema}.{name} limit {SAMPLE_ROWS_MAX}");
    let who = caller.who(view).ok()?;
    let now_ms = state.now_ms();
    let context =
        SqlReadContext { who: &who, now_ms, seed: rand::random(), is_cancelled: &|| false };
    let run = proto::RunSql { statements: vec![query], ..Default::default() };
    let outcome = view.run_sql(&run, &context).ok()?;
    note_audited_reads(state, caller, &outcome);
    serde_json::from_slice(&outcome.result.ok()?.results.first()?.json).ok()
}
