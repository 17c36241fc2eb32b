//! Decides how each foreign key is enforced, and validates it.
//!
//! A key from one column to a primary key normally becomes a *native reference*, which the document
//! store enforces. The SQL interpreter enforces the rest, from a record that is built here:
//!
//! - keys of several columns, and keys to a unique column or to a built-in table
//! - keys whose integers are stored as numbers instead of document IDs
//! - the actions `ON UPDATE` and `SET DEFAULT`, which references lack

use aerodb_proto::{SqlForeignKey, SqlKeyAction, SqlName};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{FullName, SqlError, SqlResult};

use crate::model::table_parts::{ForeignKey, IntegerForm};
use crate::model::{
    ColumnType, DefinitionModel, ElementType, ModelTable, ValueSource, describe_key, is_key,
};
use crate::rendering::{quote_always, quote_key};
use crate::syntax::cursor::{advise, refuse};

/// The tables of services that a key can reference, besides `auth.users`: the schema, the name, the
/// collection and the type of `id`.
const SERVICE_TARGETS: [(&str, &str, &str, &str); 3] = [
    ("storage", "objects", "_objects", "uuid"),
    ("storage", "buckets", "_buckets", "text"),
    ("vault", "secrets", aerodb_engine::sql::VAULT_SECRETS.name, "uuid"),
];

/// The collection and the ID type of the service's table that the key references.
fn find_service_target(key: &ForeignKey) -> Option<(&'static str, &'static str)> {
    let mut targets = SERVICE_TARGETS.into_iter();
    let (_, _, collection, id_type) =
        targets.find(|(schema, name, ..)| is_key(&key.table, schema, name))?;
    Some((collection, id_type))
}

/// Whether the key references a file, a bucket or a secret.
pub(crate) fn is_service_key(key: &ForeignKey) -> bool {
    find_service_target(key).is_some()
}

/// Whether a native reference checks the key.
pub(crate) fn has_reference(model: &DefinitionModel, table: &ModelTable, key: &ForeignKey) -> bool {
    is_key_to_id(model, key)
        && !stores_numbers(model, table, key)
        && !compares_columns(model, table, key)
}

/// Whether `key` is one of a single partition, whose columns must be stored as in its parent.
pub(super) fn compares_columns(
    model: &DefinitionModel,
    table: &ModelTable,
    key: &ForeignKey,
) -> bool {
    model.is_partition_key(table, key) && model.tables().contains_key(&key.table)
}

/// Whether `aerodb.stored_as` makes a column of `key` store JSON numbers instead of document IDs.
pub(super) fn stores_numbers(
    model: &DefinitionModel,
    table: &ModelTable,
    key: &ForeignKey,
) -> bool {
    let mut columns = key.columns.iter().filter_map(|name| table.find_column(name));
    columns.any(|column| model.find_stored_form(table, column) == Some(IntegerForm::Number))
}

/// Whether the key references the document ID of a table, a native collection or a user.
/// A key of a shared partition, or to a partitioned table, compares columns instead.
pub(crate) fn is_key_to_id(model: &DefinitionModel, key: &ForeignKey) -> bool {
    !is_service_key(key)
        && key.partition.is_none()
        && model
            .tables()
            .get(&key.table)
            .is_none_or(|target| key.references_id(&target.primary_key) && !target.is_partitioned())
}

fn list_referenced<'k>(key: &'k ForeignKey, target: &'k ModelTable) -> &'k [String] {
    if key.referred.is_empty() { &target.primary_key } else { &key.referred }
}

fn read_action(action: &str) -> SqlKeyAction {
    match action {
        "cascade" => SqlKeyAction::Cascade,
        "set null" => SqlKeyAction::SetNull,
        "set default" => SqlKeyAction::SetDefault,
        _ => SqlKeyAction::Restrict,
    }
}

