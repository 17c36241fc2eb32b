//! Converts a table, with its columns, constraints and indexes, between the model and protobuf.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_engine::partitions::{decode_bound, decode_link};
use aerodb_proto::sql_column_declaration::Source;
use aerodb_proto::sql_partition::{Bound, HashBound, ListBound, RangeBound};
use aerodb_proto::{
    SqlColumnDeclaration, SqlForeignKeyDeclaration, SqlIndexDeclaration, SqlIndexKey, SqlPartition,
    SqlPartitionLink, SqlPartitioning, SqlTableDeclaration, SqlTiming,
};
use aerodb_sql::{FullName, SqlResult};

use super::access::{decode_grants, encode_relation_access};
use super::elements::{
    decode_check, decode_keyword, decode_name, decode_policy, decode_sequences, decode_type,
    encode_check, encode_name, encode_policy, encode_sequences, encode_type,
};
use crate::model::collations::{ColumnCollation, NamedCollation};
use crate::model::partitions::{PartitionBound, PartitionLink, TablePartitioning};
use crate::model::table_parts::{ConstraintTiming, ForeignKey, IntegerForm};
use crate::model::{
    DefinitionModel, IndexKey, ModelColumn, ModelIndex, ModelTable, TableDeclaration, ValueSource,
};
use crate::rendering::has_meaningful_class;
use crate::rendering::partitions::render_tests;

pub(crate) fn encode_table(
    model: &DefinitionModel,
    key: &FullName,
    table: &ModelTable,
) -> SqlTableDeclaration {
    let TableDeclaration {
        collection,
        columns,
        primary_key,
        primary_key_name,
        foreign_keys,
        indexes,
        checks,
        partitioning,
        partition_of,
        has_row_security,
        is_published,
        has_full_identity,
        has_client_history,
        has_normalized_keys,
        policies,
        grants,
        // Stored with each column.
        inexact_columns: _,
        // Not stored: these track what the statements being planned do to the table.
        origin: _,
        is_new: _,
        is_reindexed: _,
        stored_key: _,
        column_edits: _,
        rewritten_columns: _,
    } = &**table;
    SqlTableDeclaration {
        collection: collection.clone(),
        columns: columns.iter().map(|column| encode_column(model, table, column)).collect(),
        primary_key: primary_key.clone(),
        primary_key_name: primary_key_name.clone(),
        foreign_keys: foreign_keys.iter().map(encode_foreign_key).collect(),
        indexes: indexes.iter().map(encode_index).collect(),
        checks: checks.iter().map(encode_check).collect(),
        partitioning: partitioning.as_ref().map(encode_partitioning),
        partition_of: partition_of.as_ref().map(encode_link),
        has_row_security: *has_row_security,
        is_published: *is_published,
        has_full_identity: *has_full_identity,
        has_client_history: *has_client_history,
        has_normalized_keys: *has_normalized_keys,
        policies: policies.iter().map(encode_policy).collect(),
        sequences: encode_sequences(model, Some(key)),
        access: Some(encode_relation_access(grants)),
        ..SqlTableDeclaration::default()
    }
}

/// Adds a table and its sequences to `model`.
pub(crate) fn decode_table(
    model: &mut DefinitionModel,
    key: FullName,
    record: &SqlTableDeclaration,
) -> SqlResult<()> {
    let SqlTableDeclaration {
        collection,
        columns,
        primary_key,
        primary_key_name,
        foreign_keys,
        indexes,
        checks,
        partitioning,
        partition_of,
        has_row_security,
        is_published,
        has_full_identity,
        has_client_history,
        has_normalized_keys,
        policies,
        sequences,
        // `read_access` reads these.
        access: _,
        grants: _,
        column_grants: _,
        service_revocations: _,
    } = record;
    model.objects.sequences_mut().extend(decode_sequences(sequences, Some(&key))?);
    let inexact = columns.iter().filter(|column| column.is_inexact);
    let table = ModelTable::from(TableDeclaration {
        collection: collection.clone(),
        columns: columns.iter().map(decode_column).collect::<SqlResult<_>>()?,
        primary_key: primary_key.clone(),
        primary_key_name: primary_key_name.clone(),
        foreign_keys: foreign_keys.iter().map(decode_foreign_key).collect::<SqlResult<_>>()?,
        indexes: indexes.iter().map(decode_index).collect::<SqlResult<_>>()?,
        checks: checks.iter().map(decode_check).collect(),
        partitioning: partitioning.as_ref().map(decode_partitioning).transpose()?,
        partition_of: partition_of.as_ref().map(decode_link),
        has_row_security: *has_row_security,
        is_published: *is_published,
        has_full_identity: *has_full_identity,
        has_client_history: *has_client_history,
        has_normalized_keys: *has_normalized_keys,
        policies: policies.iter().map(decode_policy).collect(),
        grants: decode_grants(&record.read_access().grants)?,
        inexact_columns: inexact.map(|column| column.name.clone()).collect(),
        origin: None,
        is_new: false,
        is_reindexed: false,
        stored_key: None,
        column_edits: Vec::new(),
        rewritten_columns: BTreeSet::new(),
    });
    model.objects.tables_mut().insert(key, table);
    Ok(())
}

