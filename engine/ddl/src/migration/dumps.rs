//! Lets the output of `pg_dump --data-only` run as a migration or seed file:
//!
//! - With `session_replication_role = replica`, rows load without triggers and in any order.
//! - Rows of Supabase's internal tables, such as `auth.sessions`, are skipped.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_sql::{FullName, SourcePosition, SqlResult, TriggerMode, TriggerState};

use crate::commands::script::{ScriptStatement, StatementKind};
use crate::derivation::foreign_keys::has_reference;
use crate::derivation::records::describe_table;
use crate::model::table_parts::IntegerForm;
use crate::model::{DefinitionModel, describe_key};
use crate::rendering::{quote_always, quote_key, render_foreign_key, render_stored_form};
use crate::syntax::cursor::StatementCursor;
use crate::syntax::targets::INSERT_VERBS;
use crate::syntax::tokens::tokenize;
use crate::syntax::triggers::{RULE_PREFIX, read_plain_trigger};

/// Supabase's tables of sessions, logs and bookkeeping. No access rule depends on their rows.
const TRANSIENT_TABLES: [(&str, &str); 4] = [
    (
        "auth",
        "audit_log_entries flow_state instances mfa_amr_claims mfa_challenges one_time_tokens \
         refresh_tokens saml_relay_states schema_migrations sessions",
    ),
    ("storage", "migrations prefixes s3_multipart_uploads s3_multipart_uploads_parts"),
    ("supabase_functions", "hooks migrations"),
    ("net", "_http_response http_request_queue"),
];
/// The schemas whose sequences belong to Supabase's services.
const SERVICE_SCHEMAS: [&str; 8] =
    ["auth", "cron", "graphql", "net", "pgsodium", "realtime", "storage", "supabase_functions"];

/// The parts of a file in which `session_replication_role` is `replica`. There, triggers do not
/// fire, and rows can come before those that they reference.
#[derive(Default)]
pub(super) struct ReplicaSections {
    /// Each position at which the setting changes, in order, and whether it becomes `replica`.
    switches: Vec<(SourcePosition, bool)>,
    /// False if they stand for `DISABLE TRIGGER ALL`, which stops `ALWAYS` triggers but no rules.
    pub(super) are_explicit: bool,
}

impl ReplicaSections {
    /// Finds the sections, and removes the statements that change the setting.
    pub(super) fn extract(
        statements: &mut Vec<ScriptStatement<'_>>,
        starts_as_replica: bool,
    ) -> Self {
        let mut switches = vec![(SourcePosition::default(), starts_as_replica)];
        let mut session_value = starts_as_replica;
        statements.retain(|statement| {
            // `COMMIT` ends the effect of `SET LOCAL`.
            if statement.kind == StatementKind::Commit {
                switches.push((statement.position, session_value));
            }
            let Some((is_replica, is_local)) = read_switch(statement) else { return true };
            if !is_local {
                session_value = is_replica;
            }
            switches.push((statement.position, is_replica));
            false
        });
        Self { switches, are_explicit: false }
    }

    /// The mode of the statement at `position`.
    pub(super) fn find_mode(&self, position: SourcePosition) -> TriggerMode {
        if !self.contains(position) {
            TriggerMode::Origin
        } else if self.are_explicit {
            TriggerMode::Replica
        } else {
            TriggerMode::Disabled
        }
    }

    pub(super) fn contains(&self, position: SourcePosition) -> bool {
        let is_earlier =
            |it: &SourcePosition| (it.line, it.column) < (position.line, position.column);
        let count = self.switches.partition_point(|it| is_earlier(&it.0));
        self.switches[..count].last().is_some_and(|it| it.1)
    }
}

/// The table of `ALTER TABLE name action`.
pub(super) fn read_altered_table(
    statement: &ScriptStatement<'_>,
    action: &str,
) -> Option<FullName> {
    let tokens = (statement.command == "ALTER TABLE").then(|| tokenize(statement.text))?;
    let mut cursor = StatementCursor::new(statement.text, &tokens);
    let table = super::read_table_head(&mut cursor)?;
    (cursor.eat(action) && cursor.is_done()).then_some(table)
}

/// Whether `statement` only adds a list of rows to `table`.
pub(super) fn is_load_of(statement: &ScriptStatement<'_>, table: &FullName) -> bool {
    let tokens = tokenize(statement.text);
    let mut cursor = StatementCursor::new(statement.text, &tokens);
    if cursor.eat("copy") {
        return cursor.read_key().is_ok_and(|key| key == *table);
    }
    if !cursor.eat("insert into")
        || !cursor.read_key().is_ok_and(|key| key == *table)
        || (cursor.eat("as") && cursor.read_name().is_err())
        || (cursor.is_at("(") && cursor.take_group().is_err())
    {
        return false;
    }
    cursor.eat("overriding system value");
    let has_rows = cursor.eat("values") && cursor.read_list(|it| it.take_group().map(drop)).is_ok();
    cursor.eat("on conflict do nothing");
    has_rows && cursor.is_done()
}

