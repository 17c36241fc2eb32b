//! The command line: what there is, what it is called, and which function does it.

use std::future::Future;
use std::process::ExitCode;

use clap::{Arg, Args, Command, CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::server::{self, ServerArguments, logs, panics, quickstart, supervisor};
use crate::shared::client::Error;
use crate::shared::dev_project::DevProject;
use crate::shared::exit::{self, Exit, UserError};
use crate::shared::local_node::LOCAL_NODE_COMMAND;
use crate::shared::node_config::LogFormat;
use crate::shared::output::{self, CommandOutput, OutputFormat};
use crate::shared::{os, version};
use crate::tools::commands::{
    admin, api_key, audit, bulk, cert, cluster, collection, dashboard, db, explain, function,
    index, job, logs as node_logs, policy, project, query, rate_limit, snapshot, sql,
    sql_migration, test_db, transaction, types, vacuum,
};
use crate::tools::{
    backup, bench, export, fork, help, import, local, mcp, migration, supabase_names,
};

/// AeroDB: a replicated document database with auth, REST, storage, functions and realtime
#[derive(Debug, Parser)]
#[command(
    name = "aerodb",
    version = version::LINE.as_str(),
    propagate_version = true,
    subcommand_required = true,
    arg_required_else_help = true
)]
#[command(
    after_help = "Exit codes: 0 success, 1 operation failed, 2 invalid usage or configuration, \
                  3 cluster unavailable"
)]
pub(crate) struct AerodbCli {
    #[command(flatten)]
    global: GlobalArgs,
    #[command(subcommand)]
    command: AerodbCommand,
}

impl AerodbCli {
    /// The arguments of `aerodb server`, as its help lists them.
    pub(crate) fn server_arguments() -> Vec<Arg> {
        let command = Self::command();
        let own = command.find_subcommand("server").into_iter().flat_map(Command::get_arguments);
        own.chain(command.get_arguments()).cloned().collect()
    }
}

/// Options of every command.
#[derive(Debug, Args)]
#[command(next_help_heading = "Global")]
struct GlobalArgs {
    /// Output format
    #[arg(
        long,
        short,
        global = true,
        env = "AERODB_OUTPUT",
        value_enum,
        default_value = "table",
        value_name = "FORMAT"
    )]
    output: OutputFormat,
    /// Log filter, such as info or info,aerodb_raft=debug [default: info for servers, warn for
    /// other commands]
    #[arg(long, global = true, env = "AERODB_LOG", value_name = "FILTER")]
    log: Option<String>,
    /// Log format [default: human on a terminal, JSON otherwise]
    #[arg(long, global = true, env = "AERODB_LOG_FORMAT", value_enum, value_name = "FORMAT")]
    log_format: Option<LogFormat>,
}

