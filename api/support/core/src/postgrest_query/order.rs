//! Parses sort orders, such as `order=due.desc.nullslast,title`.

use aerodb_engine::order::RELEVANCE;

use super::{QuerySyntaxError, TableSchema, path, scan};

/// Translates a sort order into the engine's syntax. As in PostgreSQL, nulls sort last in ascending
/// order and first in descending order by default. Repeated columns have no effect and are dropped.
pub fn order(text: &str, types: &TableSchema) -> Result<String, QuerySyntaxError> {
    let mut keys: Vec<(String, String)> = Vec::new();
    for key in scan::names(text)? {
        let (mut column, mut descending, mut nulls_first) = (key.trim(), None, None);
        while let Some((rest, last)) = column.rsplit_once('.') {
            match last {
                "asc" | "desc" if descending.is_none() => descending = Some(last == "desc"),
                "nullsfirst" | "nullslast" if nulls_first.is_none() && descending.is_none() => {
                    nulls_first = Some(last == "nullsfirst");
                }
                _ => {
                    return Err(QuerySyntaxError::new(
                        key,
                        "a column, then `asc` or `desc`, then `nullsfirst` or `nullslast`",
                    ));
                }
            }
            column = rest;
        }
        if column.ends_with(')') {
            return Err(QuerySyntaxError::new(
                key,
                "a column of the queried table; ordering by an embedded column is not supported \
                 here",
            ));
        }
        let path = path(column)?;
        if path != RELEVANCE {
            types.check(&path)?;
        }
        let path = types.stored_path(&path).to_owned();
        let descending = descending.unwrap_or(false);
        let nulls = match nulls_first.unwrap_or(descending) {
            // If the column is never null, keep the engine's default null order, which an index can
            // serve.
            _ if types.is_never_null(&path) => "",
            true => ".nullsfirst",
            false => ".nullslast",
        };
        if !keys.iter().any(|(known, _)| *known == path) {
            let key = format!("{path}.{}{nulls}", if descending { "desc" } else { "asc" });
            keys.push((path, key));
        }
    }
    Ok(keys.into_iter().map(|(_, key)| key).collect::<Vec<_>>().join(","))
}

/// A sort order that includes embedded columns, such as `section(name).desc,id`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EmbeddedOrder {
    /// The sort order, with a placeholder for each embedded column.
    pub text: String,
    /// The embedded columns.
    pub columns: Vec<EmbeddedOrderColumn>,
}

/// An embedded column that sorts the parent rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EmbeddedOrderColumn {
    /// The name of the embedded resource in the response.
    pub resource: String,
    /// The column's path.
    pub path: String,
    /// The placeholder, which cannot collide with a column name.
    pub name: String,
}

/// Parses a sort order that includes embedded columns. Returns `None` if it has none.
pub fn embedded_order(text: &str) -> Result<Option<EmbeddedOrder>, QuerySyntaxError> {
    let (mut keys, mut columns) = (Vec::new(), Vec::new());
    for key in scan::names(text)? {
        let Some((resource, column, direction)) = embedded_column(key.trim()) else {
            keys.push(key.to_owned());
            continue;
        };
        let name = format!("_embedded{}", columns.len());
        keys.push(format!("{name}{direction}"));
        let resource = scan::unquoted(resource).into_owned();
        columns.push(EmbeddedOrderColumn { resource, path: path(column)?, name });
    }
    Ok((!columns.is_empty()).then(|| EmbeddedOrder { text: keys.join(","), columns }))
}

/// Splits `section(name).desc`. As in PostgREST, only one level of embedding is supported.
fn embedded_column(key: &str) -> Option<(&str, &str, &str)> {
    let (resource, rest) = key.split_once('(').filter(|_| !key.starts_with('"'))?;
    let (column, direction) = rest.split_once(')')?;
    (!column.contains('(')).then_some((resource, column, direction))
}

/// Maps the columns of the sort order `text` through `find`. Returns `None` if any column has no
/// mapping.
pub fn order_on_columns(
    text: &str,
    find: &dyn Fn(&str) -> Option<String>,
) -> Result<Option<String>, QuerySyntaxError> {
    let mut keys = Vec::new();
    for key in scan::names(text)? {
        let (column, direction) = key.split_at(key.find('.').unwrap_or(key.len()));
        match find(&path(column)?) {
            Some(found) => keys.push(format!("{}{direction}", found.replace('.', "->"))),
            None => return Ok(None),
        }
    }
    Ok(Some(keys.join(",")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_can_go_by_other_columns() {
        let find = |column: &str| (column != "x").then(|| format!("data.{column}"));
        assert_eq!(
            order_on_columns("a.desc.nullslast, b->>c", &find),
            Ok(Some("data->a.desc.nullslast,data->b->c".into()))
        );
        assert_eq!(order_on_columns("a,x.desc", &find), Ok(None));
    }

    #[test]
    fn order_can_go_by_columns_of_embedded_rows() {
        let found = embedded_order("n.desc,section(data->name).desc.nullslast, id").unwrap();
        let found = found.unwrap();
        assert_eq!(found.text, "n.desc,_embedded0.desc.nullslast, id");
        let column = &found.columns[0];
        assert_eq!((&*column.resource, &*column.path), ("section", "data.name"));
        assert_eq!(embedded_order("n.desc,data->x"), Ok(None));
        assert!(order("a(b(c))", &TableSchema::default()).is_err());
    }

    #[test]
    fn order_places_nulls_like_postgresql() {
        let order = |text| order(text, &TableSchema::default());
        assert_eq!(order("id.desc,due").unwrap(), "id.desc,due.asc.nullslast");
        assert_eq!(order("a.desc,b.asc.nullsfirst").unwrap(), "a.desc.nullsfirst,b.asc.nullsfirst");
        assert_eq!(
            order("a.nullslast,data->x->>y.desc").unwrap(),
            "a.asc.nullslast,data.x.y.desc.nullsfirst"
        );
        assert_eq!(order("a.desc,b,a.nullsfirst").unwrap(), "a.desc.nullsfirst,b.asc.nullslast");
        for wrong in ["a.up", "a.asc.asc", "a.nullsfirst.desc.asc", "", "a,"] {
            assert!(wrong.is_empty() || order(wrong).is_err(), "{wrong}");
        }
    }
}
