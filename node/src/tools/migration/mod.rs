//! `aerodb move`: migrates a PostgreSQL, Supabase, PocketBase or MongoDB project into a cluster.
//!
//! `source` detects the kind of project, and `reader` reads it on a dedicated thread. A report
//! (`report`, `cluster`) is printed before anything is written. `steps` then writes the project in
//! an order that hides partial data from users: collections without policies, users, documents,
//! indexes, references, files, functions, SQL definitions (`sql_tables`), policies, and jobs.
//!
//! Records keep their source IDs, so the command can be run again at any time. The `ledger` lets a
//! later run detect which documents were changed in the cluster.

mod account_guards;
mod auth_hooks;
mod cluster;
mod compare;
mod config;
mod definitions;
mod deletions;
mod documents;
mod early_keys;
mod files;
mod functions;
mod ledger;
mod new_numbers;
mod options;
mod reader;
mod report;
mod result;
mod source;
mod sql_tables;
mod steps;
mod storage;
mod taken_ids;
#[cfg(test)]
mod test_project;
mod transfer;
mod users;
mod verdict;

use std::collections::BTreeSet;

use aerodb_migration::postgres::AccessOptions;
use aerodb_migration::{CollectionPlan, NoteKind, PlanNote, ProjectPlan};
use serde_json::json;

use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::tools::import::stop_on_signal;
use crate::tools::supabase_config::{DeploymentStage, SupabaseConfig};
use account_guards::check_account_guards;
use cluster::{KnownCollections, PlanConflict};
pub(crate) use options::MoveCommand;
use reader::{ProjectReader, unreadable};
use report::MoveReport;
use result::MoveResult;
use source::{ProjectSource, SourceOptions};
use sql_tables::{SqlMigration, SqlState};
use storage::ProjectStorage;
use taken_ids::TakenIds;
use transfer::{MoveInterrupted, ProjectTransfer};
use verdict::MoveVerdict;

/// The guide to the steps after a migration.
const GUIDE: &str = "docs/guides/migration.md, \"Connect the app\"";

