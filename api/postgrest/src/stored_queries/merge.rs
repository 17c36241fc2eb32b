//! One query in the place of two, for a request that selects among the rows of a stored query:
//! indexes then serve both, and no more rows are read than are asked for.

use std::cell::RefCell;

use crate::error::RestError;
use crate::request::{RowSelection, UrlQuery};
use aerodb_api_core::postgrest_query::{
    EmbeddedResource, SelectItem, SelectedColumn, has_aggregates, order_on_columns,
};
use aerodb_engine::sql::interpreter::base::sqlstate;

/// The columns that the rows of a stored query have.
struct StoredColumns<'q> {
    /// The name of the query.
    name: &'q str,
    items: &'q [SelectItem],
}

/// Where a column of these rows comes from.
enum ColumnSource<'q> {
    /// The column of the collection with this path.
    Own { path: String, as_text: bool },
    /// Rows of another collection.
    Embedded(&'q EmbeddedResource),
    /// It is known only once the rows are found.
    Computed,
}

/// What `asked` selects among the rows of the query `name`, which is `stored`. `None` where these
/// rows have to be found first.
pub(super) fn merged(
    name: &str,
    stored: &UrlQuery,
    asked: &UrlQuery,
) -> Result<Option<UrlQuery>, RestError> {
    let is_page = stored.rows.limit.is_some() || stored.rows.offset > 0;
    if is_page || has_aggregates(&stored.items) {
        return Ok(None);
    }
    let columns = StoredColumns { name, items: &stored.items };
    let Some(items) = columns.select(&asked.items)? else { return Ok(None) };
    let refused = RefCell::new(None);
    let find = |path: &str| match columns.find(path) {
        // What the request embeds by itself.
        _ if asked.items.iter().any(|item| is_embedded(item, path)) => Some(path.to_owned()),
        Ok(ColumnSource::Own { path, as_text: false }) => Some(path),
        Ok(_) => None,
        Err(error) => {
            *refused.borrow_mut() = Some(error);
            None
        }
    };
    let rows = selection(&stored.rows, &asked.rows, has_aggregates(&items), &find)?;
    if let Some(error) = refused.take() {
        return Err(error);
    }
    let embedded = stored.embedded.iter().chain(&asked.embedded);
    let embedded = embedded.map(|(place, rows)| (place.clone(), rows.clone())).collect();
    Ok(rows.map(|rows| UrlQuery { items, rows, embedded, ..UrlQuery::default() }))
}

/// The rows that both select. The order of the request counts, and groups have that of the stored
/// query no more.
fn selection(
    stored: &RowSelection,
    asked: &RowSelection,
    is_grouped: bool,
    find: &dyn Fn(&str) -> Option<String>,
) -> Result<Option<RowSelection>, RestError> {
    let (mut conditions, mut on_embedded) = (stored.conditions.clone(), stored.on_embedded.clone());
    for (asked, all) in
        [(&asked.conditions, &mut conditions), (&asked.on_embedded, &mut on_embedded)]
    {
        for condition in asked {
            let Some(condition) = condition.on_columns(find) else { return Ok(None) };
            all.push(condition);
        }
    }
    let order = match &asked.order {
        None if is_grouped => None,
        None => stored.order.clone(),
        Some(order) => {
            let order = order_on_columns(order, find).map_err(|error| error.within("order"))?;
            if order.is_none() {
                return Ok(None);
            }
            order
        }
    };
    let (limit, offset) = (asked.limit, asked.offset);
    Ok(Some(RowSelection { conditions, on_embedded, order, limit, offset }))
}

fn is_embedded(item: &SelectItem, name: &str) -> bool {
    matches!(item, SelectItem::Embedded(inner) if inner.name == name)
}

impl<'q> StoredColumns<'q> {
    /// The columns of the collection that show what `asked` selects, and all that the stored query
    /// embeds: it may leave out rows.
    fn select(&self, asked: &[SelectItem]) -> Result<Option<Vec<SelectItem>>, RestError> {
        let mut items: Vec<SelectItem> = Vec::with_capacity(asked.len());
        for item in asked {
            let item = match item {
                SelectItem::Aggregate(count) if count.is_bare && self.has("count") => {
                    count.clone().into_column()
                }
                item => item.clone(),
            };
            match item {
                SelectItem::Everything => items.extend(self.items.iter().cloned()),
                SelectItem::Column(mut column) => match self.find(&column.path)? {
                    ColumnSource::Own { path, as_text } => {
                        column.conversion.extracts_text |= as_text;
                        let as_text = as_text || column.as_text;
                        items.push(SelectItem::Column(SelectedColumn { path, as_text, ..column }));
                    }
                    ColumnSource::Embedded(inner)
                        if !column.as_text && column.name == inner.name =>
                    {
                        items.push(SelectItem::Embedded(inner.clone()));
                    }
                    _ => return Ok(None),
                },
                SelectItem::Aggregate(mut aggregate) => {
                    if let Some(path) = &aggregate.path {
                        let ColumnSource::Own { path, as_text: false } = self.find(path)? else {
                            return Ok(None);
                        };
                        aggregate.path = Some(path);
                    }
                    // The collection's own column of this name counts only if all are there.
                    aggregate.is_bare &= self.items.contains(&SelectItem::Everything);
                    items.push(SelectItem::Aggregate(aggregate));
                }
                SelectItem::Embedded(inner) => {
                    if self.items.iter().any(|item| is_embedded(item, &inner.name)) {
                        return Ok(None);
                    }
                    items.push(SelectItem::Embedded(inner));
                }
            }
        }
        for item in self.items {
            if let SelectItem::Embedded(inner) = item
                && !items.iter().any(|item| is_embedded(item, &inner.name))
            {
                items.push(SelectItem::Embedded(hidden(inner)));
            }
        }
        Ok(Some(items))
    }

