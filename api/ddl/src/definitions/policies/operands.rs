//! What policies compare: columns, constants, and what is known of the caller.

use aerodb_engine::ids::format_integer_id;
use aerodb_engine::json::EXACT;
use serde_json::{Value, json};
use sqlparser::ast::{
    Array, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Query, SelectItem,
    UnaryOperator, Value as Literal,
};

use super::lookup::{plain_select, takes_first};
use super::scope::{CallerClass, Refusal, RuleScope};
use crate::definitions::columns::{COMPOSITE_TYPE, ColumnKind, labels};
use crate::definitions::names::base_type;
use crate::definitions::sql::{bare, name_of, parts_of, text_of, type_text};

/// Bytes of a UUID as PostgreSQL prints it.
const UUID_BYTES: usize = 36;

/// One side of a comparison.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::definitions) enum PolicyOperand {
    /// A column of a row.
    Column(ColumnOperand),
    /// A constant, as PostgreSQL writes it as a text.
    Constant(String),
    /// A variable of policies, such as `$auth.uid`, and whether some users lack it.
    Variable(String, bool),
    /// A member of the caller's metadata as JSON, and not as the text that it is.
    Metadata(String),
    /// A member of the caller's metadata as true or false.
    Flag(String),
    /// Several values.
    List(Vec<PolicyOperand>),
    /// Null.
    Null,
}

impl PolicyOperand {
    pub(super) fn may_be_null(&self) -> bool {
        match self {
            Self::Column(column) => !column.not_null,
            Self::Constant(_) | Self::List(_) | Self::Variable(_, false) => false,
            Self::Variable(_, true) | Self::Metadata(_) | Self::Flag(_) | Self::Null => true,
        }
    }
}

/// A column of a row that a policy is about.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::definitions) struct ColumnOperand {
    /// Which row: that of the policy is 0, those of queries in it have higher numbers.
    pub(super) row: usize,
    /// The field that it becomes.
    pub(super) field: String,
    /// What its values are.
    pub(super) kind: ColumnKind,
    /// It rounds its numbers to 64 bits.
    pub(super) is_inexact: bool,
    /// Its type in SQL.
    pub(super) sql_type: String,
    /// It is never null.
    pub(super) not_null: bool,
}