/// Plans the migration and prints its report, then runs it if the user confirms.
pub(crate) async fn run(command: MoveCommand, output: CommandOutput) -> anyhow::Result<()> {
    let source = ProjectSource::find(&command.sources)?;
    if command.confirm_emails && !matches!(source, ProjectSource::PocketBase(_)) {
        let error = UserError::usage("--confirm-emails applies only to PocketBase projects");
        return Err(error.remedy("remove the option").into());
    }
    let storage = command.storage.as_deref().map(ProjectStorage::parse).transpose()?;
    let is_postgres =
        matches!(source, ProjectSource::PostgresDump(_) | ProjectSource::PostgresDatabase(_));
    let (named, beside) = (command.functions.as_deref(), source.folders());
    let working = std::env::current_dir().ok().filter(|_| is_postgres);
    let searched: Vec<_> = beside.iter().cloned().chain(working).collect();
    let found = if is_postgres { read_stage(&command).await } else { Ok(DeploymentStage::Later) };
    let mut config = match config::find_config(named, &searched, output)? {
        Some(config) if found.is_ok() => {
            Some(config.select_remote(&command.remote, &command.connect.client()?, output).await?)
        }
        config => config,
    };
    let functions = if command.is_whole() || named.is_some() {
        functions::find_functions(named, &beside, config.as_ref())?
    } else {
        Vec::new()
    };
    let enabled = functions.iter().filter(|function| function.is_enabled());
    let function_names: Vec<&str> = enabled.map(|function| function.name.as_str()).collect();
    let hooks = config.as_ref().filter(|_| command.is_whole());
    let hooks = hooks.map(|it| auth_hooks::list_hooks(it, &function_names)).unwrap_or_default();
    // A report without a cluster assumes an empty one.
    let stage = found.as_ref().map_or(DeploymentStage::First, |stage| *stage);
    if config.is_none() && stage == DeploymentStage::First {
        // An empty file stands for Supabase's defaults.
        config = SupabaseConfig::parse("", Default::default()).ok();
    }
    output.hint("reading the project …");
    let lacks_files = source.lacks_file_content() && storage.is_none();
    let access = AccessOptions {
        exposed_schemas: command.expose_schema.clone(),
        configured_schemas: config.as_ref().and_then(|it| it.schemas.clone()),
        has_no_default_grants: config
            .as_ref()
            .is_some_and(|it| it.exposes_new_tables == Some(false)),
    };
    if let Some(schemas) = config.as_mut().and_then(|it| it.schemas.as_mut()) {
        schemas.extend_from_slice(&command.expose_schema);
    }
    let options = SourceOptions { access, confirms_emails: command.confirm_emails };
    let reader = ProjectReader::open(source, options).await?;
    // The plan without SQL, which is the fallback if the cluster refuses the SQL definitions.
    let mut native = reader.run(|project| project.plan()).await?.map_err(unreadable)?;
    let mut source_collections: BTreeSet<_> =
        native.collections.iter().map(|it| it.name.clone()).collect();
    complete_plan(&command, &mut native, lacks_files)?;
    auth_hooks::revise_notes(&hooks, &mut native.notes);
    let (absent, mut sql, mut with_sql) = (command.without.clone(), None, None);
    if command.is_whole() {
        match reader.run(move |project| project.plan_sql(&absent)).await? {
            Some(Ok(mut adoption)) => {
                let mut plan = std::mem::take(&mut adoption.plan);
                source_collections.extend(plan.collections.iter().map(|it| it.name.clone()));
                complete_plan(&command, &mut plan, lacks_files)?;
                auth_hooks::revise_notes(&hooks, &mut plan.notes);
                (sql, with_sql) = (Some(SqlMigration::new(adoption)), Some(plan));
            }
            Some(Err(reason)) => native.notes.insert(0, sql_tables::describe_refusal(&reason)),
            None => {}
        }
    }
    // The report is useful without a cluster, too.
    let looked = match found {
        Ok(_) => look(&command, &native, sql.as_mut()).await,
        Err(error) => Err(error),
    };
    let ((known, conflicts), unreachable) = match looked {
        Ok(found) => (found, None),
        Err(error) if !command.yes => (Default::default(), Some(error)),
        Err(error) => return Err(error),
    };
    if let Some(sql) = sql.as_ref().filter(|sql| matches!(sql.state, SqlState::Refused(_))) {
        sql.adapt_fallback(&mut native);
        with_sql = None;
    }
    if let Some(config) = &config {
        let client = unreachable.is_none().then(|| command.connect.client()).transpose()?;
        let notes = config::describe_config(config, client.as_ref(), stage, &native).await?;
        for plan in with_sql.iter_mut().chain([&mut native]) {
            plan.notes.extend_from_slice(&notes);
        }
    }
    if is_postgres {
        for plan in with_sql.iter_mut().chain([&mut native]) {
            plan.notes.push(config::describe_unknown_settings());
        }
    }
    let is_partial = !command.is_whole() || !command.without.is_empty();
    let judge = |plan: &ProjectPlan| {
        is_postgres.then(|| MoveVerdict::of_plan(plan, &conflicts, is_partial))
    };
    let plan = with_sql.as_ref().unwrap_or(&native);
    let mut report =
        MoveReport { plan, conflicts: &conflicts, functions: function_names, verdict: judge(plan) };
    if !output.is_json() {
        output.line(report.text())?;
    }
    if let Some(error) = &unreachable {
        output.hint(format!("\nCould not check the cluster for existing data: {error:#}"));
    }
    let guarded = check_account_guards(&command, plan, sql.as_ref())
        .and_then(|()| config.iter().try_for_each(SupabaseConfig::check_enforceable));
    let blocks = conflicts.iter().any(|conflict| conflict.blocks);
    let may_ask = !command.report && !blocks && !output.is_json() && unreachable.is_none();
    let goes_on = command.yes || (may_ask && output.confirm("\nMigrate the project?")?);
    if !goes_on {
        if let Err(error) = &guarded {
            output.note(format!("warning: {error}"));
        }
        let next = (!blocks).then(next_command);
        if output.is_json() {
            output.json(&json!({ "report": report, "next": next, "result": null }))?;
        }
        output.hint(match &next {
            Some(next) => format!("\nNothing was written. To migrate the project: {next}"),
            None => {
                "\nNothing was written. Resolve the conflicts with existing data first.".to_owned()
            }
        });
        return Ok(());
    }
    if blocks {
        return Err(blocked(&conflicts).into());
    }
    guarded?;
    let transfer = ProjectTransfer {
        reader,
        clients: command.connect.patient_clients()?,
        replaces: command.replace,
        stop: stop_on_signal(output),
        output,
        result: MoveResult::default(),
        waiting: Vec::new(),
        waiting_bytes: 0,
        taken: TakenIds::default(),
        absent: Vec::new(),
    };
    let mut project = ProjectMove {
        command: &command,
        config: config.as_ref(),
        stage,
        is_postgres,
        plan,
        native: &native,
        source_collections,
        sql,
        known,
        transfer,
    };
    let done = project.run(&functions, &hooks, storage.as_ref()).await;
    let announced = report.verdict.as_ref().map(MoveVerdict::text);
    (report.plan, report.verdict) = (project.plan, judge(project.plan));
    let mut result = project.transfer.result;
    if let Some(verdict) = &mut report.verdict {
        verdict.add_result(&result, done.is_ok());
    }
    let error = match done {
        Ok(()) => None,
        Err(error) if error.is::<MoveInterrupted>() => {
            result.is_interrupted = true;
            None
        }
        Err(error) => Some(error),
    };
    if output.is_json() {
        output.json(&json!({ "report": report, "next": null, "result": result }))?;
    } else {
        output.line(format!("\n{}", result.text()))?;
        let verdict = report.verdict.as_ref().map(MoveVerdict::text);
        if let Some(verdict) = verdict.filter(|verdict| announced.as_ref() != Some(verdict)) {
            output.line(format!("\n{verdict}"))?;
        }
    }
    finish(&result, error, &command, output)
}

