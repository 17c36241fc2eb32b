//! Restores the SQL definitions and sequence values of collections, for `restore --into`.

use std::collections::BTreeMap;

use aerodb_api::SqlBackupScripts;
use aerodb_engine::StateView;
use aerodb_engine::sql::{RowLayout, SQL_COLLECTION};
use aerodb_proto::{Collection, SqlSequence};
use serde_json::{Value, json};

use super::reference_order::RestoredCollection;
use crate::shared::client::{ApiRequest, ClusterClient};

/// Whether `CREATE TABLE` created the collection.
pub(super) fn is_sql_table(collection: &Collection) -> bool {
    collection.sql_table.as_ref().is_some_and(|table| !table.columns.is_empty())
}

/// Fails if the backup's rows do not fit a table that the cluster already has.
pub(super) async fn check_existing_tables(
    client: &ClusterClient,
    collections: &[RestoredCollection],
) -> anyhow::Result<()> {
    let layouts = collections.iter().filter_map(|found| {
        Some((found.name.clone(), RowLayout::of(found.source.sql_table.as_deref())?))
    });
    let layouts: BTreeMap<_, _> = layouts.collect();
    if !layouts.is_empty() {
        let request = SqlBackupScripts::for_checking(layouts);
        client.send(&ApiRequest::post("/admin/sql/restore").json(&request)?).await?;
    }
    Ok(())
}

/// Creates the tables and triggers of `collections`, with the definitions that they use.
pub(super) async fn restore_definitions(
    client: &ClusterClient,
    backup: &StateView,
    collections: &[&str],
) -> anyhow::Result<()> {
    if let Some(scripts) = SqlBackupScripts::read(backup, collections) {
        client.send(&ApiRequest::post("/admin/sql/restore").json(&scripts)?).await?;
    }
    Ok(())
}

/// Advances the sequences that `collections` use to their values in the backup, so that new rows do
/// not get the numbers of restored ones. A sequence never moves back.
pub(super) async fn restore_sequences(
    client: &ClusterClient,
    backup: &StateView,
    collections: &[&str],
) -> anyhow::Result<()> {
    let scripts = SqlBackupScripts::read(backup, collections);
    let (Some(scripts), Some(values)) = (scripts, backup.system_collection(SQL_COLLECTION)) else {
        return Ok(());
    };
    let present: Value = client.send(&ApiRequest::get("/admin/sql/definitions")).await?.json()?;
    let tables = collections.iter().filter_map(|name| backup.collection(name)?.sql_table.clone());
    let columns: Vec<_> = tables.flat_map(|table| table.columns).collect();
    for sequence in backup.sql_definitions().sequences {
        let SqlSequence { schema, name, .. } = &sequence;
        let mut known = present["sequences"].as_array().into_iter().flatten();
        // The statements do not name the sequence of a `serial` or identity column.
        let is_used = scripts.uses(name) || columns.iter().any(|it| it.expression.contains(name));
        if !is_used || !known.any(|it| it["schema"] == *schema && it["name"] == *name) {
            continue;
        }
        let Some(stored) = backup.get(&values, &format!("{schema}.{name}"))? else { continue };
        let Some(last) = serde_json::from_slice::<Value>(&stored.body)?["last"].as_i64() else {
            continue;
        };
        let body = json!({ "sql": build_advance(&sequence, last) });
        client.send(&ApiRequest::post("/admin/sql").json(&body)?).await?;
    }
    Ok(())
}

fn build_advance(sequence: &SqlSequence, last: i64) -> String {
    let [schema, name] = [&sequence.schema, &sequence.name].map(|name| name.replace('"', "\"\""));
    let name = format!("\"{schema}\".\"{name}\"").replace('\'', "''");
    let further = if sequence.increment < 0 { "least" } else { "greatest" };
    format!("select setval('{name}', {further}(nextval('{name}'), {last}))")
}
