//! Describes why a request failed, for its log entry. Error messages quote user values, so they are
//! never logged; their format strings and fixed descriptions are.

use aerodb_proto::SqlFailure;
use aerodb_telemetry::records::{FieldValue, Record};

/// The SQLSTATE class of constraint violations.
const CONSTRAINT_VIOLATION: &str = "23";

/// Adds the fields of a SQL error to `record`. `is_stored` is false if the request contained the
/// SQL, whose `RAISE` statements can then contain user values.
pub(crate) fn add_sql_cause(mut record: Record, failure: &SqlFailure, is_stored: bool) -> Record {
    let SqlFailure { sqlstate, message_template, constraint, line, .. } = failure;
    record = record.with("sqlstate", FieldValue::name_of(sqlstate));
    let message = if is_stored { elide_placeholders(message_template) } else { String::new() };
    if message.chars().any(char::is_alphabetic) {
        record = record.with("message", FieldValue::name_of(&message));
    } else if let Some(description) = describe_code(sqlstate) {
        record = record.with("message", description);
    }
    if is_stored && sqlstate.starts_with(CONSTRAINT_VIOLATION) && failure.is_constraint_declared {
        record = record.with("constraint", FieldValue::name_of(constraint));
    }
    if *line > 0 {
        record = record.with("line", *line);
    }
    record
}

/// Replaces each placeholder of a Rust format string with an ellipsis.
fn elide_placeholders(template: &str) -> String {
    let (mut message, mut characters) = (String::new(), template.chars().peekable());
    while let Some(character) = characters.next() {
        let is_escaped =
            matches!(character, '{' | '}') && characters.next_if_eq(&character).is_some();
        if character == '{' && !is_escaped {
            while characters.next().is_some_and(|inner| inner != '}') {}
            message.push('…');
        } else {
            message.push(character);
        }
    }
    message
}

/// The meaning of a common SQLSTATE or PostgREST error code.
pub(crate) fn describe_code(code: &str) -> Option<&'static str> {
    Some(match code {
        "0A000" => "the SQL uses an unsupported feature",
        "22001" => "a string is too long for its column",
        "22003" => "a number is out of range",
        "22007" | "22008" => "a date or time is invalid",
        "22P02" => "a value has invalid syntax for its type",
        "23502" => "a null value violates a not-null constraint",
        "23503" => "the write violates a foreign key constraint",
        "23505" => "a duplicate key violates a unique constraint",
        "23514" => "the row violates a check constraint",
        "42501" => "permission denied by a missing privilege or a row-level security policy",
        "42601" => "the SQL has a syntax error",
        "42703" | "PGRST204" => "a column does not exist",
        "42883" | "PGRST202" => "no function has this name and these arguments",
        "42P01" | "PGRST205" => "a table does not exist",
        "54000" => "the call exceeded a limit",
        "P0001" => "a function or trigger raised an exception",
        "PGRST100" => "the query string is invalid",
        "PGRST101" => "the function cannot be called with this HTTP method",
        "PGRST102" => "the request body is invalid",
        "PGRST103" => "the requested range is invalid",
        "PGRST106" => "the schema is not exposed",
        "PGRST116" => "a single row was requested, but the result has none or several",
        "PGRST200" => "no relationship was found for an embedded table",
        "PGRST201" => "an embedded table has more than one relationship",
        "PGRST203" => "more than one overload of the function matches the arguments",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use aerodb_telemetry::records::RecordLevel;

    use super::*;

    #[test]
    fn only_constraints_that_were_violated_are_logged() {
        for is_logged in [true, false] {
            let failure = SqlFailure {
                sqlstate: "23505".to_owned(),
                is_constraint_declared: is_logged,
                constraint: "by_seat".to_owned(),
                ..SqlFailure::default()
            };
            let record = Record::new(RecordLevel::Warn, "request", "Request failed");
            let record = format!("{:?}", add_sql_cause(record, &failure, true));
            assert_eq!(record.contains("by_seat"), is_logged, "{record}");
        }
    }

    #[test]
    fn placeholders_are_elided_and_escaped_braces_are_kept() {
        for (template, expected) in [
            ("sold out", "sold out"),
            ("seat {} of {name:?} is taken", "seat … of … is taken"),
            ("{{\"seat\": {}}}", "{\"seat\": …}"),
            ("truncated {na", "truncated …"),
        ] {
            assert_eq!(elide_placeholders(template), expected);
        }
    }
}
