//! Records the expected results of a script from a temporary PostgreSQL server.

use anyhow::{Context, Result};
use cluster_tests::{PostgresServer, SupabaseProject};

use crate::connection::run_step;
use crate::script::{Record, Script};

/// The collation that Supabase uses.
const LOCALE: [&str; 3] = ["--locale=C.UTF-8", "--locale-provider=icu", "--icu-locale=en-US"];
/// What a Supabase database has in addition to [`SupabaseProject::PLATFORM_SQL`].
const SETUP: &str = r#"
    create role authenticator;
    revoke all on all tables in schema auth from service_role;
    create extension "uuid-ossp" schema extensions;
    alter role postgres set search_path = "$user", public, extensions;
    alter role postgres set timezone = 'UTC';"#;

/// Returns the text of `script` with PostgreSQL's results.
pub(crate) async fn record(mut script: Script) -> Result<String> {
    let server = PostgresServer::start(PostgresServer::find_binaries()?, &LOCALE).await?;
    server.run_sql(&[SupabaseProject::PLATFORM_SQL, SETUP].concat())?;
    for user in script.list_users() {
        server.run_sql(&user.build_insert())?;
    }
    for step in script.steps.iter().filter(|step| step.is_for_postgres) {
        let recorded = run_step(server.url(), step, &script.records[step.index]).await;
        script.records[step.index] =
            recorded.with_context(|| format!("{}: on PostgreSQL", step.location))?;
    }
    let lines: Vec<String> = script.records.iter().map(Record::to_string).collect();
    Ok(format!("{}\n", lines.join("\n").trim_end()))
}
