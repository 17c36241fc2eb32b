//! What reading a file needs to know about the columns of a SQL table.

use serde::{Deserialize, Serialize};

/// A column of a SQL table.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SqlFileColumn {
    /// Its name.
    pub name: String,
    /// Its type, as PostgreSQL prints it.
    #[serde(rename = "type")]
    pub sql_type: String,
    /// Whether it refuses `NULL`.
    pub not_null: bool,
}

/// A group of SQL types whose CSV cells are normalized in the same way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CellKind {
    Integer,
    Decimal,
    Date,
    Json,
    /// Any other type, such as `uuid` or an array, for which a cell like `N/A` can only mean null.
    Scalar,
    /// A type in which any string may be a value.
    Text,
}

impl SqlFileColumn {
    pub(super) fn kind(&self) -> CellKind {
        let name = self.sql_type.split([' ', '(', '[']).next().unwrap_or_default();
        match name {
            "json" | "jsonb" => CellKind::Json,
            _ if self.sql_type.ends_with(']') => CellKind::Scalar,
            "smallint" | "integer" | "bigint" => CellKind::Integer,
            "numeric" | "real" | "double" => CellKind::Decimal,
            "date" | "timestamp" | "timestamptz" => CellKind::Date,
            "boolean" | "uuid" | "time" | "timetz" | "interval" | "inet" | "cidr" | "vector" => {
                CellKind::Scalar
            }
            _ => CellKind::Text,
        }
    }
}

/// The column that a header names. Padding and case are ignored, and then also punctuation, as long
/// as only one column matches.
pub(super) fn find_column<'c>(
    columns: &'c [SqlFileColumn],
    header: &str,
) -> Option<&'c SqlFileColumn> {
    if let Some(exact) = columns.iter().find(|column| column.name == header) {
        return Some(exact);
    }
    let foldings: [fn(&str) -> String; 3] = [
        |name| name.trim().to_owned(),
        |name| name.trim().to_lowercase(),
        |name| name.trim().to_lowercase().replace([' ', '-', '.'], "_"),
    ];
    foldings.into_iter().find_map(|fold| {
        let folded = fold(header);
        let mut similar = columns.iter().filter(|column| fold(&column.name) == folded);
        let first = similar.next();
        if similar.next().is_some() { None } else { first }
    })
}