/// Whether a statement sets `session_replication_role` to `replica`.
pub(super) fn sets_replica_role(statements: &[ScriptStatement<'_>]) -> bool {
    statements.iter().any(|it| read_switch(it).is_some_and(|(is_replica, _)| is_replica))
}

/// The rows of one table in the output of `pg_dump --disable-triggers`.
pub(super) struct TableLoad {
    table: FullName,
    /// The position of its `ENABLE TRIGGER ALL`.
    pub(super) end: SourcePosition,
}

/// `ENABLE TRIGGER ALL` makes disabled, `ALWAYS` and `REPLICA` triggers ordinary ones. Returns that
/// statement for each of `loads` whose table has such a trigger.
pub(super) fn list_trigger_resets(
    model: &DefinitionModel,
    loads: &[TableLoad],
) -> SqlResult<Vec<String>> {
    let mut tables = BTreeSet::new();
    for stored in model.triggers.values().flatten().chain(&model.service_triggers) {
        let trigger = read_plain_trigger(stored)?;
        if trigger.state != TriggerState::Origin && !trigger.name.starts_with(RULE_PREFIX) {
            tables.insert(trigger.table);
        }
    }
    let changed = loads.iter().filter(|load| tables.contains(&load.table));
    Ok(changed
        .map(|it| format!("alter table {} enable trigger all", quote_key(&it.table)))
        .collect())
}

/// `pg_dump --disable-triggers` suspends the triggers and foreign keys of each table while it loads
/// that table. Replaces these statements by the switches that delimit [`ReplicaSections`].
pub(super) fn replace_trigger_switches(statements: &mut [ScriptStatement<'_>]) -> Vec<TableLoad> {
    let mut replaced = Vec::new();
    for start in 0..statements.len() {
        let Some(table) = read_altered_table(&statements[start], "disable trigger all") else {
            continue;
        };
        let loads = statements[start + 1..].iter().take_while(|it| is_load_of(it, &table));
        let end = start + 1 + loads.count();
        let enabled =
            statements.get(end).and_then(|it| read_altered_table(it, "enable trigger all"));
        if enabled.as_ref() == Some(&table) {
            replaced.push(TableLoad { table, end: statements[end].position });
            for (at, text) in [
                (start, "set session_replication_role = replica"),
                (end, "set session_replication_role = origin"),
            ] {
                statements[at].text = text;
                "SET".clone_into(&mut statements[at].command);
            }
        }
    }
    replaced
}

/// If the statement sets `session_replication_role`, returns `(is_replica, is_local)`.
pub(super) fn read_switch(statement: &ScriptStatement<'_>) -> Option<(bool, bool)> {
    let tokens =
        matches!(&*statement.command, "SET" | "RESET").then(|| tokenize(statement.text))?;
    let mut cursor = StatementCursor::new(statement.text, &tokens);
    if cursor.eat_any(&["reset all", "reset session_replication_role"]).is_some() {
        return cursor.is_done().then_some((false, false));
    }
    let is_local = cursor.eat_any(&["set local", "set session", "set"]) == Some("set local");
    if !cursor.eat("session_replication_role") {
        return None;
    }
    cursor.eat_any(&["to", "="])?;
    let [value] = cursor.tokens.0 else { return None };
    match &*value.text.to_lowercase() {
        "replica" => Some((true, is_local)),
        "origin" | "local" | "default" => Some((false, is_local)),
        _ => None,
    }
}

/// The table of a `DELETE` without a condition.
fn read_emptied_table(statement: &ScriptStatement<'_>) -> Option<FullName> {
    let tokens = statement.command.starts_with("DELETE").then(|| tokenize(statement.text))?;
    let mut cursor = StatementCursor::new(statement.text, &tokens);
    cursor.expect("delete from").ok()?;
    let table = cursor.read_key().ok()?;
    cursor.is_done().then_some(table)
}

/// Whether any trigger fires in `replica` mode.
fn has_replica_triggers(model: &DefinitionModel) -> bool {
    let mut triggers = model.triggers.values().flatten().chain(&model.service_triggers);
    triggers.any(|trigger| trigger.state != TriggerState::Origin)
}

/// Reorders consecutive statements that empty tables in `replica` mode, so that referencing tables
/// come first. No reference then dangles if a large file commits between them.
pub(super) fn order_deletions(model: &DefinitionModel, statements: &mut [ScriptStatement<'_>]) {
    /// The most statements that are ordered together.
    const DELETIONS_MAX: usize = 256;

    // A trigger that fires in this mode could observe the order.
    if has_replica_triggers(model) {
        return;
    }
    let mut emptied: Vec<_> = statements.iter().map(read_emptied_table).collect();
    for start in 0..statements.len() {
        let pending: Vec<&FullName> =
            emptied[start..].iter().take(DELETIONS_MAX).map_while(Option::as_ref).collect();
        let mut referenced: BTreeSet<&FullName> = BTreeSet::new();
        for &key in &pending {
            let Some(table) = model.tables().get(key) else { continue };
            let targets = table.foreign_keys.iter().map(|foreign| &foreign.table);
            referenced.extend(targets.filter(|target| *target != key));
        }
        let next = start + pending.iter().position(|key| !referenced.contains(key)).unwrap_or(0);
        statements[start..=next].rotate_right(1);
        emptied[start..=next].rotate_right(1);
    }
}

/// Finds the foreign keys whose referenced rows may be inserted after the referencing ones. Unlike
/// in PostgreSQL, such keys are enforced even in `replica` mode. Returns the statements that drop
/// them before the load, and those that add them again afterwards.
pub(super) fn list_postponed_keys(
    model: &DefinitionModel,
    statements: &[ScriptStatement<'_>],
) -> (Vec<String>, Vec<String>) {
    // The positions of the first and the last `INSERT` into each table.
    let mut inserts = BTreeMap::new();
    for (at, statement) in statements.iter().enumerate() {
        let tokens = tokenize(statement.text);
        let mut cursor = StatementCursor::new(statement.text, &tokens);
        if cursor.eat_any(&INSERT_VERBS).is_some()
            && let Ok(key) = cursor.read_key()
        {
            // A partition's keys come and go with those of its parent.
            let link = model.tables().get(&key).and_then(|it| it.partition_of.as_ref());
            inserts.entry(link.map_or(key, |it| it.parent.clone())).or_insert((at, at)).1 = at;
        }
    }
    let mut drops = Vec::new();
    let mut additions = Vec::new();
    let mut resets = Vec::new();
    for (key, (first, _)) in &inserts {
        let Some(table) = model.tables().get(key) else { continue };
        let record = describe_table(model, key, table);
        for foreign in &table.foreign_keys {
            let Some((_, last)) = inserts.get(&foreign.table) else { continue };
            if last < first || !has_reference(model, table, foreign) {
                continue;
            }
            let altered = format!("alter table {}", quote_key(key));
            let mut columns = record.columns.iter().filter(|it| foreign.columns.contains(&it.name));
            if let Some(column) = columns.find(|it| it.stores_integer_id) {
                // A single statement is checked after its last row.
                if last == first {
                    continue;
                }
                // Without its key, the column would store numbers, which a reference cannot use.
                if table.find_column(&column.name).is_some_and(|it| it.stored_form.is_none()) {
                    drops.push(render_stored_form(key, &column.name, IntegerForm::Id));
                    let name = quote_always(&column.name);
                    resets.push(format!("{altered} alter column {name} reset (aerodb.stored_as)"));
                }
            }
            let name = quote_always(&foreign.name);
            let definition = render_foreign_key(foreign);
            drops.push(format!("{altered} drop constraint {name}"));
            additions.push(format!("{altered} add constraint {name} {definition}"));
        }
    }
    additions.extend(resets);
    (drops, additions)
}

/// Why a statement of a dump is not run.
pub(super) enum SkippedStatement {
    /// It sets a sequence of one of Supabase's services, which nothing here reads.
    ServiceSequence,
    /// It inserts rows that have no meaning here. The text is the warning.
    Rows(String),
}

impl SkippedStatement {
    pub(super) fn recognize(statement: &ScriptStatement<'_>, is_replica: bool) -> Option<Self> {
        let is_candidate = matches!(&*statement.command, "INSERT" | "COPY" | "SELECT");
        let tokens = is_candidate.then(|| tokenize(statement.text))?;
        let mut cursor = StatementCursor::new(statement.text, &tokens);
        if cursor.eat_any(&["select pg_catalog . setval (", "select setval ("]).is_some() {
            let name = tokenize(&cursor.read_string().ok()?);
            let [schema, _, _] = &name[..] else { return None };
            cursor.take_until(&[]);
            let is_alone = cursor.eat(")") && cursor.is_done();
            let is_skipped = is_alone && SERVICE_SCHEMAS.contains(&&*schema.text);
            return is_skipped.then_some(Self::ServiceSequence);
        }
        cursor.eat_any(&INSERT_VERBS)?;
        let key = cursor.read_key().ok()?;
        let is_listed = |(schema, names): &(&str, &str)| {
            key.schema == *schema && names.split(' ').any(|name| key.name == name)
        };
        let reason = if TRANSIENT_TABLES.iter().any(is_listed) {
            "Supabase's sessions and logs have no meaning here"
        } else if is_replica && (&*key.schema, &*key.name) == ("storage", "objects") {
            "a dump does not contain the files; upload them"
        } else {
            return None;
        };
        Some(Self::Rows(format!("the rows of {} are skipped: {reason}", describe_key(&key))))
    }
}
