//! Errors that SQL raised: the code `sql_error` and the member `sql` of a problem.

use aerodb_proto::{SQLSTATE_UNAVAILABLE, SqlFailure};
use serde_json::{Map, Value};

use super::{Code, Problem, cut};

/// The member of a problem that describes the error in PostgreSQL's terms.
const MEMBER: &str = "sql";
/// When a client should retry a request for an unavailable table.
const UNAVAILABLE_RETRY_MS: u64 = 1_000;

impl From<SqlFailure> for Problem {
    fn from(failure: SqlFailure) -> Self {
        Self::new(Code::SqlError, failure.message.as_str()).with_sql(failure)
    }
}

impl Problem {
    /// The SQL error that caused the problem, if any.
    pub fn sql(&self) -> Option<&SqlFailure> {
        self.0.sql.as_ref()
    }

    /// The detail for a history of runs. It has only the SQLSTATE if the failed command handled a
    /// Vault secret, or if the caller knows that it `may_quote_secret`.
    pub fn describe_for_storage(&self, may_quote_secret: bool) -> String {
        if !may_quote_secret && !self.sql().is_some_and(|it| it.may_quote_secret) {
            return self.detail().to_owned();
        }
        let code = self.sql().map_or(self.code().name(), |it| &it.sqlstate);
        format!("error {code}; its message is not stored, because it could quote a Vault secret")
    }

    /// Sets or replaces the SQL error.
    pub fn with_sql(mut self, failure: SqlFailure) -> Self {
        let failure = SqlFailure {
            message: cut(failure.message),
            detail: cut(failure.detail),
            hint: cut(failure.hint),
            constraint: cut(failure.constraint),
            ..failure
        };
        let string = |text: &str| Value::from(Some(text).filter(|text| !text.is_empty()));
        let position = |number: u64| Value::from(Some(number).filter(|number| *number > 0));
        for (name, value) in [
            ("sqlstate", string(&failure.sqlstate)),
            ("message", failure.message.as_str().into()),
            ("detail", string(&failure.detail)),
            ("hint", string(&failure.hint)),
            ("constraint", string(&failure.constraint)),
            ("line", position(failure.line)),
            ("column", position(failure.column)),
        ] {
            self = self.with_sql_member(name, value);
        }
        if failure.sqlstate == SQLSTATE_UNAVAILABLE {
            self.0.retry_after_ms.get_or_insert(UNAVAILABLE_RETRY_MS);
        }
        self.0.sql = Some(failure);
        self
    }

    /// Adds a member to the object `sql`, such as the position of a statement in its script.
    pub fn with_sql_member(mut self, name: &str, value: impl Into<Value>) -> Self {
        let members = self.0.extra.entry(MEMBER).or_insert_with(|| Map::new().into());
        if let Some(members) = members.as_object_mut() {
            members.insert(name.to_owned(), value.into());
        }
        self
    }

    /// The status of an `sql_error` that has the same meaning as a native error.
    pub(super) fn find_sql_status(&self) -> Option<u16> {
        match self.sql().filter(|_| self.code() == Code::SqlError)?.sqlstate.as_str() {
            "42501" => Some(403),
            "23503" | "23505" => Some(409),
            SQLSTATE_UNAVAILABLE => Some(503),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::error::convert::refusal_problem;

    #[test]
    fn sql_errors_have_a_status_by_sqlstate_and_keep_their_fields() {
        for (sqlstate, status) in [("P0001", 400), ("42501", 403), ("23505", 409), ("23503", 409)] {
            let failure = SqlFailure {
                sqlstate: sqlstate.into(),
                message: "sold out".into(),
                line: 2,
                ..Default::default()
            };
            let refusal = aerodb_proto::Refusal {
                code: "sql_error".into(),
                sql: Some(Box::new(failure)),
                ..Default::default()
            };
            let problem = refusal_problem(refusal, 7).with_sql_member("statement", 3);
            assert_eq!(problem.render("r").status(), status);
            let body = problem.to_json(None);
            assert_eq!(body["status"], status);
            let expected = json!({
                "sqlstate": sqlstate, "message": "sold out", "detail": null, "hint": null,
                "constraint": null, "line": 2, "column": null, "statement": 3,
            });
            assert_eq!(body["sql"], expected);
        }
    }
}
