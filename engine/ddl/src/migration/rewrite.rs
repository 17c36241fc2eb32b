//! Plans the steps that adapt a table's existing rows to a changed definition.
//!
//! - A new constraint is verified against the rows.
//! - A new column is filled with its default.
//! - In a transaction, `ALTER COLUMN n TYPE text` converts each row in place; see `retyping`. In
//!   batches, it *moves* the values: it converts them into a temporary column, changes the
//!   definition, and copies them back.
//! - A new primary key copies the table; see `key_changes`.
//!
//! Renaming or dropping a column rewrites no rows; see `planning::column_edits`.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_engine::sql::{CONVERTED_COLUMN, FORMER_COLUMN};
use aerodb_proto::{SqlCheck, SqlColumn, SqlColumnSource, SqlForeignKey, SqlTableSchema};
use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::{apply_edits, list_row_references};
use aerodb_sql::{FullName, SourcePosition, SqlError, SqlResult, SqlState};

use super::enum_labels::list_label_actions;
use super::key_changes::KeyChange;
use super::retyping::{check_conversion, list_retyping_actions};
use super::{
    MigrationPlanner, PlacedStatement, RowSelection, StepAction, TemporaryColumn, eat_table_head,
};
use crate::commands::type_changes::LabelRename;
use crate::derivation::foreign_keys::render_violation;
use crate::derivation::partitions::list_partition_checks;
use crate::derivation::records::describe_table;
use crate::derivation::row_constraints::list_conflicts;
use crate::model::column_edits::ColumnEdit;
use crate::model::{DefinitionModel, ModelTable};
use crate::planning::column_edits::{follow_column, reads_column};
use crate::planning::rewrites::{
    changes_id_counter, keeps_ids, list_new_keys, recollates_constraint,
};
use crate::planning::stored_state::StoredState;
use crate::rendering::{quote_always, quote_key};
use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::tokenize;

/// A change of a column's type, which moves its values.
pub(super) struct ColumnConversion {
    pub(super) column: String,
    /// The expression that computes the new value.
    pub(super) expression: String,
}

impl ColumnConversion {
    /// Recognizes an `ALTER TABLE` whose only action changes the type of a column.
    pub(super) fn read(text: &str) -> Option<Self> {
        let tokens = tokenize(text);
        let mut cursor = StatementCursor::new(text, &tokens);
        if !eat_table_head(&mut cursor) {
            return None;
        }
        cursor.eat_any(&["alter column", "alter"])?;
        let column = cursor.read_name().ok()?;
        cursor.eat_any(&["set data type", "type"])?;
        cursor.take_until(&["using", ","]);
        let expression = if cursor.eat("using") {
            cursor.take_until(&[","]).to_owned()
        } else {
            quote_always(&column)
        };
        cursor.is_done().then_some(Self { column, expression })
    }
}

/// A table before or after a statement.
pub(super) struct TableState {
    pub(super) key: FullName,
    pub(super) table: ModelTable,
    pub(super) record: SqlTableSchema,
    /// The columns that have a composite type.
    composites: Vec<String>,
}

impl TableState {
    pub(super) fn find(model: &DefinitionModel, collection: &str) -> Option<Self> {
        let (key, table) = model.find_stored_in(collection)?;
        let record = describe_table(model, key, table);
        let composites = table.columns.iter().filter(|it| model.is_composite(&it.column_type));
        let composites = composites.map(|it| it.name.clone()).collect();
        Some(Self { key: key.clone(), table: table.clone(), record, composites })
    }

    pub(super) fn find_column(&self, name: &str) -> Option<&SqlColumn> {
        self.record.columns.iter().find(|column| column.name == name)
    }

    fn list_valid_checks(&self) -> Vec<&SqlCheck> {
        let is_valid = |check: &&SqlCheck| {
            !self.table.checks.iter().any(|it| it.is_unvalidated && it.name == check.name)
        };
        self.record.checks.iter().filter(is_valid).collect()
    }

