//! Queries within policies: whether there is a row in another table. A policy lists the values of a
//! field there, and compares one of its own fields, or the caller's id, with them.

use serde_json::{Value, json};
use sqlparser::ast::{
    BinaryOperator, Distinct, Expr, Function, FunctionArguments, LimitClause, Query, Select,
    SelectItem, SetExpr, TableFactor, Value as Literal,
};

use super::compare::{Comparison, about_caller};
use super::decide::chain;
use super::formula::{FieldCondition, Formula, membership};
use super::functions::called_function;
use super::grants::TableAccess;
use super::joins::without_joins;
use super::operands::{PolicyOperand, arguments, is_plain_text, only_value};
use super::scope::{NamedRow, Refusal, RuleScope};
use crate::definitions::USE_DUMP;
use crate::definitions::columns::ColumnKind;
use crate::definitions::names::field_of;
use crate::definitions::routines::{may_execute, may_use_schema};
use crate::definitions::sql::{bare, name_of, parts_of, table_name, uncast};
use crate::{PolicyStatement, TableSchema};

/// How deep functions and policies of other tables are followed.
const DEPTH_MAX: usize = 4;

/// Lists within each other that a policy takes.
const LISTS_DEEP_MAX: usize = 3;

/// Queries within each other at most. Each is tried for two rows.
const ROWS_MAX: usize = 8;

/// A value of the policy's own row or caller, and how a row of the query has to stand to it.
type Link<'o> = (&'o PolicyOperand, Comparison);

impl<'s> RuleScope<'s> {
    /// The query of a function of the database, and the scope that it stands in. `None`: the
    /// function is no such one.
    pub(super) fn called(
        &self,
        function: &Function,
    ) -> Result<Option<(RuleScope<'s>, &'s Query)>, Refusal> {
        self.facts.spend(1)?;
        let Some(given) = arguments(function) else { return Ok(None) };
        let known = called_function(&self.facts.functions, &function.name, given.len());
        let Some(known) = known.filter(|_| self.depth < DEPTH_MAX) else { return Ok(None) };
        let name = table_name(&function.name);
        let (schema, role) = (self.facts.schema, self.caller.role());
        let mut routines = schema.routines.iter();
        if let Some(routine) = routines.find(|it| it.name == name && it.arguments == given.len()) {
            let refused = |reason: &str| Refusal::of(&function.to_string(), reason);
            if routine.is_uncertain || routine.is_skipped {
                return Err(refused("a statement that was skipped may replace this function")
                    .advise(USE_DUMP));
            }
            if !self.is_definer && !may_execute(schema, routine, role) {
                return Err(refused("these callers may not execute this function"));
            }
        }
        if self.is_exact && !known.inlines_exactly(schema) {
            return Ok(None);
        }
        let mut values = Vec::new();
        for (number, (name, value)) in known.arguments.iter().zip(given).enumerate() {
            let value = self.operand(value)?;
            if self.is_exact && known.is_strict && value.may_be_null() {
                return Ok(None);
            }
            values.push((format!("${}", number + 1), value.clone()));
            values.push((name.clone(), value));
        }
        let scope = RuleScope {
            rows: Vec::new(),
            arguments: values,
            is_definer: self.is_definer || known.is_definer,
            depth: self.depth + 1,
            ..self.clone()
        };
        Ok(Some((scope, &known.query)))
    }

