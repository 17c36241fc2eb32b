//! Finds the statements of a seed that must commit together in `replica` mode.
//!
//! There, `DELETE FROM authors` leaves the references of `books` dangling until the authors are
//! inserted again, or the books are deleted or updated. These statements and those between them are
//! a *reload*. Unlike in PostgreSQL, a transaction cannot end in the middle of one.

use std::collections::BTreeMap;

use aerodb_sql::FullName;

use super::CollectionSet;
use crate::commands::script::ScriptStatement;
use crate::model::DefinitionModel;
use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::tokenize;

/// Which of a group's statements write to each table. All numbers are indexes into the group.
#[derive(Default)]
pub(super) struct ReloadFinder {
    /// The table of each `DELETE`.
    deletions: BTreeMap<usize, FullName>,
    last_inserts: BTreeMap<FullName, usize>,
    /// The last `UPDATE` or `DELETE` of each table.
    last_changes: BTreeMap<FullName, usize>,
}

impl ReloadFinder {
    pub(super) fn new(group: &[ScriptStatement<'_>]) -> Self {
        let mut finder = Self::default();
        let numbered = group.iter().enumerate();
        for (index, statement) in numbered.skip_while(|(_, it)| !it.command.starts_with("DELETE")) {
            let tokens = tokenize(statement.text);
            let mut cursor = StatementCursor::new(statement.text, &tokens);
            let Some(verb) = cursor.eat_any(&["insert into", "copy", "update", "delete from"])
            else {
                continue;
            };
            let Ok(table) = cursor.read_table() else { continue };
            if verb == "delete from" {
                finder.deletions.insert(index, table.clone());
            }
            if matches!(verb, "insert into" | "copy") {
                finder.last_inserts.insert(table, index);
            } else {
                finder.last_changes.insert(table, index);
            }
        }
        finder
    }

    /// The last statement of the reload that the statement `index` starts, if it starts one.
    /// `populated` has the collections that may have rows at that time.
    pub(super) fn find_end(
        &self,
        index: usize,
        model: &DefinitionModel,
        populated: &CollectionSet,
    ) -> Option<usize> {
        let parent = self.deletions.get(&index)?;
        let mut end: Option<&usize> = None;
        for (key, table) in model.tables() {
            if table.foreign_keys.iter().any(|foreign| foreign.table == *parent)
                && populated.contains(&model.name_collection(key))
            {
                end = end.max(self.last_inserts.get(parent)).max(self.last_changes.get(key));
            }
        }
        end.copied().filter(|end| *end > index)
    }
}
