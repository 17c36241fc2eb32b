//! Static analysis of a PL/pgSQL trigger function: for one operation (`insert`, `update` or
//! `delete`), can it skip the row, and which columns of `NEW` does it overwrite?
//!
//! A migration uses the result to tell bookkeeping, such as `NEW.updated_at := now()`, from
//! triggers that restrict what a client may write.
//!
//! The input is an *outline* of the body: each statement has the SQL of its expressions
//! (`queries`), the variables that it assigns (`targets`), and its nested blocks (`lists`). The
//! helper `bare` strips parentheses from an expression, and `uncast` also strips casts.

use aerodb_sql::{CodeFacts, OutlineKind, StatementOutline};
use sqlparser::ast::{BinaryOperator, Expr, SelectItem, SetExpr, Value};

use super::routines::depends_on_caller;
use crate::translation::sql::{
    arguments, bare, chain, name_of, parse_expression, parts_of, text_of, uncast,
};

/// Functions that return the current time.
const CLOCKS: [&str; 6] = [
    "now",
    "current_timestamp",
    "clock_timestamp",
    "localtimestamp",
    "statement_timestamp",
    "transaction_timestamp",
];

/// The effects of the statements that the operation can reach.
#[derive(Default)]
pub(super) struct TriggerEffects {
    pub(super) facts: CodeFacts,
    /// It can return something that discards the caller's row.
    pub(super) can_skip: bool,
    /// The assignments to `NEW`, except those that only fill in a missing value.
    pub(super) overrides: Vec<ColumnOverride>,
    /// It has a statement besides these assignments and `RETURN`.
    pub(super) has_other_statements: bool,
}

/// An assignment to `NEW` or to one of its columns.
pub(super) struct ColumnOverride {
    /// `None` for the whole row.
    pub(super) column: Option<String>,
    pub(super) value: AssignedValue,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AssignedValue {
    Null,
    CurrentTime,
    /// The column's value in `OLD`, plus one.
    Incremented,
    /// It depends only on `NEW`.
    Derived,
    Other,
}

impl TriggerEffects {
    /// Analyzes `body`, without the `IF TG_OP = ...` branches of other operations.
    pub(super) fn find(body: &StatementOutline, operation: &str) -> Self {
        let mut effects = Self { facts: body.facts.clone(), ..Self::default() };
        for list in &body.lists {
            effects.add_list(list, operation, Vec::new());
        }
        effects
    }

    /// Adds the effects of `statements`. `missing` lists the columns of `NEW` that are known to be
    /// null or empty here, so that assigning them only supplies a default.
    fn add_list(
        &mut self,
        statements: &[StatementOutline],
        operation: &str,
        mut missing: Vec<String>,
    ) {
        for statement in statements {
            self.facts.merge(&statement.facts);
            if statement.kind == OutlineKind::Return {
                let value = read_last_value(statement);
                self.can_skip |= value.is_none_or(|it| discards_row(&it, operation));
                continue;
            }
            self.add_overrides(statement, &missing);
            for (position, list) in statement.lists.iter().enumerate() {
                let condition = read_condition(statement, position);
                // `None` means that the operation alone does not decide the branch, so it may run.
                let is_branch_taken =
                    condition.as_ref().and_then(|it| test_operation(it, operation));
                if is_branch_taken != Some(false) {
                    let mut missing = missing.clone();
                    missing.extend(condition.as_ref().and_then(find_missing_column));
                    self.add_list(list, operation, missing);
                }
                if is_branch_taken == Some(true) {
                    // The later `ELSIF` and `ELSE` branches cannot run.
                    break;
                }
            }
            // After `IF NEW.a IS NOT NULL THEN RETURN`, the column `a` is known to be null.
            missing.extend(find_early_return(statement));
        }
    }

    /// Records the assignments of `statement` to `NEW`, except those that only supply a default.
    fn add_overrides(&mut self, statement: &StatementOutline, missing: &[String]) {
        self.has_other_statements |= !statement.targets.contains("new");
        for path in statement.target_paths.iter().filter(|path| path[0] == "new") {
            let Some(column) = path.get(1) else {
                self.overrides.push(ColumnOverride { column: None, value: AssignedValue::Other });
                continue;
            };
            let value = read_last_value(statement);
            if missing.contains(column) || value.as_ref().is_some_and(|it| is_fallback(it, column))
            {
                continue;
            }
            let code = CodeFacts::of_script(&statement.queries.join("\n;"));
            let other =
                if is_derived(&code) { AssignedValue::Derived } else { AssignedValue::Other };
            let value = value.and_then(|it| classify_value(&it, column)).unwrap_or(other);
            self.overrides.push(ColumnOverride { column: Some(column.clone()), value });
        }
    }
}

/// The expression in `SELECT expression`.
fn read_value(query: &str) -> Option<Expr> {
    let Expr::Subquery(query) = parse_expression(&format!("({query}\n)")).ok()? else {
        return None;
    };
    let SetExpr::Select(select) = &*query.body else { return None };
    let [SelectItem::UnnamedExpr(value)] = &select.projection[..] else { return None };
    (select.from.is_empty() && select.selection.is_none()).then(|| bare(value).clone())
}

/// The expression that `statement` assigns or returns, unless it is a query of a table.
fn read_last_value(statement: &StatementOutline) -> Option<Expr> {
    read_value(statement.queries.last()?)
}

/// The condition under which an `IF` runs its list at `position`.
fn read_condition(statement: &StatementOutline, position: usize) -> Option<Expr> {
    if statement.is_conditional { read_value(statement.queries.get(position)?) } else { None }
}

fn is_variable(value: &Expr, name: &str) -> bool {
    matches!(bare(value), Expr::Identifier(written) if name_of(written) == name)
}

fn is_null(value: &Expr) -> bool {
    matches!(uncast(value), Expr::Value(literal) if literal.value == Value::Null)
}

fn read_string(value: &Expr) -> Option<&str> {
    if let Expr::Value(literal) = uncast(value) { text_of(&literal.value) } else { None }
}

/// The column in `row.column`.
fn read_column(value: &Expr, row: &str) -> Option<String> {
    let Expr::CompoundIdentifier(path) = bare(value) else { return None };
    let [variable, column] = &path[..] else { return None };
    (name_of(variable) == row).then(|| name_of(column))
}

/// The name of the called function, without its schema, and the arguments.
fn read_call(value: &Expr) -> Option<(String, Vec<&Expr>)> {
    let Expr::Function(call) = uncast(value) else { return None };
    Some((parts_of(&call.name).pop()?, arguments(call)?))
}

fn read_operands<'e>(value: &'e Expr, operator: &BinaryOperator) -> Option<[&'e Expr; 2]> {
    match bare(value) {
        Expr::BinaryOp { left, op, right } if op == operator => Some([bare(left), bare(right)]),
        _ => None,
    }
}

