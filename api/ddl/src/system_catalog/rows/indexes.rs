//! The rows that describe indexes, access methods and operator classes.

use std::collections::BTreeSet;

use crate::model::table_parts::ConstraintTiming;
use crate::model::{AnnotationKind, ObjectPart, PartKind};
use crate::system_catalog::declarations::Oid;
use crate::system_catalog::objects::{OperatorClass, RelationEntry};
use crate::system_catalog::row_set::{RowSet, build_vector};
use crate::system_catalog::snapshot::CatalogSnapshot;
use crate::system_catalog::texts::{PrintedText, TextStyle};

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
/// Each operator class of an extension, after that extension and its access method.
const EXTENSION_CLASSES: [(&str, &str, &str); 5] = [
    ("pg_trgm", "gin", "gin_trgm_ops"),
    ("pg_trgm", "gist", "gist_trgm_ops"),
    ("vector", "hnsw", "vector_cosine_ops"),
    ("vector", "hnsw", "vector_ip_ops"),
    ("vector", "hnsw", "vector_l2_ops"),
];
/// `DESC` with its implied `NULLS FIRST`, in `indoption`.
const DESCENDING_OPTION: i32 = 3;

pub(super) fn find_method_oid(name: &str) -> Oid {
    ACCESS_METHODS.into_iter().find(|(known, _)| *known == name).map_or(0, |(_, oid)| oid)
}

pub(super) fn add_access_methods(_: &CatalogSnapshot, rows: &mut RowSet) {
    for (name, oid) in ACCESS_METHODS {
        add_row!(rows, { oid: oid, amname: name, amtype: if name == "heap" { "t" } else { "i" } });
    }
}

pub(super) fn add_operator_classes(catalog: &CatalogSnapshot, rows: &mut RowSet) {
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
                index.keys.iter().map(|key| catalog.find_operator_class(table, index, key)),
            );
        }
    }
    for class in classes {
        add_row!(rows, {
            oid: class.oid(),
            opcmethod: find_method_oid(&class.method),
            opcname: &class.name,
            opcdefault: class.is_default,
        });
    }
}

pub(super) fn add_indexes(catalog: &CatalogSnapshot, relation: &RelationEntry, rows: &mut RowSet) {
    for (oid, index) in catalog.list_indexes(relation) {
        let mut numbers = Vec::new();
        let mut collations = Vec::new();
        let mut classes = Vec::new();
        let mut options = Vec::new();
        let mut expressions = Vec::new();
        for key in &index.keys {
            let column = catalog.find_column(relation, &key.source);
            numbers.push(column.map_or(0, |column| column.number));
            collations
                .push(column.map_or(0, |it| catalog.describe_base_type(it.column_type).collation));
            classes.push(catalog.find_operator_class(relation, index, key).oid());
            options.push(if key.is_descending { DESCENDING_OPTION } else { 0 });
            if column.is_none() {
                expressions.push(catalog.print_index_key(relation, key));
            }
        }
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
            indexprs: (!expressions.is_empty()).then(|| PrintedText::join(expressions)),
            indpred: index.condition.as_ref().map(|it| catalog.print_condition(&relation.key, it)),
        });
    }
}

pub(super) fn add_index_definitions(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    for (_, index) in catalog.list_indexes(relation) {
        add_row!(rows, {
            schemaname: relation.schema(),
            tablename: relation.name(),
            indexname: &index.name,
            indexdef: catalog.print_index(relation, index, TextStyle::Plain, None),
        });
    }
}
