//! Turns a migration file into the statements that a session runs as one transaction.
//!
//! The file's own `BEGIN` and `COMMIT` only limit its `SET LOCAL`s, and a block that it rolls back
//! becomes a savepoint. Dumps need further rewrites, which [`super::dumps`] explains.

use aerodb_sql::{CodeFacts, FullName, SourcePosition, SqlError, SqlResult};

use super::copies::expand_copies;
use super::data::split_long_insert;
use super::dumps::{SkippedStatement, is_load_of, read_altered_table, read_switch};
use super::forecast::find_session_use;
use super::routing::{
    RoutedStatement, StatementRoute, StatementRouter, StatementSource, choose_route, contains_text,
    keep_statement,
};
use super::suspended_keys::list_suspensions;
use crate::commands::script::{ScriptStatement, StatementKind, classify_script};
use crate::commands::table_copies::{expand_script, replace_foreign_statement};
use crate::model::names::is_app_schema;
use crate::syntax::cursor::refuse;
use crate::system_catalog::uses_buckets;

/// The savepoint of a block that the file rolls back.
const BLOCK_SAVEPOINT: &str = "\"aerodb block\"";

/// Routes the statements of one file, which can arrive in parts.
#[derive(Default)]
pub struct FileRouter {
    statements: StatementRouter,
    /// Whether `session_replication_role` is `replica`, now and after the next `COMMIT`.
    is_replica: bool,
    stays_replica: bool,
    /// Whether the open block has [`BLOCK_SAVEPOINT`].
    is_in_undone_block: bool,
    /// A `DISABLE TRIGGER ALL` after which only rows of its table have followed. It need not run if
    /// `ENABLE TRIGGER ALL` comes next.
    disabled: Option<(FullName, RoutedStatement)>,
    routed: Vec<RoutedStatement>,
}

/// Routes a file that has one part.
///
/// # Errors
/// If the file cannot be split, or has a statement that needs a client.
pub fn route_file(source: &str) -> SqlResult<Vec<RoutedStatement>> {
    let script = expand_copies(source)?.script;
    let mut router = FileRouter::default();
    let statements = classify_script(&script)?;
    if find_session_use(&statements, StatementSource::File).is_some() {
        router.add_statements(&statements)?;
        return Ok(router.finish());
    }
    // The file could also run in steps, and must mean the same either way. Its temporary tables
    // are therefore ordinary ones, and have no limits of their own.
    let script = expand_script(&script)?;
    let statements = classify_script(&script)?;
    let mut suspensions = list_suspensions(&statements);
    for (index, statement) in statements.iter().enumerate() {
        let mut routed = keep_statement(statement, choose_route(statement)?);
        // Such a path has only schemas that steps search anyway.
        if routed.route == StatementRoute::Session && contains_text(&routed.text, "search_path") {
            continue;
        }
        if let Some(at) = suspensions.iter().position(|it| it.statement_index == index) {
            routed.text = suspensions.swap_remove(at).replacement;
        }
        router.add(statement, routed, &statements[index + 1..])?;
    }
    Ok(router.finish())
}

impl FileRouter {
    /// Routes the next part of a large file. Adding `line_offset` to one of its lines gives the
    /// line in the file.
    ///
    /// # Errors
    /// As for [`route_file`].
    pub fn route_part(&mut self, part: &str, line_offset: i64) -> SqlResult<Vec<RoutedStatement>> {
        let shift =
            |at: &mut SourcePosition| at.line = at.line.saturating_add_signed(line_offset).max(1);
        let locate = |mut error: SqlError| {
            error.position.iter_mut().for_each(shift);
            error
        };
        let script = expand_copies(part).map_err(locate)?.script;
        let mut statements = classify_script(&script).map_err(locate)?;
        statements.iter_mut().for_each(|statement| shift(&mut statement.position));
        self.add_statements(&statements)?;
        Ok(std::mem::take(&mut self.routed))
    }

    /// Ends the file, and returns the statements that have not been returned.
    pub fn finish(mut self) -> Vec<RoutedStatement> {
        self.routed.extend(self.disabled.map(|(_, statement)| statement));
        self.routed
    }

