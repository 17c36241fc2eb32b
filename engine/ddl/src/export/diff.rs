//! Generates the migration script that turns one catalog into another. Objects are matched by name,
//! so a rename becomes a drop and a creation. Only renamed enums are detected.
//!
//! `ObjectKind` is ordered by creation: roles, schemas, types, sequences, tables, functions and
//! views, followed by their parts, such as constraints, indexes, policies and privileges.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_sql::{FullName, SqlResult};

use super::column_diff::{ColumnDiff, diff_columns};
use super::comments::{ReplacedParts, diff_comments};
use super::objects::{ObjectKind, SchemaObject, list_objects};
use super::routines::list_fixed_parts;
use super::{compile_schema, join_statements, load_model};
use crate::commands::script::classify_script;
use crate::model::table_parts::ForeignKey;
use crate::model::{DefinitionModel, describe_key};
use crate::planning::{StoredCatalog, apply_plan, plan_statements};
use crate::rendering::{quote_key, quote_name, quote_string, render_custom_defaults};

/// A migration, and what its author has to check.
#[derive(Debug, Default)]
pub struct SchemaDiff {
    /// Empty if the catalogs have the same objects.
    pub script: String,
    /// Lost data, and changes that the script does not make.
    pub warnings: Vec<String>,
}

/// An object's kind, its schema and name, and its *detail*. For a part of a table, the name is the
/// table's, and the detail is the part's own name. For a function, the detail is its signature.
type ObjectIdentity<'o> = (ObjectKind, &'o FullName, &'o str);

/// What happens to an object that both catalogs have.
enum ObjectChange {
    /// The object stays, and these statements update it. They are empty if it is unchanged.
    Alter(Vec<String>),
    /// The object is dropped and created again.
    Replace,
}

/// The two catalogs that are compared, and the results so far.
struct CatalogPair<'m> {
    old: &'m DefinitionModel,
    new: &'m DefinitionModel,
    /// The column changes of each table that both catalogs have.
    tables: BTreeMap<&'m FullName, ColumnDiff>,
    replaced: ReplacedParts,
    warnings: Vec<String>,
}

/// The statements that change the definitions of `from` to those of `to`. What they leave out,
/// such as settings, is found by [`describe_remainder`](super::describe_remainder).
pub fn diff_catalogs(from: &StoredCatalog, to: &StoredCatalog) -> SqlResult<SchemaDiff> {
    let new = &load_model(to)?;
    let mut statements = list_enum_renames(&load_model(from)?, new);
    let from = &apply_renames(from, &statements)?;
    let old = &load_model(from)?;
    // A materialized view is listed as both a table and a view, and is compared as a view.
    let tables = old.tables().iter().filter(|(key, _)| !old.views().contains_key(key));
    let tables = tables.filter_map(|(key, table)| {
        Some((key, diff_columns(new, key, table, new.tables().get(key)?)))
    });
    let mut pair = CatalogPair {
        old,
        new,
        tables: tables.collect(),
        replaced: ReplacedParts::new(),
        warnings: Vec::new(),
    };
    let extensions = new.extensions.difference(&old.extensions);
    statements.extend(
        extensions.map(|name| format!("create extension if not exists {}", quote_name(name))),
    );
    let old_objects = list_objects(old, compile_schema(from)?.catalog())?;
    let compiled = compile_schema(to)?;
    let new_objects = list_objects(new, compiled.catalog())?;
    statements.extend(pair.list_statements(&old_objects, &new_objects));
    statements.extend(diff_comments(old, new, compiled.catalog(), &pair.replaced)?);

    // The script states the privileges of its new objects, to which defaults must add nothing.
    let defaults = render_custom_defaults(new, "grant");
    let creates_objects = statements.iter().any(|it| it.starts_with("create "))
        || new.sequences().keys().any(|key| !old.sequences().contains_key(key));
    if creates_objects || defaults != render_custom_defaults(old, "grant") {
        statements = [render_custom_defaults(old, "revoke"), statements, defaults].concat();
    }

    // A function's body can use objects that the script creates later.
    let mut functions = new_objects.iter().filter(|object| object.kind == ObjectKind::Function);
    if functions.any(|function| statements.contains(&function.create[0])) {
        statements.insert(0, "set check_function_bodies = off".to_owned());
    }
    Ok(SchemaDiff { script: join_statements(&statements), warnings: pair.warnings })
}

