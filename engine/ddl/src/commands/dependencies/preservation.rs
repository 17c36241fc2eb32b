//! Keeps the meaning of stored SQL when objects are renamed or added.
//!
//! PostgreSQL stores resolved references, but AeroDB stores text. A rename must therefore edit that
//! text. A new column or overload can also *capture* a name: in a subquery on `members`, `org_id`
//! means the outer table's column only until `members` gets one of that name.
//!
//! A captured name is *pinned*: `org_id` becomes `"invoices".org_id`, and `f(id)` becomes
//! `f((id)::bigint)`. If no rewrite restores the meaning, the change is refused.

use std::collections::BTreeSet;
use std::sync::Arc;

use aerodb_sql::catalog::names::{BoundNames, CatalogObject, ObjectRename};
use aerodb_sql::{ErrorKind, FullName, SqlResult};

use super::definitions::{Definition, DefinitionKind};
use super::graph::BoundDefinition;
use crate::commands::reader::DefinitionReader;
use crate::derivation::validate::check_storage;
use crate::model::column_edits::ColumnEdit;
use crate::model::{PartKind, list_keys};
use crate::syntax::cursor::refuse;

/// A definition whose meaning must survive a change.
struct PreservedDefinition {
    /// The definition as it is currently stored.
    definition: Definition,
    /// The objects to which its names resolved before the change.
    names: Arc<BoundNames>,
    /// Its source with only the renamed object replaced.
    plain: String,
    /// Like `plain`, but every name that the change could capture is pinned.
    pinned: String,
}

/// Which rewrite of a definition is tried.
#[derive(Clone, Copy)]
enum Rewrite {
    Plain,
    Pinned,
}

impl DefinitionReader {
    /// Runs `create`, which adds the columns or the overload in `added`, and then pins the names
    /// that they capture.
    pub(crate) fn add_objects(
        &mut self,
        added: &[CatalogObject],
        create: impl FnOnce(&mut Self) -> SqlResult<()>,
    ) -> SqlResult<()> {
        // Stored sources and project files describe one final state, in no particular order.
        if added.is_empty() || self.is_loading() || self.is_reading_files {
            return create(self);
        }
        let mut preserved = Vec::new();
        for BoundDefinition { definition, names } in self.list_affected(added)? {
            match names {
                // The definition has an unresolved name that the new object is meant to supply, as
                // when a script uses an object before it creates it.
                Ok(names) if added.iter().any(|it| names.lacks(it.name())) => {}
                Ok(names) => preserved.push(self.prepare_rewrites(definition, names, added, None)?),
                // A policy that the interpreter does not support can still be enforced as a
                // document filter. Its names cannot be pinned, so refuse the change if it may
                // capture one.
                Err(cause) if cause.kind == ErrorKind::Unsupported => {
                    added.iter().try_for_each(|it| definition.require_unrelated(it, &cause))?;
                }
                // A definition that is already invalid has no meaning to preserve.
                Err(_) => {}
            }
        }
        let before = self.compile()?.clone();
        create(self)?;
        // An invalid column makes its whole table invalid. Report that, and not its consequences.
        if let CatalogObject::Column { relation, name } = &added[0]
            && !preserved.is_empty()
        {
            let after = self.compile()?.clone();
            let table = after.catalog().table(&relation.schema, &relation.name);
            if table.is_some_and(|table| table.row_type.find(name).is_none()) {
                if let Some(declared) = self.model.tables().get(relation) {
                    check_storage(&self.model, declared)?;
                }
                after.check_against(&before)?;
            }
        }
        self.restore_meaning(preserved, None, &format!("adding {}", added[0]))
    }

