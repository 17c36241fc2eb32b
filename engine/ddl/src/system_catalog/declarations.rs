//! Declares the tables and views of `pg_catalog` and `information_schema`, and the server settings
//! that never change.
//!
//! The declarations are parsed from `relations.txt`, whose header describes the format.
//! `empty_relations.txt` declares those that never have rows, and `unsupported_relations.txt` names
//! the relations that are known but cannot be queried.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use aerodb_sql::{
    BaseType, ColumnDefinition, ColumnSource, DeclaredType, IndexDefinition, IndexKind,
    ObjectClass, ScalarExpression, SqlTable, SqlType, SqlValue, StringType, TableDefinition,
    TableField,
};

pub(super) type Oid = u32;

pub(crate) const PG_CATALOG: &str = "pg_catalog";
pub(super) const INFORMATION_SCHEMA: &str = "information_schema";
pub(super) const DATABASE_OID: Oid = 5;
pub(super) const DATABASE_NAME: &str = aerodb_sql::syntax::DATABASE_NAME;
/// System views are numbered from this OID. They have no fixed OIDs in PostgreSQL either.
const FIRST_VIEW_OID: Oid = 12_000;
/// Added to an OID to give a table ID that no collection or view has.
const TABLE_ID_OFFSET: u32 = 1 << 31;

/// The version of PostgreSQL whose catalog this is.
pub(super) const SERVER_VERSION: &str = "15.0";
pub(crate) const SETTINGS: [(&str, &str); 14] = [
    ("DateStyle", "ISO, MDY"),
    ("IntervalStyle", "postgres"),
    // Job queues such as pg-boss read these, to time their own maintenance.
    ("autovacuum_naptime", "1min"),
    ("autovacuum_vacuum_scale_factor", "0.2"),
    ("autovacuum_vacuum_threshold", "50"),
    ("client_encoding", "UTF8"),
    ("default_table_access_method", "heap"),
    ("integer_datetimes", "on"),
    ("max_identifier_length", "63"),
    ("max_index_keys", "32"),
    ("server_encoding", "UTF8"),
    ("server_version", SERVER_VERSION),
    ("server_version_num", "150000"),
    ("standard_conforming_strings", "on"),
];

pub(crate) struct SystemRelation {
    pub(super) oid: Oid,
    pub(super) schema: &'static str,
    pub(super) name: &'static str,
    pub(super) is_view: bool,
    pub(super) columns: Vec<SystemColumn>,
    /// The table that queries are bound to. `None` for an unsupported relation.
    pub(crate) table: Option<Arc<SqlTable>>,
}

pub(super) struct SystemColumn {
    pub(super) name: &'static str,
    pub(super) column_type: SqlType,
    declared: DeclaredType,
    pub(super) default: SqlValue,
    /// Marked `@`: the column holds the OID or the name of the relation that the row describes.
    pub(super) is_subject: bool,
    /// Marked `!` or `*`: the column holds SQL source or a comment, which can contain secrets.
    pub(super) is_source: bool,
    /// Marked `*`: the column holds a `TextReference`, which a query expands into SQL text.
    pub(super) is_printed: bool,
    /// Marked `?`: PostgreSQL's value depends on the installation, so migrations cannot read it.
    pub(super) is_unrecorded: bool,
}

static RELATIONS: LazyLock<BTreeMap<&str, SystemRelation>> = LazyLock::new(|| {
    // Each file starts with a comment, which is skipped.
    let supported = include_str!("relations.txt").split("\n\n").skip(1);
    let lines = include_str!("unsupported_relations.txt").lines().skip(1);
    let entries =
        supported.chain(list_empty_entries()).chain(lines.flat_map(str::split_whitespace));
    let relations = entries.zip(FIRST_VIEW_OID..).map(|(entry, oid)| parse_relation(entry, oid));
    relations.map(|relation| (relation.name, relation)).collect()
});

fn list_empty_entries() -> impl Iterator<Item = &'static str> {
    include_str!("empty_relations.txt").split("\n\n").skip(1)
}

pub(super) fn is_always_empty(name: &str) -> bool {
    list_empty_entries().any(|entry| entry.split(['=', '\n']).next() == Some(name))
}

pub(super) fn list_declarations() -> impl Iterator<Item = &'static SystemRelation> {
    RELATIONS.values()
}

