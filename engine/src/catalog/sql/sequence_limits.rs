//! The bounds that follow from a sequence's recorded type and `MINVALUE`. They are not stored as
//! bounds, because only an unbounded sequence can be a collection's ID counter.
//!
//! Version 0.2.0 recorded neither, so its sequences accept every value that may be valid.

use aerodb_proto::sql_column_declaration::Source;
use aerodb_proto::{
    SqlAnnotationKind, SqlDefinitions, SqlObjectIdentity, SqlSequenceBounds,
    SqlSequenceDeclaration, SqlTableSchema,
};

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

fn find_annotation<'i>(
    identities: &'i [SqlObjectIdentity],
    sequence: &SqlSequenceDeclaration,
    kind: SqlAnnotationKind,
) -> Option<&'i [String]> {
    let own = identities.iter().filter(|it| it.name == sequence.name);
    let mut annotations = own.flat_map(|it| &it.parts).flat_map(|it| &it.annotations);
    annotations.find(|it| it.kind() == kind).map(|it| it.values.as_slice())
}

/// The maximum of the type of a sequence that `table` owns, unless that is `bigint` or unknown.
fn find_maximum(table: &SqlTableSchema, sequence: &SqlSequenceDeclaration) -> Option<i64> {
    let column = table.columns.iter().find(|it| it.name == sequence.owner_column)?;
    if is_identity_sequence(table, sequence) {
        return find_type_maximum(&column.sql_type);
    }
    let stated = find_annotation(&table.identities, sequence, SqlAnnotationKind::SequenceType)?;
    find_type_maximum(stated.first().unwrap_or(&column.sql_type))
}

fn find_minimum(
    identities: &[SqlObjectIdentity],
    sequence: &SqlSequenceDeclaration,
) -> Option<i64> {
    let find = |kind| find_annotation(identities, sequence, kind);
    let minimum: i64 = match find(SqlAnnotationKind::SequenceMinimum) {
        Some(stated) => stated.first()?.parse().ok()?,
        // A version that has recorded the type would also have recorded `MINVALUE`.
        None => find(SqlAnnotationKind::SequenceType).and(Some(1))?,
    };
    Some(minimum.min(sequence.start))
}

fn describe_bounds(
    identities: &[SqlObjectIdentity],
    sequence: &SqlSequenceDeclaration,
    maximum: Option<i64>,
) -> Option<(String, SqlSequenceBounds)> {
    let key = sequence.name.as_ref()?;
    let bounds = SqlSequenceBounds {
        minimum: find_minimum(identities, sequence).unwrap_or(i64::MIN),
        maximum: maximum.unwrap_or(i64::MAX),
        cycles: false,
    };
    Some((format!("{}.{}", key.schema, key.name), bounds))
}

/// The qualified name and the bounds of each sequence that `table` owns.
pub(super) fn list_owned_bounds(
    table: &SqlTableSchema,
) -> impl Iterator<Item = (String, SqlSequenceBounds)> {
    let sequences = table.declaration.iter().flat_map(|it| &it.sequences);
    sequences.filter_map(move |it| describe_bounds(&table.identities, it, find_maximum(table, it)))
}

/// The same for the sequences without an owner. A maximum of theirs is always stored.
pub(super) fn list_standalone_bounds(
    definitions: &SqlDefinitions,
) -> impl Iterator<Item = (String, SqlSequenceBounds)> {
    let sequences = definitions.declaration.iter().flat_map(|it| &it.sequences);
    sequences.filter_map(move |it| describe_bounds(&definitions.identities, it, None))
}

/// The maximum of the sequence that the ID counter of `table` stands for, if it has one.
pub(crate) fn find_counter_maximum(table: &SqlTableSchema) -> Option<i64> {
    let key = table.columns.iter().find(|it| it.field == "id" && it.expression.is_empty())?;
    let declaration = table.declaration.as_ref()?;
    let declared = declaration.columns.iter().find(|it| it.name == key.name)?;
    let name = match declared.source.as_ref()? {
        Source::NextValue(name)
        | Source::IdentityByDefault(name)
        | Source::IdentityAlways(name) => name,
        Source::DefaultExpression(_) | Source::GeneratedExpression(_) => return None,
    };
    find_maximum(table, declaration.sequences.iter().find(|it| it.name.as_ref() == Some(name))?)
}

#[cfg(test)]
mod tests {
    use aerodb_proto::SqlColumn;

    use super::*;

    #[test]
    fn a_sequence_without_a_recorded_type_has_no_bounds() {
        let column = SqlColumn {
            name: "id".to_owned(),
            sql_type: "integer".to_owned(),
            ..Default::default()
        };
        let table = SqlTableSchema { columns: vec![column], ..Default::default() };
        let sequence =
            SqlSequenceDeclaration { owner_column: "id".to_owned(), ..Default::default() };
        assert_eq!(find_maximum(&table, &sequence), None);
        assert_eq!(find_minimum(&table.identities, &sequence), None);
    }
}
