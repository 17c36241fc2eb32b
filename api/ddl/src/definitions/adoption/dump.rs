//! Installs a dump's own statements, so that `aerodb move` supports whatever `aerodb sql` does.
//!
//! A refused statement is left out, with everything that needs it, if that can only close access:
//! a function, a view, a grant, a plain index, or a trigger that guards nothing. After any other
//! refusal, the caller rebuilds the definitions from their supported parts.

use std::collections::BTreeSet;

use super::dump_report::{describe_dump, describe_inert, find_storage_difference};
use super::dump_statements::{DumpStatement, ObjectKind, StatementAction, select_statements};
use super::routines::{compile_defined, name_function};
use super::{AdoptionPlan, PartSelection, ROUNDS_MAX, list_rights, name_trigger};
use crate::definitions::names::is_app_schema;
use crate::definitions::routines::inherited_roles;
use crate::{
    DatabaseSchema, DefinitionPlan, NoteKind, PlanNote, ProjectPlan, ROW_OPERATIONS,
    ScriptStatement, SqlStatement, classify_script, plan_statements,
};

/// A dump lists privileges relative to PostgreSQL's defaults, and a cluster starts with Supabase's.
/// The dump restores those that the project still has after it has created its objects.
const PREAMBLE: &str = "
    alter default privileges in schema public revoke all on tables from anon, authenticated;
    alter default privileges in schema public revoke all on sequences from anon, authenticated;
    alter default privileges in schema public
      revoke all on functions from anon, authenticated, service_role;
    revoke usage on schema public from anon, authenticated;";
/// The planner blames the last statement for an error that concerns no single one.
const EPILOGUE: &str = "set check_function_bodies = false";

/// Why a dump's own statements are not installed. `None` if the source is not such a dump.
pub(super) type DumpRefusal = Option<Box<PlanNote>>;

/// The search for the statements that the server accepts.
struct DumpSelection<'s, 'd> {
    parts: PartSelection<'s>,
    statements: &'d [DumpStatement<'d>],
    /// The positions of the statements that are installed.
    kept: BTreeSet<usize>,
    notes: Vec<PlanNote>,
}

/// Plans `source` as it is written. `parts` must have all tables, and nothing rejected.
pub(super) fn plan_dump(
    parts: PartSelection<'_>,
    source: &[SqlStatement],
    base: &ProjectPlan,
) -> Result<AdoptionPlan, DumpRefusal> {
    if !parts.schema.has_all_grants || parts.has_uncertain_grants() || has_own_access(parts.schema)
    {
        return Err(None);
    }
    let Some(statements) = select_statements(source) else { return Err(None) };
    let kept = (0..statements.len()).collect();
    let mut selection = DumpSelection { parts, statements: &statements, kept, notes: Vec::new() };
    let (script, defined) = selection.plan_accepted()?;
    selection.check_guards()?;
    let DumpSelection { parts, mut notes, .. } = selection;
    if let Some(difference) = find_storage_difference(&parts, &defined) {
        return Err(refuse_dump("tables", "", &difference));
    }
    if statements.iter().any(|it| it.kind == ObjectKind::Extension && it.name == "pg_cron") {
        let text = "scheduled jobs are not migrated";
        notes.push(PlanNote::new(NoteKind::Missing, "extension pg_cron", text));
    }
    let plan = describe_dump(&parts, base, &defined, notes)
        .map_err(|error| refuse_dump("tables", "", &error.message))?;
    Ok(parts.complete_plan(script, &defined, plan, source))
}

/// Whether access depends on something that only the rebuilt definitions account for: roles that
/// callers inherit, or privileges revoked on files.
fn has_own_access(schema: &DatabaseSchema) -> bool {
    let grants = schema.grants.iter().filter(|grant| grant.schema == "storage");
    let grants: Vec<_> = grants.filter(|it| it.table.as_deref() == Some("objects")).collect();
    let lacks_file_access = |role: &str| {
        ROW_OPERATIONS.iter().any(|operation| {
            let last = grants.iter().rev().find(|grant| {
                grant.operations.contains(operation)
                    && grant.roles.iter().any(|it| it == role || it == "public")
            });
            last.map_or(grants.iter().any(|it| !it.revoked), |grant| grant.revoked)
        })
    };
    ["anon", "authenticated"]
        .into_iter()
        .any(|role| inherited_roles(schema, role).len() > 2 || lacks_file_access(role))
}

