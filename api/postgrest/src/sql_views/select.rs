//! Builds the SQL for a request. Each embedded resource is a correlated subquery.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_engine::Catalog;

use super::links::{RowSource, SourceLink, find_link, find_source};
use crate::error::RestError;
use crate::profiles::split_name;
use crate::request::{ROWS_MAX, RowSelection, UrlQuery, not_embedded};
use crate::settings::cap_rows;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::postgrest_query::{
    AggregateCast, AggregateFunction, EmbeddedResource, RowCondition, SelectItem,
    SelectedAggregate, SqlRelation, has_aggregates, quote_name, split_order,
};

/// The embedded resources of one request.
const EMBEDDED_RESOURCES_MAX: usize = 32;
/// The SQL of embedded resources that one request repeats in filters and sort keys. Copies multiply
/// with each level of embedding.
const COPIED_SQL_BYTES_MAX: usize = 256 << 10;
/// The setting from which a query takes the rows that a write returns.
pub(super) const WRITTEN_ROWS_SETTING: &str = "request.written_rows";

/// The clauses of the query for one relation of a request.
#[derive(Default)]
struct SelectClauses {
    columns: Vec<String>,
    from: String,
    /// The lateral joins of spread resources.
    joins: String,
    conditions: Vec<String>,
    groups: Vec<String>,
    order: Vec<String>,
    range: String,
}

/// An embedded resource and its query.
struct EmbeddedSelect<'q> {
    wanted: &'q EmbeddedResource,
    link: SourceLink,
    alias: String,
    clauses: SelectClauses,
}

/// Translates one request.
pub(super) struct QueryBuilder<'a> {
    catalog: &'a Catalog,
    asked: &'a UrlQuery,
    /// Whether errors can name relations that the request does not.
    may_suggest: bool,
    /// The time that `now` stands for in a filter.
    now_ms: u64,
    embedded_count: usize,
    copies: CopyBudget,
    /// The IDs of the collections whose columns the relations show.
    collections: BTreeSet<u32>,
    /// The collections that embedded resources name, including junction tables.
    embedded_tables: Vec<String>,
    /// The top-level rows are those of a write, which has applied their filters and range.
    has_written_rows: bool,
}

/// What remains of [`COPIED_SQL_BYTES_MAX`].
struct CopyBudget(usize);

impl CopyBudget {
    fn spend(&mut self, bytes: usize) -> Result<(), RestError> {
        self.0 = self.0.checked_sub(bytes).ok_or_else(|| {
            let message = format!(
                "the filters and sort keys on embedded resources exceed {COPIED_SQL_BYTES_MAX} \
                 bytes of SQL"
            );
            RestError::new(400, "54000", message).hint("move the conditions into a view")
        })?;
        Ok(())
    }

    /// Charges the copies of `presence` that rendering `condition` will make.
    fn spend_for_condition(
        &mut self,
        condition: &RowCondition,
        presence: &BTreeMap<&str, String>,
    ) -> Result<(), RestError> {
        if let Some(exists) = condition.null_test().and_then(|(name, _)| presence.get(name)) {
            return self.spend(exists.len());
        }
        match condition {
            RowCondition::All(items) | RowCondition::Any(items) => {
                items.iter().try_for_each(|item| self.spend_for_condition(item, presence))
            }
            RowCondition::Not(inner) => self.spend_for_condition(inner, presence),
            _ => Ok(()),
        }
    }
}

fn render_clause(keyword: &str, items: &[String], separator: &str) -> String {
    if items.is_empty() { String::new() } else { format!(" {keyword} {}", items.join(separator)) }
}

fn quote_relation(catalog: &Catalog, name: &str) -> String {
    let (schema, name) = split_name(catalog, name);
    format!("{}.{}", quote_name(schema), quote_name(name))
}

fn refuse(what: &str) -> RestError {
    RestError::new(400, "0A000", format!("{what} is not supported in a request that reads a view"))
        .hint("compute it in a view or a function")
}