    pub(super) fn select(&self, filter: String) -> RowSelection {
        let key = self.record.primary_key.first().map(|name| quote_always(name));
        let table = quote_key(&self.key);
        let alias = quote_always(&self.key.name);
        RowSelection { table, alias, key, is_key_text: has_text_key(&self.record), filter }
    }

    pub(super) fn update(&self, assignments: &str, filter: String) -> StepAction {
        let head = format!("update {} set {assignments}", quote_key(&self.key));
        StepAction::Write { rows: self.select(filter), head, fires_triggers: false }
    }

    /// Stores each row again, which computes its generated columns.
    pub(super) fn recompute_rows(&self) -> StepAction {
        let is_computed = |column: &&SqlColumn| {
            matches!(column.source(), SqlColumnSource::Identity | SqlColumnSource::Generated)
        };
        // Any assignable column will do for an update that changes no value.
        let column = self.record.columns.iter().min_by_key(is_computed);
        let name = quote_always(column.map_or("", |it| it.name.as_str()));
        self.update(&format!("{name} = {name}"), "true".to_owned())
    }

    /// A step that fails with the given error if a row matches `filter`.
    pub(super) fn verify(&self, filter: String, sqlstate: SqlState, message: String) -> StepAction {
        let message = format!("table \"{}\": {message}", self.key.name);
        StepAction::Verify { rows: self.select(filter), sqlstate: sqlstate.to_string(), message }
    }

    /// Verifies the checks that are `NOT VALID`, which a row must satisfy to be stored again.
    pub(super) fn verify_unvalidated(&self) -> Vec<StepAction> {
        let checks = self.table.checks.iter().filter(|check| check.is_unvalidated);
        checks
            .map(|check| self.verify_check(&check.name, &check.expression, str::to_owned))
            .collect()
    }

    /// `select_rows` turns a condition on the table's columns into one on the stored rows.
    fn verify_check(
        &self,
        name: &str,
        expression: &str,
        select_rows: impl Fn(&str) -> String,
    ) -> StepAction {
        let mut message = format!("check constraint \"{name}\" is violated by some row");
        if self.table.checks.iter().any(|check| check.is_unvalidated && check.name == name) {
            message += "; this change stores every row again, so drop the constraint first and \
                        add it again as NOT VALID";
        }
        let filter = select_rows(&format!("({expression}) is false"));
        self.verify(filter, sqlstate::CHECK_VIOLATION, message)
    }

    /// Verifies the rows as they will be once `column` has the value `converted`. A violation that
    /// is found after the values have moved would leave the migration unfinished.
    fn verify_conversion(&self, column: &SqlColumn, converted: &str) -> Vec<StepAction> {
        let items = self.record.columns.iter().map(|other| {
            let name = quote_always(&other.name);
            if other.name == column.name { format!("{converted} as {name}") } else { name }
        });
        let items = items.collect::<Vec<_>>().join(", ");
        let alias = quote_always(&self.key.name);
        let select_rows =
            |condition: &str| format!("(select {condition} from (select {items}) {alias})");
        let mut actions = Vec::new();
        let valid = self.list_valid_checks();
        for check in &self.record.checks {
            if valid.contains(&check) && !reads_column(&check.expression, &column.name) {
                continue;
            }
            let expression = requalify(&check.expression, &alias);
            actions.push(self.verify_check(&check.name, &expression, select_rows));
        }
        if column.not_null {
            let message = format!("column \"{}\" contains null values", column.name);
            actions.push(self.verify(
                format!("num_nulls({converted}) = 1"),
                sqlstate::NOT_NULL_VIOLATION,
                message,
            ));
        }
        actions
    }

