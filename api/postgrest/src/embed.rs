//! Rows of other collections within a row: one lookup for each level, whatever the number of rows.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aerodb_engine::RecordBody;
use aerodb_engine::filter::Filter;
use aerodb_engine::json::Value;
use aerodb_engine::order::{DISTANCE, RELEVANCE, SortOrder};
use aerodb_engine::view::ListQuery;
use aerodb_engine::work::WorkMeter;

use super::embedded_lists::{EmbeddedLists, ListForm, add};
use super::embedding_budget::EmbeddingBudget;
use super::error::RestFailure;
use super::grouped_rows::GroupedRows;
use super::json_text::{JsonText, TextBuilder};
use super::query_checks::check_filters;
use super::relations::{CollectionRelation, find_relation};
use super::request::{RowSelection, UrlQuery};
use super::row_writer::RowWriter;
use super::rows::{DocumentRow, NULL_TEXT, check_columns, write_name};
use super::settings::cap_rows;
use aerodb_api_core::access::DocumentReader;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::postgrest_query::{
    self, EmbeddedResource, RowCondition, SelectItem, TableSchema, has_aggregates,
};
use aerodb_api_core::state::{ApiState, Freshness, FreshnessMode};
use aerodb_api_http::budget::isolate_handler;
use aerodb_api_http::error::{Code, Problem};

/// Ids of one lookup: as many as a list in a filter takes.
pub(super) const IDS_MAX: usize = 1_000;
/// Documents that are read by ID at once. Such a read may run on the request's own thread, and its
/// memory is reserved only afterwards.
pub(super) const FETCHED_MAX: usize = 32;
/// Documents of a page that an index gives in its own order. Up to about as many the planner takes
/// such an index without counting its entries.
const REFERRING_MAX: usize = 500;
/// Work units for compiling the patterns of all embedded resources of a request.
const COMPILE_UNITS_MAX: u64 = 100_000_000;
/// Beyond this many of those work units, the request moves to where it delays no others.
const UNISOLATED_COMPILE_UNITS_MAX: u64 = 1_000_000;
/// Memory that a row needs for each embedded resource, besides its name and content.
const EMBEDDED_SLOT_BYTES: usize = 64;
/// Bytes of an empty column besides its name: `"":null,`.
const EMPTY_COLUMN_BYTES: usize = 8;

/// Reads what is embedded, at the revision of the rows.
pub(super) struct Embedder<'a> {
    pub(super) state: &'a ApiState,
    pub(super) caller: &'a Caller,
    pub(super) revision: u64,
    /// What is asked of the rows and of those that are embedded.
    pub(super) query: &'a UrlQuery,
    /// What may still be embedded.
    pub(super) left: EmbeddingBudget,
    /// Work units that compiling the patterns of embedded resources has taken.
    compile_units: AtomicU64,
}

impl<'a> Embedder<'a> {
    pub(super) fn new(
        state: &'a ApiState,
        caller: &'a Caller,
        revision: u64,
        query: &'a UrlQuery,
    ) -> Self {
        let (left, compile_units) = (EmbeddingBudget::default(), AtomicU64::new(0));
        Self { state, caller, revision, query, left, compile_units }
    }

    /// Like [`query`], for one of the many queries of a request, which share one budget for
    /// compiling their patterns.
    pub(super) async fn build_query(
        &self,
        conditions: &[RowCondition],
        order: Option<&str>,
        types: &TableSchema,
        others: Vec<Value>,
    ) -> Result<ListQuery, RestFailure> {
        let spent = self.compile_units.load(Ordering::Relaxed);
        if spent > UNISOLATED_COMPILE_UNITS_MAX {
            isolate_handler().await;
        }
        let meter = WorkMeter::with_limit(COMPILE_UNITS_MAX.saturating_sub(spent));
        let query = build_query_within(conditions, order, types, others, &meter);
        self.compile_units.fetch_add(meter.spent(), Ordering::Relaxed);
        query
    }