    /// Renames an object and rewrites the stored SQL that refers to it. The callback `update`
    /// changes the parts of the model that list the object by name.
    pub(crate) fn rename_object(
        &mut self,
        rename: &ObjectRename,
        update: impl FnOnce(&mut Self) -> SqlResult<()>,
    ) -> SqlResult<()> {
        let objects = [rename.from.clone(), rename.to.clone()];
        let mut preserved = Vec::new();
        for BoundDefinition { definition, names } in self.list_affected(&objects)? {
            match names {
                // The definition already uses the new name, which is meant to resolve afterwards.
                Ok(names) if names.lacks(rename.to.name()) && !names.depends_on(&rename.from) => {}
                Ok(names) => {
                    preserved.push(self.prepare_rewrites(
                        definition,
                        names,
                        &objects,
                        Some(rename),
                    )?);
                }
                Err(cause) => definition.require_unrelated(&rename.from, &cause)?,
            }
        }
        update(self)?;
        match &rename.from {
            CatalogObject::Label { .. } => {}
            CatalogObject::Column { relation, name } => {
                let parent = self.model.name_column_parent(relation);
                self.model.objects.rename_part(&parent, PartKind::Column, name, rename.to.name());
            }
            from => self.model.objects.rename(&from.clone().into(), &rename.to.clone().into()),
        }
        self.is_stale = true;
        self.revalidated.extend(preserved.iter().map(|it| it.definition.parent.clone()));
        match &rename.to {
            CatalogObject::Column { relation, name } => self.revalidate_column(relation, name),
            CatalogObject::Relation(key) => {
                self.revalidated.insert(key.clone());
                self.revalidated.extend(list_keys(self.model.list_referencing(key)));
                // These can name the relation or its sequences in a string.
                self.revalidated.extend(list_keys(self.model.list_sequence_callers()));
            }
            CatalogObject::Function { .. } => {}
            CatalogObject::Type(_) | CatalogObject::Label { .. } => self.revalidates_all = true,
        }
        self.restore_meaning(preserved, Some(rename), &format!("renaming {}", rename.from))
    }

    /// Marks the tables that can depend on a renamed or retyped column other than through an
    /// expression. No table can store the row type of another.
    pub(crate) fn revalidate_column(&mut self, relation: &FullName, name: &str) {
        let Some(table) = self.model.tables().get(relation) else {
            self.revalidates_all = true;
            return;
        };
        self.revalidated.insert(relation.clone());
        self.revalidated.extend(list_keys(self.model.list_referencing(relation)));
        if !table.is_key_column(name) {
            return;
        }
        // The stored form of a primary key passes along chains of foreign keys.
        let mut visited = BTreeSet::from([relation]);
        let mut pending = vec![relation];
        while let Some(target) = pending.pop() {
            for (key, referrer) in self.model.list_referencing(target) {
                self.revalidated.insert(key.clone());
                let keys = referrer.foreign_keys.iter().filter(|it| it.table == *target);
                if keys.flat_map(|it| &it.columns).any(|it| referrer.is_key_column(it))
                    && visited.insert(key)
                {
                    pending.push(key);
                }
            }
        }
    }

    /// Computes both rewrites before the change, while the old names still resolve.
    fn prepare_rewrites(
        &mut self,
        mut definition: Definition,
        names: Arc<BoundNames>,
        objects: &[CatalogObject],
        rename: Option<&ObjectRename>,
    ) -> SqlResult<PreservedDefinition> {
        let contested: Vec<_> = objects.iter().map(|object| object.name().to_owned()).collect();
        let mut plain = definition.source.clone();
        let mut pinned = names.pin(&plain, &contested)?;
        if let Some(rename) = rename {
            plain = names.rename(&plain, rename)?;
            // Pinning has moved the names, so bind the pinned source before renaming in it.
            pinned = match self.bind_pinned(&definition, &pinned) {
                Some(pinned_names) => pinned_names.rename(&pinned, rename)?,
                None => plain.clone(),
            };
            definition.follow(rename);
        }
        Ok(PreservedDefinition { definition, names, plain, pinned })
    }

    /// Binds another source for `definition`. `None` if it is the same, or invalid.
    fn bind_pinned(&mut self, definition: &Definition, source: &str) -> Option<BoundNames> {
        if source == definition.source {
            return None;
        }
        let pinned = Definition { source: source.to_owned(), ..definition.clone() };
        let (model, compiled) = self.compile_model().ok()?;
        if matches!(pinned.kind, DefinitionKind::Function | DefinitionKind::Trigger) {
            return pinned.bind(model, &compiled.catalog().with_routine(source).ok()?).ok();
        }
        pinned.bind(model, compiled.catalog()).ok()
    }

