//! The plan and the report of a project whose SQL definitions are installed.

use serde_json::Value;

use super::routines::name_function;
use super::{
    ACCESS, PartSelection, TABLE, find_collection, find_defined, key_of, name_part, name_trigger,
};
use crate::definitions::names::is_app_schema;
use crate::definitions::routines::raises_error;
use crate::definitions::tokens::tokenize;
use crate::{
    CollectionPlan, DefinitionPlan, NoteKind, PlanNote, ProjectPlan, TableSchema, TriggerAction,
};

const REWRITE: &str = "rewrite it in the supported SQL, and create it with `aerodb sql`";

/// Whether a note describes an [`AccessRestriction`](crate::AccessRestriction).
pub(super) fn closes_access(note: &PlanNote) -> bool {
    note.text.contains(" denied to ")
}

/// A dump lacks the values of generated columns, but the server computes them.
pub(super) fn is_about_generated_column(table: &TableSchema, note: &PlanNote) -> bool {
    let mut generated = table.columns.iter().filter(|column| column.generated);
    generated.any(|column| note.subject == format!("column {}", column.name))
}

/// Whether two indexes differ only in their names.
fn is_same_index(one: &Value, other: &Value) -> bool {
    let mut renamed = one.clone();
    renamed["name"] = other["name"].clone();
    renamed == *other
}

