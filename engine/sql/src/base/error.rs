//! Errors, identified by PostgreSQL's SQLSTATEs.

use std::borrow::Cow;
use std::fmt;
use std::ops::{Deref, DerefMut};

use crate::base::sqlstate::{self, SqlState};

/// The result of an operation of this crate.
pub type SqlResult<T> = Result<T, SqlError>;

/// A failed definition, statement or call. Boxed, so that results stay small.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SqlError(Box<ErrorReport>);

/// The fields of a [`SqlError`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorReport {
    /// The SQLSTATE.
    pub code: SqlState,
    /// What failed.
    pub message: String,
    /// The format string of `message`, in Rust's syntax, or empty if it is unknown. It contains no
    /// values, so it can be logged.
    pub message_template: Cow<'static, str>,
    /// Further facts.
    pub detail: Option<String>,
    /// What to do instead.
    pub hint: Option<String>,
    /// The name of the violated constraint. The host sets it for unique and foreign keys.
    pub constraint: Option<String>,
    /// The `column`, `table`, `schema` and `datatype` that the error is about, with their names.
    pub object_names: Vec<(&'static str, String)>,
    /// The calls that were running, if one of them can read `PG_EXCEPTION_CONTEXT`.
    pub(crate) context: Option<String>,
    /// Where in the source the error is.
    pub position: Option<SourcePosition>,
    /// Whether SQL can catch the error.
    pub kind: ErrorKind,
    /// Distinguishes errors that have the same SQLSTATE.
    pub cause: ErrorCause,
}

/// Distinguishes errors that have the same SQLSTATE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorCause {
    /// A `RAISE` statement, which can put any value into any field.
    Raised,
    /// The limit with this name was exceeded.
    Limit(&'static str),
    /// One value exceeds a limit that has no name.
    OversizedValue,
    /// A REST request expected another number of rows. It reports this code of PostgREST.
    UnexpectedRowCount(&'static str),
    /// Anything else.
    Other,
}

/// The class of an error, which decides whether SQL can catch it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// An exception block can catch it.
    Ordinary,
    /// A value or name that only AeroDB rejects, such as a number beyond its smaller range. SQL
    /// cannot catch it, because the handler would not run in PostgreSQL.
    Restricted,
    /// The SQL needs a feature that the interpreter lacks. The call fails.
    Unsupported,
    /// A limit was exceeded. The call fails.
    Limit,
    /// The host failed, for example in storage. The call fails and the host knows the cause.
    Host,
    /// The interpreter panicked. The call fails.
    Panic,
}

/// A position in SQL source, counted from 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourcePosition {
    /// The line.
    pub line: u64,
    /// The character in the line.
    pub column: u64,
}

impl SqlError {
    /// An error that SQL can catch.
    pub fn new(code: SqlState, message: impl Into<String>) -> Self {
        Self(Box::new(ErrorReport {
            code,
            message: message.into(),
            message_template: Cow::Borrowed(""),
            detail: None,
            hint: None,
            constraint: None,
            object_names: Vec::new(),
            context: None,
            position: None,
            kind: ErrorKind::Ordinary,
            cause: ErrorCause::Other,
        }))
    }

    /// Sets the class of the error.
    #[must_use]
    pub fn with_kind(mut self, kind: ErrorKind) -> Self {
        self.kind = kind;
        self
    }

    /// Marks an error that PostgreSQL would not raise, so that SQL cannot catch it.
    #[must_use]
    pub fn restricted(self) -> Self {
        self.with_kind(ErrorKind::Restricted)
    }

    /// Like [`Self::restricted`], for an error that PostgreSQL raises in some cases too.
    #[must_use]
    pub fn restricted_if(self, succeeds_in_postgres: bool) -> Self {
        if succeeds_in_postgres { self.restricted() } else { self }
    }