/// The record from which the interpreter enforces `key`. Returns `None` if a native reference is
/// enough, as it is for users and native collections, whose IDs never change.
pub(super) fn describe_foreign_key(
    model: &DefinitionModel,
    table: &ModelTable,
    key: &ForeignKey,
) -> Option<SqlForeignKey> {
    let (collection, referenced) = match find_service_target(key) {
        Some((collection, _)) => (collection.to_owned(), vec!["id".to_owned()]),
        None => (
            model.name_collection(&key.table),
            list_referenced(key, model.tables().get(&key.table)?).to_vec(),
        ),
    };
    let has_reference = has_reference(model, table, key);
    let on_update = read_action(&key.on_update);
    let has_action = on_update != SqlKeyAction::Restrict || key.on_delete == "set default";
    (!has_reference || has_action).then(|| SqlForeignKey {
        name: key.name.clone(),
        columns: key.columns.clone(),
        collection,
        referenced,
        assigned_on_delete: key.assigned_on_delete.clone(),
        on_delete: read_action(&key.on_delete).into(),
        on_update: on_update.into(),
        has_reference,
        partition: key.partition.clone().map(|FullName { schema, name }| SqlName { schema, name }),
    })
}

/// The collections with a key to `target` that the interpreter must enforce.
pub(super) fn list_referrers(model: &DefinitionModel, target: &FullName) -> Vec<String> {
    let is_recorded = |table: &ModelTable| {
        let mut keys = table.foreign_keys.iter().filter(|key| key.table == *target);
        keys.any(|key| describe_foreign_key(model, table, key).is_some())
    };
    let tables = model.list_referencing(target).into_iter().filter(|(_, table)| is_recorded(table));
    tables.map(|(key, _)| model.name_collection(key)).collect()
}

/// The condition for the rows of the table `alias` that violate a key to `target`, which is a
/// quoted name or a subquery.
pub(crate) fn render_violation(
    table: &ModelTable,
    key: &SqlForeignKey,
    alias: &str,
    target: &str,
) -> String {
    let mut present = Vec::new();
    if let (Some(partitioning), Some(partition)) = (&table.partitioning, &key.partition) {
        let bounds = &partitioning.shared_bounds;
        let bound = bounds.get(&FullName::new(&partition.schema, &partition.name));
        present.extend(
            bound.map(|it| format!("({})", partitioning.render_membership(it, bounds.values()))),
        );
    }
    let mut equal = Vec::new();
    for (column, referenced) in key.columns.iter().zip(&key.referenced) {
        let column = format!("{}.{}", quote_always(alias), quote_always(column));
        present.push(format!("{column} is not null"));
        equal.push(format!("aerodb_target.{} = {column}", quote_always(referenced)));
    }
    format!(
        "{} and not exists (select 1 from {target} aerodb_target where {})",
        present.join(" and "),
        equal.join(" and ")
    )
}

/// Checks that the keys of the table `name` match their targets.
pub(crate) fn check_key_targets(
    model: &DefinitionModel,
    name: &FullName,
    table: &ModelTable,
) -> SqlResult<()> {
    for key in &table.foreign_keys {
        check_key_target(model, table, key).map_err(|mut error| {
            error.message = format!(
                "foreign key {} on {}.{} cannot be enforced: {}",
                key.name, name.schema, name.name, error.message
            );
            error
        })?;
    }
    Ok(())
}