    /// Verifies the foreign keys to `column`, as it will be once `expression` has converted it.
    fn verify_referrers(
        &self,
        model: &DefinitionModel,
        column: &SqlColumn,
        expression: &str,
    ) -> Vec<StepAction> {
        let mut actions = Vec::new();
        // Without `USING`, a value of these types either stays equal or fails to convert.
        let exact_types = ["smallint", "integer", "bigint", "text", "character varying", "uuid"];
        let former_type = self.find_column(&column.name).map_or("", |it| it.sql_type.as_str());
        if expression == quote_always(&column.name)
            && exact_types.iter().any(|name| former_type.starts_with(name))
        {
            return actions;
        }
        let render_item = |name: &String| {
            let quoted = quote_always(name);
            if *name == column.name {
                format!("({expression})::{} as {quoted}", column.sql_type)
            } else {
                quoted
            }
        };
        let collection = model.name_collection(&self.key);
        for referrer in self.record.referenced_by.iter().filter_map(|it| Self::find(model, it)) {
            for key in &referrer.record.foreign_keys {
                if key.collection != collection || !key.referenced.contains(&column.name) {
                    continue;
                }
                let items: Vec<_> = key.referenced.iter().map(render_item).collect();
                let target = format!("(select {} from {})", items.join(", "), quote_key(&self.key));
                let filter = render_violation(&referrer.table, key, &referrer.key.name, &target);
                let message = format!("foreign key \"{}\" is violated by some row", key.name);
                actions.push(referrer.verify(filter, sqlstate::FOREIGN_KEY_VIOLATION, message));
            }
        }
        actions
    }

    fn verify_key(&self, key: &SqlForeignKey) -> Option<StepAction> {
        let declared = self.table.foreign_keys.iter().find(|it| it.name == key.name)?;
        let message = format!("foreign key \"{}\" is violated by some row", key.name);
        let filter =
            render_violation(&self.table, key, &self.key.name, &quote_key(&declared.table));
        Some(self.verify(filter, sqlstate::FOREIGN_KEY_VIOLATION, message))
    }

    /// Verifies the foreign keys that reference a partitioned table.
    pub(super) fn verify_keys_to_partitioned(&self, model: &DefinitionModel) -> Vec<StepAction> {
        let is_affected = |key: &&SqlForeignKey| {
            model.find_stored_in(&key.collection).is_some_and(|(_, it)| it.is_partitioned())
        };
        self.record
            .foreign_keys
            .iter()
            .filter(is_affected)
            .filter_map(|key| self.verify_key(key))
            .collect()
    }

    /// Like [`Self::verify_constraints`], for those between rows that no native index enforces.
    pub(super) fn verify_conflicts(&self, known: Option<&Self>) -> Vec<StepAction> {
        let known = known.map(|it| &it.table);
        let conflicts = list_conflicts(&self.key, &self.table, &self.composites, known).into_iter();
        conflicts
            .map(|(sqlstate, message, filter)| self.verify(filter, sqlstate, message))
            .collect()
    }

    /// Verifies the constraints that are new since `known`, the table's earlier state. Without one,
    /// verifies all constraints.
    pub(super) fn verify_constraints(&self, known: Option<&Self>) -> Vec<StepAction> {
        let mut actions = Vec::new();
        for column in &self.record.columns {
            let name = &column.name;
            let is_known = known.and_then(|it| it.find_column(name)).is_some_and(|it| it.not_null);
            // The rows of partitions are not copied for a new primary key, which would find a null.
            let is_copied =
                self.record.primary_key.contains(name) && !self.table.is_in_partition_tree();
            if column.not_null && !is_known && !is_copied {
                let message = format!("column \"{name}\" contains null values");
                let mut filter = format!("{} is null", quote_always(name));
                // Once the column is `NOT NULL`, a stored `NULL` reads as the JSON value.
                if matches!(column.sql_type.as_str(), "json" | "jsonb") {
                    filter = format!("({filter} or {}::text = 'null')", quote_always(name));
                }
                actions.push(self.verify(filter, sqlstate::NOT_NULL_VIOLATION, message));
            }
        }
        let keys = list_new_keys(known.map(|it| &it.record), &self.record);
        actions.extend(keys.filter_map(|key| self.verify_key(key)));
        actions.extend(self.verify_conflicts(known));
        let known = known.map(Self::list_valid_checks).unwrap_or_default();
        for check in self.list_valid_checks().into_iter().filter(|it| !known.contains(it)) {
            actions.push(self.verify_check(&check.name, &check.expression, str::to_owned));
        }
        actions
    }
}