impl SelectClauses {
    /// A query for `columns` of all rows that match.
    fn render_unordered(&self, columns: &str) -> String {
        let filter = render_clause("where", &self.conditions, " and ");
        format!("select {columns} from {}{filter}", self.from)
    }

    fn render(&self) -> String {
        format!(
            "select {} from {}{}{}{}{}{}",
            if self.columns.is_empty() { "1".to_owned() } else { self.columns.join(", ") },
            self.from,
            self.joins,
            render_clause("where", &self.conditions, " and "),
            render_clause("group by", &self.groups, ", "),
            render_clause("order by", &self.order, ", "),
            self.range,
        )
    }

    fn render_count(&self) -> String {
        if self.groups.is_empty() {
            return self.render_unordered("count(*)");
        }
        let groups = render_clause("group by", &self.groups, ", ");
        format!("select count(*) from ({}{groups}) counted", self.render_unordered("1"))
    }

    /// Adds a resource to the select list.
    fn add_embedded(&mut self, embedded: &EmbeddedSelect<'_>) -> Result<(), RestError> {
        let EmbeddedSelect { wanted, link, alias, clauses } = embedded;
        let (query, row) = (clauses.render(), quote_name(&format!("row of {alias}")));
        if !wanted.spread {
            let rows = format!("select {row} from ({query}) {row}");
            let value =
                if link.is_to_one { format!("({rows} limit 1)") } else { format!("array({rows})") };
            self.columns.push(format!("{value} as {}", quote_name(&wanted.name)));
        } else if link.is_to_one && !has_aggregates(&wanted.items) {
            self.joins += &format!(" left join lateral ({query}) {row} on true");
            self.columns.push(format!("{row}.*"));
        } else {
            return Err(refuse("spreading a to-many relationship or an aggregate"));
        }
        Ok(())
    }
}

fn render_aggregate(relation: SqlRelation<'_>, aggregate: &SelectedAggregate) -> String {
    let (function, needs_number) = match aggregate.function {
        AggregateFunction::Count => ("count", false),
        AggregateFunction::Sum => ("sum", true),
        AggregateFunction::Avg => ("avg", true),
        AggregateFunction::Min => ("min", true),
        AggregateFunction::Max => ("max", true),
    };
    let argument = match aggregate.path.as_deref() {
        None => "*".to_owned(),
        Some(path) if path.contains('.') && needs_number => {
            relation.render_column(path, true) + "::numeric"
        }
        Some(path) => relation.render_column(path, path.contains('.')),
    };
    let cast = match aggregate.cast {
        None => "",
        Some(AggregateCast::Text) => "::text",
        Some(AggregateCast::Integer) => "::bigint",
        Some(AggregateCast::Number) => "::numeric",
    };
    format!("{function}({argument}){cast}")
}

/// The condition that a row of `link`'s target, named `alias`, belongs to one of `parent`.
fn render_link(
    catalog: &Catalog,
    parent: SqlRelation<'_>,
    link: &SourceLink,
    alias: &str,
) -> String {
    let conditions = link.columns.iter().map(|(near, far)| {
        let near = format!("{}.{}", quote_name(parent.alias), quote_name(near));
        let far = format!("{}.{}", quote_name(alias), quote_name(far));
        let Some((junction, [to_parent, to_target])) = &link.junction else {
            return format!("{far} = {near}");
        };
        let (pair, junction) =
            (quote_name(&format!("link to {alias}")), quote_relation(catalog, junction));
        let (to_parent, to_target) = (quote_name(to_parent), quote_name(to_target));
        let keys = format!("select {pair}.{to_target} from {junction} {pair}");
        format!("{far} in ({keys} where {pair}.{to_parent} = {near})")
    });
    conditions.collect::<Vec<_>>().join(" and ")
}

