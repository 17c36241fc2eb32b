//! Resolves the target of `ON CONFLICT` to unique and exclusion constraints.
//!
//! The target is a constraint name, or a key list with an optional condition, as in `ON CONFLICT
//! (lower(email)) WHERE is_active`. Without a target, all constraints apply.
//!
//! A constraint appears under its name in up to two of a table's lists:
//!
//! - `indexes` has the constraints that an index enforces.
//! - `key_searches` has the other constraints, which a query enforces.
//! - `expression_keys` has the SQL of every constraint in `key_searches`, and of the indexes with
//!   an expression or a condition. A record that awaits its upgrade lacks that SQL.

use super::implication::{ProofOutcome, prove_implication};
use crate::base::quoting::quote_always;
use crate::base::{SqlResult, sqlstate};
use crate::bind::{NameScope, QueryBinder};
use crate::catalog::{SqlTable, TableField};
use crate::plan::BoundExpr;
use crate::syntax::commands::definitions::parse_standalone;
use crate::syntax::keywords::IndexKind;
use crate::syntax::program::NameConflict;
use crate::syntax::rewrite::{KEY_EXPRESSION, read_index_key};
use crate::syntax::tokens::{TokenCursor, tokenize};
use crate::syntax::tree::{ConflictSyntax, QueryBody};

/// The constraints in which an upsert looks for a conflict.
pub(in crate::bind) struct ConflictTarget {
    /// Positions in the table's index list.
    pub(in crate::bind) indexes: Vec<usize>,
    /// Positions in the table's `key_searches`: the constraints that a query checks.
    pub(in crate::bind) searches: Vec<usize>,
    /// The conditions that both the new and the existing row must meet in a partial constraint.
    pub(in crate::bind) predicate: Vec<BoundExpr>,
}

/// The constraints that an explicit target selects.
struct SelectedConstraints<'n> {
    names: Vec<&'n str>,
    /// The target's `WHERE`, if it must be tested on the conflicting rows. Otherwise it is empty.
    runtime_conditions: Vec<BoundExpr>,
}

fn has_same_items<T: PartialEq>(left: &[T], right: &[T]) -> bool {
    left.iter().all(|it| right.contains(it)) && right.iter().all(|it| left.contains(it))
}