/// Applies the command's options to a plan, and adds its file policies as the `_objects`
/// collection.
fn complete_plan(
    command: &MoveCommand,
    plan: &mut ProjectPlan,
    lacks_files: bool,
) -> Result<(), UserError> {
    command.select(plan)?;
    if lacks_files && plan.buckets.iter().any(|bucket| bucket.files != Some(0)) {
        let note = PlanNote::new(NoteKind::Missing, "files", "the source contains only file names");
        plan.notes.push(note.advise("add --storage with the URL of the project's S3 endpoint"));
    }
    if command.is_whole() && !plan.file_policies.is_empty() {
        plan.collections.push(CollectionPlan {
            name: "_objects".to_owned(),
            source: "storage.objects".to_owned(),
            policies: std::mem::take(&mut plan.file_policies),
            notes: std::mem::take(&mut plan.file_notes),
            ..CollectionPlan::default()
        });
    }
    plan.notes.append(&mut plan.file_notes);
    Ok(())
}

async fn read_stage(command: &MoveCommand) -> anyhow::Result<DeploymentStage> {
    Ok(DeploymentStage::read(&command.connect.client()?).await?)
}

/// Fetches the existing collections and their conflicts with the plan. The client retries only
/// briefly, because the cluster may not exist yet.
async fn look(
    command: &MoveCommand,
    plan: &ProjectPlan,
    sql: Option<&mut SqlMigration>,
) -> anyhow::Result<(KnownCollections, Vec<PlanConflict>)> {
    let client = command.connect.client()?;
    let known = cluster::known_collections(&client, plan).await?;
    let mut conflicts = cluster::conflicts(plan, &known, command.merge);
    if let Some(sql) = sql {
        sql.check(&client, &mut conflicts).await?;
    }
    Ok((known, conflicts))
}

fn blocked(conflicts: &[PlanConflict]) -> UserError {
    let blocking: Vec<&PlanConflict> = conflicts.iter().filter(|one| one.blocks).collect();
    let names: Vec<&str> = blocking.iter().map(|one| one.name.as_str()).collect();
    let advice: Vec<&str> = blocking.iter().map(|one| one.advice.as_str()).collect();
    UserError::failed(format!("the cluster has conflicting data in {}", names.join(", ")))
        .why("nothing was written")
        .remedy(advice.join("\n       "))
}

/// The current command line with `--yes` added and secrets redacted.
fn next_command() -> String {
    let arguments = std::env::args_os().skip(1);
    command_text(arguments.map(|argument| argument.to_string_lossy().into_owned()))
}

fn command_text(arguments: impl Iterator<Item = String>) -> String {
    let mut is_token = false;
    let shown = arguments.filter(|argument| argument != "--report").map(|argument| {
        let shown = match is_token {
            true => "TOKEN".to_owned(),
            false => without_secrets(&argument),
        };
        is_token = argument == "--token";
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:=@,%+".contains(&byte);
        match !shown.is_empty() && shown.bytes().all(is_plain) {
            true => shown,
            false => format!("'{}'", shown.replace('\'', r"'\''")),
        }
    });
    format!("aerodb {} --yes", shown.collect::<Vec<_>>().join(" "))
}

