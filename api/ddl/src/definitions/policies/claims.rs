//! What policies ask of the caller's token: `auth.jwt() -> 'app_metadata' ->> 'team'`.

use sqlparser::ast::{BinaryOperator, Expr};

use super::operands::{PolicyOperand, arguments, only_value};
use super::scope::{Refusal, RuleScope};
use crate::definitions::sql::{bare, parts_of, text_of, type_text, uncast};

impl RuleScope<'_> {
    /// What stands in the caller's token, such as `auth.jwt() -> 'app_metadata' ->> 'team'`.
    /// `None`: the expression is about something else.
    pub(super) fn claim(&self, expression: &Expr) -> Option<Result<PolicyOperand, Refusal>> {
        let path = claim_path(expression)?;
        let path: Vec<_> = path.iter().map(String::as_str).collect();
        let is_json = is_json(expression);
        Some(Ok(match &path[..] {
            // As JSON, a text has quotes.
            [name] if is_json && *name != "is_anonymous" => return None,
            ["sub"] => self.variable("$auth.uid", false),
            ["role"] => self.role(),
            ["email"] => self.variable("$auth.email", true),
            ["aal"] => self.variable("$auth.aal", false),
            ["is_anonymous"] => self.variable("$auth.claims.is_anonymous", false),
            ["phone" | "session_id"] => self.variable(&format!("$auth.claims.{}", path[0]), true),
            ["app_metadata" | "user_metadata", rest @ ..]
                if !rest.is_empty()
                    && rest.iter().all(|name| !name.is_empty() && !name.contains('.')) =>
            {
                match self.variable(&format!("$auth.claims.{}", path.join(".")), true) {
                    PolicyOperand::Variable(name, _) if is_json => PolicyOperand::Metadata(name),
                    variable => variable,
                }
            }
            _ if is_json => return None,
            _ => {
                return Some(Err(Refusal::new(expression, "a filter cannot express this claim")
                    .advise("store the value in each user's app_metadata")));
            }
        }))
    }
}

/// The path into the caller's token.
fn claim_path(expression: &Expr) -> Option<Vec<String>> {
    let text = |name: &Expr| match uncast(name) {
        Expr::Value(value) => text_of(&value.value).map(str::to_owned),
        _ => None,
    };
    match bare(expression) {
        Expr::BinaryOp { left, op: BinaryOperator::Arrow | BinaryOperator::LongArrow, right } => {
            let mut path = match is_token(left) {
                true => Vec::new(),
                false => claim_path(left)?,
            };
            path.push(text(right)?);
            Some(path)
        }
        Expr::BinaryOp { left, op: BinaryOperator::HashLongArrow, right } if is_token(left) => {
            let path = text(right)?;
            let path = path.strip_prefix('{')?.strip_suffix('}')?;
            Some(path.split(',').map(|name| name.trim().to_owned()).collect())
        }
        Expr::Function(function) if parts_of(&function.name) == ["current_setting"] => {
            let name = text(arguments(function)?.first()?)?;
            Some(vec![name.strip_prefix("request.jwt.claim.")?.to_owned()])
        }
        Expr::Subquery(query) => claim_path(only_value(query)?),
        // The text of JSON has quotes.
        Expr::Cast { expr, data_type, .. } if !is_json(expr) => {
            matches!(&*type_text(data_type), "text" | "uuid").then(|| claim_path(expr)).flatten()
        }
        _ => None,
    }
}

/// Whether an expression is a member as JSON: `->` and not `->>`.
fn is_json(expression: &Expr) -> bool {
    matches!(bare(expression), Expr::BinaryOp { op: BinaryOperator::Arrow, .. })
}

/// Whether an expression is the caller's token as a whole.
fn is_token(expression: &Expr) -> bool {
    match bare(expression) {
        Expr::Function(function) => match &parts_of(&function.name)[..] {
            [schema, name] => schema == "auth" && name == "jwt",
            [name] if name == "current_setting" => {
                let arguments = arguments(function).unwrap_or_default();
                arguments.first().is_some_and(|name| {
                    matches!(uncast(name), Expr::Value(name)
                        if text_of(&name.value) == Some("request.jwt.claims"))
                })
            }
            _ => false,
        },
        Expr::Subquery(query) => only_value(query).is_some_and(is_token),
        Expr::Cast { expr, .. } => is_token(expr),
        _ => false,
    }
}
