//! Builds `pg_default_acl`, which lists the effects of `ALTER DEFAULT PRIVILEGES`.

use crate::model::grants::FutureKind;
use crate::system_catalog::objects::{OWNER, derive_oid, print_owned_acl};
use crate::system_catalog::row_set::RowSet;
use crate::system_catalog::snapshot::CatalogSnapshot;

/// Each kind of object with its `defaclobjtype`.
const KINDS: [(FutureKind, &str); 4] = [
    (FutureKind::Tables, "r"),
    (FutureKind::Sequences, "S"),
    (FutureKind::Functions, "f"),
    (FutureKind::Types, "T"),
];

pub(super) fn add_default_privileges(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for creator in catalog.roles().keys() {
        if creator == OWNER || catalog.model.roles.get(creator).grants.entries().next().is_some() {
            add_role_defaults(catalog, creator, rows);
        }
    }
}

fn add_role_defaults(catalog: &CatalogSnapshot, creator: &str, rows: &mut RowSet) {
    let schemas = catalog.schemas().iter().map(|(name, oid)| (name.as_str(), *oid));
    for (schema, schema_oid) in schemas.chain([("", 0)]) {
        for (kind, letter) in KINDS {
            let mut grants = catalog.list_future_grants(creator, kind, schema);
            // PostgreSQL's own defaults for `PUBLIC`, and those of login roles, do not reach
            // clients.
            let is_initial = kind == FutureKind::Functions && schema.is_empty();
            if creator == OWNER && kind != FutureKind::Types && !is_initial {
                grants = catalog.name_clients(grants);
            }
            if !grants.is_empty() {
                add_row!(rows, {
                    oid: derive_oid(&["default privileges", creator, schema, letter]),
                    defaclrole: catalog.find_role_oid(creator),
                    defaclnamespace: schema_oid,
                    defaclobjtype: letter,
                    defaclacl: print_owned_acl(creator, &grants),
                });
            }
        }
    }
}
