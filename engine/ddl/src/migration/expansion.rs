//! *Expands* the statements that compute DDL: runs them during planning, and replaces each by the
//! plain statements that it would execute.
//!
//! For example, a `DO` block that loops over `pg_tables` and enables row-level security becomes one
//! `ALTER TABLE` for each table. The rest of the planner then sees only plain statements.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{CodeFacts, SqlError, SqlResult};

use super::{MigrationPlanner, PlacedStatement};
use crate::commands::blocks::{calls_defining, is_defining};
use crate::commands::buckets::list_changes;
use crate::commands::script::{ScriptStatement, StatementKind};
use crate::model::extensions::QUEUE_EXTENSION;
use crate::planning::stored_state::StoredState;
use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::tokenize;
use crate::system_catalog::uses_catalog;

/// The maximum total size of the statements that the blocks of one file produce.
const EXPANDED_BYTES_MAX: usize = 32 << 20;

fn installs_queues(text: &str) -> bool {
    let tokens = tokenize(text);
    let mut cursor = StatementCursor::new(text, &tokens);
    cursor.eat_any(&["create extension if not exists", "create extension"]).is_some()
        && cursor.read_name().is_ok_and(|name| name == QUEUE_EXTENSION)
}

impl MigrationPlanner<'_, '_> {
    /// Whether any statement may need expansion. Most files can skip that extra pass.
    fn needs_expansion(&self, statements: &[ScriptStatement<'_>]) -> SqlResult<bool> {
        let mut facts = CodeFacts::default();
        for statement in statements {
            match (statement.kind, statement.command.as_str()) {
                (StatementKind::Definition, "DO") => return Ok(true),
                (_, "CREATE EXTENSION") if installs_queues(statement.text) => return Ok(true),
                (StatementKind::Definition, _) => {}
                _ => facts.merge(&CodeFacts::of_script(statement.text)),
            }
        }
        // A data statement may need expansion if it reads the system catalog, or calls a function
        // that executes DDL. That function can be stored already, or be created by this file.
        if facts.calls.is_empty() {
            return Ok(uses_catalog(&facts));
        }
        let stored = StoredState::load(self.catalog).map_err(|failure| failure.error)?;
        let mut routines = statements
            .iter()
            .filter(|it| matches!(&*it.command, "CREATE FUNCTION" | "CREATE PROCEDURE"));
        Ok(uses_catalog(&facts)
            || calls_defining(&facts, stored.derivation.compiled.catalog())
            || routines.any(|it| is_defining(it.text)))
    }

    /// Returns `statements` with all expansions made, and records changes of storage buckets. A
    /// produced statement has the position of the one that produced it.
    pub(super) fn expand_statements(
        &mut self,
        statements: &[ScriptStatement<'_>],
    ) -> SqlResult<Vec<PlacedStatement>> {
        let keep = |it: &ScriptStatement<'_>| (it.text.to_owned(), it.position);
        if !self.needs_expansion(statements)? {
            return Ok(statements.iter().map(keep).collect());
        }
        let stored = StoredState::load(self.catalog).map_err(|failure| failure.error)?;
        // The reader applies DDL to a copy of the schema, so each block sees the earlier changes.
        let mut reader = stored.start_reader();
        self.inputs.blocks.written_tables.clear();
        let buckets_before = self.inputs.blocks.buckets.clone();
        let mut expanded = Vec::new();
        let mut expanded_bytes = 0;
        for (index, statement) in statements.iter().enumerate() {
            // In a transaction, a data statement can read the catalog when it runs.
            if self.inputs.is_transaction
                && statement.kind == StatementKind::Data
                && !self.inputs.source.needs_planner(statement, reader.compile()?.catalog())
            {
                let targets = CodeFacts::of_script(statement.text).writes;
                self.inputs.blocks.written_tables.extend(targets);
                expanded.push(keep(statement));
                continue;
            }
            reader.origin = Some(index);
            reader.is_replica = self.replica_sections.contains(statement.position);
            let result = reader.expand_statement(statement, &mut self.inputs.blocks);
            // `effects` are the replacement statements. `None` means that no expansion is needed.
            let Some(effects) = result.map_err(|error| statement.locate_error(error))? else {
                expanded.push(keep(statement));
                continue;
            };
            expanded_bytes += effects.iter().map(String::len).sum::<usize>();
            if expanded_bytes > EXPANDED_BYTES_MAX {
                let message = format!(
                    "the blocks of this file produce more than {EXPANDED_BYTES_MAX} bytes of \
                     statements; split the file"
                );
                return Err(statement
                    .locate_error(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message)));
            }
            // A `SELECT` without effects has only read, so omitting it is not an expansion.
            self.planned.has_expansions |= statement.command != "SELECT" || !effects.is_empty();
            expanded.extend(effects.into_iter().map(|text| (text, statement.position)));
        }
        self.planned.buckets = list_changes(&buckets_before, &self.inputs.blocks.buckets);
        Ok(expanded)
    }
}
