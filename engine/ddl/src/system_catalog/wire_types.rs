//! Maps the interpreter's types to the OIDs that PostgreSQL's protocol uses, and back.

use aerodb_sql::base::sqlstate;
use aerodb_sql::value::wire::WireType;
use aerodb_sql::{BaseType, DeclaredType, SqlError, SqlResult, SqlType, StringType};

use super::declarations::{Oid, PG_CATALOG};
use super::snapshot::CatalogSnapshot;
use crate::rendering::quote_key;

/// Returns the `pg_type` name to report if it differs from the interpreter's type `resolved`. For
/// example, a column that is declared as `name` is evaluated as `text`, but reported as `name`.
fn find_reported_name(resolved: &SqlType, declared: &DeclaredType) -> Option<String> {
    match resolved {
        SqlType::Unknown => Some("text".to_owned()),
        SqlType::Array(element) if declared.base == BaseType::CatalogVector => {
            Some(if **element == SqlType::Int2 { "int2vector" } else { "oidvector" }.to_owned())
        }
        SqlType::Array(element) => Some(format!("_{}", find_reported_name(element, declared)?)),
        SqlType::Text if declared.base == BaseType::AclItem => Some("aclitem".to_owned()),
        SqlType::Text => Some(declared.string_type()?.catalog_name().to_owned()),
        SqlType::Int8 if declared.base == BaseType::TransactionId => Some("xid".to_owned()),
        SqlType::Int8 if declared.base == BaseType::FullTransactionId => Some("xid8".to_owned()),
        _ => None,
    }
}

impl CatalogSnapshot {
    /// Returns the OID, modifier and length with which a result column is described to clients.
    pub(super) fn find_wire_type(&self, resolved: &SqlType, declared: &DeclaredType) -> WireType {
        let used = self.convert_type(resolved);
        let converted = self.describe_type(used.oid);
        let replacement = find_reported_name(resolved, declared);
        let entry = replacement.and_then(|name| self.types().find(PG_CATALOG, &name));
        let entry = entry.unwrap_or(converted);
        WireType {
            oid: entry.oid,
            // `int2vector` and `oidvector` have no element type here, so that of the array is used.
            element_oid: if entry.element == 0 { converted.element } else { entry.element },
            modifier: used.modifier,
            length: entry.length as i16,
        }
    }

    /// Returns the interpreter's type for a type OID.
    pub(super) fn find_compiled_type(&self, oid: Oid) -> SqlResult<SqlType> {
        let Some(entry) = self.types().get(oid) else {
            let message = format!("type with OID {oid} does not exist");
            return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message));
        };
        if entry.element != 0 {
            return Ok(self.find_compiled_type(entry.element)?.to_array());
        }
        if entry.key.schema == PG_CATALOG {
            return match entry.key.name.as_str() {
                // An `xid` has the formats of an `oid`, which can be compared with `xmin`.
                "xid" => Ok(SqlType::OID),
                "xid8" => Ok(SqlType::Int8),
                "aclitem" => Ok(SqlType::Text),
                // Without quotes, `char` would be another type.
                name => self.compiled.parse_type(&format!("{PG_CATALOG}.\"{name}\"")),
            };
        }
        self.compiled.parse_type(&quote_key(&entry.key))
    }

    /// The string type and the domain that [`Self::find_compiled_type`] omits.
    pub(super) fn find_type_details(&self, oid: Oid) -> DeclaredType {
        let Some(entry) = self.types().get(oid) else { return DeclaredType::default() };
        if entry.element != 0 {
            return self.find_type_details(entry.element).to_array();
        }
        if entry.key.schema == PG_CATALOG {
            let strings = [StringType::Varchar, StringType::Name, StringType::Char];
            let string_type = strings.into_iter().find(|it| entry.key.name == it.catalog_name());
            return string_type.map(DeclaredType::from).unwrap_or_default();
        }
        self.compiled.parse_declared_type(&quote_key(&entry.key)).unwrap_or_default()
    }
}