    /// The query that an expression stands for, if that reads a table: `(select …)`, `array(select
    /// …)`, or a function.
    pub(super) fn query_behind<'q>(
        &self,
        expression: &'q Expr,
    ) -> Result<Option<(RuleScope<'s>, &'q Query)>, Refusal>
    where
        's: 'q,
    {
        let query = match bare(expression) {
            Expr::Subquery(query) => query,
            Expr::Function(function) => match &function.args {
                FunctionArguments::Subquery(query) if parts_of(&function.name) == ["array"] => {
                    query
                }
                _ => {
                    let found = self.called(function)?;
                    return Ok(found.filter(|(_, query)| only_value(query).is_none()));
                }
            },
            Expr::Cast { expr, .. } => return self.query_behind(expr),
            _ => return Ok(None),
        };
        match only_value(query) {
            Some(value) => self.query_behind(value),
            None => Ok(Some((self.clone(), &**query))),
        }
    }

    /// When the only value of a query is true or false.
    pub(super) fn decide_query(
        &self,
        query: &Query,
        wanted: bool,
        row: usize,
    ) -> Result<Formula, Refusal> {
        if let Some(value) = only_value(query) {
            return self.decide(value, wanted, row);
        }
        let value = PolicyOperand::Constant("true".to_owned());
        let comparison = if wanted { Comparison::Equal } else { Comparison::Different };
        self.look_up_value(query, (&value, comparison), row)
    }

    /// When the value of a scalar subquery stands to the linked value as it says.
    pub(super) fn look_up_value(
        &self,
        query: &Query,
        link: Link<'_>,
        row: usize,
    ) -> Result<Formula, Refusal> {
        RuleScope { is_scalar: self.is_exact, ..self.clone() }.look_up(query, Some(link), true, row)
    }

    /// When the query has a row (`wanted`) or none, which stands to the linked value as it says.
    pub(super) fn look_up(
        &self,
        query: &Query,
        link: Option<Link<'_>>,
        wanted: bool,
        row: usize,
    ) -> Result<Formula, Refusal> {
        let refused = |reason: &str| Refusal::of(&query.to_string(), reason);
        if let (Some(value), Some((linked, comparison))) = (only_value(query), link) {
            if let Some((scope, query)) = self.query_behind(value)? {
                return scope.look_up(query, link, wanted, row);
            }
            let comparison = match (wanted, comparison) {
                (true, comparison) => comparison,
                (false, _) => Comparison::Different,
            };
            return self.relate(value, linked, comparison, &self.operand(value)?, row);
        }
        let simple = "a policy lookup can select only one field from one other collection";
        let advice = "store the data that the policy needs in that collection, or check access in a \
             function";
        let select = plain_select(query).ok_or_else(|| refused(simple).advise(advice))?;
        let one_table = without_joins(query, select, self.facts.schema);
        let select = one_table.as_ref().unwrap_or(select);
        let (table, alias) = only_table(select).ok_or_else(|| refused(simple).advise(advice))?;
        let schema = self.facts.schema;
        let collection = self.facts.collection_of(&table);
        let table = schema.tables.iter().find(|it| (&it.schema, &it.name) == (&table.0, &table.1));
        let (Some(table), Some(collection)) = (table, collection.filter(|name| name != "_users"))
        else {
            return Err(refused("the subquery reads a table that is not migrated to a collection")
                .advise("use `$auth` for the user's ID, email address, role and metadata"));
        };
        let takes_first = takes_first(query, select).ok_or_else(|| {
            refused("a policy cannot determine which of several rows the subquery selects")
        })?;
        if link.is_none() && select.projection.iter().any(can_contain_call) {
            return Err(refused(
                "the subquery selects a function call, which can return a result even when no \
                 row matches",
            ));
        }
        let inner = self.last_row + 1;
        if inner > ROWS_MAX {
            return Err(refused("subqueries are nested too deeply"));
        }
        let is_negated = self.is_negated || !wanted;
        let mut scope = RuleScope { last_row: inner, is_negated, is_scalar: false, ..self.clone() };
        scope.rows.push(NamedRow { number: inner, table, alias });
        let mut found = TableLookup::default();
        let mut is_never_null = true;
        if let Some((linked, comparison)) = link {
            let [SelectItem::UnnamedExpr(value) | SelectItem::ExprWithAlias { expr: value, .. }] =
                &select.projection[..]
            else {
                return Err(refused("the subquery does not select exactly one column"));
            };
            let listed = scope.operand(value)?;
            is_never_null = [&listed, linked].into_iter().all(|value| match value {
                PolicyOperand::Column(column) => column.not_null,
                PolicyOperand::Variable(_, may_lack) => !may_lack,
                _ => true,
            });
            if !wanted && *linked == PolicyOperand::Null {
                return Err(refused(
                    "the condition evaluates `NULL NOT IN`, which is true only for an empty \
                     list",
                ));
            }
            scope.add(&mut found, value, (linked, comparison, &listed), (inner, row))?;
        }
        let of_link = (found.links.len(), found.conditions.len());
        for part in select.selection.iter().flat_map(|all| chain(all, &BinaryOperator::And)) {
            if let Expr::BinaryOp { left, op: BinaryOperator::Eq, right } = bare(part)
                && let (Ok(left), Ok(right)) = (scope.operand(left), scope.operand(right))
            {
                scope.add(&mut found, part, (&left, Comparison::Equal, &right), (inner, row))?;
            } else {
                match scope.decide(part, true, inner) {
                    Ok(condition) => found.conditions.push(condition),
                    // It is about the policy's own row.
                    Err(refusal) => {
                        found.own.push(scope.decide(part, true, row).map_err(|_| refusal)?);
                    }
                }
            }
        }
        let has_rows = !found.conditions.contains(&Formula::NEVER);
        // A scalar subquery fails if it returns several rows.
        let needs_one_row = link.is_some() && (takes_first || self.is_scalar);
        if needs_one_row && has_rows && !found.is_one_row(table, of_link) {
            return Err(refused(
                "the subquery selects one of several rows, but a policy would use all of them",
            )
            .advise("add a unique constraint on the queried columns, or remove the limit"));
        }
        let mut conditions = Formula::all(found.conditions);
        if !self.is_definer && table.row_security {
            conditions = Formula::all([
                conditions.clone(),
                scope.visible(table, &collection, &conditions, inner)?,
            ]);
        }
        let own = Formula::all(found.own);
        let has_none = conditions == Formula::NEVER || own == Formula::NEVER;
        if wanted && has_none && !self.is_exact {
            return Ok(Formula::NEVER);
        }
        let may_read = || {
            let (access, role) = (TableAccess::of(table, schema), self.caller.role());
            // The privileges that a policy itself needs are checked for the whole statement.
            let needs_all = self.is_exact && self.depth > 0;
            access.allows(role, "select")
                && (!needs_all
                    || (access.find_column_limit(role, "select").is_none()
                        && may_use_schema(schema, &table.schema, role)))
        };
        if !self.is_definer && !may_read() {
            return Err(refused(
                "the subquery reads a table that these callers have no privilege to read",
            )
            .advise("read the table in a function with `security definer`"));
        }
        if has_none {
            return Ok(if wanted { Formula::NEVER } else { Formula::ALWAYS });
        }
        if self.is_exact && (conditions.may_lack() || !is_callers_own(&conditions)) {
            return Err(refused("the lookup could list more values than a filter can have"));
        }
        if conditions.lists_deep() >= LISTS_DEEP_MAX {
            return Err(refused("the policy has too many nested lookups in other collections")
                .advise(advice));
        }
        if (is_negated || self.is_exact) && found.ignores_case {
            return Err(refused(
                "these strings can be equal in PostgreSQL but different in AeroDB",
            ));
        }
        if !wanted && (!is_never_null || conditions.may_lack() || own != Formula::ALWAYS) {
            return Err(refused(
                "the negated lookup can give a different result when a value is null",
            )
            .advise("use `IN` instead of a negated lookup"));
        }
        let may_lack = conditions.may_lack();
        let (field, listed) = match &found.links[..] {
            [(field, listed)] => (field.clone(), listed.clone()),
            [] => (
                "$auth.uid".to_owned(),
                own_field(&conditions).ok_or_else(|| {
                    refused("the subquery depends on neither the document nor the user ID")
                })?,
            ),
            _ => {
                return Err(refused("a policy can compare only one field with another collection")
                    .advise(advice));
            }
        };
        let list = json!({ "$from": collection, "field": listed, "where": conditions.to_filter() });
        let test = if wanted { json!({ "$in": list }) } else { json!({ "$nin": list }) };
        let there = match field.starts_with('$') {
            true => about_caller(&field, test, may_lack),
            false => Formula::Test(FieldCondition { field, test, may_lack }),
        };
        Ok(Formula::all([own, there]))
    }

    /// Adds a comparison: of the query's row, of the policy's row, or of both.
    fn add(
        &self,
        found: &mut TableLookup,
        whole: &Expr,
        (left, comparison, right): (&PolicyOperand, Comparison, &PolicyOperand),
        (inner, row): (usize, usize),
    ) -> Result<(), Refusal> {
        if let (PolicyOperand::Column(left), PolicyOperand::Column(right)) = (left, right) {
            let (listed, own) = if left.row == inner { (left, right) } else { (right, left) };
            if listed.row == inner && own.row == row && comparison == Comparison::Equal {
                // A field with an array equals what one of its elements equals.
                let is_array = matches!(own.kind, ColumnKind::Array(_));
                if is_array || listed.kind != own.kind {
                    return Err(Refusal::new(whole, "the two fields have different types"));
                }
                found.ignores_case |= own.kind == ColumnKind::Text
                    && ![own, listed]
                        .iter()
                        .all(|column| is_plain_text(&column.sql_type, self.facts.schema));
                found.links.push((own.field.clone(), listed.field.clone()));
                return Ok(());
            }
        }
        let is_own = [left, right]
            .into_iter()
            .any(|side| matches!(side, PolicyOperand::Column(column) if column.row == row));
        match is_own {
            true => found.own.push(self.relate(whole, left, comparison, right, row)?),
            false => found.conditions.push(self.relate(whole, left, comparison, right, inner)?),
        }
        Ok(())
    }

    /// Which rows of a table the caller may see there, beside what is asked of them anyway.
    fn visible(
        &self,
        table: &'s TableSchema,
        collection: &str,
        asked: &Formula,
        row: usize,
    ) -> Result<Formula, Refusal> {
        let hidden = || {
            Refusal::of(
                &table.name,
                "the rows that the caller can see in that table depend on its own policies",
            )
            .advise(
                "read the table in a function with `security definer`, or write a simpler \
                 policy for it",
            )
        };
        if self.depth >= DEPTH_MAX {
            return Err(hidden());
        }
        let reads = |policy: &&PolicyStatement| {
            matches!(&*policy.operation, "select" | "all") && is_for(policy, self.caller.role())
        };
        if table.policies.iter().filter(reads).any(|policy| policy.restrictive) {
            return Err(hidden());
        }
        let scope = RuleScope {
            rows: vec![NamedRow { number: row, table, alias: None }],
            arguments: Vec::new(),
            depth: self.depth + 1,
            ..self.clone()
        };
        let mut open = Vec::new();
        let (mut is_known, mut is_implied) = (true, false);
        for policy in table.policies.iter().filter(reads) {
            let using = policy.using.as_deref().unwrap_or("false");
            let using = self.facts.cache.parse(using).ok().filter(|_| policy.unknown.is_none());
            let rule = using.and_then(|using| scope.decide(&using, true, row).ok());
            match rule {
                // Such a policy can raise an error, even if another one admits the row.
                None if self.is_exact => return Err(hidden()),
                Some(rule) if follows(&rule, asked, collection) => is_implied = true,
                Some(rule) if rule.lists_deep() < LISTS_DEEP_MAX => open.push(rule),
                _ => is_known = false,
            }
            if is_implied && !self.is_exact {
                break;
            }
        }
        if is_implied {
            return Ok(Formula::ALWAYS);
        }
        if is_known { Ok(Formula::any(open)) } else { Err(hidden()) }
    }
}

