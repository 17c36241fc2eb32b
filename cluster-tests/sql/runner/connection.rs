//! Runs a record over a connection, to either database.

use anyhow::{Context, Result};
use serde_json::json;
use serde_json::value::RawValue;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

use crate::outcome::{Column, Outcome, SqlError, SqlResult, fill_record};
use crate::role::Role;
use crate::script::{Action, Record, Step};

/// Returns `record` with the result that the database at `url` gives.
pub(crate) async fn run_step(url: &str, step: &Step, record: &Record) -> Result<Record> {
    // As between scripts, settings must not carry over to the next record.
    let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
    tokio::spawn(connection);
    client.batch_execute(&build_session_settings(step)).await?;
    match &step.action {
        Action::Statement(sql) => fill_record(record, run_sql(&client, sql, false).await?),
        Action::Query(sql) => fill_record(record, run_sql(&client, sql, true).await?),
        Action::Request(request) => match &request.sql {
            Some(sql) => request.fill_from_sql(record, run_sql(&client, sql, true).await?),
            None => Ok(record.clone()),
        },
    }
}

/// Builds the statements that take on the step's role, as PostgREST does for a request.
fn build_session_settings(step: &Step) -> String {
    let claims = match step.role {
        Role::Owner => json!({ "role": "service_role" }),
        Role::Anon => json!({ "role": "anon" }),
        Role::User(user) => json!({
            "role": "authenticated", "aud": "authenticated", "sub": user.id,
            "email": user.email(), "aal": "aal1", "app_metadata": {}, "user_metadata": {},
        }),
    };
    let (role, is_read_only) = match (&step.action, step.role) {
        (Action::Request(request), _) => (claims["role"].to_string(), request.is_read_only()),
        (_, Role::Owner) => ("postgres".to_owned(), false),
        (action, _) => (claims["role"].to_string(), matches!(action, Action::Query(_))),
    };
    format!(
        "set request.jwt.claims = '{claims}'; set role {role};
         set default_transaction_read_only = {is_read_only}"
    )
}

async fn run_sql(client: &Client, sql: &str, needs_rows: bool) -> Result<Outcome> {
    let messages = match client.simple_query(sql).await {
        Ok(messages) => messages,
        Err(error) => {
            let Some(error) = error.as_db_error() else { return Err(error.into()) };
            let sqlstate = error.code().code().to_owned();
            return Ok(Err(SqlError { sqlstate, message: error.message().to_owned() }));
        }
    };
    let mut result = SqlResult::default();
    for message in messages {
        match message {
            SimpleQueryMessage::CommandComplete(count) => result.row_count = count,
            SimpleQueryMessage::RowDescription(_) if needs_rows => {
                result.columns = describe_columns(client, sql).await?;
            }
            SimpleQueryMessage::Row(row) if needs_rows => {
                let mut values = Vec::new();
                for (index, column) in result.columns.iter().enumerate() {
                    values.push(convert_to_json(client, row.get(index), &column.type_name).await?);
                }
                result.rows.push(values);
            }
            _ => {}
        }
    }
    Ok(Ok(result))
}

async fn describe_columns(client: &Client, sql: &str) -> Result<Vec<Column>> {
    let statement = client.prepare(sql).await.context("a query must be a single statement")?;
    // The caller may lack the right to name a type that it can read.
    client.batch_execute("reset role").await?;
    let mut columns = Vec::new();
    for column in statement.columns() {
        let row = client.query_one("select format_type($1, -1)", &[&column.type_().oid()]).await?;
        columns.push(Column { name: column.name().to_owned(), type_name: row.get(0) });
    }
    Ok(columns)
}

async fn convert_to_json(
    client: &Client,
    text: Option<&str>,
    type_name: &str,
) -> Result<Box<RawValue>> {
    if text.is_none() || type_name == "void" {
        return Ok(RawValue::from_string("null".to_owned())?);
    }
    // A cast to `bit` would keep only the first bit.
    let type_name = if type_name.trim_matches('"') == "bit" { "varbit" } else { type_name };
    let query = format!("select to_json($1::text::{type_name})::text");
    let row = client.query_one(query.as_str(), &[&text]).await;
    let row = row.with_context(|| format!("cannot convert a {type_name}; select its to_json()"))?;
    Ok(RawValue::from_string(row.get(0))?)
}