/// Whether `RETURN result` cancels the caller's write: `NULL` skips it, and `OLD` undoes an update.
fn discards_row(result: &Expr, operation: &str) -> bool {
    is_null(result) || (operation == "update" && is_variable(result, "old"))
}

/// The value of a condition, if it is `TG_OP = '...'`.
fn test_operation(condition: &Expr, operation: &str) -> Option<bool> {
    let [variable, value] = read_operands(condition, &BinaryOperator::Eq)?;
    is_variable(variable, "tg_op").then_some(read_string(value)? == operation.to_uppercase())
}

/// A column of `NEW` that is null or empty whenever `condition` is true.
fn find_missing_column(condition: &Expr) -> Option<String> {
    let read_test = |test: &Expr| match bare(test) {
        Expr::IsNull(value) => read_column(value, "new"),
        other => {
            let [value, empty] = read_operands(other, &BinaryOperator::Eq)?;
            if read_string(empty)?.is_empty() { read_column(value, "new") } else { None }
        }
    };
    // Find a conjunct whose alternatives all test one column: `NEW.a IS NULL OR NEW.a = ''`.
    chain(condition, &BinaryOperator::And).into_iter().find_map(|part| {
        let mut columns = chain(part, &BinaryOperator::Or).into_iter().map(read_test);
        let first = columns.next()??;
        columns.all(|other| other.as_ref() == Some(&first)).then_some(first)
    })
}

/// The column in `IF NEW.column IS NOT NULL THEN RETURN`.
fn find_early_return(statement: &StatementOutline) -> Option<String> {
    let returns = statement.lists.first()?.first()?.kind == OutlineKind::Return;
    match read_condition(statement, 0)? {
        Expr::IsNotNull(value) if returns => read_column(&value, "new"),
        _ => None,
    }
}

/// Whether `value` is `coalesce(NEW.column, ...)`.
fn is_fallback(value: &Expr, column: &str) -> bool {
    read_call(value).is_some_and(|(name, values)| {
        name == "coalesce"
            && values.first().and_then(|it| read_column(it, "new")).as_deref() == Some(column)
    })
}

fn is_current_time(value: &Expr) -> bool {
    if let Expr::AtTimeZone { timestamp, time_zone } = uncast(value) {
        return read_string(time_zone).is_some() && is_current_time(timestamp);
    }
    read_call(value).is_some_and(|(name, values)| match values[..] {
        [zone, time] => name == "timezone" && read_string(zone).is_some() && is_current_time(time),
        _ => CLOCKS.contains(&name.as_str()),
    })
}

/// Classifies the expression that is assigned to `NEW.column`, if it has a known pattern.
fn classify_value(value: &Expr, column: &str) -> Option<AssignedValue> {
    let is_previous = |value: &Expr| read_column(value, "old").as_deref() == Some(column);
    if let Some([counter, Expr::Value(step)]) = read_operands(value, &BinaryOperator::Plus) {
        let is_one = matches!(&step.value, Value::Number(digits, _) if digits == "1");
        (is_one && is_previous(counter)).then_some(AssignedValue::Incremented)
    } else if is_null(value) {
        Some(AssignedValue::Null)
    } else if is_previous(value) {
        // `NEW.a := OLD.a` makes the column read-only, which is a restriction.
        Some(AssignedValue::Other)
    } else {
        is_current_time(value).then_some(AssignedValue::CurrentTime)
    }
}

/// Whether an expression reads `NEW`, but not `OLD`, the clock, tables or the caller's identity.
fn is_derived(value: &CodeFacts) -> bool {
    let reads = |name: &str| value.identifiers.contains(name);
    reads("new")
        && !reads("old")
        && !CLOCKS.into_iter().any(reads)
        && value.relations().next().is_none()
        && !depends_on_caller(value)
}