    /// Refuses what [`Self::embed`] would refuse whatever the rows are. It reads no document: a
    /// write asks before it changes any.
    pub(super) async fn check(
        &self,
        collection: &str,
        items: &[SelectItem],
        place: &str,
    ) -> Result<(), RestFailure> {
        for item in items {
            let SelectItem::Embedded(wanted) = item else { continue };
            let (target, relation) = self.relation(collection, wanted)?;
            let place = below(place, wanted);
            let types = self.types(&target);
            check_columns(&wanted.items, &types)?;
            self.check_filters(&place, &wanted.items, &types)?;
            if has_aggregates(&wanted.items) {
                let (collection, items) = (&*target, &wanted.items[..]);
                let grouped =
                    GroupedRows { collection, items, place: &place, within: None, page: None };
                self.check_grouping(&grouped, &types)?;
            }
            if let Some(rows) = self.rows_of(&place) {
                self.build_query(&rows.conditions, rows.order.as_deref(), &types, Vec::new())
                    .await?;
            }
            let junction = match &relation {
                CollectionRelation::Through { junction, .. } => Some(junction),
                _ => None,
            };
            // A scoped key may be for other collections.
            let mode = FreshnessMode::Stale { max_staleness: None };
            for name in [&target].into_iter().chain(junction) {
                let freshness = Freshness { mode, as_of: None };
                DocumentReader::open_table(self.state, self.caller, freshness, name).await?;
            }
            Box::pin(self.check(&target, &wanted.items, &place)).await?;
        }
        Ok(())
    }

