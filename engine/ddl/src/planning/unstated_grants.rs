//! Keeps the grants that existing objects have, although their project files do not state them.
//!
//! Up to version 0.4.0, an object in a file got Supabase's default grants without any statement. If
//! reading the files in that way explains grants that a stored object has, the object keeps them.
//!
//! A file can also grant exactly those privileges. They are then stored as *declared*, so that
//! removing or narrowing that `GRANT` takes effect.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_engine::view::InitialGrants;
use aerodb_sql::FullName;

use super::DefinitionError;
use super::load::{FileStatement, apply_files};
use crate::commands::reader::DefinitionReader;
use crate::model::DefinitionModel;
use crate::model::grants::{GrantObject, GrantSet, GrantState, Privilege};
use crate::model::roles::CLIENT_ROLES;
use crate::model::table_parts::ROW_OPERATIONS;
use crate::rendering::quote_key;
use crate::syntax::signatures::find_signature;
use crate::syntax::tokens::{TokenCursor, tokenize};

/// Applies the `statements` of project files that replace the definitions of `stored`.
pub(super) fn apply_keeping_grants(
    reader: &mut DefinitionReader,
    statements: &[FileStatement<'_>],
    stored: &DefinitionModel,
) -> Result<(), DefinitionError> {
    let mut open = reader.clone();
    apply_files(reader, statements)?;
    reader.collect_routines();
    if reader.initial_grants == InitialGrants::All {
        return Ok(());
    }
    if !reader.model.has_supabase_default_grants() {
        declare_stated_grants(&mut reader.model, stored);
    }
    let mut before = list_objects(stored);
    before.retain(|_, grants| !is_declared(grants));
    let stated = list_objects(&reader.model);
    let loses_grants = |(object, grants): (&String, &&GrantSet)| {
        before.get(object).is_some_and(|held| !list_surplus(held, grants).is_empty())
    };
    // Reading the files again is slow, and nearly always unnecessary.
    if !stated.iter().any(loses_grants) {
        return Ok(());
    }
    open.initial_grants = InitialGrants::All;
    apply_files(&mut open, statements)?;
    open.collect_routines();

    let mut kept = BTreeMap::new();
    for (object, grants) in list_objects(&open.model) {
        let Some((held, stated)) = before.get(&object).zip(stated.get(&object)) else { continue };
        if !list_surplus(grants, stated).is_empty() && list_surplus(grants, held).is_empty() {
            kept.insert(object, grants.clone());
        }
    }
    for object in kept.keys() {
        let message = format!(
            "{object} keeps grants to clients that its file does not state; add `revoke all on \
             {object} from public, anon, authenticated`, followed by the grants that they need"
        );
        reader.notify("warning", message);
    }
    replace_grants(&mut reader.model, kept);
    reader.is_stale = true;
    Ok(())
}

/// The sequences that `statements` create by their qualified names, as generated SQL does. That
/// omits their grants if they are the default ones. A `serial` column is not among them.
pub(super) fn list_generated_sequences(statements: &[FileStatement<'_>]) -> BTreeSet<FullName> {
    let mut sequences = BTreeSet::new();
    for (_, statement) in statements.iter().filter(|(_, it)| it.text.contains("sequence ")) {
        let tokens = tokenize(statement.text);
        for start in 0..tokens.len() {
            let mut cursor = TokenCursor(&tokens[start..]);
            if cursor.eat_any(&["create sequence", "sequence name"])
                && let Some(written) = cursor.qualified_name()
                && let Some(schema) = written.schema
            {
                sequences.insert(FullName::new(schema, written.name));
            }
        }
    }
    sequences
}

/// Marks the tables that gain all of Supabase's default grants, or that were marked before.
fn declare_stated_grants(model: &mut DefinitionModel, stored: &DefinitionModel) {
    let is_open = |grants: &GrantSet| {
        let has_all = |role: &&str| {
            ROW_OPERATIONS.into_iter().all(|it| grants.has(GrantObject::Itself, role, it))
        };
        CLIENT_ROLES.iter().all(has_all)
    };
    for (key, table) in model.objects.tables_mut() {
        let held = stored.tables().get(key).map(|table| &table.grants);
        if is_open(&table.grants) && held.is_none_or(|it| !is_open(it) || is_declared(it)) {
            for role in CLIENT_ROLES {
                for operation in ROW_OPERATIONS {
                    table.grants.set(GrantObject::Itself, role, operation, GrantState::Declared);
                }
            }
        }
    }
}

fn is_declared(grants: &GrantSet) -> bool {
    grants.entries().any(|(_, state)| state == GrantState::Declared)
}

/// The grants on each table, view, sequence and function, by its name in a `GRANT`.
fn list_objects(model: &DefinitionModel) -> BTreeMap<String, &GrantSet> {
    let tables = model.tables().iter().map(|(key, table)| (key, &table.grants));
    let views = model.views().iter().map(|(key, view)| (key, &view.grants));
    let relations = tables.chain(views).map(|(key, it)| (format!("table {}", quote_key(key)), it));
    let functions = model.functions.iter().map(|it| (name_function(&it.source), &it.grants));
    let sequences = model.sequences().iter().map(|(key, it)| (name_sequence(key), &it.grants));
    relations.chain(sequences).chain(functions).collect()
}

fn name_sequence(key: &FullName) -> String {
    format!("sequence {}", quote_key(key))
}

fn name_function(source: &str) -> String {
    format!("function {}", find_signature(source))
}

/// Assigns `grants`, whose keys are those of [`list_objects`].
fn replace_grants(model: &mut DefinitionModel, mut grants: BTreeMap<String, GrantSet>) {
    let relations: Vec<_> = model.tables().keys().chain(model.views().keys()).cloned().collect();
    for key in relations {
        let Some(kept) = grants.remove(&format!("table {}", quote_key(&key))) else { continue };
        if let Some(view) = model.objects.views_mut().get_mut(&key) {
            view.grants = kept;
        } else if let Some(table) = model.objects.tables_mut().get_mut(&key) {
            table.grants = kept;
        }
    }
    for (key, sequence) in model.objects.sequences_mut().into_iter() {
        if let Some(kept) = grants.remove(&name_sequence(key)) {
            sequence.grants = kept;
        }
    }
    for function in model.functions.iter_mut() {
        if let Some(kept) = grants.remove(&name_function(&function.source)) {
            function.grants = kept;
        }
    }
}

/// The privileges on the whole object that clients have in `grants`, but not in `other`.
fn list_surplus<'g>(grants: &'g GrantSet, other: &GrantSet) -> Vec<(&'g str, Privilege)> {
    let is_surplus = |&(role, privilege): &(&str, Privilege)| {
        ["public", "anon", "authenticated"].contains(&role)
            && !other.has(GrantObject::Itself, role, privilege)
    };
    grants.list(GrantObject::Itself).filter(is_surplus).collect()
}