impl RuleScope<'_> {
    pub(super) fn operand(&self, expression: &Expr) -> Result<PolicyOperand, Refusal> {
        self.facts.spend(1)?;
        let unknown = || Refusal::new(expression, "the expression has no policy equivalent");
        if let Some(claim) = self.claim(expression) {
            return claim;
        }
        let operand = match bare(expression) {
            Expr::Value(value) => match &value.value {
                Literal::Null => PolicyOperand::Null,
                Literal::Boolean(value) => PolicyOperand::Constant(value.to_string()),
                Literal::Number(number, _) => PolicyOperand::Constant(number.clone()),
                Literal::Placeholder(name) => self.argument(name).ok_or_else(unknown)?,
                other => PolicyOperand::Constant(text_of(other).ok_or_else(unknown)?.to_owned()),
            },
            Expr::UnaryOp { op: UnaryOperator::Minus, expr } => match self.operand(expr)? {
                PolicyOperand::Constant(number) if !number.starts_with('-') => {
                    PolicyOperand::Constant(format!("-{number}"))
                }
                _ => return Err(unknown()),
            },
            Expr::Identifier(name) => {
                let name = name_of(name);
                match &*name {
                    "current_user" | "current_role"
                        if !self.is_definer && self.column(&[&*name]).is_none() =>
                    {
                        self.role()
                    }
                    _ => match (self.column(&[&*name]), self.argument(&name)) {
                        // PL/pgSQL rejects the name as ambiguous.
                        (Some(_), Some(_)) if self.is_exact => return Err(unknown()),
                        (column, argument) => column.or(argument).ok_or_else(unknown)?,
                    },
                }
            }
            Expr::CompoundIdentifier(names) => {
                let names: Vec<_> = names.iter().map(name_of).collect();
                let names: Vec<_> = names.iter().map(String::as_str).collect();
                let column = self.column(&names);
                let argument = || self.argument(names.last()?).filter(|_| !self.is_exact);
                column.or_else(argument).ok_or_else(unknown)?
            }
            Expr::Cast { expr, data_type, .. } => {
                let target = type_text(data_type);
                self.cast(self.operand(expr)?, &target).ok_or_else(unknown)?
            }
            Expr::Array(Array { elem, .. }) => PolicyOperand::List(
                elem.iter().map(|one| self.operand(one)).collect::<Result<_, _>>()?,
            ),
            Expr::Subquery(query) => match only_value(query) {
                Some(value) => self.operand(value)?,
                None => return Err(unknown()),
            },
            Expr::Function(function) => self.call(function).ok_or_else(unknown)?,
            Expr::CompoundFieldAccess { .. } => {
                self.folder(bare(expression)).ok_or_else(unknown)?
            }
            _ => return Err(unknown()),
        };
        if matches!(&operand, PolicyOperand::Column(it) if it.sql_type == COMPOSITE_TYPE) {
            return Err(unknown());
        }
        Ok(operand)
    }

    /// The value of a function that tells about the caller or the time.
    fn call(&self, function: &Function) -> Option<PolicyOperand> {
        let name = parts_of(&function.name);
        let name: Vec<_> = name.iter().map(String::as_str).collect();
        Some(match &name[..] {
            ["auth", "uid"] => self.variable("$auth.uid", false),
            ["auth", "role"] => self.role(),
            // Within a function with `security definer` that is its owner.
            ["current_user" | "current_role"] if !self.is_definer => self.role(),
            ["auth", "email"] => self.variable("$auth.email", true),
            ["now" | "current_timestamp" | "transaction_timestamp" | "statement_timestamp"] => {
                PolicyOperand::Variable("$now".to_owned(), false)
            }
            _ => return None,
        })
    }

    /// The caller's role. A user without one of those that policies name can have another.
    pub(super) fn role(&self) -> PolicyOperand {
        match self.caller {
            CallerClass::User(role)
                if role == "authenticated" && !self.facts.schema.has_postgres_rules =>
            {
                PolicyOperand::Variable("$auth.role".to_owned(), false)
            }
            caller => PolicyOperand::Constant(caller.role().to_owned()),
        }
    }

    /// A variable about the user. Callers who are not signed in have none.
    pub(super) fn variable(&self, name: &str, may_lack: bool) -> PolicyOperand {
        match self.caller {
            CallerClass::Anonymous => PolicyOperand::Null,
            CallerClass::User(_) => PolicyOperand::Variable(name.to_owned(), may_lack),
        }
    }

    /// An operand in another type, where its JSON stays the same.
    fn cast(&self, operand: PolicyOperand, target: &str) -> Option<PolicyOperand> {
        let is_text = |name: &str| {
            matches!(name, "text" | "uuid" | "character varying" | "name")
                || labels(name, self.facts.schema).is_some()
        };
        match operand {
            PolicyOperand::Column(column) => {
                let fits = match column.kind {
                    ColumnKind::Text => {
                        let source = base_type(&column.sql_type, self.facts.schema);
                        // A string that is no UUID or label fails the cast.
                        let can_fail = source != target
                            && !matches!(target, "text" | "character varying" | "name");
                        is_text(target)
                            && is_plain_text(source, self.facts.schema)
                            && !(self.is_exact && can_fail)
                    }
                    ColumnKind::Integer | ColumnKind::IntegerId => {
                        matches!(target, "integer" | "bigint" | "numeric")
                    }
                    ColumnKind::Number => matches!(target, "numeric" | "double precision"),
                    ColumnKind::Boolean => target == "boolean",
                    ColumnKind::DateTime => target == "timestamp with time zone",
                    ColumnKind::Array(_) => target.ends_with("[]"),
                    _ => false,
                };
                fits.then_some(PolicyOperand::Column(column))
            }
            PolicyOperand::Variable(name, may_lack) => {
                if target == "boolean" && name.contains("_metadata.") {
                    return Some(PolicyOperand::Flag(name));
                }
                let fits = match name.as_str() {
                    "$now" => target == "timestamp with time zone",
                    "$auth.claims.is_anonymous" => target == "boolean",
                    _ => is_text(target),
                };
                fits.then_some(PolicyOperand::Variable(name, may_lack))
            }
            PolicyOperand::Metadata(name) => {
                (target == "boolean").then_some(PolicyOperand::Flag(name))
            }
            PolicyOperand::Constant(text) if target.ends_with("[]") => {
                let items = text.strip_prefix('{')?.strip_suffix('}')?;
                if items.contains(['"', '{', '\\']) {
                    return None;
                }
                let items = items.split(',').map(str::trim).filter(|item| !item.is_empty());
                let item = |item: &str| match item.eq_ignore_ascii_case("null") {
                    true => PolicyOperand::Null,
                    false => PolicyOperand::Constant(item.to_owned()),
                };
                Some(PolicyOperand::List(items.map(item).collect()))
            }
            PolicyOperand::Constant(text) => {
                is_kept_by_cast(&text, target).then_some(PolicyOperand::Constant(text))
            }
            other => Some(other),
        }
    }

    /// The value that documents have in a column where PostgreSQL has `operand`.
    pub(super) fn value_for(
        &self,
        column: &ColumnOperand,
        operand: &PolicyOperand,
    ) -> Option<Value> {
        let kind = match &column.kind {
            ColumnKind::Array(element) => &**element,
            kind => kind,
        };
        let element_type = column.sql_type.trim_end_matches("[]");
        let is_text = *kind == ColumnKind::Text && is_plain_text(element_type, self.facts.schema);
        match operand {
            PolicyOperand::Variable(name, _) if name == "$now" => {
                (*kind == ColumnKind::DateTime).then(|| json!(name))
            }
            PolicyOperand::Variable(name, _) => is_text.then(|| json!(name)),
            PolicyOperand::Constant(text) => match kind {
                ColumnKind::Text if base_type(element_type, self.facts.schema) == "uuid" => {
                    (text.len() == UUID_BYTES).then(|| json!(text.to_lowercase()))
                }
                ColumnKind::Text if is_text => Some(json!(self.escaped(text))),
                ColumnKind::Integer => text.parse::<i64>().ok().map(Value::from),
                ColumnKind::Number => {
                    let number = serde_json::from_str::<serde_json::Number>(text).ok()?;
                    // A constant that a filter would round needs a predicate.
                    let is_exact = !column.is_inexact
                        && base_type(element_type, self.facts.schema).starts_with("numeric");
                    let read =
                        |text: &str| aerodb_engine::json::parse(text.as_bytes(), &EXACT).ok();
                    (!is_exact || read(text)?.equals(&read(&number.to_string())?))
                        .then_some(Value::Number(number))
                }
                ColumnKind::IntegerId => {
                    // Stored policies are translated again, so a negative constant must remain a
                    // predicate. `~` sorts after every integer ID.
                    let id = i64::try_from(text.parse::<u64>().ok()?);
                    Some(id.map_or_else(|_| json!("~"), |id| json!(format_integer_id(id))))
                }
                ColumnKind::Boolean => boolean(text).map(Value::from),
                ColumnKind::Date => {
                    let is_date = text.parse::<jiff::civil::Date>().is_ok() && text.len() == 10;
                    is_date.then(|| json!(text))
                }
                _ => None,
            },
            _ => None,
        }
    }

    /// A text of a policy: `$` begins a variable there.
    pub(super) fn escaped(&self, text: &str) -> String {
        match self.has_variables && text.starts_with('$') {
            true => format!("${text}"),
            false => text.to_owned(),
        }
    }
}

