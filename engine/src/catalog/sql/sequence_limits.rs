//! The maximums of sequences that a `smallint` or `integer` column owns. They are not stored as
//! bounds, because only an unbounded sequence can be a collection's ID counter.

use aerodb_proto::{SqlAnnotationKind, SqlSequenceDeclaration, SqlTableSchema};

fn find_type_maximum(name: &str) -> Option<i64> {
    match name {
        "smallint" | "int2" => Some(i16::MAX.into()),
        "integer" | "int" | "int4" => Some(i32::MAX.into()),
        _ => None,
    }
}

/// The maximum of the owning column's type, or of the sequence's own type if that is wider.
fn find_maximum(table: &SqlTableSchema, sequence: &SqlSequenceDeclaration) -> Option<i64> {
    let column = table.columns.iter().find(|it| it.name == sequence.owner_column)?;
    let identities = table.identities.iter().filter(|it| it.name == sequence.name);
    let mut annotations = identities.flat_map(|it| &it.parts).flat_map(|it| &it.annotations);
    let stated = annotations.find(|it| it.kind() == SqlAnnotationKind::SequenceType);
    let own_type = stated.and_then(|it| it.values.first()).unwrap_or(&column.sql_type);
    Some(find_type_maximum(own_type)?.max(find_type_maximum(&column.sql_type)?))
}

/// The qualified name and the maximum of each such sequence of `table`.
pub(super) fn list_implied_maximums(table: &SqlTableSchema) -> impl Iterator<Item = (String, i64)> {
    table.declaration.iter().flat_map(|it| &it.sequences).filter_map(move |sequence| {
        let key = sequence.name.as_ref()?;
        Some((format!("{}.{}", key.schema, key.name), find_maximum(table, sequence)?))
    })
}
