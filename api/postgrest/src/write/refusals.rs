//! What stands against a write, in the words of PostgreSQL: apps show them, and look for the names
//! of constraints in them.

use aerodb_engine::credential::AccessOperation;
use aerodb_engine::index::DeclaredKey;
use aerodb_engine::json::Value;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_proto as proto;
use aerodb_proto::refusal_reason::Kind as ReasonKind;

use super::RowWrite;
use crate::error::{RestError, RestFailure};
use crate::relations::{constraint_name, no_table};
use crate::rows::text;
use aerodb_api_http::error::{Code, Problem};

impl RowWrite<'_> {
    /// `failure` in these words, if there are some for it.
    pub(super) fn in_words(&self, failure: RestFailure) -> RestFailure {
        match failure {
            RestFailure::Problem(problem) if problem.sql().is_none() => {
                let refusal = self.refusal(&problem);
                refusal.map_or(RestFailure::Problem(problem), RestFailure::Refused)
            }
            other => other.for_caller(self.caller),
        }
    }

    fn refusal(&self, problem: &Problem) -> Option<RestError> {
        let table = self.collection;
        match problem.code() {
            Code::CollectionNotFound => {
                let may_suggest = !self.caller.is_bound_by_policies();
                Some(no_table(&self.state.catalog(), table, may_suggest))
            }
            Code::AlreadyExists | Code::UniqueViolation => self.duplicate(problem),
            Code::ReferenceViolation => self.broken_reference(problem),
            Code::SchemaViolation => self.unfit(problem),
            Code::Forbidden if crate::sql_errors::is_field_denied(problem) => {
                let status = if self.caller.is_anonymous() { 401 } else { 403 };
                let message = format!("permission denied for table {}", self.collection);
                Some(
                    RestError::new(status, sqlstate::INSUFFICIENT_PRIVILEGE.as_str(), message)
                        .details(problem.detail()),
                )
            }
            Code::Forbidden if self.sql_key.is_some() && self.caller.is_anonymous() => {
                Some(self.denied(401, problem))
            }
            Code::Forbidden => Some(self.denied(403, problem)),
            Code::Unauthorized if self.caller.is_anonymous() => Some(self.denied(401, problem)),
            _ => None,
        }
    }

    fn denied(&self, status: u16, problem: &Problem) -> RestError {
        let table = self.collection;
        let message = match self.action {
            AccessOperation::Delete => format!("permission denied for table {table}"),
            _ => format!("new row violates row-level security policy for table \"{table}\""),
        };
        RestError::new(status, sqlstate::INSUFFICIENT_PRIVILEGE.as_str(), message)
            .details(problem.detail())
    }

    fn duplicate(&self, problem: &Problem) -> Option<RestError> {
        let (constraint, key) = match problem.code() {
            Code::AlreadyExists => {
                (format!("{}_pkey", self.collection), self.primary_key(problem)?)
            }
            _ => {
                let catalog = self.state.catalog();
                let ReasonKind::UniqueIndex(name) = problem.reason()? else { return None };
                let collection = catalog.get(self.collection)?;
                let index = collection.indexes.iter().find(|it| it.name == *name)?;
                let declared = collection
                    .sql_table
                    .as_ref()
                    .map(|it| it.columns.as_slice())
                    .unwrap_or_default();
                let keys: Vec<_> = index
                    .fields
                    .iter()
                    .map(|it| DeclaredKey::new(&it.path, declared).render())
                    .collect();
                let columns: Vec<_> = keys.iter().map(String::as_str).collect();
                (index.name.clone(), self.key(&columns, problem))
            }
        };
        let message = format!("duplicate key value violates unique constraint \"{constraint}\"");
        let refused = RestError::new(409, sqlstate::UNIQUE_VIOLATION.as_str(), message);
        Some(refused.details(format!("Key {key} already exists.")))
    }

    fn broken_reference(&self, problem: &Problem) -> Option<RestError> {
        let (table, catalog) = (self.collection, self.state.catalog());
        let violated = |what: &str, constraint: &str| {
            format!("{what} on table \"{table}\" violates foreign key constraint \"{constraint}\"")
        };
        let place = problem.mistakes().first().map(|place| self.column_at(&place.path, problem));
        if let Some(column) = place.filter(|column| !column.is_empty()) {
            let target = reference_at(catalog.get(table)?, &column)?;
            let name = if column == "id" { self.types.id_name() } else { &column };
            let message = violated("insert or update", &constraint_name(table, name));
            let key = self.key(&[name], problem);
            return Some(
                RestError::new(409, sqlstate::FOREIGN_KEY_VIOLATION.as_str(), message)
                    .details(format!("Key {key} is not present in table \"{target}\".")),
            );
        }
        // Who may not know what refers to the row is not told.
        let ReasonKind::Referrer(proto::ReferringField { collection: referrer, field }) =
            problem.reason()?
        else {
            return None;
        };
        let constraint = constraint_name(referrer, field);
        let message = violated("update or delete", &constraint);
        Some(
            RestError::new(
                409,
                sqlstate::FOREIGN_KEY_VIOLATION.as_str(),
                format!("{message} on table \"{referrer}\""),
            )
            .details(format!(
                "Key {} is still referenced from table \"{referrer}\".",
                self.primary_key(problem)?
            )),
        )
    }

    fn unfit(&self, problem: &Problem) -> Option<RestError> {
        let (table, mistake) = (self.collection, problem.mistakes().first()?);
        let column = self.column_at(&mistake.path, problem);
        let lacking = match problem.reason() {
            Some(ReasonKind::MissingProperty(name)) if mistake.code == "required" => {
                Some(name.clone())
            }
            Some(ReasonKind::NullValue(_)) => Some(column.clone()),
            _ => None,
        };
        if let Some(column) = lacking {
            let message = format!(
                "null value in column \"{column}\" of relation \"{table}\" violates not-null \
                 constraint"
            );
            return Some(
                RestError::new(400, sqlstate::NOT_NULL_VIOLATION.as_str(), message)
                    .details(problem.detail()),
            );
        }
        let unknown = self.row_of(problem).and_then(Value::as_object).and_then(|row| {
            row.iter().map(|(name, _)| name).find(|name| self.types.check(name).is_err())
        });
        if let Some(name) = unknown {
            let message =
                format!("Could not find the '{name}' column of '{table}' in the schema cache");
            return Some(RestError::new(400, "PGRST204", message));
        }
        let constraint = format!("{table}_{}_check", column.replace('.', "_"));
        let message =
            format!("new row for relation \"{table}\" violates check constraint \"{constraint}\"");
        Some(
            RestError::new(400, sqlstate::CHECK_VIOLATION.as_str(), message)
                .details(problem.detail()),
        )
    }

    /// The column that a place in the request lies in.
    fn column_at(&self, path: &str, problem: &Problem) -> String {
        let row = problem.member("index").map(|index| format!("/{index}")).unwrap_or_default();
        let within = path.strip_prefix(&row).unwrap_or(path);
        within.trim_matches('/').replace('/', ".")
    }

    /// `(id)=(7)`, of the row that a refusal names.
    fn primary_key(&self, problem: &Problem) -> Option<String> {
        let id = problem.member("document_id").and_then(serde_json::Value::as_str)?;
        let shown = text(&self.types.value_to_row("id", Value::from(id)));
        Some(format!("({})=({shown})", self.types.id_name()))
    }

    /// `(email)=(a@x.example)`; without values if the body does not say which row it is.
    fn key(&self, columns: &[&str], problem: &Problem) -> String {
        let row = self.row_of(problem);
        let values = columns.iter().map(|column| row?.get(column).map(text));
        let names = columns.join(", ");
        match values.collect::<Option<Vec<String>>>() {
            Some(values) => format!("({names})=({})", values.join(", ")),
            None => format!("({names})"),
        }
    }

    /// The row of the body that a refusal is about.
    fn row_of(&self, problem: &Problem) -> Option<&Value> {
        match &self.body {
            // Of an upsert, some rows are no part of the write.
            Value::Array(_) if self.preferences.resolution.is_some() => None,
            Value::Array(rows) => {
                let index = problem.member("index").and_then(serde_json::Value::as_u64)?;
                rows.get(usize::try_from(index).ok()?)
            }
            row => Some(row),
        }
    }
}

/// The collection that a column refers to.
fn reference_at(collection: &proto::Collection, column: &str) -> Option<String> {
    let is_it = |index: &&proto::Index| index.fields.first().is_some_and(|it| it.path == column);
    let mut references = collection.indexes.iter().filter(|index| index.reference.is_some());
    references.find(is_it)?.reference.as_ref().map(|reference| reference.collection.clone())
}
