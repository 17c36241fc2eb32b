//! Where an expression of a policy stands: who asks, and which rows its columns are of.

use std::cell::Cell;
use std::collections::BTreeSet;

use sqlparser::ast::{AccessExpr, Expr, Subscript, Value as Literal};

use super::cache::TranslationCache;
use super::functions::DatabaseFunction;
use super::operands::{ColumnOperand, PolicyOperand, arguments};
use crate::definitions::columns::{ColumnKind, columns_with};
use crate::definitions::names::collection_of;
use crate::definitions::references::ReferencePlan;
use crate::definitions::sql::{bare, parts_of, readable};
use crate::{DatabaseSchema, TableSchema};

/// What is known of a database, found out once.
pub(in crate::definitions) struct DatabaseFacts<'s> {
    /// All tables.
    pub(in crate::definitions) schema: &'s DatabaseSchema,
    /// The tables that become collections, with the names of these.
    pub(in crate::definitions) collections: Vec<(&'s TableSchema, String)>,
    /// Foreign keys that become references.
    pub(in crate::definitions) references: Vec<ReferencePlan<'s>>,
    /// All functions.
    pub(in crate::definitions) functions: Vec<DatabaseFunction>,
    /// The names of the tables and columns that any policy reads.
    pub(in crate::definitions) policy_columns: BTreeSet<(String, String)>,
    /// Roles of users for whom policies for `authenticated` do not hold.
    pub(in crate::definitions) user_roles: BTreeSet<String>,
    /// The work that remains for translating policies. Inlining functions can be exponential.
    pub(in crate::definitions) steps_left: Cell<usize>,
    pub(in crate::definitions) cache: TranslationCache,
}

impl DatabaseFacts<'_> {
    /// Whether the server runs SQL for this database.
    pub(super) fn has_interpreter(&self) -> bool {
        self.schema.interpreter.is_some()
    }

    /// Counts work, and fails once none remains.
    pub(super) fn spend(&self, steps: usize) -> Result<(), Refusal> {
        self.steps_left.set(self.steps_left.get().saturating_sub(steps));
        if self.steps_left.get() == 0 {
            return Err(Refusal::of("policy", "the policies are too complex"));
        }
        Ok(())
    }

    pub(super) fn collection_of(&self, table: &(String, String)) -> Option<String> {
        collection_of(&self.collections, table).map(str::to_owned)
    }
}

/// Who asks. What PostgreSQL finds out for each request is known for a class of callers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::definitions) enum CallerClass {
    /// Callers who are not signed in.
    Anonymous,
    /// Users with a role, such as `authenticated`.
    User(String),
}

impl CallerClass {
    pub(super) fn role(&self) -> &str {
        match self {
            Self::Anonymous => "anon",
            Self::User(role) => role,
        }
    }
}

/// Why a policy has no counterpart.
#[derive(Clone, Debug)]
pub(in crate::definitions) struct Refusal {
    /// The clause, and what is wrong with it.
    pub(in crate::definitions) text: String,
    /// What to do.
    pub(in crate::definitions) advice: String,
}

/// Characters of a clause that a note quotes.
const CLAUSE_CHARS_MAX: usize = 200;

impl Refusal {
    pub(super) fn new(clause: &Expr, reason: &str) -> Self {
        Self::of(&clause.to_string(), reason)
    }

    pub(super) fn of(clause: &str, reason: &str) -> Self {
        let clause: String = readable(clause).chars().take(CLAUSE_CHARS_MAX).collect();
        Self { text: format!("`{clause}`: {reason}"), advice: String::new() }
    }

    pub(super) fn advise(mut self, advice: &str) -> Self {
        advice.clone_into(&mut self.advice);
        self
    }
}

/// A row that expressions name.
#[derive(Clone)]
pub(super) struct NamedRow<'s> {
    pub(super) number: usize,
    pub(super) table: &'s TableSchema,
    /// What it is called, if not as its table.
    pub(super) alias: Option<String>,
}

/// Where an expression stands.
#[derive(Clone)]
pub(in crate::definitions) struct RuleScope<'s> {
    pub(super) facts: &'s DatabaseFacts<'s>,
    pub(super) caller: &'s CallerClass,
    /// Rows that names can mean, those of inner queries last.
    pub(super) rows: Vec<NamedRow<'s>>,
    /// Values of a function's arguments, by name and by `$1`.
    pub(super) arguments: Vec<(String, PolicyOperand)>,
    /// It stands in a function that no policy binds.
    pub(super) is_definer: bool,
    /// It stands in a query that must have no row: one that is missed here would open something.
    pub(super) is_negated: bool,
    /// The number of the last row that has one.
    pub(super) last_row: usize,
    /// How many functions and policies it stands within.
    pub(super) depth: usize,
    /// Texts that begin with `$` are variables in the filter that is made.
    pub(super) has_variables: bool,
    /// A predicate can take its place, so a filter that could admit other documents than SQL does,
    /// or succeed where SQL fails, is refused.
    pub(super) is_exact: bool,
    /// The next query is used as a value, so it must not return several rows.
    pub(super) is_scalar: bool,
}

