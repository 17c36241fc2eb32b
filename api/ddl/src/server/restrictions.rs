//! Keeps new tables and functions closed while a script has not yet protected them.
//!
//! A script with data statements commits in several transactions. A table that the first one
//! creates would be open to clients until a later one enables row-level security, and would stay
//! open if the script failed in between.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_proto::{SqlFunctionSource, SqlViewSource};
use aerodb_sql::SqlResult;

use super::load::load_stored;
use super::model::{DefinitionModel, ObjectKey};
use super::render::{quote_key, quote_name};
use super::routines::find_signature;
use super::{DefinitionPlan, StoredCatalog, run_guarded};
use crate::ROW_OPERATIONS;

/// The tables and functions that one transaction creates.
#[derive(Debug)]
pub struct CreatedObjects {
    tables: Vec<ObjectKey>,
    views: Vec<SqlViewSource>,
    /// The statements that grant privileges on their columns.
    column_grants: Vec<String>,
    /// Signatures, with the roles that can execute them.
    functions: Vec<(String, Vec<String>)>,
}

impl CreatedObjects {
    /// What `plan` adds to `stored`.
    pub fn find(stored: &StoredCatalog, plan: &DefinitionPlan) -> Self {
        let created = plan.collections.iter().filter(|it| it.before.is_none() || it.is_recreated);
        let sources = created.clone().filter(|it| it.after.is_some()).flat_map(|it| &it.table);
        let column_grants =
            sources.flat_map(|it| super::column_grants::find_column_grants(&it.source)).collect();
        let tables = created.filter(|it| it.after.is_some()).filter_map(|change| {
            let table = change.table.as_ref()?;
            Some(if table.schema.is_empty() {
                ("public".to_owned(), change.name.clone())
            } else {
                (table.schema.clone(), table.name.clone())
            })
        });
        let known: BTreeSet<_> = stored.definitions.functions.iter().map(|it| &it.source).collect();
        let functions = plan.definitions.iter().flat_map(|it| &it.functions);
        let functions = functions.filter(|function| !known.contains(&function.source));
        let describe = |it: &SqlFunctionSource| (find_signature(&it.source), it.grantees.clone());
        let functions = functions.map(describe).collect();
        let views = plan.definitions.iter().flat_map(|it| &it.views);
        let views = views.filter(|it| !stored.definitions.views.contains(it)).cloned().collect();
        Self { tables: tables.collect(), views, column_grants, functions }
    }
}

/// For each transaction, the statements that take from its new objects the access that they lack in
/// `last`, the catalog at the end of the script. They do not change the script's result.
pub fn list_early_restrictions(
    transactions: &[CreatedObjects],
    last: &StoredCatalog,
) -> SqlResult<Vec<Vec<String>>> {
    run_guarded(|| {
        let model = load_stored(last)?;
        let index = |it: &SqlFunctionSource| (find_signature(&it.source), it.grantees.clone());
        let kept: BTreeMap<_, _> = model.functions.iter().map(index).collect();
        let restrict = |created: &CreatedObjects| -> Vec<String> {
            let tables = created.tables.iter().flat_map(|key| restrict_table(&model, key));
            let mut statements: Vec<_> = tables.collect();
            // Revoking a privilege on a table has also revoked it on the columns.
            statements.extend(created.column_grants.iter().cloned());
            statements.extend(created.views.iter().flat_map(|view| restrict_view(&model, view)));
            for (signature, grantees) in &created.functions {
                let Some(kept) = kept.get(signature) else { continue };
                statements.extend(grantees.iter().filter(|role| !kept.contains(role)).map(
                    |role| {
                        format!("revoke execute on function {signature} from {}", quote_name(role))
                    },
                ));
            }
            statements
        };
        Ok(transactions.iter().map(restrict).collect())
    })
    .map_err(|failure| failure.error)
}

/// A view that the script drops again loses all privileges.
fn restrict_view(model: &DefinitionModel, view: &SqlViewSource) -> Vec<String> {
    let key = (view.schema.clone(), view.name.clone());
    let (name, last) = (quote_key(&key), model.views.get(&key));
    let lost =
        view.grantees.iter().filter(|role| last.is_none_or(|it| !it.grantees.contains(role)));
    let mut statements: Vec<_> = lost
        .map(|role| format!("revoke select on table {name} from {}", quote_name(role)))
        .collect();
    if last.is_some_and(|it| it.is_invoker) && !view.is_invoker {
        statements.push(format!("alter view {name} set (security_invoker = on)"));
    }
    statements
}

/// A table that the script drops again loses all privileges.
fn restrict_table(model: &DefinitionModel, key: &ObjectKey) -> Vec<String> {
    let (name, table, mut statements) = (quote_key(key), model.tables.get(key), Vec::new());
    for role in ["public", "anon", "authenticated"] {
        let is_lost = |operation: &&'static str| {
            table.is_none_or(|table| !table.grants.contains(&(role.to_owned(), *operation)))
        };
        let lost: Vec<_> = ROW_OPERATIONS.into_iter().filter(is_lost).collect();
        if !lost.is_empty() {
            statements.push(format!("revoke {} on table {name} from {role}", lost.join(", ")));
        }
    }
    if table.is_some_and(|table| table.has_row_security) {
        statements.push(format!("alter table {name} enable row level security"));
    }
    statements
}
