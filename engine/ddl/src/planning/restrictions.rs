//! Keeps clients away from objects that a running script has not protected yet.
//!
//! `CREATE TABLE t ...; INSERT INTO t ...; ALTER TABLE t ENABLE ROW LEVEL SECURITY` commits in
//! three transactions. Between them, or forever if the script fails, the rows would be public.
//!
//! The states before and after the whole script are the *bounds* on access. Each DDL transaction
//! ends by withdrawing the access that exceeds both bounds, and the next one starts by restoring
//! it. No DDL runs in between, so the script's result does not change.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_sql::base::SharedMap;
use aerodb_sql::{FullName, SqlResult};

use super::load::load_stored;
use super::{DefinitionPlan, StoredCatalog, run_guarded};
use crate::model::grants::GrantObject;
use crate::model::{ModelFunction, ModelTable, ModelView};
use crate::rendering::{quote_key, quote_name, render_policy};
use crate::syntax::signatures::find_signature;

/// The role that scripts and the service key have, which is never restricted.
const SERVICE_ROLE: &str = "service_role";

/// A role, an operation, and the column unless the privilege is on the whole table.
type TablePrivilege = (String, &'static str, Option<String>);

/// Who can access one table.
#[derive(Clone, Debug)]
struct TableOpening {
    collection: String,
    privileges: BTreeSet<TablePrivilege>,
    has_row_security: bool,
    /// The policies as SQL, for comparison.
    permissive: BTreeSet<String>,
    restrictive: BTreeSet<String>,
}

/// Who can access what, before a script or after one of its transactions.
#[derive(Debug)]
pub struct AccessSnapshot {
    tables: BTreeMap<FullName, TableOpening>,
    views: SharedMap<FullName, ModelView>,
    functions: Vec<ModelFunction>,
    /// The collections that the transaction dropped, renamed or created again.
    replaced: BTreeSet<String>,
}

/// The statements that are added around the gap after one transaction of definitions.
#[derive(Debug, Default)]
pub struct EarlyRestrictions {
    /// They end that transaction.
    pub closing: Vec<String>,
    /// They start the next transaction of definitions, and undo `closing`.
    pub reopening: Vec<String>,
}

impl TableOpening {
    fn describe(key: &FullName, table: &ModelTable) -> Self {
        let privileges = table.grants.iter().map(|grant| {
            (grant.role.clone(), grant.privilege, grant.object.column_name().map(str::to_owned))
        });
        let list_policies = |is_restrictive: bool| -> BTreeSet<String> {
            let policies = table.policies.iter().filter(|it| it.restrictive == is_restrictive);
            policies.map(|policy| render_policy(policy, "")).collect()
        };
        Self {
            collection: table.name_collection(key),
            privileges: privileges.filter(|it| it.0 != SERVICE_ROLE).collect(),
            has_row_security: table.has_row_security,
            permissive: list_policies(false),
            restrictive: list_policies(true),
        }
    }

    /// Whether `other` allows every row that this state allows.
    fn has_rows_within(&self, other: &Self) -> bool {
        let has_fewer = self.permissive.is_subset(&other.permissive)
            && (self.permissive.is_empty() || other.restrictive.is_subset(&self.restrictive));
        !other.has_row_security || (self.has_row_security && has_fewer)
    }

    /// The privileges that allow something which none of `bounds` allows.
    fn list_excess(&self, bounds: &[&Self]) -> Vec<TablePrivilege> {
        let bounds: Vec<_> = bounds.iter().filter(|bound| self.has_rows_within(bound)).collect();
        let excess = self.privileges.iter().filter(|privilege| {
            let whole: TablePrivilege = (privilege.0.clone(), privilege.1, None);
            !bounds
                .iter()
                .any(|it| it.privileges.contains(*privilege) || it.privileges.contains(&whole))
        });
        excess.cloned().collect()
    }
}

impl AccessSnapshot {
    /// Describes `catalog`, which is the result of `plan` if there is one.
    pub fn take(catalog: &StoredCatalog, plan: Option<&DefinitionPlan>) -> SqlResult<Self> {
        let model = run_guarded(|| load_stored(catalog)).map_err(|failure| failure.error)?;
        let changes = plan.into_iter().flat_map(|plan| &plan.collections);
        let replaced =
            changes.filter(|it| it.is_recreated || it.after.is_none() || it.renamed_from.is_some());
        let tables =
            model.tables().iter().map(|(key, it)| (key.clone(), TableOpening::describe(key, it)));
        Ok(Self {
            tables: tables.collect(),
            views: model.views().to_vec().into_iter().collect(),
            functions: model.functions.to_vec(),
            replaced: replaced.map(|change| change.stored_name().to_owned()).collect(),
        })
    }
}

impl EarlyRestrictions {
    fn withdraw(&mut self, privilege: &str, role: &str) {
        let role = quote_name(role);
        self.closing.push(format!("revoke {privilege} from {role}"));
        self.reopening.push(format!("grant {privilege} to {role}"));
    }

    fn restrict_table(&mut self, key: &FullName, table: &TableOpening, bounds: &[&TableOpening]) {
        let name = quote_key(key);
        let mut excess = table.list_excess(bounds);
        // If row-level security is what the table lacks, enable it before revoking anything.
        if !excess.is_empty()
            && !table.has_row_security
            && bounds.iter().any(|bound| bound.has_row_security)
        {
            self.closing.push(format!("alter table {name} enable row level security"));
            self.reopening.push(format!("alter table {name} disable row level security"));
            excess = TableOpening { has_row_security: true, ..table.clone() }.list_excess(bounds);
        }
        for privilege in &table.privileges {
            let (role, operation, column) = privilege;
            // Revoking a privilege on a table also revokes it on the columns.
            if excess.contains(privilege) || excess.contains(&(role.clone(), *operation, None)) {
                let column = column.as_ref().map(|it| format!(" ({})", quote_name(it)));
                let column = column.unwrap_or_default();
                self.withdraw(&format!("{operation}{column} on table {name}"), role);
            }
        }
    }

    /// Withdraws each grant on a view or function, unless a bound has it on the same definition.
    fn restrict_code(&mut self, current: &AccessSnapshot, bounds: [&AccessSnapshot; 2]) {
        for (key, view) in &current.views {
            for (role, privilege) in view.grants.list(GrantObject::Itself) {
                let is_allowed = bounds.iter().filter_map(|it| it.views.get(key)).any(|it| {
                    it.query == view.query
                        && (view.is_invoker || !it.is_invoker)
                        && (view.has_check_option || !it.has_check_option)
                        && (!view.is_check_local || it.is_check_local || !it.has_check_option)
                        && it.grants.has(GrantObject::Itself, role, privilege)
                });
                if !is_allowed {
                    self.withdraw(&format!("{privilege} on table {}", quote_key(key)), role);
                }
            }
        }
        let known = bounds.map(|bound| {
            let functions = bound.functions.iter();
            functions.map(|it| (&it.source, &it.grants)).collect::<BTreeMap<_, _>>()
        });
        for function in &current.functions {
            for role in function.grants.list_roles().filter(|role| *role != SERVICE_ROLE) {
                let mut kept = known.iter().filter_map(|it| it.get(&function.source));
                if !kept.any(|grants| grants.has(GrantObject::Itself, role, "execute")) {
                    let signature = find_signature(&function.source);
                    self.withdraw(&format!("execute on function {signature}"), role);
                }
            }
        }
    }
}

/// The restrictions after each transaction of definitions but the last. `snapshots` has the state
/// before the script, and then the state after each of these transactions.
pub fn list_early_restrictions(snapshots: &[AccessSnapshot]) -> Vec<EarlyRestrictions> {
    let [first, between @ .., last] = snapshots else { return Vec::new() };
    let mut all = Vec::new();
    for (index, current) in between.iter().enumerate() {
        let (earlier, later) = snapshots.split_at(index + 2);
        let mut restrictions = EarlyRestrictions::default();
        for (key, table) in &current.tables {
            // A bound does not apply if the name meant another table there.
            let mut bounds = Vec::new();
            for (bound, steps) in [(first, earlier), (last, later)] {
                if steps.iter().all(|step| !step.replaced.contains(&table.collection)) {
                    bounds.extend(bound.tables.get(key));
                }
            }
            restrictions.restrict_table(key, table, &bounds);
        }
        restrictions.restrict_code(current, [first, last]);
        all.push(restrictions);
    }
    all
}
