//! Plans `LOCK` as a step that the interpreter runs.
//!
//! `LOCK` is classified as a definition, so that project files can have it, and so that it does not
//! divide definitions that are validated together. Its step precedes those definitions.

use std::collections::BTreeSet;

use aerodb_sql::{CodeFacts, FullName, QualifiedName, SqlResult, SqlStatement};

use super::{MigrationPlanner, StepAction};
use crate::commands::reader::IGNORED_LOCK_WARNING;
use crate::commands::script::ScriptStatement;
use crate::derivation::CatalogDerivation;
use crate::model::describe_key;
use crate::planning::stored_state::StoredState;
use crate::rendering::quote_key;
use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::tokenize;

/// A parsed `LOCK`.
struct LockStatement {
    relations: Vec<FullName>,
    /// The mode and `NOWAIT`, as written.
    options: String,
    /// Whether the mode conflicts with `ROW EXCLUSIVE`.
    blocks_writers: bool,
}

impl LockStatement {
    fn parse(text: &str) -> SqlResult<Self> {
        SqlStatement::parse(text)?;
        let tokens = tokenize(text);
        let mut cursor = StatementCursor::new(text, &tokens);
        cursor.eat_any(&["lock table", "lock"]);
        let relations = cursor.read_list(StatementCursor::read_table)?;
        let weak_modes = ["in access share", "in row", "in share update"];
        let blocks_writers = !weak_modes.iter().any(|mode| cursor.is_at(mode));
        Ok(Self { relations, options: cursor.take_until(&[]).to_owned(), blocks_writers })
    }
}

/// The tables that store the rows of a table, partition or view.
fn list_base_tables(derivation: &CatalogDerivation, key: &FullName) -> BTreeSet<FullName> {
    let partitions = derivation.model.list_partitions(key);
    if !partitions.is_empty() {
        return partitions.into_iter().map(|(key, _)| key).chain([key]).cloned().collect();
    }
    let catalog = derivation.compiled.catalog();
    let mut facts = CodeFacts::default();
    facts.reads.insert(QualifiedName { schema: Some(key.schema.clone()), name: key.name.clone() });
    catalog.add_reachable_code(&mut facts);
    facts
        .reads
        .iter()
        .map(|read| FullName::new(read.schema.as_deref().unwrap_or("public"), read.name.clone()))
        .filter(|FullName { schema, name }| catalog.table(schema, name).is_some())
        .collect()
}

impl MigrationPlanner<'_, '_> {
    /// Plans the `LOCK` statements among consecutive definitions, and then the others.
    pub(super) fn plan_locks_and_definitions(
        &mut self,
        group: &[ScriptStatement<'_>],
    ) -> SqlResult<()> {
        let mut definitions = Vec::new();
        let mut unlocked = Vec::new();
        for statement in group {
            if statement.command == "LOCK" {
                unlocked.extend(self.plan_lock(statement)?);
            } else {
                definitions.push(statement.clone());
            }
        }
        if !definitions.is_empty() {
            self.plan_definitions(&definitions)?;
        }
        for key in unlocked {
            let stored = StoredState::load(self.catalog).map_err(|failure| failure.error)?;
            // Creating or renaming a table locks it.
            if !stored.model.tables().contains_key(&key) {
                let name = describe_key(&key);
                self.warn(format!("LOCK is ignored for \"{name}\", which is not a stored table"))?;
            }
        }
        Ok(())
    }

    /// Adds the step for a `LOCK`. Returns its relations for which there is no table to lock.
    fn plan_lock(&mut self, statement: &ScriptStatement<'_>) -> SqlResult<Vec<FullName>> {
        self.planned.locks_tables = true;
        // 0.2.0 accepted any text after `LOCK`, so a syntax error only warns.
        let Ok(LockStatement { relations, options, blocks_writers }) =
            LockStatement::parse(statement.text)
        else {
            self.warn(IGNORED_LOCK_WARNING.to_owned())?;
            return Ok(Vec::new());
        };
        let stored = StoredState::load(self.catalog).map_err(|failure| failure.error)?;
        let derivation = stored.derivation;
        let mut names = Vec::new();
        let mut unlocked = Vec::new();
        for key in relations {
            let tables = list_base_tables(&derivation, &key);
            names.extend(tables.iter().map(quote_key));
            if blocks_writers {
                let collections = tables.iter().map(|key| derivation.model.name_collection(key));
                self.planned.locked_collections.extend(collections);
            }
            if tables.is_empty() {
                unlocked.push(key);
            }
        }
        if !names.is_empty() {
            let lock = format!("lock table {} {options}", names.join(", "));
            self.push(statement.position, StepAction::Run(vec![lock.trim_end().to_owned()]));
        }
        Ok(unlocked)
    }
}