    /// Whether the stored query names a column so.
    fn has(&self, name: &str) -> bool {
        let is_it =
            |item: &SelectItem| matches!(item, SelectItem::Column(column) if column.name == name);
        self.items.iter().any(is_it)
    }

    fn find(&self, path: &str) -> Result<ColumnSource<'q>, RestError> {
        let name = path.split('.').next().unwrap_or(path);
        let within = &path[name.len()..];
        let (mut found, mut has_all, mut has_spread) = (None, false, false);
        for item in self.items {
            match item {
                SelectItem::Everything => has_all = true,
                SelectItem::Column(column) if column.name == name => {
                    let (path, as_text) = (format!("{}{within}", column.path), column.as_text);
                    found = Some(match as_text && !within.is_empty() {
                        true => ColumnSource::Computed,
                        false => ColumnSource::Own { path, as_text },
                    });
                }
                SelectItem::Embedded(inner) if !inner.is_shown() => {}
                SelectItem::Embedded(inner) if inner.spread => has_spread = true,
                SelectItem::Embedded(inner) if inner.name == name => {
                    found = Some(match within.is_empty() {
                        true => ColumnSource::Embedded(inner),
                        false => ColumnSource::Computed,
                    });
                }
                SelectItem::Column(_) | SelectItem::Embedded(_) | SelectItem::Aggregate(_) => {}
            }
        }
        match found {
            Some(found) => Ok(found),
            None if has_spread => Ok(ColumnSource::Computed),
            None if has_all => Ok(ColumnSource::Own { path: path.to_owned(), as_text: false }),
            None => Err(RestError::new(
                400,
                sqlstate::UNDEFINED_COLUMN.as_str(),
                format!("column {}.{name} does not exist", self.name),
            )),
        }
    }
}

/// `embedded` without columns: only its conditions are left.
fn hidden(embedded: &EmbeddedResource) -> EmbeddedResource {
    let inner = embedded.items.iter().filter_map(|item| match item {
        SelectItem::Embedded(inner) => Some(SelectItem::Embedded(hidden(inner))),
        SelectItem::Everything | SelectItem::Column(_) | SelectItem::Aggregate(_) => None,
    });
    EmbeddedResource { items: inner.collect(), ..embedded.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query(text: &str) -> UrlQuery {
        let pairs = text.split('&').map(|pair| pair.split_once('=').unwrap());
        UrlQuery::of_pairs(pairs.map(|(name, value)| (name.into(), value.into())).collect())
            .unwrap()
    }

    #[test]
    fn two_queries_become_one_where_that_is_possible() {
        let stored = "select=id,town:data->city,n::text,seller(name)&sum=gt.1&order=id";
        for (asked, expected) in [
            (
                "select=town&town=eq.Oslo&order=town.desc",
                "select=town:data->city,seller()&sum=gt.1&data->city=eq.Oslo&order=data->city.desc",
            ),
            ("select=seller&limit=2", "select=seller(name)&sum=gt.1&order=id&limit=2"),
            ("select=*", "select=id,town:data->city,n::text,seller(name)&sum=gt.1&order=id"),
            ("select=town,id.count()", "select=town:data->city,id.count(),seller()&sum=gt.1"),
        ] {
            let merged = merged("v", &query(stored), &query(asked)).unwrap().unwrap();
            let expected = query(expected);
            assert_eq!(merged.items, expected.items, "{asked}");
            let shown = |query: &UrlQuery| {
                let RowSelection { conditions, order, limit, .. } = query.rows.clone();
                let filters =
                    conditions.iter().map(|it| it.filter(&Default::default(), false).unwrap());
                (filters.collect::<Vec<_>>(), order, limit)
            };
            assert_eq!(shown(&merged), shown(&expected), "{asked}");
        }
        // Their rows have to be found first.
        for asked in ["n=eq.5", "seller->>name=eq.Ann", "select=seller->name", "order=n"] {
            assert!(merged("v", &query(stored), &query(asked)).unwrap().is_none(), "{asked}");
        }
        for stored in ["select=city,count()", "limit=5", "offset=1"] {
            assert!(merged("v", &query(stored), &query("select=*")).unwrap().is_none(), "{stored}");
        }
        for unknown in ["select=sum", "sum=eq.1", "order=sum", "sum=is.null"] {
            assert!(merged("v", &query(stored), &query(unknown)).is_err(), "{unknown}");
        }
    }
}
