//! `aerodb move` of a whole Supabase project: what it brings must be what PostgreSQL has. The time
//! that it takes stands beside that of PostgreSQL's own restore.

mod command;
mod differences;
mod files;
mod project;
mod questions;
mod related;
mod rights;
mod rows;
mod tables;
mod users;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, SeededDice, SupabaseProject};

use self::command::MoveRun;
use self::differences::MoveCheck;
use self::files::{ProjectFile, compare_files, project_files, store_files};
use self::project::{ProjectDatabase, ProjectForm};
use self::questions::{SampledTable, compare_questions, sample};
use self::rights::compare_rights;
use self::rows::compare_rows;
use self::tables::{ProjectTable, project_tables};
use self::users::{anonymous, sign_in};
use crate::product::Aerodb;
use crate::table::{ComparisonReport, ComparisonTable, thousands};

#[derive(Debug, clap::Args)]
pub(crate) struct ProjectMoveArgs {
    /// Number of rows in the project
    #[arg(long, default_value_t = 1_000_000)]
    rows: u64,
    /// Number of users
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(10..))]
    users: u64,
    /// Number of files
    #[arg(long, default_value_t = 5_000)]
    files: u64,
    /// How the project is read
    #[arg(long, value_enum, default_value_t)]
    from: ProjectForm,
    /// Number of queries, permission checks and sign-ins to compare
    #[arg(long, default_value_t = 200)]
    questions: u64,
    /// Repeat the migration into another cluster, killing the command this many times
    #[arg(long, default_value_t = 0, value_name = "TIMES")]
    kill: u32,
    /// Random seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Only write the project's dumps to this directory
    #[arg(long, value_name = "FOLDER")]
    dumps: Option<PathBuf>,
    /// The AeroDB binary [default: the one built beside this binary]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
}

/// The project, as PostgreSQL and the S3 server have it.
struct MovedProject<'a> {
    args: &'a ProjectMoveArgs,
    size: SupabaseProject,
    database: ProjectDatabase,
    tables: Vec<ProjectTable>,
    sampled: Vec<SampledTable>,
    files: Vec<ProjectFile>,
}

pub(crate) async fn run(args: &ProjectMoveArgs, report: &mut ComparisonReport) -> Result<()> {
    let size = SupabaseProject { rows: args.rows, users: args.users, files: args.files };
    eprintln!("making the project");
    let database = ProjectDatabase::make(&size).await?;
    if let Some(folder) = &args.dumps {
        return write_dumps(&database, folder);
    }
    report.version("PostgreSQL", &database.postgres.version);
    report.version("AeroDB", env!("CARGO_PKG_VERSION"));
    let tables = project_tables(&database.sql).await?;
    let sampled = sample(&database.sql, &tables).await?;
    let files = project_files(&database.sql).await?;
    let project = MovedProject { args, size, database, tables, sampled, files };

    let server = store_files(&project.files).await?;
    let binary = match &args.binary {
        Some(binary) => binary.clone(),
        None => cluster_tests::binary()?,
    };
    let sources = project.database.sources(args.from)?;
    let storage = server.as_ref().map(cluster_tests::S3Server::endpoint);
    let command = MoveRun { binary, sources, storage };
    let dice = &mut SeededDice(args.seed);

    let mut times = project.restore().await?;
    let aerodb = Aerodb::start(args.binary.as_ref(), 3, &[]).await?;
    eprintln!("moving the project");
    let (takes, status) = command.run(&aerodb.cluster).await?;
    eprintln!("aerodb move took {takes:.1?}");
    times.push(("aerodb move, three nodes".to_owned(), takes));
    let mut checks = vec![ended(&aerodb.cluster, status).shown()];
    checks.extend(project.compare_content(&aerodb.cluster).await?);
    let last = match args.kill {
        0 => aerodb,
        kills => {
            drop(aerodb);
            let other = Aerodb::start(args.binary.as_ref(), 3, &[]).await?;
            let began = Instant::now();
            let (killed, status) = command.run_killed(&other.cluster, kills, takes, dice).await?;
            times.push((format!("the same, killed {killed} times"), began.elapsed()));
            checks.push(ended(&other.cluster, status).shown());
            checks.extend(project.compare_content(&other.cluster).await?);
            other
        }
    };
    checks.extend(project.compare_use(&last.cluster, dice).await?);
    last.cluster.check_alive()?;

    report.add(time_table(&project, &times));
    report.add(check_table(&checks));
    checks.iter().flat_map(MoveCheck::lines).for_each(|line| report.differ(line));
    Ok(())
}

