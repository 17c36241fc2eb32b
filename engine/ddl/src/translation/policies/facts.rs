//! The inputs and errors of policy translation: [`DatabaseFacts`] describes the database,
//! [`CallerClass`] the callers, and [`FilterObstacle`] and [`Refusal`] explain why an expression or
//! a whole policy cannot be translated.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;

use aerodb_sql::{FullName, SqlCatalog};

use super::cache::TranslationCache;
use super::translator::FilterUse;
use crate::model::DefinitionModel;
use crate::model::names::is_app_schema;
use crate::translation::layout::TableLayout;
use crate::translation::sql::readable;

/// Returns the layout of a table, if it exists.
type LayoutSource<'s> = &'s dyn Fn(&FullName) -> Option<Arc<TableLayout>>;

/// What the conditions of a table can depend on.
pub(crate) struct DatabaseFacts<'s> {
    pub(crate) model: &'s DefinitionModel,
    /// Binds the conditions.
    pub(crate) catalog: &'s SqlCatalog,
    /// Computes a table's layout, which [`Self::find_table`] then caches.
    pub(crate) find_layout: LayoutSource<'s>,
    /// Whether the filters of policies must be exact, or may admit fewer rows than SQL.
    pub(crate) policy_use: FilterUse,
    /// Pairs of a role and a member that inherits its privileges on schemas and functions.
    pub(crate) memberships: BTreeSet<(String, String)>,
    /// The roles of users to whom policies for `authenticated` do not apply.
    pub(crate) user_roles: BTreeSet<String>,
    pub(crate) unknown_functions: Vec<UnknownFunction>,
    /// The remaining work budget. It is limited because inlining can take exponential time.
    pub(crate) units_left: Cell<usize>,
    pub(crate) cache: TranslationCache,
}

/// A function whose definition the binder lacks. A call could mean it instead of the function that
/// it is bound to.
pub(crate) struct UnknownFunction {
    pub(crate) name: String,
    /// The roles that have `EXECUTE` on it.
    pub(crate) executors: BTreeSet<String>,
}

/// A role, and all roles whose privileges and policies it inherits.
pub(crate) fn list_inherited_roles<'s>(
    memberships: &'s BTreeSet<(String, String)>,
    role: &'s str,
) -> BTreeSet<&'s str> {
    let mut roles = BTreeSet::from(["public"]);
    let mut pending = vec![role];
    while let Some(role) = pending.pop() {
        if roles.insert(role) {
            let groups = memberships.iter().filter(|(_, member)| member == role);
            pending.extend(groups.map(|(group, _)| group.as_str()));
        }
    }
    roles
}

impl DatabaseFacts<'_> {
    pub(crate) fn find_table(&self, key: &FullName) -> Option<Arc<TableLayout>> {
        self.cache.layouts.find_or(key.clone(), || (self.find_layout)(key))
    }

    /// Whether the SQL interpreter can evaluate conditions that have no filter. It cannot for the
    /// collections that `aerodb move` creates without a SQL definition.
    pub(super) fn has_interpreter(&self) -> bool {
        self.policy_use == FilterUse::Exact
    }

    /// Counts work, and fails once none remains.
    pub(super) fn spend(&self, units: usize) -> Result<(), FilterObstacle> {
        self.units_left.set(self.units_left.get().saturating_sub(units));
        if self.units_left.get() == 0 {
            return Err(FilterObstacle::new("the policies are too complex"));
        }
        Ok(())
    }

    /// The table `key`, unless it is a built-in one such as `storage.objects`.
    pub(super) fn find_app_table(&self, key: &FullName) -> Option<Arc<TableLayout>> {
        self.find_table(key).filter(|table| !table.collection.is_empty())
    }

    /// Whether `role` has a privilege. On a plain collection, custom roles count as members of
    /// `authenticated`.
    fn holds(&self, role: &str, is_granted: impl Fn(&str) -> bool) -> bool {
        (role != "anon" && !self.has_interpreter() && is_granted("authenticated"))
            || list_inherited_roles(&self.memberships, role).into_iter().any(is_granted)
    }

    /// Whether `role` has `EXECUTE` on a function that is granted to `executors`.
    pub(super) fn may_execute(&self, executors: &BTreeSet<String>, role: &str) -> bool {
        self.holds(role, |grantee| executors.contains(grantee))
    }

    /// Whether `role` has `USAGE` on `schema`. Of Supabase's, only `storage` can be revoked.
    pub(super) fn may_use_schema(&self, schema: &str, role: &str) -> bool {
        if schema == "storage" && !self.model.can_use_storage(role) {
            return false;
        }
        let is_granted = |grantee: &str| self.model.grants.has_usage(schema, grantee);
        !self.model.roles.is_revoked(role)
            && (self.holds(role, is_granted) || !is_app_schema(schema))
    }
}

/// The callers that share a role. A policy is translated separately for each class, so tests of the
/// role can be resolved in advance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::translation) enum CallerClass {
    /// Callers who are not signed in.
    Anonymous,
    /// Users with a role, such as `authenticated`.
    User(String),
}

impl CallerClass {
    pub(crate) fn role(&self) -> &str {
        match self {
            Self::Anonymous => "anon",
            Self::User(role) => role,
        }
    }
}

/// Why a SQL policy cannot be translated, in words for the user.
#[derive(Clone, Debug)]
pub(in crate::translation) struct Refusal {
    /// The clause, and what is wrong with it.
    pub(in crate::translation) text: String,
    /// What to do.
    pub(in crate::translation) advice: String,
}

/// The maximum number of characters that a message quotes from a clause.
const CLAUSE_CHARS_MAX: usize = 200;

impl Refusal {
    pub(super) fn of(clause: &str, reason: &str) -> Self {
        let clause: String = readable(clause).chars().take(CLAUSE_CHARS_MAX).collect();
        Self { text: format!("`{clause}`: {reason}"), advice: String::new() }
    }
}

/// Why a bound expression has no filter.
#[derive(Clone, Copy, Debug)]
pub(super) struct FilterObstacle {
    reason: &'static str,
    advice: &'static str,
}

impl FilterObstacle {
    pub(super) const NO_EQUIVALENT: Self = Self::new("the expression has no policy equivalent");
    pub(super) const NOT_INLINED: Self = Self::new(
        "policies cannot call functions, and this function is not a single query that can be \
         inlined",
    )
    .advise("express the function's checks as a policy condition");
    pub(super) const COMPLEX_LOOKUP: Self =
        Self::in_lookup("a policy lookup can select only one field from one other collection");

    pub(super) const fn new(reason: &'static str) -> Self {
        Self { reason, advice: "" }
    }

    /// An obstacle for a subquery that is more complex than a native lookup can be.
    pub(super) const fn in_lookup(reason: &'static str) -> Self {
        Self::new(reason).advise(
            "store the data that the policy needs in that collection, or check access in a \
             function",
        )
    }

    pub(super) const fn advise(self, advice: &'static str) -> Self {
        Self { advice, ..self }
    }

    /// Turns the obstacle into a refusal that quotes `clause`.
    pub(super) fn locate(self, clause: &str) -> Refusal {
        Refusal { advice: self.advice.to_owned(), ..Refusal::of(clause, self.reason) }
    }
}
