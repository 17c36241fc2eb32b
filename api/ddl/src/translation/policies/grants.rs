//! What roles were granted on a table, which binds them beside its policies.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::PolicyRule;
use super::denials::PolicyFailure;
use super::facts::DatabaseFacts;
use crate::model::names::is_app_table;
use crate::model::plan::{NoteCause, NoteKind, NoteSubject, PlanNote};
use crate::model::source_schema::{
    AccessRestriction, DatabaseSchema, ROW_OPERATIONS, TableGrant, TableSchema,
};

/// Roles of callers in Supabase.
pub(super) const CALLERS: [&str; 2] = ["anon", "authenticated"];

/// What is granted on a table.
pub(in crate::translation) struct TableAccess {
    /// Whether each operation is granted to each role, by the last statement that names both.
    grants: BTreeMap<(String, &'static str), bool>,
    /// The roles, operations and columns of the privileges on single columns.
    column_grants: BTreeSet<(String, &'static str, String)>,
    /// The table's columns, in their order.
    columns: Vec<String>,
    /// What keeps operations closed although they are granted.
    pub(super) restrictions: Vec<AccessRestriction>,
    /// The operations that fail because of a policy. The server derives the same from the grants.
    pub(super) failures: Vec<PolicyFailure>,
    /// Only SQL can reach the table.
    pub(super) is_unexposed: bool,
    /// What is not granted is closed: the source has all grants, some role is granted something, or
    /// the table is in a schema where Supabase grants nothing by itself.
    is_known: bool,
    /// Custom roles have the privileges of `authenticated`.
    assumes_membership: bool,
}

fn closes(restriction: &AccessRestriction, role: &str, operation: &str) -> bool {
    restriction.operations.contains(&operation)
        && restriction.role.as_deref().is_none_or(|only| only == role)
}

impl TableAccess {
    /// What the statements say of `table`.
    pub(in crate::translation) fn of(table: &TableSchema, schema: &DatabaseSchema) -> Self {
        let own = |name: &Option<String>| name.as_ref() == Some(&table.name);
        let grants = schema.grants.iter().filter(|it| it.schema == table.schema && own(&it.table));
        let is_whole =
            schema.has_all_grants || schema.has_no_default_grants || table.schema != "public";
        let mut access = Self {
            grants: BTreeMap::new(),
            column_grants: BTreeSet::new(),
            columns: Vec::new(),
            restrictions: Vec::new(),
            failures: Vec::new(),
            is_unexposed: false,
            is_known: is_whole && is_app_table(schema, table),
            assumes_membership: !schema.has_postgres_rules,
        };
        for grant in grants {
            access.is_known |= !grant.revoked && !grant.operations.is_empty();
            let everybody =
                if grant.roles.iter().any(|it| it == "public") { &CALLERS[..] } else { &[] };
            for role in grant.roles.iter().map(String::as_str).chain(everybody.iter().copied()) {
                for operation in &grant.operations {
                    access.grants.insert((role.to_owned(), *operation), !grant.revoked);
                }
            }
            access.change_columns(grant);
        }
        if !access.column_grants.is_empty() {
            access.columns = table.columns.iter().map(|column| column.name.clone()).collect();
        }
        access
    }

    /// Revoking a privilege on a table also revokes it on each column.
    fn change_columns(&mut self, grant: &TableGrant) {
        if grant.revoked {
            self.column_grants.retain(|(role, operation, column)| {
                let is_named = |(own, name): &(&str, String)| {
                    own == operation && (name == column || name == "%")
                };
                !(grant.roles.contains(role)
                    && (grant.operations.contains(operation) || grant.columns.iter().any(is_named)))
            });
            return;
        }
        for role in &grant.roles {
            let columns = grant.columns.iter();
            self.column_grants.extend(columns.map(|(it, name)| (role.clone(), *it, name.clone())));
        }
    }

    /// The roles that a statement names.
    pub(super) fn list_roles(&self) -> BTreeSet<&str> {
        let whole = self.grants.keys().map(|(role, _)| role.as_str());
        whole.chain(self.column_grants.iter().map(|(role, ..)| role.as_str())).collect()
    }

    /// The columns on which a role has an operation, if it has it on some but not on the table.
    pub(super) fn find_column_limit(&self, role: &str, operation: &str) -> Option<Vec<&str>> {
        let is_user = role != "anon" && self.assumes_membership;
        // Every user has the fields of `authenticated`, so its role cannot have fewer.
        if self.column_grants.is_empty()
            || self.has_table_privilege(role, operation)
            || (is_user && self.has_table_privilege("authenticated", operation))
        {
            return None;
        }
        let holders = [role, "public", if is_user { "authenticated" } else { role }];
        let granted = self
            .column_grants
            .iter()
            .filter(|(holder, own, _)| *own == operation && holders.contains(&holder.as_str()));
        let granted: BTreeSet<&str> = granted.map(|(.., column)| column.as_str()).collect();
        let columns = self.columns.iter().map(String::as_str);
        let columns: Vec<&str> = columns.filter(|column| granted.contains(column)).collect();
        (!columns.is_empty()).then_some(columns)
    }

    /// Whether a statement, and not an assumed default, gives a role an operation.
    fn is_stated(&self, role: &str, operation: &str) -> bool {
        self.explicit_grant(role, operation) == Some(true)
            || self.find_column_limit(role, operation).is_some()
    }

    /// What the last statement about a role and an operation says, if there is one.
    fn explicit_grant(&self, role: &str, operation: &str) -> Option<bool> {
        let mut grants = self.grants.iter();
        grants.find(|(key, _)| key.0 == role && key.1 == operation).map(|(_, granted)| *granted)
    }

    /// Whether a role has the privilege for an operation, on the table or on some columns.
    pub(super) fn has_privilege(&self, role: &str, operation: &str) -> bool {
        self.has_table_privilege(role, operation)
            || self.find_column_limit(role, operation).is_some()
    }

    fn has_table_privilege(&self, role: &str, operation: &str) -> bool {
        self.explicit_grant(role, operation).unwrap_or_else(|| {
            if CALLERS.contains(&role) {
                !self.is_known
            } else {
                // Dumps omit memberships; the app's own roles usually inherit from this one.
                self.assumes_membership && self.has_table_privilege("authenticated", operation)
            }
        })
    }

    /// Whether a policy may open an operation to a role.
    pub(super) fn allows(&self, role: &str, operation: &str) -> bool {
        self.is_unrestricted(role, operation) && self.find_failure(role, operation).is_none()
    }

    fn is_unrestricted(&self, role: &str, operation: &str) -> bool {
        self.has_privilege(role, operation)
            && !self.restrictions.iter().any(|restriction| closes(restriction, role, operation))
    }

    /// Why the table's policies fail an operation for a role.
    pub(super) fn find_failure(&self, role: &str, operation: &str) -> Option<&PolicyFailure> {
        self.failures.iter().find(|failure| closes(&failure.restriction, role, operation))
    }

    /// Whether callers may do something with the table, if a policy opens it.
    pub(super) fn is_granted(&self) -> bool {
        CALLERS
            .iter()
            .any(|role| ROW_OPERATIONS.iter().any(|operation| self.has_privilege(role, operation)))
    }

    /// The rule for the operations that the role is granted.
    pub(super) fn bound(&self, rule: PolicyRule, role: &str) -> Vec<PolicyRule> {
        let operations = match rule.operation.as_str() {
            "all" => &ROW_OPERATIONS[..],
            one => ROW_OPERATIONS
                .iter()
                .position(|known| *known == one)
                .map_or(&[][..], |at| &ROW_OPERATIONS[at..=at]),
        };
        let allowed: Vec<_> = operations.iter().filter(|one| self.allows(role, one)).collect();
        if allowed.len() == operations.len() {
            return vec![rule];
        }
        let single = |operation: &&&str| match **operation {
            "insert" => {
                let check = rule.check.clone().or_else(|| rule.using.clone());
                PolicyRule { operation: "insert".to_owned(), using: None, check }
            }
            "update" => PolicyRule { operation: "update".to_owned(), ..rule.clone() },
            other => {
                PolicyRule { operation: other.to_owned(), using: rule.using.clone(), check: None }
            }
        };
        allowed.iter().map(single).collect()
    }
}

/// Policies of a table without row-level security, and what to say about it: it is open as far as
/// the grants say so.
pub(in crate::translation) fn open_table(
    table: &TableSchema,
    access: &TableAccess,
) -> (Vec<Value>, PlanNote) {
    let mut open: Vec<(Vec<&str>, Vec<&str>)> = Vec::new();
    let custom = access.list_roles().into_iter();
    let custom = custom.filter(|role| !access.assumes_membership && !CALLERS.contains(role));
    for role in CALLERS.into_iter().chain(custom) {
        let is_open =
            |operation: &&str| access.is_stated(role, operation) && access.allows(role, operation);
        let operations: Vec<&str> = ROW_OPERATIONS.into_iter().filter(is_open).collect();
        match open.iter_mut().find(|(known, _)| *known == operations) {
            Some((_, roles)) => roles.push(role),
            None if operations.is_empty() => {}
            None => open.push((operations, vec![role])),
        }
    }
    let mut bodies = Vec::new();
    for (granted, roles) in &open {
        let operations =
            if granted.len() == ROW_OPERATIONS.len() { &["all"][..] } else { &granted[..] };
        for operation in operations {
            let name = format!("granted {operation} to {}", roles.join(" and "));
            let name = super::free_name(&name, &bodies);
            bodies
                .push(json!({ "name": name, "operation": operation, "roles": roles, "using": {} }));
        }
    }
    let who: Vec<_> = open
        .iter()
        .map(|(granted, roles)| format!("{} may {}", roles.join(" and "), granted.join(", ")))
        .collect();
    let (kind, text, advice) = if open.is_empty() {
        (
            NoteKind::Missing,
            "row-level security is disabled and nothing is granted to the app's callers: only the \
             service key and admins can access the collection"
                .to_owned(),
            "write a policy if users need access",
        )
    } else {
        (
            NoteKind::Differs,
            format!(
                "ROW-LEVEL SECURITY IS OFF: {} all documents, as in the source",
                who.join("; ")
            ),
            "write policies for the collection, then delete those whose names start with \
             \"granted\"",
        )
    };
    let cause = if open.is_empty() { NoteCause::Other } else { NoteCause::RowSecurityOff };
    let subject = NoteSubject::Table(format!("{}.{}", table.schema, table.name));
    (
        bodies,
        PlanNote {
            kind,
            cause,
            subject,
            place: table.place.clone(),
            text,
            advice: advice.to_owned(),
        },
    )
}

/// The note about a dump without grants, which stands for all its tables.
pub(in crate::translation) fn absent_grants(facts: &DatabaseFacts<'_>) -> PlanNote {
    if facts.schema.has_no_default_grants {
        let text = "the dump contains no grants, so the app's callers get no privileges";
        return PlanNote::new(NoteKind::Missing, NoteSubject::Grants, text)
            .advise("dump without `--no-privileges`, or run GRANT with `aerodb sql` afterwards");
    }
    let is_closed = |table: &TableSchema| {
        !table.row_security || !TableAccess::of(table, facts.schema).is_granted()
    };
    let closed = facts.collections.iter().filter(|(table, _)| is_closed(table));
    let closed: Vec<_> = closed.map(|(_, name)| name.as_str()).collect();
    let mut text = "the dump contains no grants, so Supabase's defaults are assumed: `anon` and \
         `authenticated` can access every table in `public`, subject to its policies"
        .to_owned();
    if !closed.is_empty() {
        text.push_str(&format!(
            ". Inaccessible to users, because row-level security is disabled or the table is in \
             another schema: {}",
            closed.join(", ")
        ));
    }
    let advice = "if the source grants less, include the grants in the dump: use `supabase db dump`, or \
         `pg_dump` without `--no-privileges`, `--no-acl` and `-x`";
    PlanNote {
        kind: NoteKind::Differs,
        cause: NoteCause::Other,
        subject: NoteSubject::Grants,
        place: String::new(),
        text,
        advice: advice.to_owned(),
    }
}
