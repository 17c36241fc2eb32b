//! Code that is not executed here: `DO` blocks, function calls, and statements that cannot be
//! parsed. Whatever it may close is assumed to be closed; whatever it may open is ignored.

use super::SchemaReader;
use super::grants::PrivilegeChange;
use super::routines::{altered_table, parse_routine, parse_trigger};
use crate::definitions::names::is_app_schema;
use crate::definitions::routines::called_bodies;
use crate::definitions::tokens::{SqlToken, TokenCursor, WrittenName, tokenize};
use crate::plan::{NoteKind, PlanNote};
use crate::{AccessRestriction, ROW_OPERATIONS, SqlStatement, TableSchema};

/// How deep strings of dynamic SQL within each other are searched.
const NESTING_MAX: usize = 4;
/// Keywords that start a statement which can restrict access.
const COMMANDS: [&str; 4] = ["create", "alter", "drop", "revoke"];
/// Keywords that can precede a statement in PL/pgSQL.
const STATEMENT_OPENERS: [&str; 4] = ["begin", "then", "else", "loop"];
/// With these, code can select other tables than those that it names.
const OPEN_SELECTIONS: [&str; 11] =
    ["< >", "! =", "not in", "like", "ilike", "~", "except", "or", "not (", "columns", "attname"];
/// The actions of `ALTER TABLE` that switch a trigger or rule, and whether it then fires.
const TRIGGER_SWITCHES: [(&str, bool); 8] = [
    ("enable trigger", true),
    ("enable always trigger", true),
    ("enable replica trigger", false),
    ("disable trigger", false),
    ("enable rule", true),
    ("enable always rule", true),
    ("enable replica rule", false),
    ("disable rule", false),
];
/// What to do about skipped code.
pub(in crate::definitions) const USE_DUMP: &str =
    "run the migrations in PostgreSQL, then migrate from a dump of that database or from its URL";

/// The statement that skipped code belongs to.
struct SkippedCode<'s> {
    source: &'s SqlStatement,
    /// The tables that a name can mean which is computed at run time.
    candidates: Vec<(String, String)>,
}

impl SchemaReader {
    /// Applies the restrictions that `code`, and the functions that it calls, may impose.
    pub(super) fn assume_restrictions(&mut self, code: &str, source: &SqlStatement) {
        let tokens = tokenize(code);
        let bodies = called_bodies(&self.schema, &tokens);
        let all: Vec<SqlToken> = tokens.iter().chain(bodies.iter().flatten()).cloned().collect();
        let skipped = SkippedCode { source, candidates: self.candidate_tables(TokenCursor(&all)) };
        self.scan_code(&tokens, Some(code), &skipped, 0);
        for body in bodies {
            self.scan_code(&body, None, &skipped, 0);
        }
    }

    /// Applies the restrictions of a statement that cannot be parsed.
    pub(super) fn assume_unparsed(&mut self, sql: &str, source: &SqlStatement) {
        let tokens = tokenize(sql);
        let statement = TokenCursor(&tokens);
        let kinds = ["create policy", "alter policy", "drop policy", "alter table"];
        if kinds.iter().any(|kind| statement.starts_with(kind)) {
            self.assume_statement(statement, None, &SkippedCode { source, candidates: Vec::new() });
        }
    }

    /// The tables that code lists in string literals, or else all that it can reach.
    fn candidate_tables(&self, code: TokenCursor<'_>) -> Vec<(String, String)> {
        let literals: Vec<&str> = code
            .literals()
            .flat_map(|literal| literal.trim_matches(['{', '}']).split(','))
            .map(|item| item.trim().strip_prefix("public.").unwrap_or(item.trim()))
            .collect();
        let is_open = OPEN_SELECTIONS.iter().any(|phrase| code.contains(phrase));
        let skips_storage = literals.contains(&"public") && !literals.contains(&"storage");
        let is_reached = |table: &&TableSchema| {
            is_app_schema(&table.schema) || (table.schema == "storage" && !skips_storage)
        };
        let mut tables: Vec<_> = self.schema.tables.iter().filter(is_reached).collect();
        if !is_open && tables.iter().any(|table| literals.contains(&table.name.as_str())) {
            tables.retain(|table| literals.contains(&table.name.as_str()));
        }
        tables.iter().map(|table| (table.schema.clone(), table.name.clone())).collect()
    }

