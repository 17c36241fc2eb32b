//! Resolves the target of `ON CONFLICT` to unique and exclusion constraints.
//!
//! The target is a constraint name, or a key list with an optional condition, as in `ON CONFLICT
//! (lower(email)) WHERE is_active`. Without a target, all constraints apply.

use super::implication::{ProofOutcome, prove_implication};
use super::{NameScope, QueryBinder};
use crate::names::quote_always;
use crate::plan::BoundExpr;
use crate::syntax::definitions::parse_standalone;
use crate::syntax::program::NameConflict;
use crate::syntax::rewrite::{KEY_EXPRESSION, read_index_key};
use crate::syntax::tokens::{TokenCursor, tokenize};
use crate::syntax::tree::{ConflictSyntax, QueryBody};
use crate::{IndexKind, SqlResult, SqlTable, TableField, sqlstate};

/// The constraints in which an upsert looks for a conflict.
pub(super) struct ConflictTarget {
    /// Positions in the table's index list.
    pub(super) indexes: Vec<usize>,
    /// Positions in the table's `key_searches`: the constraints that a query checks.
    pub(super) searches: Vec<usize>,
    /// The conditions that both the new and the existing row must meet in a partial constraint.
    pub(super) predicate: Vec<BoundExpr>,
}

fn has_same_items<T: PartialEq>(left: &[T], right: &[T]) -> bool {
    left.iter().all(|it| right.contains(it)) && right.iter().all(|it| left.contains(it))
}

impl QueryBinder<'_> {
    /// Finds the constraints that `conflict` selects, and fails if its target matches none. `scope`
    /// contains the columns of `table`.
    pub(super) fn bind_conflict_target(
        &mut self,
        table: &SqlTable,
        conflict: &ConflictSyntax,
        scope: &NameScope,
    ) -> SqlResult<ConflictTarget> {
        // `None` selects every constraint.
        let mut names = match &conflict.constraint {
            Some(name) => Some(vec![name.as_str()]),
            None if conflict.columns.is_empty() => None,
            None => Some(self.infer_constraints(table, conflict, scope)?),
        };
        let predicate = match &mut names {
            Some(names) => self.choose_partial_keys(table, conflict, scope, names)?,
            None => Vec::new(),
        };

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

    /// Narrows `names` to the constraints whose condition follows from the target's `WHERE`. If the
    /// proofs are undecided and leave several constraints, returns that `WHERE` clause, to be
    /// tested on the conflicting rows at run time. Otherwise returns no conditions.
    fn choose_partial_keys(
        &mut self,
        table: &SqlTable,
        conflict: &ConflictSyntax,
        scope: &NameScope,
        names: &mut Vec<&str>,
    ) -> SqlResult<Vec<BoundExpr>> {
        names.sort_unstable();
        names.dedup();
        // Without `aerodb.postgres_rules`, a single matching constraint is accepted whatever the
        // `WHERE` says, as in earlier releases of AeroDB.
        if names.len() == 1 && !self.catalog.has_postgres_rules {
            return Ok(Vec::new());
        }
        self.scopes.push(scope.clone());
        let clause = self.bind_condition(conflict.predicate.as_ref(), "argument of WHERE")?;
        self.scopes.pop();
        let Some(given) = clause.first() else { return Ok(clause) };

        let definition = &table.definition;
        let mut outcomes = Vec::new();
        for &name in names.iter() {
            let key = definition.expression_keys.iter().find(|key| key.name == name);
            let sources = key.map(|key| key.predicate.as_slice()).unwrap_or_default();
            let is_partial = definition.indexes.iter().any(|it| it.name == name && it.is_partial);
            outcomes.push(match self.bind_keys(sources, scope).as_deref() {
                // The constraint has a recorded condition.
                Ok([wanted]) => prove_implication(given, wanted),
                // Below feature level 10, the condition of an index is not recorded.
                _ if is_partial || !sources.is_empty() => ProofOutcome::Unknown,
                // A constraint without a condition always applies.
                _ => ProofOutcome::Proven,
            });
        }

        // Keep the undecided constraints too, unless one is proven and conditions are recorded.
        let mut required_outcome = ProofOutcome::Unknown;
        if outcomes.contains(&ProofOutcome::Proven) && !definition.expression_keys.is_empty() {
            required_outcome = ProofOutcome::Proven;
        }
        // Outcomes are ordered as `Failed`, `Unknown`, `Proven`.
        let mut outcomes = outcomes.into_iter();
        names.retain(|_| outcomes.next() >= Some(required_outcome));
        Ok(if required_outcome == ProofOutcome::Unknown && names.len() > 1 {
            clause
        } else {
            Vec::new()
        })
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
        let wanted = self.bind_keys(&sources, scope)?;
        for key in &table.definition.expression_keys {
            let is_exclusion = !key.operators.is_empty();
            if !is_exclusion
                && (allows_partial || key.predicate.is_none())
                && self
                    .bind_keys(&key.expressions, scope)
                    .is_ok_and(|it| has_same_items(&it, &wanted))
            {
                names.push(&key.name);
            }
        }
        Ok(names)
    }

    /// Binds expressions over the row in `scope`, only to compare them.
    fn bind_keys(&mut self, sources: &[String], scope: &NameScope) -> SqlResult<Vec<BoundExpr>> {
        let program = parse_standalone(&tokenize(&sources.join(", "))?, &[])?;
        let QueryBody::Select(select) = &program.queries[0].0.body else { return Ok(Vec::new()) };

        // The keys must see only the table's columns, and their names must not be recorded.
        let variable_scope = self.variable_scope.take();
        let recorder = self.recorder.take();
        let scopes = std::mem::replace(&mut self.scopes, vec![scope.clone()]);
        let keys = self.bind_items(&select.items);
        self.scopes = scopes;
        self.recorder = recorder;
        self.variable_scope = variable_scope;
        Ok(keys?.into_iter().map(|(_, key)| key).collect())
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
