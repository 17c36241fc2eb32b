//! Rows in the order of rows that they embed: `order=section(name)`.

use aerodb_engine::InCollection;
use aerodb_engine::json::{self, Value};
use aerodb_engine::order::{Error as OrderError, SortOrder};
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_proto::SqlColumn;

use super::embed::Embedder;
use super::error::{RestError, RestFailure};
use super::request::not_embedded;
use super::rows::DocumentRow;
use aerodb_api_core::postgrest_query::{
    self, EmbeddedOrder, EmbeddedResource, SelectItem, SelectedColumn, TableSchema,
};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// Rows that can match where embedded ones order them.
pub(super) const SORTED_ROWS_MAX: usize = 10_000;

/// Refuses to sort more rows than [`SORTED_ROWS_MAX`], or than one answer has bytes for.
pub(super) fn too_many_to_sort() -> RestError {
    let most =
        format!("ordering by an embedded column is limited to {SORTED_ROWS_MAX} rows and 32 MiB");
    RestError::new(400, sqlstate::PROGRAM_LIMIT_EXCEEDED.as_str(), most)
        .hint("narrow the filter, or order by the table's own columns")
}

/// Sorts `rows`, all that match, by columns of rows that they embed. It reads only what the order
/// and the conditions need.
pub(super) async fn sorted_by_embedded(
    mut rows: Vec<DocumentRow>,
    order: &EmbeddedOrder,
    embedder: &mut Embedder<'_>,
    collection: &str,
    types: &TableSchema,
) -> Result<Vec<DocumentRow>, RestFailure> {
    let invalid = |error: OrderError| Problem::new(Code::InvalidOrder, error.to_string());
    let text = postgrest_query::order(&order.text, types).map_err(|error| error.within("order"))?;
    // First, because it limits the number of keys, and each embedded one costs a lookup.
    let sort_order = SortOrder::parse(&text).map_err(invalid)?;
    let selected = embedder.query;
    // The values of the embedded columns, for each row.
    let mut added: Vec<Vec<(String, Value)>> = vec![Vec::new(); rows.len()];
    let mut date_times = date_time_fields(embedder.state, collection);
    let mut sql_columns = list_sql_columns(embedder.state, collection);
    for column in &order.columns {
        // The documents that were read for another column have been freed, and do not count.
        let Embedder { state, caller, revision, query, .. } = *embedder;
        let mut lookup = Embedder::new(state, caller, revision, query);
        lookup.left.add_other(embedder.left.used_bytes());
        let wanted = selected.items.iter().find_map(|item| match item {
            SelectItem::Embedded(wanted) if wanted.name == column.resource => Some(wanted),
            _ => None,
        });
        let wanted = wanted.ok_or_else(|| not_embedded(&column.resource))?;
        let (target, relation) = embedder.relation(collection, wanted)?;
        if !relation.is_to_one() {
            return Err(not_to_one(collection, &target, &column.resource).into());
        }
        let only = SelectedColumn::new(column.name.clone(), column.path.clone());
        if date_time_fields(state, &target).contains(&column.path) {
            date_times.push(column.name.clone());
        }
        let declared = list_sql_columns(state, &target).into_iter();
        let declared = declared.filter(|declared| declared.name == column.path);
        sql_columns.extend(declared.map(|it| SqlColumn { field: column.name.clone(), ..it }));
        let mut items = conditions_within(&wanted.items);
        items.push(SelectItem::Column(only));
        let wanted = EmbeddedResource { items, spread: false, ..wanted.clone() };
        lookup.embed(collection, &mut rows, &[SelectItem::Embedded(wanted)], "").await?;
        for (row, members) in rows.iter_mut().zip(&mut added) {
            let found = json::parse(&row.embedded_as(&column.resource).into_bytes(), &json::STORED);
            let found = found.map_err(Problem::internal)?;
            if let Some(value) = found.get(&column.name) {
                let bytes = measure_memory(value);
                lookup.admit_rows(bytes).await?;
                embedder.left.add_other(bytes);
                members.push((column.name.clone(), value.clone()));
            }
            // What the answer shows is embedded once the rows are chosen.
            row.embedded.clear();
        }
    }
    let sort_order = sort_order.comparing_date_times(&date_times).with_column_types(&sql_columns);
    let mut sorted = Vec::with_capacity(rows.len());
    for (row, added) in rows.into_iter().zip(added) {
        // One at a time: a parsed document takes up to sixteen times the memory of its text.
        let mut document = row.parsed()?;
        let reserved: usize = added.iter().map(|(_, value)| measure_memory(value)).sum();
        if let Value::Object(members) = &mut document {
            members.extend(added);
        }
        let key = sort_order.key(&document).map_err(invalid)?;
        drop(document);
        let bytes: usize = key.iter().map(measure_memory).sum();
        embedder.admit_rows(bytes.saturating_sub(reserved)).await?;
        sorted.push(((key, row.id()), row));
    }
    sorted.sort_by(|(a, _), (b, _)| sort_order.compare(a, b));
    Ok(sorted.into_iter().map(|(_, row)| row).collect())
}

/// The memory of a parsed value, in bytes.
fn measure_memory(value: &Value) -> usize {
    let content: usize = match value {
        Value::String(text) => text.len(),
        Value::Array(items) => items.iter().map(measure_memory).sum(),
        Value::Object(members) => members
            .iter()
            .map(|(name, value)| size_of::<String>() + name.len() + measure_memory(value))
            .sum(),
        _ => 0,
    };
    size_of::<Value>() + content
}

/// What `items` embed, at any depth, without columns: it decides which rows there are, and is not
/// read for the answer.
fn conditions_within(items: &[SelectItem]) -> Vec<SelectItem> {
    let embedded = items.iter().filter_map(|item| match item {
        SelectItem::Embedded(wanted) => Some(wanted),
        _ => None,
    });
    let without_columns = embedded.map(|wanted| {
        let items = conditions_within(&wanted.items);
        SelectItem::Embedded(EmbeddedResource { items, ..wanted.clone() })
    });
    without_columns.collect()
}

/// The paths of the columns whose texts are compared as moments.
pub(super) fn date_time_fields(state: &ApiState, collection: &str) -> Vec<String> {
    let catalog = state.catalog();
    let found = catalog.get(collection);
    found.map(|found| found.date_time_fields().to_vec()).unwrap_or_default()
}

/// The columns of a table that SQL created, whose types decide how strings sort.
pub(super) fn list_sql_columns(state: &ApiState, collection: &str) -> Vec<SqlColumn> {
    let catalog = state.catalog();
    let found = catalog.get(collection);
    found.map(|found| aerodb_engine::order::list_sql_columns(found).to_vec()).unwrap_or_default()
}

/// Refuses an order by a list, in the words of PostgREST.
fn not_to_one(collection: &str, target: &str, resource: &str) -> RestError {
    RestError::new(400, "PGRST118", format!("A related order on '{resource}' is not possible"))
        .details(format!(
            "'{collection}' and '{target}' do not form a many-to-one or one-to-one relationship"
        ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sort_key_is_measured_as_parsed() {
        let key = json::parse(br#"[0,0,{"ab":"cde"}]"#, &json::STORED).unwrap();
        assert_eq!(measure_memory(&key), 5 * size_of::<Value>() + size_of::<String>() + 5);
    }
}