/// An enum counts as renamed if a new one in its schema has the same labels. A wrong guess is
/// harmless, because the rest of the diff starts from its result.
fn list_enum_renames(old: &DefinitionModel, new: &DefinitionModel) -> Vec<String> {
    let mut added: Vec<_> = new
        .enums()
        .iter()
        .filter(|(key, _)| !old.has_type(key) && !old.has_relation(key))
        .collect();
    let mut statements = Vec::new();
    for (key, labels) in old.enums().iter().filter(|(key, _)| !new.has_type(key)) {
        let position =
            added.iter().position(|(to, same)| to.schema == key.schema && *same == labels);
        if let Some(position) = position {
            let (FullName { name, .. }, _) = added.remove(position);
            statements.push(format!(
                "alter type {} rename to {}",
                quote_key(key),
                quote_name(name)
            ));
        }
    }
    statements
}

fn apply_renames(stored: &StoredCatalog, renames: &[String]) -> SqlResult<StoredCatalog> {
    if renames.is_empty() {
        return Ok(stored.clone());
    }
    let script = join_statements(renames);
    let plan =
        plan_statements(stored, &classify_script(&script)?).map_err(|failure| failure.error)?;
    Ok(apply_plan(stored, &plan))
}

impl CatalogPair<'_> {
    /// Orders the migration: drops in reverse dependency order, then creations and alterations in
    /// dependency order, and finally the drops of types and sequences that columns used until then.
    /// Both lists are sorted by dependency, and so are the variants of `ObjectKind`.
    fn list_statements(&mut self, old: &[SchemaObject], new: &[SchemaObject]) -> Vec<String> {
        // Decide for each old object whether it is altered in place or dropped.
        let wanted: BTreeMap<_, _> = new.iter().map(|it| (it.identity(), it)).collect();
        let mut alterations = BTreeMap::<ObjectIdentity<'_>, _>::new();
        let mut dropped: Vec<&SchemaObject> = Vec::new();
        for object in old {
            let change = wanted.get(&object.identity()).map(|new| self.compare(object, new));
            match change {
                Some(ObjectChange::Alter(statements)) if !self.must_recreate(object, &dropped) => {
                    alterations.insert(object.identity(), statements);
                }
                _ => dropped.push(object),
            }
        }

        // Emit the drops, dependents first.
        let mut statements = Vec::new();
        let mut final_drops = Vec::new();
        let dropped_tables = dropped.iter().filter(|it| matches!(it.kind, ObjectKind::Table));
        let dropped_tables: BTreeSet<_> = dropped_tables.map(|table| &table.key).collect();
        for object in old.iter().rev() {
            if alterations.contains_key(&object.identity()) {
                if object.kind == ObjectKind::Table
                    && let Some(table) = self.tables.get(&object.key)
                {
                    statements.extend(table.removals.clone());
                }
            } else if is_table_prerequisite(object) && !wanted.contains_key(&object.identity()) {
                // It can be in use until the tables are altered.
                final_drops.extend(object.drop.clone());
            } else if !dropped_tables.contains(&object.key) || !is_dropped_with_table(object) {
                statements.extend(object.drop.clone());
            }
        }

        // Alter the objects that have stayed, and create the others.
        for object in new {
            let altered = alterations.remove(&object.identity());
            statements.extend(altered.unwrap_or_else(|| object.create.clone()));
        }
        statements.extend(final_drops);

        self.warn_about_lost_data(&dropped_tables);
        self.warn_about_values();
        self.note_replaced(&dropped);
        statements
    }

    /// Warns of each table and column that the script drops.
    fn warn_about_lost_data(&mut self, dropped_tables: &BTreeSet<&FullName>) {
        let columns = self.tables.iter().flat_map(|(key, table)| {
            table.dropped.iter().map(move |name| format!("column {name} of {}", describe_key(key)))
        });
        let lost =
            dropped_tables.iter().map(|key| format!("table {}", describe_key(key))).chain(columns);
        self.warnings.extend(lost.map(|what| {
            format!("{what} is dropped with its data; if it was renamed, use RENAME instead")
        }));
    }

    /// Records the objects and columns that are dropped, whose comments must be set again.
    fn note_replaced(&mut self, dropped: &[&SchemaObject]) {
        for object in dropped {
            if is_whole_object(object) {
                self.replaced.insert((object.key.clone(), None));
            } else if !object.detail.is_empty() {
                self.replaced.insert((object.key.clone(), Some(object.detail.clone())));
            }
        }
        for (&key, table) in &self.tables {
            self.replaced.extend(table.replaced.iter().map(|it| (key.clone(), Some(it.clone()))));
            if table.changes_key {
                self.replaced.insert((key.clone(), None));
            }
        }
    }

    /// Warns of changes that can alter data. The diff cannot reproduce a `USING` clause or a
    /// rename, because a catalog does not record the statements that led to it.
    fn warn_about_values(&mut self) {
        for (key, table) in &self.tables {
            for name in &table.converted {
                self.warnings.push(format!(
                    "column {name} of {} gets a new type or generation expression, which can \
                     change or reject its values; check the statement and its USING clause",
                    describe_key(key)
                ));
            }
        }
        for (key, sequence) in self.old.sequences() {
            let loses_owner = sequence.owner.as_ref().is_some_and(|(table, column)| {
                self.new.tables().get(table).is_none_or(|it| it.find_column(column).is_none())
            });
            if !loses_owner && !self.new.sequences().contains_key(key) {
                self.warnings.push(format!(
                    "sequence {} no longer exists; if it was renamed, use RENAME to keep its value",
                    describe_key(key)
                ));
            }
        }
    }

    /// Decides how to change an object that both catalogs have. An unchanged one gets no
    /// statements.
    fn compare(&mut self, old: &SchemaObject, new: &SchemaObject) -> ObjectChange {
        let key = &new.key;

        // `None` means that the object cannot be altered in place.
        let statements = match new.kind {
            ObjectKind::Table => self.tables.get(key).map(|table| table.changes.clone()),
            _ if list_lines(old).eq(list_lines(new)) => Some(Vec::new()),
            ObjectKind::Function => {
                // `CREATE OR REPLACE` works only if the result type and the number of defaults
                // stay.
                let is_alike = list_fixed_parts(&old.create[0]) == list_fixed_parts(&new.create[0]);
                is_alike.then(|| new.create.clone())
            }
            ObjectKind::Role => {
                let is_inheriting = self.new.roles.get(&key.name).inherits;
                let option = if is_inheriting { "inherit" } else { "noinherit" };
                let bypass = match (
                    self.old.roles.get(&key.name).bypasses_policies,
                    self.new.roles.get(&key.name).bypasses_policies,
                ) {
                    (false, true) => " bypassrls",
                    (true, false) => " nobypassrls",
                    _ => "",
                };
                let login = match (
                    self.old.roles.get(&key.name).can_log_in,
                    self.new.roles.get(&key.name).can_log_in,
                ) {
                    (false, true) => " login",
                    (true, false) => " nologin",
                    _ => "",
                };
                let mut statement =
                    format!("alter role {} {option}{bypass}{login}", quote_name(&key.name));
                let limit = self.new.roles.get(&key.name).show_connection_limit();
                if limit != self.old.roles.get(&key.name).show_connection_limit() {
                    statement += &format!(" connection limit {limit}");
                }
                Some(vec![statement])
            }
            ObjectKind::Sequence => self.new.sequences().get(key).map(|it| {
                let name = quote_key(key);
                let start = it.start;
                let step = it.increment;
                let mut statement =
                    format!("alter sequence {name} start with {start} increment by {step}");
                let type_name = self.new.find_sequence_type(key);
                if type_name != self.old.find_sequence_type(key) {
                    statement += &format!(" as {type_name}");
                }
                let minimum = *self.new.find_sequence_range(key).start();
                if minimum != *self.old.find_sequence_range(key).start() {
                    statement += &format!(" minvalue {minimum}");
                }
                vec![statement]
            }),
            ObjectKind::Type if self.old.composite_types().contains_key(key) => None,
            // An enum, domain or collation is never replaced, because that would drop its columns.
            ObjectKind::Type | ObjectKind::Collation => {
                Some(self.render_added_labels(key).unwrap_or_else(|| {
                    let what = new.describe();
                    self.warnings.push(format!("{what} has changed; add the statements for it"));
                    Vec::new()
                }))
            }
            _ => None,
        };
        statements.map_or(ObjectChange::Replace, ObjectChange::Alter)
    }

    /// Returns `ALTER TYPE ... ADD VALUE` statements, or `None` unless the type is an enum that has
    /// only gained labels.
    fn render_added_labels(&self, key: &FullName) -> Option<Vec<String>> {
        let old = self.old.enums().get(key)?;
        let new = self.new.enums().get(key)?;
        let keeps_old_labels = new.iter().filter(|label| old.contains(label)).eq(old);
        if !keeps_old_labels {
            return None;
        }
        let added = new.iter().enumerate().filter(|(_, label)| !old.contains(label));
        let render = |(at, label): (usize, &String)| {
            let next = new[at..].iter().find(|next| old.contains(next));
            let position = next.map(|next| format!(" before {}", quote_string(next)));
            let name = quote_key(key);
            let label = quote_string(label);
            format!("alter type {name} add value {label}{}", position.unwrap_or_default())
        };
        Some(added.map(render).collect())
    }

    /// Whether `object` must be recreated, usually because one of its dependencies is dropped.
    fn must_recreate(&self, object: &SchemaObject, dropped: &[&SchemaObject]) -> bool {
        // These objects are never recreated for a dependency.
        if object.kind == ObjectKind::Table || is_table_prerequisite(object) {
            return false;
        }
        if object.kind == ObjectKind::EventTrigger {
            // An event trigger may enable row-level security on new tables. If one of them should
            // have none, the trigger is dropped first and created again at the end.
            let mut tables = self.new.tables().iter();
            return tables
                .any(|(key, it)| !it.has_row_security && !self.old.tables().contains_key(key));
        }
        if object.kind == ObjectKind::ForeignKey
            && let Some(table) = self.old.tables().get(&object.key)
            && let Some(foreign_key) = table.foreign_keys.iter().find(|it| it.name == object.detail)
            && self.loses_referenced_key(foreign_key, dropped)
        {
            return true;
        }
        let needs_dropped = dropped.iter().any(|other| {
            if object.kind == ObjectKind::Privileges {
                // Dropping a whole object, rather than a part of it, removes its privileges.
                is_whole_object(other) && other.key == object.key
            } else {
                object.needs.contains(other)
            }
        });
        needs_dropped
            || object.needs.columns.iter().any(|(key, name)| {
                self.tables.get(key).is_some_and(|table| table.replaced.contains(name))
            })
    }

    /// Whether a primary key or a unique index on which `foreign_key` can rely is dropped.
    fn loses_referenced_key(&self, foreign_key: &ForeignKey, dropped: &[&SchemaObject]) -> bool {
        let target = &foreign_key.table;
        if self.tables.get(target).is_some_and(|table| table.changes_key) {
            return true;
        }
        let Some(table) = self.old.tables().get(target) else { return false };
        let referred: BTreeSet<_> = foreign_key.referred.iter().map(String::as_str).collect();
        table.indexes.iter().any(|index| {
            let is_referenced = if referred.is_empty() {
                index.is_primary
            } else {
                index.is_unique && index.list_columns().collect::<BTreeSet<_>>() == referred
            };
            is_referenced && dropped.iter().any(|it| it.key == *target && it.detail == index.name)
        })
    }
}

/// Whether `object` is something that a table can need, such as a role, schema or type.
fn is_table_prerequisite(object: &SchemaObject) -> bool {
    object.kind < ObjectKind::Table
}

/// Whether `object` stands by itself, as a table or view does, unlike a part such as an index.
fn is_whole_object(object: &SchemaObject) -> bool {
    object.kind <= ObjectKind::View
}

/// Line endings are not compared, because a migration file cannot keep them.
fn list_lines(object: &SchemaObject) -> impl Iterator<Item = &str> {
    object.create.iter().flat_map(|statement| statement.lines())
}

/// Whether `DROP TABLE` can be left to remove `object`. Foreign keys, policies and triggers are
/// dropped explicitly first, because they can depend on another table that is dropped.
fn is_dropped_with_table(object: &SchemaObject) -> bool {
    object.kind > ObjectKind::SequenceOwner
        && !matches!(
            object.kind,
            ObjectKind::ForeignKey
                | ObjectKind::Policy
                | ObjectKind::Trigger
                | ObjectKind::EventTrigger
        )
}
