//! Why a database cannot be read, and what to look at.

use std::time::Duration;

use tokio_postgres::Error;

use crate::SourceError;

const TLS_ADVICE: &str = "check sslmode in the connection string: use `disable` if the server has no TLS, or add \
     sslrootcert=FILE for a private CA";
const NETWORK_ADVICE: &str = "check that the host is correct and reachable; Supabase's direct connection requires IPv6, \
     but its session pooler does not";
const SILENCE_ADVICE: &str = "check that the host and port belong to PostgreSQL, and that the database is not overloaded \
     or paused";

/// What to do about a connection that the database refuses, by its SQLSTATE.
fn advice_of(code: &str) -> Option<&'static str> {
    Some(match code {
        "28P01" => {
            "check the password in the connection string; percent-encode characters such as @ : / \
             # ? % as %40 %3A %2F %23 %3F %25"
        }
        "28000" => {
            "check the user in the connection string; if the server requires TLS, add \
             sslmode=require"
        }
        "3D000" => {
            "check the database name at the end of the connection string; on Supabase it is \
             postgres"
        }
        "42501" => "specify a user who can connect to the database and read its tables",
        "53300" => "close some database connections, or connect through the connection pooler",
        "57P03" => "the database is starting or shutting down: retry shortly",
        // Supabase's pooler does not know the project.
        "XX000" => {
            "copy the connection string from the project's dashboard, including the full user name"
        }
        _ => return None,
    })
}

/// Why there is no connection.
pub(super) fn unconnected(error: &Error) -> SourceError {
    let reason = reason(error);
    if let Some(code) = error.code() {
        let refused = SourceError::new(format!("the database refused the connection: {reason}"));
        return match advice_of(code.code()) {
            Some(advice) => refused.advise(advice),
            None => refused,
        };
    }
    // The library has no other sign of these.
    if reason.starts_with("error performing TLS handshake") {
        let problem = format!("cannot establish a TLS connection to the database: {reason}");
        return SourceError::new(problem).advise(TLS_ADVICE);
    }
    if reason.contains("password missing") {
        return SourceError::new("the database requires a password").advise(
            "use a connection string of the form postgres://USER:PASSWORD@HOST:5432/DATABASE",
        );
    }
    SourceError::new(format!("cannot reach the database: {reason}")).advise(NETWORK_ADVICE)
}

/// A database has taken the connection, and does not answer.
pub(super) fn silent(waited: Duration) -> SourceError {
    let problem = format!("the database has not responded for {} s", waited.as_secs());
    SourceError::new(problem).advise(SILENCE_ADVICE)
}

/// Something fails on a connection that is there.
pub(super) fn failed(what: &str, error: &Error) -> SourceError {
    SourceError::new(format!("{what}: {}", reason(error)))
}

/// The library says only that there is an error; the database's own words are its cause.
fn reason(error: &Error) -> String {
    let mut reason = error.to_string();
    let mut cause = std::error::Error::source(error);
    while let Some(error) = cause {
        reason = format!("{reason}: {error}");
        cause = error.source();
    }
    reason
}