    /// `text` is what the tokens were read from, if statements in it are complete SQL.
    fn scan_code(
        &mut self,
        tokens: &[SqlToken],
        text: Option<&str>,
        skipped: &SkippedCode<'_>,
        depth: usize,
    ) {
        for part in tokens.split_inclusive(|token| token.is(";")) {
            let end = part.last().filter(|token| token.is(";")).map(|token| token.offset);
            let part = &part[..part.len() - usize::from(end.is_some())];
            let is_start = |at: &usize| {
                COMMANDS.iter().any(|word| part[*at].is(word))
                    && (*at == 0 || STATEMENT_OPENERS.iter().any(|word| part[at - 1].is(word)))
            };
            if let Some(start) = (0..part.len()).find(is_start) {
                let sql = text.map(|text| &text[part[start].offset..end.unwrap_or(text.len())]);
                self.assume_statement(TokenCursor(&part[start..]), sql, skipped);
            } else if depth < NESTING_MAX && !TokenCursor(part).contains("raise") {
                // Dynamic SQL. What is concatenated between two literals becomes a placeholder.
                let literals: Vec<&str> = TokenCursor(part).literals().collect();
                for (at, _) in literals.iter().enumerate().filter(|(_, sql)| has_command(sql)) {
                    let parts = literals[at + 1..].iter().take_while(|sql| !has_command(sql));
                    let sql = parts.fold(literals[at].to_owned(), |sql, part| sql + " %I " + part);
                    self.scan_code(&tokenize(&(sql + " %I")), None, skipped, depth + 1);
                }
            }
        }
    }

    fn assume_statement(
        &mut self,
        mut statement: TokenCursor<'_>,
        sql: Option<&str>,
        skipped: &SkippedCode<'_>,
    ) {
        let source = skipped.source;
        if let Some((table, trigger)) = parse_trigger(statement, source) {
            for table in self.resolve_tables(Some(table), skipped) {
                self.add_trigger(&table, trigger.clone());
            }
        } else if let Some(routine) = parse_routine(statement, "") {
            match self.routine_like(&routine) {
                Some(known) => {
                    known.is_uncertain |= known.body != routine.body;
                    // The same body can have another security mode or search path.
                    known.source = None;
                }
                None => self.add_routine(routine),
            }
        } else if let Some(change) = PrivilegeChange::parse(statement) {
            for table in self.change_privileges(&change, &skipped.candidates) {
                let text = "a statement that was skipped may revoke privileges on the table, so \
                    they are treated as revoked";
                self.note_on_table(&table, source, "privileges", text);
            }
        } else if statement.starts_with("alter default privileges") && statement.contains("revoke")
        {
            self.change_default_privileges(statement);
        } else if statement.eat("create policy") {
            self.assume_new_policy(statement, sql, skipped);
        } else if statement.eat("drop policy") {
            statement.eat("if exists");
            self.assume_changed_policy(statement, true, skipped);
        } else if statement.eat("alter policy") {
            self.assume_changed_policy(statement, false, skipped);
        } else {
            self.drop_dependent_policies(statement, source);
            self.assume_changed_routines(statement);
            self.assume_changed_triggers(statement);
            if statement.eat("alter table") {
                self.assume_altered_table(statement, skipped);
            }
        }
    }

