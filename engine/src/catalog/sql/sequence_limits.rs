//! The maximums of sequences that a `smallint` or `integer` column owns. They are not stored as
//! bounds, because only an unbounded sequence can be a collection's ID counter.

use aerodb_proto::sql_column_declaration::Source;
use aerodb_proto::{SqlAnnotationKind, SqlSequenceDeclaration, SqlTableSchema};

fn find_type_maximum(name: &str) -> Option<i64> {
    match name {
        "smallint" | "int2" => Some(i16::MAX.into()),
        "integer" | "int" | "int4" => Some(i32::MAX.into()),
        _ => None,
    }
}

fn is_identity_sequence(table: &SqlTableSchema, sequence: &SqlSequenceDeclaration) -> bool {
    table.declaration.iter().flat_map(|it| &it.columns).any(|column| match &column.source {
        Some(Source::IdentityByDefault(key) | Source::IdentityAlways(key)) => {
            sequence.name.as_ref() == Some(key)
        }
        _ => false,
    })
}

/// The maximum of the owning column's type, or of the sequence's own type if that is wider.
fn find_maximum(table: &SqlTableSchema, sequence: &SqlSequenceDeclaration) -> Option<i64> {
    let column = table.columns.iter().find(|it| it.name == sequence.owner_column)?;
    let identities = table.identities.iter().filter(|it| it.name == sequence.name);
    let mut annotations = identities.flat_map(|it| &it.parts).flat_map(|it| &it.annotations);
    let stated = annotations.find(|it| it.kind() == SqlAnnotationKind::SequenceType);
    // Version 0.2.0 and project files write a `serial` exactly like an owned `bigint` sequence.
    if stated.is_none() && !is_identity_sequence(table, sequence) {
        return None;
    }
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

#[cfg(test)]
mod tests {
    use aerodb_proto::SqlColumn;

    use super::*;

    #[test]
    fn a_sequence_without_a_recorded_type_has_no_maximum() {
        let column = SqlColumn {
            name: "id".to_owned(),
            sql_type: "integer".to_owned(),
            ..Default::default()
        };
        let table = SqlTableSchema { columns: vec![column], ..Default::default() };
        let sequence =
            SqlSequenceDeclaration { owner_column: "id".to_owned(), ..Default::default() };
        assert_eq!(find_maximum(&table, &sequence), None);
    }
}
