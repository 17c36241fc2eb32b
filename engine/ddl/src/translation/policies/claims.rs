//! Maps reads of the caller's JWT, such as `auth.jwt() -> 'app_metadata' ->> 'team'`, to variables.

use aerodb_sql::logical::LogicalExpr;
use aerodb_sql::{SqlType, SqlValue};

use super::facts::{CallerClass, FilterObstacle};
use super::translator::{FilterTranslator, unwrap_value};
use super::values::{FilterValue, PolicyVariable, VariableKind};

impl FilterTranslator<'_> {
    /// Returns `None` if `expr` is no claim.
    pub(super) fn read_claim(
        &self,
        expr: &LogicalExpr,
    ) -> Option<Result<FilterValue, FilterObstacle>> {
        let LogicalExpr::BuiltIn(function, operands) = expr else { return None };
        let path = match (*function, &operands[..]) {
            ("auth.uid", []) => vec!["sub"],
            ("auth.email", []) => vec!["email"],
            ("auth.role", []) => vec!["role"],
            ("current_user", []) if !self.is_definer => vec!["role"],
            ("current_setting", [LogicalExpr::Constant(name), ..]) => {
                vec![read_text(name)?.strip_prefix("request.jwt.claim.")?]
            }
            ("#>>", [token, LogicalExpr::Constant(SqlValue::Array(path))]) if is_token(token) => {
                path.iter().map(read_text).collect::<Option<_>>()?
            }
            ("->" | "->>", _) => read_member_path(operands)?,
            _ => return None,
        };
        let is_json = *function == "->";
        let claim = format!("$auth.claims.{}", path.join("."));
        Some(Ok(match &path[..] {
            ["is_anonymous"] => self.read_variable(&claim, VariableKind::Boolean),
            ["app_metadata" | "user_metadata", members @ ..]
                if !members.is_empty()
                    && members.iter().all(|name| !name.is_empty() && !name.contains('.')) =>
            {
                match self.read_variable(&claim, VariableKind::Metadata) {
                    FilterValue::Variable(_) if is_json => FilterValue::Metadata(claim),
                    variable => variable,
                }
            }
            // As JSON, a string has quotes.
            _ if is_json => return None,
            ["sub"] => self.read_variable("$auth.uid", VariableKind::Required),
            ["role"] => self.read_role(),
            ["email"] => self.read_variable("$auth.email", VariableKind::Optional),
            ["aal"] => self.read_variable("$auth.aal", VariableKind::Required),
            ["phone" | "session_id"] => self.read_variable(&claim, VariableKind::Optional),
            _ => {
                return Some(Err(FilterObstacle::new("a filter cannot express this claim")
                    .advise("store the value in each user's app_metadata")));
            }
        }))
    }

    /// Without PostgreSQL's rules, a policy for `authenticated` also applies to custom roles.
    fn read_role(&self) -> FilterValue {
        let role = self.caller.role();
        if role == "authenticated" && !self.facts.model.postgres_rules {
            self.read_variable("$auth.role", VariableKind::Required)
        } else {
            FilterValue::Constant(SqlValue::text(role))
        }
    }

    fn read_variable(&self, name: &str, kind: VariableKind) -> FilterValue {
        match self.caller {
            CallerClass::Anonymous => FilterValue::Null,
            CallerClass::User(_) => {
                FilterValue::Variable(PolicyVariable { name: name.to_owned(), kind })
            }
        }
    }
}

fn read_text(value: &SqlValue) -> Option<&str> {
    if let SqlValue::Text(text) = value { Some(&**text) } else { None }
}

/// The path into the JWT that the operands of `->` or `->>` describe.
fn read_member_path(operands: &[LogicalExpr]) -> Option<Vec<&str>> {
    let [object, LogicalExpr::Constant(member)] = operands else { return None };
    let mut path = match unwrap_value(object) {
        LogicalExpr::BuiltIn("->", operands) => read_member_path(operands)?,
        token if is_token(token) => Vec::new(),
        _ => return None,
    };
    path.push(read_text(member)?);
    Some(path)
}

/// Whether `expr` is the whole JWT.
fn is_token(expr: &LogicalExpr) -> bool {
    match unwrap_value(expr) {
        LogicalExpr::BuiltIn("auth.jwt", _) => true,
        LogicalExpr::BuiltIn("current_setting", operands) => {
            matches!(operands.first(), Some(LogicalExpr::Constant(name))
                if read_text(name) == Some("request.jwt.claims"))
        }
        LogicalExpr::Cast(operand, cast) => {
            matches!(cast.target, SqlType::Json | SqlType::Jsonb | SqlType::Text)
                && is_token(operand)
        }
        _ => false,
    }
}