impl QueryBinder<'_> {
    /// Finds the constraints that `conflict` selects, and fails if its target matches none. `scope`
    /// contains the columns of `table`.
    pub(in crate::bind) fn bind_conflict_target(
        &mut self,
        table: &SqlTable,
        conflict: &ConflictSyntax,
        scope: &NameScope,
    ) -> SqlResult<ConflictTarget> {
        // `None` selects every constraint.
        let candidates = match &conflict.constraint {
            Some(name) => Some(vec![name.as_str()]),
            None if conflict.columns.is_empty() => None,
            None => Some(self.infer_constraints(table, conflict, scope)?),
        };
        let mut names: Option<Vec<&str>> = None;
        let mut predicate = Vec::new();
        if let Some(candidates) = candidates {
            let selected = self.select_implied_constraints(table, conflict, scope, candidates)?;
            names = Some(selected.names);
            predicate = selected.runtime_conditions;
        }

        let is_selected = |name: &str| names.as_ref().is_none_or(|names| names.contains(&name));
        let indexes = table.definition.indexes.iter().enumerate();
        let indexes =
            indexes.filter(|(_, it)| it.kind != IndexKind::Plain && is_selected(&it.name));
        let searches =
            table.key_searches.iter().enumerate().filter(|(_, it)| is_selected(&it.name));
        // PostgreSQL refuses this too, because several rows can conflict with the new one.
        if conflict.update.is_some() && searches.clone().any(|(_, it)| it.is_exclusion) {
            bail!(
                sqlstate::WRONG_OBJECT_TYPE,
                "ON CONFLICT DO UPDATE not supported with exclusion constraints"
            );
        }
        let target = ConflictTarget {
            indexes: indexes.map(|(at, _)| at).collect(),
            searches: searches.map(|(at, _)| at).collect(),
            predicate,
        };
        if names.is_some() && target.indexes.is_empty() && target.searches.is_empty() {
            let code = if conflict.constraint.is_some() {
                sqlstate::UNDEFINED_OBJECT
            } else {
                sqlstate::INVALID_COLUMN_REFERENCE
            };
            bail!(code, "there is no unique constraint matching the ON CONFLICT specification");
        }
        Ok(target)
    }

    /// Selects the `candidates` whose condition follows from the target's `WHERE`.
    fn select_implied_constraints<'n>(
        &mut self,
        table: &SqlTable,
        conflict: &ConflictSyntax,
        scope: &NameScope,
        mut candidates: Vec<&'n str>,
    ) -> SqlResult<SelectedConstraints<'n>> {
        candidates.sort_unstable();
        candidates.dedup();
        self.scopes.push(scope.clone());
        let clause = self.bind_condition(conflict.predicate.as_ref(), "argument of WHERE")?;
        self.scopes.pop();
        let Some(target_condition) = clause.first() else {
            return Ok(SelectedConstraints { names: candidates, runtime_conditions: Vec::new() });
        };

        let mut proven = Vec::new();
        let mut undecided = Vec::new();
        for name in candidates {
            match self.prove_constraint_applies(table, name, target_condition, scope) {
                ProofOutcome::Proven => proven.push(name),
                ProofOutcome::Unknown => undecided.push(name),
                ProofOutcome::Failed => {}
            }
        }

        // Without recorded SQL, no partial index can be proven, so the undecided ones must stay.
        let has_recorded_sql = !table.definition.expression_keys.is_empty();
        if has_recorded_sql && !proven.is_empty() {
            return Ok(SelectedConstraints { names: proven, runtime_conditions: Vec::new() });
        }
        // If several constraints remain, the `WHERE` decides at run time which conflicts count.
        let names = [proven, undecided].concat();
        let runtime_conditions = if names.len() > 1 { clause } else { Vec::new() };
        Ok(SelectedConstraints { names, runtime_conditions })
    }

    /// Tries to prove that `target_condition` implies the condition of the constraint `name`.
    fn prove_constraint_applies(
        &mut self,
        table: &SqlTable,
        name: &str,
        target_condition: &BoundExpr,
        scope: &NameScope,
    ) -> ProofOutcome {
        let definition = &table.definition;
        let recorded = definition.expression_keys.iter().find(|it| it.name == name);
        let condition_sql = recorded.map(|it| it.predicate.as_slice()).unwrap_or_default();
        let has_condition = !condition_sql.is_empty()
            || definition.indexes.iter().any(|it| it.name == name && it.is_partial);
        match self.bind_for_comparison(condition_sql, scope).as_deref() {
            Ok([condition]) => prove_implication(target_condition, condition),
            // The condition is not recorded, or it does not bind.
            _ if has_condition => ProofOutcome::Unknown,
            // A constraint without a condition always applies.
            _ => ProofOutcome::Proven,
        }
    }

    /// The names of the unique constraints whose keys are those of the target list.
    fn infer_constraints<'t>(
        &mut self,
        table: &'t SqlTable,
        conflict: &ConflictSyntax,
        scope: &NameScope,
    ) -> SqlResult<Vec<&'t str>> {
        let fields = conflict.columns.iter().map(|name| self.find_conflict_key(table, name));
        let fields = fields.collect::<SqlResult<Vec<_>>>()?;
        let allows_partial = conflict.predicate.is_some();
        let indexes = table.definition.indexes.iter().filter(|index| {
            index.kind != IndexKind::Plain
                && (allows_partial || !index.is_partial)
                && has_same_items(&index.fields, &fields)
        });
        let mut names: Vec<_> = indexes.map(|index| index.name.as_str()).collect();
        // A matching index suffices, unless the `WHERE` could instead select a constraint that is
        // checked by a query (`key_searches`).
        if !names.is_empty() && (!allows_partial || table.key_searches.is_empty()) {
            return Ok(names);
        }

        // Expression keys are compared in bound form, so that their spelling does not matter. In
        // the target list, the prefix `KEY_EXPRESSION` tells an expression from a column name.
        let to_source = |name: &String| {
            name.strip_prefix(KEY_EXPRESSION).map_or_else(|| quote_always(name), str::to_owned)
        };
        let sources: Vec<_> = conflict.columns.iter().map(to_source).collect();
        let wanted = self.bind_for_comparison(&sources, scope)?;
        for constraint in &table.definition.expression_keys {
            let is_exclusion = !constraint.operators.is_empty();
            if !is_exclusion
                && (allows_partial || constraint.predicate.is_none())
                && self
                    .bind_for_comparison(&constraint.expressions, scope)
                    .is_ok_and(|it| has_same_items(&it, &wanted))
            {
                names.push(&constraint.name);
            }
        }
        Ok(names)
    }

    /// Binds expressions over the row in `scope`, only to compare them.
    fn bind_for_comparison(
        &mut self,
        sources: &[String],
        scope: &NameScope,
    ) -> SqlResult<Vec<BoundExpr>> {
        let program = parse_standalone(&tokenize(&sources.join(", "))?, &[])?;
        let QueryBody::Select(select) = &program.queries[0].0.body else { return Ok(Vec::new()) };

        // The expressions must see only the table's columns, and their names must not be recorded.
        let variable_scope = self.variable_scope.take();
        let recorder = self.recorder.take();
        let scopes = std::mem::replace(&mut self.scopes, vec![scope.clone()]);
        let items = self.bind_items(&select.items);
        self.scopes = scopes;
        self.recorder = recorder;
        self.variable_scope = variable_scope;
        Ok(items?.into_iter().map(|(_, expr)| expr).collect())
    }

    /// Resolves an item of the target list to an index field. A name is resolved as in an
    /// expression, so it can collide with a variable.
    fn find_conflict_key(&self, table: &SqlTable, name: &str) -> SqlResult<TableField> {
        if let Some(source) = name.strip_prefix(KEY_EXPRESSION) {
            // An index lists `lower(email)` as `email.$lower`.
            let path = read_index_key(&mut TokenCursor::new(&tokenize(source)?));
            let path = path.unwrap_or_else(|_| name.to_owned());
            return Ok(table.find_field(&path).unwrap_or(TableField::Undeclared(path)));
        }
        let field = table.find_field(name)?;
        if self.program.name_conflict == NameConflict::Error
            && self.program.find_variable(self.variable_scope, None, name).is_some()
        {
            bail!(
                sqlstate::AMBIGUOUS_COLUMN,
                "column reference \"{name}\" is ambiguous: it is also a variable"
            );
        }
        Ok(field)
    }
}
