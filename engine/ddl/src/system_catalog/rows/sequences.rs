//! The rows that describe sequences.

use aerodb_sql::{FullName, ObjectClass, SqlValue};

use crate::model::{AnnotationKind, ObjectPart, ValueSource};
use crate::system_catalog::declarations::Oid;
use crate::system_catalog::objects::RelationEntry;
use crate::system_catalog::row_set::RowSet;
use crate::system_catalog::snapshot::CatalogSnapshot;

/// The options of a sequence, with PostgreSQL's defaults for those that were not stated.
pub(super) struct SequenceOptions {
    type_oid: Oid,
    /// The width of the sequence's integer type.
    bits: i32,
    cache: i64,
    pub(super) start: i64,
    pub(super) increment: i64,
    pub(super) minimum: i64,
    pub(super) maximum: i64,
    pub(super) cycles: bool,
    /// Whether the sequence generates the values of an identity column.
    pub(super) is_identity: bool,
}

/// The options of the sequence `key`, if there is one.
pub(super) fn describe_sequence(
    catalog: &CatalogSnapshot,
    key: &FullName,
) -> Option<SequenceOptions> {
    let sequence = catalog.model.sequences().get(key)?;
    let owner = sequence
        .owner
        .as_ref()
        .and_then(|(table, column)| catalog.model.tables().get(table)?.find_column(column));
    let read_clause = |kind| catalog.read_annotation(key, &ObjectPart::WHOLE, kind);
    let read_number = |kind| read_clause(kind).and_then(|number| number.parse::<i64>().ok());
    let type_oid = catalog.resolve_type(catalog.model.find_sequence_type(key)).oid;
    let bits = catalog.describe_type(type_oid).length * 8;
    let type_max = i64::MAX >> (64 - bits);
    let (minimum, maximum) = catalog.model.find_sequence_range(key).into_inner();
    Some(SequenceOptions {
        type_oid,
        bits,
        cache: read_number(AnnotationKind::SequenceCache).unwrap_or(1),
        start: sequence.start,
        increment: sequence.increment,
        minimum,
        maximum: maximum.min(type_max),
        cycles: sequence.bounds.as_ref().is_some_and(|bounds| bounds.cycles),
        is_identity: owner.is_some_and(|it| {
            matches!(it.source, ValueSource::Identity { .. }) && it.source.sequence() == Some(key)
        }),
    })
}

/// Fills `pg_sequence`.
pub(super) fn add_sequence(catalog: &CatalogSnapshot, relation: &RelationEntry, rows: &mut RowSet) {
    let Some(sequence) = describe_sequence(catalog, &relation.key) else { return };
    add_row!(rows, {
        seqrelid: relation.oid,
        seqtypid: sequence.type_oid,
        seqstart: sequence.start,
        seqincrement: sequence.increment,
        seqmax: sequence.maximum,
        seqmin: sequence.minimum,
        seqcache: sequence.cache,
        seqcycle: sequence.cycles,
    });
}

/// Fills `pg_sequences`.
pub(super) fn add_named_sequence(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    let Some(sequence) = describe_sequence(catalog, &relation.key) else { return };
    let type_name = catalog.print_type(sequence.type_oid, None);
    add_row!(rows, {
        schemaname: relation.schema(),
        sequencename: relation.name(),
        sequenceowner: catalog.find_relation_owner(relation),
        data_type: SqlValue::object_name(ObjectClass::Type, sequence.type_oid, type_name),
        start_value: sequence.start,
        min_value: sequence.minimum,
        max_value: sequence.maximum,
        increment_by: sequence.increment,
        cache_size: sequence.cache,
        cycle: sequence.cycles,
    });
}

/// Fills `information_schema.sequences`.
pub(super) fn add_standard_sequence(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    let sequence = describe_sequence(catalog, &relation.key);
    let Some(sequence) = sequence.filter(|it| !it.is_identity) else { return };
    add_row!(rows, {
        sequence_schema: relation.schema(),
        sequence_name: relation.name(),
        data_type: catalog.print_type(sequence.type_oid, None),
        numeric_precision: sequence.bits,
        start_value: sequence.start,
        minimum_value: sequence.minimum,
        maximum_value: sequence.maximum,
        increment: sequence.increment,
        cycle_option: sequence.cycles,
    });
}
