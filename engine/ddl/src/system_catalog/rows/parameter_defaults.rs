//! Builds `pg_db_role_setting`, which lists the parameter defaults that `ALTER DATABASE` and
//! `ALTER ROLE` have set.

use aerodb_sql::ConnectionSettings;

use crate::system_catalog::declarations::Oid;
use crate::system_catalog::row_set::RowSet;
use crate::system_catalog::snapshot::CatalogSnapshot;

const DATABASE_OID: Oid = 5;
/// Stands for every database or every role.
const ANY_OID: Oid = 0;

/// The defaults of `role`, or of the database if that is `None`, each as `name=value`.
pub(super) fn list_defaults(catalog: &CatalogSnapshot, role: Option<&str>) -> Vec<String> {
    let mut listed = Vec::new();
    for default in catalog.model.parameter_defaults.iter().filter(|it| it.role.as_deref() == role) {
        let name = default.name.as_str();
        let spelled = ConnectionSettings::list_names().find(|it| it.eq_ignore_ascii_case(name));
        listed.push(format!("{}={}", spelled.unwrap_or(name), default.value));
    }
    let timeout = role.and_then(|role| catalog.model.statement_timeouts_ms.get(role).copied());
    listed.extend(timeout.map(|milliseconds| format!("statement_timeout={milliseconds}")));
    listed
}

/// Fills `pg_db_role_setting`.
pub(super) fn add_defaults(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    let mut owners = vec![(None, DATABASE_OID, ANY_OID), (Some("all"), ANY_OID, ANY_OID)];
    for (name, oid) in catalog.roles() {
        owners.push((Some(name.as_str()), ANY_OID, *oid));
    }
    for (role, database_oid, role_oid) in owners {
        let defaults = list_defaults(catalog, role);
        if !defaults.is_empty() {
            add_row!(rows, { setdatabase: database_oid, setrole: role_oid, setconfig: defaults });
        }
    }
}
