//! Groups in the place of rows: `select=city,amount.sum()`, also of embedded collections.
//!
//! The engine groups by the selected columns and by those that refer to other collections, so that
//! an index can answer. What is embedded is read once for each of these groups. Groups that then
//! show the same are one.

use std::collections::HashMap;

use aerodb_engine::json::{self, FieldPath, Value};
use aerodb_engine::order::SortOrder;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::view::{AGGREGATES_MAX, Aggregate, CountMode, GROUP_PATHS_MAX, Grouping};
use bytes::Bytes;

use super::aggregates::{
    AggregateTally, GroupCell, GroupCells, RowGroups, column, read_non_finite,
};
use super::embed::{Embedder, IDS_MAX, keys, one_of, query, query_time};
use super::embedded_lists::add;
use super::error::{RestError, RestFailure};
use super::json_text::JsonText;
use super::relations::CollectionRelation;
use super::request::RowSelection;
use super::rows::{DocumentRow, NULL_TEXT, as_selected, check_columns};
use aerodb_api_core::access::DocumentReader;
use aerodb_api_core::postgrest_query::{
    self, AggregateFunction, EmbeddedResource, SelectItem, SelectedAggregate, SelectedColumn,
    TableSchema, has_aggregates,
};
use aerodb_api_http::error::{Code, Problem};

/// Groups of one query that are put together here, at most.
const GROUPS_MAX: usize = 20_000;
/// The name of the number of rows in a group. No column has it, nor the names below.
const ROWS: &str = "_rows";
/// The beginning of the names of a spread row's columns that are summed up.
const SUMMED_UP: &str = "_summed";

/// Rows whose groups are wanted.
pub(super) struct GroupedRows<'r> {
    pub(super) collection: &'r str,
    pub(super) items: &'r [SelectItem],
    /// Where the rows stand in the answer.
    pub(super) place: &'r str,
    /// Only rows whose column holds one of these ids. They are grouped apart for each id.
    pub(super) within: Option<(&'r str, &'r [String])>,
    /// How many groups are passed over, and how many are wanted. It counts where nothing is
    /// embedded.
    pub(super) page: Option<(usize, usize)>,
}

/// A group of rows.
struct FoundGroup {
    /// The id that the rows hold in the column of [`GroupedRows::within`].
    id: Option<String>,
    cells: GroupCells,
}

/// How the groups of a selection are found.
struct GroupPlan {
    grouping: Grouping,
    members: Vec<PlannedMember>,
    /// The collections that each group embeds.
    embedded: Vec<SelectItem>,
}

/// Where a member of a group comes from.
enum PlannedMember {
    /// A column that the engine groups by.
    Column(SelectedColumn),
    /// A figure that the engine has parts of.
    Figure(SelectedAggregate),
    /// A sum or mean of integer IDs. The engine stores them as strings, so it groups by them.
    SummedIds(SelectedAggregate),
    /// The embedded row of this name.
    Embedded(String),
    /// The columns of an embedded row. Some are summed up, by their names there.
    Spread { wanted: EmbeddedResource, summed_up: Vec<(String, SelectedAggregate)> },
}

