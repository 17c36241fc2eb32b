//! The last phase of lenient reading: removes objects until the planner accepts the rest.
//!
//! Some problems show only in the complete model, such as a check that calls a skipped function.
//! Removing one object can break others, so the checks repeat until nothing more is removed.

use std::collections::BTreeSet;

use aerodb_engine::sql::SqlSchema;
use aerodb_sql::{FullName, SqlError, SqlResult};

use super::LenientReader;
use super::subject::{ObjectKind, StatementSubject};
use crate::commands::reader::DefinitionReader;
use crate::derivation::foreign_keys::check_key_targets;
use crate::derivation::records::describe_table;
use crate::derivation::row_constraints::lacks_native_form;
use crate::derivation::validate::{bind_expressions, check_storage};
use crate::model::plan::NoteSubject;
use crate::model::{CopyOnWrite, DefinitionModel, ModelTable, ValueSource};
use crate::planning::changes::{list_refusals, plan_changes};
use crate::planning::index_forms::choose_forms;
use crate::planning::stored_state::StoredState;
use crate::planning::{DefinitionError, DefinitionPlan};
use crate::rendering::quote_key;

fn check_table(
    (model, compiled): (&DefinitionModel, &SqlSchema),
    key: &FullName,
    table: &ModelTable,
) -> SqlResult<()> {
    check_storage(model, table)?;
    check_key_targets(model, key, table)?;
    bind_expressions(compiled, key, table, &describe_table(model, key, table))
}

/// A part of a table that is refused: its kind, its name, its SQL and the error.
type RefusedPart = (ObjectKind, String, String, SqlError);

/// Strips a table to its bare columns, and adds back each default, check, index and foreign key
/// that is valid. Returns the result and the refused parts. Fails if the bare columns are refused.
fn reduce_table(
    state: (&DefinitionModel, &SqlSchema),
    key: &FullName,
    table: &ModelTable,
) -> SqlResult<(ModelTable, Vec<RefusedPart>)> {
    let mut kept = table.clone();
    let mut refused = Vec::new();
    kept.checks.clear();
    kept.foreign_keys.clear();
    kept.indexes.clear();
    kept.columns.iter_mut().for_each(|column| column.source = ValueSource::Plain);
    check_table(state, key, &kept)?;
    let mut restore = |kind, name: &str, text: String, add: &dyn Fn(&mut ModelTable)| {
        let mut extended = kept.clone();
        add(&mut extended);
        match check_table(state, key, &extended) {
            Ok(()) => kept = extended,
            Err(error) => refused.push((kind, name.to_owned(), text, error)),
        }
    };
    for (at, column) in table.columns.iter().enumerate() {
        let text = match &column.source {
            ValueSource::Plain => continue,
            ValueSource::Default(expression) => format!("default {expression}"),
            ValueSource::Generated(expression) => format!("generated always as ({expression})"),
            ValueSource::Sequence(sequence) | ValueSource::Identity { sequence, .. } => {
                quote_key(sequence)
            }
        };
        let add = |it: &mut ModelTable| it.columns[at].source = column.source.clone();
        restore(ObjectKind::Column, &column.name, text, &add);
    }
    for check in &table.checks {
        let text = format!("check ({})", check.expression);
        restore(ObjectKind::Check, &check.name, text, &|it| it.checks.push(check.clone()));
    }
    for index in &table.indexes {
        let keys = index.keys.iter().map(|key| key.source.as_str());
        let text = keys.chain(index.condition.as_deref()).collect::<Vec<_>>().join(", ");
        restore(ObjectKind::Constraint, &index.name, text, &|it| it.indexes.push(index.clone()));
    }
    for foreign in &table.foreign_keys {
        let add = |it: &mut ModelTable| it.foreign_keys.push(foreign.clone());
        restore(ObjectKind::Constraint, &foreign.name, quote_key(&foreign.table), &add);
    }
    Ok((kept, refused))
}

