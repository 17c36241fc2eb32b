//! The rows that describe indexes, access methods and operator classes.

use std::collections::BTreeSet;

use crate::model::table_parts::ConstraintTiming;
use crate::model::{AnnotationKind, ObjectPart, PartKind};
use crate::system_catalog::declarations::Oid;
use crate::system_catalog::objects::{OperatorClass, RelationEntry, name_internal_function};
use crate::system_catalog::printing::TextKind;
use crate::system_catalog::row_set::{RowSet, build_vector};
use crate::system_catalog::snapshot::CatalogSnapshot;

const ACCESS_METHODS: [(&str, Oid); 9] = [
    ("heap", 2),
    ("btree", 403),
    ("hash", 405),
    ("gist", 783),
    ("gin", 2_742),
    ("brin", 3_580),
    ("spgist", 4_000),
    ("hnsw", 13_010),
    ("ivfflat", 13_011),
];
/// The operator classes of extensions, as `(extension, access method, class)`.
const EXTENSION_CLASSES: [(&str, &str, &str); 5] = [
    ("pg_trgm", "gin", "gin_trgm_ops"),
    ("pg_trgm", "gist", "gist_trgm_ops"),
    ("vector", "hnsw", "vector_cosine_ops"),
    ("vector", "hnsw", "vector_ip_ops"),
    ("vector", "hnsw", "vector_l2_ops"),
];
/// The bit of `NULLS FIRST` in `indoption`. That of `DESC` is 1.
const NULLS_FIRST_OPTION: i32 = 2;

pub(super) fn find_method_oid(name: &str) -> Oid {
    ACCESS_METHODS.into_iter().find(|(known, _)| *known == name).map_or(0, |(_, oid)| oid)
}

/// Fills `pg_am`.
pub(super) fn add_access_methods(_: &CatalogSnapshot, rows: &mut RowSet) {
    for (name, oid) in ACCESS_METHODS {
        add_row!(rows, { oid: oid, amname: name, amtype: if name == "heap" { "t" } else { "i" } });
        let prefix = match name {
            "heap" => "heap_tableam_",
            "btree" => "bt",
            "spgist" => "spg",
            other => other,
        };
        set_columns!(rows, { amhandler: name_internal_function(&format!("{prefix}handler")) });
    }
}

/// The operator classes of installed extensions, and those that an index uses.
pub(super) fn list_operator_classes(catalog: &CatalogSnapshot) -> BTreeSet<OperatorClass> {
    let mut classes = BTreeSet::new();
    for (extension, method, name) in EXTENSION_CLASSES {
        if catalog.model.extensions.contains(extension) {
            classes.insert(OperatorClass {
                method: method.to_owned(),
                name: name.to_owned(),
                is_default: false,
            });
        }
    }
    for table in catalog.relations().iter() {
        for (_, index) in catalog.list_indexes(table) {
            classes.extend(
                (0..index.keys.len()).map(|at| catalog.describe_key(table, index, at).class),
            );
        }
    }
    classes
}

/// Fills `pg_opclass`.
pub(super) fn add_operator_classes(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for class in list_operator_classes(catalog) {
        add_row!(rows, {
            oid: class.oid(),
            opcmethod: find_method_oid(&class.method),
            opcname: &class.name,
            opcnamespace: catalog.find_schema_oid(class.schema()),
            opcdefault: class.is_default,
        });
    }
}

/// Fills `pg_index`.
pub(super) fn add_indexes(catalog: &CatalogSnapshot, relation: &RelationEntry, rows: &mut RowSet) {
    for (oid, index) in catalog.list_indexes(relation) {
        let mut numbers = Vec::new();
        let mut collations = Vec::new();
        let mut classes = Vec::new();
        let mut options = Vec::new();
        for (position, key) in index.keys.iter().enumerate() {
            let column = catalog.find_column(relation, &key.source);
            // A key that is an expression has the column number 0.
            numbers.push(column.map_or(0, |column| column.number));
            collations.push(match &key.collation {
                Some(own) => crate::system_catalog::objects::derive_collation_oid(&own.key),
                None => column.map_or(0, |it| catalog.find_collation_oid(it)),
            });
            let written = catalog.describe_key(relation, index, position);
            classes.push(written.class.oid());
            let nulls = if written.nulls_first { NULLS_FIRST_OPTION } else { 0 };
            options.push(i32::from(key.is_descending) | nulls);
        }
        let has_expressions = numbers.contains(&0);
        let part = ObjectPart::new(PartKind::Index, &index.name);
        let has_clause = |kind| catalog.has_annotation(&relation.key, &part, kind);
        numbers.extend(catalog.list_numbers(relation, &index.included));
        add_row!(rows, {
            indexrelid: oid,
            indrelid: relation.oid,
            indnatts: numbers.len(),
            indnkeyatts: index.keys.len(),
            indisunique: index.is_unique,
            indnullsnotdistinct: index.has_equal_nulls,
            indisprimary: index.is_primary,
            indisclustered: has_clause(AnnotationKind::Clustered),
            indisreplident: has_clause(AnnotationKind::ReplicaIdentity),
            indisexclusion: !index.operators.is_empty(),
            indimmediate: index.timing == ConstraintTiming::Immediate,
            indkey: build_vector(numbers),
            indcollation: build_vector(collations),
            indclass: build_vector(classes),
            indoption: build_vector(options),
            indexprs: has_expressions.then(|| TextKind::IndexExpressions.of(oid)),
            indpred: index.condition.is_some().then(|| TextKind::IndexCondition.of(oid)),
        });
    }
}

/// Fills `pg_indexes`.
pub(super) fn add_index_definitions(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    for (oid, index) in catalog.list_indexes(relation) {
        add_row!(rows, {
            schemaname: relation.schema(),
            tablename: relation.name(),
            indexname: &index.name,
            indexdef: TextKind::IndexDefinition.of(oid),
        });
    }
}
