//! Maps the interpreter's types to the OIDs that PostgreSQL's protocol uses, and back.

use aerodb_sql::wire::WireType;
use aerodb_sql::{DeclaredType, SqlError, SqlResult, SqlType, sqlstate};

use super::declarations::{Oid, PG_CATALOG};
use super::snapshot::CatalogSnapshot;
use crate::rendering::quote_key;

/// The built-in type that `declared` puts in the place of `resolved`.
fn name_replacement(resolved: &SqlType, declared: &DeclaredType) -> Option<String> {
    match resolved {
        SqlType::Unknown => Some("text".to_owned()),
        SqlType::Array(element) if declared.is_catalog_vector => {
            Some(if **element == SqlType::Int2 { "int2vector" } else { "oidvector" }.to_owned())
        }
        SqlType::Array(element) => Some(format!("_{}", name_replacement(element, declared)?)),
        SqlType::Text => Some(declared.string_type?.catalog_name().to_owned()),
        _ => None,
    }
}

impl CatalogSnapshot {
    pub(super) fn find_wire_type(&self, resolved: &SqlType, declared: &DeclaredType) -> WireType {
        let used = self.convert_type(resolved);
        let converted = self.describe_type(used.oid);
        let replacement = name_replacement(resolved, declared);
        let entry = replacement.and_then(|name| self.types().find(PG_CATALOG, &name));
        let entry = entry.unwrap_or(converted);
        WireType {
            oid: entry.oid,
            element_oid: if entry.element == 0 { converted.element } else { entry.element },
            modifier: used.modifier,
            length: entry.length as i16,
        }
    }

    pub(super) fn find_compiled_type(&self, oid: Oid) -> SqlResult<SqlType> {
        let Some(entry) = self.types().get(oid) else {
            let message = format!("type with OID {oid} does not exist");
            return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message));
        };
        if entry.element != 0 {
            return Ok(self.find_compiled_type(entry.element)?.to_array());
        }
        if entry.key.0 == PG_CATALOG {
            // Without quotes, `char` would be another type.
            return self.compiled.parse_type(&format!("{PG_CATALOG}.\"{}\"", entry.key.1));
        }
        self.compiled.parse_type(&quote_key(&entry.key))
    }
}