    /// What is asked of the rows that are embedded at `place`; at none, of the rows themselves.
    pub(super) fn rows_of(&self, place: &str) -> Option<&'a RowSelection> {
        if place.is_empty() { Some(&self.query.rows) } else { self.query.embedded.get(place) }
    }

    /// Rejects filters at `place` that name computed values.
    pub(super) fn check_filters(
        &self,
        place: &str,
        items: &[SelectItem],
        types: &TableSchema,
    ) -> Result<(), RestFailure> {
        self.rows_of(place).map_or(Ok(()), |rows| check_filters(rows, items, types))
    }

    /// All of an answer shows one revision.
    pub(super) fn freshness(&self) -> Freshness {
        let mode = FreshnessMode::Session { min_revision: self.revision };
        Freshness { mode, as_of: Some(self.revision) }
    }

    /// Adds to each row what `items` embed.
    pub(super) async fn embed(
        &mut self,
        collection: &str,
        rows: &mut [DocumentRow],
        items: &[SelectItem],
        place: &str,
    ) -> Result<(), RestFailure> {
        for item in items {
            let SelectItem::Embedded(wanted) = item else { continue };
            let (target, relation) = self.relation(collection, wanted)?;
            if !wanted.is_shown() {
                continue;
            }
            self.admit_names(rows.len(), wanted).await?;
            let place = below(place, wanted);
            if has_aggregates(&wanted.items) {
                let related = (target, relation);
                Box::pin(self.embed_groups(rows, wanted, related, &place)).await?;
                continue;
            }
            match relation {
                CollectionRelation::One { column } => {
                    self.one(rows, &column, &target, wanted, &place).await?
                }
                CollectionRelation::Many { column, is_unique } => {
                    let EmbeddedRows { rows: children, types } =
                        self.children(&target, &column, keys(rows, "id"), wanted, &place).await?;
                    let form = if is_unique { ListForm::Object } else { form(wanted) };
                    let mut lists = EmbeddedLists::new(rows, self.limits(&place), form);
                    let mut writer = RowWriter::new(&wanted.items, &types);
                    for child in children {
                        let list = child.key(&column).and_then(|id| lists.of(&id));
                        if let Some(out) = list.and_then(|list| list.begin_row()) {
                            self.write_row(&mut writer, &child, out).await?;
                        }
                    }
                    self.reserve_with(lists.scratch_bytes()).await?;
                    lists.add_to(
                        rows,
                        wanted,
                        &types,
                        &self.write_missing_row(&target, wanted)?,
                    )?;
                }
                CollectionRelation::Through { junction, near, far } => {
                    // The rows that each row of the target belongs to, once however often they are
                    // linked.
                    let found = self
                        .find(&junction, &near, &keys(rows, "id"), &RowSelection::default(), &[])
                        .await?;
                    let links =
                        found.iter().filter_map(|link| Some((link.key(&far)?, link.key(&near)?)));
                    let mut links: Vec<(Cow<'_, str>, Cow<'_, str>)> = links.collect();
                    links.sort_unstable();
                    links.dedup();
                    let mut targets: Vec<String> =
                        links.iter().map(|(far, _)| far.clone().into_owned()).collect();
                    targets.dedup();
                    let EmbeddedRows { rows: children, types } =
                        self.children(&target, "id", targets, wanted, &place).await?;
                    let limits = self.limits(&place);
                    let mut lists = EmbeddedLists::new(rows, limits, form(wanted));
                    let mut writer = RowWriter::new(&wanted.items, &types);
                    for child in children {
                        let Some(id) = child.key("id") else { continue };
                        let mut out = TextBuilder::default();
                        self.write_row(&mut writer, &child, &mut out).await?;
                        let text = out.finish();
                        let first = links.partition_point(|(far, _)| *far < id);
                        let copies = links[first..].partition_point(|(far, _)| *far == id);
                        self.admit_copies(copies.saturating_sub(1) * text.size()).await?;
                        for (_, near) in &links[first..first + copies] {
                            if let Some(out) = lists.of(near).and_then(|list| list.begin_row()) {
                                out.append(&text);
                            }
                        }
                    }
                    self.reserve_with(lists.scratch_bytes()).await?;
                    lists.add_to(rows, wanted, &types, &JsonText::from_static(NULL_TEXT))?;
                }
            }
        }
        Ok(())
    }

    async fn one(
        &mut self,
        rows: &mut [DocumentRow],
        column: &str,
        target: &str,
        wanted: &EmbeddedResource,
        place: &str,
    ) -> Result<(), RestFailure> {
        let EmbeddedRows { rows: children, types } =
            self.children(target, "id", keys(rows, column), wanted, place).await?;
        let mut writer = RowWriter::new(&wanted.items, &types);
        let (mut texts, mut distinct_bytes) = (HashMap::with_capacity(children.len()), 0);
        for child in children {
            let mut out = TextBuilder::default();
            self.write_row(&mut writer, &child, &mut out).await?;
            distinct_bytes += out.size();
            texts.insert(child.id(), out.finish());
        }
        let (missing, mut bytes) = (self.write_missing_row(target, wanted)?, 0_usize);
        add(rows, wanted, |row| {
            let text = row.key(column).and_then(|id| texts.get(&*id)).unwrap_or(&missing);
            bytes += text.size();
            text.clone()
        });
        // The response has a copy for each row that refers to it.
        self.admit_copies(bytes.saturating_sub(distinct_bytes)).await
    }

    /// What stands for a row of `target` that does not exist: null, or null columns in a spread.
    fn write_missing_row(
        &self,
        target: &str,
        wanted: &EmbeddedResource,
    ) -> Result<JsonText, RestFailure> {
        if !wanted.spread {
            return Ok(JsonText::from_static(NULL_TEXT));
        }
        let mut names: Vec<String> = wanted.column_names().into_iter().map(str::to_owned).collect();
        self.add_declared_columns(target, &wanted.items, &mut names)?;
        let mut text = vec![b'{'];
        let mut written = HashSet::new();
        for name in names.iter().filter(|name| written.insert(*name)) {
            if text.len() > 1 {
                text.push(b',');
            }
            write_name(name, &mut text);
            text.extend_from_slice(NULL_TEXT);
        }
        text.push(b'}');
        Ok(text.into())
    }

    /// Adds the schema's columns for each `*` in a spread. The ID is left out, because it would
    /// replace that of the parent row with null.
    fn add_declared_columns(
        &self,
        collection: &str,
        items: &[SelectItem],
        names: &mut Vec<String>,
    ) -> Result<(), RestFailure> {
        if items.contains(&SelectItem::Everything) {
            let types = self.types(collection);
            let is_shown = |name: &&str| *name != types.id_name() && types.check(name).is_ok();
            names.extend(types.columns().filter(is_shown).map(str::to_owned));
        }
        for item in items {
            if let SelectItem::Embedded(inner) = item
                && inner.spread
            {
                let (target, _) = self.relation(collection, inner)?;
                self.add_declared_columns(&target, &inner.items, names)?;
            }
        }
        Ok(())
    }

    /// Writes `rows` as a JSON array, and frees each row once it is written.
    pub(super) async fn write_array(
        &mut self,
        rows: Vec<DocumentRow>,
        items: &[SelectItem],
        types: &TableSchema,
    ) -> Result<JsonText, RestFailure> {
        let mut writer = RowWriter::new(items, types);
        let mut out =
            TextBuilder::with_capacity(rows.iter().map(DocumentRow::bytes).sum::<usize>() + 2);
        out.push(b'[');
        for (at, row) in rows.into_iter().enumerate() {
            if at > 0 {
                out.push(b',');
            }
            self.write_row(&mut writer, &row, &mut out).await?;
        }
        out.push(b']');
        Ok(out.finish())
    }

    /// Writes a row whose document is counted already, and counts what aliases, casts and null
    /// columns add to it.
    async fn write_row(
        &mut self,
        writer: &mut RowWriter<'_>,
        row: &DocumentRow,
        out: &mut TextBuilder,
    ) -> Result<(), RestFailure> {
        let expected = out.size() + row.bytes();
        writer.write(row, out)?;
        if out.size() > expected {
            self.admit_copies(out.size() - expected).await?;
        }
        Ok(())
    }

    /// Counts `bytes` by which repeated rows or columns enlarge the response.
    pub(super) async fn admit_copies(&mut self, bytes: usize) -> Result<(), RestFailure> {
        self.left.take(0, bytes)?;
        self.reserve_with(0).await
    }

    /// Counts what `wanted` adds to each of `rows` even if it is empty: its name or, in a spread,
    /// the names of its columns.
    async fn admit_names(
        &mut self,
        rows: usize,
        wanted: &EmbeddedResource,
    ) -> Result<(), RestFailure> {
        let mut row_bytes = EMBEDDED_SLOT_BYTES;
        if wanted.spread {
            let names = wanted.column_names();
            row_bytes += names.iter().map(|name| name.len() + EMPTY_COLUMN_BYTES).sum::<usize>();
        }
        self.left.add_other(rows * row_bytes);
        self.admit_copies(rows * wanted.name.len()).await
    }

    /// Counts documents that were read to be embedded.
    async fn admit_embedded(&mut self, documents: &[RecordBody]) -> Result<(), RestFailure> {
        self.left.read(documents)?;
        self.reserve_with(0).await
    }

    /// Counts `bytes` of the top-level rows, to which the embedding limit does not apply.
    pub(super) async fn admit_rows(&mut self, bytes: usize) -> Result<(), RestFailure> {
        self.left.add_other(bytes);
        self.reserve_with(0).await
    }

    /// Reserves memory for everything that was counted, and for `scratch_bytes` of temporary data.
    async fn reserve_with(&self, scratch_bytes: usize) -> Result<(), RestFailure> {
        let bytes = self.left.used_bytes() + scratch_bytes;
        Ok(self.state.front().budgets().reserve_response(bytes).await?)
    }

    /// The rows of `target` whose `column` holds one of `ids`, in their order, with what they
    /// embed.
    async fn children(
        &mut self,
        target: &str,
        column: &str,
        ids: Vec<String>,
        wanted: &EmbeddedResource,
        place: &str,
    ) -> Result<EmbeddedRows, RestFailure> {
        let (none, types) = (RowSelection::default(), self.types(target));
        self.check_filters(place, &wanted.items, &types)?;
        let joined = Box::pin(self.inner_join_filters(target, &wanted.items, place)).await?;
        let mut rows =
            self.find(target, column, &ids, self.rows_of(place).unwrap_or(&none), &joined).await?;
        Box::pin(self.embed(target, &mut rows, &wanted.items, place)).await?;
        check_columns(&wanted.items, &types)?;
        Ok(EmbeddedRows { rows, types })
    }

    /// The documents of `target` whose `column` holds one of `ids`, which are sorted, and that meet
    /// `rows` and the filters `others`. Without an order, those with the same value are in the
    /// order of their ids.
    pub(super) async fn find(
        &mut self,
        target: &str,
        column: &str,
        ids: &[String],
        rows: &RowSelection,
        others: &[Value],
    ) -> Result<Vec<DocumentRow>, RestFailure> {
        if column == "id" && rows.conditions.is_empty() && rows.order.is_none() && others.is_empty()
        {
            return self.with_ids(target, ids).await;
        }
        let mut found = Vec::new();
        for ids in ids.chunks(IDS_MAX) {
            let filters = [&[one_of(column, ids)], others].concat();
            let column = Some(column).filter(|column| *column != "id" && rows.order.is_none());
            found.extend(self.matching(target, rows, filters, column).await?);
        }
        Ok(found)
    }

    /// The documents of `target` with these ids, without a query.
    async fn with_ids(
        &mut self,
        target: &str,
        ids: &[String],
    ) -> Result<Vec<DocumentRow>, RestFailure> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let freshness = self.freshness();
        let documents =
            DocumentReader::open_table(self.state, self.caller, freshness, target).await?;
        let mut found = Vec::with_capacity(ids.len());
        for ids in ids.chunks(FETCHED_MAX) {
            let some = documents.get_many_as::<RecordBody>(ids).await?;
            self.admit_embedded(&some).await?;
            found.extend(some.into_iter().map(DocumentRow::from_body));
        }
        Ok(found)
    }

    /// The documents of `target` that meet `rows` and the filters `others`; in the order of
    /// `column` if it is given and possible.
    async fn matching(
        &mut self,
        target: &str,
        rows: &RowSelection,
        others: Vec<Value>,
        column: Option<&str>,
    ) -> Result<Vec<DocumentRow>, RestFailure> {
        let freshness = self.freshness();
        let documents =
            DocumentReader::open_table(self.state, self.caller, freshness, target).await?;
        let types = self.types(target);
        let mut query =
            self.build_query(&rows.conditions, rows.order.as_deref(), &types, others).await?;
        query.as_of = Some(self.revision);
        // The index of a reference then gives the documents as it finds them: nothing is sorted.
        if let Some(order) =
            column.and_then(|column| SortOrder::parse(&format!("{column}.asc")).ok())
        {
            (query.order, query.limit) = (order, REFERRING_MAX);
        }
        let (mut found, left) = (Vec::new(), self.left);
        loop {
            let page = match documents.page_as::<RecordBody>(&query, query_time(self.state)).await {
                // A column that leads through several objects has no order.
                Err(problem) if column.is_some() && problem.code() == Code::InvalidOrder => {
                    (query.order, query.cursor, self.left) = (SortOrder::default(), None, left);
                    found.clear();
                    documents.page_as::<RecordBody>(&query, query_time(self.state)).await?
                }
                page => page?,
            };
            self.admit_embedded(&page.items).await?;
            found.extend(page.items.into_iter().map(DocumentRow::from_body));
            match page.next_cursor {
                Some(cursor) => query.cursor = Some(cursor),
                None => return Ok(found),
            }
        }
    }

    /// The filters for `!inner`: only rows that have such a row of the other collection. With
    /// `users=is.null`, only those that have none; within `or`, those that meet all of it.
    pub(super) async fn inner_join_filters(
        &mut self,
        collection: &str,
        items: &[SelectItem],
        place: &str,
    ) -> Result<Vec<Value>, RestFailure> {
        let conditions = self.rows_of(place).map_or(&[][..], |rows| &rows.on_embedded);
        let mut columns = Vec::new();
        conditions.iter().for_each(|condition| condition.null_tested(&mut columns));
        let (mut filters, mut present) = (Vec::new(), BTreeMap::new());
        for item in items {
            let SelectItem::Embedded(wanted) = item else { continue };
            if let Some(is_present) = wanted.required {
                filters.push(self.join_filter(collection, wanted, place, is_present).await?);
            }
            if columns.contains(&wanted.name.as_str()) {
                let filter = self.join_filter(collection, wanted, place, true).await?;
                present.insert(wanted.name.as_str(), filter);
            }
        }
        if !conditions.is_empty() {
            let types = self.types(collection);
            for condition in conditions {
                filters.push(condition.with_presence(&present).filter(&types, false)?);
            }
        }
        Ok(filters)
    }

    /// The filter for rows of `collection` that have such a row of the other collection, or have
    /// none.
    async fn join_filter(
        &mut self,
        collection: &str,
        wanted: &EmbeddedResource,
        place: &str,
        is_present: bool,
    ) -> Result<Value, RestFailure> {
        let (target, relation) = self.relation(collection, wanted)?;
        let place = below(place, wanted);
        self.check_filters(&place, &wanted.items, &self.types(&target))?;
        let others = Box::pin(self.inner_join_filters(&target, &wanted.items, &place)).await?;
        let conditions = self.rows_of(&place).map(|rows| rows.conditions.clone());
        let rows =
            RowSelection { conditions: conditions.unwrap_or_default(), ..RowSelection::default() };
        if let (CollectionRelation::One { column }, false) =
            (&relation, self.caller.is_bound_by_policies())
            && rows.conditions.is_empty()
            && others.is_empty()
        {
            // The reference says that there is such a row.
            let operator = if is_present { "$ne" } else { "$eq" };
            let test = Value::Object(vec![(operator.to_owned(), Value::Null)]);
            return Ok(Value::Object(vec![(column.clone(), test)]));
        }
        let found = self.matching(&target, &rows, others, None).await?;
        let (column, ids) = match relation {
            CollectionRelation::One { column } => (column, keys(&found, "id")),
            CollectionRelation::Many { column, .. } => ("id".to_owned(), keys(&found, &column)),
            CollectionRelation::Through { junction, near, far } => {
                let links = self
                    .find(&junction, &far, &keys(&found, "id"), &RowSelection::default(), &[])
                    .await?;
                ("id".to_owned(), keys(&links, &near))
            }
        };
        let mut lists: Vec<Value> = ids.chunks(IDS_MAX).map(|ids| one_of(&column, ids)).collect();
        if lists.is_empty() {
            // `$nor` needs at least one filter.
            lists.push(one_of("id", &[]));
        }
        Ok(match (is_present, lists.len()) {
            (false, _) => Value::Object(vec![("$nor".to_owned(), Value::Array(lists))]),

            (true, 1) => lists.remove(0),
            (true, _) => Value::Object(vec![("$or".to_owned(), Value::Array(lists))]),
        })
    }

    /// How many of the rows embedded at `place` are passed over, and how many are wanted.
    pub(super) fn limits(&self, place: &str) -> (usize, usize) {
        let rows = self.rows_of(place);
        let limit = rows.and_then(|rows| rows.limit).unwrap_or(usize::MAX);
        (rows.map_or(0, |rows| rows.offset), cap_rows(&self.state.catalog(), limit))
    }

    pub(super) fn types(&self, collection: &str) -> TableSchema {
        let (catalog, now_ms) = (self.state.catalog(), Some(self.state.now_ms()));
        catalog
            .get(collection)
            .map(|collection| TableSchema::for_filters(&catalog, collection, now_ms))
            .unwrap_or_default()
    }

    /// The collection that `wanted` names, and how it is related to `collection`.
    pub(super) fn relation(
        &self,
        collection: &str,
        wanted: &EmbeddedResource,
    ) -> Result<(String, CollectionRelation), RestFailure> {
        // Who is bound by policies does not learn what collections there are.
        let may_suggest = !self.caller.is_bound_by_policies();
        Ok(find_relation(&self.state.catalog(), collection, wanted, may_suggest)?)
    }
}

