//! Maps SQL that reads the caller's JWT to the variables of native policies. For example,
//! `auth.uid()` becomes `$auth.uid`, and `auth.jwt() -> 'app_metadata' ->> 'team'` becomes
//! `$auth.claims.app_metadata.team`.
//!
//! A filter cannot convert a claim as `->>` and casts do, so it reads only claims that have a fixed
//! type in AeroDB's tokens. The engine checks them for other callers before it uses a filter.

use aerodb_sql::plan::logical::LogicalExpr;
use aerodb_sql::{SqlType, SqlValue};

use super::facts::{CallerClass, FilterObstacle};
use super::translator::{FilterTranslator, unwrap_value};
use super::values::{FilterValue, PolicyVariable, VariableKind};

impl FilterTranslator<'_> {
    /// Returns `None` if `expr` does not read a claim, and an error if no variable has that claim.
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
        if self.has_predicate_form
            && matches!(self.caller, CallerClass::User(_))
            && !matches!(&path[..], ["sub" | "role" | "email" | "phone" | "aal" | "is_anonymous"])
        {
            return Some(Err(FilterObstacle::new("the claim can be missing or have any type")));
        }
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
            // The remaining claims are strings. `->` returns them as JSON, with quotes, which
            // differs from the value of the variable.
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

    /// The caller's role, which is a constant because each role is translated separately. The
    /// exception is `authenticated` on a plain collection, whose policies also apply to users with
    /// custom roles.
    fn read_role(&self) -> FilterValue {
        let role = self.caller.role();
        if role == "authenticated" && !self.facts.has_interpreter() {
            self.read_variable("$auth.role", VariableKind::Required)
        } else {
            FilterValue::Constant(SqlValue::text(role))
        }
    }

    /// The variable `name`, or null for an anonymous caller, who has no claims.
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
