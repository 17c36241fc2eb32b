//! Resolves the arguments of `tsvector_update_trigger` and `tsvector_update_trigger_column`.

use crate::base::SqlResult;
use crate::base::sqlstate::{DATATYPE_MISMATCH, INVALID_OBJECT_DEFINITION, UNDEFINED_COLUMN};
use crate::catalog::SqlTable;
use crate::syntax::commands::definitions::TriggerSyntax;
use crate::syntax::keywords::RowOperation;
use crate::value::SqlType;
use crate::value::types::TypeCategory;

/// A trigger that computes a `tsvector` column. Columns are given by their positions.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct VectorTrigger {
    pub(crate) target: usize,
    /// The column that names the configuration. Without one, the second argument is that name.
    pub(crate) configuration: Option<usize>,
    pub(crate) sources: Vec<usize>,
}

impl VectorTrigger {
    pub(super) fn resolve(syntax: &TriggerSyntax, table: &SqlTable) -> SqlResult<Self> {
        let function = &syntax.function.name;
        let arguments = &syntax.arguments;
        let is_on_delete = syntax.operations.contains(&RowOperation::Delete);
        if !syntax.is_before || !syntax.firing.is_per_row || is_on_delete || arguments.len() < 3 {
            bail!(
                INVALID_OBJECT_DEFINITION,
                "{function} needs BEFORE INSERT OR UPDATE, FOR EACH ROW, and as arguments a \
                 tsvector column, a configuration and text columns"
            );
        }
        let find_column = |name: &str, fits: fn(&SqlType) -> bool| match table.row_type.find(name) {
            Some(at) if fits(&table.field_types[at]) => Ok(at),
            Some(_) => {
                bail!(DATATYPE_MISMATCH, "column \"{name}\" has the wrong type for {function}")
            }
            None => bail!(UNDEFINED_COLUMN, "column \"{name}\" does not exist"),
        };
        let find_text =
            |name: &String| find_column(name, |it| it.category().0 == TypeCategory::String);
        let has_column = function == "tsvector_update_trigger_column";
        Ok(Self {
            // Earlier releases also accepted a `text` column.
            target: find_column(&arguments[0], |it| {
                [SqlType::TEXT_VECTOR, SqlType::Text].contains(it)
            })?,
            configuration: has_column.then(|| find_text(&arguments[1])).transpose()?,
            sources: arguments[2..].iter().map(find_text).collect::<SqlResult<_>>()?,
        })
    }
}
