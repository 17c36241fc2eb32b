//! The rows that a collection has gained since a backup, for `restore --into`. A restore to a point
//! in time removes them, and any other keeps them.
//!
//! Rows are removed by ordinary deletes, which run the actions of references. So nothing is removed
//! while a row that stays refers to it.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use aerodb_engine::StateView;
use aerodb_engine::ids::parse_integer_id;
use aerodb_engine::json::{self, Value as Document};
use aerodb_engine::order::list_sql_columns;
use aerodb_engine::sql::{quote_always, quote_string};
use aerodb_engine::view::ListQuery;
use aerodb_proto::{Collection, SqlColumn};
use anyhow::Context;
use serde_json::{Value, json};

use super::reference_order::RestoredCollection;
use super::sql::list_items;
use crate::shared::client::{ApiRequest, ClusterClient, segment};
use crate::shared::exit::UserError;
use crate::shared::keys::random_key;

/// The number of documents that are read at a time.
const PAGE_ITEMS: usize = 500;
/// The number of keys that one query looks for.
const SEARCHED_KEYS_MAX: usize = 500;
/// The size of the IDs in one delete, which are part of its URL.
const DELETED_ID_BYTES: usize = 2 << 10;
/// How long the snapshot before a restore is kept, like the cluster's automatic ones.
const SNAPSHOT_LIFETIME: jiff::SignedDuration = jiff::SignedDuration::from_hours(24);

/// What a restore does with the rows that the backup lacks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LaterRowPolicy {
    Keep,
    Remove,
}

/// A restored collection that the cluster already has.
struct ExistingCollection {
    name: String,
    source: Arc<Collection>,
    /// The IDs of the rows to remove.
    removed: BTreeSet<String>,
}

/// A native reference to an [`ExistingCollection`].
struct IncomingReference {
    collection: String,
    field: String,
    /// The position of the referenced collection.
    target: usize,
}

/// The later rows of the restored collections.
pub(super) struct LaterRows<'a> {
    client: &'a ClusterClient,
    backup: &'a StateView,
    policy: LaterRowPolicy,
    existing: Vec<ExistingCollection>,
    references: Vec<IncomingReference>,
}

impl<'a> LaterRows<'a> {
    /// Compares the cluster with the backup, and writes nothing. Fails if the restore would orphan
    /// rows of a collection that it does not restore.
    pub(super) async fn find(
        client: &'a ClusterClient,
        backup: &'a StateView,
        collections: &[RestoredCollection],
        policy: LaterRowPolicy,
    ) -> anyhow::Result<Self> {
        let listed: Value = client.send(&ApiRequest::get("/admin/collections")).await?.json()?;
        let present = list_items(&listed["items"]);
        let mut rows =
            Self { client, backup, policy, existing: Vec::new(), references: Vec::new() };
        for RestoredCollection { source, name, .. } in collections {
            if !present.iter().any(|found| found["name"] == *name) {
                continue;
            }
            let mut removed = BTreeSet::new();
            if policy == LaterRowPolicy::Remove {
                let visit = |id: &str, _: &Document| {
                    if backup.get(source, id)?.is_none() {
                        removed.insert(id.to_owned());
                    }
                    Ok(true)
                };
                visit_rows(client, name, json!({}), &["id"], visit).await?;
            }
            rows.existing.push(ExistingCollection {
                name: name.clone(),
                source: source.clone(),
                removed,
            });
        }
        for collection in present {
            for reference in list_items(&collection["references"]) {
                let target = rows.existing.iter().position(|it| reference["collection"] == it.name);
                if let Some(target) = target {
                    let field = read_string(&reference["field"]);
                    let collection = read_string(&collection["name"]);
                    rows.references.push(IncomingReference { collection, field, target });
                }
            }
        }
        for reference in
            rows.references.iter().filter(|it| rows.find_existing(&it.collection).is_none())
        {
            if rows.has_referrer(reference).await? {
                return Err(refuse_orphans(
                    &reference.collection,
                    &rows.existing[reference.target].name,
                ));
            }
        }
        rows.check_column_keys().await?;
        Ok(rows)
    }

    fn find_existing(&self, name: &str) -> Option<&ExistingCollection> {
        self.existing.iter().find(|existing| existing.name == name)
    }

    /// The number of rows to remove.
    pub(super) fn count_removed(&self) -> u64 {
        self.existing.iter().map(|existing| existing.removed.len() as u64).sum()
    }