/// How a list of `wanted` is shown.
fn form(wanted: &EmbeddedResource) -> ListForm {
    if wanted.spread { ListForm::Columns } else { ListForm::List }
}

/// The path of `wanted` within the rows at `place`.
fn below(place: &str, wanted: &EmbeddedResource) -> String {
    if place.is_empty() { wanted.name.clone() } else { format!("{place}.{}", wanted.name) }
}

/// Rows of an embedded collection.
struct EmbeddedRows {
    rows: Vec<DocumentRow>,
    types: TableSchema,
}

/// The ids that a column of `rows` holds, sorted, each once.
pub(super) fn keys(rows: &[DocumentRow], column: &str) -> Vec<String> {
    let mut keys: Vec<Cow<'_, str>> = rows.iter().filter_map(|row| row.key(column)).collect();
    keys.sort_unstable();
    keys.dedup();
    keys.into_iter().map(Cow::into_owned).collect()
}

/// The filter for documents whose `column` holds one of `ids`.
pub(super) fn one_of(column: &str, ids: &[String]) -> Value {
    let ids = ids.iter().map(|id| Value::from(id.as_str())).collect();
    let within = Value::Object(vec![("$in".to_owned(), Value::Array(ids))]);
    Value::Object(vec![(column.to_owned(), within)])
}

