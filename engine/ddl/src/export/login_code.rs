//! Prevents a login role's code from running with the rights of the user who loads a dump.
//!
//! PostgreSQL evaluates checks, generated columns and indexes while it loads rows, and usually as a
//! superuser. Only a `SECURITY DEFINER` function cannot get those rights back with `RESET ROLE`.

use aerodb_sql::{SqlCatalog, SqlResult};

use super::objects::{ObjectKind, SchemaObject};
use super::routines::describe_function;
use crate::model::DefinitionModel;
use crate::rendering::access::render_owner;
use crate::rendering::quote_name;

/// The statements that confine the code of login roles while a dump loads.
#[derive(Default)]
pub(super) struct LoadConfinement {
    /// They precede the rows.
    pub(super) start: Vec<String>,
    /// They follow the last constraint and index.
    pub(super) end: Vec<String>,
}

impl LoadConfinement {
    /// `objects` are those that the dump creates.
    pub(super) fn plan(
        model: &DefinitionModel,
        catalog: &SqlCatalog,
        objects: &[SchemaObject],
    ) -> SqlResult<Self> {
        let mut confinement = Self::default();
        let is_dumped = |statement: &String| objects.iter().any(|it| it.create.contains(statement));
        for (object, owner) in model.list_owners() {
            if model.is_confined(owner) {
                confinement.start.extend(render_owner(model, object, owner).filter(is_dumped));
            }
        }
        for function in catalog.functions() {
            let Some(owner) = function.owner().filter(|it| model.is_confined(it)) else { continue };
            let (keyword, described) = describe_function(function.source())?;
            let alter = format!("alter {keyword} {}", described.detail);
            let transfer = format!("{alter} owner to {}", quote_name(owner));
            if !is_dumped(&transfer) {
                continue;
            }
            confinement.start.push(transfer);
            let identity = catalog.identify_function(function);
            let mut callers = objects.iter().filter(|it| it.needs.functions.contains(&identity));
            if !function.is_definer() && callers.any(|it| is_evaluated_by_load(it.kind)) {
                confinement.start.push(format!("{alter} security definer"));
                confinement.end.push(format!("{alter} security invoker"));
            }
        }
        Ok(confinement)
    }
}

fn is_evaluated_by_load(kind: ObjectKind) -> bool {
    matches!(
        kind,
        ObjectKind::Type | ObjectKind::Table | ObjectKind::Constraint | ObjectKind::Index
    )
}
