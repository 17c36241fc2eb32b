//! Chooses the document fields of a SQL table's columns.
//!
//! The choice depends only on the set of column names and on the primary key. So project files,
//! reverts and copies arrive at the fields of the stored table, whatever order its columns were
//! added in. A field never has the name of another column, so the two cannot be confused.

use std::collections::BTreeSet;

use aerodb_proto::{SqlColumn, SqlTableSchema};

/// The field of a column that is not the document ID, unless another column needs it. Documents
/// reserve `id`, dots and some first characters, so `id` becomes `id_`, `a.b` becomes `a_b`, and
/// `_status` becomes `status`.
pub fn name_preferred_field(column: &str) -> String {
    let name = column.replace('.', "_");
    match name.trim_start_matches(['_', '$', '(']) {
        "" if !name.is_empty() => "field".to_owned(),
        "id" => "id_".to_owned(),
        stem => stem.to_owned(),
    }
}

/// The field of each of a table's `columns`, of which `id_column` is stored as the document ID.
///
/// A column whose name is a valid field always gets that field. The others choose in the order of
/// their names, and append `_` to their preferred field until it is free.
pub fn choose_fields(columns: &[&str], id_column: Option<&str>) -> Vec<String> {
    let mut fields: Vec<String> = columns.iter().map(|name| name_preferred_field(name)).collect();
    let mut reserved_names = Vec::new();
    for (at, name) in columns.iter().copied().enumerate() {
        if id_column == Some(name) {
            "id".clone_into(&mut fields[at]);
        } else if fields[at] != name {
            reserved_names.push((name, at));
        }
    }
    if reserved_names.is_empty() {
        return fields;
    }
    reserved_names.sort_unstable();
    let mut taken: BTreeSet<String> = columns.iter().map(|name| (*name).to_owned()).collect();
    for (_, at) in reserved_names {
        while !taken.insert(fields[at].clone()) {
            fields[at].push('_');
        }
    }
    fields
}

/// Whether a column of `table` has left its preferred field to another one. Below feature level 12,
/// a node would derive the same field for both.
pub(crate) fn has_displaced_column(table: &SqlTableSchema) -> bool {
    let is_displaced = |column: &SqlColumn| {
        let preferred = name_preferred_field(&column.name);
        column.field.ends_with('_')
            && column.field != preferred
            && column.field.starts_with(preferred.as_str())
    };
    table.columns.iter().any(is_displaced)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(columns: &[&str], id_column: Option<&str>, expected: &[&str]) {
        assert_eq!(choose_fields(columns, id_column), expected, "{columns:?}");
    }

    #[test]
    fn columns_get_their_preferred_fields() {
        check(&["id", "_id", "_status", "a.b"], Some("id"), &["id", "id_", "status", "a_b"]);
        check(&["key", "id", "$"], Some("key"), &["id", "id_", "field"]);
    }

    #[test]
    fn colliding_columns_get_the_same_fields_in_any_order() {
        check(&["name", "_name", "$name"], None, &["name", "name__", "name_"]);
        check(&["$name", "_name", "name"], None, &["name_", "name__", "name"]);
        check(&["_name", "name", "name_"], Some("name"), &["name__", "id", "name_"]);
        check(&["id", "id_"], None, &["id__", "id_"]);
    }
}
