//! Restores the SQL definitions and sequence values of collections, for `restore --into`.

use std::collections::BTreeMap;

use aerodb_api::SqlBackupScripts;
use aerodb_ddl::RestoreCheck;
use aerodb_engine::StateView;
use aerodb_engine::decide::NUMBER_MAX;
use aerodb_engine::filter::Filter;
use aerodb_engine::ids::{format_integer_id, parse_integer_id};
use aerodb_engine::json::{STORED, parse};
use aerodb_engine::order::SortOrder;
use aerodb_engine::sql::interpreter::CodeFacts;
use aerodb_engine::sql::{RowLayout, SQL_COLLECTION, quote_always, quote_string};
use aerodb_engine::view::ListQuery;
use aerodb_proto::{Collection, SqlSequence};
use serde_json::{Value, json};

use super::reference_order::RestoredCollection;
use crate::shared::client::{ApiRequest, ClusterClient};

const RESTORE_PATH: &str = "/admin/sql/restore";

/// Whether `CREATE TABLE` created the collection.
pub(super) fn is_sql_table(collection: &Collection) -> bool {
    collection.is_sql_table()
}

async fn send_scripts(client: &ClusterClient, scripts: &SqlBackupScripts) -> anyhow::Result<()> {
    client.send(&ApiRequest::post(RESTORE_PATH).json(scripts)?).await?;
    Ok(())
}

/// Fails if the backup's rows do not fit a table that the cluster already has.
pub(super) async fn check_existing_tables(
    client: &ClusterClient,
    backup: &StateView,
    collections: &[RestoredCollection],
) -> anyhow::Result<()> {
    let layouts = collections.iter().filter_map(|found| {
        Some((found.name.clone(), RowLayout::of_backup(&found.source, backup.revision())?))
    });
    let layouts: BTreeMap<_, _> = layouts.collect();
    if layouts.is_empty() {
        return Ok(());
    }
    send_scripts(client, &SqlBackupScripts::for_checking(layouts)).await
}

/// The constraints of the restored tables that their rows have bypassed. `is_created` says whether
/// the restore has created a collection.
pub(super) async fn list_checks(
    client: &ClusterClient,
    backup: &StateView,
    collections: &[RestoredCollection],
    is_created: impl Fn(&str) -> bool,
) -> anyhow::Result<Vec<RestoreCheck>> {
    // A new copy has no such constraints.
    let tables = collections.iter().filter(|it| it.name == it.source.name || !is_created(&it.name));
    let layouts = tables.filter_map(|found| {
        Some((found.name.clone(), RowLayout::of_backup(&found.source, backup.revision())?))
    });
    let layouts: BTreeMap<_, _> = layouts.collect();
    if layouts.is_empty() {
        return Ok(Vec::new());
    }
    let request = ApiRequest::post(RESTORE_PATH).json(&SqlBackupScripts::for_checking(layouts))?;
    let response: Value = client.send(&request).await?.json()?;
    let listed = list_items(&response["checks"]).iter().cloned().map(serde_json::from_value);
    let mut checks: Vec<RestoreCheck> = listed.collect::<Result<_, _>>()?;
    // A new table has only the backup's rows, which cannot conflict with each other.
    checks.retain(|check| check.is_foreign_key || !is_created(&check.collection));
    Ok(checks)
}

/// Creates the tables and triggers of `collections`, with the definitions that they use.
pub(super) async fn restore_definitions(
    client: &ClusterClient,
    backup: &StateView,
    collections: &[&str],
) -> anyhow::Result<()> {
    if let Some(scripts) = SqlBackupScripts::read(backup, collections) {
        send_scripts(client, &scripts).await?;
    }
    Ok(())
}

