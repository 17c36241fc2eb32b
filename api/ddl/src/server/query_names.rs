//! Resolves the table and column names in a policy's condition, a view's query or a row expression.
//!
//! These are stored as source, while PostgreSQL stores what their names mean. A rename must
//! therefore edit exactly the tokens that mean the renamed object.

use std::ops::Range;

use super::model::ObjectKey;
use crate::definitions::tokens::{SqlToken, TokenKind};

/// The words that end a `FROM` list or a select list.
const CLAUSES: &str = "where group having order limit offset fetch for window union intersect \
                       except";
/// The other words that are neither a column nor an alias unless they are quoted.
const KEYWORDS: &str = "all and any array as asc case cast check collate cross default desc \
    distinct else end false from full ilike in inner is join lateral left like natural not null on \
    only or outer right select some table then to true user using when with";

/// A byte range of the source, and its replacement.
pub(super) type SourceEdit = (Range<usize>, String);

/// Applies edits that are in the order of the source.
pub(super) fn apply_edits(source: &str, edits: Vec<SourceEdit>) -> String {
    let (mut edited, mut copied) = (String::new(), 0);
    for (range, replacement) in edits {
        edited.push_str(&source[copied..range.start]);
        edited.push_str(&replacement);
        copied = range.end;
    }
    edited + &source[copied..]
}

fn is_among(token: &SqlToken, words: &str) -> bool {
    token.kind == TokenKind::Word && words.split(' ').any(|word| word == token.text)
}

fn is_keyword(token: &SqlToken) -> bool {
    is_among(token, CLAUSES) || is_among(token, KEYWORDS)
}

/// The name that `tokens[at]` spells, unless it is a keyword.
fn read_plain_name(tokens: &[SqlToken], at: usize) -> Option<&str> {
    tokens.get(at).filter(|token| !is_keyword(token))?.name()
}

/// An item of a `FROM` list, or the table of a policy.
pub(super) struct QueryRelation {
    /// `None` for a subquery, a CTE or a function.
    pub(super) key: Option<ObjectKey>,
    /// The name that qualifies its columns.
    pub(super) label: String,
    /// The bytes of its name, if it is in a `FROM` list.
    pub(super) written: Option<Range<usize>>,
    pub(super) has_alias: bool,
    scope: usize,
}

/// A name that can be a column.
pub(super) struct ColumnUse<'n> {
    pub(super) token: &'n SqlToken,
    pub(super) relation: &'n QueryRelation,
    /// False if it may belong to another relation, whose columns are unknown.
    pub(super) is_certain: bool,
    /// It has no qualifier, and is inside a query.
    pub(super) can_be_captured: bool,
    /// It is a whole item of a select list, and so names a result column.
    pub(super) names_output: bool,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum QueryClause {
    /// Not directly inside a query.
    #[default]
    Expression,
    SelectList,
    From,
    Order,
    Other,
}

/// The state within one pair of parentheses.
#[derive(Clone, Copy, Default)]
struct GroupState {
    outer_scope: usize,
    scope: usize,
    clause: QueryClause,
    expects_relation: bool,
    /// It is a subquery or a function's arguments in a `FROM` list.
    is_relation: bool,
}

pub(super) struct QueryNames<'t> {
    tokens: &'t [SqlToken],
    pub(super) relations: Vec<QueryRelation>,
    /// The enclosing scope of each scope. Scope 0 is outside all queries.
    parents: Vec<usize>,
    /// The scope and clause of each token; `None` for the names of relations and their aliases.
    places: Vec<Option<(usize, QueryClause)>>,
}