/// Redacts a token or password in an argument, because the output may be logged.
fn without_secrets(argument: &str) -> String {
    if argument.starts_with("--token=") {
        return "--token=TOKEN".to_owned();
    }
    let Some((scheme, rest)) = argument.split_once("://") else { return argument.to_owned() };
    let hidden = || {
        let (user, host) = rest.rsplit_once('@')?;
        let (name, _) = user.split_once(':')?;
        Some(format!("{name}:PASSWORD@{host}"))
    };
    let rest = hidden().unwrap_or_else(|| rest.to_owned());
    let parameters = rest.split('&').map(|part| match part.split_once("password=") {
        Some((before, _)) => format!("{before}password=PASSWORD"),
        None => part.to_owned(),
    });
    format!("{scheme}://{}", parameters.collect::<Vec<_>>().join("&"))
}

/// Prints the next steps, and fails if the migration is incomplete.
fn finish(
    result: &MoveResult,
    error: Option<anyhow::Error>,
    command: &MoveCommand,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let again = "run the same command again to resume";
    if let Some(error) = error {
        output.hint(format!("\nThe migration is incomplete: {again}."));
        return Err(error);
    }
    if result.is_interrupted {
        return Err(UserError::failed("the migration was interrupted").remedy(again).into());
    }
    let url = command.connect.client()?.urls().first().cloned().unwrap_or_default();
    if let Some(next) = next_steps(result, &url) {
        output.hint(next);
    }
    if result.refused_count > 0 {
        let count = crate::shared::units::plural(result.refused_count, "item");
        return Err(UserError::failed(format!(
            "{count} could not be migrated; everything else was migrated"
        ))
        .remedy("fix the listed problems, then run the same command again")
        .into());
    }
    Ok(())
}

/// The next steps, unless everything failed. They also follow a partial failure, because the app
/// may not need the rejected items.
fn next_steps(result: &MoveResult, url: &str) -> Option<String> {
    let what = match (result.has_moved(), result.refused_count) {
        (false, 1..) => return None,
        (true, 1..) => "The migrated data is ready",
        (_, 0) => "Migration complete",
    };
    Some(format!(
        "
{what}. Next:
  aerodb api-key create app --kind publishable     create a key for the app
  createClient(\"{url}\", KEY)     connect the app
  For the remaining steps, see {GUIDE}
Run the same command again to copy later changes from the source."
    ))
}

/// A confirmed migration in progress.
struct ProjectMove<'a> {
    command: &'a MoveCommand,
    config: Option<&'a SupabaseConfig>,
    /// As it was before this run.
    stage: DeploymentStage,
    /// Whether the source is a PostgreSQL database, dump or directory of migrations.
    is_postgres: bool,
    plan: &'a ProjectPlan,
    /// The plan that replaces `plan` if the cluster refuses the SQL definitions.
    native: &'a ProjectPlan,
    /// All collections of the source, including those that `--without` leaves out.
    source_collections: BTreeSet<String>,
    sql: Option<SqlMigration>,
    known: KnownCollections,
    transfer: ProjectTransfer,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_steps_follow_whatever_has_come() {
        let check = |created: u64, refused_count: u64, expected: bool| {
            let counts = result::RecordCounts { created, ..result::RecordCounts::default() };
            let result =
                MoveResult { records: vec![counts], refused_count, ..MoveResult::default() };
            assert_eq!(next_steps(&result, "http://node").is_some(), expected);
        };
        check(0, 0, true);
        check(7, 0, true);
        check(7, 3, true);
        check(0, 3, false);
    }

    #[test]
    fn next_command_has_no_secrets() {
        let check = |arguments: &[&str], expected: &str| {
            let arguments = arguments.iter().map(|argument| (*argument).to_owned());
            assert_eq!(command_text(arguments), format!("aerodb move {expected} --yes"));
        };
        check(&["move", "dump.sql", "--report"], "dump.sql");
        check(&["move", "it's"], r"'it'\''s'");
        check(
            &["move", "a", "--token", "s3cret", "b", "--token=s3cret"],
            "a --token TOKEN b --token=TOKEN",
        );
        let address = "postgres://ada:PASSWORD@db:5432/app";
        check(&["move", "postgres://ada:s3:cr@t@db:5432/app"], address);
        check(&["move", "postgres://db/app"], "postgres://db/app");
        check(
            &["move", "postgres://db/app?user=ada&password=s3cret&sslmode=require"],
            "'postgres://db/app?user=ada&password=PASSWORD&sslmode=require'",
        );
    }
}
