//! Parses a file into steps, and refuses everything that the runner would not act on.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail, ensure};
use sqllogictest::{Condition, DefaultColumnType, ExpectedError, QueryExpect};
use sqllogictest::{SortMode, StatementExpect};

use crate::rest::Request;
use crate::role::{Role, User};

pub(crate) type Record = sqllogictest::Record<DefaultColumnType>;

/// A parsed file.
pub(crate) struct Script {
    /// Everything in the file, including comments.
    pub(crate) records: Vec<Record>,
    /// The records that run.
    pub(crate) steps: Vec<Step>,
}

/// A `statement` or `query` record, with the directives that precede it.
pub(crate) struct Step {
    /// The position in [`Script::records`].
    pub(crate) index: usize,
    /// The file and line.
    pub(crate) location: String,
    /// Who runs it.
    pub(crate) role: Role,
    /// What it runs.
    pub(crate) action: Action,
    /// Whether it is replayed.
    pub(crate) is_for_aerodb: bool,
    /// Whether it is recorded.
    pub(crate) is_for_postgres: bool,
    /// Whether a connection to AeroDB must give the same result.
    pub(crate) is_for_connection: bool,
}

pub(crate) enum Action {
    Statement(String),
    Query(String),
    Request(Request),
}

impl Script {
    pub(crate) fn parse(name: &str, text: &str) -> Result<Self> {
        let records: Vec<Record> = sqllogictest::parse_with_name(text, name)?;
        let mut steps = Vec::new();
        for (index, record) in records.iter().enumerate() {
            match record {
                Record::Statement { loc, .. } | Record::Query { loc, .. } => {
                    let step = parse_step(index, loc.to_string(), record);
                    steps.push(step.with_context(|| loc.to_string())?);
                }
                Record::Connection(_) | Record::Condition(_) => {
                    let is_attached = match records.get(index + 1) {
                        Some(Record::Connection(_)) => matches!(record, Record::Condition(_)),
                        Some(Record::Condition(_)) => true,
                        Some(Record::Statement { .. } | Record::Query { .. }) => true,
                        _ => false,
                    };
                    ensure!(is_attached, "{name}: `{record}` must directly precede its record");
                }
                Record::Comment(_) | Record::Newline => {}
                _ => bail!("{name}: unsupported directive `{record}`"),
            }
        }
        ensure!(steps.iter().any(|step| step.is_for_aerodb), "{name}: nothing runs on AeroDB");
        Ok(Self { records, steps })
    }

    /// The users that a `connection` names.
    pub(crate) fn list_users(&self) -> BTreeSet<User> {
        let users = self.steps.iter().filter_map(|step| match step.role {
            Role::User(user) => Some(user),
            Role::Owner | Role::Anon => None,
        });
        users.collect()
    }
}

fn parse_step(index: usize, location: String, record: &Record) -> Result<Step> {
    let (Record::Statement { conditions, connection, retry, .. }
    | Record::Query { conditions, connection, retry, .. }) = record
    else {
        bail!("expected a statement or query");
    };
    ensure!(retry.is_none(), "unsupported option `retry`");
    let (mut is_for_aerodb, mut is_for_postgres) = (true, true);
    let mut needs_script = false;
    for condition in conditions {
        let (Condition::OnlyIf { label } | Condition::SkipIf { label }) = condition;
        match (label.as_str(), matches!(condition, Condition::OnlyIf { .. })) {
            ("aerodb", true) | ("postgres", false) => is_for_postgres = false,
            ("postgres", true) | ("aerodb", false) => is_for_aerodb = false,
            ("connection", false) => needs_script = true,
            _ => bail!("unknown database {label:?}: expected aerodb or postgres"),
        }
    }
    ensure!(is_for_aerodb || is_for_postgres, "the conditions exclude both databases");
    let action = parse_action(record)?;
    if let Action::Request(request) = &action {
        if request.sql.is_some() {
            ensure!(is_for_postgres, "`SQL:` would never run");
        } else {
            ensure!(is_for_aerodb, "PostgreSQL cannot run a request without `SQL:`");
            ensure!(
                !(is_for_postgres && request.can_write()),
                "PostgreSQL would miss this write: add its `SQL:`, or `onlyif aerodb`"
            );
        }
    }
    let role = Role::from_connection(connection)?;
    // What PostgreSQL does not run can depend on the JSON of scripts. `perform` needs a function.
    let is_for_connection = !needs_script
        && match action {
            Action::Statement(ref sql) if role != Role::Owner => {
                is_for_postgres && !sql.lines().any(|line| line.starts_with("perform "))
            }
            Action::Statement(_) => true,
            Action::Query(_) => is_for_postgres,
            Action::Request(_) => false,
        };
    Ok(Step { index, location, role, action, is_for_aerodb, is_for_postgres, is_for_connection })
}

fn parse_action(record: &Record) -> Result<Action> {
    match record {
        Record::Query {
            sql,
            expected: QueryExpect::Results { types, sort_mode, label, results, .. },
            ..
        } => {
            ensure!(!types.contains(&DefaultColumnType::Any), "column types are I, R and T");
            ensure!(
                label.is_none() && *sort_mode != Some(SortMode::ValueSort),
                "unsupported option: expected nosort or rowsort"
            );
            if Request::is_request(sql) {
                ensure!(*types == [DefaultColumnType::Text], "a request must be a `query T`");
                return Ok(Action::Request(Request::parse(sql, results)?));
            }
            Ok(Action::Query(sql.clone()))
        }
        Record::Query { sql, .. } | Record::Statement { sql, .. } if Request::is_request(sql) => {
            bail!("a request must be a `query` with its status as the first result")
        }
        Record::Query { expected: QueryExpect::Error(error), .. }
        | Record::Statement { expected: StatementExpect::Error(error), .. }
            if !matches!(error, ExpectedError::Empty | ExpectedError::SqlState(_)) =>
        {
            bail!("errors are checked by SQLSTATE, as in `error (23505)`")
        }
        Record::Query { sql, .. } => Ok(Action::Query(sql.clone())),
        Record::Statement { sql, .. } => Ok(Action::Statement(sql.clone())),
        _ => bail!("expected a statement or query"),
    }
}
