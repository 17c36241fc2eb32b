//! The rows that describe functions and procedures.

use aerodb_sql::catalog::names::quote_key;
use aerodb_sql::{ObjectClass, SqlValue, SupportFunction};

use super::access::add_grant;
use super::types::name_data_type;
use crate::model::grants::TRUSTED_LANGUAGES;
use crate::system_catalog::declarations::{DATABASE_NAME, Oid};
use crate::system_catalog::objects::{
    ParameterMode, RoutineEntry, name_internal_function, print_acl, print_owned_acl,
};
use crate::system_catalog::printing::TextKind;
use crate::system_catalog::row_set::{RowSet, RowSubject, build_vector};
use crate::system_catalog::snapshot::CatalogSnapshot;

const LANGUAGES: [(&str, Oid); 4] = [("internal", 12), ("c", 13), ("sql", 14), ("plpgsql", 13_020)];

/// Fills `pg_language`.
pub(super) fn add_languages(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for (name, oid) in LANGUAGES {
        add_row!(rows, {
            oid: oid,
            lanname: name,
            lanispl: name == "plpgsql",
            lanpltrusted: TRUSTED_LANGUAGES.contains(&name),
        });
        let users = catalog.model.grants.list_language_users(name);
        if users != ["public"] {
            let grants = users.into_iter().chain(["postgres"]).map(|it| (it.to_owned(), "usage"));
            set_columns!(rows, { lanacl: print_acl(&grants.collect()) });
        }
    }
}

/// The number after `COST` or `ROWS`.
fn read_estimate(written: Option<&str>, default: f32) -> SqlValue {
    SqlValue::Real(written.and_then(|it| it.trim().parse().ok()).unwrap_or(default))
}

/// Fills `pg_proc`.
pub(super) fn add_functions(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for routine in catalog.routines().iter() {
        let header = catalog.read_header(routine);
        let parameters = &header.parameters;
        let inputs = header.list_input_types();
        let variadic = parameters.iter().find(|it| it.mode == ParameterMode::Variadic);
        let language = LANGUAGES.into_iter().find(|(name, _)| *name == header.language);
        let default_cost = if header.language == "internal" { 1.0 } else { 100.0 };
        let default_rows = if header.returns_set { 1_000.0 } else { 0.0 };
        add_row!(rows, {
            oid: routine.oid,
            proname: &routine.key.name,
            pronamespace: catalog.find_schema_oid(&routine.key.schema),
            proowner: catalog.find_role_oid(routine.owner()),
            prolang: language.map(|(_, oid)| oid),
            provariadic: variadic.map_or(0, |it| catalog.describe_type(it.type_oid).element),
            procost: read_estimate(header.cost.as_deref(), default_cost),
            prorows: read_estimate(header.rows.as_deref(), default_rows),
            prokind: header.kind,
            prosecdef: header.is_definer,
            proleakproof: header.is_leakproof,
            proisstrict: header.is_strict,
            proretset: header.returns_set,
            provolatile: &header.volatility[..1],
            proparallel: &header.parallelism[..1],
            pronargs: inputs.len(),
            pronargdefaults: parameters.iter().filter(|it| it.default.is_some()).count(),
            prorettype: header.result,
            proargtypes: build_vector(inputs),
            prosrc: &header.body,
            proconfig: header.print_settings(),
            proacl: print_routine_acl(catalog, routine),
        });
        if parameters.iter().any(|parameter| parameter.default.is_some()) {
            set_columns!(rows, { proargdefaults: TextKind::ParameterDefaults.of(routine.oid) });
        }
        if header.standard_body.is_some() {
            set_columns!(rows, { prosqlbody: TextKind::StandardBody.of(routine.oid) });
        }
        if parameters.iter().any(|parameter| parameter.mode != ParameterMode::In) {
            set_columns!(rows, {
                proallargtypes: parameters.iter().map(|it| it.type_oid).collect::<Vec<_>>(),
                proargmodes: parameters.iter().map(|it| it.mode.letter()).collect::<Vec<_>>(),
            });
        }
        if parameters.iter().any(|parameter| !parameter.name.is_empty()) {
            let names: Vec<_> = parameters.iter().map(|parameter| &parameter.name).collect();
            set_columns!(rows, { proargnames: names });
        }
    }
}