    /// Stores the plain rewrites, and then the pinned ones where the meaning has changed. Fails if
    /// it still differs. `action` describes the change for that error.
    fn restore_meaning(
        &mut self,
        mut pending: Vec<PreservedDefinition>,
        rename: Option<&ObjectRename>,
        action: &str,
    ) -> SqlResult<()> {
        for PreservedDefinition { definition, .. } in &pending {
            let is_renamed = rename.is_some_and(|it| *it.to.key() == definition.parent);
            if definition.kind == DefinitionKind::View && !is_renamed {
                self.dependent_views.rewritten.insert(definition.parent.clone());
            }
        }
        for rewrite in [Rewrite::Plain, Rewrite::Pinned] {
            if pending.is_empty() {
                break;
            }
            pending = self.store_rewrites(pending, rewrite, rename);
            self.read_dependencies(|graph| {
                pending.retain(|entry| match graph.find_names(&entry.definition) {
                    Some(Ok(names)) => !entry.names.has_same_meaning(names, rename),
                    Some(Err(_)) => true,
                    // The change itself has replaced the definition.
                    None => false,
                });
            })?;
        }
        // An inert definition never runs, so it must not prevent the change.
        pending.retain(|entry| !matches!(entry.definition.kind, DefinitionKind::Inert(_)));
        let Some(changed) = pending.first() else { return Ok(()) };
        let subject = changed.definition.describe();
        let what = format!("{action}, which would change the meaning of {subject},");
        Err(refuse(&what, "Drop that first, and create it again afterwards."))
    }

    /// Writes the chosen rewrite of each entry to the model, and returns the updated entries. An
    /// entry is left out if the source to replace is no longer in the model.
    fn store_rewrites(
        &mut self,
        entries: Vec<PreservedDefinition>,
        rewrite: Rewrite,
        rename: Option<&ObjectRename>,
    ) -> Vec<PreservedDefinition> {
        // Bring the functions and triggers in the model up to date before editing their sources.
        self.collect_routines();
        let choose = |entry: &PreservedDefinition| match rewrite {
            Rewrite::Plain => entry.plain.clone(),
            Rewrite::Pinned => entry.pinned.clone(),
        };
        let mut is_stored = vec![false; entries.len()];
        // One rewrite can equal the former source of another, so each source is replaced only once.
        let mut replaced = BTreeSet::new();
        for (entry, is_stored) in entries.iter().zip(&mut is_stored) {
            let known = &entry.definition;
            if choose(entry) == known.source {
                *is_stored = true;
                continue;
            }
            let sources = self.model.edit_sources(known).unwrap_or_default();
            for (position, source) in sources.into_iter().enumerate() {
                if *source == known.source
                    && replaced.insert((known.kind, &known.parent, &known.name, position))
                {
                    *source = choose(entry);
                    *is_stored = true;
                }
            }
        }
        // Report the changed sources with `record_rewording`. The table of a renamed column is
        // exempt, because its `ColumnEdit::Rename` already accounts for them.
        let renamed_table = rename.and_then(|rename| match &rename.from {
            CatalogObject::Column { relation, .. } => Some(relation),
            _ => None,
        });
        let mut stored = Vec::new();
        for (mut entry, is_stored) in entries.into_iter().zip(is_stored) {
            if !is_stored {
                continue;
            }
            let source = choose(&entry);
            if source != entry.definition.source {
                self.is_stale = true;
                self.touch_inert_definition(&entry.definition);
                if renamed_table != Some(&entry.definition.parent) {
                    self.record_rewording(&entry.definition, &source);
                }
                entry.definition.source = source;
            }
            stored.push(entry);
        }
        stored
    }

    /// Records that a constraint only has a new source, so that its rows need no validation.
    fn record_rewording(&mut self, definition: &Definition, source: &str) {
        use DefinitionKind::{Check, Generated, Index};
        if matches!(definition.kind, Check | Generated | Index)
            && let Some(table) = self.model.objects.tables_mut().get_mut(&definition.parent)
        {
            let from = definition.source.clone();
            table.column_edits.push(ColumnEdit::Reword { from, to: source.to_owned() });
        }
    }
}
