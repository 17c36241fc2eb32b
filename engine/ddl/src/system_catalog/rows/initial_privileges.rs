//! Builds `pg_init_privs`: the privileges that built-in objects have from the start. `pg_dump`
//! writes `GRANT` statements for such an object only if its privileges differ from these.

use crate::system_catalog::declarations::{Oid, PG_CATALOG, find_class_oid};
use crate::system_catalog::objects::print_acl;
use crate::system_catalog::row_set::RowSet;
use crate::system_catalog::snapshot::CatalogSnapshot;

pub(super) fn add_initial_privileges(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    let mut add = |class: &str, oid: Oid, schema: &str, acl: Vec<String>| {
        add_row!(rows, {
            objoid: oid,
            classoid: find_class_oid(class),
            objsubid: 0_i32,
            // PostgreSQL's codes are `i` for `initdb`, and `e` for an extension.
            privtype: if schema == PG_CATALOG { "i" } else { "e" },
            initprivs: acl,
        });
    };
    for (name, oid) in catalog.schemas() {
        if name == PG_CATALOG || catalog.find_schema_extension(name).is_some() {
            add("pg_namespace", *oid, name, print_acl(&catalog.list_schema_grants(name)));
        }
    }
    for relation in catalog.relations().iter() {
        if relation.schema() == PG_CATALOG || catalog.find_relation_extension(relation).is_some() {
            let acl = print_acl(&catalog.list_relation_grants(relation));
            add("pg_class", relation.oid, relation.schema(), acl);
        }
    }
    for routine in catalog.routines().iter() {
        if routine.key.schema == PG_CATALOG || catalog.find_routine_extension(routine).is_some() {
            let acl = print_acl(&catalog.list_routine_grants(routine));
            add("pg_proc", routine.oid, &routine.key.schema, acl);
        }
    }
}
