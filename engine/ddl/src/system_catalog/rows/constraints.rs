//! The rows that describe constraints in `pg_constraint` and `information_schema`.
//!
//! `add_row!` starts a row, and `set_columns!` fills in more columns of that row. OID 0 means none.

use aerodb_sql::FullName;

use crate::model::table_parts::ConstraintTiming;
use crate::model::{AnnotationKind, ObjectPart, PartKind};
use crate::system_catalog::objects::{ConstraintEntry, ConstraintKind, RelationEntry};
use crate::system_catalog::printing::TextKind;
use crate::system_catalog::row_set::{RowSet, RowSubject};
use crate::system_catalog::snapshot::CatalogSnapshot;

fn abbreviate_action(action: &str) -> &'static str {
    match action {
        "cascade" => "c",
        "restrict" => "r",
        "set null" => "n",
        "set default" => "d",
        _ => "a",
    }
}

/// Fills `pg_constraint`.
pub(super) fn add_constraints(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    let inherited = if relation.is_partition() {
        catalog.list_constraints(catalog.find_root(relation))
    } else {
        Vec::new()
    };
    for constraint in &catalog.list_constraints(relation) {
        add_constraint(catalog, constraint, rows);
        let original = catalog
            .find_table(relation)
            .and_then(|it| catalog.model.find_original(it, &constraint.name));
        if let Some(parent) = inherited.iter().find(|it| Some(&it.name) == original.as_ref()) {
            // PostgreSQL links inherited keys to their parent constraint, but not inherited checks.
            let is_check = matches!(parent.kind, ConstraintKind::Check(_));
            set_columns!(rows, {
                conislocal: false,
                coninhcount: 1_i32,
                connoinherit: false,
                conparentid: if is_check { 0 } else { parent.oid },
            });
        }
    }
}

pub(super) fn add_domain_constraints(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for constraint in catalog.list_domain_constraints() {
        let FullName { schema, name } = &constraint.parent;
        add_constraint(catalog, &constraint, rows);
        set_columns!(rows, { contypid: catalog.types().find(schema, name).map(|it| it.oid) });
    }
}

fn add_constraint(catalog: &CatalogSnapshot, constraint: &ConstraintEntry, rows: &mut RowSet) {
    let table = catalog.find_relation(&constraint.parent);
    let columns = catalog.list_constrained(constraint);
    let (kind_letter, _) = constraint.name_kind();
    add_row!(rows, {
        oid: constraint.oid,
        conname: &constraint.name,
        connamespace: catalog.find_schema_oid(catalog.find_listed_schema(&constraint.parent)),
        contype: kind_letter,
        condeferrable: constraint.timing() != ConstraintTiming::Immediate,
        condeferred: constraint.timing() == ConstraintTiming::Deferred,
        conrelid: table.map_or(0, |table| table.oid),
        conkey: table.map(|table| catalog.list_numbers(table, &columns)),
        confupdtype: " ",
        confdeltype: " ",
        confmatchtype: " ",
    });
    match &constraint.kind {
        ConstraintKind::Key { index_oid, .. } => set_columns!(rows, { conindid: *index_oid }),
        ConstraintKind::Foreign(key) => {
            let target = catalog.find_relation(&key.table);
            let is_full = catalog.has_clause(constraint, AnnotationKind::MatchFull);
            set_columns!(rows, {
                conindid: catalog.find_referred_index(key).map_or(0, |(oid, _)| oid),
                confrelid: target.map_or(0, |target| target.oid),
                confupdtype: abbreviate_action(&key.on_update),
                confdeltype: abbreviate_action(&key.on_delete),
                confmatchtype: if is_full { "f" } else { "s" },
                convalidated: !catalog.has_clause(constraint, AnnotationKind::NotValid),
                confkey: target.map(|target| catalog.list_numbers(target, &key.referred)),
                confdelsetcols: table.map(|it| catalog.list_numbers(it, &key.assigned_on_delete)),
            });
        }
        ConstraintKind::Check(check) => set_columns!(rows, {
            convalidated: !check.is_unvalidated,
            connoinherit: catalog.has_clause(constraint, AnnotationKind::NoInherit),
            conbin: TextKind::CheckCondition.of(constraint.oid),
        }),
    }
}

/// Adds a row of `information_schema` that names a constraint and a table.
fn add_named(
    catalog: &CatalogSnapshot,
    constraint: &ConstraintEntry,
    table: &FullName,
    rows: &mut RowSet,
) {
    add_row!(rows, {
        constraint_schema: catalog.find_listed_schema(&constraint.parent),
        constraint_name: &constraint.name,
        table_schema: catalog.find_listed_schema(table),
        table_name: &table.name,
    });
}

/// The SQL standard has no exclusion constraints.
fn list_standard(catalog: &CatalogSnapshot, relation: &RelationEntry) -> Vec<ConstraintEntry> {
    catalog.list_constraints(relation).into_iter().filter(|it| !it.is_exclusion()).collect()
}

