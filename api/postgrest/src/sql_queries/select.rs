//! Builds the SQL for a request. Each embedded resource is a correlated subquery.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_engine::Catalog;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::catalog::names::truncate_identifier;
use aerodb_engine::sql::interpreter::{DOCUMENT_ID_COLUMN, RowType, SqlType};

use super::clauses::{EmbeddedSelect, SelectClauses, name_output, render_cast};
use super::links::{SourceLink, find_link};
use super::source::{RowSource, find_source, quote_relation};
use crate::column_privileges::is_limited_service_read;
use crate::error::RestError;
use crate::request::{ROWS_MAX, RowSelection, UrlQuery, not_embedded};
use crate::settings::cap_rows;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::postgrest_query::{
    AggregateFunction, EmbeddedResource, QueryParameters, RowCondition, SelectItem,
    SelectedAggregate, SqlRelation, has_aggregates, quote_name, split_order,
};

/// The embedded resources of one request.
const EMBEDDED_RESOURCES_MAX: usize = 32;
/// The SQL of embedded resources that one request repeats in filters and sort keys. Copies multiply
/// with each level of embedding.
const COPIED_SQL_BYTES_MAX: usize = 256 << 10;
/// A number, as `numeric` reads it.
const NUMBER_PATTERN: &str = "^ *[-+]?([0-9]+[.]?[0-9]*|[.][0-9]+)([eE][-+]?[0-9]+)? *$";
/// The setting from which a query takes the rows that a write returns.
pub(super) const WRITTEN_ROWS_SETTING: &str = "request.written_rows";

/// Translates one request.
pub(crate) struct QueryBuilder<'a> {
    catalog: &'a Catalog,
    asked: &'a UrlQuery,
    caller: &'a Caller,
    /// Whether errors can name relations that the request does not.
    may_suggest: bool,
    /// The time that `now` stands for in a filter.
    now_ms: u64,
    /// How far the request's time zone is ahead of UTC at that time.
    zone_offset_ms: i64,
    embedded_count: usize,
    copies: CopyBudget,
    /// The IDs of the collections whose columns the relations show.
    collections: BTreeSet<u32>,
    /// The collections that embedded resources name, including junction tables.
    pub(super) embedded_tables: Vec<String>,
    /// The top-level rows are those of a write, which has applied their filters and range.
    has_written_rows: bool,
    /// The values of filters and ranges. They are literals unless the caller replaces this.
    pub(crate) parameters: QueryParameters,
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
            RestError::new(400, sqlstate::PROGRAM_LIMIT_EXCEEDED.as_str(), message)
                .hint("move the conditions into a view")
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

/// The SQL for the input of an aggregate.
fn render_input(relation: SqlRelation<'_>, aggregate: &SelectedAggregate) -> String {
    let Some(path) = aggregate.path.as_deref() else { return "1".to_owned() };
    let (input, is_nested) = (&aggregate.input, path.contains('.'));
    let needs_number =
        matches!(aggregate.function, AggregateFunction::Sum | AggregateFunction::Avg);
    if is_nested && needs_number && input.cast.is_none() {
        // PostgreSQL requires a cast. Without one, values that spell no number are skipped.
        let text = relation.render_column(path, true);
        return format!("case when {text} ~ '{NUMBER_PATTERN}' then {text}::numeric end");
    }
    render_cast(relation.render_column(path, input.extracts_text), input.cast.as_deref())
}

/// The condition that a row of `link`'s target, named `alias`, belongs to one of `parent`.
fn render_link(
    catalog: &Catalog,
    parent: SqlRelation<'_>,
    link: &SourceLink,
    alias: &str,
) -> String {
    let qualify = |alias: &str, name: &str| format!("{}.{}", quote_name(alias), quote_name(name));
    let equate = |near_alias: &str, far_alias: &str, pairs: &[(String, String)]| {
        let tests = pairs.iter().map(|(near, far)| {
            format!("{} = {}", qualify(far_alias, far), qualify(near_alias, near))
        });
        tests.collect::<Vec<_>>().join(" and ")
    };
    let Some((junction, to_target)) = &link.junction else {
        return equate(parent.alias, alias, &link.columns);
    };
    let pair = format!("link to {alias}");
    let pairs = format!(
        "from {} {} where {}",
        quote_relation(catalog, junction),
        quote_name(&pair),
        equate(parent.alias, &pair, &link.columns)
    );
    // A list for each column lets an index find the candidates.
    let lists = to_target.iter().map(|(far, own)| {
        format!("{} in (select {} {pairs})", qualify(alias, far), qualify(&pair, own))
    });
    let exact = (to_target.len() > 1)
        .then(|| format!("exists(select 1 {pairs} and {})", equate(alias, &pair, to_target)));
    lists.chain(exact).collect::<Vec<_>>().join(" and ")
}