/// The expression of each key of `order`.
fn render_order(
    relation: SqlRelation<'_>,
    order: &str,
    items: &[SelectItem],
    embedded: &[EmbeddedSelect<'_>],
    copies: &mut CopyBudget,
) -> Result<Vec<String>, RestError> {
    let mut keys = Vec::new();
    for key in split_order(order).map_err(|error| error.within("order"))? {
        let aggregate = items.iter().find_map(|item| match item {
            SelectItem::Aggregate(it) if it.name == key.path && !it.is_bare => Some(it),
            _ => None,
        });
        let value = match (&key.resource, aggregate) {
            (Some(name), _) => {
                let found = embedded.iter().find(|it| it.wanted.name == *name);
                let EmbeddedSelect { link, alias, clauses, .. } =
                    found.ok_or_else(|| not_embedded(name))?;
                if !link.is_to_one {
                    let message = format!("A related order on '{name}' is not possible");
                    return Err(RestError::new(400, "PGRST118", message)
                        .details("only a to-one relationship can order its parent"));
                }
                let target = SqlRelation { alias, row_type: &link.target.row_type, ..relation };
                let column = target.render_column(&key.path, key.as_text);
                let query = clauses.render_unordered(&column);
                copies.spend(query.len())?;
                format!("({query} limit 1)")
            }
            (None, Some(aggregate)) => render_aggregate(relation, aggregate),
            (None, None) => relation.render_column(&key.path, key.as_text),
        };
        keys.push(value + &key.direction);
    }
    Ok(keys)
}

impl<'a> QueryBuilder<'a> {
    pub(super) fn new(catalog: &'a Catalog, asked: &'a UrlQuery, caller: &Caller) -> Self {
        Self {
            catalog,
            asked,
            may_suggest: !caller.is_bound_by_policies(),
            now_ms: caller.now_ms(),
            embedded_count: 0,
            copies: CopyBudget(COPIED_SQL_BYTES_MAX),
            collections: BTreeSet::new(),
            embedded_tables: Vec::new(),
            has_written_rows: false,
        }
    }

    /// The query for the rows of `name`, followed by one for their number if it `is_counted`.
    pub(super) fn build(&mut self, name: &str, is_counted: bool) -> Result<Vec<String>, RestError> {
        let (source, asked) = (find_source(self.catalog, name, self.may_suggest)?, self.asked);
        let clauses = self.build_select(&source, name, &asked.items, "")?;
        let count = is_counted.then(|| clauses.render_count());
        Ok([clauses.render()].into_iter().chain(count).collect())
    }

    /// The query for the rows of the table `name` that are in [`WRITTEN_ROWS_SETTING`], and the
    /// collections that it embeds.
    pub(super) fn build_for_written(
        &mut self,
        name: &str,
    ) -> Result<(String, Vec<String>), RestError> {
        let (source, asked) = (find_source(self.catalog, name, self.may_suggest)?, self.asked);
        self.has_written_rows = true;
        let mut clauses = self.build_select(&source, name, &asked.items, "")?;
        let rows = format!("current_setting('{WRITTEN_ROWS_SETTING}')::jsonb");
        clauses.from = format!(
            "jsonb_populate_recordset(null::{}, {rows}) {}",
            quote_relation(self.catalog, name),
            quote_name(name)
        );
        clauses.range.clear();
        Ok((clauses.render(), std::mem::take(&mut self.embedded_tables)))
    }

    /// The collections whose columns the query shows, which rate limits count as read.
    pub(super) fn list_collections(&self) -> Vec<String> {
        let tables = self.collections.iter().filter_map(|id| self.catalog.sql().table(*id));
        tables.map(|table| table.collection.clone()).collect()
    }

    /// `place` is the path of an embedded resource, and is empty for the top level.
    fn build_select(
        &mut self,
        source: &RowSource,
        alias: &str,
        items: &'a [SelectItem],
        place: &str,
    ) -> Result<SelectClauses, RestError> {
        let (asked, all_rows) = (self.asked, RowSelection::default());
        let top_level = (!self.has_written_rows).then_some(&asked.rows);
        let rows = if place.is_empty() { top_level } else { asked.embedded.get(place) };
        let rows = rows.unwrap_or(&all_rows);
        let relation = SqlRelation { alias, row_type: &source.row_type, now_ms: self.now_ms };
        self.collections.extend(source.origins.iter().flatten().map(|(id, _)| *id));
        let from = format!("{} {}", quote_relation(self.catalog, &source.name), quote_name(alias));
        let mut clauses = SelectClauses { from, ..SelectClauses::default() };

        let (mut embedded, mut is_grouped) = (Vec::<EmbeddedSelect<'a>>::new(), false);
        for item in items {
            let (value, name) = match item {
                SelectItem::Everything => {
                    clauses.columns.push(format!("{}.*", quote_name(alias)));
                    continue;
                }
                SelectItem::Embedded(wanted) => {
                    let found = self.build_embedded(source, relation, wanted, place)?;
                    if wanted.is_shown() {
                        clauses.add_embedded(&found)?;
                    }
                    embedded.push(found);
                    continue;
                }
                SelectItem::Aggregate(it)
                    if it.is_bare && source.row_type.find("count").is_some() =>
                {
                    (relation.render_column("count", false), &it.name)
                }
                SelectItem::Aggregate(aggregate) => {
                    is_grouped = true;
                    (render_aggregate(relation, aggregate), &aggregate.name)
                }
                SelectItem::Column(column) => {
                    let value = relation.render_column(&column.path, column.as_text);
                    clauses.groups.push(value.clone());
                    (value, &column.name)
                }
            };
            clauses.columns.push(format!("{value} as {}", quote_name(name)));
        }
        if !is_grouped {
            clauses.groups.clear();
        } else if embedded.iter().any(|it| it.wanted.is_shown()) {
            return Err(refuse("an aggregate next to an embedded resource"));
        }

        let mut presence = BTreeMap::new();
        for EmbeddedSelect { wanted, clauses: inner, .. } in &embedded {
            let exists = format!("exists({})", inner.render_unordered("1"));
            if let Some(is_present) = wanted.required {
                self.copies.spend(exists.len())?;
                clauses
                    .conditions
                    .push(format!("{}{exists}", if is_present { "" } else { "not " }));
            }
            presence.insert(wanted.name.as_str(), exists);
        }
        for condition in rows.conditions.iter().chain(&rows.on_embedded) {
            self.copies.spend_for_condition(condition, &presence)?;
            clauses.conditions.push(relation.render_condition(condition, &presence)?);
        }
        if let Some(order) = &rows.order {
            clauses.order = render_order(relation, order, items, &embedded, &mut self.copies)?;
        }
        let limit_max = if place.is_empty() { ROWS_MAX } else { u32::MAX as usize };
        let mut limit = rows.limit.unwrap_or(limit_max).min(limit_max);
        if !(self.has_written_rows && place.is_empty()) {
            limit = cap_rows(self.catalog, limit);
        }
        clauses.range = format!(" limit {limit} offset {}", rows.offset);
        Ok(clauses)
    }

    fn build_embedded(
        &mut self,
        source: &RowSource,
        parent: SqlRelation<'_>,
        wanted: &'a EmbeddedResource,
        place: &str,
    ) -> Result<EmbeddedSelect<'a>, RestError> {
        self.embedded_count += 1;
        if self.embedded_count > EMBEDDED_RESOURCES_MAX {
            return Err(refuse(&format!("embedding more than {EMBEDDED_RESOURCES_MAX} resources")));
        }
        let link = find_link(self.catalog, source, wanted, self.may_suggest)?;
        let junction = link.junction.as_ref().map(|(name, _)| name);
        for name in [&link.target.name].into_iter().chain(junction) {
            if self.catalog.get(name).is_some() {
                self.embedded_tables.push(name.clone());
            }
        }
        let alias = format!("{} {}", link.target.name, self.embedded_count);
        let place =
            if place.is_empty() { wanted.name.clone() } else { format!("{place}.{}", wanted.name) };
        let mut clauses = self.build_select(&link.target, &alias, &wanted.items, &place)?;
        clauses.conditions.insert(0, render_link(self.catalog, parent, &link, &alias));
        Ok(EmbeddedSelect { wanted, link, alias, clauses })
    }
}