/// Creates the empty table `name` for a copy of the backup's table `source`.
pub(super) async fn create_table_copy(
    client: &ClusterClient,
    source: &Collection,
    name: &str,
) -> anyhow::Result<()> {
    let layout = RowLayout::for_copy(source).unwrap_or_default();
    send_scripts(client, &SqlBackupScripts::for_copy(name, layout)).await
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
    let columns = tables.flat_map(|table| table.columns).filter(|it| !it.expression.is_empty());
    let defaults: Vec<_> = columns.map(|it| CodeFacts::of_expression(&it.expression)).collect();
    for sequence in &backup.sql_definitions().sequences {
        let SqlSequence { schema, name, .. } = &sequence;
        let mut known = present["sequences"].as_array().into_iter().flatten();
        // The statements do not name the sequence of a `serial` or identity column.
        let is_used = scripts.uses(name) || defaults.iter().any(|it| it.can_advance(schema, name));
        if !is_used || !known.any(|it| it["schema"] == *schema && it["name"] == *name) {
            continue;
        }
        let Some(stored) = backup.get(&values, &format!("{schema}.{name}"))? else { continue };
        let Some(last) = serde_json::from_slice::<Value>(&stored.body)?["last"].as_i64() else {
            continue;
        };
        let body = json!({ "sql": build_advance(sequence, last) });
        client.send(&ApiRequest::post("/admin/sql").json(&body)?).await?;
    }
    Ok(())
}

/// The largest key of a table that its ID counter could assign. It can be above the counter, which
/// explicit keys do not advance.
pub(super) fn find_largest_key(
    backup: &StateView,
    collection: &Collection,
) -> anyhow::Result<Option<u64>> {
    let sql = backup.sql_schema();
    let Some((schema, name)) = sql.table(collection.id).and_then(|it| it.id_sequence()) else {
        return Ok(None);
    };
    let maximum = sql.find_implied_maximum(&format!("{schema}.{name}"));
    let bound = format_integer_id(maximum.unwrap_or(NUMBER_MAX.cast_signed()));
    let filter = serde_json::to_vec(&json!({ "id": { "$lte": bound } }))?;
    let query = ListQuery {
        filter: Some(Filter::parse(&parse(&filter, &STORED)?)?),
        order: SortOrder::parse("id.desc")?,
        ..ListQuery::of(1)
    };
    let page = backup.list(collection, &query, &|| false)?;
    let Some(body) = page.items.first() else { return Ok(None) };
    let row = parse(body, &STORED)?;
    Ok(row.get("id").and_then(|id| u64::try_from(parse_integer_id(id.as_str()?)?).ok()))
}

/// Advances the sequence of a deferrable primary key to `last_id`, the value of the ID counter
/// that numbered the key in the backup.
pub(super) async fn restore_key_sequence(
    client: &ClusterClient,
    collection: &RestoredCollection,
    last_id: i64,
) -> anyhow::Result<()> {
    let Some(saved) = collection.source.sql_table.as_deref() else { return Ok(()) };
    let [key] = saved.primary_key.as_slice() else { return Ok(()) };
    let present: Value = client.send(&ApiRequest::get("/admin/sql/definitions")).await?.json()?;
    let default = list_items(&present["tables"])
        .iter()
        .filter(|table| table["collection"] == collection.name)
        .flat_map(|table| list_items(&table["columns"]))
        .find(|column| column["name"] == *key)
        .and_then(|column| column["expression"].as_str());
    let Some(default) = default.map(CodeFacts::of_expression) else { return Ok(()) };
    for found in list_items(&present["sequences"]) {
        let sequence = SqlSequence {
            schema: found["schema"].as_str().unwrap_or_default().to_owned(),
            name: found["name"].as_str().unwrap_or_default().to_owned(),
            increment: found["increment"].as_i64().unwrap_or_default(),
            ..SqlSequence::default()
        };
        // Only a sequence that counts in steps of one can have been an ID counter.
        if sequence.increment == 1 && default.can_advance(&sequence.schema, &sequence.name) {
            let body = json!({ "sql": build_advance(&sequence, last_id) });
            client.send(&ApiRequest::post("/admin/sql").json(&body)?).await?;
        }
    }
    Ok(())
}

pub(super) fn list_items(array: &Value) -> &[Value] {
    array.as_array().map(Vec::as_slice).unwrap_or_default()
}

fn build_advance(sequence: &SqlSequence, last: i64) -> String {
    let name = format!("{}.{}", quote_always(&sequence.schema), quote_always(&sequence.name));
    let name = quote_string(&name);
    let further = if sequence.increment < 0 { "least" } else { "greatest" };
    format!("select setval({name}, {further}(nextval({name}), {last}))")
}