#[derive(Debug, Subcommand)]
enum AerodbCommand {
    /// Run the project on this machine, and apply its files whenever you save
    Start(local::StartCommand),
    /// Stop the project that `aerodb start` runs
    Stop(local::StopCommand),
    /// Show the URLs and keys of the project that `aerodb start` runs
    Status(local::StatusCommand),
    /// Preview and apply the project's SQL, settings and functions to a cluster
    Deploy(project::DeployCommand),
    /// Report all SQL of a Supabase project that would not run, without a cluster
    Check(sql_migration::CheckCommand),
    /// Run the node of a local project (used internally by `aerodb start`)
    #[command(name = LOCAL_NODE_COMMAND, hide = true)]
    LocalNode,
    /// Start a three-node cluster with sample data in the background
    Quickstart(quickstart::QuickstartCommand),
    /// Create a project directory
    Init(project::InitCommand),
    /// Run a single node for experiments, tests or a fork of a cluster
    Dev(server::DevCommand),
    /// Run one node of a cluster
    Server(Box<server::ServerCommand>),
    /// Run a local cluster, or inspect and manage a cluster
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Print a one-time sign-in link for the dashboard
    Dashboard(dashboard::DashboardCommand),
    /// Create and inspect node certificates for mutual TLS
    #[command(subcommand)]
    Cert(cert::CertCommand),
    /// List, create, update, describe and drop collections
    #[command(subcommand)]
    Collection(collection::CollectionCommand),
    /// List, create and drop the indexes of a collection
    #[command(subcommand)]
    Index(index::IndexCommand),
    /// Manage and test row-level security (RLS) policies
    #[command(subcommand)]
    Policy(policy::PolicyCommand),
    /// List, set and delete rate limit rules
    #[command(subcommand)]
    RateLimit(rate_limit::RateLimitCommand),
    /// Manage a cluster's project configuration as files
    #[command(subcommand)]
    Project(project::ProjectCommand),
    /// Query, count and aggregate documents
    Query(query::QueryCommand),
    /// Show a query's execution plan and the indexes it uses
    Explain(explain::ExplainCommand),
    /// Update all documents that match a filter
    Update(bulk::UpdateCommand),
    /// Delete all documents that match a filter
    Delete(bulk::DeleteCommand),
    /// Write several documents atomically
    Transaction(transaction::TransactionCommand),
    /// Run SQL statements, and define tables, functions and triggers
    Sql(sql::SqlCommand),
    /// Apply a directory of SQL migrations, and resume or revert one that failed
    #[command(subcommand)]
    Migration(sql_migration::MigrationCommand),
    /// Inspect, dump, compare and reset the database
    #[command(subcommand)]
    Db(db::DbCommand),
    /// Run database tests
    #[command(subcommand)]
    Test(test_db::TestCommand),
    /// Generate type definitions from collection schemas and SQL definitions
    #[command(subcommand)]
    Gen(types::GenCommand),
    /// Run a Model Context Protocol (MCP) server for coding agents
    Mcp(mcp::McpCommand),
    /// Manage admin accounts and rotate keys
    #[command(subcommand)]
    Admin(admin::AdminCommand),
    /// Create, list and revoke API keys
    #[command(subcommand)]
    ApiKey(api_key::ApiKeyCommand),
    /// List and verify audit log entries
    #[command(subcommand)]
    Audit(audit::AuditCommand),
    /// Create, deploy, invoke and monitor functions
    #[command(subcommand)]
    Function(function::FunctionCommand),
    /// Set, list and remove the secrets of all functions
    #[command(subcommand)]
    Secrets(function::secrets::SecretsCommand),
    /// Schedule, list and cancel delayed jobs
    #[command(subcommand)]
    Job(job::JobCommand),
    /// Compile a WebAssembly component (used internally by nodes)
    #[command(name = server::COMPILE, hide = true)]
    CompileFunction(function::CompileCommand),
    /// Search the request logs, server logs and events of all nodes
    Logs(node_logs::LogsCommand),
    /// Import a JSON or CSV file into a collection
    Import(import::ImportCommand),
    /// Migrate a project from Supabase, PostgreSQL, PocketBase or MongoDB
    Move(migration::MoveCommand),
    /// Export a collection to a JSON or CSV file
    Export(export::ExportCommand),
    /// Create, schedule, verify and restore backups
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Create, compare and restore snapshots
    #[command(subcommand)]
    Snapshot(snapshot::SnapshotCommand),
    /// Erase deleted data and dropped columns from the files of every node
    Vacuum(vacuum::VacuumCommand),
    /// Verify a backup (used internally by nodes)
    #[command(name = server::PROVE, hide = true)]
    ProveBackup,
    /// Run a load test against a cluster
    Bench(bench::BenchCommand),
    /// Print a shell completion script
    Completions {
        /// Shell to generate completions for
        #[arg(value_enum)]
        shell: clap_complete::Shell,
    },
    /// Print version information
    Version,
}

#[derive(Debug, Subcommand)]
enum ClusterCommand {
    /// Write the certificates, keys and configuration for the hosts of a new cluster
    Init(server::ClusterInitCommand),
    /// Run a local multi-process cluster until Ctrl-C
    Up(supervisor::UpCommand),
    #[command(flatten)]
    Client(cluster::ClusterClientCommand),
}

/// Reads the command line, does what it says, and tells how that went.
pub(crate) fn main() -> ExitCode {
    let matches = match help::group_commands(AerodbCli::command()).try_get_matches() {
        Ok(matches) => matches,
        Err(error) => {
            let Some(equivalent) = supabase_names::find_equivalent(&error) else {
                output::exit_with_usage(&error)
            };
            report(&equivalent.into(), CommandOutput::new(OutputFormat::Table));
            return (Exit::Usage as u8).into();
        }
    };
    let cli = AerodbCli::from_arg_matches(&matches)
        .unwrap_or_else(|error| output::exit_with_usage(&error));
    let output = CommandOutput::new(cli.global.output);
    let is_node = matches!(
        cli.command,
        AerodbCommand::Server(_) | AerodbCommand::Dev(_) | AerodbCommand::LocalNode
    );
    let arguments = match matches.subcommand() {
        Some((_, matches)) if is_node => {
            ServerArguments::new(AerodbCli::server_arguments(), matches)
        }
        _ => ServerArguments::default(),
    };
    let code = match run(cli, &arguments, output) {
        Ok(()) => 0,
        Err(error) if output::is_closed_pipe(&error) => 0,
        Err(error) => {
            report(&error, output);
            exit::code_of(&error) as u8
        }
    };
    if is_node {
        os::end_process(code);
    }
    code.into()
}

