//! The privileges of roles on a table.
//!
//! PostgreSQL requires both a `GRANT` and a policy. Collections have only policies, so each
//! translated policy is limited to the granted operations, and a table without row-level security
//! gets policies that stand for its grants.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_proto::Policy;

use super::denials::PolicyFailure;
use super::formula::Formula;
use super::restrictions::AccessRestriction;
use super::{PolicyRule, add_policy};
use crate::model::TableDeclaration;
use crate::model::plan::{NoteCause, NoteKind, NoteSubject, PlanNote};
use crate::model::table_parts::ROW_OPERATIONS;
use crate::translation::layout::TableLayout;

/// The roles of Supabase's clients.
pub(super) const CALLERS: [&str; 2] = ["anon", "authenticated"];

/// What is granted on a table.
#[derive(Clone)]
pub(crate) struct TableAccess {
    /// Whether each operation is granted to each role, by the last statement that names both.
    grants: BTreeMap<(String, &'static str), bool>,
    /// The roles, operations and columns of the privileges on single columns.
    column_grants: BTreeSet<(String, &'static str, String)>,
    /// The table's columns, in their order.
    columns: Vec<String>,
    /// Reasons to deny operations although they are granted, such as a schema without `USAGE`.
    pub(super) restrictions: Vec<AccessRestriction>,
    /// The operations that always fail because of a policy, for example a recursive one.
    pub(super) failures: Vec<PolicyFailure>,
    /// Whether the API does not serve the table's schema, so that only SQL can reach it.
    pub(super) is_unexposed: bool,
    /// The callers have each privilege that is not revoked, as by Supabase's default grants.
    pub(crate) assumes_grants: bool,
    /// Custom roles have the privileges of `authenticated`, as they do on a plain collection.
    pub(crate) assumes_membership: bool,
}

/// Whether `restriction` denies `operation` to `role`.
fn closes(restriction: &AccessRestriction, role: &str, operation: &str) -> bool {
    restriction.operations.contains(&operation)
        && restriction.role.as_deref().is_none_or(|only| only == role)
}

impl TableAccess {
    /// Starts without any privileges.
    pub(in crate::translation) fn new(table: &TableDeclaration) -> Self {
        Self {
            grants: BTreeMap::new(),
            column_grants: BTreeSet::new(),
            columns: table.columns.iter().map(|column| column.name.clone()).collect(),
            restrictions: Vec::new(),
            failures: Vec::new(),
            is_unexposed: false,
            assumes_grants: false,
            assumes_membership: false,
        }
    }

    /// Records a grant. From the first one on, Supabase's default grants are no longer assumed.
    pub(crate) fn grant(&mut self, role: &str, operation: &'static str) {
        self.assumes_grants = false;
        self.grants.insert((role.to_owned(), operation), true);
        if role == "public" {
            self.grants.extend(CALLERS.map(|caller| ((caller.to_owned(), operation), true)));
        }
    }

    pub(crate) fn grant_column(&mut self, role: &str, operation: &'static str, column: &str) {
        self.column_grants.insert((role.to_owned(), operation, column.to_owned()));
    }

    /// Denies a privilege that the role would be assumed to have.
    pub(crate) fn revoke(&mut self, role: &str, operation: &'static str) {
        self.grants.insert((role.to_owned(), operation), false);
    }

    /// The roles that a statement names.
    pub(super) fn list_roles(&self) -> BTreeSet<&str> {
        let whole = self.grants.keys().map(|(role, _)| role.as_str());
        whole.chain(self.column_grants.iter().map(|(role, ..)| role.as_str())).collect()
    }

    /// The columns to which a role's privilege is limited. Returns `None` if the role has the
    /// privilege on the whole table, or not at all.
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
                self.assumes_grants
            } else {
                // Dumps omit memberships; the app's own roles usually inherit from this one.
                self.assumes_membership && self.has_table_privilege("authenticated", operation)
            }
        })
    }

    /// Whether the operation is granted and nothing denies it, so that the policies decide.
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

    /// Whether `anon` or `authenticated` has any privilege on the table.
    pub(crate) fn is_granted(&self) -> bool {
        CALLERS
            .iter()
            .any(|role| ROW_OPERATIONS.iter().any(|operation| self.has_privilege(role, operation)))
    }

    /// Limits `rule` to the operations that `role` is allowed. If those are only some, a `FOR ALL`
    /// rule becomes one rule for each.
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

/// For a table without row-level security, returns policies that admit all rows for each granted
/// operation, and a note that tells the user so.
pub(in crate::translation) fn open_table(
    table: &TableLayout,
    access: &TableAccess,
) -> (Vec<Policy>, PlanNote) {
    // Pairs of a list of operations and the roles that have exactly those.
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
            let all_rows = PolicyRule::new(operation, Formula::ALWAYS);
            add_policy(&mut bodies, &name, all_rows.permit(roles));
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
    let subject = NoteSubject::Table(format!("{}.{}", table.key.schema, table.key.name));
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