    /// The error for one value that exceeds a limit.
    pub fn oversized_value(message: String) -> Self {
        let mut error = Self::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message);
        error.cause = ErrorCause::OversizedValue;
        error
    }

    /// Whether one value exceeds a limit, as opposed to a statement or a transaction.
    pub fn is_oversized_value(&self) -> bool {
        matches!(
            self.cause,
            ErrorCause::OversizedValue
                | ErrorCause::Limit("pattern_bytes_max" | "regex_bytes_max" | "bcrypt_cost_max")
        )
    }

    /// Whether the error concerns only the failed expression or statement. If that was evaluated
    /// ahead of time, the error can wait until its result is needed.
    pub(crate) fn is_local(&self) -> bool {
        matches!(self.kind, ErrorKind::Ordinary | ErrorKind::Restricted)
    }

    /// Sets the format string of the message.
    #[must_use]
    pub fn with_template(mut self, template: impl Into<Cow<'static, str>>) -> Self {
        self.message_template = template.into();
        self
    }

    /// Names the violated constraint.
    #[must_use]
    pub fn with_constraint(mut self, name: &str) -> Self {
        self.constraint = Some(name.to_owned());
        self
    }

    /// Names the table whose constraint is violated.
    #[must_use]
    pub fn with_table(mut self, schema: &str, name: &str) -> Self {
        self.object_names.extend([("schema", schema.to_owned()), ("table", name.to_owned())]);
        self
    }

    /// A refusal of valid PostgreSQL. `WHEN OTHERS` cannot catch it, because that would turn a
    /// missing feature into a different result.
    pub fn unsupported(what: impl fmt::Display, alternative: &str) -> Self {
        let mut error =
            Self::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("{what} is not supported"));
        error.hint = Some(alternative.to_owned());
        error.with_kind(ErrorKind::Unsupported)
    }

    /// The error of a host that cannot write.
    pub fn read_only() -> Self {
        const MESSAGE: &str = "cannot write in a read-only transaction";
        Self::new(sqlstate::READ_ONLY_SQL_TRANSACTION, MESSAGE).with_template(MESSAGE)
    }

    pub(crate) fn limit(code: SqlState, name: &'static str, limit: impl fmt::Display) -> Self {
        let mut error = Self::new(code, format!("the call exceeded {name} ({limit})"));
        error.hint = Some("Add an index, or split the work into smaller calls.".to_owned());
        error.cause = ErrorCause::Limit(name);
        error.with_kind(ErrorKind::Limit)
    }

    /// Sets the position, unless a more exact one is known.
    pub(crate) fn at(mut self, position: SourcePosition) -> Self {
        if position.line > 0 {
            self.position.get_or_insert(position);
        }
        self
    }
}

impl Deref for SqlError {
    type Target = ErrorReport;

    fn deref(&self) -> &ErrorReport {
        &self.0
    }
}

impl DerefMut for SqlError {
    fn deref_mut(&mut self) -> &mut ErrorReport {
        &mut self.0
    }
}

impl fmt::Display for SqlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.message)?;
        if let Some(SourcePosition { line, column }) = self.position {
            write!(f, " (line {line}, column {column})")?;
        }
        self.hint.iter().try_for_each(|hint| write!(f, ". {hint}"))
    }
}

impl std::error::Error for SqlError {}

/// Builds an error from a SQLSTATE and a format string.
macro_rules! error {
    ($code:expr, $format:literal $($arguments:tt)*) => {
        $crate::base::SqlError::new($code, format!($format $($arguments)*)).with_template($format)
    };
    ($code:expr, $($message:tt)+) => { $crate::base::SqlError::new($code, format!($($message)+)) };
}

/// Returns an error with a SQLSTATE and a format string.
macro_rules! bail {
    ($($error:tt)+) => { return Err(error!($($error)+)) };
}

/// Returns a refusal that names an alternative.
macro_rules! refuse {
    ($what:expr, $alternative:expr) => {
        return Err($crate::base::SqlError::unsupported($what, $alternative))
    };
}