impl MovedProject<'_> {
    /// How long PostgreSQL's own programs take.
    async fn restore(&self) -> Result<Vec<(String, Duration)>> {
        let mut times = Vec::new();
        for (name, form) in [("psql", ProjectForm::Plain), ("pg_restore", ProjectForm::Custom)] {
            eprintln!("restoring with {name}");
            let sources = self.database.sources(form)?;
            let took = self.database.restore(form, &sources[0]).await?;
            eprintln!("{name} took {took:.1?}");
            times.push((name.to_owned(), took));
        }
        Ok(times)
    }

    /// Rows and files. Changes nothing.
    async fn compare_content(&self, cluster: &Cluster) -> Result<Vec<MoveCheck>> {
        let mut checks = Vec::new();
        for table in &self.tables {
            eprintln!("comparing {}", table.name);
            let compared = compare_rows(cluster, &self.database.sql, table).await;
            let compared = compared.unwrap_or_else(|error| {
                let mut failed = MoveCheck::new(format!("rows of {}", table.name));
                failed.add(Some(format!("{error:#}")));
                failed
            });
            checks.push(compared.shown());
        }
        checks.push(compare_files(cluster, &self.files).await?.shown());
        Ok(checks)
    }

    /// Queries and users, and then what users may do, which changes both sides.
    async fn compare_use(
        &self,
        cluster: &Cluster,
        dice: &mut SeededDice,
    ) -> Result<Vec<MoveCheck>> {
        let (sql, count) = (&self.database.sql, self.args.questions);
        let queries = compare_questions(cluster, sql, &self.sampled, count, dice).await?.shown();
        let (users, mut callers) = sign_in(cluster, sql, &self.size, count, dice).await?;
        let users = users.shown();
        callers.push(anonymous(cluster).await?);
        let (rights, allowed) =
            compare_rights(cluster, sql, &self.sampled, &callers, count, dice).await?;
        eprintln!("PostgreSQL allowed {allowed} of {count} operations");
        Ok(vec![queries, users, rights.shown()])
    }
}

/// Writes the project in all forms.
fn write_dumps(database: &ProjectDatabase, folder: &std::path::Path) -> Result<()> {
    std::fs::create_dir_all(folder)?;
    for form in [ProjectForm::Plain, ProjectForm::Custom, ProjectForm::Supabase] {
        for source in database.sources(form)? {
            let source = PathBuf::from(source);
            ensure!(source.is_file(), "{} is missing", source.display());
            std::fs::copy(&source, folder.join(source.file_name().unwrap_or_default()))?;
        }
    }
    Ok(())
}

/// Whether the command said that all is well.
fn ended(cluster: &Cluster, status: std::process::ExitStatus) -> MoveCheck {
    let mut check = MoveCheck::new("the command's end");
    check.add((!status.success()).then(|| format!("{status}\n{}", MoveRun::said(cluster))));
    check
}

fn time_table(project: &MovedProject<'_>, times: &[(String, Duration)]) -> ComparisonTable {
    let ProjectMoveArgs { rows, users, files, .. } = project.args;
    let [rows, users, files] = [rows, users, files].map(|number| thousands(*number as f64));
    let title = format!("A project of {rows} rows, {users} users and {files} files");
    let mut table = ComparisonTable::new(&title, &[" into an empty database", "seconds"]);
    for (name, took) in times {
        table.row(vec![name.clone(), format!("{:.1}", took.as_secs_f64())]);
        table.measured(serde_json::json!({ "name": name, "seconds": took.as_secs_f64() }));
    }
    table
}

fn check_table(checks: &[MoveCheck]) -> ComparisonTable {
    let mut table = ComparisonTable::new("What was compared", &[" what", "compared", "different"]);
    for check in checks {
        let numbers = [check.compared, check.different].map(|number| thousands(number as f64));
        table.row([check.name.clone()].into_iter().chain(numbers).collect());
    }
    table
}