/// Replaces the qualifier of each qualified column in `expression` by `alias`.
fn requalify(expression: &str, alias: &str) -> String {
    let references = list_row_references(expression).into_iter().flatten();
    let edits = references.filter_map(|it| Some((it.qualifier?, alias.to_owned())));
    apply_edits(expression, edits.collect())
}

/// Whether the first column of a table's primary key is text.
pub(super) fn has_text_key(table: &SqlTableSchema) -> bool {
    let key = table.columns.iter().find(|it| table.primary_key.first() == Some(&it.name));
    key.is_some_and(|it| it.sql_type == "text" || it.sql_type.starts_with("character varying"))
}

pub(super) fn refuse_rewrite(reason: String, position: SourcePosition) -> SqlError {
    let mut error = SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, reason);
    error.position = Some(position);
    error
}

/// Whether the steps of [`MigrationPlanner::plan_rewrite`] can make the change.
pub(super) fn can_rewrite(
    old: &TableState,
    new: &TableState,
    conversion: Option<&ColumnConversion>,
) -> bool {
    // The steps match columns by name, so they would take a renamed column for an added one.
    if new.table.column_edits.iter().any(|edit| matches!(edit, ColumnEdit::Rename { .. })) {
        return false;
    }
    let is_supported = |before: &SqlColumn| {
        let after = new.find_column(&before.name);
        if after.is_some_and(|after| recollates_constraint(&new.table, before, after)) {
            return false;
        }
        let is_stored_alike =
            after.is_none_or(|after| after.stores_integer_id == before.stores_integer_id);
        // Only an ordinary column can move: not a generated one, an identity or a key.
        if conversion.is_some_and(|it| it.column == before.name) {
            let is_reference =
                old.table.foreign_keys.iter().any(|it| it.columns.contains(&before.name));
            return matches!(before.source(), SqlColumnSource::Plain | SqlColumnSource::Default)
                && !old.record.primary_key.contains(&before.name)
                && before.field.is_empty()
                && !(is_reference && after.is_some());
        }
        is_stored_alike
            && after.is_none_or(|after| {
                after.sql_type == before.sql_type
                    && !new.table.rewritten_columns.contains(&before.name)
                    && follow_column(&new.table.column_edits, &before.name).is_some()
            })
    };
    keeps_ids(&old.record, &new.record)
        && old.table.is_partitioned() == new.table.is_partitioned()
        && !changes_id_counter(&old.record, &new.record)
        && [CONVERTED_COLUMN, FORMER_COLUMN].iter().all(|name| new.find_column(name).is_none())
        && old.record.columns.iter().all(is_supported)
}

