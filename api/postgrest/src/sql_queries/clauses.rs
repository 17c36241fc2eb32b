//! The clauses of one generated query, and how an embedded resource becomes its columns.

use aerodb_engine::sql::interpreter::UNDECLARED_FIELDS;
use aerodb_engine::sql::interpreter::catalog::names::truncate_identifier;

use super::links::SourceLink;
use crate::error::RestError;
use aerodb_api_core::postgrest_query::{
    AggregateFunction, EmbeddedResource, SelectedAggregate, quote_name,
};

/// The key of an item in the response. An alias is truncated, as in PostgreSQL, but the name of the
/// field or collection `source` can be longer.
pub(super) fn name_output<'n>(name: &'n str, source: &str) -> &'n str {
    if name == source { name } else { truncate_identifier(name) }
}

/// An item of a select list.
pub(super) struct OutputColumn<'q> {
    pub(super) name: String,
    /// The SQL of the value, or of the aggregate's input.
    pub(super) value: String,
    pub(super) aggregate: Option<&'q SelectedAggregate>,
}

/// The clauses of the query for one relation of a request.
#[derive(Default)]
pub(super) struct SelectClauses<'q> {
    /// The select list, if it is just `alias.*`, which is faster to parse than `columns`.
    pub(super) whole_row: Option<String>,
    pub(super) columns: Vec<OutputColumn<'q>>,
    pub(super) from: String,
    /// Lateral joins, each of which has exactly one row.
    pub(super) joins: String,
    pub(super) conditions: Vec<String>,
    /// Values that group the rows, besides the columns that are not aggregates.
    pub(super) groups: Vec<String>,
    pub(super) order: Vec<String>,
    pub(super) range: String,
}

/// An embedded resource and its query.
pub(super) struct EmbeddedSelect<'q> {
    pub(super) wanted: &'q EmbeddedResource,
    pub(super) link: SourceLink,
    pub(super) alias: String,
    pub(super) clauses: SelectClauses<'q>,
}

fn render_clause(keyword: &str, items: &[String], separator: &str) -> String {
    if items.is_empty() { String::new() } else { format!(" {keyword} {}", items.join(separator)) }
}

pub(super) fn render_cast(value: String, cast: Option<&str>) -> String {
    match cast {
        Some(type_name) => format!("cast({value} as {type_name})"),
        None => value,
    }
}

impl OutputColumn<'_> {
    pub(super) fn render(&self) -> String {
        let Some(aggregate) = self.aggregate else { return self.value.clone() };
        let function = match aggregate.function {
            AggregateFunction::Count => "count",
            AggregateFunction::Sum => "sum",
            AggregateFunction::Avg => "avg",
            AggregateFunction::Min => "min",
            AggregateFunction::Max => "max",
        };
        let input = if aggregate.path.is_some() { self.value.as_str() } else { "*" };
        render_cast(format!("{function}({input})"), aggregate.cast.as_deref())
    }
}

impl<'q> SelectClauses<'q> {
    pub(super) fn is_grouped(&self) -> bool {
        self.columns.iter().any(|column| column.aggregate.is_some())
    }

    /// Adds a column, or replaces the one with this name.
    pub(super) fn add_column(
        &mut self,
        name: &str,
        value: String,
        aggregate: Option<&'q SelectedAggregate>,
    ) {
        let column = OutputColumn { name: name.to_owned(), value, aggregate };
        match self.columns.iter_mut().find(|it| it.name == name && name != UNDECLARED_FIELDS) {
            Some(known) => {
                let replaced = std::mem::replace(known, column);
                self.groups.extend(replaced.aggregate.is_none().then_some(replaced.value));
            }
            None => self.columns.push(column),
        }
    }

    /// Computes `value` in a join, so that `GROUP BY` and other clauses can share a subquery.
    pub(super) fn share_value(&mut self, value: &str) -> String {
        let alias = quote_name(&format!("value {}", self.joins.len()));
        self.joins += &format!(" left join lateral (select {value} as v) {alias} on true");
        alias + ".v"
    }

    /// A query for `columns` of all rows that match.
    pub(super) fn render_unordered(&self, columns: &str) -> String {
        let filter = render_clause("where", &self.conditions, " and ");
        format!("select {columns} from {}{filter}", self.from)
    }

