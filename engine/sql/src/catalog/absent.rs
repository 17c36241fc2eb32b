//! Types and functions of PostgreSQL that AeroDB does not have. Using one fails with `0A000`, so
//! that it is not mistaken for a misspelled name. An app can define its own with the same name.

use crate::base::{SqlError, sqlstate};
use crate::syntax::tree::QualifiedName;
use crate::value::{SqlType, StructuredType};

const TYPES: &str = "box cid circle datemultirange int4multirange int8multirange line lseg \
    macaddr8 nummultirange path pg_lsn pg_snapshot polygon tid tsmultirange tstzmultirange varbit \
    xid";

/// Besides these, each type has a function of its name.
const FUNCTIONS: &str = "bound_box cash_words cursor_to_xml database_to_xml multirange \
    pg_input_error_info query_to_xml schema_to_xml slope table_to_xml xml_is_well_formed xmlagg \
    xmlcomment xmlconcat xmltext xpath xpath_exists";

/// Whether `name` is a built-in type of PostgreSQL that is not supported.
pub fn is_absent_type(name: &str) -> bool {
    TYPES.split(' ').any(|absent| absent == name)
}

/// Whether `name` can refer to a built-in object. In another schema, PostgreSQL lacks it too.
pub(crate) fn can_be_built_in(name: &QualifiedName) -> bool {
    matches!(name.schema.as_deref(), None | Some("pg_catalog"))
}

/// Builds the "not supported" error. It is raised when that for an unknown name would be.
pub(crate) fn report_absent(what: &str, alternative: &str) -> SqlError {
    SqlError::unsupported(what, alternative).restricted()
}

/// Replaces the `error` of a call that matches no overload, if PostgreSQL has such a function.
pub(crate) fn explain_failed_call(
    function: &QualifiedName,
    types: &[&SqlType],
    error: SqlError,
) -> SqlError {
    if !can_be_built_in(function) {
        return error;
    }
    let name = function.name.as_str();
    let is_absent = is_absent_type(name) || FUNCTIONS.split(' ').any(|absent| absent == name);
    if is_absent && error.code == sqlstate::UNDEFINED_FUNCTION {
        return report_absent(&format!("the function {name}"), "Compute this in the app.");
    }
    explain_failed_operation(name, types, error)
}

/// Replaces the `error` of a function or operator that has no overload for a bit string.
pub(crate) fn explain_failed_operation(
    name: &str,
    types: &[&SqlType],
    error: SqlError,
) -> SqlError {
    let has_bits =
        types.iter().any(|it| matches!(it, SqlType::Structured(StructuredType::Bits(_))));
    if has_bits && error.code == sqlstate::UNDEFINED_FUNCTION {
        return report_absent(&format!("{name} on a bit string"), "Cast it to bigint.");
    }
    error
}
