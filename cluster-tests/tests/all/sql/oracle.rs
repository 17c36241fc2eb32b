//! What the tests that compare generated cases with PostgreSQL share.

use anyhow::Result;
use cluster_tests::{PostgresServer, skip_test};

/// The collation that Supabase uses.
const LOCALE: [&str; 3] = ["--locale=C.UTF-8", "--locale-provider=icu", "--icu-locale=en-US"];

/// Starts an empty server, or marks the test as skipped if PostgreSQL is not installed.
pub(super) async fn start_postgres() -> Result<Option<PostgresServer>> {
    let binaries = PostgresServer::find_binaries().inspect_err(|it| skip_test(&it.to_string()));
    let Ok(binaries) = binaries else { return Ok(None) };
    PostgresServer::start(binaries, &LOCALE).await.map(Some)
}

pub(super) fn read_seed() -> Result<u64> {
    Ok(std::env::var("AERODB_TEST_SEED").map_or(Ok(1), |seed| seed.parse::<u64>())?)
}

/// `text` as a SQL literal.
pub(super) fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