    /// Forgets the source of the functions that a statement may alter or drop.
    fn assume_changed_routines(&mut self, mut statement: TokenCursor<'_>) -> Option<()> {
        let is_drop = statement.starts_with("drop");
        (statement.eat_any(&["alter", "drop"]) && statement.eat_any(&["function", "routine"]))
            .then_some(())?;
        statement.eat("if exists");
        for mut item in if is_drop { statement.split(",") } else { vec![statement] } {
            let written = item.qualified_name();
            for routine in &mut self.schema.routines {
                if may_name(written.as_ref(), &routine.name.0, &routine.name.1) {
                    // Policies must not inline it either.
                    (routine.source, routine.is_uncertain) = (None, true);
                }
            }
        }
        Some(())
    }

    /// Forgets the source of the triggers and rules that a statement may drop, enable or disable.
    /// They are then not installed, but still count as guards.
    fn assume_changed_triggers(&mut self, mut statement: TokenCursor<'_>) -> Option<()> {
        // Pairs of a trigger's name, if only one is meant, and whether it then fires.
        let mut changes = Vec::new();
        let table = if statement.eat_any(&["drop trigger", "drop rule"]) {
            statement.eat("if exists");
            changes.push((statement.take_until(&["on"]).name(), false));
            statement.eat("on");
            statement.qualified_name()
        } else {
            statement.eat("alter table").then_some(())?;
            let table = altered_table(&mut statement);
            for (phrase, fires) in TRIGGER_SWITCHES {
                for mut rest in statement.after_each(phrase) {
                    let is_all = rest.eat_any(&["all", "user"]);
                    changes.push((rest.name().filter(|_| !is_all), fires));
                }
            }
            table
        };
        let is_it = |schema: &str, name: &str| may_name(table.as_ref(), schema, name);
        let own = self.schema.tables.iter_mut().filter(|it| is_it(&it.schema, &it.name));
        let service = self.schema.service_triggers.iter_mut().filter(|(of, _)| is_it(&of.0, &of.1));
        for trigger in own.flat_map(|it| &mut it.triggers).chain(service.map(|it| &mut it.1)) {
            for &(name, fires) in &changes {
                if name.is_none_or(|name| name.contains('%') || name == trigger.name)
                    && trigger.is_disabled == fires
                {
                    trigger.is_disabled = false;
                    trigger.source = None;
                }
            }
        }
        Some(())
    }

    fn resolve_tables(
        &self,
        written: Option<WrittenName>,
        skipped: &SkippedCode<'_>,
    ) -> Vec<(String, String)> {
        match written {
            Some(written) if !written.is_dynamic() => vec![written.resolve()],
            written => {
                let schema = written.and_then(|it| it.schema).filter(|it| !it.contains('%'));
                let is_in_schema =
                    |table: &&(String, String)| schema.as_ref().is_none_or(|it| *it == table.0);
                skipped.candidates.iter().filter(is_in_schema).cloned().collect()
            }
        }
    }

    /// Consumes `NAME ON TABLE`. The name is `None` if it is computed at run time.
    fn policy_target(
        &self,
        statement: &mut TokenCursor<'_>,
        skipped: &SkippedCode<'_>,
    ) -> (Option<String>, Vec<(String, String)>) {
        let name = match statement.take_until(&["on"]).0 {
            [token] => token.name().filter(|name| !name.contains('%')).map(str::to_owned),
            _ => None,
        };
        let table = if statement.eat("on") { statement.qualified_name() } else { None };
        (name, self.resolve_tables(table, skipped))
    }

    fn assume_new_policy(
        &mut self,
        mut statement: TokenCursor<'_>,
        sql: Option<&str>,
        skipped: &SkippedCode<'_>,
    ) {
        let source = skipped.source;
        let (name, tables) = self.policy_target(&mut statement, skipped);
        let subject = name.map_or("a policy".to_owned(), |name| format!("policy {name:?}"));
        let options = statement.take_until(&["using", "with"]);
        let is_restrictive = options.contains("as restrictive");
        let is_applied =
            is_restrictive && sql.is_some_and(|sql| self.apply_sql(sql, source).is_ok());
        let only = ROW_OPERATIONS.into_iter().find(|one| options.contains(one));
        for table in tables {
            if is_applied {
                let text = "a statement that was skipped may create this policy, so it is enforced";
                self.note_on_table(&table, source, &subject, text);
            } else if !is_restrictive {
                let text = "a statement that was skipped creates this policy, so the policy allows \
                    no access";
                self.note_on_table(&table, source, &subject, text);
            } else if let Some(table) = self.table_or_objects(&table, &source.place) {
                table.restrictions.push(AccessRestriction {
                    operations: only.map_or(ROW_OPERATIONS.to_vec(), |one| vec![one]),
                    role: None,
                    subject: subject.clone(),
                    reason: "the policy is restrictive, and the statement that creates it was \
                         skipped"
                        .to_owned(),
                    advice: USE_DUMP.to_owned(),
                    place: source.place.clone(),
                });
            }
        }
    }

