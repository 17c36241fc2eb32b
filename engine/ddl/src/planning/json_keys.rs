//! Warns of unique indexes that read a JSON column differently from SQL. A native index sees the
//! parsed document, which lacks the exact text of `json` and has only one kind of null.

use crate::derivation::CatalogDerivation;
use crate::rendering::render_type;
use crate::syntax::tokens::{SqlToken, tokenize};
use crate::translation::indexes::is_json_key;

/// Returns the warnings for the indexes that the current statements define.
pub(super) fn list_json_key_warnings(new: &CatalogDerivation) -> Vec<String> {
    let mut warnings = Vec::new();
    for table in new.model.tables.values().filter(|table| table.origin.is_some()) {
        let has_type = |token: &SqlToken, type_name: &str| {
            let column = token.name().and_then(|name| table.find_column(name));
            column
                .is_some_and(|it| render_type(new.model.resolve_type(&it.column_type)) == type_name)
        };
        for index in table.indexes.iter().filter(|it| it.is_unique && it.origin.is_some()) {
            let name = &index.name;
            let paths = index.keys.iter().filter(|it| it.is_expression && is_json_key(&it.source));
            if paths.flat_map(|key| tokenize(&key.source)).any(|token| has_type(&token, "json")) {
                warnings.push(format!(
                    "unique index {name} reads json as jsonb, so it ignores how numbers, arrays \
                     and objects are written: use jsonb, or index a generated column"
                ));
            }
            let condition = tokenize(index.condition.as_deref().unwrap_or_default());
            let has_null_test = condition.windows(2).any(|pair| {
                pair[1].is("is") && (has_type(&pair[0], "json") || has_type(&pair[0], "jsonb"))
            });
            if has_null_test {
                warnings.push(format!(
                    "the condition of unique index {name} can treat JSON null as NULL: test a \
                     generated column"
                ));
            }
        }
    }
    warnings
}