impl Embedder<'_> {
    /// The groups of the rows that were asked for, as JSON.
    pub(super) async fn grouped(
        &mut self,
        collection: &str,
        offset: usize,
        limit: usize,
    ) -> Result<Vec<Vec<u8>>, RestFailure> {
        let query = self.query;
        let items = &query.items[..];
        let page = Some((offset, limit));
        let wanted = GroupedRows { collection, items, place: "", within: None, page };
        let found = self.groups(&wanted).await?;
        let is_embedded =
            |item: &SelectItem| matches!(item, SelectItem::Embedded(inner) if inner.is_shown());
        if !items.iter().any(is_embedded) && !sums_ids(items, &self.types(collection)) {
            let mut groups = RowGroups::default();
            found.into_iter().for_each(|group| groups.add(group.cells));
            let mut rows = groups.into_rows();
            rows.truncate(limit);
            return Ok(rows);
        }
        let mut groups = RowGroups::new(items);
        found.into_iter().for_each(|group| groups.add(group.cells));
        Ok(groups.into_rows().into_iter().skip(offset).take(limit).collect())
    }

    /// The total for `Content-Range`: the number of groups, or of rows if only they are counted.
    pub(super) async fn count_total(
        &mut self,
        collection: &str,
        mode: CountMode,
    ) -> Result<Option<u64>, RestFailure> {
        let query = self.query;
        let items = &query.items[..];
        if is_row_count(items) {
            return self.count_rows(collection, mode).await;
        }
        let wanted = GroupedRows { collection, items, place: "", within: None, page: None };
        let mut groups = RowGroups::new(items);
        self.groups(&wanted).await?.into_iter().for_each(|group| groups.add(group.cells));
        Ok(Some(groups.count() as u64))
    }

    /// How many rows match what was asked for, whatever their groups.
    async fn count_rows(
        &mut self,
        collection: &str,
        mode: CountMode,
    ) -> Result<Option<u64>, RestFailure> {
        let asked = self.query;
        let joined = self.inner_join_filters(collection, &asked.items, "").await?;
        let mut query = query(&asked.rows.conditions, None, &self.types(collection), joined)?;
        (query.as_of, query.limit, query.count) = (Some(self.revision), 1, mode);
        let documents =
            DocumentReader::open_table(self.state, self.caller, self.freshness(), collection)
                .await?;
        Ok(documents.page(&query, query_time(self.state)).await?.count)
    }

    /// Adds to each row the groups of its related rows: `orders(day,amount.sum())`.
    pub(super) async fn embed_groups(
        &mut self,
        rows: &mut [DocumentRow],
        wanted: &EmbeddedResource,
        (target, relation): (String, CollectionRelation),
        place: &str,
    ) -> Result<(), RestFailure> {
        let (column, owners) = match &relation {
            CollectionRelation::One { column } => ("id", places(rows, column)),
            CollectionRelation::Many { column, .. } => (column.as_str(), places(rows, "id")),
            CollectionRelation::Through { junction, near, far } => {
                let (own, ids) = (places(rows, "id"), keys(rows, "id"));
                let links = self.find(junction, near, &ids, &RowSelection::default(), &[]).await?;
                let mut owners: HashMap<String, Vec<usize>> = HashMap::with_capacity(links.len());
                for link in &links {
                    let (Some(far), Some(near)) = (link.key(far), link.key(near)) else { continue };
                    let owned = owners.entry(far.into_owned()).or_default();
                    owned.extend(own.get(&*near).into_iter().flatten());
                }
                // Two rows are related once, however often they are linked.
                for owned in owners.values_mut() {
                    owned.sort_unstable();
                    owned.dedup();
                }
                ("id", owners)
            }
        };
        let mut ids: Vec<String> = owners.keys().cloned().collect();
        ids.sort_unstable();
        let within = Some((column, &ids[..]));
        let asked =
            GroupedRows { collection: &target, items: &wanted.items, place, within, page: None };
        let found = self.groups(&asked).await?;
        let mut groups = vec![RowGroups::new(&wanted.items); rows.len()];
        for FoundGroup { id, cells } in found {
            let Some(owned) = id.and_then(|id| owners.get(&id)) else { continue };
            self.admit_copies(owned.len().saturating_sub(1) * measure_cells(&cells)).await?;
            for owner in owned {
                groups[*owner].add(cells.clone());
            }
        }
        let ((offset, limit), is_to_one) = (self.limits(place), relation.is_to_one());
        let mut shown = groups.into_iter().map(|groups| {
            let mut rows = groups.into_rows().into_iter().skip(offset).take(limit);
            if is_to_one {
                rows.next().map_or_else(|| JsonText::from_static(NULL_TEXT), JsonText::from)
            } else {
                JsonText::from(array(&rows.collect::<Vec<_>>()))
            }
        });
        add(rows, wanted, |_| shown.next().unwrap_or_else(|| JsonText::from_static(NULL_TEXT)));
        Ok(())
    }

    /// Reads groups, in the order that was asked for.
    async fn groups(&mut self, wanted: &GroupedRows<'_>) -> Result<Vec<FoundGroup>, RestFailure> {
        let GroupedRows { collection, items, place, within, page } = *wanted;
        let types = self.types(collection);
        check_columns(items, &types)?;
        self.check_filters(place, items, &types)?;
        let plan = self.plan_groups(wanted, &types)?;
        let joined = Box::pin(self.inner_join_filters(collection, items, place)).await?;
        let rows = self.rows_of(place);
        let conditions = rows.map_or(&[][..], |rows| &rows.conditions);
        let order = plan.order(rows.and_then(|rows| rows.order.as_deref()), &types, collection)?;
        let documents =
            DocumentReader::open_table(self.state, self.caller, self.freshness(), collection)
                .await?;
        let lists: Vec<Option<&[String]>> = match within {
            Some((_, ids)) => ids.chunks(IDS_MAX).map(Some).collect(),
            None => vec![None],
        };
        let page = page.filter(|_| plan.embedded.is_empty() && !sums_ids(items, &types));
        let (mut found, mut apart) = (Vec::<Bytes>::new(), 0);
        for ids in lists {
            let own = within.zip(ids).map(|((column, _), ids)| one_of(column, ids));
            apart += ids.map_or(0, <[String]>::len);
            let others = joined.iter().cloned().chain(own).collect();
            let mut query = self.build_query(conditions, None, &types, others).await?;
            query.as_of = Some(self.revision);
            if plan.only_counts() {
                // All rows of a collection are counted already.
                (query.limit, query.count) = (1, CountMode::Exact);
                let count = documents.page(&query, query_time(self.state)).await?.count;
                if page.is_none_or(|(offset, _)| offset == 0) {
                    found.push(format!(r#"{{"{ROWS}":{}}}"#, count.unwrap_or(0)).into());
                }
                continue;
            }
            let (offset, limit) = page.unwrap_or((0, GROUPS_MAX));
            (query.order, query.offset, query.limit) = (order.clone(), offset, limit.max(1));
            query.grouping = Some(plan.grouping.clone());
            let groups = documents.page(&query, query_time(self.state)).await?;
            if page.is_none() && groups.next_cursor.is_some() {
                return Err(too_many_groups());
            }
            self.admit_rows(groups.items.iter().map(Bytes::len).sum()).await?;
            found.extend(groups.items);
        }
        // One group for each id costs no more than the rows that have these ids.
        self.left.take(if within.is_some() { found.len().saturating_sub(apart) } else { 0 }, 0)?;
        let mut rows: Vec<DocumentRow> = found.into_iter().map(DocumentRow::new).collect();
        Box::pin(self.embed(collection, &mut rows, &plan.embedded, place)).await?;
        let mut groups = Vec::with_capacity(rows.len());
        for row in rows {
            let id = within.and_then(|(column, _)| row.key(column)).map(|id| id.into_owned());
            let cells = plan.cells(&row, &types)?;
            let bytes = measure_cells(&cells);
            self.admit_copies(bytes.saturating_sub(row.bytes())).await?;
            // Groups are copied into a key that merges them, and again into the response.
            self.admit_rows(2 * bytes).await?;
            groups.push(FoundGroup { id, cells });
        }
        Ok(groups)
    }

    /// Refuses a selection whose groups cannot be found.
    pub(super) fn check_grouping(
        &self,
        wanted: &GroupedRows<'_>,
        types: &TableSchema,
    ) -> Result<(), RestFailure> {
        self.plan_groups(wanted, types).map(drop)
    }

    fn plan_groups(
        &self,
        wanted: &GroupedRows<'_>,
        types: &TableSchema,
    ) -> Result<GroupPlan, RestFailure> {
        let mut paths: Vec<String> =
            wanted.within.iter().map(|(column, _)| (*column).to_owned()).collect();
        let apart = paths.len();
        let mut aggregates = vec![(ROWS.to_owned(), Aggregate::Count(None))];
        let (mut members, mut embedded) = (Vec::new(), Vec::new());
        for item in without_star(wanted.items, types)? {
            match item {
                SelectItem::Everything => {}
                SelectItem::Column(column) => {
                    paths.push(column.path.clone());
                    members.push(PlannedMember::Column(column));
                }
                SelectItem::Aggregate(aggregate) if is_sum_of_ids(&aggregate, types) => {
                    paths.extend(aggregate.path.clone());
                    members.push(PlannedMember::SummedIds(aggregate));
                }
                SelectItem::Aggregate(aggregate) => {
                    aggregates.extend(parts(&aggregate, members.len())?);
                    members.push(PlannedMember::Figure(aggregate));
                }
                SelectItem::Embedded(inner) => {
                    let found = self.plan_embedded(wanted.collection, inner, &mut members)?;
                    if let Some((column, inner)) = found {
                        paths.push(column);
                        embedded.push(SelectItem::Embedded(inner));
                    }
                }
            }
        }
        let mut group_by: Vec<FieldPath> = Vec::with_capacity(paths.len());
        for path in &paths {
            let path = parse_path(path)?;
            if !group_by.contains(&path) {
                group_by.push(path);
            }
        }
        if group_by.len() > GROUP_PATHS_MAX + apart || aggregates.len() > AGGREGATES_MAX {
            return Err(RestError::new(
                400,
                sqlstate::PROGRAM_LIMIT_EXCEEDED.as_str(),
                format!(
                    "the query groups by more than {GROUP_PATHS_MAX} columns, or has too many aggregates"
                ),
            )
            .hint("select fewer columns or aggregates")
            .into());
        }
        // The engine's sums skip the infinities and `NaN`, which the extremes reveal.
        for (position, member) in members.iter().enumerate() {
            if types.is_sql_table()
                && let PlannedMember::Figure(aggregate) = member
                && matches!(aggregate.function, AggregateFunction::Sum | AggregateFunction::Avg)
                && let Some(path) = &aggregate.path
            {
                aggregates.push((minimum_name(position), Aggregate::Min(parse_path(path)?)));
                aggregates.push((maximum_name(position), Aggregate::Max(parse_path(path)?)));
            }
        }
        Ok(GroupPlan { grouping: Grouping { group_by, aggregates }, members, embedded })
    }

    /// Plans an embedded row. Returns the column that leads to it, by which rows are grouped, and
    /// what each group embeds.
    fn plan_embedded(
        &self,
        collection: &str,
        wanted: EmbeddedResource,
        members: &mut Vec<PlannedMember>,
    ) -> Result<Option<(String, EmbeddedResource)>, RestFailure> {
        let (target, relation) = self.relation(collection, &wanted)?;
        if !wanted.is_shown() {
            return Ok(None);
        }
        let column = match relation {
            CollectionRelation::One { column } => column,
            CollectionRelation::Many { is_unique: true, .. } => "id".to_owned(),
            _ => return Err(not_to_one(collection, &target)),
        };
        if !wanted.spread {
            members.push(PlannedMember::Embedded(wanted.name.clone()));
            return Ok(Some((column, wanted)));
        }
        let mut summed_up = Vec::new();
        let items = self.summable(&target, &wanted.items, &mut summed_up)?;
        let wanted = EmbeddedResource { items, ..wanted };
        members.push(PlannedMember::Spread { wanted: wanted.clone(), summed_up });
        Ok(Some((column, wanted)))
    }

    /// `items` of a spread row, with a column in the place of each figure: its values are summed up
    /// once it is known which groups the row belongs to.
    fn summable(
        &self,
        collection: &str,
        items: &[SelectItem],
        summed_up: &mut Vec<(String, SelectedAggregate)>,
    ) -> Result<Vec<SelectItem>, RestFailure> {
        let mut columns = Vec::with_capacity(items.len());
        for item in items {
            columns.push(match item {
                SelectItem::Aggregate(aggregate) => {
                    let name = format!("{SUMMED_UP}{}", summed_up.len());
                    summed_up.push((name.clone(), aggregate.clone()));
                    let id = || self.types(collection).id_name().to_owned();
                    let path = aggregate.path.clone().unwrap_or_else(id);
                    SelectItem::Column(SelectedColumn::new(name, path))
                }
                SelectItem::Embedded(inner) if inner.spread && has_aggregates(&inner.items) => {
                    let (target, relation) = self.relation(collection, inner)?;
                    if !relation.is_to_one() {
                        return Err(not_to_one(collection, &target));
                    }
                    let items = self.summable(&target, &inner.items, summed_up)?;
                    SelectItem::Embedded(EmbeddedResource { items, ..inner.clone() })
                }
                other => other.clone(),
            });
        }
        Ok(columns)
    }
}

impl GroupPlan {
    /// Whether all rows make one group, of which only their number is wanted.
    fn only_counts(&self) -> bool {
        self.grouping.group_by.is_empty() && self.grouping.aggregates.len() == 1
    }

    /// The order of the groups, which goes by their columns.
    fn order(
        &self,
        order: Option<&str>,
        types: &TableSchema,
        collection: &str,
    ) -> Result<SortOrder, RestFailure> {
        // One group has no order.
        let Some(order) = order.filter(|_| !self.grouping.group_by.is_empty()) else {
            return Ok(SortOrder::default());
        };
        let order = postgrest_query::order(order, types).map_err(|error| error.within("order"))?;
        let order = SortOrder::parse_for_groups(&order)
            .map_err(|error| Problem::new(Code::InvalidOrder, error.to_string()))?;
        match order.keys().iter().find(|key| !self.grouping.group_by.contains(&key.path)) {
            None => Ok(order),
            Some(key) => Err(RestError::new(
                400,
                sqlstate::GROUPING_ERROR.as_str(),
                format!(
                    "column \"{collection}.{}\" must appear in the GROUP BY clause or be used in \
                     an aggregate function",
                    key.path
                ),
            )
            .hint("add the ordering column to `select`")
            .into()),
        }
    }

    /// The members of a group that the engine has found, and that embeds what it refers to.
    fn cells(&self, row: &DocumentRow, types: &TableSchema) -> Result<GroupCells, Problem> {
        let group = row.parsed()?;
        let value = |name: &str| group.get(name).cloned().unwrap_or(Value::Null);
        let count = |name: &str| group.get(name).and_then(Value::as_u64).unwrap_or(0);
        let rows = count(ROWS);
        let mut cells = GroupCells::with_capacity(self.members.len());
        for (place, member) in self.members.iter().enumerate() {
            match member {
                PlannedMember::Column(wanted) => {
                    let shown = types.value_to_row(&wanted.path, value(&wanted.path));
                    cells.push(column(&wanted.name, &as_selected(shown, wanted.as_text)));
                }
                PlannedMember::Figure(aggregate) => {
                    let mut tally = AggregateTally::new(aggregate);
                    match &aggregate.path {
                        None => tally.add_part(rows, &Value::Null),
                        Some(path) => tally.add_part(
                            count(&count_name(place)),
                            &types.value_to_row(path, value(&value_name(place))),
                        ),
                    }
                    for extreme in [value(&minimum_name(place)), value(&maximum_name(place))] {
                        if read_non_finite(&extreme).is_some() {
                            tally.add_value(&extreme, 1);
                        }
                    }
                    cells.push((aggregate.name.clone(), GroupCell::Figure(tally)));
                }
                PlannedMember::SummedIds(aggregate) => {
                    let path = aggregate.path.as_deref().unwrap_or_default();
                    let mut tally = AggregateTally::new(aggregate);
                    tally.add_value(&types.value_to_row(path, value(path)), rows);
                    cells.push((aggregate.name.clone(), GroupCell::Figure(tally)));
                }
                PlannedMember::Embedded(name) => {
                    let text = row.embedded_as(name).into_bytes();
                    cells.push((name.clone(), GroupCell::Column(text)));
                }
                PlannedMember::Spread { wanted, summed_up } => {
                    let text = row.embedded_as(&wanted.name).into_bytes();
                    let found = json::parse(&text, &json::STORED).map_err(Problem::internal)?;
                    let cell =
                        |name: &str, value: &Value| spread_cell((name, value), summed_up, rows);
                    match found.as_object() {
                        Some(found) => {
                            cells.extend(found.iter().map(|(name, value)| cell(name, value)));
                        }
                        None => {
                            let names = wanted.column_names().into_iter();
                            cells.extend(names.map(|name| cell(name, &Value::Null)));
                        }
                    }
                }
            }
        }
        Ok(cells)
    }
}

/// A column of a spread row that so many rows have, or what it adds to a figure.
fn spread_cell(
    (name, value): (&str, &Value),
    summed_up: &[(String, SelectedAggregate)],
    rows: u64,
) -> (String, GroupCell) {
    match summed_up.iter().find(|(known, _)| known == name) {
        None => column(name, value),
        Some((_, aggregate)) => {
            let mut tally = AggregateTally::new(aggregate);
            tally.add_value(value, rows);
            (aggregate.name.clone(), GroupCell::Figure(tally))
        }
    }
}

/// `rows`, which are JSON, as a JSON array.
pub(super) fn array(rows: &[Vec<u8>]) -> Vec<u8> {
    let mut array = Vec::with_capacity(rows.iter().map(|row| row.len() + 1).sum::<usize>() + 2);
    array.push(b'[');
    for (at, row) in rows.iter().enumerate() {
        if at > 0 {
            array.push(b',');
        }
        array.extend_from_slice(row);
    }
    array.push(b']');
    array
}

/// Whether `items` show nothing but the number of rows. Apps read that number from `Content-Range`:
/// `select("count", { count: "exact", head: true })`.
pub(super) fn is_row_count(items: &[SelectItem]) -> bool {
    items.iter().all(|item| match item {
        SelectItem::Aggregate(aggregate) => aggregate.path.is_none(),
        SelectItem::Embedded(inner) => !inner.is_shown(),
        SelectItem::Everything | SelectItem::Column(_) => false,
    })
}

fn is_sum_of_ids(aggregate: &SelectedAggregate, types: &TableSchema) -> bool {
    matches!(aggregate.function, AggregateFunction::Sum | AggregateFunction::Avg)
        && aggregate.path.as_ref().is_some_and(|path| types.has_integer_id(types.stored_path(path)))
}

/// Whether the engine finds several groups for each one in the response, because IDs are summed.
fn sums_ids(items: &[SelectItem], types: &TableSchema) -> bool {
    items.iter().any(|item| matches!(item, SelectItem::Aggregate(one) if is_sum_of_ids(one, types)))
}

/// The approximate size of a group as JSON.
fn measure_cells(cells: &[(String, GroupCell)]) -> usize {
    let sizes = cells.iter().map(|(name, cell)| match cell {
        GroupCell::Column(value) => name.len() + value.len(),
        GroupCell::Figure(tally) => name.len() + tally.measure(),
    });
    sizes.sum()
}

/// The positions of the rows, by the id that a column holds.
fn places(rows: &[DocumentRow], column: &str) -> HashMap<String, Vec<usize>> {
    let mut places: HashMap<String, Vec<usize>> = HashMap::with_capacity(rows.len());
    for (place, row) in rows.iter().enumerate() {
        if let Some(id) = row.key(column) {
            places.entry(id.into_owned()).or_default().push(place);
        }
    }
    places
}

fn count_name(member: usize) -> String {
    format!("_count{member}")
}

fn minimum_name(member: usize) -> String {
    format!("_minimum{member}")
}

fn maximum_name(member: usize) -> String {
    format!("_maximum{member}")
}

fn value_name(member: usize) -> String {
    format!("_value{member}")
}

/// What the engine finds out for an aggregate: how many values there are, and what they come to.
fn parts(
    aggregate: &SelectedAggregate,
    member: usize,
) -> Result<Vec<(String, Aggregate)>, RestFailure> {
    // All rows are counted in any case.
    let Some(path) = &aggregate.path else { return Ok(Vec::new()) };
    let is_sum = matches!(aggregate.function, AggregateFunction::Sum | AggregateFunction::Avg);
    let path = parse_path(path)?;
    let value = match aggregate.function {
        AggregateFunction::Count => None,
        AggregateFunction::Sum | AggregateFunction::Avg => Some(Aggregate::Sum(path.clone())),
        AggregateFunction::Min => Some(Aggregate::Min(path.clone())),
        AggregateFunction::Max => Some(Aggregate::Max(path.clone())),
    };
    let value = value.map(|value| (value_name(member), value));
    // Text beside numbers has no part in their mean.
    let count = if is_sum { Aggregate::Numbers(path) } else { Aggregate::Count(Some(path)) };
    let count = (count_name(member), count);
    Ok([count].into_iter().chain(value).collect())
}

fn parse_path(path: &str) -> Result<FieldPath, Problem> {
    FieldPath::parse(path).map_err(|error| Problem::new(Code::InvalidPath, error.to_string()))
}

/// `items` with the columns that the schema names in the place of `*`, and with the paths that
/// documents have.
fn without_star(items: &[SelectItem], types: &TableSchema) -> Result<Vec<SelectItem>, RestError> {
    let mut named = Vec::with_capacity(items.len());
    let stored = |path: &String| types.stored_path(path).to_owned();
    for item in items {
        match item {
            SelectItem::Everything => named.extend(all_columns(types)?),
            SelectItem::Column(column) => {
                let path = stored(&column.path);
                named.push(SelectItem::Column(SelectedColumn { path, ..column.clone() }));
            }
            SelectItem::Aggregate(aggregate) => {
                let path = aggregate.path.as_ref().map(stored);
                named.push(SelectItem::Aggregate(SelectedAggregate { path, ..aggregate.clone() }));
            }
            SelectItem::Embedded(_) => named.push(item.clone()),
        }
    }
    Ok(named)
}

/// The columns that the schema names, and the id.
fn all_columns(types: &TableSchema) -> Result<Vec<SelectItem>, RestError> {
    let own: Vec<&str> = types.columns().filter(|name| *name != types.id_name()).collect();
    if own.is_empty() {
        return Err(RestError::new(
            400,
            sqlstate::GROUPING_ERROR.as_str(),
            "cannot group by `*` in a collection without a schema",
        )
        .hint("list the grouping columns in `select`"));
    }
    let column =
        |name: &str| SelectedColumn::new(name.to_owned(), types.stored_path(name).to_owned());
    let columns = [types.id_name()].into_iter().chain(own).map(column);
    Ok(columns.map(SelectItem::Column).collect())
}

fn too_many_groups() -> RestFailure {
    RestError::new(
        400,
        sqlstate::PROGRAM_LIMIT_EXCEEDED.as_str(),
        format!("the result exceeds {GROUPS_MAX} groups"),
    )
    .hint("narrow the filter, or group by fewer columns; each summed ID counts as a group")
    .into()
}

fn not_to_one(collection: &str, target: &str) -> RestFailure {
    not_implemented(format!(
        "'{collection}' and '{target}' do not form a many-to-one or one-to-one relationship, which grouping requires"
    ))
}

fn not_implemented(details: String) -> RestFailure {
    // PostgREST answers so, too, where it does not support a combination.
    RestError::new(400, "PGRST127", "Feature not implemented")
        .details(details)
        .hint("put the aggregate inside the embedded collection: `orders(amount.sum())`")
        .into()
}