    fn assume_changed_policy(
        &mut self,
        mut statement: TokenCursor<'_>,
        is_dropped: bool,
        skipped: &SkippedCode<'_>,
    ) {
        let (name, tables) = self.policy_target(&mut statement, skipped);
        let action = if is_dropped { "drop" } else { "change" };
        let reason = format!("a statement that was skipped may {action} it");
        for table in tables {
            let policies = self.table_named(&table).into_iter().flat_map(|it| &mut it.policies);
            for policy in policies.filter(|it| name.as_ref().is_none_or(|name| *name == it.name)) {
                policy.may_be_dropped |= is_dropped;
                // A restrictive policy that stays only closes more.
                if !(is_dropped && policy.restrictive) {
                    policy.unknown = Some(reason.clone());
                    policy.place.clone_from(&skipped.source.place);
                    if policy.restrictive && statement.starts_with("to") {
                        policy.roles.clear();
                    }
                }
            }
        }
    }

    fn assume_altered_table(&mut self, mut statement: TokenCursor<'_>, skipped: &SkippedCode<'_>) {
        let written = altered_table(&mut statement);
        // Later statements name such a table differently, and are lost.
        let is_renamed = statement.starts_with("rename to") || statement.starts_with("set schema");
        for table in self.resolve_tables(written, skipped) {
            let Some(table) = self.table_named(&table) else { continue };
            table.row_security |= statement.contains("enable row level security");
            if is_renamed {
                let reason = "a statement that was skipped may rename the table or move it to \
                    another schema";
                close_table(table, reason, skipped.source);
            }
        }
    }

    fn note_on_table(
        &mut self,
        table: &(String, String),
        source: &SqlStatement,
        subject: &str,
        text: &str,
    ) {
        let Some(table) = self.table_or_objects(table, &source.place) else { return };
        if table.notes.iter().all(|note| note.subject != subject || note.text != text) {
            table.notes.push(PlanNote {
                kind: NoteKind::Missing,
                subject: subject.to_owned(),
                place: source.place.clone(),
                text: text.to_owned(),
                advice: USE_DUMP.to_owned(),
            });
        }
    }
}

/// Whether a name in skipped code can mean this object.
fn may_name(written: Option<&WrittenName>, schema: &str, name: &str) -> bool {
    let matches = |written: &str, known: &str| written == known || written.contains('%');
    written.is_none_or(|it| {
        matches(&it.name, name) && it.schema.as_deref().is_none_or(|it| matches(it, schema))
    })
}

/// Closes every operation on a table to all callers.
pub(super) fn close_table(table: &mut TableSchema, reason: &str, source: &SqlStatement) {
    table.restrictions.push(AccessRestriction {
        operations: ROW_OPERATIONS.to_vec(),
        role: None,
        subject: format!("table {}.{}", table.schema, table.name),
        reason: reason.to_owned(),
        advice: USE_DUMP.to_owned(),
        place: source.place.clone(),
    });
}

/// Whether a string literal contains a statement that can restrict access.
fn has_command(literal: &str) -> bool {
    let mut words = literal.split(|one: char| !one.is_ascii_alphabetic());
    words.any(|word| COMMANDS.iter().any(|command| word.eq_ignore_ascii_case(command)))
}