    /// The number of rows that the backup lacks and a finished restore has kept. `restored` has the
    /// number of the backup's rows in each collection.
    pub(super) async fn count_kept(
        &self,
        restored: impl Iterator<Item = (&String, &u64)>,
    ) -> anyhow::Result<u64> {
        let mut stored = 0;
        let mut written = 0;
        for (name, count) in restored.filter(|(name, _)| self.find_existing(name).is_some()) {
            written += count;
            // The rows of a partitioned table are counted in its partitions.
            if self.existing.iter().any(|it| it.source.parent_name() == Some(name)) {
                continue;
            }
            let path = format!("/admin/collections/{}/stats", segment(name));
            let described: Value = self.client.send(&ApiRequest::get(path)).await?.json()?;
            stored += described["documents"].as_u64().unwrap_or_default();
        }
        Ok(stored.saturating_sub(written))
    }

    /// Takes the snapshot that undoes a restore into existing collections, and returns its name.
    pub(super) async fn take_snapshot(&self) -> anyhow::Result<Option<String>> {
        if self.existing.is_empty() {
            return Ok(None);
        }
        let now = jiff::Timestamp::now();
        let name = format!("before-backup-restore-{}", now.as_millisecond());
        let collections: Vec<_> = self.existing.iter().map(|existing| &existing.name).collect();
        let until = now.checked_add(SNAPSHOT_LIFETIME)?.to_string();
        let body = json!({ "name": name, "collections": collections, "until": until });
        self.client.send(&ApiRequest::post("/admin/snapshots").json(&body)?).await?;
        Ok(Some(name))
    }

