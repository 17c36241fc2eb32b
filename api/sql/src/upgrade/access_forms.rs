//! Converts stored roles and grants from the format of feature level 10 (`AccessForm::Released`) to
//! that of level 11 (`AccessForm::Current`).
//!
//! Only the stored declarations change. Policies are not derived from them again, so the conversion
//! does not affect who can access what.

use aerodb_engine::StateView;
use aerodb_proto::{AccessForm, ChangeSql, ChangeSqlTable, Collection, SqlDefinitions};

use super::steps::{UpgradeCommand, UpgradeStep};
use aerodb_api_core::state::ApiState;

/// Whether there are records to convert.
pub(super) fn is_due(state: &ApiState) -> bool {
    let catalog = state.catalog();
    catalog.sql_definitions().is_some_and(are_definitions_released)
        || catalog.iter().any(|collection| is_table_released(collection))
}

fn are_definitions_released(definitions: &SqlDefinitions) -> bool {
    definitions.declaration.as_ref().is_some_and(|it| it.access_form() == AccessForm::Released)
}

fn is_table_released(collection: &Collection) -> bool {
    let declaration = collection.sql_table.as_ref().and_then(|table| table.declaration.as_ref());
    // A dropped table keeps its record for snapshots, and is converted if it is restored.
    collection.dropped().is_none()
        && declaration.is_some_and(|it| it.access_form() == AccessForm::Released)
}

/// Plans one command for each table, and then one for the definitions outside tables. They are
/// separate because a command that locked several tables could deadlock with a client's
/// transaction, which would then be aborted.
pub(super) fn plan_steps(view: &StateView) -> Vec<UpgradeStep> {
    let build_step = |records| UpgradeStep {
        command: UpgradeCommand { records, ..UpgradeCommand::default() },
        fallbacks: Vec::new(),
    };
    let mut steps = Vec::new();
    for collection in view.collections().iter().filter(|it| is_table_released(it)) {
        let mut table = collection.sql_table.as_deref().cloned();
        if let Some(declaration) = table.as_mut().and_then(|it| it.declaration.as_mut()) {
            declaration.convert_access();
        }
        let change =
            ChangeSqlTable { collection: collection.name.clone(), table, requires_empty: false };
        steps.push(build_step(ChangeSql { tables: vec![change], ..ChangeSql::default() }));
    }
    let mut definitions = SqlDefinitions::clone(&view.sql_definitions());
    if are_definitions_released(&definitions)
        && let Some(declaration) = &mut definitions.declaration
    {
        declaration.convert_access();
        steps
            .push(build_step(ChangeSql { definitions: Some(definitions), ..ChangeSql::default() }));
    }
    steps
}