fn encode_column(
    model: &DefinitionModel,
    table: &ModelTable,
    column: &ModelColumn,
) -> SqlColumnDeclaration {
    let ModelColumn { name, column_type, collation, is_not_null, source, stored_form: _ } = column;
    let source = match source {
        ValueSource::Plain => None,
        ValueSource::Default(expression) => Some(Source::DefaultExpression(expression.clone())),
        ValueSource::Generated(expression) => Some(Source::GeneratedExpression(expression.clone())),
        ValueSource::Sequence(sequence) => Some(Source::NextValue(encode_name(sequence))),
        ValueSource::Identity { sequence, is_always: true } => {
            Some(Source::IdentityAlways(encode_name(sequence)))
        }
        ValueSource::Identity { sequence, is_always: false } => {
            Some(Source::IdentityByDefault(encode_name(sequence)))
        }
    };
    SqlColumnDeclaration {
        name: name.clone(),
        column_type: Some(encode_type(column_type)),
        is_not_null: *is_not_null,
        source,
        is_stored_as_id: model.find_stored_form(table, column).map(|form| form == IntegerForm::Id),
        is_inexact: table.inexact_columns.contains(name),
        collation: collation.encode().into(),
        named_collation: collation.as_named().map(NamedCollation::encode),
    }
}

fn decode_column(record: &SqlColumnDeclaration) -> SqlResult<ModelColumn> {
    let SqlColumnDeclaration {
        name,
        column_type,
        is_not_null,
        source,
        is_stored_as_id,
        is_inexact: _,
        collation: _,
        named_collation,
    } = record;
    let source = match source {
        None => ValueSource::Plain,
        Some(Source::DefaultExpression(expression)) => ValueSource::Default(expression.clone()),
        Some(Source::GeneratedExpression(expression)) => ValueSource::Generated(expression.clone()),
        Some(Source::NextValue(sequence)) => ValueSource::Sequence(decode_name(Some(sequence))?),
        Some(Source::IdentityAlways(sequence)) => {
            ValueSource::Identity { sequence: decode_name(Some(sequence))?, is_always: true }
        }
        Some(Source::IdentityByDefault(sequence)) => {
            ValueSource::Identity { sequence: decode_name(Some(sequence))?, is_always: false }
        }
    };
    Ok(ModelColumn {
        name: name.clone(),
        column_type: decode_type(column_type.as_ref())?,
        collation: ColumnCollation::decode(record.collation(), named_collation.as_ref())?,
        is_not_null: *is_not_null,
        source,
        stored_form: is_stored_as_id
            .map(|is_id| if is_id { IntegerForm::Id } else { IntegerForm::Number }),
    })
}

fn encode_timing(timing: ConstraintTiming) -> SqlTiming {
    match timing {
        ConstraintTiming::Immediate => SqlTiming::Immediate,
        ConstraintTiming::Deferrable => SqlTiming::Deferrable,
        ConstraintTiming::Deferred => SqlTiming::Deferred,
    }
}

fn decode_timing(timing: i32) -> ConstraintTiming {
    match SqlTiming::try_from(timing).unwrap_or_default() {
        SqlTiming::Immediate => ConstraintTiming::Immediate,
        SqlTiming::Deferrable => ConstraintTiming::Deferrable,
        SqlTiming::Deferred => ConstraintTiming::Deferred,
    }
}

fn encode_foreign_key(key: &ForeignKey) -> SqlForeignKeyDeclaration {
    let ForeignKey {
        name,
        columns,
        table,
        referred,
        on_delete,
        on_update,
        assigned_on_delete,
        timing,
        creation_order,
        partition,
    } = key.clone();
    SqlForeignKeyDeclaration {
        name,
        columns,
        table: Some(encode_name(&table)),
        referenced: referred,
        on_delete,
        on_update,
        assigned_on_delete,
        timing: encode_timing(timing).into(),
        creation_order,
        partition: partition.as_ref().map(encode_name),
    }
}