/// Whether a policy is for a role.
pub(super) fn is_for(policy: &PolicyStatement, role: &str) -> bool {
    policy.roles.is_empty() || policy.roles.iter().any(|known| known == "public" || known == role)
}

/// What a query asks.
#[derive(Default)]
struct TableLookup {
    /// Fields of the policy's row, and those of the query's row that equal them.
    links: Vec<(String, String)>,
    /// Conditions on the query's row.
    conditions: Vec<Formula>,
    /// Conditions on the policy's row.
    own: Vec<Formula>,
    /// Different texts in linked fields can be equal in PostgreSQL, such as those of `citext`.
    ignores_case: bool,
}

impl TableLookup {
    /// Whether one row of `table` at most satisfies what was added behind so many links and
    /// conditions.
    fn is_one_row(&self, table: &TableSchema, (links, conditions): (usize, usize)) -> bool {
        let conditions = self.conditions[conditions..].iter().flat_map(Formula::conjuncts);
        let equal = conditions.filter_map(|condition| match condition {
            Formula::Test(test) if test.test.get("$eq").is_some_and(|value| !value.is_null()) => {
                Some(test.field.as_str())
            }
            _ => None,
        });
        let links = self.links[links..].iter().map(|(_, listed)| listed.as_str());
        let asked: Vec<&str> = equal.chain(links).collect();
        let is_asked = |column: &String| {
            let name = column.strip_suffix(" desc").unwrap_or(column);
            asked.contains(&field_of(table, name).as_str())
        };
        let unique = table.indexes.iter().filter(|it| it.unique && it.condition.is_none());
        std::iter::once(&table.primary_key)
            .chain(unique.map(|index| &index.columns))
            .any(|columns| !columns.is_empty() && columns.iter().all(is_asked))
    }
}