impl PartSelection<'_> {
    /// `base` with the policies, stored queries and notes that apply once `defined` is installed.
    /// `wanted` is the translation of what is left out.
    pub(super) fn revise_plan(
        &self,
        base: &ProjectPlan,
        wanted: ProjectPlan,
        defined: &DefinitionPlan,
    ) -> ProjectPlan {
        let mut plan = base.clone();
        for collection in &mut plan.collections {
            let name = collection.name.clone();
            let table = self.tables.iter().find(|(_, known)| *known == name);
            let plans = find_collection(&self.native, &name).zip(find_collection(&wanted, &name));
            let Some(((table, _), (native, wanted))) = table.zip(plans) else { continue };
            let appended =
                collection.notes.split_off(native.notes.len().min(collection.notes.len()));
            collection.notes.clone_from(&wanted.notes);
            collection.policies.clone_from(&wanted.policies);
            let defined = find_defined(defined, &name);
            self.revise_table(table, collection, defined);
            let is_computed =
                |note: &PlanNote| defined.is_some() && is_about_generated_column(table, note);
            collection.notes.extend(appended.into_iter().filter(|note| !is_computed(note)));
        }
        let appended = plan.notes.split_off(self.native.notes.len().min(plan.notes.len()));
        plan.notes = wanted.notes;
        plan.notes.extend(self.describe_triggers());
        plan.notes.extend(self.describe_functions());
        self.describe_views(&mut plan.notes);
        for key in self.list_sequences() {
            if let Some(reason) = self.rejected.get(&(key.clone(), "sequence".to_owned())) {
                let note = PlanNote::new(NoteKind::Missing, format!("sequence {}", key.1), reason);
                plan.notes.push(note.advise(REWRITE));
            }
        }
        plan.notes.extend(appended);
        (plan.file_policies, plan.file_notes) = (wanted.file_policies, wanted.file_notes);
        plan.queries = wanted.queries;
        plan
    }

    fn revise_table(
        &self,
        table: &TableSchema,
        collection: &mut CollectionPlan,
        defined: Option<&CollectionPlan>,
    ) {
        let Some(defined) = defined else {
            let reason = self.rejected.get(&name_part(table, TABLE)).cloned().unwrap_or_default();
            let text =
                format!("it becomes a collection that SQL statements cannot alter: {reason}");
            let subject = format!("table {}.{}", table.schema, table.name);
            let note = PlanNote::new(NoteKind::Differs, subject, text).at(&table.place);
            return collection.notes.push(note.advise("change it with `aerodb collection`"));
        };
        // Indexes are built before the script is installed, so they need the names that it gives.
        collection.indexes.retain(|own| {
            defined.indexes.iter().all(|it| it["name"] != own["name"] && !is_same_index(it, own))
        });
        collection.indexes.extend(defined.indexes.iter().cloned());
        let sql_keys = self.list_sql_keys();
        // SQL and `/rest/v1` name such a table as the source does.
        let is_qualified = table.schema != "public";
        collection.notes.retain(|note| {
            let is_expression = note.kind == NoteKind::Missing
                && (note.subject.starts_with("column ") || note.subject.starts_with("check "))
                && !closes_access(note);
            let part = (key_of(table), note.subject.clone());
            let is_installed = (is_expression || sql_keys.contains(&part)) && self.has(&part);
            // These notes describe a collection that SQL does not define.
            let outdated = [
                "new documents without an ID",
                "the field is renamed to id_",
                "comparisons become case-sensitive",
                "the column is stored as a string, which a vector index",
                "the column is stored as a string; full-text search",
            ];
            let is_outdated = outdated.iter().any(|start| note.text.starts_with(start))
                || note.text.starts_with("new documents get sequential IDs")
                || (self.schema.has_all_grants
                    && note.text.starts_with("row-level security is disabled and nothing"))
                || (is_qualified && note.text.starts_with("renamed to"));
            let is_built = note
                .subject
                .strip_prefix("index ")
                .is_some_and(|name| defined.indexes.iter().any(|it| it["name"] == name));
            !is_installed && !is_outdated && !is_built
        });
        if !self.has(&name_part(table, ACCESS)) {
            let text = "the policies are created as native policies, which SQL statements cannot \
                        alter";
            let note = PlanNote::new(NoteKind::Differs, "policies", text).at(&table.place);
            collection.notes.push(note.advise("change them with `aerodb policy`"));
        }
    }

    pub(super) fn describe_triggers(&self) -> Vec<PlanNote> {
        let mut notes = Vec::new();
        for (table, trigger) in self.list_triggers() {
            let Some(reason) = self.rejected.get(&name_trigger(&table, trigger)) else { continue };
            let subject = format!("trigger {} on {}.{}", trigger.name, table.0, table.1);
            let guards_users = matches!(&trigger.action, TriggerAction::Function((schema, name))
                if table.0 == "auth"
                    && raises_error(self.schema, &tokenize(&format!("{schema:?}.{name:?}()"))));
            let note = if guards_users {
                let text = format!(
                    "THE TRIGGER CAN REJECT SIGN-UPS OR ACCOUNT CHANGES, but it is not migrated: \
                     {reason}"
                );
                PlanNote::new(NoteKind::Missing, subject, text)
                    .advise("keep `signup` off in the auth settings until you have replaced it")
            } else {
                PlanNote::new(NoteKind::Missing, subject, reason).advise(REWRITE)
            };
            notes.push(note.at(&trigger.place));
        }
        notes
    }

    pub(super) fn describe_functions(&self) -> Vec<PlanNote> {
        let (schema, mut notes) = (self.schema, Vec::new());
        let triggers = schema.tables.iter().flat_map(|table| &table.triggers);
        let triggers: Vec<_> =
            triggers.chain(schema.service_triggers.iter().map(|it| &it.1)).collect();
        let is_no_longer_served = |name: &String| {
            name != "public"
                && !schema.exposed_schemas.contains(name)
                && schema.served_schemas.iter().flatten().any(|it| it == name)
        };
        let has_services = schema.tables.iter().any(|it| it.schema == "auth" && it.name == "users");
        let mut has_callable = false;
        for function in schema.routines.iter().filter(|it| is_app_schema(&it.name.0)) {
            // An event trigger runs only for DDL, which the app does not send.
            if function.source.as_ref().is_some_and(|it| returns(&it.text, "event_trigger")) {
                continue;
            }
            let is_trigger =
                function.source.as_ref().is_some_and(|it| returns(&it.text, "trigger"));
            let action = TriggerAction::Function(function.name.clone());
            let place = function.source.as_ref().map_or("", |source| source.place.as_str());
            let subject = format!("function {}", function.name.1);
            if is_trigger && triggers.iter().all(|trigger| trigger.action != action) {
                // The source has the triggers on Supabase's tables, so the function is unused.
                if has_services {
                    continue;
                }
                let text = "no trigger calls this trigger function, so the dump may lack a trigger \
                            on auth.users or storage.objects";
                notes.push(PlanNote::new(NoteKind::Missing, subject, text).at(place).advise(
                    "add the output of `supabase db dump -s auth,storage`, or drop the function \
                     if it is unused",
                ));
            } else if let Some(reason) = self.rejected.get(&name_function(function)) {
                notes.push(
                    PlanNote::new(NoteKind::Missing, subject, reason).at(place).advise(REWRITE),
                );
            } else if !is_trigger && is_no_longer_served(&function.name.0) {
                let text = "`rpc` calls only the functions in exposed schemas";
                let note = PlanNote::new(NoteKind::Missing, subject, text).at(place);
                notes.push(note.advise(&format!("add `--expose-schema {}`", function.name.0)));
            } else {
                has_callable |= !is_trigger;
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
}

/// Whether a `CREATE FUNCTION` statement has this result type, which dumps write in quotes.
pub(in crate::definitions) fn returns(source: &str, result: &str) -> bool {
    tokenize(source).windows(2).any(|pair| pair[0].is("returns") && pair[1].name() == Some(result))
}
