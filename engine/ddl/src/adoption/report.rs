//! The plan and the report of a source whose SQL definitions are installed.

use aerodb_sql::{FullName, SqlResult};
use serde_json::Value;

use super::closing::AccessClosure;
use super::dependents::list_hidden_tables;
use super::routines::RoutineResult;
use super::settings::SourceSettings;
use super::source::SourceDatabase;
use super::tables::SourceTable;
use super::triggers::SourceTrigger;
use super::{AdoptionPlanner, CLOSING_TRIGGER, find_collection, find_defined};
use crate::derivation::service_policies::render_channel_function;
use crate::model::api_bodies::render_policy_body;
use crate::model::is_key;
use crate::model::names::is_app_schema;
use crate::model::plan::{CollectionPlan, NoteCause, NoteKind, NoteSubject, PlanNote, ProjectPlan};
use crate::planning::lenient::{ObjectKind, SkippedPart, StatementAction};
use crate::planning::stored_state::StoredState;
use crate::planning::{DefinitionPlan, StoredCatalog, StoredCollection, run_guarded};
use crate::rendering::{quote_key, quote_name};
use crate::translation::{USE_DUMP, is_policy_role};

const REWRITE: &str = "rewrite it in the supported SQL, and create it with `aerodb sql`";

/// A dump lacks the values of generated columns, but the server computes them.
fn is_about_generated_column(table: &SourceTable, note: &PlanNote) -> bool {
    let mut generated = table.columns.iter().filter(|column| column.is_generated());
    generated.any(|column| note.subject == NoteSubject::Column(column.name.clone()))
}

/// Whether a note of the server's translation describes how `table` differs from the source.
fn is_difference(settings: &SourceSettings, table: &SourceTable, note: &PlanNote) -> bool {
    match note.subject {
        NoteSubject::Table(_) => note.cause == NoteCause::RowSecurityOff,
        NoteSubject::Schema(_) => {
            table.key.schema != "public"
                && !settings.exposed_schemas.contains(&table.key.schema)
                && settings.served_schemas.iter().flatten().any(|name| *name == table.key.schema)
        }
        // PostgreSQL denies the same operations.
        _ => note.cause != NoteCause::AccessDenied,
    }
}

/// Whether a policy, or a part of one, has a lookup into `collection`.
fn has_lookup(policy: &Value, collection: &str) -> bool {
    match policy {
        Value::Array(items) => items.iter().any(|it| has_lookup(it, collection)),
        Value::Object(members) => {
            policy["$from"] == collection || members.values().any(|it| has_lookup(it, collection))
        }
        _ => false,
    }
}

/// The note about a skipped part. `None` if it no longer matters, or follows from another note.
pub(super) fn describe_part(source: &SourceDatabase, part: &SkippedPart) -> Option<PlanNote> {
    let (subject, error) = (&part.subject, &part.error);
    if !part.is_current || (part.cause.is_some() && subject.action != StatementAction::Create) {
        return None;
    }
    let reason = match &part.cause {
        Some(cause) => format!("it uses {cause}, which is not migrated"),
        None => error.message.clone(),
    };
    let advice = error.hint.as_deref().filter(|_| part.cause.is_none());
    let (mut kind, mut advice) = (NoteKind::Missing, advice.unwrap_or(REWRITE));
    let mut cause = NoteCause::Other;
    let policies = source.lenient.reader.model.list_policies_on(&subject.key);
    let text = match subject.kind {
        ObjectKind::Extension | ObjectKind::Inert => {
            (kind, advice) = (NoteKind::Differs, "");
            cause = NoteCause::Informational;
            format!("it is skipped without effect: {reason}")
        }
        ObjectKind::Code => {
            advice = USE_DUMP;
            format!("it is not executed: {reason}")
        }
        ObjectKind::Table if part.text.is_empty() => {
            advice = "change it with `aerodb collection`";
            format!("it becomes a collection that SQL statements cannot alter: {reason}")
        }
        ObjectKind::Column
            if source
                .lenient
                .replaced_types
                .contains_key(&(subject.key.clone(), subject.name.clone())) =>
        {
            format!("its values are stored as text: {reason}")
        }
        ObjectKind::Policy
            if policies.iter().any(|it| it.name == subject.name && it.restrictive) =>
        {
            format!("it denies all of its operations until it is replaced: {reason}")
        }
        ObjectKind::Policy => format!("it allows nothing: {reason}"),
        _ => reason,
    };
    let name = subject.name.clone();
    let described = match subject.kind {
        ObjectKind::Extension => NoteSubject::Extension(name),
        ObjectKind::Index if !name.is_empty() && subject.action != StatementAction::SetOwner => {
            NoteSubject::Index(name)
        }
        _ => NoteSubject::Other(part.describe()),
    };
    let note = PlanNote::new(kind, described, text).because(cause);
    Some(note.at(source.find_place(part.origin)).advise(advice))
}