pub(crate) fn find_declaration(name: &str) -> Option<&'static SystemRelation> {
    RELATIONS.get(name)
}

/// The OID of a system table, which identifies a class of objects.
pub(super) fn find_class_oid(name: &str) -> Oid {
    find_declaration(name).map_or(0, |relation| relation.oid)
}

/// Parses an entry such as `pg_am=2601 oid:oid amname:name`. An entry without an OID is a view.
fn parse_relation(entry: &'static str, view_oid: Oid) -> SystemRelation {
    let mut words = entry.split_whitespace();
    let head = words.next().unwrap_or_default();
    let (name, table_oid) = head.split_once('=').unwrap_or((head, ""));
    let mut relation = SystemRelation {
        oid: table_oid.parse().unwrap_or(view_oid),
        schema: if name.starts_with("pg_") { PG_CATALOG } else { INFORMATION_SCHEMA },
        name,
        is_view: table_oid.is_empty(),
        columns: words.map(parse_column).collect(),
        table: None,
    };
    if !relation.columns.is_empty() {
        relation.table = Some(Arc::new(build_table(&relation)));
    }
    relation
}

/// Returns the type that stores a column's values, and the type that clients see. For example,
/// `name` is stored as `text`, and `oidvector` as `oid[]`.
fn parse_type(name: &str) -> (SqlType, DeclaredType) {
    let element = name.trim_end_matches("[]");
    let (base, stored) = match element {
        "xid" => (BaseType::TransactionId, "int8"),
        "char" => (BaseType::String(StringType::Char), "text"),
        "name" => (BaseType::String(StringType::Name), "text"),
        "varchar" => (BaseType::String(StringType::Varchar), "text"),
        "aclitem" => (BaseType::AclItem, "text"),
        "int2vector" => (BaseType::CatalogVector, "int2[]"),
        "oidvector" => (BaseType::CatalogVector, "oid[]"),
        _ => (BaseType::Resolved, element),
    };
    let stored = name.replace(element, stored);
    (ScalarExpression::parse_type(&stored).expect("a built-in type"), base.into())
}

/// Parses `name:type=default` after an optional marker, as in `@attrelid:oid`.
fn parse_column(word: &'static str) -> SystemColumn {
    let mut parts = word.trim_start_matches(['@', '!', '*', '?']).split('=');
    let declared = parts.next().unwrap_or_default();
    let (name, type_name) = declared.split_once(':').unwrap_or((declared, "text"));
    let (column_type, declared) = parse_type(type_name);
    let default = match (parts.next(), type_name) {
        (Some(text), _) => SqlValue::parse(text, &column_type).expect("a valid default"),
        (None, "oid") => SqlValue::oid(0),
        (None, "regproc") => SqlValue::object_name(ObjectClass::Function, 0, "-".to_owned()),
        (None, "bool") => SqlValue::Bool(false),
        (None, _) => SqlValue::Null,
    };
    SystemColumn {
        name,
        column_type,
        default,
        is_subject: word.starts_with('@'),
        is_source: word.starts_with(['!', '*']),
        is_printed: word.starts_with('*'),
        declared,
        is_unrecorded: word.starts_with('?'),
    }
}

fn build_table(relation: &SystemRelation) -> SqlTable {
    let mut definition = TableDefinition {
        id: TABLE_ID_OFFSET + relation.oid,
        schema: relation.schema.to_owned(),
        name: relation.name.to_owned(),
        ..TableDefinition::default()
    };
    for (position, column) in relation.columns.iter().enumerate() {
        definition.columns.push(ColumnDefinition {
            name: column.name.to_owned(),
            column_type: column.column_type.clone(),
            is_not_null: false,
            source: ColumnSource::Plain,
        });
        definition.declared_types.push(column.declared.clone());
        // Joins look up rows only by the columns that have an index.
        if column.is_subject || column.column_type == SqlType::OID {
            definition.indexes.push(IndexDefinition {
                name: format!("{}_{}_index", relation.name, column.name),
                fields: vec![TableField::Column(position)],
                kind: IndexKind::Plain,
                is_partial: false,
            });
        }
    }
    let printed = (0..relation.columns.len()).filter(|at| relation.columns[*at].is_printed);
    SqlTable::new_system(definition, printed.collect()).expect("a table without expressions")
}
