//! Types and functions of PostgreSQL that AeroDB does not have. Using one fails with `0A000`, so
//! that it is not mistaken for a misspelled name. An app can define its own with the same name.
//!
//! PostGIS, large objects and replication slots keep the codes of unknown names and only get a
//! hint, because exception handlers detect their absence by those codes.

use crate::base::{SqlError, sqlstate};
use crate::syntax::tree::QualifiedName;
use crate::value::SqlType;

const TYPES: &str = "box cid circle datemultirange int4multirange int8multirange line lseg \
    nummultirange path pg_lsn pg_snapshot polygon tid tsmultirange tstzmultirange xid";

/// The absent functions, separated by spaces. The name of each type in `TYPES` counts as one too.
const FUNCTIONS: &str = "bound_box cash_words cursor_to_xml database_to_xml multirange \
    pg_input_error_info query_to_xml schema_to_xml slope table_to_xml xml_is_well_formed xmlagg \
    xmlcomment xmlconcat xmltext xpath xpath_exists";

const LARGE_OBJECT_FUNCTIONS: &str = "lo_close lo_creat lo_create lo_export lo_from_bytea lo_get \
    lo_import lo_lseek lo_lseek64 lo_open lo_put lo_tell lo_tell64 lo_truncate lo_truncate64 \
    lo_unlink loread lowrite";
const REPLICATION_FUNCTIONS: &str = "pg_create_logical_replication_slot pg_drop_replication_slot \
    pg_logical_emit_message pg_logical_slot_get_binary_changes pg_logical_slot_get_changes \
    pg_logical_slot_peek_binary_changes pg_logical_slot_peek_changes pg_replication_slot_advance";
/// The functions that detect PostGIS or create its values. The others need not be listed, because
/// they take such values as arguments.
const POSTGIS_FUNCTIONS: &str = "addgeometrycolumn postgis_full_version postgis_lib_version \
    postgis_version st_geogfromtext st_geographyfromtext st_geomfromewkt st_geomfromgeojson \
    st_geomfromtext st_geomfromwkb st_makeenvelope st_makepoint st_point";

/// The alternative to large objects.
pub const LARGE_OBJECT_HINT: &str = "Use a bytea column, or the storage API at /storage/v1.";
/// The alternative to logical replication.
pub const REPLICATION_HINT: &str = "Subscribe to the change feed, or copy the data with pg_dump.";

const POSTGIS_HINT: &str = "PostGIS is not supported. Store GeoJSON in a jsonb column.";

/// Adds a hint to the `error` for the unknown type `name`, if PostGIS has that type.
pub fn explain_missing_type(name: &str, mut error: SqlError) -> SqlError {
    if matches!(name, "geometry" | "geography") {
        error.hint = Some(POSTGIS_HINT.to_owned());
    }
    error
}

/// Whether `name` is a built-in type of PostgreSQL that is not supported.
pub fn is_absent_type(name: &str) -> bool {
    TYPES.split(' ').any(|absent| absent == name)
}

/// Whether `name` can refer to a built-in object, because it is unqualified or in `pg_catalog`.
/// With any other schema, PostgreSQL would not find the object either.
pub(crate) fn can_be_built_in(name: &QualifiedName) -> bool {
    matches!(name.schema.as_deref(), None | Some("pg_catalog"))
}

/// Builds the "not supported" error that replaces the error for an unknown name. SQL cannot catch
/// it, because PostgreSQL would not raise it.
pub(crate) fn report_absent(what: &str, alternative: &str) -> SqlError {
    SqlError::unsupported(what, alternative).restricted()
}

/// Improves the `error` of a call that matches no overload. If PostgreSQL or PostGIS has such a
/// function, this adds a hint or returns a "not supported" error instead.
pub(crate) fn explain_failed_call(
    function: &QualifiedName,
    types: &[&SqlType],
    mut error: SqlError,
) -> SqlError {
    if error.code != sqlstate::UNDEFINED_FUNCTION {
        return error;
    }
    let name = function.name.as_str();
    let is_in = |names: &str| names.split(' ').any(|absent| absent == name);
    let hint = if is_in(POSTGIS_FUNCTIONS) {
        POSTGIS_HINT
    } else if !can_be_built_in(function) {
        return error;
    } else if is_in(LARGE_OBJECT_FUNCTIONS) {
        LARGE_OBJECT_HINT
    } else if is_in(REPLICATION_FUNCTIONS) {
        REPLICATION_HINT
    } else if is_absent_type(name) || is_in(FUNCTIONS) {
        return report_absent(&format!("the function {name}"), "Compute this in the app.");
    } else {
        return explain_failed_operation(name, types, error);
    };
    error.hint = Some(hint.to_owned());
    error
}

/// Replaces the `error` of a function or operator that has no overload for a bit string.
pub(crate) fn explain_failed_operation(
    name: &str,
    types: &[&SqlType],
    error: SqlError,
) -> SqlError {
    let has_bits = types.iter().any(|it| it.is_bit_string());
    if has_bits && error.code == sqlstate::UNDEFINED_FUNCTION {
        return report_absent(&format!("{name} on a bit string"), "Cast it to bigint.");
    }
    error
}