pub(super) fn describe_closure(source: &SourceDatabase, closure: &AccessClosure) -> PlanNote {
    let AccessClosure { key, operations, reason, origin } = closure;
    let verb = if operations.len() == 1 { "is" } else { "are" };
    let text = format!("{reason}, so {} {verb} denied to the app's callers", operations.join(", "));
    let note = PlanNote::new(NoteKind::Missing, format!("privileges on {}", key.name), text)
        .because(NoteCause::AccessDenied);
    let advice = "once the same rules apply here, restore the privileges with `aerodb sql`";
    note.at(origin.map_or("", |origin| source.find_place(origin))).advise(advice)
}

impl AdoptionPlanner<'_> {
    /// `base` with the indexes, references and policies of `defined`, which changes `catalog`, and
    /// with the notes that are true once it is installed.
    pub(super) fn describe_plan(
        &self,
        base: &ProjectPlan,
        defined: &DefinitionPlan,
        mut catalog: StoredCatalog,
    ) -> SqlResult<ProjectPlan> {
        catalog.definitions = defined.definitions.clone().unwrap_or_default().into();
        catalog.collections.extend(defined.collections.iter().map(|change| {
            StoredCollection {
                name: change.name.clone(),
                table: change.table.clone(),
                has_integer_ids: change.after.as_ref().is_some_and(|it| it.integer_ids),
            }
            .into()
        }));
        let installed =
            run_guarded(|| StoredState::load(&catalog)).map_err(|failure| failure.error)?;
        let mut plan = base.clone();
        for collection in &mut plan.collections {
            let name = collection.name.clone();
            let Some(table) = self.tables.iter().find(|table| table.collection == name) else {
                continue;
            };
            let plans = find_collection(self.native, &name).zip(find_defined(defined, &name));
            let Some((native, wanted)) = plans else {
                self.restrict_native(table, collection);
                continue;
            };
            let wanted = CollectionPlan::from(wanted);
            collection.indexes = wanted.indexes;
            collection.references = wanted.references;
            collection.policies = wanted.policies;
            let appended =
                collection.notes.split_off(native.notes.len().min(collection.notes.len()));
            let translated = installed.find_table(&name);
            let notes = translated.into_iter().flat_map(|(_, it)| it.notes.clone());
            let notes = notes.filter(|note| is_difference(&self.source.settings, table, note));
            let notes = notes.map(|note| {
                let kind = if note.cause == NoteCause::AccessDenied {
                    NoteKind::Missing
                } else {
                    note.kind
                };
                PlanNote { kind, ..note.at(&table.place) }
            });
            collection.notes.retain(|note| self.describes_storage(table, note));
            collection.notes.extend(notes);
            let appended = appended.into_iter().filter(|it| !is_about_generated_column(table, it));
            collection.notes.extend(appended);
        }
        let appended = plan.notes.split_off(self.native.notes.len().min(plan.notes.len()));
        plan.notes
            .retain(|it| matches!(it.subject, NoteSubject::Grants | NoteSubject::RoleUsers(_)));
        plan.file_policies = defined.file_policies_after.iter().map(render_policy_body).collect();
        plan.file_notes.clear();
        plan.queries.clear();
        self.add_omissions(&mut plan);
        plan.notes.extend(self.describe_functions());
        plan.notes.extend(self.describe_closed_writes());
        plan.notes.extend(appended);
        self.add_settings(defined, &mut plan.notes);
        let skipped = self.source.list_skipped_triggers(&self.lenient);
        for guards in [&mut plan.lost_sign_up_guards, &mut plan.lost_account_guards] {
            guards.retain(|name| {
                skipped.iter().any(|it| it.table.schema == "auth" && it.name == *name)
            });
        }
        Ok(plan)
    }

    /// Whether a note of the translation without SQL also applies to the SQL table.
    fn describes_storage(&self, table: &SourceTable, note: &PlanNote) -> bool {
        match &note.subject {
            // A column whose type was replaced has another note.
            NoteSubject::Column(name) if note.cause == NoteCause::GeometryAsText => {
                !self.source.lenient.replaced_types.contains_key(&(table.key.clone(), name.clone()))
            }
            _ => note.cause == NoteCause::DerivedIds,
        }
    }

    /// Keeps the translation of a table that stays a native collection safe beside SQL tables.
    fn restrict_native(&self, table: &SourceTable, collection: &mut CollectionPlan) {
        let mut note = |subject: &str, text: &str| {
            collection.notes.push(PlanNote::new(NoteKind::Missing, subject, text).at(&table.place));
        };
        let hidden = list_hidden_tables(&self.lenient);
        let mut others = self
            .source
            .list_app_tables()
            .filter(|it| it.key != table.key && hidden.contains(&it.key));
        if others
            .any(|other| collection.policies.iter().any(|it| has_lookup(it, &other.collection)))
        {
            note(
                "policies",
                "they read a table of which callers see fewer rows, so none is created",
            );
            collection.policies.clear();
        }
        if self.closed_writes.contains_key(&table.key) && !collection.references.is_empty() {
            note("references", "they restrict deletes, because a cascade would bypass its guards");
            collection.references.iter_mut().for_each(|it| it["on_delete"] = "restrict".into());
        }
    }

    /// Adds the notes about what is skipped and closed.
    fn add_omissions(&self, plan: &mut ProjectPlan) {
        let mut notes: Vec<(Option<&FullName>, PlanNote)> = Vec::new();
        for part in self.lenient.skipped.iter().filter(|part| !self.is_unused(part)) {
            let Some(mut note) = describe_part(self.source, part) else { continue };
            let is_code = matches!(
                part.subject.kind,
                ObjectKind::Function | ObjectKind::Trigger | ObjectKind::Rule
            );
            if part.subject.key.schema == "auth"
                && part.subject.kind == ObjectKind::Trigger
                && self.source.can_reject(&SourceTrigger::read(&part.subject, &part.text, ""))
            {
                note.text = format!(
                    "THE TRIGGER CAN REJECT SIGN-UPS OR ACCOUNT CHANGES, but it is not migrated: {}",
                    note.text
                );
                note = note
                    .advise("keep `signup` off in the auth settings until you have replaced it");
            }
            notes.push(((!is_code).then_some(&part.subject.key), note));
        }
        notes.extend(
            self.closures.iter().map(|it| (Some(&it.key), describe_closure(self.source, it))),
        );
        for (key, note) in notes {
            let source = key.map(|key| format!("{}.{}", key.schema, key.name)).unwrap_or_default();
            let own = match plan.collections.iter_mut().find(|it| it.source == source) {
                Some(collection) => &mut collection.notes,
                None if source == "storage.objects" => &mut plan.file_notes,
                None => &mut plan.notes,
            };
            if own.iter().all(|known| (&known.subject, &known.text) != (&note.subject, &note.text))
            {
                own.push(note);
            }
        }
    }

    /// Whether the app cannot notice that a part is skipped.
    fn is_unused(&self, part: &SkippedPart) -> bool {
        let subject = &part.subject;
        if subject.kind != ObjectKind::Function {
            return self.absent.contains(&subject.key);
        }
        // An event trigger runs only for DDL, which the app does not send.
        let mut routines = self.source.routines.iter();
        routines.any(|it| it.name == subject.key && it.result == RoutineResult::EventTrigger)
    }

    fn describe_functions(&self) -> Vec<PlanNote> {
        let SourceDatabase { settings, routines, triggers, .. } = self.source;
        let mut notes = Vec::new();
        for (subject, name) in &self.failing {
            let text =
                format!("it uses {name}, which is not available, so a call that reaches it fails");
            let note = PlanNote::new(NoteKind::Missing, subject.describe(""), text);
            let place = self.source.find_place(self.lenient.find_origin(subject));
            notes.push(note.at(place).advise("replace it with `aerodb sql`"));
        }
        let has_services =
            self.source.service_tables.iter().any(|it| is_key(&it.0, "auth", "users"));
        let functions = &self.lenient.reader.model.functions;
        let mut has_callable = false;
        for function in routines.iter().filter(|it| is_app_schema(&it.name.schema)) {
            let FullName { schema: own, name } = &function.name;
            let mut note = |text: &str, advice: &str| {
                let note = PlanNote::new(NoteKind::Missing, format!("function {name}"), text);
                notes.push(note.at(&function.source.place).advise(advice));
            };
            if functions.iter().all(|it| it.source != function.source.text) {
                continue;
            }
            if function.result == RoutineResult::Trigger {
                // If the source has the triggers on Supabase's tables, the function is unused.
                if !has_services
                    && triggers.iter().all(|trigger| trigger.function() != Some(&function.name))
                {
                    note(
                        "no trigger calls this trigger function, so the dump may lack a trigger on \
                         auth.users or storage.objects",
                        "add the output of `supabase db dump -s auth,storage`, or drop the \
                         function if it is unused",
                    );
                }
                continue;
            }
            let is_served = settings.served_schemas.iter().flatten().any(|it| it == own);
            if own != "public" && is_served && !settings.exposed_schemas.contains(own) {
                let advice = format!("add `--expose-schema {own}`");
                note("`rpc` calls only the functions in exposed schemas", &advice);
                continue;
            }
            has_callable = true;
            let targets = &function.facts.writes;
            if let Some(key) = self
                .closed_writes
                .keys()
                .find(|key| targets.iter().any(|it| it.can_mean(&key.schema, &key.name)))
            {
                let text = format!(
                    "it writes to {}, whose guard is not migrated, so it can fail",
                    key.name
                );
                note(&text, "replace the guard");
            }
        }
        if has_callable && self.has_uncertain_grants() {
            let text = "clients cannot call any function, because the dump has no grants or \
                        PostgREST's settings restrict requests";
            let note = PlanNote::new(NoteKind::Missing, "function privileges", text);
            notes.push(note.advise("grant EXECUTE with `aerodb sql`"));
        }
        notes
    }

    fn describe_closed_writes(&self) -> Vec<PlanNote> {
        let model = &self.lenient.reader.model;
        let closed = self.closed_writes.iter();
        let closed = closed
            .filter(|(key, _)| model.tables().contains_key(key) || !is_app_schema(&key.schema));
        let describe = |(key, operations): (&FullName, &Vec<&'static str>)| {
            let text = format!(
                "a guard is not migrated, so every {} fails, even with the service key",
                operations.join(" or ")
            );
            let advice = format!(
                "replace the guard, then run `drop trigger {CLOSING_TRIGGER} on {}`",
                quote_key(key)
            );
            PlanNote::new(NoteKind::Missing, format!("writes to {}.{}", key.schema, key.name), text)
                .advise(&advice)
        };
        closed.map(describe).collect()
    }

    /// Adds the notes about schemas, roles, jobs and hooks.
    fn add_settings(&self, defined: &DefinitionPlan, notes: &mut Vec<PlanNote>) {
        let settings = &self.source.settings;
        if self.lenient.reader.model.extensions.contains("pg_cron") {
            let text = "scheduled jobs are not migrated";
            notes.push(PlanNote::new(
                NoteKind::Missing,
                NoteSubject::Extension("pg_cron".to_owned()),
                text,
            ));
        }
        for name in defined.definitions.iter().flat_map(|it| &it.exposed_schemas) {
            let text = "it is exposed: `/rest/v1` serves it under its grants and policies, and \
                        other routes name its tables `schema_table`";
            let note = PlanNote::new(NoteKind::Differs, NoteSubject::Schema(name.clone()), text);
            notes.push(note.because(NoteCause::Informational));
        }
        let lacks_memberships = settings.memberships.is_empty();
        for role in settings.user_roles.iter().filter(|it| lacks_memberships && is_policy_role(it))
        {
            let text = "they have no access, because the source lists no role memberships";
            let advice = format!(
                "add the output of `pg_dumpall --roles-only` to the sources, or run `grant {} to \
                 authenticator`",
                quote_name(role)
            );
            let subject = NoteSubject::RoleUsers(role.clone());
            notes.push(PlanNote::new(NoteKind::Missing, subject, text).advise(&advice));
        }
        let reader = &self.lenient.reader;
        if let Some(compiled) = &reader.compiled
            && let Some((_, Some(text))) = render_channel_function(&reader.model, compiled)
        {
            let note = PlanNote::new(
                NoteKind::Missing,
                NoteSubject::Policies("realtime.messages".to_owned()),
                text,
            );
            notes.push(note.advise(REWRITE));
        }
        super::unenforced::describe_unenforced(self.source, notes);
        super::unenforced::describe_auth_hooks(self.source, notes);
    }
}
