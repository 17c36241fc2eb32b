//! The collations of columns. A column records one only if it differs from that of its type.

use aerodb_proto::SqlCollation;
use aerodb_sql::DeclaredType;

use super::{ColumnType, DefinitionModel, ElementType, ModelColumn};

/// The collation of a column in the result of a query.
pub(crate) fn derive_collation(declared: &DeclaredType) -> SqlCollation {
    if declared.has_byte_order() { SqlCollation::Bytes } else { SqlCollation::Linguistic }
}

impl ModelColumn {
    pub(crate) fn has_type_and_collation_of(&self, other: &Self) -> bool {
        self.column_type == other.column_type && self.collation == other.collation
    }
}

impl DefinitionModel {
    /// The collation of a type, or `None` if its columns cannot have another one.
    pub(crate) fn find_type_collation(&self, column_type: &ColumnType) -> Option<SqlCollation> {
        let ElementType::BuiltIn(name) = &self.resolve_type(column_type).element else {
            return None;
        };
        match name.split('(').next()? {
            "text" | "character varying" => Some(SqlCollation::Linguistic),
            "name" => Some(SqlCollation::Bytes),
            _ => None,
        }
    }

    /// Whether `column` has the collation `C`, as its own or from its type.
    pub(crate) fn has_c_collation(&self, column: &ModelColumn) -> bool {
        match column.collation {
            SqlCollation::OfType => {
                self.find_type_collation(&column.column_type) == Some(SqlCollation::Bytes)
            }
            own => own == SqlCollation::Bytes,
        }
    }

    /// What a column of this type records in order to have the collation `wanted`.
    pub(crate) fn normalize_collation(
        &self,
        column_type: &ColumnType,
        wanted: SqlCollation,
    ) -> SqlCollation {
        match self.find_type_collation(column_type) {
            Some(implied) if implied != wanted => wanted,
            _ => SqlCollation::OfType,
        }
    }
}