/// Whether a query takes only the first of its rows. `None`: it takes others, or none.
pub(super) fn takes_first(query: &Query, select: &Select) -> Option<bool> {
    if matches!(select.distinct, Some(Distinct::On(_))) {
        return None;
    }
    match &query.limit_clause {
        None => Some(false),
        Some(LimitClause::LimitOffset { limit: None, offset: None, .. }) => Some(false),
        Some(LimitClause::LimitOffset { limit: Some(limit), offset: None, .. }) => {
            let Expr::Value(limit) = bare(limit) else { return None };
            let Literal::Number(limit, _) = &limit.value else { return None };
            (limit.parse::<u64>().ok()? > 0).then_some(true)
        }
        Some(_) => None,
    }
}

/// Whether a selected value can contain an aggregate, as `count(*) > 0` does.
fn can_contain_call(item: &SelectItem) -> bool {
    let (SelectItem::UnnamedExpr(value) | SelectItem::ExprWithAlias { expr: value, .. }) = item
    else {
        return false;
    };
    matches!(value, Expr::Function(_)) || uncast(value).to_string().contains('(')
}

/// Whether a row that satisfies `asked` satisfies `rule`, as far as that can be seen.
fn follows(rule: &Formula, asked: &Formula, collection: &str) -> bool {
    match rule {
        Formula::All(parts) => parts.iter().all(|part| follows(part, asked, collection)),
        Formula::Any(parts) => parts.iter().any(|part| follows(part, asked, collection)),
        Formula::Test(test) => {
            // The row itself is in the list: members see the members of their teams.
            let is_in_list = || {
                let list = test.test.get("$in").filter(|_| membership(&test.test).is_some())?;
                let (conditions, asked) = (list["where"].as_object()?, asked.to_filter());
                let is_asked = |(name, value): (&String, &Value)| asked.get(name) == Some(value);
                Some(
                    list["$from"] == collection
                        && list["field"] == test.field.as_str()
                        && conditions.iter().all(is_asked),
                )
            };
            asked.conjuncts().contains(rule) || is_in_list() == Some(true)
        }
    }
}