/// Whether a cast to `target` is known not to round, truncate or pad the constant `text`.
fn is_kept_by_cast(text: &str, target: &str) -> bool {
    let (name, modifiers) = target.trim_end_matches(')').split_once('(').unwrap_or((target, ""));
    let fits = |count: usize, limit: &str| limit.parse::<usize>().is_ok_and(|limit| count <= limit);
    match name {
        "smallint" | "integer" | "bigint" => text.parse::<i64>().is_ok(),
        "character" => modifiers.is_empty() && text.chars().count() == 1,
        _ if modifiers.is_empty() => !name.contains("time"),
        "character varying" => fits(text.chars().count(), modifiers),
        "numeric" => {
            let decimals = text.split_once('.').map_or(0, |it| it.1.len());
            !text.contains(['e', 'E'])
                && fits(decimals, modifiers.split_once(',').map_or("0", |it| it.1))
        }
        _ => false,
    }
}

/// Whether texts of a type are equal exactly if they are the same.
pub(super) fn is_plain_text(sql_type: &str, schema: &crate::DatabaseSchema) -> bool {
    let base = base_type(sql_type, schema);
    matches!(base, "text" | "uuid" | "name")
        || base.starts_with("character varying")
        || labels(base, schema).is_some()
}

/// What PostgreSQL takes for true and false.
pub(in crate::definitions) fn boolean(text: &str) -> Option<bool> {
    match text.to_lowercase().as_str() {
        "t" | "true" | "yes" | "on" | "1" => Some(true),
        "f" | "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// The value of a query that reads no table, such as `(select auth.uid())`.
pub(super) fn only_value(query: &Query) -> Option<&Expr> {
    let select = plain_select(query)?;
    if !select.from.is_empty() || select.selection.is_some() || takes_first(query, select).is_none()
    {
        return None;
    }
    match &select.projection[..] {
        [SelectItem::UnnamedExpr(value) | SelectItem::ExprWithAlias { expr: value, .. }] => {
            Some(value)
        }
        _ => None,
    }
}

/// The arguments of a call. `None`: they have names, or are no values.
pub(in crate::definitions) fn arguments(function: &Function) -> Option<Vec<&Expr>> {
    let FunctionArguments::List(list) = &function.args else { return Some(Vec::new()) };
    let value = |argument| match argument {
        &FunctionArg::Unnamed(FunctionArgExpr::Expr(ref value)) => Some(value),
        _ => None,
    };
    list.args.iter().map(value).collect()
}