fn run(cli: AerodbCli, arguments: &ServerArguments, output: CommandOutput) -> anyhow::Result<()> {
    let GlobalArgs { log, log_format, .. } = cli.global;
    if output.is_env() && !matches!(cli.command, AerodbCommand::Status(_)) {
        return Err(UserError::usage("only `aerodb status` supports --output env").into());
    }
    match cli.command {
        // A node uses all the cores there are, and starts its own logging once its configuration is
        // read.
        AerodbCommand::Server(command) => {
            on_all_cores(server::server(*command, log, log_format, arguments, output))
        }
        AerodbCommand::Dev(command) if command.fork.from.is_some() => {
            let origins = command.cors_origins.unwrap_or_default();
            on_one_core(fork::serve(&command.fork, command.http_port, &origins, output))
        }
        AerodbCommand::LocalNode => on_all_cores(server::run_local_node(output)),
        // These run their node as a child process, which gets the log settings.
        AerodbCommand::Start(command) => {
            panics::exit_on_panic();
            on_one_core(local::start(command, log, log_format, output))
        }
        AerodbCommand::Dev(command) if command.ephemeral => {
            panics::exit_on_panic();
            let options = local::LocalOptions {
                skips_seed: command.no_seed,
                origins: command.cors_origins.unwrap_or_default(),
                private_networks: command.private_networks.unwrap_or_default(),
                log,
                log_format,
                ..local::LocalOptions::default()
            };
            on_one_core(local::run_ephemeral(command.project, options, output))
        }
        AerodbCommand::Dev(command) => {
            let opened = command.open_project()?;
            if let Some(watched) = opened.clone() {
                spawn_project_watcher(watched, output)?;
            }
            on_all_cores(server::dev(command, opened, log, log_format, arguments))
        }
        command => {
            panics::exit_on_panic();
            logs::start(log.as_deref().unwrap_or("warn"), log_format.unwrap_or_default())?;
            client(command, output)
        }
    }
}

/// The watcher is a client of the node. It has its own thread, because prompts block.
fn spawn_project_watcher(watched: DevProject, output: CommandOutput) -> std::io::Result<()> {
    let watch = move || {
        if let Err(error) = on_one_core(project::watch_project(watched, output)) {
            report(&error, output);
            // A node that ignores its project would mislead. Acknowledged writes are durable.
            os::end_process(exit::code_of(&error) as u8);
        }
    };
    std::thread::Builder::new().name("project-watcher".to_owned()).spawn(watch).map(drop)
}