/// How long a page may take.
pub(super) fn query_time(state: &ApiState) -> Duration {
    Duration::from_millis(state.live_limits().query_ms_max())
}

/// A document of an answer.
pub(super) fn parse_document(item: &[u8], state: &ApiState) -> Result<Value, Problem> {
    let depth_max = state.limits().json_depth_max;
    let limits = aerodb_engine::json::Limits { depth_max, ..aerodb_engine::json::STORED };
    aerodb_engine::json::parse(item, &limits).map_err(Problem::internal)
}

/// The query for documents that meet all conditions, and `others`.
pub(super) fn query(
    conditions: &[RowCondition],
    order: Option<&str>,
    types: &TableSchema,
    others: Vec<Value>,
) -> Result<ListQuery, RestFailure> {
    build_query_within(conditions, order, types, others, &WorkMeter::with_limit(COMPILE_UNITS_MAX))
}

fn build_query_within(
    conditions: &[RowCondition],
    order: Option<&str>,
    types: &TableSchema,
    others: Vec<Value>,
    meter: &WorkMeter<'_>,
) -> Result<ListQuery, RestFailure> {
    let is_lacking = |rank: &&str| RowCondition::lack_search(conditions, rank);
    let lacking = [RELEVANCE, DISTANCE].into_iter().filter(is_lacking);
    let conditions = conditions.iter().map(|condition| condition.filter(types, false));
    let mut filters = conditions.collect::<Result<Vec<_>, _>>()?;
    filters.extend(others);
    let filter = match filters.len() {
        0 => None,
        1 => Some(filters.remove(0)),
        _ => Some(Value::Object(vec![("$and".to_owned(), Value::Array(filters))])),
    };
    let refused = |code: &str, message: String| {
        Problem::new(Code::from_name(code).unwrap_or(Code::InvalidFilter), message)
    };
    let too_expensive = |_| {
        let detail = "the patterns of the request are too expensive to compile: use fewer or \
                      simpler patterns";
        Problem::new(Code::QueryTooExpensive, detail)
    };
    let filter = filter.map(|filter| Filter::parse_metered(&filter, meter)).transpose();
    let filter = filter.map_err(too_expensive)?.transpose();
    let order = order
        .map(|order| postgrest_query::order(order, types).map_err(|error| error.within("order")))
        .transpose()?;
    let order = order.unwrap_or_default();
    let filter = filter.map_err(|error| refused(error.code(), error.to_string()))?;
    let order = if types.has_text_id() {
        SortOrder::parse_with_text_id(&order)
    } else {
        SortOrder::parse(&order)
    };
    Ok(ListQuery {
        filter,
        order: order
            .map(|order| lacking.fold(order, SortOrder::without_rank))
            .map_err(|error| refused(error.code(), error.to_string()))?,
        ..ListQuery::of(super::request::ROWS_MAX)
    })
}