/// Whether only rows that belong to the caller, directly or through a lookup, satisfy `conditions`.
fn is_callers_own(conditions: &Formula) -> bool {
    match conditions {
        Formula::All(parts) => parts.iter().any(is_callers_own),
        Formula::Any(parts) => parts.iter().all(is_callers_own),
        Formula::Test(FieldCondition { field, test, .. }) => {
            !field.starts_with('$')
                && (test["$eq"] == "$auth.uid" || test["$in"].get("$from").is_some())
        }
    }
}

/// The field that is compared with the caller's id.
fn own_field(conditions: &Formula) -> Option<String> {
    let own = json!({ "$eq": "$auth.uid" });
    conditions.conjuncts().iter().find_map(|condition| match condition {
        Formula::Test(test) if test.test == own && !test.field.starts_with('$') => {
            Some(test.field.clone())
        }
        _ => None,
    })
}

/// A query that only selects.
pub(super) fn plain_select(query: &Query) -> Option<&Select> {
    let SetExpr::Select(select) = &*query.body else { return None };
    let is_grouped = select.having.is_some() || select.qualify.is_some() || !is_ungrouped(select);
    (query.with.is_none() && query.fetch.is_none() && !is_grouped).then_some(select)
}

fn is_ungrouped(select: &Select) -> bool {
    matches!(&select.group_by, sqlparser::ast::GroupByExpr::Expressions(by, _) if by.is_empty())
}

/// The only table of a query, and what it is called there.
pub(in crate::definitions) fn only_table(
    select: &Select,
) -> Option<((String, String), Option<String>)> {
    let [from] = &select.from[..] else { return None };
    if from.joins.is_empty() { named_table(&from.relation) } else { None }
}

/// The table that a query reads, and what it is called there. `None`: it reads something else, a
/// part of a table, or one whose columns have other names there.
pub(super) fn named_table(relation: &TableFactor) -> Option<((String, String), Option<String>)> {
    let TableFactor::Table { name, alias, args: None, sample: None, .. } = relation else {
        return None;
    };
    if alias.as_ref().is_some_and(|alias| !alias.columns.is_empty()) {
        return None;
    }
    Some((table_name(name), alias.as_ref().map(|alias| name_of(&alias.name))))
}