fn refuse_dump(subject: &str, place: &str, reason: &str) -> DumpRefusal {
    let text =
        format!("definitions are rebuilt from their supported parts because of it: {reason}");
    let note = PlanNote::new(NoteKind::Missing, subject, text).at(place);
    Some(Box::new(note.advise("change or drop it in the source, then dump again")))
}

fn refuse_statement(statement: &DumpStatement<'_>, reason: &str) -> DumpRefusal {
    refuse_dump(&statement.name_subject(), &statement.source.place, reason)
}

fn parse_fixed(script: &str) -> Result<Vec<ScriptStatement<'_>>, DumpRefusal> {
    classify_script(script).map_err(|error| refuse_dump("privileges", "", &error.message))
}

impl DumpSelection<'_, '_> {
    /// Leaves statements out until the server accepts the rest. Returns them, and their plan.
    fn plan_accepted(&mut self) -> Result<(String, DefinitionPlan), DumpRefusal> {
        let statements = self.statements;
        let mut parsed: Vec<(usize, ScriptStatement<'_>)> = Vec::new();
        for (at, statement) in statements.iter().enumerate() {
            match classify_script(&statement.source.text) {
                Ok(one) if one.len() == 1 => parsed.extend(one.into_iter().map(|it| (at, it))),
                _ => self.leave_out(at, "the statement cannot be parsed")?,
            }
        }
        let exposure = super::settings::render_exposure(self.parts.schema);
        let preamble = format!("{PREAMBLE}{}", exposure.unwrap_or_default());
        let (preamble, epilogue) = (parse_fixed(&preamble)?, parse_fixed(EPILOGUE)?);
        for _ in 0..ROUNDS_MAX {
            parsed.retain(|(at, _)| self.kept.contains(at));
            let own = parsed.iter().map(|(_, statement)| statement);
            let script: Vec<_> = preamble.iter().chain(own).chain(&epilogue).cloned().collect();
            match plan_statements(&super::assume_catalog(self.parts.schema), &script) {
                Ok(defined) => {
                    if self.review_functions(&defined)? {
                        let script = script.iter().flat_map(|it| [it.text, "\n;\n"]).collect();
                        return Ok((script, defined));
                    }
                }
                Err(failure) => {
                    let position = failure.statement.and_then(|at| at.checked_sub(preamble.len()));
                    let reason = failure.error.message.as_str();
                    let Some((at, _)) = position.and_then(|at| parsed.get(at)) else {
                        return Err(refuse_dump("SQL definitions", "", reason));
                    };
                    self.leave_out(*at, reason)?;
                }
            }
        }
        Err(refuse_dump("SQL definitions", "", &format!("more than {ROUNDS_MAX} are refused")))
    }

    /// Leaves out a statement, the rest of its object, and everything that needs that object.
    fn leave_out(&mut self, at: usize, reason: &str) -> Result<(), DumpRefusal> {
        let (statements, mut pending) = (self.statements, vec![(at, reason.to_owned())]);
        while let Some((at, reason)) = pending.pop() {
            if !self.kept.remove(&at) {
                continue;
            }
            let refused = &statements[at];
            self.report_omission(refused, &reason)?;
            let is_object = matches!(refused.kind, ObjectKind::Function | ObjectKind::View);
            if refused.action == StatementAction::Grant
                || !(is_object || refused.kind == ObjectKind::Trigger)
            {
                continue;
            }
            // All overloads go together, because a call could resolve to one that stays.
            for (at, other) in statements.iter().enumerate() {
                if (other.kind, &other.key) == (refused.kind, &refused.key)
                    && (is_object || other.name == refused.name)
                {
                    self.kept.remove(&at);
                } else if is_object && other.uses(refused) {
                    let subject = refused.name_subject();
                    pending.push((at, format!("it uses {subject}, which is not migrated")));
                }
            }
        }
        Ok(())
    }

    /// Records why a statement is left out. Fails if that could open access or change a table.
    fn report_omission(
        &mut self,
        refused: &DumpStatement<'_>,
        reason: &str,
    ) -> Result<(), DumpRefusal> {
        let (subject, place) = (refused.name_subject(), &refused.source.place);
        let missing = PlanNote::new(NoteKind::Missing, subject.as_str(), reason).at(place);
        let is_file_policy = refused.key.0 == "storage" && refused.key.1 == "objects";
        match refused.kind {
            ObjectKind::Extension | ObjectKind::Inert => {
                self.notes.push(describe_inert(subject, reason).at(place));
            }
            _ if refused.action == StatementAction::Grant => self.notes.push(missing),
            ObjectKind::Function => {
                let routines = self.parts.schema.routines.iter();
                let parts: Vec<_> =
                    routines.filter(|it| it.name == refused.key).map(name_function).collect();
                self.notes.extend(parts.is_empty().then_some(missing));
                for part in parts {
                    self.parts.reject(part, reason);
                }
            }
            ObjectKind::Trigger => {
                let mut triggers = self.parts.list_triggers().into_iter();
                let found = triggers.find(|it| it.0 == refused.key && it.1.name == refused.name);
                let (table, trigger) = found.ok_or_else(|| refuse_statement(refused, reason))?;
                self.parts.reject(name_trigger(&table, trigger), reason);
            }
            ObjectKind::View => {
                self.notes.push(missing.advise("rewrite it, and create it with `aerodb sql`"));
            }
            ObjectKind::Index => self.notes.push(missing),
            // Without their policies, these services are closed to the app's callers.
            ObjectKind::Policy if !is_app_schema(&refused.key.0) && !is_file_policy => {
                self.notes.push(missing);
            }
            _ => return Err(refuse_statement(refused, reason)),
        }
        Ok(())
    }

    /// Reports the functions that name something which the server lacks. They fail when they reach
    /// it, so they stay unless a handler could hide that error. Returns whether all stay.
    fn review_functions(&mut self, defined: &DefinitionPlan) -> Result<bool, DumpRefusal> {
        let Some(compiled) = compile_defined(defined) else { return Ok(true) };
        let (catalog, statements) = (compiled.catalog(), self.statements);
        let is_function = |at: &&usize| {
            let statement = &statements[**at];
            statement.kind == ObjectKind::Function && statement.action == StatementAction::Create
        };
        let functions: Vec<usize> = self.kept.iter().filter(is_function).copied().collect();
        let (handled, known, mut notes) = (self.list_handled(), self.kept.len(), Vec::new());
        for at in functions {
            let statement = &statements[at];
            let name = (statement.key.0.as_str(), statement.key.1.as_str());
            let overloads = catalog.functions().filter(|function| function.name() == name);
            let calls = overloads.flat_map(|function| catalog.list_missing_calls(function));
            let relations = statement.relations.iter().filter_map(|it| match &it.schema {
                Some(schema) if !is_app_schema(schema) => catalog
                    .table(schema, &it.name)
                    .is_none()
                    .then(|| format!("{schema}.{}", it.name)),
                None if it.name.starts_with("pg_") => Some(it.name.clone()),
                _ => None,
            });
            let Some(missing) = calls.chain(relations).next() else { continue };
            let reason = format!("it uses {missing}, which is not available");
            if handled.contains(&at) {
                self.leave_out(at, &reason)?;
            } else {
                let text = format!("{reason}, so a call that reaches it fails");
                let note = PlanNote::new(NoteKind::Missing, statement.name_subject(), text);
                notes.push(note.at(&statement.source.place).advise("replace it with `aerodb sql`"));
            }
        }
        let is_settled = self.kept.len() == known;
        if is_settled {
            self.notes.extend(notes);
        }
        Ok(is_settled)
    }

    /// The functions and views that can run inside an exception handler's block.
    fn list_handled(&self) -> BTreeSet<usize> {
        let callable = self.kept.iter().map(|at| (*at, &self.statements[*at]));
        let callable: Vec<_> = callable
            .filter(|(_, it)| it.action == StatementAction::Create)
            .filter(|(_, it)| matches!(it.kind, ObjectKind::Function | ObjectKind::View))
            .collect();
        let mut pending: Vec<_> = callable.iter().filter(|(_, it)| it.has_handler).collect();
        let mut handled = BTreeSet::new();
        while let Some((at, caller)) = pending.pop() {
            if handled.insert(*at) {
                pending.extend(callable.iter().filter(|(_, called)| caller.uses(called)));
            }
        }
        handled
    }

    /// Fails if a trigger that is left out restricts writes.
    fn check_guards(&self) -> Result<(), DumpRefusal> {
        let triggers = self.parts.list_triggers().into_iter().filter_map(|(table, trigger)| {
            Some((self.parts.rejected.get(&name_trigger(&table, trigger))?, table, trigger))
        });
        let missing: Vec<_> = triggers.collect();
        if missing.is_empty() {
            return Ok(());
        }
        let rights = list_rights(&self.parts.remove_adopted());
        for (reason, table, trigger) in missing {
            if rights.get(&table).is_some_and(|rights| !rights.guarded.is_empty()) {
                let subject = format!("trigger {} on {}.{}", trigger.name, table.0, table.1);
                return Err(refuse_dump(&subject, &trigger.place, reason));
            }
        }
        Ok(())
    }
}
