//! Undoes a failed migration without asking, which is safe only if no write is lost.
//!
//! A migration that has written rows or dropped a table needs its snapshot, so it is left to the
//! operator. Otherwise the earlier definitions are enough, unless a client has used the new ones.

use aerodb_api_http::error::{Code, Problem};
use aerodb_ddl::CollectionChange;
use aerodb_engine::StateView;
use aerodb_engine::column_changes::follow_field;
use aerodb_engine::sql::quote_always;
use aerodb_proto as proto;
use proto::{SqlColumn, SqlColumnSource};

use super::definitions;
use super::runner::{CurrentMigration, MigrationRunner, describe_for_audit};
use crate::base::planner_threads::run_planner;
use crate::catalog::migration_records::MigrationPhase;
use crate::catalog::{changes, stored};
use crate::online::OnlineChange;

/// How often the rows are examined while clients keep writing to them.
const ATTEMPTS_MAX: u32 = 4;

/// A table in which a revert can discard or invalidate what clients have written.
struct EndangeredTable {
    collection: String,
    /// Returns a string if a row is affected.
    query: String,
}

impl MigrationRunner<'_> {
    /// Leaves the migration unfinished if it cannot be undone safely.
    pub(super) async fn abandon(&self, version: &str) -> Result<(), Problem> {
        for attempt in 0..ATTEMPTS_MAX {
            let Some(current) = self.read_current(version).await? else { return Ok(()) };
            let progress = &current.run.progress;
            if !progress.has_changes {
                return self.submit(current.run.remove()?).await;
            }
            let needs_snapshot = progress.has_writes && !current.run.only_drops_columns;
            if needs_snapshot || progress.phase == MigrationPhase::Reverting {
                return Ok(());
            }
            // Tables that nobody has written to need no scan, however large they are.
            match self.undo_definitions(&current, attempt > 0).await {
                Err(problem) if problem.code() == Code::Conflict => {}
                result => return result,
            }
        }
        Ok(())
    }

    /// Fails with `conflict` if an endangered table was written after its rows were examined, or,
    /// without `examines_rows`, after the migration started.
    async fn undo_definitions(
        &self,
        current: &CurrentMigration,
        examines_rows: bool,
    ) -> Result<(), Problem> {
        let state = self.state.clone();
        let planned = current.clone();
        let (list, endangered) = run_planner(self.state, self.caller, move || {
            let CurrentMigration { view, run, plan } = &planned;
            let start = plan.start_revision;
            let plan = definitions::plan_revert(view, plan, run, false)?;
            // A table that gets its name back replaces the one that has taken it.
            let renamed = plan.collections.iter().filter(|it| it.renamed_from.is_some());
            let replaced = renamed.map(|it| CollectionChange {
                name: it.name.clone(),
                before: it.before.clone(),
                ..Default::default()
            });
            let replaced: Vec<_> = replaced.collect();
            let all = plan.collections.iter().chain(&replaced);
            let endangered = all.filter_map(|it| find_danger(view, it, start));
            let parents = plan.collections.iter().flat_map(|it| list_parents(view, it));
            let endangered: Vec<_> = endangered.chain(parents).collect();
            Ok((changes::list_changes(&state, view, &plan)?, endangered))
        })
        .await?;
        let CurrentMigration { view, run, plan } = current;
        for table in endangered.iter().filter(|_| examines_rows) {
            // A query that fails proves nothing.
            if !matches!(self.query_string(table.query.clone()).await, Ok(None)) {
                return Ok(());
            }
        }
        let conditions = proto::ApplyMigration {
            statements: definitions::list_sequence_restores(view, plan, run)?,
            unchanged_collections: endangered.into_iter().map(|it| it.collection).collect(),
            checked_revision: if examines_rows { view.revision() } else { plan.start_revision },
            ..Default::default()
        };
        let change = OnlineChange { changes: list, record: run.remove()?, additions: conditions };
        let detail = describe_for_audit(&run.progress);
        let reverted = change.commit(self.state, self.caller, "sql_migration_reverted", detail);
        self.wait_for_constraints(&reverted.await?).await
    }
}

/// The tables that a restored foreign key refers to. Any write may have removed a referenced row.
fn list_parents(view: &StateView, change: &CollectionChange) -> Vec<EndangeredTable> {
    let Some((before, after)) = change.before.as_ref().zip(change.after.as_ref()) else {
        return Vec::new();
    };
    let references = after.references.iter().filter(|it| !before.references.contains(it));
    let live = view.collection(&change.name);
    let known = live.as_ref().and_then(|it| it.sql_table.as_deref());
    let keys = change.table.iter().flat_map(|it| &it.foreign_keys);
    let keys = keys.filter(|key| known.is_none_or(|it| !it.foreign_keys.contains(key)));
    let names = references.map(|it| it.collection.as_str());
    let names = names.chain(keys.map(|it| it.collection.as_str()));
    let query = "select 'affected'::text";
    names
        .map(|name| EndangeredTable { collection: name.to_owned(), query: query.to_owned() })
        .collect()
}

/// `change` is a part of the revert to the revision `start`.
fn find_danger(view: &StateView, change: &CollectionChange, start: u64) -> Option<EndangeredTable> {
    change.before.as_ref()?;
    let collection = view.collection(change.stored_name())?;
    let live = collection.sql_table.as_deref()?;
    let find_current = |earlier: &SqlColumn| {
        let name = follow_field(&collection, &earlier.name, start)?;
        live.columns.iter().find(|now| now.name == name)
    };
    // A row that was written under looser rules need not satisfy the earlier ones.
    let earlier = change.table.as_ref().filter(|earlier| {
        !(stored::is_drop(change) || change.is_recreated || change.adds_constraint())
            && earlier.checks.iter().all(|it| live.checks.contains(it))
            && earlier.foreign_keys.iter().all(|it| live.foreign_keys.contains(it))
            && earlier.columns.iter().all(|it| find_current(it).is_some_and(|now| implies(now, it)))
    });
    let conditions: Vec<String> = match earlier {
        Some(earlier) => {
            let kept: Vec<_> = earlier.columns.iter().filter_map(find_current).collect();
            live.columns
                .iter()
                .filter(|it| !kept.contains(it))
                .filter_map(render_is_assigned)
                .collect()
        }
        None => vec!["true".to_owned()],
    };
    if conditions.is_empty() {
        return None;
    }
    let table = view.sql_schema().table(collection.id).map(|it| &it.table.definition);
    // Without a name the query fails, which counts as an affected row.
    let name = table.map(|it| format!("{}.{}", quote_always(&it.schema), quote_always(&it.name)));
    let name = name.unwrap_or_default();
    let condition = conditions.join(" or ");
    let query = format!("select 'affected'::text from {name} where {condition} limit 1");
    Some(EndangeredTable { collection: collection.name.clone(), query })
}

/// Whether every value of the column `now` is valid for its `earlier` definition.
fn implies(now: &SqlColumn, earlier: &SqlColumn) -> bool {
    (&now.sql_type, &now.enum_labels) == (&earlier.sql_type, &earlier.enum_labels)
        && (now.not_null || !earlier.not_null)
}

/// The condition that a client has chosen the value of `column`. `None` if it cannot.
fn render_is_assigned(column: &SqlColumn) -> Option<String> {
    let SqlColumn { name, sql_type, expression, .. } = column;
    let name = quote_always(name);
    match column.source() {
        SqlColumnSource::Generated => None,
        SqlColumnSource::Default if !expression.is_empty() => {
            Some(format!("{name}::text is distinct from (({expression})::{sql_type})::text"))
        }
        _ => Some(format!("{name} is not null")),
    }
}