    /// The clauses from `FROM` to `WHERE`.
    fn render_source(&self) -> String {
        let filter = render_clause("where", &self.conditions, " and ");
        format!("from {}{}{filter}", self.from, self.joins)
    }

    fn render_groups(&self) -> String {
        if !self.is_grouped() {
            return String::new();
        }
        let keys = self.columns.iter().filter(|it| it.aggregate.is_none()).map(|it| &it.value);
        render_clause("group by", &keys.chain(&self.groups).cloned().collect::<Vec<_>>(), ", ")
    }

    pub(super) fn render_page(&self, columns: &str, groups: &str) -> String {
        let order = render_clause("order by", &self.order, ", ");
        format!("select {columns} {}{groups}{order}{}", self.render_source(), self.range)
    }

    fn list_columns(&self, render: impl Fn(usize, &OutputColumn<'q>) -> String) -> String {
        let columns = self.columns.iter().enumerate().map(|(at, column)| render(at, column));
        columns.collect::<Vec<_>>().join(", ")
    }

    pub(super) fn render(&self) -> String {
        let columns = match &self.whole_row {
            Some(all) => all.clone(),
            // This is rendered as an empty object.
            None if self.columns.is_empty() => format!("null as {}", quote_name(UNDECLARED_FIELDS)),
            None => {
                self.list_columns(|_, it| format!("{} as {}", it.render(), quote_name(&it.name)))
            }
        };
        self.render_page(&columns, &self.render_groups())
    }

    /// The query for the rows, followed by one for their number if it `is_counted`.
    pub(super) fn render_statements(&self, is_counted: bool) -> Vec<String> {
        let count = is_counted.then(|| match self.render_groups().as_str() {
            "" => self.render_unordered("count(*)"),
            groups => {
                format!("select count(*) from (select 1 {}{groups}) counted", self.render_source())
            }
        });
        [self.render()].into_iter().chain(count).collect()
    }

    /// Adds a resource to the select list as an object or an array.
    pub(super) fn add_embedded(&mut self, embedded: &EmbeddedSelect<'q>, is_grouped: bool) {
        let EmbeddedSelect { wanted, link, alias, clauses } = embedded;
        let row = quote_name(&format!("row of {alias}"));
        let rows = format!("select {row} from ({}) {row}", clauses.render());
        let value =
            if link.is_to_one { format!("({rows} limit 1)") } else { format!("array({rows})") };
        let value = if is_grouped { self.share_value(&value) } else { value };
        self.add_column(name_output(&wanted.name, &wanted.target), value, None);
    }

    /// Adds the columns of a spread resource. Its aggregates apply to the rows of this query.
    pub(super) fn add_spread(&mut self, embedded: &EmbeddedSelect<'q>) -> Result<(), RestError> {
        let EmbeddedSelect { link, alias, clauses, .. } = embedded;
        let row = quote_name(&format!("row of {alias}"));
        let inputs = clauses.list_columns(|at, column| format!("{} as c{at}", column.value));
        let mut query = clauses.render_page(&inputs, "");
        if !link.is_to_one {
            if clauses.is_grouped() || clauses.columns.iter().any(|it| it.name == UNDECLARED_FIELDS)
            {
                // PostgREST returns the same code and message for unsupported combinations.
                return Err(RestError::new(400, "PGRST127", "Feature not implemented")
                    .details("A to-many spread cannot have aggregates or undeclared fields")
                    .hint("embed the resource without `...`"));
            }
            let arrays =
                clauses.list_columns(|at, _| format!("coalesce(json_agg(c{at}), '[]') as c{at}"));
            query = format!("select {arrays} from ({query}) {row}");
        } else if link.function.is_some() {
            // `ROWS 1` is only an estimate.
            query = format!("select * from ({query}) {row} limit 1");
        }
        self.joins += &format!(" left join lateral ({query}) {row} on true");
        for (at, column) in clauses.columns.iter().enumerate() {
            self.add_column(&column.name, format!("{row}.c{at}"), column.aggregate);
        }
        Ok(())
    }
}