/// Fills `information_schema.table_constraints`.
pub(super) fn add_standard_constraints(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    for constraint in list_standard(catalog, relation) {
        add_named(catalog, &constraint, &relation.key, rows);
        let (_, kind_name) = constraint.name_kind();
        set_columns!(rows, {
            constraint_type: kind_name,
            is_deferrable: constraint.timing() != ConstraintTiming::Immediate,
            initially_deferred: constraint.timing() == ConstraintTiming::Deferred,
        });
        if let ConstraintKind::Key { index, .. } = &constraint.kind
            && !index.is_primary
        {
            set_columns!(rows, { nulls_distinct: !index.has_equal_nulls });
        }
    }
    for (name, _) in list_not_null_checks(catalog, relation) {
        add_row!(rows, {
            constraint_schema: relation.schema(),
            constraint_name: name,
            table_schema: relation.schema(),
            table_name: relation.name(),
            constraint_type: "CHECK",
            is_deferrable: false,
            initially_deferred: false,
        });
    }
}

/// Fills `information_schema.key_column_usage`.
pub(super) fn add_key_columns(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    for constraint in list_standard(catalog, relation) {
        let foreign = match &constraint.kind {
            ConstraintKind::Key { .. } => None,
            ConstraintKind::Foreign(key) => Some(key),
            ConstraintKind::Check(_) => continue,
        };
        for (position, column) in catalog.list_constrained(&constraint).iter().enumerate() {
            // A foreign key can list its columns in another order than the referenced index.
            let referred = foreign.and_then(|key| {
                let (_, index) = catalog.find_referred_index(key)?;
                index.keys.iter().position(|it| Some(&it.source) == key.referred.get(position))
            });
            add_named(catalog, &constraint, &relation.key, rows);
            set_columns!(rows, {
                column_name: column,
                ordinal_position: position + 1,
                position_in_unique_constraint: referred.map(|position| position + 1),
            });
        }
    }
}

/// Fills `information_schema.constraint_column_usage`.
pub(super) fn add_used_columns(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    rows.subject = RowSubject::Owned(relation.oid);
    for constraint in list_standard(catalog, relation) {
        let (table, columns) = match &constraint.kind {
            ConstraintKind::Foreign(key) => (&key.table, key.referred.clone()),
            _ => (&relation.key, catalog.list_constrained(&constraint)),
        };
        for column in columns {
            add_named(catalog, &constraint, table, rows);
            set_columns!(rows, { column_name: column });
        }
    }
}

/// Fills `information_schema.constraint_table_usage`.
pub(super) fn add_used_tables(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    rows.subject = RowSubject::Owned(relation.oid);
    for constraint in list_standard(catalog, relation) {
        match &constraint.kind {
            ConstraintKind::Key { .. } => add_named(catalog, &constraint, &relation.key, rows),
            ConstraintKind::Foreign(key) => add_named(catalog, &constraint, &key.table, rows),
            ConstraintKind::Check(_) => {}
        }
    }
}

/// Fills `information_schema.referential_constraints`.
pub(super) fn add_references(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    for key in catalog.find_table(relation).into_iter().flat_map(|table| table.list_whole_keys()) {
        let part = ObjectPart::new(PartKind::Constraint, &key.name);
        let is_full = catalog.has_annotation(&relation.key, &part, AnnotationKind::MatchFull);
        let unique = catalog.find_referred_index(key).filter(|(_, index)| index.is_constraint);
        add_row!(rows, {
            constraint_schema: relation.schema(),
            constraint_name: &key.name,
            unique_constraint_schema: unique.is_some().then_some(&key.table.schema),
            unique_constraint_name: unique.map(|(_, index)| &index.name),
            match_option: if is_full { "FULL" } else { "NONE" },
            update_rule: key.on_update.to_uppercase(),
            delete_rule: key.on_delete.to_uppercase(),
        });
    }
}

/// Fills `information_schema.check_constraints`.
pub(super) fn add_checks(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for constraint in catalog.constraints().values() {
        rows.subject = RowSubject::Owned(constraint.oid);
        if matches!(constraint.kind, ConstraintKind::Check(_)) {
            add_row!(rows, {
                constraint_schema: catalog.find_listed_schema(&constraint.parent),
                constraint_name: &constraint.name,
                check_clause: TextKind::CheckCondition.of(constraint.oid),
            });
        }
    }
    for relation in catalog.relations().iter() {
        rows.subject = RowSubject::Owned(relation.oid);
        for (name, number) in list_not_null_checks(catalog, relation) {
            add_row!(rows, {
                constraint_schema: relation.schema(),
                constraint_name: name,
                check_clause: TextKind::ColumnNotNull.of_part(relation.oid, number),
            });
        }
    }
}

/// The name and the column number of each `NOT NULL` constraint. In PostgreSQL 15, these are checks
/// in `information_schema`, and have no rows in `pg_constraint`.
fn list_not_null_checks(catalog: &CatalogSnapshot, relation: &RelationEntry) -> Vec<(String, u32)> {
    if !relation.kind.is_table() || relation.is_system {
        return Vec::new();
    }
    let prefix = format!("{}_{}", catalog.find_schema_oid(relation.schema()), relation.oid);
    let columns = catalog.list_columns(relation).iter().filter(|column| column.is_not_null);
    columns
        .map(|it| (format!("{prefix}_{}_not_null", it.number), it.number.cast_unsigned()))
        .collect()
}