/// Adds the keys of `order` to `clauses`, whose columns are complete.
fn add_order(
    clauses: &mut SelectClauses<'_>,
    relation: SqlRelation<'_>,
    order: &str,
    embedded: &[EmbeddedSelect<'_>],
    copies: &mut CopyBudget,
) -> Result<(), RestError> {
    let is_grouped = clauses.is_grouped();
    for key in split_order(order).map_err(|error| error.within("order"))? {
        let value = if let Some(name) = &key.resource {
            let found = embedded.iter().find(|it| it.wanted.name == *name);
            let found = found.ok_or_else(|| not_embedded(name))?;
            if !found.link.is_to_one {
                let message = format!("A related order on '{name}' is not possible");
                return Err(RestError::new(400, "PGRST118", message)
                    .details("only a to-one relationship can order its parent"));
            }
            let target = found.link.target.to_relation(
                &found.alias,
                relation.now_ms,
                relation.zone_offset_ms,
            );
            let column = target.render_column(&key.path, key.as_text);
            let value = format!("({} limit 1)", found.clauses.render_unordered(&column));
            copies.spend(value.len())?;
            if is_grouped { format!("min({})", clauses.share_value(&value)) } else { value }
        } else {
            // Groups can also be sorted by the names in the response.
            let name = truncate_identifier(&key.path);
            let output = clauses.columns.iter().find(|it| is_grouped && it.name == name);
            let own = relation.render_column(&key.path, key.as_text);
            let is_group =
                clauses.columns.iter().any(|it| it.aggregate.is_none() && it.value == own);
            let value = match output.filter(|_| !is_group) {
                Some(column) => column.render(),
                None => own,
            };
            copies.spend(value.len())?;
            value
        };
        clauses.order.push(value + &key.direction);
    }
    Ok(())
}

impl<'a> QueryBuilder<'a> {
    pub(crate) fn new(catalog: &'a Catalog, asked: &'a UrlQuery, caller: &'a Caller) -> Self {
        let zone = asked.choose_zone(catalog);
        let now_micros = caller.now_ms().cast_signed().saturating_mul(1_000);
        Self {
            catalog,
            asked,
            caller,
            may_suggest: !caller.is_bound_by_policies(),
            now_ms: caller.now_ms(),
            zone_offset_ms: zone.map_or(0, |zone| zone.find_offset(now_micros) / 1_000),
            embedded_count: 0,
            copies: CopyBudget(COPIED_SQL_BYTES_MAX),
            collections: BTreeSet::new(),
            embedded_tables: Vec::new(),
            has_written_rows: false,
            parameters: QueryParameters::default(),
        }
    }

    /// The query for the rows of `name`, followed by one for their number if it `is_counted`.
    pub(super) fn build(&mut self, name: &str, is_counted: bool) -> Result<Vec<String>, RestError> {
        let (source, asked) = (find_source(self.catalog, name, self.may_suggest)?, self.asked);
        let mut clauses = self.build_select(&source, name, &asked.items, "")?;
        self.break_ties(&mut clauses, &source, name);
        Ok(clauses.render_statements(is_counted))
    }

    fn break_ties(&self, clauses: &mut SelectClauses<'_>, source: &RowSource, alias: &str) {
        let table = self.catalog.get(&source.name);
        let may_lack_key = table.is_some_and(|table| self.caller.is_key_hidden(table))
            || is_limited_service_read(self.catalog, self.caller, &source.name);
        if !clauses.is_grouped() && !may_lack_key {
            let mut keys = source.list_tie_breakers(self.catalog, alias, !clauses.order.is_empty());
            keys.retain(|key| {
                !clauses.order.iter().any(|it| it.starts_with(&format!("{key} ")) || it == key)
            });
            clauses.order.extend(keys);
        }
    }

    /// Like [`Self::build`] for the rows of the function `name`, which are in `$1`. Also returns
    /// the collections that the request embeds.
    pub(crate) fn build_for_call(
        &mut self,
        name: &str,
        row_type: &Arc<RowType>,
        is_counted: bool,
    ) -> Result<(Vec<String>, Vec<String>), RestError> {
        let (source, asked) = (RowSource::of_result(self.catalog, name, row_type), self.asked);
        let mut clauses = self.build_select(&source, name, &asked.items, "")?;
        clauses.from = format!("pg_catalog.unnest($1) {}", quote_name(name));
        Ok((clauses.render_statements(is_counted), std::mem::take(&mut self.embedded_tables)))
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
        let rows = render_written_rows(&source);
        clauses.from = format!(
            "jsonb_populate_recordset(null::{}, {rows}) {}",
            source.sql_name,
            quote_name(name)
        );
        clauses.range.clear();
        Ok((clauses.render(), std::mem::take(&mut self.embedded_tables)))
    }

    /// The query for the IDs of the rows of the table `name` that an update or delete changes, and
    /// the collections that it embeds. It returns one row more than `rows_max` if there are too
    /// many.
    pub(crate) fn build_for_row_ids(
        mut self,
        name: &str,
        rows_max: usize,
    ) -> Result<(String, Vec<String>), RestError> {
        let asked = self.asked;
        let source = find_source(self.catalog, name, self.may_suggest)?;
        let items = if has_aggregates(&asked.items) { &[] } else { asked.items.as_slice() };
        let mut clauses = self.build_select(&source, name, items, "")?;
        self.break_ties(&mut clauses, &source, name);
        let alias = quote_name(name);
        let limit = asked.rows.limit.unwrap_or(usize::MAX).min(rows_max + 1);
        clauses.range =
            format!(" limit {limit} offset {} for update of {alias}", asked.rows.offset);
        let id = format!("{alias}.{}", quote_name(DOCUMENT_ID_COLUMN));
        Ok((clauses.render_page(&id, ""), self.embedded_tables))
    }

    /// For a write to the view `source`: the condition on its rows, and the query for the response
    /// from the relation `written`.
    pub(super) fn build_for_view_write(
        &mut self,
        source: &RowSource,
        written: &str,
    ) -> Result<(String, String), RestError> {
        let (name, asked) = (source.name.as_str(), self.asked);
        let mut conditions = self.build_select(source, name, &asked.items, "")?.conditions;
        if conditions.is_empty() {
            conditions.push("true".to_owned());
        }
        (self.has_written_rows, self.embedded_count) = (true, 0);
        let mut clauses = self.build_select(source, name, &asked.items, "")?;
        clauses.from = format!("{written} {}", quote_name(name));
        clauses.range.clear();
        Ok((conditions.join(" and "), clauses.render()))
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
    ) -> Result<SelectClauses<'a>, RestError> {
        let (asked, mut all_rows) = (self.asked, RowSelection::default());
        let rows = if !place.is_empty() {
            asked.embedded.get(place).unwrap_or(&all_rows)
        } else if self.has_written_rows {
            all_rows.order = asked.rows.order.clone().filter(|_| !has_aggregates(items));
            &all_rows
        } else {
            &asked.rows
        };
        let relation = source.to_relation(alias, self.now_ms, self.zone_offset_ms);
        self.collections.extend(source.origins.iter().flatten().map(|(id, _)| *id));
        let from = format!("{} {}", source.sql_name, quote_name(alias));
        let whole_row =
            matches!(items, [SelectItem::Everything]).then(|| format!("{}.*", quote_name(alias)));
        let mut clauses = SelectClauses { from, whole_row, ..SelectClauses::default() };

        let mut embedded = Vec::<EmbeddedSelect<'a>>::new();
        for item in items {
            match item {
                SelectItem::Everything => {
                    for (name, _) in source.row_type.fields() {
                        let value = format!("{}.{}", quote_name(alias), quote_name(name));
                        clauses.add_column(name, value, None);
                    }
                }
                SelectItem::Embedded(wanted) => {
                    let found = self.build_embedded(source, relation, wanted, place)?;
                    if wanted.is_shown() && wanted.spread {
                        clauses.add_spread(&found)?;
                    } else if wanted.is_shown() {
                        clauses.add_embedded(&found, has_aggregates(items));
                    }
                    embedded.push(found);
                }
                SelectItem::Aggregate(it)
                    if it.is_bare && source.row_type.find("count").is_some() =>
                {
                    clauses.add_column(&it.name, relation.render_column("count", false), None);
                }
                SelectItem::Aggregate(it) => {
                    clauses.add_column(
                        truncate_identifier(&it.name),
                        render_input(relation, it),
                        Some(it),
                    );
                }
                SelectItem::Column(it) => {
                    let value = relation.render_column(&it.path, it.conversion.extracts_text);
                    let value = render_cast(value, it.conversion.cast.as_deref());
                    clauses.add_column(name_output(&it.name, &it.path), value, None);
                }
            }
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
            let sql = relation.render_condition(condition, &presence, &mut self.parameters)?;
            clauses.conditions.push(sql);
        }
        if let Some(order) = &rows.order {
            add_order(&mut clauses, relation, order, &embedded, &mut self.copies)?;
        }
        let limit_max = if place.is_empty() { ROWS_MAX } else { u32::MAX as usize };
        let mut limit = rows.limit.unwrap_or(limit_max).min(limit_max);
        if !(self.has_written_rows && place.is_empty()) {
            limit = cap_rows(self.catalog, limit);
        }
        clauses.range = if rows.limit.is_none() && rows.offset == 0 {
            format!(" limit {limit} offset 0")
        } else {
            let limit = self.parameters.add(&limit.to_string());
            let offset = self.parameters.add(&rows.offset.to_string());
            format!(" limit {limit} offset {offset}")
        };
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
            let message =
                format!("the request embeds more than {EMBEDDED_RESOURCES_MAX} resources");
            return Err(RestError::new(400, sqlstate::FEATURE_NOT_SUPPORTED.as_str(), message)
                .hint("join them in a view"));
        }
        let link = find_link(self.catalog, source, wanted, self.may_suggest)?;
        let junction = link.junction.as_ref().map(|(name, _)| name);
        for name in [&link.target.name].into_iter().chain(junction) {
            if link.function.is_none() && self.catalog.get(name).is_some() {
                self.embedded_tables.push(name.clone());
            }
        }
        let alias = format!("{} {}", link.target.name, self.embedded_count);
        let place =
            if place.is_empty() { wanted.name.clone() } else { format!("{place}.{}", wanted.name) };
        let mut clauses = self.build_select(&link.target, &alias, &wanted.items, &place)?;
        if let Some(function) = &link.function {
            clauses.from = format!("{} {}", parent.render_call(function), quote_name(&alias));
        } else {
            clauses.conditions.insert(0, render_link(self.catalog, parent, &link, &alias));
            if !link.is_to_one {
                self.break_ties(&mut clauses, &link.target, &alias);
            }
        }
        Ok(EmbeddedSelect { wanted, link, alias, clauses })
    }
}

/// The SQL for the JSON of the written rows. It turns arrays of JSON into array literals, because
/// `jsonb_populate_recordset` would take nested arrays for dimensions and refuse uneven ones.
fn render_written_rows(source: &RowSource) -> String {
    let rows = format!("current_setting('{WRITTEN_ROWS_SETTING}')::jsonb");
    let mut literals = Vec::new();
    for (name, column_type) in source.row_type.fields() {
        if matches!(column_type, SqlType::Array(element) if element.is_json()) {
            let key = name.replace('\'', "''");
            literals.push(format!(
                "jsonb_build_object('{key}', case when jsonb_typeof(r -> '{key}') = 'array' then \
                 (array(select nullif(e, 'null') from jsonb_array_elements(r -> '{key}') e))::text \
                 end)"
            ));
        }
    }
    if literals.is_empty() {
        return rows;
    }
    let literals = literals.join(" || ");
    format!("to_jsonb(array(select r || {literals} from jsonb_array_elements({rows}) r))")
}