impl MigrationPlanner<'_, '_> {
    /// Plans one statement that changes the rows of a populated table.
    pub(super) fn plan_rewrite(&mut self, statement: PlacedStatement) -> SqlResult<()> {
        let mut plan = self.plan(std::slice::from_ref(&statement))?;
        // Pinning the stored form of integer columns may make the rewrite unnecessary.
        let forms = self.list_form_statements(&plan, statement.1)?;
        if !forms.is_empty() {
            let mut combined = forms.clone();
            combined.push(statement.clone());
            plan = self.plan(&combined)?;
            if self.list_rewrites(&plan).is_empty() {
                return self.push_plan(combined, &plan);
            }
            self.flush(forms)?;
            plan = self.plan(std::slice::from_ref(&statement))?;
        }
        let mut rewrites = self.list_rewrites(&plan);
        // The steps for a partitioned table cover its partitions.
        let changes = plan.collections.iter();
        let parents: BTreeMap<_, _> = changes
            .filter_map(|it| {
                Some((&it.name, &it.table.as_ref()?.partition_of.as_ref()?.collection))
            })
            .collect();
        let rewritten: BTreeSet<_> = rewrites.iter().map(|(name, _)| name.clone()).collect();
        rewrites.retain(|(name, _)| {
            parents.get(name).is_none_or(|parent| !rewritten.contains(*parent))
        });
        let Some((collection, _)) = rewrites.pop() else {
            return self.push_plan(vec![statement], &plan);
        };
        let (text, position) = statement;
        let stored = StoredState::load(self.catalog).map_err(|failure| failure.error)?;
        let mut reader = stored.start_reader();
        reader.origin = Some(0);
        let derivation = stored.derivation;
        let model = &derivation.model;
        reader.apply(&text)?;
        if StatementCursor::new(&text, &tokenize(&text)).is_at("alter domain") {
            // A table that is empty now can have rows when the steps run.
            let changes = plan.collections.iter().filter(|it| it.requires_empty.is_some());
            let collections = changes.map(|change| &change.name);
            for action in list_domain_actions(text, collections, model, &reader.model) {
                self.push(position, action);
            }
            return self.commit(&plan);
        }
        let rewritten: Vec<_> = rewritten.iter().map(String::as_str).collect();
        if let Some(actions) =
            self.list_partition_actions(&text, [model, &reader.model], &rewritten)?
        {
            for action in actions {
                self.push(position, action);
            }
            return self.commit(&plan);
        }
        if let Some(rename) = LabelRename::read(&text) {
            let changes = plan.collections.iter().filter(|it| it.requires_empty.is_some());
            let tables: Option<Vec<_>> =
                changes.map(|it| TableState::find(&reader.model, &it.name)).collect();
            if let Some(actions) = tables.and_then(|it| list_label_actions(&text, &rename, &it)) {
                for action in actions {
                    self.push(position, action);
                }
                return self.commit(&plan);
            }
        }
        let states =
            TableState::find(model, &collection).zip(TableState::find(&reader.model, &collection));
        let conversion = ColumnConversion::read(&text);
        // The remaining strategies work only if no second table needs a rewrite.
        if rewrites.is_empty()
            && let Some((old, new)) = &states
            && !new.table.is_in_partition_tree()
        {
            let change =
                KeyChange { old, new, model: &reader.model, conversion: conversion.as_ref() };
            if self.plan_key_change(&(text.clone(), position), &change)? {
                return Ok(());
            }
        }
        let is_recreated = plan.collections.iter().any(|it| it.is_recreated);
        // Only `list_partition_actions` verifies bounds.
        let changes_partitions = !list_partition_checks(model, &reader.model).is_empty();
        let is_possible = rewrites.is_empty() && !is_recreated && !changes_partitions;
        let states =
            states.filter(|(old, new)| is_possible && can_rewrite(old, new, conversion.as_ref()));
        let mut key_checks = Vec::new();
        if let Some((old, new)) = &states
            && let Some(ColumnConversion { column, expression }) = &conversion
            && let Some(column) = new.find_column(column)
        {
            key_checks = old.verify_referrers(model, column, expression);
        }
        if let Some(((old, _), conversion)) = states.as_ref().zip(conversion.as_ref())
            && self.inputs.is_transaction
        {
            check_conversion(derivation.compiled.catalog(), &old.key, conversion)?;
        }
        let actions = states.and_then(|(old, new)| match &conversion {
            Some(conversion) if self.inputs.is_transaction => {
                list_retyping_actions(text.clone(), &old, &new, conversion)
            }
            Some(conversion) => list_move_actions(text.clone(), &old, &new, conversion),
            None => Some(list_fill_actions(text.clone(), &old, &new)),
        });
        // Without a strategy, the statement succeeds only if the table is empty.
        let Some(actions) = actions else { return self.push_plan(vec![(text, position)], &plan) };
        for action in key_checks.into_iter().chain(actions) {
            self.push(position, action);
        }
        self.commit(&plan)
    }
}