fn decode_foreign_key(record: &SqlForeignKeyDeclaration) -> SqlResult<ForeignKey> {
    let SqlForeignKeyDeclaration {
        name,
        columns,
        table,
        referenced,
        on_delete,
        on_update,
        assigned_on_delete,
        timing,
        creation_order,
        partition,
    } = record.clone();
    Ok(ForeignKey {
        name,
        columns,
        table: decode_name(table.as_ref())?,
        referred: referenced,
        partition: partition.map(|it| decode_name(Some(&it))).transpose()?,
        creation_order,
        on_delete,
        on_update,
        assigned_on_delete,
        timing: decode_timing(timing),
    })
}

fn encode_index(index: &ModelIndex) -> SqlIndexDeclaration {
    let ModelIndex {
        name,
        keys,
        included,
        is_unique,
        has_equal_nulls,
        operators,
        is_constraint,
        timing,
        is_primary,
        method,
        condition,
        origin: _,
    } = index.clone();
    SqlIndexDeclaration {
        name,
        keys: keys.into_iter().map(encode_index_key).collect(),
        included,
        is_unique,
        has_equal_nulls,
        operators,
        is_constraint,
        timing: encode_timing(timing).into(),
        is_primary,
        method,
        condition,
    }
}

pub(crate) fn decode_index(record: &SqlIndexDeclaration) -> SqlResult<ModelIndex> {
    let SqlIndexDeclaration {
        name,
        keys,
        included,
        is_unique,
        has_equal_nulls,
        operators,
        is_constraint,
        timing,
        is_primary,
        method,
        condition,
    } = record.clone();
    Ok(ModelIndex {
        name,
        keys: keys.into_iter().map(decode_index_key).collect::<SqlResult<_>>()?,
        included,
        is_unique,
        has_equal_nulls,
        operators,
        is_constraint,
        timing: decode_timing(timing),
        is_primary,
        method,
        condition,
        origin: None,
    })
}

fn encode_index_key(mut key: IndexKey) -> SqlIndexKey {
    // Project files omit operator classes that have no effect. Omit them here too, so that
    // deploying those files does not change the record.
    if !has_meaningful_class(&key) {
        key.operator_class.clear();
    }
    let IndexKey { source, is_expression, is_descending, operator_class, is_collated, collation } =
        key;
    let named_collation = collation.as_ref().map(NamedCollation::encode);
    SqlIndexKey {
        source,
        is_expression,
        is_descending,
        operator_class,
        is_collated,
        named_collation,
    }
}

fn decode_index_key(record: SqlIndexKey) -> SqlResult<IndexKey> {
    let SqlIndexKey {
        source,
        is_expression,
        is_descending,
        operator_class,
        is_collated,
        named_collation,
    } = record;
    let collation = named_collation.as_ref().map(NamedCollation::decode).transpose()?;
    Ok(IndexKey { source, is_expression, is_descending, operator_class, is_collated, collation })
}

fn encode_partition(name: &FullName, bound: &PartitionBound) -> SqlPartition {
    let bound = match bound.clone() {
        PartitionBound::Default => None,
        PartitionBound::List(values) => Some(Bound::List(ListBound { values })),
        PartitionBound::Range { from, to } => Some(Bound::Range(RangeBound { from, to })),
        PartitionBound::Hash { modulus, remainder } => {
            Some(Bound::Hash(HashBound { modulus, remainder }))
        }
    };
    SqlPartition { name: Some(encode_name(name)), bound, condition: String::new() }
}

pub(crate) fn encode_link(link: &PartitionLink) -> SqlPartitionLink {
    SqlPartitionLink {
        partition: Some(encode_partition(&link.parent, &link.bound)),
        collection: String::new(),
    }
}

pub(crate) fn encode_partitioning(partitioning: &TablePartitioning) -> SqlPartitioning {
    let TablePartitioning { method, key, storage, shared_bounds } = partitioning;
    let partitions = shared_bounds.iter().map(|(name, bound)| SqlPartition {
        condition: render_tests(bound, key).join(" or "),
        ..encode_partition(name, bound)
    });
    SqlPartitioning {
        method: (*method).to_owned(),
        key: key.clone(),
        partitions: partitions.collect(),
        storage: (*storage).into(),
        key_parts: Vec::new(),
    }
}

fn decode_partitioning(record: &SqlPartitioning) -> SqlResult<TablePartitioning> {
    let mut shared_bounds = BTreeMap::new();
    for partition in &record.partitions {
        shared_bounds.insert(decode_name(partition.name.as_ref())?, decode_bound(partition));
    }
    let method = decode_keyword(&record.method, &["hash", "list", "range"])?;
    Ok(TablePartitioning {
        method,
        key: record.key.clone(),
        storage: record.storage(),
        shared_bounds,
    })
}