fn check_key_target(
    model: &DefinitionModel,
    table: &ModelTable,
    key: &ForeignKey,
) -> SqlResult<()> {
    check_collations(model, table, key)?;
    if let Some((_, id_type)) = find_service_target(key) {
        if !key.references_id(&["id".to_owned()]) {
            return Err(refuse("a key to this column", "Reference the column id."));
        }
        let own = table
            .find_column(&key.columns[0])
            .map(|it| name_family(model.resolve_type(&it.column_type)));
        if own != Some((id_type.to_owned(), false)) {
            return Err(SqlError::new(
                sqlstate::DATATYPE_MISMATCH,
                format!("its column must have the type {id_type}"),
            ));
        }
        return Ok(());
    }
    let Some(target) = model.tables().get(&key.table) else {
        if key.partition.is_some() {
            let what = "a key from a partition to a table that SQL did not create";
            return Err(refuse(what, "Add it to the partitioned table."));
        }
        if stores_numbers(model, table, key) {
            let what = "a key from stored numbers to a collection that SQL did not create";
            return Err(refuse(what, "Add a column with the key, and copy the values."));
        }
        if key.on_delete == "set default" {
            return Err(refuse(
                "SET DEFAULT for a table that SQL did not create",
                "Use a trigger.",
            ));
        }
        if model.is_native(&key.table) && !key.references_id(&["id".to_owned()]) {
            let what = "a key to a field of a collection that SQL did not create";
            return Err(refuse(what, "Reference its ID."));
        }
        return Ok(());
    };
    if describe_foreign_key(model, table, key).is_none() {
        return Ok(());
    }
    let referenced = list_referenced(key, target);
    if referenced.len() != key.columns.len() {
        let message = "the numbers of referencing and referenced columns differ";
        return Err(SqlError::new(sqlstate::INVALID_FOREIGN_KEY, message));
    }
    if !is_unique(target, referenced) {
        let columns = referenced.join(", ");
        let target = describe_key(&key.table);
        let error = SqlError::new(
            sqlstate::INVALID_FOREIGN_KEY,
            format!("no unique constraint matches {target}({columns})"),
        );
        return Err(advise(error, "Add the unique constraint, or drop the foreign key first."));
    }
    let is_assigned =
        key.on_delete.starts_with("set") || read_action(&key.on_update) != SqlKeyAction::Restrict;
    for (own, other) in key.columns.iter().zip(referenced) {
        let Some((own, other)) = table.find_column(own).zip(target.find_column(other)) else {
            continue;
        };
        let types = [own, other].map(|column| model.resolve_type(&column.column_type));
        if name_family(types[0]) != name_family(types[1]) {
            let message =
                format!("columns {} and {} have incompatible types", own.name, other.name);
            return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
        }
        if is_assigned && matches!(own.source, ValueSource::Generated(_)) {
            let message = format!("its action would assign the generated column {}", own.name);
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message));
        }
    }
    Ok(())
}

/// As in PostgreSQL 18, both sides must agree on which strings are equal.
fn check_collations(
    model: &DefinitionModel,
    table: &ModelTable,
    key: &ForeignKey,
) -> SqlResult<()> {
    let find_order = |table: &ModelTable, name: &str| {
        let order = table.find_column(name)?.collation.as_named()?.order;
        order.is_nondeterministic().then_some(order)
    };
    let target = model.tables().get(&key.table);
    for (at, name) in key.columns.iter().enumerate() {
        let other = target.and_then(|it| find_order(it, list_referenced(key, it).get(at)?));
        if find_order(table, name) != other {
            let message = format!("column {name} and its target have incompatible collations");
            let error = SqlError::new(sqlstate::COLLATION_MISMATCH, message);
            return Err(advise(error, "If one is nondeterministic, both must be the same."));
        }
    }
    Ok(())
}

/// Whether the primary key or a unique index has exactly these columns, in any order.
pub(crate) fn is_unique(table: &ModelTable, columns: &[String]) -> bool {
    let is_same =
        |key: Vec<&String>| key.len() == columns.len() && key.iter().all(|it| columns.contains(it));
    is_same(table.primary_key.iter().collect())
        || table.indexes.iter().any(|index| {
            index.is_unique
                && index.condition.is_none()
                && index.keys.iter().all(|key| !key.is_expression)
                && is_same(index.keys.iter().map(|key| &key.source).collect())
        })
}

/// A name that is equal for types which compare without conversion, and whether it is an array.
fn name_family(column_type: &ColumnType) -> (String, bool) {
    let family = match &column_type.element {
        ElementType::Named(key) => quote_key(key),
        ElementType::BuiltIn(name) => match name.split('(').next().unwrap_or_default() {
            "smallint" | "integer" => "bigint",
            "character varying" | "name" => "text",
            "time" => "time without time zone",
            "timetz" => "time with time zone",
            "timestamp" => "timestamp without time zone",
            "timestamptz" => "timestamp with time zone",
            other => other,
        }
        .to_owned(),
    };
    (family, column_type.is_array)
}