impl<'t> QueryNames<'t> {
    /// `own` is the table whose columns are visible outside all queries.
    pub(super) fn read(tokens: &'t [SqlToken], own: Option<&ObjectKey>) -> Self {
        let relations = own.map(|key| QueryRelation {
            key: Some(key.clone()),
            label: key.1.clone(),
            written: None,
            has_alias: false,
            scope: 0,
        });
        let (relations, places) = (relations.into_iter().collect(), vec![None; tokens.len()]);
        let mut names = Self { tokens, relations, parents: vec![0], places };
        let (mut group, mut outer, mut at) = (GroupState::default(), Vec::new(), 0);
        while let Some(token) = tokens.get(at) {
            if group.expects_relation && read_plain_name(tokens, at).is_some() {
                let Some(next) = names.read_relation(at, group.scope) else {
                    // The arguments of a function follow its name.
                    at += tokens[at..].iter().position(|it| it.is("(")).unwrap_or(0) + 1;
                    group.expects_relation = false;
                    outer.push(group);
                    group = GroupState { is_relation: true, ..group.enter() };
                    continue;
                };
                (at, group.expects_relation) = (next, false);
                continue;
            }
            names.places[at] = Some((group.scope, group.clause));
            at += 1;
            if token.is("(") || token.is("[") {
                let inner = group.enter();
                group.expects_relation = false;
                outer.push(std::mem::replace(&mut group, inner));
            } else if token.is(")") || token.is("]") {
                let inner = std::mem::replace(&mut group, outer.pop().unwrap_or_default());
                if inner.is_relation {
                    at = names.add_relation(None, None, at, group.scope);
                }
            } else {
                names.follow_keyword(at - 1, &mut group);
            }
        }
        names
    }

    fn is_at(&self, at: Option<usize>, word: &str) -> bool {
        at.and_then(|at| self.tokens.get(at)).is_some_and(|token| token.is(word))
    }

    fn follow_keyword(&mut self, at: usize, group: &mut GroupState) {
        let (token, before) = (&self.tokens[at], at.checked_sub(1));
        if token.is("select") || token.is("with") && group.expects_relation {
            group.is_relation |= std::mem::take(&mut group.expects_relation);
            (group.scope, group.clause) = (self.parents.len(), QueryClause::SelectList);
            self.parents.push(group.outer_scope);
        } else if group.clause == QueryClause::Expression {
            // The `FROM` of `extract` and the like starts no clause.
        } else if token.is("from") && !self.is_at(before, "distinct") || token.is("join") {
            (group.clause, group.expects_relation) = (QueryClause::From, true);
        } else if token.is(",") {
            group.expects_relation = group.clause == QueryClause::From;
        } else if is_among(token, CLAUSES) && !self.is_at(before, "within") {
            group.clause = if token.is("order") { QueryClause::Order } else { QueryClause::Other };
        }
    }

    /// Reads a table with its alias, and returns the position after them. `None` for a function.
    fn read_relation(&mut self, at: usize, scope: usize) -> Option<usize> {
        let tokens = self.tokens;
        let is_qualified = self.is_at(Some(at + 1), ".") && at + 2 < tokens.len();
        let last = if is_qualified { at + 2 } else { at };
        if self.is_at(Some(last + 1), "(") {
            return None;
        }
        let name = &tokens[last].text;
        let is_cte = !is_qualified
            && tokens.windows(3).any(|it| {
                it[0].name() == Some(name)
                    && it[1].is("as")
                    && ["(", "materialized", "not"].iter().any(|word| it[2].is(word))
            });
        let schema = if is_qualified { &tokens[at].text } else { "public" };
        let key = (!is_cte).then(|| (schema.to_owned(), name.clone()));
        Some(self.add_relation(key, Some((at, last)), last + 1, scope))
    }

    /// Reads the alias that can be at `at`, and returns the position after it.
    fn add_relation(
        &mut self,
        key: Option<ObjectKey>,
        name: Option<(usize, usize)>,
        at: usize,
        scope: usize,
    ) -> usize {
        let tokens = self.tokens;
        let alias_at = at + usize::from(self.is_at(Some(at), "as"));
        let alias = read_plain_name(tokens, alias_at);
        let label = alias.or(name.map(|(_, last)| tokens[last].text.as_str())).unwrap_or_default();
        self.relations.push(QueryRelation {
            key,
            label: label.to_owned(),
            written: name.map(|(first, last)| tokens[first].offset..tokens[last].end),
            has_alias: alias.is_some(),
            scope,
        });
        if alias.is_some() { alias_at + 1 } else { at }
    }

    /// The relations of `scope`, and then those of each scope around it.
    fn list_scopes(&self, scope: usize) -> impl Iterator<Item = Vec<&QueryRelation>> {
        let scopes = std::iter::successors(Some(scope), |it| (*it > 0).then(|| self.parents[*it]));
        scopes.map(|scope| self.relations.iter().filter(|it| it.scope == scope).collect())
    }

