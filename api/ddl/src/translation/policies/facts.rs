//! What the translation knows about a database and its callers, and why it can fail.

use std::cell::Cell;
use std::collections::BTreeSet;

use super::cache::TranslationCache;
use crate::model::names::collection_of;
use crate::model::source_schema::{DatabaseSchema, TableSchema};
use crate::translation::references::ReferencePlan;
use crate::translation::sql::readable;

/// What is known of a database, found out once.
pub(in crate::translation) struct DatabaseFacts<'s> {
    /// All tables.
    pub(in crate::translation) schema: &'s DatabaseSchema,
    /// The tables that become collections, with the names of these.
    pub(in crate::translation) collections: Vec<(&'s TableSchema, String)>,
    /// Foreign keys that become references.
    pub(in crate::translation) references: Vec<ReferencePlan<'s>>,
    /// The names of the tables and columns that any policy reads.
    pub(in crate::translation) policy_columns: BTreeSet<(String, String)>,
    /// Roles of users for whom policies for `authenticated` do not hold.
    pub(in crate::translation) user_roles: BTreeSet<String>,
    /// The work that remains for translating policies. Inlining functions can be exponential.
    pub(in crate::translation) steps_left: Cell<usize>,
    pub(in crate::translation) cache: TranslationCache,
}

impl<'s> DatabaseFacts<'s> {
    pub(super) fn find_table(&self, key: &(String, String)) -> Option<&'s TableSchema> {
        self.schema.tables.iter().find(|table| table.schema == key.0 && table.name == key.1)
    }

    /// Whether the server runs SQL for this database.
    pub(super) fn has_interpreter(&self) -> bool {
        self.schema.interpreter.is_some()
    }

    /// Counts work, and fails once none remains.
    pub(super) fn spend(&self, steps: usize) -> Result<(), FilterObstacle> {
        self.steps_left.set(self.steps_left.get().saturating_sub(steps));
        if self.steps_left.get() == 0 {
            return Err(FilterObstacle::new("the policies are too complex"));
        }
        Ok(())
    }

    pub(super) fn collection_of(&self, table: &(String, String)) -> Option<String> {
        collection_of(&self.collections, table).map(str::to_owned)
    }
}

/// Who asks. What PostgreSQL finds out for each request is known for a class of callers.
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

/// Why a policy has no counterpart.
#[derive(Clone, Debug)]
pub(in crate::translation) struct Refusal {
    /// The clause, and what is wrong with it.
    pub(in crate::translation) text: String,
    /// What to do.
    pub(in crate::translation) advice: String,
}

/// Characters of a clause that a note quotes.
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

    /// A limit of lookups.
    pub(super) const fn in_lookup(reason: &'static str) -> Self {
        Self::new(reason).advise(
            "store the data that the policy needs in that collection, or check access in a \
             function",
        )
    }

    pub(super) const fn advise(self, advice: &'static str) -> Self {
        Self { advice, ..self }
    }

    /// The refusal of the clause in which it was found.
    pub(super) fn locate(self, clause: &str) -> Refusal {
        Refusal { advice: self.advice.to_owned(), ..Refusal::of(clause, self.reason) }
    }
}
