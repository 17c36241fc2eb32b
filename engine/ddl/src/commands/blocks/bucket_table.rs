//! A writable stand-in for `storage.buckets`. The planner runs a migration's statements on buckets
//! against this table, and the storage API later applies the resulting changes.

use std::sync::{Arc, LazyLock};

use aerodb_sql::{
    ColumnDefinition, ColumnSource, IndexDefinition, IndexKind, SqlCatalog, SqlTable, SqlType,
    TableDefinition, TableField,
};

/// An ID that no collection can have.
const TABLE_ID: u32 = 1 << 31;

pub(super) static BUCKET_TABLE: LazyLock<Arc<SqlTable>> = LazyLock::new(|| {
    use SqlType::{Bool, Int8, Text, TimestampTz, Uuid};
    let columns = [
        ("id", Text),
        ("name", Text),
        ("public", Bool),
        ("file_size_limit", Int8),
        ("allowed_mime_types", Text.to_array()),
        ("owner", Uuid),
        ("owner_id", Text),
        ("created_at", TimestampTz),
        ("updated_at", TimestampTz),
        ("avif_autodetection", Bool),
        ("type", Text),
    ];
    let columns = columns.map(|(name, column_type)| ColumnDefinition {
        name: name.to_owned(),
        column_type,
        is_not_null: name == "id",
        source: if name == "public" {
            ColumnSource::Default("false".to_owned())
        } else {
            ColumnSource::Plain
        },
    });
    // The first index is on `id` and the second on `name`, so their positions are their columns.
    let keys = [("buckets_pkey", IndexKind::Primary), ("bname", IndexKind::Unique)];
    let indexes = keys.into_iter().enumerate().map(|(position, (name, kind))| IndexDefinition {
        name: name.to_owned(),
        fields: vec![TableField::Column(position)],
        kind,
        is_partial: false,
    });
    let definition = TableDefinition {
        id: TABLE_ID,
        schema: "storage".to_owned(),
        name: "buckets".to_owned(),
        columns: columns.into(),
        indexes: indexes.collect(),
        ..TableDefinition::default()
    };
    SqlCatalog::default().add_table(definition).expect("a valid table")
});

pub(super) fn is_bucket_table(table: &SqlTable) -> bool {
    table.definition.id == TABLE_ID
}