    fn find_label(&self, scope: usize, label: &str) -> Option<&QueryRelation> {
        self.list_scopes(scope).flatten().find(|relation| relation.label == label)
    }

    /// The bytes of each `table` and `schema.table` that qualifies a column of the own table.
    pub(super) fn list_own_qualifiers(&self) -> Vec<Range<usize>> {
        let find = |(at, token): (usize, &SqlToken)| {
            let (scope, _) = self.places[at].filter(|_| self.is_at(Some(at + 1), "."))?;
            self.find_label(scope, token.name()?).filter(|it| it.scope == 0)?;
            let has_schema = at >= 2 && self.tokens[at - 1].is(".");
            Some(self.tokens[if has_schema { at - 2 } else { at }].offset..token.end)
        };
        self.tokens.iter().enumerate().filter_map(find).collect()
    }

    /// Whether the name at `at` is in a position where it is no column.
    fn is_other_name(&self, at: usize) -> bool {
        let (before, after) = (at.checked_sub(1), Some(at + 1));
        let token = &self.tokens[at];
        ["as", ":"].iter().any(|word| self.is_at(before, word))
            || ["(", "."].iter().any(|word| self.is_at(after, word))
            || self.tokens.get(at + 1).is_some_and(|it| it.kind == TokenKind::Literal)
            || self.is_at(after, "=") && self.is_at(Some(at + 2), ">")
            || self.is_at(at.checked_sub(2), "extract")
            || token.is("time") && self.is_at(after, "zone")
            || token.is("zone") && self.is_at(before, "time")
            || is_keyword(token) && !self.is_at(before, ".")
    }

    /// The uses of the column `name`. `has_column` says whether a relation has it, if that is
    /// known.
    pub(super) fn find_columns(
        &self,
        name: &str,
        has_column: impl Fn(&ObjectKey) -> Option<bool>,
    ) -> Vec<ColumnUse<'_>> {
        let mut uses = Vec::new();
        for (at, token) in self.tokens.iter().enumerate().filter(|it| it.1.name() == Some(name)) {
            let Some((scope, clause)) = self.places[at].filter(|_| !self.is_other_name(at)) else {
                continue;
            };
            let is_qualified = at >= 2 && self.tokens[at - 1].is(".");
            let mut start = at;
            while start >= 2 && self.tokens[start - 1].is(".") {
                start -= 2;
            }
            let names_output = clause == QueryClause::SelectList
                && ["select", "distinct", ","]
                    .iter()
                    .any(|it| self.is_at(start.checked_sub(1), it))
                && [",", "from"].iter().any(|word| self.is_at(Some(at + 1), word));
            let can_be_captured = !is_qualified && scope > 0;
            let mut add = |relation, is_certain| {
                uses.push(ColumnUse { token, relation, is_certain, can_be_captured, names_output });
            };
            if is_qualified {
                if let Some(relation) = self.find_label(scope, &self.tokens[at - 2].text) {
                    add(relation, true);
                }
                continue;
            }
            // `ORDER BY` prefers the name of a result column.
            if clause == QueryClause::Order && self.has_output_alias(scope, name) {
                continue;
            }
            let mut is_certain = true;
            for relations in self.list_scopes(scope) {
                let test = |relation: &QueryRelation| relation.key.as_ref().and_then(&has_column);
                let holders: Vec<_> =
                    relations.iter().copied().filter(|it| test(it) == Some(true)).collect();
                for &holder in &holders {
                    add(holder, is_certain && holders.len() == 1);
                }
                if !holders.is_empty() {
                    break;
                }
                is_certain &= relations.into_iter().all(|it| test(it).is_some());
            }
        }
        uses
    }

    fn has_output_alias(&self, scope: usize, name: &str) -> bool {
        self.tokens.windows(2).zip(&self.places).any(|(pair, place)| {
            *place == Some((scope, QueryClause::SelectList))
                && pair[0].is("as")
                && pair[1].name() == Some(name)
        })
    }
}

impl GroupState {
    /// The state after an opening parenthesis. In a `FROM` list, it can enclose a join.
    fn enter(self) -> Self {
        let Self { scope, expects_relation, .. } = self;
        let clause = if expects_relation { QueryClause::From } else { QueryClause::Expression };
        Self { outer_scope: scope, scope, clause, expects_relation, is_relation: false }
    }
}
