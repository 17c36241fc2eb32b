//! Quotes names as PostgreSQL 18 does.

use crate::names::quote_always;

/// The keywords that `quote_ident` leaves alone, because stored values depend on its results.
const FURTHER_KEYWORDS: &str = "json json_array json_arrayagg json_exists json_object \
    json_objectagg json_query json_scalar json_serialize json_table json_value merge_action \
    system_user xmlattributes xmlconcat xmlelement xmlexists xmlforest xmlnamespaces xmlparse \
    xmlpi xmlroot xmlserialize xmltable";

/// A name, quoted only if necessary.
pub fn quote_identifier(name: &str) -> String {
    if FURTHER_KEYWORDS.split(' ').any(|keyword| keyword == name) {
        quote_always(name)
    } else {
        crate::builtins::quote_identifier(name)
    }
}
