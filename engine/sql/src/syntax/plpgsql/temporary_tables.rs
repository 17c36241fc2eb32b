//! Adds the statements about whole tables to a function, and records what they imply for it.

use super::ProgramParser;
use crate::syntax::commands::table_commands::TableCommand;
use crate::syntax::facts::CodeFeature;
use crate::syntax::program::StatementKind;

impl ProgramParser<'_> {
    /// Reads such a statement, if one is next. Outside functions, the host runs it instead.
    pub(super) fn read_table_command(&mut self) -> Option<StatementKind> {
        if !self.is_function {
            return None;
        }
        let mut cursor = self.cursor.clone();
        let command = TableCommand::read(&mut cursor, &mut |query| self.add_query(query))?;
        self.cursor = cursor;
        let summary = &mut self.program.summary;
        if let Some(name) = command.created_name() {
            summary.temporary_tables.insert(name.to_owned());
        } else if let TableCommand::Truncate(truncation) = &command {
            summary.has_writes = true;
            summary.relations.extend(truncation.tables.iter().cloned());
            if let Some(facts) = &mut summary.facts {
                facts.writes.extend(truncation.tables.iter().cloned());
                facts.features.insert(CodeFeature::Deletion);
            }
        }
        let targets = command.list_temporary_targets().iter();
        self.table_targets.extend(targets.map(|table| (command.verb(), table.name.clone())));
        Some(StatementKind::Table(Box::new(command)))
    }

    /// Records the statements that drop or index a table which the function does not create.
    pub(super) fn record_permanent_targets(&mut self) {
        for (verb, table) in std::mem::take(&mut self.table_targets) {
            if !self.program.summary.temporary_tables.contains(&table) {
                self.program.summary.refused_verbs.insert(verb);
                self.record_feature(CodeFeature::Definition);
            }
        }
    }
}