fn name_support_function(written: &SupportFunction, defined: Option<&RoutineEntry>) -> SqlValue {
    match defined {
        Some(routine) => {
            SqlValue::object_name(ObjectClass::Function, routine.oid, quote_key(&routine.key))
        }
        None => name_internal_function(&written.name.name),
    }
}

/// Fills `pg_aggregate` with the user-defined aggregates.
pub(super) fn add_aggregates(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for routine in catalog.routines().iter() {
        let Some(aggregate) = routine.function().and_then(|it| it.aggregate()) else { continue };
        let header = catalog.read_header(routine);
        let [transition, finalizer] = catalog.list_support_functions(aggregate, header);
        let name = quote_key(&routine.key);
        add_row!(rows, {
            aggfnoid: SqlValue::object_name(ObjectClass::Function, routine.oid, name),
            aggtransfn: name_support_function(&aggregate.transition, transition),
            aggtranstype: header.state_type,
            agginitval: aggregate.initial_state.as_deref(),
        });
        if let Some(written) = &aggregate.finalizer {
            set_columns!(rows, { aggfinalfn: name_support_function(written, finalizer) });
        }
    }
}

fn set_specific_name(routine: &RoutineEntry, rows: &mut RowSet) {
    set_columns!(rows, {
        specific_schema: &routine.key.schema,
        specific_name: format!("{}_{}", routine.key.name, routine.oid),
    });
}

/// Fills `information_schema.routines`.
pub(super) fn add_standard_routines(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for routine in catalog.routines().iter() {
        let header = catalog.read_header(routine);
        let kind = match header.kind {
            "f" => Some("FUNCTION"),
            "p" => Some("PROCEDURE"),
            _ => None,
        };
        rows.subject = RowSubject::Routine(routine.oid);
        add_row!(rows, {
            routine_schema: &routine.key.schema,
            routine_name: &routine.key.name,
            routine_type: kind,
            routine_body: if header.language == "sql" { "SQL" } else { "EXTERNAL" },
            routine_definition: &header.body,
            external_language: header.language.to_uppercase(),
            is_deterministic: header.volatility == "immutable",
            security_type: if header.is_definer { "DEFINER" } else { "INVOKER" },
        });
        set_specific_name(routine, rows);
        if !header.is_procedure() {
            let result = catalog.describe_type(header.result);
            set_columns!(rows, {
                data_type: name_data_type(catalog, result),
                dtd_identifier: "0",
                is_null_call: header.is_strict,
                type_udt_catalog: DATABASE_NAME,
                type_udt_schema: &result.key.schema,
                type_udt_name: &result.key.name,
            });
        }
    }
}

/// Fills `information_schema.parameters`.
pub(super) fn add_parameters(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for routine in catalog.routines().iter() {
        rows.subject = RowSubject::Routine(routine.oid);
        for (position, parameter) in catalog.read_header(routine).parameters.iter().enumerate() {
            let entry = catalog.describe_type(parameter.type_oid);
            let default = TextKind::ParameterDefault.of_part(routine.oid, position as u32);
            let mode = match parameter.mode {
                ParameterMode::In | ParameterMode::Variadic => "IN",
                ParameterMode::Out | ParameterMode::Table => "OUT",
                ParameterMode::InOut => "INOUT",
            };
            add_row!(rows, {
                ordinal_position: position + 1,
                dtd_identifier: position + 1,
                parameter_mode: mode,
                parameter_name: (!parameter.name.is_empty()).then_some(&parameter.name),
                data_type: name_data_type(catalog, entry),
                udt_schema: &entry.key.schema,
                udt_name: &entry.key.name,
                parameter_default: parameter.default.is_some().then_some(default),
            });
            set_specific_name(routine, rows);
        }
    }
}

/// Fills `information_schema.routine_privileges` and `role_routine_grants`.
pub(super) fn add_routine_grants(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for routine in catalog.routines().iter() {
        for grant in catalog.list_routine_grants(routine) {
            add_grant(catalog, &grant, rows);
            set_specific_name(routine, rows);
            let key = &routine.key;
            set_columns!(rows, { routine_schema: &key.schema, routine_name: &key.name });
        }
    }
}

fn print_routine_acl(catalog: &CatalogSnapshot, routine: &RoutineEntry) -> Vec<String> {
    let mut grants = catalog.list_routine_grants(routine);
    if routine.function().is_some() {
        grants = catalog.name_clients(grants);
    }
    print_owned_acl(routine.owner(), &grants)
}
