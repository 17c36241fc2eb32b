//! Builds the rows of each system relation from the objects of a snapshot.

/// Sets columns of the last row.
macro_rules! set_columns {
    ($rows:ident, { $($column:ident: $value:expr),* $(,)? }) => {{
        $($rows.set(stringify!($column), $value.into());)*
    }};
}

/// Adds a row. The columns that are not named have their defaults.
macro_rules! add_row {
    ($rows:ident, $columns:tt) => {{
        $rows.add_defaults();
        set_columns!($rows, $columns);
    }};
}

mod access;
mod columns;
mod constraints;
mod database;
mod default_privileges;
mod dependencies;
mod indexes;
mod inert_publications;
mod initial_privileges;
mod parameter_defaults;
mod relations;
mod routines;
mod sequences;
mod servers;
mod statistics;
mod triggers;
mod types;
mod usage;

use aerodb_sql::{SqlResult, SystemContext};

use super::declarations::{SETTINGS, SystemRelation, is_always_empty};
use super::functions::connections::CONNECTION_RELATIONS;
use super::objects::RelationEntry;
use super::row_set::{RowSet, RowSubject};
use super::snapshot::CatalogSnapshot;

enum RowBuilder {
    /// Adds all rows.
    Whole(fn(&CatalogSnapshot, &mut RowSet)),
    /// Adds the rows that describe one relation.
    PerRelation(fn(&CatalogSnapshot, &RelationEntry, &mut RowSet)),
}

fn find_builder(name: &str) -> RowBuilder {
    use RowBuilder::{PerRelation, Whole};
    match name {
        "pg_am" => Whole(indexes::add_access_methods),
        "pg_attrdef" => PerRelation(columns::add_defaults),
        "pg_attribute" => PerRelation(columns::add_attributes),
        "pg_auth_members" => Whole(access::add_memberships),
        "pg_authid" => Whole(access::add_role_attributes),
        "pg_available_extension_versions" => Whole(database::add_extension_versions),
        "pg_available_extensions" => Whole(database::add_available_extensions),
        "pg_class" => PerRelation(relations::add_class),
        "pg_collation" => Whole(types::add_collations),
        "pg_constraint" => PerRelation(constraints::add_constraints),
        "pg_database" => Whole(database::add_database),
        "pg_db_role_setting" => Whole(parameter_defaults::add_defaults),
        "pg_default_acl" => Whole(default_privileges::add_default_privileges),
        "pg_depend" => Whole(dependencies::add_dependencies),
        "pg_description" => Whole(database::add_comments),
        "pg_enum" => Whole(types::add_labels),
        "pg_event_trigger" => Whole(triggers::add_event_triggers),
        "pg_extension" => Whole(database::add_extensions),
        "pg_index" => PerRelation(indexes::add_indexes),
        "pg_indexes" => PerRelation(indexes::add_index_definitions),
        "pg_inherits" => PerRelation(relations::add_inheritance),
        "pg_init_privs" => Whole(initial_privileges::add_initial_privileges),
        "pg_language" => Whole(routines::add_languages),
        "pg_matviews" => PerRelation(relations::add_materialized_view),
        "pg_namespace" => Whole(database::add_namespaces),
        "pg_opclass" => Whole(indexes::add_operator_classes),
        "pg_partitioned_table" => PerRelation(relations::add_partitioning),
        "pg_policies" => PerRelation(access::add_named_policies),
        "pg_policy" => PerRelation(access::add_policies),
        "pg_aggregate" => Whole(routines::add_aggregates),
        "pg_proc" => Whole(routines::add_functions),
        "pg_publication" => Whole(database::add_publication),
        "pg_publication_namespace" => Whole(database::add_published_schemas),
        "pg_publication_rel" => PerRelation(database::add_publication_member),
        "pg_publication_tables" => PerRelation(database::add_published_table),
        "pg_range" => Whole(types::add_ranges),
        "pg_rewrite" => PerRelation(triggers::add_rules),
        "pg_roles" => Whole(access::add_roles),
        "pg_rules" => PerRelation(triggers::add_named_rules),
        "pg_sequence" => PerRelation(sequences::add_sequence),
        "pg_sequences" => PerRelation(sequences::add_named_sequence),
        "pg_shdescription" => Whole(database::add_role_comments),
        "pg_stat_all_indexes"
        | "pg_stat_user_indexes"
        | "pg_statio_all_indexes"
        | "pg_statio_user_indexes" => PerRelation(statistics::add_indexes),
        "pg_stat_all_tables"
        | "pg_stat_user_tables"
        | "pg_statio_all_tables"
        | "pg_statio_user_tables" => PerRelation(statistics::add_table),
        "pg_stat_archiver" | "pg_stat_bgwriter" | "pg_stat_database" => {
            Whole(statistics::add_totals)
        }
        "pg_tables" => PerRelation(relations::add_table),
        "pg_tablespace"
        | "pg_stat_database_conflicts"
        | "character_sets"
        | "information_schema_catalog_name" => Whole(|_, rows| rows.add_defaults()),
        "pg_timezone_names" => Whole(database::add_time_zones),
        "pg_trigger" => PerRelation(triggers::add_triggers),
        "pg_type" => Whole(types::add_types),
        "pg_user" => Whole(access::add_users),
        "pg_views" => PerRelation(relations::add_view),
        "check_constraints" => Whole(constraints::add_checks),
        "collations" => Whole(types::add_standard_collations),
        "column_domain_usage" => PerRelation(usage::add_column_domains),
        "column_udt_usage" => PerRelation(usage::add_column_types),
        "column_privileges" | "role_column_grants" => PerRelation(access::add_column_grants),
        "columns" => PerRelation(columns::add_standard_columns),
        "constraint_column_usage" => PerRelation(constraints::add_used_columns),
        "constraint_table_usage" => PerRelation(constraints::add_used_tables),
        "domain_constraints" => Whole(usage::add_domain_constraints),
        "domains" => Whole(types::add_domains),
        "key_column_usage" => PerRelation(constraints::add_key_columns),
        "parameters" => Whole(routines::add_parameters),
        "referential_constraints" => PerRelation(constraints::add_references),
        "routine_privileges" | "role_routine_grants" => Whole(routines::add_routine_grants),
        "routines" => Whole(routines::add_standard_routines),
        "schemata" => Whole(database::add_standard_schemas),
        "sequences" => PerRelation(sequences::add_standard_sequence),
        "table_constraints" => PerRelation(constraints::add_standard_constraints),
        "table_privileges" | "role_table_grants" => PerRelation(access::add_table_grants),
        "tables" => PerRelation(relations::add_standard_table),
        "triggers" => PerRelation(triggers::add_standard_triggers),
        "triggered_update_columns" => PerRelation(usage::add_trigger_columns),
        "view_column_usage" => PerRelation(usage::add_view_columns),
        "view_table_usage" => PerRelation(usage::add_view_tables),
        "views" => PerRelation(relations::add_standard_view),
        "pg_foreign_data_wrapper" => Whole(servers::add_wrappers),
        "pg_foreign_server" => Whole(servers::add_servers),
        "foreign_data_wrappers" => Whole(servers::add_standard_wrappers),
        "foreign_servers" => Whole(servers::add_standard_servers),
        "pg_statistic_ext" => Whole(relations::add_statistics),
        // Each scan calls `build_settings` instead.
        "pg_settings" => Whole(|_, _| {}),
        _ if CONNECTION_RELATIONS.contains(&name) || is_always_empty(name) => Whole(|_, _| {}),
        other => unreachable!("the system relation {other} has no rows"),
    }
}

