//! Scripts that only inspect data: `EXPLAIN`, and statements that run as another caller.

use aerodb_ddl::classify_script;
use aerodb_engine::StateView;
use aerodb_engine::credential::{ADMIN, Principal};
use aerodb_engine::json::Value;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::sql::ExplainMode;
use aerodb_engine::sql::interpreter::SqlError;
use aerodb_engine::sql::interpreter::base::lexer::{skip_blanks, take_lexeme};
use aerodb_engine::sql::interpreter::base::sqlstate;

use super::errors::convert_error;
use super::script::CheckedScript;
use aerodb_api_core::access::assumed_identity;
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// The command tag of `EXPLAIN`.
pub(super) const EXPLAIN: &str = "EXPLAIN";

/// If `sql` is an `EXPLAIN`, replaces the words before its query with spaces, which keeps the
/// positions of errors.
pub(super) fn strip_explain(sql: &mut String) -> Result<Option<ExplainMode>, Problem> {
    if !sql.to_ascii_uppercase().contains(EXPLAIN) {
        return Ok(None);
    }
    // The check of the script reports why it cannot be split.
    let statements = classify_script(sql).unwrap_or_default();
    let Some(index) = statements.iter().position(|found| found.command == EXPLAIN) else {
        return Ok(None);
    };
    let statement = &statements[index];
    let refuse = |message: &str, hint: &str| {
        let mut error = SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message);
        error.hint = Some(hint.to_owned());
        convert_error(&statement.locate_error(error))
            .with_sql_member("statement", index + 1)
            .with_sql_member("committed_statements", 0)
    };
    if statements.len() > 1 {
        return Err(refuse("EXPLAIN must be the only statement of its script", "Run it alone."));
    }
    let (mode, query) = split_explain(statement.text).ok_or_else(|| {
        refuse(
            "EXPLAIN supports only queries, and only the option ANALYZE",
            "To see how a write finds its rows, explain a SELECT with the same conditions.",
        )
    })?;
    let find_offset = |part: &str| part.as_ptr().addr() - sql.as_ptr().addr();
    let prefix = find_offset(statement.text)..find_offset(query);
    let blanks = sql[prefix.clone()].replace(|character| character != '\n', " ");
    sql.replace_range(prefix, &blanks);
    Ok(Some(mode))
}

/// The mode and the query of `EXPLAIN [ANALYZE | (ANALYZE)] query`.
fn split_explain(statement: &str) -> Option<(ExplainMode, &str)> {
    let rest = strip_token(statement, EXPLAIN)?;
    let analyzed =
        strip_analyze(rest).or_else(|| strip_token(strip_analyze(strip_token(rest, "(")?)?, ")"));
    let (mode, query) =
        analyzed.map_or((ExplainMode::Plan, rest), |query| (ExplainMode::Analyze, query));
    let mut start = query;
    while let Some(inner) = strip_token(start, "(") {
        start = inner;
    }
    let is_query = classify_script(start).ok()?.first()?.command == "SELECT";
    is_query.then_some((mode, query))
}

/// What follows `ANALYZE` or its British spelling, if `text` starts with either.
fn strip_analyze(text: &str) -> Option<&str> {
    strip_token(text, "analyze").or_else(|| strip_token(text, "analyse"))
}

/// What follows `token`, if `text` starts with it after whitespace and comments.
fn strip_token<'t>(text: &'t str, token: &str) -> Option<&'t str> {
    let mut rest = skip_blanks(text);
    let first = take_lexeme(&mut rest)?;
    first.text.eq_ignore_ascii_case(token).then_some(rest)
}

/// Resolves `as_user`. Admins are refused, so that no operator gains the rights of another.
pub(super) fn resolve_user(view: &StateView, name: &str) -> Result<Principal, Problem> {
    let refuse = |message: String| Problem::parameter("/as_user", message);
    let who = assumed_identity(view, &Value::from(name)).map_err(|problem| {
        if problem.status().is_server_error() {
            return problem;
        }
        refuse(format!("user {name:?} not found: expected a user ID, an email address or `anon`"))
    })?;
    let is_admin = matches!(&who, Principal::User(user) if user.role == ADMIN);
    if is_admin || !who.is_bound_by_policies() {
        return Err(refuse(format!("{name:?} is an admin; choose a user of the application")));
    }
    Ok(who)
}

/// Records that `caller` is about to run `script` as `assumed`. The script must not run otherwise.
pub(super) async fn audit_assumed_run(
    state: &ApiState,
    caller: &Caller,
    assumed: &Principal,
    script: &CheckedScript,
) -> Result<(), Problem> {
    let target = if let Principal::User(user) = assumed { user.id.as_str() } else { "anonymous" };
    let mut write = SystemWrite::new();
    for transaction in &script.transactions {
        let detail = transaction.audit_detail.clone();
        write = with_audit_entry(write, caller, "sql_run_as_user", target, detail)?;
    }
    if !script.transactions.is_empty() {
        state.write_as_service(write, None).await?;
    }
    Ok(())
}
