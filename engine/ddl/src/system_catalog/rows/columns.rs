//! The rows that describe columns and their defaults.

use super::relations::is_updatable;
use super::sequences::describe_sequence;
use super::types::set_type_columns;
use crate::model::{AnnotationKind, ObjectPart, PartKind, ValueSource};
use crate::system_catalog::objects::{RelationEntry, RelationKind, print_acl};
use crate::system_catalog::printing::TextKind;
use crate::system_catalog::row_set::{RowSet, RowSubject};
use crate::system_catalog::snapshot::CatalogSnapshot;

/// Fills `pg_attribute`.
pub(super) fn add_attributes(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    for column in catalog.list_columns(relation) {
        let base = catalog.describe_base_type(column.column_type);
        let part = ObjectPart::new(PartKind::Column, &column.name);
        let read_clause = |kind| catalog.read_annotation(&relation.key, &part, kind);
        let storage = match read_clause(AnnotationKind::Storage) {
            Some("plain") => "p",
            Some("external") => "e",
            Some("extended") => "x",
            Some("main") => "m",
            _ => base.storage,
        };
        let statistics =
            read_clause(AnnotationKind::Statistics).and_then(|it| it.parse::<i32>().ok());
        let identity = match column.source {
            ValueSource::Identity { is_always: true, .. } => "a",
            ValueSource::Identity { .. } => "d",
            _ => "",
        };
        add_row!(rows, {
            attrelid: relation.oid,
            attname: &column.name,
            atttypid: column.column_type.oid,
            attlen: base.length,
            attnum: column.number,
            attndims: i32::from(base.element != 0 && relation.kind.is_table()),
            atttypmod: column.column_type.modifier,
            attstorage: storage,
            attstattarget: statistics.unwrap_or(-1),
            attnotnull: column.is_not_null || relation.kind == RelationKind::Sequence,
            atthasdef: column.has_expression(),
            attidentity: identity,
            attgenerated: if column.is_generated() { "s" } else { "" },
            attislocal: !relation.is_partition(),
            attinhcount: i32::from(relation.is_partition()),
            attcollation: base.collation,
            attacl: print_acl(&catalog.list_column_grants(relation, Some(&column.name))),
        });
    }
}

/// Fills `pg_attrdef`.
pub(super) fn add_defaults(catalog: &CatalogSnapshot, relation: &RelationEntry, rows: &mut RowSet) {
    for column in catalog.list_columns(relation).iter().filter(|it| it.has_expression()) {
        add_row!(rows, {
            oid: column.default_oid(relation),
            adrelid: relation.oid,
            adnum: column.number,
            adbin: TextKind::ColumnExpression.of_part(relation.oid, column.number.cast_unsigned()),
        });
    }
}

/// Fills `information_schema.columns`.
pub(super) fn add_standard_columns(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    if !relation.kind.is_table_or_view() {
        return;
    }
    let accepts_writes = is_updatable(catalog, relation);
    let view = catalog.compiled.view(relation.schema(), relation.name());
    for (position, column) in catalog.list_columns(relation).iter().enumerate() {
        let declared = catalog.describe_type(column.column_type.oid);
        let domain = catalog.model.domains.get(&declared.key);
        let is_computed = view.is_some_and(|view| matches!(view.origins.get(position), Some(None)));
        rows.subject = RowSubject::Column { relation: relation.oid, number: column.number };
        add_row!(rows, {
            table_schema: relation.schema(),
            table_name: relation.name(),
            column_name: &column.name,
            ordinal_position: column.number,
            is_nullable: !column.is_not_null && domain.is_none_or(|domain| !domain.is_not_null),
            dtd_identifier: column.number,
            is_identity: matches!(column.source, ValueSource::Identity { .. }),
            is_updatable: accepts_writes && !is_computed,
        });
        set_type_columns(catalog, column.column_type, rows);
        let expression = column.has_expression().then(|| {
            TextKind::ColumnExpression.of_part(relation.oid, column.number.cast_unsigned())
        });
        if column.is_generated() {
            set_columns!(rows, { is_generated: "ALWAYS", generation_expression: expression });
        } else {
            set_columns!(rows, { is_generated: "NEVER", column_default: expression });
        }
        if domain.is_some() {
            set_columns!(rows, {
                domain_catalog: "postgres",
                domain_schema: &declared.key.0,
                domain_name: &declared.key.1,
            });
        }
        if let ValueSource::Identity { sequence, is_always } = &column.source
            && let Some(sequence) = describe_sequence(catalog, sequence)
        {
            set_columns!(rows, {
                identity_generation: if *is_always { "ALWAYS" } else { "BY DEFAULT" },
                identity_start: sequence.start,
                identity_increment: sequence.increment,
                identity_maximum: sequence.maximum,
                identity_minimum: sequence.minimum,
                identity_cycle: sequence.cycles,
            });
        }
    }
}