    /// Whether a row that stays refers to a removed one through `reference`.
    async fn has_referrer(&self, reference: &IncomingReference) -> anyhow::Result<bool> {
        let own = self.find_existing(&reference.collection);
        let ids: Vec<_> = self.existing[reference.target].removed.iter().collect();
        for ids in ids.chunks(SEARCHED_KEYS_MAX) {
            let filter = json!({ reference.field.as_str(): { "$in": ids } });
            let is_removed =
                |id: &str, _: &Document| Ok(own.is_some_and(|it| it.removed.contains(id)));
            if !visit_rows(self.client, &reference.collection, filter, &["id"], is_removed).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Fails if a row of another table needs a key that the restore removes or overwrites, under a
    /// foreign key that is no native reference.
    async fn check_column_keys(&self) -> anyhow::Result<()> {
        if self.existing.iter().all(|existing| !existing.source.is_sql_table()) {
            return Ok(());
        }
        let request = ApiRequest::get("/admin/sql/definitions");
        let definitions: Value = self.client.send(&request).await?.json()?;
        for key in list_items(&definitions["relationships"]) {
            let child = read_string(&key["collection"]);
            let Some(parent) = self.find_existing(&read_string(&key["referenced_collection"]))
            else {
                continue;
            };
            let declared = list_sql_columns(&parent.source);
            let find = |name: &Value| declared.iter().find(|column| *name == column.name);
            let columns: Vec<_> =
                list_items(&key["referenced_columns"]).iter().filter_map(find).collect();
            let is_native = self
                .references
                .iter()
                .any(|it| it.collection == child && key["columns"] == json!([it.field]));
            let mut tables = list_items(&definitions["tables"]).iter();
            let Some(table) = tables.find(|table| table["collection"] == child) else { continue };
            if is_native || columns.is_empty() || self.find_existing(&child).is_some() {
                continue;
            }
            let quote = |name: &Value| quote_always(&read_string(name));
            let names: Vec<_> = list_items(&key["columns"]).iter().map(quote).collect();
            for keys in self.list_lost_keys(parent, &columns).await?.chunks(SEARCHED_KEYS_MAX) {
                let sql = format!(
                    "select 1 from {}.{} where ({}) in ({}) limit 1",
                    quote(&table["schema"]),
                    quote(&table["name"]),
                    names.join(", "),
                    keys.join(", ")
                );
                let request =
                    ApiRequest::read_with_body("/admin/sql").json(&json!({ "sql": sql }))?;
                let response: Value = self.client.send(&request).await?.json()?;
                if !list_items(&response["results"][0]["rows"]).is_empty() {
                    return Err(refuse_orphans(&child, &parent.name));
                }
            }
        }
        Ok(())
    }

    /// The values of `columns` that `table` has now and will lack, each as a row of SQL literals.
    async fn list_lost_keys(
        &self,
        table: &ExistingCollection,
        columns: &[&SqlColumn],
    ) -> anyhow::Result<Vec<String>> {
        let mut saved = HashSet::new();
        let mut query = ListQuery::of(PAGE_ITEMS);
        loop {
            let page = self.backup.list(&table.source, &query, &|| false)?;
            for body in &page.items {
                saved.extend(render_key(&json::parse(body, &json::STORED)?, columns));
            }
            query.cursor = page.next_cursor;
            if query.cursor.is_none() {
                break;
            }
        }
        let mut lost = Vec::new();
        let visit = |id: &str, row: &Document| {
            if self.policy == LaterRowPolicy::Remove
                || self.backup.get(&table.source, id)?.is_some()
            {
                lost.extend(render_key(row, columns).filter(|key| !saved.contains(key)));
            }
            Ok(true)
        };
        let mut fields: Vec<_> = columns.iter().map(|column| name_field(column)).collect();
        if !fields.contains(&"id") {
            fields.push("id");
        }
        visit_rows(self.client, &table.name, json!({}), &fields, visit).await?;
        Ok(lost)
    }

    /// Removes the later rows, unless a row that stays still refers to one. Then returns the name
    /// of its collection: the restore can overwrite that row first.
    pub(super) async fn remove(&self) -> anyhow::Result<Option<&str>> {
        for reference in &self.references {
            if self.has_referrer(reference).await? {
                return Ok(Some(&reference.collection));
            }
        }
        let mut batches = Vec::new();
        for existing in &self.existing {
            let mut bytes = DELETED_ID_BYTES;
            // Newer rows usually refer to older ones.
            for id in existing.removed.iter().rev() {
                if bytes >= DELETED_ID_BYTES {
                    batches.push((&existing.name, Vec::new()));
                    bytes = 0;
                }
                bytes += id.len();
                if let Some((_, ids)) = batches.last_mut() {
                    ids.push(id);
                }
            }
        }
        // A batch fails while other later rows refer to it, so it is split and retried after them.
        while !batches.is_empty() {
            let mut has_progressed = false;
            let mut failure = None;
            for (name, mut ids) in std::mem::take(&mut batches) {
                let request = ApiRequest::delete(format!("/api/{}", segment(name)))
                    .query("filter", json!({ "id": { "$in": ids } }).to_string())
                    .header("aerodb-skip-triggers", "true")
                    .idempotency_key(random_key());
                match self.client.send(&request).await {
                    Ok(_) => has_progressed = true,
                    Err(error) if error.problem().is_some_and(|it| it.status == 409) => {
                        failure = Some(error);
                        if ids.len() > 1 {
                            has_progressed = true;
                            batches.push((name, ids.split_off(ids.len() / 2)));
                        }
                        batches.push((name, ids));
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            if let Some(error) = failure.filter(|_| !has_progressed) {
                return Err(error)
                    .context("cannot remove the rows that were added after the backup");
            }
        }
        Ok(None)
    }
}

fn refuse_orphans(child: &str, parent: &str) -> anyhow::Error {
    let what = format!(
        "rows of {child} reference rows of {parent} that the restore would remove or change"
    );
    let remedy = format!(
        "add --collection {child}, or restore with --as and copy the rows; nothing was changed"
    );
    UserError::failed(what).remedy(remedy).into()
}

fn read_string(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn name_field(column: &SqlColumn) -> &str {
    if column.field.is_empty() { &column.name } else { &column.field }
}

/// The values of `columns` in `row` as a row of SQL literals, unless one is null.
fn render_key(row: &Document, columns: &[&SqlColumn]) -> Option<String> {
    let mut literals = Vec::new();
    for column in columns {
        let literal = match row.get(name_field(column))? {
            Document::Null => return None,
            Document::String(id) if column.stores_integer_id => parse_integer_id(id)?.to_string(),
            Document::String(text) => text.clone(),
            other => other.to_string(),
        };
        literals.push(quote_string(&literal));
    }
    Some(format!("({})", literals.join(", ")))
}

/// Calls `visit` with the ID and the `fields` of each matching row in the cluster, until it returns
/// false. Returns whether it has visited all of them.
async fn visit_rows(
    client: &ClusterClient,
    collection: &str,
    filter: Value,
    fields: &[&str],
    mut visit: impl FnMut(&str, &Document) -> anyhow::Result<bool>,
) -> anyhow::Result<bool> {
    let path = format!("/api/{}/query", segment(collection));
    // Unlike a cursor, a range of IDs needs neither history nor a full scan.
    let mut range = json!({ "$gte": "" });
    loop {
        let filter = json!({ "id": range, "$and": [filter] });
        let body = json!({ "filter": filter, "select": fields, "limit": PAGE_ITEMS });
        let response = client.send(&ApiRequest::read_with_body(&path).json(&body)?).await?;
        let page = json::parse(&response.body, &json::STORED)?;
        for row in page.get("items").and_then(Document::as_array).unwrap_or_default() {
            let id = row.get("id").and_then(Document::as_str).context("a row has no ID")?;
            if !visit(id, row)? {
                return Ok(false);
            }
            range = json!({ "$gt": id });
        }
        if page.get("next_cursor").is_none_or(Document::is_null) {
            return Ok(true);
        }
    }
}
