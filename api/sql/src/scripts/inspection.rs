//! Runs the queries of a script with the rights of another caller. A session belongs to its login,
//! so they run without one.

use aerodb_api_core::access::assumed_identity;
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::sql::{SqlRequest, run_sql};
use aerodb_api_http::error::Problem;
use aerodb_ddl::StatementRoute;
use aerodb_engine::StateView;
use aerodb_engine::credential::{ADMIN, Principal};
use aerodb_engine::json::Value;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::sql::SqlInspection;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{ExplainOptions, SessionCommand, parse_session_script};
use aerodb_proto as proto;

use super::failures::ScriptFailure;
use super::responses::ScriptOutput;
use super::transactions::{ScriptRequest, check_output};
use crate::base::errors::sql_problem;

/// The command tag of `EXPLAIN`.
pub(super) const EXPLAIN: &str = "EXPLAIN";

/// If `sql` is one `EXPLAIN`, replaces the words before its query with spaces, which keeps the
/// positions of errors.
pub(super) fn strip_explain(sql: &mut String) -> Option<ExplainOptions> {
    let [(text, SessionCommand::Explain { options, query_offset })] =
        parse_session_script(sql).ok()?[..]
    else {
        return None;
    };
    let start = text.as_ptr().addr() - sql.as_ptr().addr();
    let prefix = start..start + query_offset;
    let blanks = sql[prefix.clone()].replace(|character| character != '\n', " ");
    sql.replace_range(prefix, &blanks);
    Some(options)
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

impl ScriptRequest<'_> {
    /// Audits the script, and runs it as the user of `inspection`.
    pub(super) async fn run_as_user(
        &self,
        inspection: &SqlInspection,
        output: &mut ScriptOutput,
    ) -> Result<(), Problem> {
        let statements = &self.script.statements;
        let routes = [StatementRoute::Query, StatementRoute::Boundary];
        if let Some(index) = statements.iter().position(|it| !routes.contains(&it.route)) {
            let message = "with `as_user`, a script can have only queries, or a single EXPLAIN";
            let problem = sql_problem(sqlstate::FEATURE_NOT_SUPPORTED, message);
            return Err(ScriptFailure::before_start(problem, index).into_problem(statements));
        }
        self.audit_user(inspection).await?;
        for transaction in &self.script.transactions {
            let own = &statements[transaction.statements.clone()];
            let sql = proto::RunSql {
                statements: own.iter().map(|statement| statement.text.clone()).collect(),
                parameters: self.parameters.clone(),
                ..Default::default()
            };
            let request = SqlRequest { inspection: inspection.clone(), ..SqlRequest::new(sql) };
            let outcome = run_sql(self.state, self.caller, request).await.map_err(|problem| {
                ScriptFailure::within(problem, transaction, statements).into_problem(statements)
            })?;
            output.add_transaction(
                outcome.at.revision,
                transaction.statements.start,
                outcome.results,
            );
            check_output(output, transaction)
                .map_err(|failure| failure.into_problem(statements))?;
        }
        Ok(())
    }

    /// Records whose rights the script is about to use. It must not run otherwise.
    async fn audit_user(&self, inspection: &SqlInspection) -> Result<(), Problem> {
        let target = match &inspection.assumed {
            Some(Principal::User(user)) => user.id.as_str(),
            _ => "anonymous",
        };
        let mut write = SystemWrite::new();
        for transaction in &self.script.transactions {
            let detail = transaction.describe_for_audit(&self.script.statements).describe();
            write = with_audit_entry(write, self.caller, "sql_run_as_user", target, detail)?;
        }
        if !self.script.transactions.is_empty() {
            self.state.write_as_service(write, None).await?;
        }
        Ok(())
    }
}