    fn add_statements(&mut self, statements: &[ScriptStatement<'_>]) -> SqlResult<()> {
        for (index, statement) in statements.iter().enumerate() {
            let replacement = replace_foreign_statement(statement);
            let replaced = replacement.map(|text| {
                RoutedStatement::generate(text, statement.position, StatementRoute::Planner)
            });
            let routed = match &replaced {
                Some(replaced) => self.statements.route(&replaced.as_borrowed())?,
                None => self.statements.route(statement)?,
            };
            self.add(statement, routed, &statements[index + 1..])?;
        }
        Ok(())
    }

    /// Adds `routed`, which stands for the `written` statement.
    fn add(
        &mut self,
        written: &ScriptStatement<'_>,
        mut routed: RoutedStatement,
        later: &[ScriptStatement<'_>],
    ) -> SqlResult<()> {
        if let Some((table, disabling)) = self.disabled.take() {
            if routed.route == StatementRoute::Query && is_load_of(written, &table) {
                routed.route = StatementRoute::Load;
                self.disabled = Some((table, disabling));
            } else if read_altered_table(written, "enable trigger all").as_ref() == Some(&table) {
                // It still resets the triggers that had another state before.
                if is_app_schema(&table.schema) {
                    self.routed.push(routed);
                }
                return Ok(());
            } else {
                self.routed.push(disabling);
            }
        }
        if routed.route == StatementRoute::Planner
            && let Some(table) = read_altered_table(written, "disable trigger all")
        {
            self.disabled = Some((table, routed));
            return Ok(());
        }
        if let Some((is_replica, is_local)) = read_switch(written) {
            self.is_replica = is_replica;
            self.stays_replica = if is_local { self.stays_replica } else { is_replica };
        }
        match routed.route {
            StatementRoute::Boundary => return self.add_boundary(routed, later),
            StatementRoute::Query | StatementRoute::Load => self.add_data(routed),
            _ => self.routed.push(routed),
        }
        Ok(())
    }

    fn add_data(&mut self, mut routed: RoutedStatement) {
        let is_load = self.is_replica || routed.route == StatementRoute::Load;
        if SkippedStatement::recognize(&routed.as_borrowed(), is_load).is_some() {
            return;
        }
        if contains_text(&routed.text, "buckets")
            && uses_buckets(&CodeFacts::of_script(&routed.text))
        {
            routed.route = StatementRoute::Planner;
        }
        let Some(pieces) = split_long_insert(&routed.text) else { return self.routed.push(routed) };
        routed.text.clear();
        self.routed
            .extend(pieces.into_iter().map(|text| RoutedStatement { text, ..routed.clone() }));
    }

    fn add_boundary(
        &mut self,
        boundary: RoutedStatement,
        later: &[ScriptStatement<'_>],
    ) -> SqlResult<()> {
        let mut commands = Vec::new();
        if boundary.kind == StatementKind::Begin {
            let ends = [StatementKind::Commit, StatementKind::Rollback];
            let end = later.iter().find(|statement| ends.contains(&statement.kind));
            if !self.is_in_undone_block && end.is_some_and(|it| it.kind == StatementKind::Rollback)
            {
                self.is_in_undone_block = true;
                commands.push(format!("savepoint {BLOCK_SAVEPOINT}"));
            }
            if boundary.begins_read_only() {
                commands.push("set transaction read only".to_owned());
            }
        } else if boundary.kind == StatementKind::Rollback {
            if !std::mem::take(&mut self.is_in_undone_block) {
                let error = refuse("ROLLBACK without BEGIN in a migration", "Remove it.");
                return Err(boundary.as_borrowed().locate_error(error));
            }
            commands.push(format!("rollback to {BLOCK_SAVEPOINT}"));
        }
        for text in commands {
            self.routed.push(RoutedStatement::generate(
                text,
                boundary.position,
                StatementRoute::Session,
            ));
        }
        if boundary.kind != StatementKind::Begin {
            self.is_replica = self.stays_replica;
            self.routed.push(boundary);
        }
        Ok(())
    }
}
