//! The project in PostgreSQL: its tables, its dumps, and how long they take to be restored.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::SupabaseProject;
use tokio_postgres::Client;

use crate::product::Postgres;
use crate::product::postgres::connect;

/// The database of the project.
const DATABASE: &str = "project";
/// Schemas that `supabase db dump` leaves out of the definitions.
const PLATFORM_SCHEMAS: &str = "auth|storage|extensions";
/// Beginnings of lines as `supabase db dump` writes them.
const REWRITTEN: [(&str, &str); 6] = [
    ("CREATE SCHEMA \"", "CREATE SCHEMA IF NOT EXISTS \""),
    ("CREATE TABLE \"", "CREATE TABLE IF NOT EXISTS \""),
    ("CREATE SEQUENCE \"", "CREATE SEQUENCE IF NOT EXISTS \""),
    ("CREATE VIEW \"", "CREATE OR REPLACE VIEW \""),
    ("CREATE FUNCTION \"", "CREATE OR REPLACE FUNCTION \""),
    ("CREATE TRIGGER \"", "CREATE OR REPLACE TRIGGER \""),
];

/// How a project is read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum ProjectForm {
    /// SQL, by `pg_dump`
    #[default]
    Plain,
    /// The archive of `pg_dump --format=custom`
    Custom,
    /// Two files, by `supabase db dump`
    Supabase,
    /// The running database
    Database,
}

/// The database that holds the project.
pub(super) struct ProjectDatabase {
    pub(super) postgres: Postgres,
    /// A connection as superuser, with times in UTC.
    pub(super) sql: Client,
    folder: PathBuf,
}

impl ProjectDatabase {
    /// Makes it up.
    pub(super) async fn make(project: &SupabaseProject) -> Result<Self> {
        let postgres = Postgres::start(0, &["max_wal_size=4GB"]).await?;
        let sql = create(&postgres, DATABASE).await?;
        sql.batch_execute(&project.sql()).await.context("making the project")?;
        // Scans begin at the first row, so that equal questions find equal rows.
        sql.batch_execute("SET timezone = 'UTC'; SET synchronize_seqscans = off; ANALYZE").await?;
        let folder = postgres.folder().to_owned();
        Ok(Self { postgres, sql, folder })
    }

    /// What `aerodb move` is given to read the project in this form.
    pub(super) fn sources(&self, form: ProjectForm) -> Result<Vec<String>> {
        let path = |name: &str| self.folder.join(name).display().to_string();
        let url = self.postgres.url(DATABASE);
        let dump = |arguments: &[&str], file: &str| {
            let common = ["--dbname", url.as_str(), "--file", file];
            self.postgres.run_client("pg_dump", &[&common[..], arguments].concat())
        };
        match form {
            ProjectForm::Database => Ok(vec![url.clone()]),
            ProjectForm::Plain => {
                let file = path("project.sql");
                dump(&[], &file)?;
                Ok(vec![file])
            }
            ProjectForm::Custom => {
                let file = path("project.dump");
                dump(&["--format=custom"], &file)?;
                Ok(vec![file])
            }
            ProjectForm::Supabase => {
                let (schema, data) = (path("schema.sql"), path("data.sql"));
                let quoted = "--quote-all-identifier";
                let without = format!("--exclude-schema={PLATFORM_SCHEMAS}");
                dump(&["--schema-only", quoted, &without], &schema)?;
                let rows = ["--column-inserts", "--rows-per-insert=100000"];
                dump(&["--data-only", quoted, rows[0], rows[1]], &data)?;
                // The files belong to the server's user: they are written anew, not changed.
                Ok(vec![
                    self.rewrite(&schema, "schema", as_supabase)?,
                    self.rewrite(&data, "data", |text| {
                        format!("SET session_replication_role = replica;\n\n{text}RESET ALL;\n")
                    })?,
                ])
            }
        }
    }

    fn rewrite(&self, file: &str, name: &str, change: impl Fn(&str) -> String) -> Result<String> {
        let folder = self.folder.join("supabase");
        std::fs::create_dir_all(&folder)?;
        let changed = folder.join(format!("{name}.sql"));
        std::fs::write(&changed, change(&std::fs::read_to_string(file)?))?;
        Ok(changed.display().to_string())
    }

    /// How long the dump in this form takes into an empty database, by PostgreSQL's own program.
    pub(super) async fn restore(&self, form: ProjectForm, file: &str) -> Result<Duration> {
        let database = "restored";
        drop(create(&self.postgres, database).await?);
        let url = self.postgres.url(database);
        let began = Instant::now();
        let (program, flags): (&str, &[&str]) = match form {
            ProjectForm::Custom => ("pg_restore", &["--exit-on-error"]),
            _ => ("psql", &["--no-psqlrc", "--quiet", "--set=ON_ERROR_STOP=1"]),
        };
        let input = if form == ProjectForm::Custom { vec![file] } else { vec!["--file", file] };
        let target = ["--dbname", url.as_str()];
        self.postgres.run_client(program, &[flags, &target[..], &input[..]].concat())?;
        let took = began.elapsed();
        let client = self.postgres.connect().await?;
        client.batch_execute(&format!("DROP DATABASE {database} WITH (FORCE)")).await?;
        Ok(took)
    }
}

/// An empty database in UTF-8, with the ICU collation by which AeroDB sorts SQL text.
async fn create(postgres: &Postgres, database: &str) -> Result<Client> {
    let locale = "LOCALE 'C' LOCALE_PROVIDER icu ICU_LOCALE 'en-US'";
    let statement =
        format!("CREATE DATABASE {database} TEMPLATE template0 ENCODING 'UTF8' {locale}");
    postgres.connect().await?.batch_execute(&statement).await?;
    let mut config = (*postgres.config()).clone();
    config.dbname(database);
    let client = connect(&config).await?;
    let row = client.query_one("SELECT current_database()::text", &[]).await?;
    ensure!(row.get::<_, String>(0) == database, "another database answers");
    Ok(client)
}

/// Definitions as `supabase db dump` writes them: without comments, and so that they can be run
/// again.
fn as_supabase(text: &str) -> String {
    let lines = text.lines().filter(|line| !line.starts_with("--") && !line.starts_with('\\'));
    let lines = lines.map(|line| {
        let found = REWRITTEN.iter().find_map(|(old, new)| Some((new, line.strip_prefix(*old)?)));
        found.map_or_else(|| format!("{line}\n"), |(new, rest)| format!("{new}{rest}\n"))
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn definitions_are_written_as_by_supabase() {
        let text =
            "-- Name: a\n\\restrict x\nCREATE TABLE \"public\".\"a\" (\n    \"id\" bigint\n);\n";
        let expected = "CREATE TABLE IF NOT EXISTS \"public\".\"a\" (\n    \"id\" bigint\n);\n";
        assert_eq!(as_supabase(text), expected);
    }
}
