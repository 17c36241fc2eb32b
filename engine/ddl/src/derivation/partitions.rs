//! Validates partitioned tables and their partitions, and finds the rows that a change of
//! partitions must verify.

use std::collections::BTreeMap;

use aerodb_engine::sql::SqlSchema;
use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::list_row_references;
use aerodb_sql::{FullName, SqlError, SqlResult};

use super::records::describe_column;
use super::validate::evaluate_constant;
use crate::model::column_edits::ColumnEdit;
use crate::model::grants::Grant;
use crate::model::inert_parts::decode_key;
use crate::model::list_keys;
use crate::model::partitions::{PartitionBound, normalize};
use crate::model::table_parts::ForeignKey;
use crate::model::{
    DefinitionModel, ModelIndex, ModelTable, describe_key, report_missing_relation,
};
use crate::rendering::partitions::split_list;
use crate::syntax::cursor::{advise, refuse};
use crate::syntax::tokens::tokenize;

const EPOCH_MICROS: i64 = 0;
/// A time that differs from the epoch in every field, to detect bounds that read the clock.
const LATER_MICROS: i64 = 1_000_000_000_123_456;

impl ModelTable {
    /// Whether the table cannot have rows yet, because the current statements created it.
    pub(crate) fn is_unstored(&self) -> bool {
        // `stored_key` would be the name under which a renamed table is stored.
        self.is_new && self.stored_key.is_none()
    }
}

/// The grantees that get no privileges on a partition.
pub(crate) const CLIENT_GRANTEES: [&str; 3] = ["public", "anon", "authenticated"];

pub(crate) fn refuse_subpartitions() -> SqlError {
    refuse("a partition that is itself partitioned", "Use one level of partitions.")
}

/// Fails if the partition key of `table` is invalid. Each unique key must contain it, because every
/// partition enforces that key alone.
fn check_key(table: &ModelTable) -> SqlResult<()> {
    let Some(partitioning) = table.partitioning.as_ref().filter(|_| table.is_partitioned()) else {
        return Ok(());
    };
    let parts = split_list(&partitioning.key)?;
    if partitioning.method == "list" && parts.len() > 1 {
        let message = "cannot use \"list\" partition strategy with more than one column";
        return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
    }
    let mut read = parts.iter().flat_map(|it| list_row_references(it).unwrap_or_default());
    if read.any(|it| table.find_column(&it.name).is_some_and(|column| column.is_generated())) {
        let message = "cannot use generated column in partition key";
        return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
    }
    let has_column = |index: &ModelIndex, column: &str| {
        let mut keys = index.keys.iter().enumerate();
        keys.any(|(at, key)| {
            !key.is_expression
                && key.source == column
                && index.operators.get(at).is_none_or(|it| it == "=")
        })
    };
    for index in table.list_declared_indexes().iter().filter(|it| it.restricts_rows()) {
        for part in parts.iter().map(|source| decode_key(source)) {
            if part.is_expression || !has_column(index, &part.source) {
                let message =
                    "unique constraint on partitioned table must include all partitioning columns";
                let mut error = SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message);
                error.detail = Some(format!(
                    "{} lacks the column {} of the partition key.",
                    index.name, part.source
                ));
                return Err(error);
            }
        }
    }
    Ok(())
}