impl LenientReader {
    /// Plans the change from `old`, without the objects that the planner refuses. Fails only for an
    /// error that concerns no single object.
    pub(crate) fn settle(
        &mut self,
        old: &StoredState<'_>,
    ) -> Result<DefinitionPlan, DefinitionError> {
        // This terminates, because every further iteration has removed something from the model.
        loop {
            let skipped_before = self.skipped.len();
            self.reader.collect_routines();
            self.reader.units = 0;
            self.reader.is_stale = true;
            let compiled = self.reader.compile()?.clone();
            self.remove_broken_code(&compiled);
            if self.skipped.len() == skipped_before {
                self.remove_invalid_parts(&compiled);
            }
            if self.skipped.len() == skipped_before {
                self.remove_untranslated(old, &compiled);
            }
            if self.skipped.len() > skipped_before {
                continue;
            }
            let mut reader = self.copy_settled();
            // The planner reports an error with the `origin` of its table, which is normally a
            // statement's index. Using the table's position instead identifies the table.
            for (at, table) in reader.model.objects.tables_mut().values_mut().enumerate() {
                table.origin = table.origin.map(|_| at);
                table.indexes.iter_mut().for_each(|it| it.origin = it.origin.map(|_| at));
            }
            let failure = match plan_changes(old, reader, None) {
                Ok(plan) => return Ok(plan),
                Err(failure) => failure,
            };
            let key = failure.statement.and_then(|at| self.reader.model.tables().keys().nth(at));
            let Some(key) = key.cloned() else { return Err(failure) };
            self.remove_row_constraints(&key, &failure.error);
            if self.skipped.len() == skipped_before {
                self.skip_table(&key, failure.error);
            }
        }
    }

    /// A copy of the reader in which the always-false placeholders of skipped policies count as
    /// ordinary policies, so that the planner accepts them.
    fn copy_settled(&self) -> DefinitionReader {
        let mut reader = self.reader.clone();
        let model = &mut reader.model;
        let policies =
            model.objects.tables_mut().values_mut().flat_map(|table| &mut table.policies);
        for policy in policies.chain(&mut model.file_policies) {
            policy.unknown = None;
            policy.place.clear();
        }
        reader
    }

    /// Removes a function or trigger from the model.
    pub(crate) fn remove_source(&mut self, source: &str) {
        self.reader.collect_routines();
        let model = &mut self.reader.model;
        model.functions.retain(|function| function.source != source);
        for triggers in model.triggers.values_mut().chain([&mut model.service_triggers]) {
            triggers.retain(|trigger| trigger.source != source);
        }
        self.reader.is_stale = true;
    }

    /// The `CREATE TRIGGER` statements of the model, after `collect_routines`.
    pub(crate) fn list_triggers(&self) -> Vec<String> {
        let model = &self.reader.model;
        let triggers = model.triggers.values().flatten().chain(&model.service_triggers);
        triggers.map(|trigger| trigger.source.clone()).collect()
    }

    /// Removes the views, functions and triggers that do not compile.
    fn remove_broken_code(&mut self, compiled: &SqlSchema) {
        if compiled.problems().is_empty() {
            return;
        }
        for (key, view) in self.reader.model.views().to_vec() {
            let Some(error) = compiled.find_view_problem(&key.schema, &key.name) else { continue };
            self.reader.model.objects.views_mut().remove(&key);
            self.skip(
                StatementSubject::new(ObjectKind::View, &key, ""),
                &view.query,
                error.clone(),
            );
        }
        let valid: BTreeSet<_> = compiled.catalog().functions().map(|it| it.source()).collect();
        let functions = self.reader.model.functions.iter().map(|it| it.source.clone());
        let mut sources: Vec<_> = functions.filter(|it| !valid.contains(it.as_str())).collect();
        sources.extend(self.list_triggers());
        for source in sources {
            let subject = StatementSubject::read(&source);
            let FullName { schema, name } = &subject.key;
            let object = match subject.kind {
                ObjectKind::Function => format!("function {schema}.{name}"),
                _ => format!("trigger {} on {schema}.{name}", subject.name),
            };
            if let Some(problem) = compiled.problems().iter().find(|it| it.object == object) {
                self.remove_source(&source);
                self.skip(subject, &source, problem.error.clone());
            }
        }
    }