/// Everything that is not a server runs on one thread, and leaves the others to the cluster that it
/// talks to.
fn client(command: AerodbCommand, output: CommandOutput) -> anyhow::Result<()> {
    match command {
        AerodbCommand::Cluster(ClusterCommand::Init(command)) => {
            server::init_cluster(&command, output)
        }
        AerodbCommand::Cluster(ClusterCommand::Up(command)) => {
            on_one_core(supervisor::up(command, output))
        }
        AerodbCommand::Cluster(ClusterCommand::Client(command)) => {
            on_one_core(cluster::run(command, output))
        }
        AerodbCommand::Stop(command) => on_one_core(local::stop(command, output)),
        AerodbCommand::Status(command) => on_one_core(local::status(command, output)),
        AerodbCommand::Deploy(command) => on_one_core(project::deploy(command, output)),
        AerodbCommand::Check(command) => {
            on_one_core(sql_migration::check_project(&command, output))
        }
        AerodbCommand::Quickstart(command) => on_one_core(quickstart::run(command, output)),
        AerodbCommand::Dashboard(command) => on_one_core(dashboard::run(command, output)),
        AerodbCommand::Cert(command) => cert::run(command, output),
        AerodbCommand::Collection(command) => on_one_core(collection::run(command, output)),
        AerodbCommand::Index(command) => on_one_core(index::run(command, output)),
        AerodbCommand::Policy(command) => on_one_core(policy::run(command, output)),
        AerodbCommand::RateLimit(command) => on_one_core(rate_limit::run(command, output)),
        AerodbCommand::Project(command) => on_one_core(project::run(command, output)),
        AerodbCommand::Init(command) => project::init_project(&command, output),
        AerodbCommand::Query(command) => on_one_core(query::run(command, output)),
        AerodbCommand::Explain(command) => on_one_core(explain::run(command, output)),
        AerodbCommand::Update(command) => on_one_core(bulk::update(command, output)),
        AerodbCommand::Delete(command) => on_one_core(bulk::delete(command, output)),
        AerodbCommand::Transaction(command) => on_one_core(transaction::run(command, output)),
        AerodbCommand::Sql(command) => on_one_core(sql::run(command, output)),
        AerodbCommand::Migration(command) => on_one_core(sql_migration::run(command, output)),
        AerodbCommand::Db(command) => on_one_core(db::run(command, output)),
        AerodbCommand::Test(command) => on_one_core(test_db::run(command, output)),
        AerodbCommand::Gen(types::GenCommand::Types(command)) => {
            on_one_core(types::run(command, output))
        }
        AerodbCommand::Mcp(command) => on_one_core(mcp::run(command)),
        AerodbCommand::Admin(command) => on_one_core(admin::run(command, output)),
        AerodbCommand::ApiKey(command) => on_one_core(api_key::run(command, output)),
        AerodbCommand::Audit(command) => on_one_core(audit::run(command, output)),
        AerodbCommand::Snapshot(command) => on_one_core(snapshot::run(command, output)),
        AerodbCommand::Vacuum(command) => on_one_core(vacuum::run(command, output)),
        AerodbCommand::Function(command) => on_one_core(function::run(command, output)),
        AerodbCommand::Secrets(command) => on_one_core(function::secrets::run(command, output)),
        AerodbCommand::Job(command) => on_one_core(job::run(command, output)),
        AerodbCommand::CompileFunction(command) => function::compile(&command, output),
        AerodbCommand::Logs(command) => on_one_core(node_logs::run(command, output)),
        AerodbCommand::Import(command) => on_one_core(import::run(command, output)),
        AerodbCommand::Move(command) => on_one_core(migration::run(command, output)),
        AerodbCommand::Export(command) => on_one_core(export::run(command, output)),
        AerodbCommand::Backup(command) => on_one_core(backup::run(command, output)),
        AerodbCommand::ProveBackup => on_one_core(backup::prove()),
        AerodbCommand::Bench(command) => bench::run(command, output),
        AerodbCommand::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut AerodbCli::command(), "aerodb", &mut script);
            Ok(output.line(String::from_utf8_lossy(&script).trim_end())?)
        }
        AerodbCommand::Version => version::run(output),
        AerodbCommand::Server(_)
        | AerodbCommand::Dev(_)
        | AerodbCommand::Start(_)
        | AerodbCommand::LocalNode => {
            anyhow::bail!("a server command cannot run as a client command")
        }
    }
}

fn on_all_cores(work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    // A handler with a large body moves its worker to another thread, and the allocator keeps
    // several MiB for each thread until it exits. Idle threads take jobs in turn, so with the
    // default of 10 seconds even light traffic keeps them all alive.
    const THREAD_IDLE_MAX: std::time::Duration = std::time::Duration::from_millis(50);
    // Tokio's default, which statements in `pg_sleep` must not use up.
    const WORKING_THREADS_MAX: usize = 512;
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.max_blocking_threads(WORKING_THREADS_MAX + aerodb_raft::SLEEPING_REQUESTS_MAX);
    builder.thread_stack_size(aerodb_engine::sql::interpreter::SQL_THREAD_STACK_BYTES);
    builder.thread_keep_alive(THREAD_IDLE_MAX).enable_all().build()?.block_on(work)
}

fn on_one_core(work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work)
}

fn report(error: &anyhow::Error, output: CommandOutput) {
    if !output.is_json() {
        output.note(format!("error: {error:#}"));
        return;
    }
    let mut value = serde_json::json!({
        "error": format!("{error:#}"),
        "exit_code": exit::code_of(error) as u8,
        "unavailable": exit::code_of(error) == Exit::Unavailable,
    });
    if let Some(problem) = error.downcast_ref::<Error>().and_then(Error::problem) {
        value["status"] = problem.status.into();
        value["code"] = problem.code().into();
        value["problem"] = problem.body.clone();
    }
    output.note(value);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        AerodbCli::command().debug_assert();
    }

    #[test]
    fn every_command_is_in_one_group_of_the_help() {
        let text = help::group_commands(AerodbCli::command()).render_help().to_string();
        for command in AerodbCli::command().get_subcommands().filter(|it| !it.is_hide_set()) {
            let name = command.get_name();
            assert_eq!(text.matches(&format!("\n  {name} ")).count(), 1, "{name}");
        }
    }

    #[test]
    fn every_long_flag_has_a_help_text() {
        fn check(command: &clap::Command, path: &str) {
            for argument in command.get_arguments() {
                assert!(argument.get_help().is_some(), "{path} {} has no help", argument.get_id());
            }
            for sub in command.get_subcommands() {
                check(sub, &format!("{path} {}", sub.get_name()));
            }
        }
        check(&AerodbCli::command(), "aerodb");
    }
}