/// Fails if `table` breaks a rule for partitioned tables, or is a partition that has lost a part of
/// its parent.
pub(crate) fn check_partitions(
    model: &DefinitionModel,
    key: &FullName,
    table: &ModelTable,
) -> SqlResult<()> {
    check_key(table)?;
    let Some(link) = &table.partition_of else { return Ok(()) };
    let Some((_, parent)) = model.find_parent(table).filter(|(_, it)| it.is_partitioned()) else {
        let hint = format!("Drop or restore its partition {} together with it.", describe_key(key));
        return Err(advise(report_missing_relation(&link.parent), &hint));
    };
    if table.partitioning.is_some() {
        return Err(refuse_subpartitions());
    }
    let fail = |what: String| {
        let message = format!(
            "partition \"{}\" must keep {what} of table \"{}\"",
            key.name, link.parent.name
        );
        Err(advise(
            SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message),
            "Change the partitioned table instead.",
        ))
    };
    if table.columns.len() > parent.columns.len() {
        let error = SqlError::new(sqlstate::WRONG_OBJECT_TYPE, "cannot add column to a partition");
        return Err(advise(error, "Add it to the partitioned table."));
    }
    if table.columns.len() < parent.columns.len() {
        return fail("the columns".to_owned());
    }
    for (own, original) in table.columns.iter().zip(&parent.columns) {
        if own.name != original.name
            || !own.has_type_and_collation_of(original)
            || own.is_generated() != original.is_generated()
            || (original.is_not_null && !own.is_not_null)
            || describe_column(model, table, own).stores_integer_id
                != describe_column(model, parent, original).stores_integer_id
        {
            return fail(format!("the column \"{}\"", original.name));
        }
    }
    let checks = parent.checks.iter().filter(|original| {
        let mut own = table.checks.iter();
        !own.any(|it| {
            it.name == original.name && normalize(&it.expression) == normalize(&original.expression)
        })
    });
    let keys = parent.foreign_keys.iter().filter(|original| {
        let mut own = table.foreign_keys.iter();
        !own.any(|it| {
            *it == ForeignKey { creation_order: it.creation_order, ..(*original).clone() }
        })
    });
    if let Some(name) = checks.map(|it| &it.name).chain(keys.map(|it| &it.name)).next() {
        return fail(format!("the constraint \"{name}\""));
    }
    match table.match_indexes(parent).into_iter().find(|(_, copy)| copy.is_none()) {
        Some((index, _)) if index.is_constraint || index.is_primary => {
            fail(format!("the constraint \"{}\"", index.name))
        }
        Some((index, _)) => {
            let message = format!(
                "partition \"{}\" must keep its copy of the index \"{}\"",
                key.name, index.name
            );
            let error = SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message);
            Err(advise(error, "Drop the index of the partitioned table instead."))
        }
        None if table.primary_key != parent.primary_key => fail("the primary key".to_owned()),
        None => Ok(()),
    }
}

/// Fails if the key or a bound of `table` is invalid, or its bound overlaps another one.
pub(super) fn check_bounds(
    compiled: &SqlSchema,
    key: &FullName,
    table: &ModelTable,
) -> SqlResult<()> {
    let values = match table.partition_of.as_ref().map(|it| &it.bound) {
        Some(PartitionBound::List(values)) => values.clone(),
        Some(PartitionBound::Range { from, to }) => [&from[..], to].concat(),
        _ => Vec::new(),
    };
    // PostgreSQL evaluates a bound once. Here every node does, so it must be constant.
    let is_expression = |it: &&String| {
        tokenize(it).len() > 1
            || it.to_ascii_lowercase().starts_with("current_")
            || it.to_ascii_lowercase().starts_with("local")
    };
    for source in values.iter().filter(is_expression) {
        // `None` means an error, a table read or a random value.
        let query = format!("select ({source})::text");
        let text = evaluate_constant(compiled, &query, EPOCH_MICROS);
        if text.is_none() || text != evaluate_constant(compiled, &query, LATER_MICROS) {
            return Err(refuse("a partition bound that is not constant", "Use a literal."));
        }
    }
    match compiled.catalog().table(&key.schema, &key.name) {
        Some(found) if table.is_in_partition_tree() => {
            compiled.catalog().load_partitions(found).map(drop)
        }
        _ => Ok(()),
    }
}

/// Removes the privileges of clients from the changed partitions in `new`. They would have no
/// effect here, but would expose the rows once the partition is detached, or in a dump.
pub(crate) fn close_partitions(old: &DefinitionModel, new: &mut DefinitionModel) {
    let is_for_clients = |grant: &Grant| CLIENT_GRANTEES.contains(&grant.role.as_str());
    let mut open = new.list_edited_tables(old);
    open.retain(|(_, table)| {
        table.partition_of.is_some() && table.grants.iter_recorded().any(is_for_clients)
    });
    for key in list_keys(open) {
        if let Some(table) = new.objects.tables_mut().get_mut(&key) {
            table.grants.remove_if(is_for_clients);
        }
    }
}