/// The rows of `pg_settings`. They depend on the session, so they must not be cached.
pub(super) fn build_settings(
    relation: &'static SystemRelation,
    context: &mut dyn SystemContext,
) -> SqlResult<RowSet> {
    let mut rows = RowSet::new(relation);
    for setting in context.list_settings(&SETTINGS.map(|(name, _)| name))? {
        let is_default = setting.value == setting.default;
        let (min, max) = setting.bounds.unzip();
        add_row!(rows, {
            name: setting.name,
            setting: setting.value,
            unit: setting.unit,
            context: if setting.is_settable { "user" } else { "internal" },
            vartype: setting.type_name,
            source: if is_default { "default" } else { "session" },
            min_val: min,
            max_val: max,
            enumvals: setting.choices,
            reset_val: is_default.then(|| setting.default.clone()),
            boot_val: setting.default,
        });
    }
    Ok(rows)
}

/// The rows that describe `subject`, or all rows.
pub(super) fn build_rows(
    catalog: &CatalogSnapshot,
    relation: &'static SystemRelation,
    subject: Option<&RelationEntry>,
) -> RowSet {
    let mut rows = RowSet::new(relation);
    rows.described = subject.map_or(0, |entry| entry.oid);
    match find_builder(relation.name) {
        RowBuilder::Whole(add) => add(catalog, &mut rows),
        RowBuilder::PerRelation(add) => {
            let all = catalog.relations().iter().as_slice();
            for subject in subject.map_or(all, std::slice::from_ref) {
                rows.subject = RowSubject::Relation(subject.oid);
                add(catalog, subject, &mut rows);
            }
        }
    }
    // These are the only rows that belong to no relation.
    if relation.name == "pg_constraint" && subject.is_none() {
        constraints::add_domain_constraints(catalog, &mut rows);
    }
    rows
}