impl<'s> RuleScope<'s> {
    /// The scope of a policy on `table`.
    pub(in crate::definitions) fn of_policy(
        facts: &'s DatabaseFacts<'s>,
        caller: &'s CallerClass,
        table: &'s TableSchema,
    ) -> Self {
        let rows = vec![NamedRow { number: 0, table, alias: None }];
        let arguments = Vec::new();
        Self {
            facts,
            caller,
            rows,
            arguments,
            is_definer: false,
            is_negated: false,
            last_row: 0,
            depth: 0,
            has_variables: true,
            is_exact: false,
            is_scalar: false,
        }
    }

    /// The scope of an index, which knows no caller.
    pub(in crate::definitions) fn of_index(
        facts: &'s DatabaseFacts<'s>,
        caller: &'s CallerClass,
        table: &'s TableSchema,
    ) -> Self {
        Self { has_variables: false, ..Self::of_policy(facts, caller, table) }
    }

    /// The column that a name with its parts means.
    pub(super) fn column(&self, names: &[&str]) -> Option<PolicyOperand> {
        let (name, of) = names.split_last()?;
        let is_meant = |row: &&NamedRow<'_>| match (of, &row.alias) {
            ([], _) => true,
            ([row_name], Some(alias)) => row_name == alias,
            ([row_name], None) => row_name == &row.table.name,
            ([schema, row_name], None) => {
                *schema == row.table.schema && *row_name == row.table.name
            }
            _ => false,
        };
        let is_file = |row: &NamedRow<'_>| {
            (row.table.schema.as_str(), row.table.name.as_str()) == ("storage", "objects")
        };
        let place = |row: &NamedRow<'_>| row.table.columns.iter().position(|it| it.name == *name);
        let mut rows = self.rows.iter().rev().filter(is_meant);
        let row = rows.find(|row| is_file(row) || place(row).is_some())?;
        if is_file(row) {
            return object_column(row.number, name);
        }
        let at = place(row)?;
        let column = &row.table.columns[at];
        if column.generated && self.has_variables {
            // Here a document has what its writer says.
            return None;
        }
        let key = (row.table.schema.clone(), row.table.name.clone());
        let fields = self.facts.cache.columns.find_or(key, || {
            columns_with(row.table, self.facts.schema, &self.facts.references).into()
        });
        let field = fields.get(at)?.clone();
        Some(PolicyOperand::Column(ColumnOperand {
            row: row.number,
            field: field.name,
            kind: field.kind,
            sql_type: column.sql_type.clone(),
            not_null: column.not_null,
            is_inexact: column.is_inexact,
        }))
    }

    /// The value of a function's argument.
    pub(super) fn argument(&self, name: &str) -> Option<PolicyOperand> {
        self.arguments.iter().find(|(known, _)| known == name).map(|(_, value)| value.clone())
    }

    /// `(storage.foldername(name))[1]`: a folder of an object's name.
    pub(super) fn folder(&self, expression: &Expr) -> Option<PolicyOperand> {
        let Expr::CompoundFieldAccess { root, access_chain } = expression else { return None };
        let [AccessExpr::Subscript(Subscript::Index { index })] = &access_chain[..] else {
            return None;
        };
        let Expr::Value(index) = bare(index) else { return None };
        let Literal::Number(index, _) = &index.value else { return None };
        let index = index.parse::<usize>().ok()?.checked_sub(1)?;
        let Expr::Function(function) = bare(root) else { return None };
        let PolicyOperand::Column(name) = self.operand(arguments(function)?.first()?).ok()? else {
            return None;
        };
        if parts_of(&function.name) != ["storage", "foldername"] || name.sql_type != OBJECT_NAME {
            return None;
        }
        Some(object_field(name.row, format!("folders.{index}"), false, "text"))
    }
}

/// The type of an object's name: as a text, but known to be one.
const OBJECT_NAME: &str = "name";

/// A column of `storage.objects`.
fn object_column(row: usize, name: &str) -> Option<PolicyOperand> {
    Some(match name {
        "bucket_id" => object_field(row, name.to_owned(), true, "text"),
        "name" => object_field(row, name.to_owned(), true, OBJECT_NAME),
        "owner" | "owner_id" => object_field(row, "owner".to_owned(), false, "text"),
        _ => return None,
    })
}

fn object_field(row: usize, field: String, not_null: bool, sql_type: &str) -> PolicyOperand {
    let sql_type = sql_type.to_owned();
    PolicyOperand::Column(ColumnOperand {
        row,
        field,
        kind: ColumnKind::Text,
        sql_type,
        not_null,
        is_inexact: false,
    })
}