/// Why the rows of a table must be verified after a change of partitions.
#[derive(Clone, Debug)]
pub(crate) enum PartitionCheck {
    /// It was attached, so its rows must be within its bound.
    Attached,
    /// It is the default partition, and must have no rows within these bounds of new partitions.
    Default(Vec<PartitionBound>),
    /// It references a table that loses these partitions.
    Referrer(Vec<FullName>),
}

impl PartitionCheck {
    pub(crate) fn describe(&self, key: &FullName) -> String {
        let name = describe_key(key);
        let change = match self {
            Self::Attached => "attaching it",
            Self::Default(_) => "adding a partition beside this default partition",
            Self::Referrer(_) => "removing a partition of a table that it references",
        };
        format!(
            "table {name} must be empty for {change}, unless `aerodb sql` or a migration \
             verifies its rows"
        )
    }
}

/// Whether a project file, or a new table of the same name, assigns rows to partitions differently.
fn changes_partition_key(old: &ModelTable, new: &ModelTable) -> bool {
    let Some((before, after)) = old.partitioning.as_ref().zip(new.partitioning.as_ref()) else {
        return false;
    };
    // A renamed column changes only the text of the key.
    let has_renames = new.column_edits.iter().any(|it| matches!(it, ColumnEdit::Rename { .. }));
    before.method != after.method
        || (normalize(&before.key) != normalize(&after.key) && !has_renames)
}

/// The tables of `new` whose rows must be verified, because partitions differ from those in `old`.
pub(crate) fn list_partition_checks(
    old: &DefinitionModel,
    new: &DefinitionModel,
) -> BTreeMap<FullName, PartitionCheck> {
    let mut checks = BTreeMap::new();
    let mut added = BTreeMap::<&FullName, Vec<PartitionBound>>::new();
    let mut leaving = BTreeMap::<&FullName, Vec<FullName>>::new();
    // The name that a table of `new` has in `old`.
    let find_stored_key = |key: &FullName| {
        let table = new.tables().get(key)?;
        Some(table.stored_key.clone().unwrap_or_else(|| key.clone()))
    };
    let changed = new.tables().list_changed(old.tables());
    let renamed: Vec<_> =
        changed.iter().filter_map(|key| new.tables().get(key)?.stored_key.as_ref()).collect();
    for key in changed {
        let table = new.tables().get(key);
        let stored_key = find_stored_key(key).unwrap_or_else(|| key.clone());
        let before = old.tables().get(&stored_key).and_then(|it| it.partition_of.as_ref());
        let after = table.and_then(|it| it.partition_of.as_ref());
        if let Some((table, former)) = table.zip(old.tables().get(&stored_key))
            && changes_partition_key(former, table)
        {
            checks.extend(
                new.list_partitions(key)
                    .into_iter()
                    .map(|(key, _)| (key.clone(), PartitionCheck::Attached)),
            );
        }
        let is_same = before.zip(after).is_some_and(|(before, after)| {
            before.bound == after.bound
                && find_stored_key(&after.parent).as_ref() == Some(&before.parent)
        });
        if is_same || (table.is_none() && renamed.contains(&key)) {
            continue;
        }
        if let Some(link) = before {
            leaving.entry(&link.parent).or_default().push(stored_key.clone());
        }
        if let Some(link) = after {
            checks.insert(key.clone(), PartitionCheck::Attached);
            added.entry(&link.parent).or_default().push(link.bound.clone());
        }
    }
    for (parent, bounds) in added {
        if let Some(default) = new.find_default_partition(parent) {
            checks.entry(default.clone()).or_insert(PartitionCheck::Default(bounds));
        }
    }
    for (parent, partitions) in leaving {
        for (key, _) in
            new.list_referencing(parent).into_iter().filter(|(_, it)| !it.is_partitioned())
        {
            let check = checks.entry(key.clone()).or_insert(PartitionCheck::Referrer(Vec::new()));
            if let PartitionCheck::Referrer(known) = check {
                known.extend_from_slice(&partitions);
            }
        }
    }
    checks
}