    /// Removes the defaults, constraints and tables that cannot be stored or do not bind.
    fn remove_invalid_parts(&mut self, compiled: &SqlSchema) {
        let state = (&self.reader.model, compiled);
        let mut reduced = Vec::new();
        for (key, table) in self.reader.model.tables() {
            let is_affected = self.reader.revalidates_all
                || table.origin.is_some()
                || self.reader.revalidated.contains(key);
            if is_affected && check_table(state, key, table).is_err() {
                reduced.push((key.clone(), reduce_table(state, key, table)));
            }
        }
        for (key, result) in reduced {
            let (table, refused) = match result {
                Ok(found) => found,
                Err(error) => {
                    self.skip_table(&key, error);
                    continue;
                }
            };
            self.reader.model.objects.tables_mut().insert(key.clone(), table);
            for (kind, name, text, error) in refused {
                self.skip(StatementSubject::new(kind, &key, &name), &text, error);
            }
        }
    }

    /// Removes the policies, unique indexes and foreign keys that have no native form.
    fn remove_untranslated(&mut self, old: &StoredState<'_>, compiled: &CopyOnWrite<SqlSchema>) {
        let mut model = self.copy_settled().model;
        choose_forms(&old.model, &mut model, true);
        let plan = old.derive_variant(model, compiled);
        let mut policies = self.list_policies();
        for (source, note, error) in list_refusals(old, &plan) {
            let is_it = |key: &FullName| format!("{}.{}", key.schema, key.name) == source;
            let refused = policies.extract_if(.., |(key, policy)| {
                is_it(key)
                    && (note.subject == NoteSubject::Policy(policy.name.clone())
                        || note.subject == NoteSubject::Policies(key.name.clone()))
            });
            for (key, policy) in refused {
                self.skip_policy(&key, &policy, error.clone());
            }
            let mut tables = self.reader.model.objects.tables_mut().into_iter();
            let Some((key, table)) = tables.find(|(key, _)| is_it(key)) else { continue };
            let indexes = table
                .indexes
                .extract_if(.., |it| note.subject == NoteSubject::UniqueIndex(it.name.clone()));
            let mut names: Vec<_> = indexes.map(|it| it.name).collect();
            let keys = table
                .foreign_keys
                .extract_if(.., |it| note.subject == NoteSubject::ForeignKey(it.name.clone()));
            names.extend(keys.map(|it| it.name));
            let key = key.clone();
            for name in names {
                let subject = StatementSubject::new(ObjectKind::Constraint, &key, &name);
                self.skip(subject, "", error.clone());
            }
        }
    }

    /// Removes the constraints of a table that generated triggers would enforce.
    fn remove_row_constraints(&mut self, key: &FullName, error: &SqlError) {
        let model = &self.reader.model;
        let Some(mut table) = model.tables().get(key).cloned() else { return };
        let (removed, kept): (Vec<_>, Vec<_>) = table
            .indexes
            .iter()
            .cloned()
            .partition(|it| it.restricts_rows() && lacks_native_form(model, &table, it));
        table.indexes = kept;
        self.reader.model.objects.tables_mut().insert(key.clone(), table);
        for index in removed {
            let subject = StatementSubject::new(ObjectKind::Constraint, key, &index.name);
            self.skip(subject, "", error.clone());
        }
    }

    /// Removes a table with its triggers and sequences, and returns whether its IDs were integers.
    pub(crate) fn remove_table(&mut self, key: &FullName) -> bool {
        self.reader.collect_routines();
        let model = &mut self.reader.model;
        let collection = model.name_collection(key);
        let table = model.objects.tables_mut().remove(key);
        let has_integer_ids = table.is_some_and(|it| model.find_integer_id(&it).is_some());
        model.triggers.remove(&collection);
        self.reader.drop_owned_sequences(key, None);
        self.reader.is_stale = true;
        has_integer_ids
    }

    /// Leaves out a table. If its rows are copied anyway, keys can still reference them.
    pub(crate) fn skip_table(&mut self, key: &FullName, error: SqlError) {
        self.skip(StatementSubject::new(ObjectKind::Table, key, ""), "", error);
        let collection = self.reader.model.name_collection(key);
        let has_integer_ids = self.remove_table(key);
        if self.has_foreign_rows && key.schema == "public" && collection == key.name {
            self.reader.model.native_collections.insert(key.name.clone(), has_integer_ids);
        }
    }
}