pub(super) fn define(text: Option<String>, temporary: Option<TemporaryColumn>) -> StepAction {
    StepAction::Define { statements: text.into_iter().collect(), is_rewrite: true, temporary }
}

/// The steps for a new constraint of a domain, which any number of tables can use. As in
/// [`list_fill_actions`], the rows are verified before and after the definition.
fn list_domain_actions<'c>(
    text: String,
    collections: impl Iterator<Item = &'c String>,
    before: &DefinitionModel,
    after: &DefinitionModel,
) -> Vec<StepAction> {
    let mut verifications = Vec::new();
    for collection in collections {
        let old = TableState::find(before, collection);
        if let Some(new) = TableState::find(after, collection) {
            verifications.extend(new.verify_constraints(old.as_ref()));
        }
    }
    let mut actions = verifications.clone();
    actions.push(define(Some(text), None));
    actions.extend(verifications);
    actions
}

/// The steps for added columns and new constraints.
fn list_fill_actions(text: String, old: &TableState, new: &TableState) -> Vec<StepAction> {
    let added = new.record.columns.iter().filter(|it| old.find_column(&it.name).is_none());
    let verifications = new.verify_constraints(Some(old));
    // Violations are found before the constraint refuses updates of those rows. The second pass
    // covers the rows that were written in between.
    let mut actions = if added.clone().count() == 0 { verifications.clone() } else { Vec::new() };
    let filled = added.filter(|column| column.source() != SqlColumnSource::Plain);
    let filled: Vec<_> = filled.map(|column| quote_always(&column.name)).collect();
    if !filled.is_empty() {
        actions.extend(old.verify_unvalidated());
    }
    actions.push(define(Some(text), None));
    if !filled.is_empty() {
        let assignments: Vec<_> = filled.iter().map(|it| format!("{it} = default")).collect();
        let missing: Vec<_> = filled.iter().map(|it| format!("{it} is null")).collect();
        actions.push(new.update(&assignments.join(", "), missing.join(" or ")));
    }
    actions.extend(verifications);
    actions
}

/// The steps that move values through a temporary column, which can run in batches.
fn list_move_actions(
    text: String,
    old: &TableState,
    new: &TableState,
    ColumnConversion { column, expression }: &ColumnConversion,
) -> Option<Vec<StepAction>> {
    let target = new.find_column(column)?;
    let temporary = TemporaryColumn {
        collection: new.table.name_collection(&new.key),
        name: CONVERTED_COLUMN.to_owned(),
        sql_type: target.sql_type.clone(),
        stores_integer_id: target.stores_integer_id,
        vacated: CONVERTED_COLUMN.to_owned(),
    };
    let source = quote_always(CONVERTED_COLUMN);
    let name = quote_always(&target.name);
    let converted = format!("({expression})::{}", target.sql_type);
    // This is never true. It raises the error of a value that cannot be converted.
    let converts = format!("length(({converted})::text) < 0");
    let message = format!("column {name} cannot be converted");
    let mut actions = vec![old.verify(converts, sqlstate::DATA_EXCEPTION, message)];
    actions.extend(new.verify_conversion(target, &converted));
    let converting = TemporaryColumn { vacated: target.name.clone(), ..temporary.clone() };
    actions.extend([
        define(None, Some(converting)),
        old.update(&format!("{source} = ({expression}), {name} = null"), "true".to_owned()),
    ]);
    // `IS NOT NULL` is false for a composite value with a null field.
    let has_value = if new.composites.contains(&target.name) {
        format!("num_nulls({source}) = 0")
    } else {
        format!("{source} is not null")
    };
    actions.extend([
        define(Some(text), Some(temporary)),
        new.update(&format!("{name} = {source}, {source} = null"), has_value),
        define(None, None),
    ]);
    // Generated values must be computed under the final definition, also in the rows that had no
    // value to move.
    if new.record.columns.iter().any(|it| it.source() == SqlColumnSource::Generated) {
        actions.push(new.recompute_rows());
    }
    actions.extend(new.verify_constraints(None));
    Some(actions)
}
