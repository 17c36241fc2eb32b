//! `aerodb move`: a whole project of another product becomes one of this cluster.
//!
//! `source` finds out what the project is, and `reader` reads it on a thread of its own. The report
//! (`report`, `cluster`) comes before anything is written. Then the project comes in an order in
//! which users never see half of it: collections that are closed to them, users, documents,
//! indexes, references, files, functions, SQL definitions (`sql_tables`), policies, and jobs last.
//!
//! Every record has its id from the source, so a move can be repeated at any time. What a document
//! was when it was moved is told by its revision (`ledger`).

mod account_guards;
mod auth_hooks;
mod cluster;
mod compare;
mod config;
mod definitions;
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
mod storage;
mod taken_ids;
#[cfg(test)]
mod test_project;
mod transfer;
mod users;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};

use aerodb_migration::postgres::AccessOptions;
use aerodb_migration::{CollectionPlan, NoteKind, PlanNote, ProjectPlan};
use serde_json::{Value, json};

use crate::shared::client::{ApiRequest, ClusterClient, Error};
use crate::shared::exit::UserError;
use crate::shared::keys::random_key;
use crate::shared::output::CommandOutput;
use crate::tools::commands::function::deploy_client;
use crate::tools::commands::sql_migration::record_source_history;
use crate::tools::import::stop_on_signal;
use crate::tools::postgres_rules::PostgresRules;
use crate::tools::supabase_config::{HookConfig, SupabaseConfig};
use account_guards::check_account_guards;
use cluster::{KnownCollections, PlanConflict};
use early_keys::EarlyKeys;
use functions::ProjectFunction;
use ledger::{EarlierMoves, MOVES, MoveLedger, SettledParts};
pub(crate) use options::MoveCommand;
use reader::{ProjectReader, unreadable};
use report::MoveReport;
use result::{MoveResult, USER_COUNTS};
use source::{ProjectSource, SourceOptions};
use sql_tables::{SqlMigration, SqlState};
use storage::ProjectStorage;
use taken_ids::{SourceReference, TakenIds};
use transfer::{MoveInterrupted, ProjectTransfer};
use verdict::MoveVerdict;

/// The guide for what comes after a move.
const GUIDE: &str = "docs/guides/migration.md, \"Connect the app\"";

/// Moves a project, after a report.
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
    let mut config = config::find_config(named, &searched, output)?;
    let functions = if command.is_whole() || named.is_some() {
        functions::find_functions(named, &beside, config.as_ref())?
    } else {
        Vec::new()
    };
    let enabled = functions.iter().filter(|function| function.is_enabled());
    let function_names: Vec<&str> = enabled.map(|function| function.name.as_str()).collect();
    let hooks = config.as_ref().filter(|_| command.is_whole());
    let hooks = hooks.map(|it| auth_hooks::list_hooks(it, &function_names)).unwrap_or_default();
    let found = if is_postgres { read_rules(&command).await } else { Ok(PostgresRules::Off) };
    // A report without a cluster assumes an empty one.
    let rules = found.as_ref().map_or(PostgresRules::Pending, |rules| *rules);
    output.hint("reading the project …");
    let lacks_files = source.lacks_file_content() && storage.is_none();
    let access = AccessOptions {
        exposed_schemas: command.expose_schema.clone(),
        configured_schemas: config.as_ref().and_then(|it| it.schemas.clone()),
        has_no_default_grants: config
            .as_ref()
            .is_some_and(|it| it.exposes_new_tables == Some(false)),
        has_postgres_rules: rules != PostgresRules::Off,
    };
    if let Some(schemas) = config.as_mut().and_then(|it| it.schemas.as_mut()) {
        schemas.extend_from_slice(&command.expose_schema);
    }
    let options = SourceOptions { access, confirms_emails: command.confirm_emails };
    let reader = ProjectReader::open(source, options).await?;
    // The plan without SQL, which is the fallback if the cluster refuses the SQL definitions.
    let mut native = reader.run(|project| project.plan()).await?.map_err(unreadable)?;
    complete_plan(&command, &mut native, lacks_files)?;
    auth_hooks::revise_notes(&hooks, &mut native.notes);
    let (absent, mut sql, mut with_sql) = (command.without.clone(), None, None);
    if command.is_whole() {
        match reader.run(move |project| project.plan_sql(&absent)).await? {
            Some(Ok(mut adoption)) => {
                let mut plan = std::mem::take(&mut adoption.plan);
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
        let notes = config::describe_config(config, client.as_ref(), rules, &native).await?;
        for plan in with_sql.iter_mut().chain([&mut native]) {
            plan.notes.extend_from_slice(&notes);
        }
    }
    if rules != PostgresRules::Off {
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
    let guarded = check_account_guards(&command, plan, sql.as_ref());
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
    };
    let mut project = ProjectMove {
        command: &command,
        config: config.as_ref(),
        rules,
        plan,
        native: &native,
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

/// Applies the command's options to a plan, and lists the policies of files as a collection's.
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

async fn read_rules(command: &MoveCommand) -> anyhow::Result<PostgresRules> {
    PostgresRules::read(&command.connect.client()?).await
}

/// What the cluster has of the plan, and the conflicts. The client retries only briefly, because
/// the cluster may not exist yet.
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

/// The command that goes on without a question, as it was written but for its secrets.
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

/// An argument without its token or password: the output may be kept in a log.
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

/// The end of a move: what to do next, or why it is not done.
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

/// What to do next, if anything of the project is here. What did not come may not matter to the
/// app.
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

/// What relates the documents of a project, one step after the other.
#[derive(Clone, Copy)]
enum RelationStep {
    Create,
    Wait,
    Refer,
}

/// A move after its report.
struct ProjectMove<'a> {
    command: &'a MoveCommand,
    config: Option<&'a SupabaseConfig>,
    /// As it was before this run.
    rules: PostgresRules,
    plan: &'a ProjectPlan,
    /// The plan that replaces `plan` if the cluster refuses the SQL definitions.
    native: &'a ProjectPlan,
    sql: Option<SqlMigration>,
    known: KnownCollections,
    transfer: ProjectTransfer,
}

impl ProjectMove<'_> {
    async fn run(
        &mut self,
        functions: &[ProjectFunction],
        hooks: &[HookConfig],
        storage: Option<&ProjectStorage>,
    ) -> anyhow::Result<()> {
        self.rules.enable(self.transfer.client(), self.transfer.output).await?;
        self.restrict_auth().await?;
        create_ledger(self.transfer.client()).await?;
        self.close_unguarded_sign_up().await?;
        let plan = self.plan;
        let missing = self.create_collections().await?;
        let is_there = |planned: &&CollectionPlan| !missing.contains(&planned.name);
        let collections: Vec<&CollectionPlan> = plan.collections.iter().filter(is_there).collect();
        if self.command.is_whole() {
            self.transfer.move_users(plan.users).await?;
        }
        let settled = self.move_documents(&collections).await?;
        let is_new = |one: &&&CollectionPlan| !settled[&one.name].all;
        let new: Vec<&CollectionPlan> = collections.iter().filter(is_new).copied().collect();
        let unrelated = self.relate(&new).await?;
        let ProjectTransfer { clients, result, .. } = &mut self.transfer;
        let times = files::create_buckets(&clients[0], &plan.buckets, result).await?;
        if !plan.buckets.is_empty() {
            self.transfer.move_files(&plan.buckets, &times, storage).await?;
        }
        let deploying = deploy_client(&self.command.connect)?;
        let (replaces, output) = (self.command.replace, self.transfer.output);
        let result = &mut self.transfer.result;
        functions::deploy_functions(functions, &deploying, replaces, output, result).await?;
        self.restrict_api().await?;
        self.record_history().await?;
        self.install_sql(&missing).await?;
        // A dump restores its default grants, and a refusal loses all triggers.
        self.restrict_api().await?;
        self.close_unguarded_sign_up().await?;
        check_account_guards(self.command, self.plan, self.sql.as_ref())?;
        let plan = self.plan;
        let collections: Vec<&CollectionPlan> = plan.collections.iter().filter(is_there).collect();
        self.set_policies(&collections, &settled, &unrelated).await?;
        if self.command.is_whole() {
            let ProjectTransfer { clients, result, .. } = &mut self.transfer;
            definitions::create_queries(&clients[0], &plan.queries, result).await?;
        }
        if let Some(sql) = &self.sql {
            let ProjectTransfer { clients, result, .. } = &mut self.transfer;
            sql.verify_keys(&clients[0], result).await?;
            sql.schedule_jobs(&clients[0], self.command.replace, result).await?;
        }
        let ProjectTransfer { clients, result, .. } = &mut self.transfer;
        auth_hooks::set_hooks(hooks, &clients[0], self.command.replace, result).await?;
        self.count(&collections).await
    }

    /// Keeps `aerodb migration up` from running the files that the source has applied.
    async fn record_history(&mut self) -> anyhow::Result<()> {
        let has_rules = self.rules != PostgresRules::Off;
        // A cluster that refuses the definitions may not support migrations either.
        let is_due = self.sql.as_ref().map_or(has_rules, |sql| {
            !matches!(sql.state, SqlState::Refused(_)) || (has_rules && !sql.is_outdated())
        });
        if !is_due {
            return Ok(());
        }
        let listed = self.transfer.reader.run(|project| project.list_applied_migrations()).await?;
        // An unreadable history is an unknown one.
        let versions = listed.unwrap_or_default();
        if versions.is_empty() {
            self.transfer.result.remark(
                "the source has no migration history: run `aerodb migration mark` before `aerodb \
                 migration up`",
            );
            if !has_rules {
                return Ok(());
            }
        }
        record_source_history(self.transfer.client(), versions, self.transfer.output).await
    }

    /// Turns the collections into SQL tables. If the cluster refuses that, the rest of the move
    /// follows the plan without SQL, whose policies do not rely on triggers.
    async fn install_sql(&mut self, missing: &BTreeSet<String>) -> anyhow::Result<()> {
        self.check_stop()?;
        let Some(sql) = &mut self.sql else { return Ok(()) };
        let is_pending = sql.state == SqlState::Pending;
        let ProjectTransfer { clients, result, .. } = &mut self.transfer;
        if is_pending {
            sql.install(&clients[0], missing).await?;
            if let SqlState::Refused(reason) = &sql.state {
                result.refuse("SQL tables, functions and triggers", reason);
                self.plan = self.native;
                return Ok(());
            }
        }
        sql.advance_sequences(&clients[0], result).await?;
        // Writing the rows again computes their generated columns. They are counted only once.
        let counted = result.records.len();
        let plans = self.plan.collections.iter().filter(|_| is_pending);
        let marked: Vec<_> = plans.filter_map(|planned| sql.mark_generated(planned)).collect();
        for planned in &marked {
            let revision = self.known.get(&planned.name).map(|known| known.created_revision());
            self.transfer
                .move_documents(planned, revision.unwrap_or_default(), false, None)
                .await?;
        }
        self.transfer.move_waiting().await?;
        self.transfer.result.records.truncate(counted);
        Ok(())
    }

    fn check_stop(&self) -> anyhow::Result<()> {
        match self.transfer.stop.is_cancelled() {
            true => Err(MoveInterrupted.into()),
            false => Ok(()),
        }
    }

    /// Creates the collections that are not there. Returns the names of those that cannot be.
    async fn create_collections(&mut self) -> anyhow::Result<BTreeSet<String>> {
        let (plan, mut missing) = (self.plan, BTreeSet::new());
        for planned in &plan.collections {
            if cluster::is_system(&planned.name) || self.known.contains_key(&planned.name) {
                continue;
            }
            self.check_stop()?;
            let ProjectTransfer { clients, result, .. } = &mut self.transfer;
            match definitions::create_collection(&clients[0], planned, result).await? {
                Some(created) => {
                    self.known.insert(planned.name.clone(), created);
                }
                None => {
                    missing.insert(planned.name.clone());
                }
            }
        }
        Ok(missing)
    }

    /// Brings all documents. Returns what earlier moves have set of each collection, which stays
    /// unless the user wants it replaced.
    async fn move_documents(
        &mut self,
        collections: &[&CollectionPlan],
    ) -> anyhow::Result<BTreeMap<String, SettledParts>> {
        self.find_taken_ids(collections).await?;
        let (mut settled, mut begins) = (BTreeMap::<String, SettledParts>::new(), BTreeMap::new());
        for planned in collections {
            let (revision, is_empty) = match self.known.get(&planned.name) {
                Some(known) => (known.created_revision(), known.documents == 0),
                None => (0, true),
            };
            let parts = match definitions::has_documents(planned) {
                true => {
                    let is_loaded =
                        |name: &str| cluster::is_system(name) || settled.contains_key(name);
                    let early = self.prepare_load(planned, is_empty, is_loaded).await?;
                    let marked = self.sql.as_ref().and_then(|sql| sql.mark_generated(planned));
                    let source = marked.as_ref().unwrap_or(*planned);
                    let moved =
                        self.transfer.move_documents(source, revision, is_empty, early.as_ref());
                    let (parts, greatest) = moved.await?;
                    if !parts.all && new_numbers::are_counted(planned) {
                        let counter = self.sql.as_ref().and_then(|sql| sql.find_counter(planned));
                        let begin =
                            new_numbers::choose_begin(greatest, counter, self.command.continue_ids);
                        let next =
                            new_numbers::begin(self.transfer.client(), planned, begin).await?;
                        let skips_ahead = begin > greatest.max(counter.map_or(0, |it| it.last));
                        if let Some(next) = next.filter(|_| skips_ahead) {
                            let names: &mut Vec<&str> = begins.entry(next).or_default();
                            names.push(&planned.name);
                        }
                    }
                    parts
                }
                false => {
                    let client = self.transfer.client();
                    EarlierMoves::read(client, &planned.name, revision).await?.settled
                }
            };
            let parts = if self.command.replace { SettledParts::default() } else { parts };
            settled.insert(planned.name.clone(), parts);
        }
        for (next, names) in begins {
            self.transfer.result.remark(format!(
                "{}: IDs of new documents start at {next}, so that they do not collide with \
                 source IDs in later migrations",
                names.join(", ")
            ));
        }
        self.transfer.move_waiting().await?;
        Ok(settled)
    }

    /// Does the work for a future SQL table that costs less before its rows than after them. An
    /// interrupted run can have left the same keys, so they are returned for any such table.
    async fn prepare_load(
        &self,
        planned: &CollectionPlan,
        is_empty: bool,
        is_loaded: impl Fn(&str) -> bool,
    ) -> anyhow::Result<Option<EarlyKeys>> {
        let sql = self.sql.as_ref().filter(|sql| sql.state == SqlState::Pending);
        let sql = sql.filter(|sql| sql.adoption.collections.contains(&planned.name));
        let Some(sql) = sql.filter(|_| !self.command.merge) else { return Ok(None) };
        let (client, keys) = (self.transfer.client(), EarlyKeys::select(planned, is_loaded));
        if let Some(keys) = keys.as_ref().filter(|_| is_empty) {
            keys.create(client).await?;
            // Otherwise the leader rewrites the counter for each row.
            let last = sql.find_counter(planned).map_or(0, |counter| counter.last);
            new_numbers::begin(client, planned, last).await?;
        }
        Ok(keys)
    }

    /// Looks which ids stand for documents that were made here, of all that others refer to.
    async fn find_taken_ids(&self, collections: &[&CollectionPlan]) -> anyhow::Result<()> {
        let references: Vec<SourceReference> =
            collections.iter().flat_map(|planned| SourceReference::all_of(planned)).collect();
        let referred: BTreeSet<&str> = references.iter().map(SourceReference::collection).collect();
        for name in referred {
            self.check_stop()?;
            self.transfer.taken.find(self.transfer.client(), name).await?;
        }
        Ok(())
    }

    /// Builds indexes, all at once, and then sets references. Returns the names of collections that
    /// lack some of them.
    async fn relate(
        &mut self,
        collections: &[&CollectionPlan],
    ) -> anyhow::Result<BTreeSet<String>> {
        let mut unrelated = BTreeSet::new();
        if collections.is_empty() {
            return Ok(unrelated);
        }
        self.transfer.output.hint("building indexes and references …");
        for step in [RelationStep::Create, RelationStep::Wait, RelationStep::Refer] {
            for planned in collections.iter().filter(|planned| definitions::has_documents(planned))
            {
                let ProjectTransfer { clients, result, stop, .. } = &mut self.transfer;
                let refused = result.refused_count;
                let client = &clients[0];
                let related = async {
                    match step {
                        RelationStep::Create => {
                            definitions::create_indexes(client, planned, result).await
                        }
                        RelationStep::Wait => {
                            definitions::wait_for_indexes(client, planned, result).await
                        }
                        RelationStep::Refer => {
                            definitions::set_references(client, planned, result).await
                        }
                    }
                };
                // Builds may take minutes, and go on in the cluster.
                tokio::select! {
                    related = related => related?,
                    () = stop.cancelled() => return Err(MoveInterrupted.into()),
                }
                if result.refused_count > refused {
                    unrelated.insert(planned.name.clone());
                }
            }
        }
        Ok(unrelated)
    }

    /// Opens the collections to users, now that all is there, unless an earlier move has done so:
    /// policies that were dropped since must not come back. `unrelated` ones are looked at again by
    /// the next move.
    async fn set_policies(
        &mut self,
        collections: &[&CollectionPlan],
        settled: &BTreeMap<String, SettledParts>,
        unrelated: &BTreeSet<String>,
    ) -> anyhow::Result<()> {
        for planned in collections {
            self.check_stop()?;
            let ProjectTransfer { clients, result, .. } = &mut self.transfer;
            let former = settled.get(&planned.name).copied().unwrap_or_default();
            let refused = result.refused_count;
            // With PostgreSQL's rules, the server can derive fewer policies than the plan has.
            let installed = self.sql.as_ref().filter(|sql| sql.state == SqlState::Installed);
            if installed.is_none_or(|sql| !sql.adoption.policy_owners.contains(&planned.name)) {
                if former.policies {
                    definitions::remark_policies(&clients[0], planned, result).await?;
                } else {
                    definitions::set_policies(&clients[0], planned, result).await?;
                }
            }
            let policies = result.refused_count == refused;
            let all = former.all || (policies && !unrelated.contains(&planned.name));
            let now = SettledParts { policies, all };
            if now != former {
                let revision = self.known.get(&planned.name).map(|known| known.created_revision());
                let mut ledger = MoveLedger::new(&planned.name, revision.unwrap_or_default());
                ledger.settle(&clients[0], now).await?;
            }
        }
        Ok(())
    }

    /// Counts the documents in the cluster, and compares all counts with those of the source.
    async fn count(&mut self, collections: &[&CollectionPlan]) -> anyhow::Result<()> {
        let mut found = BTreeMap::new();
        for planned in collections.iter().filter(|planned| definitions::has_documents(planned)) {
            let documents = cluster::documents(self.transfer.client(), &planned.name).await?;
            found.insert(planned.name.as_str(), documents);
        }
        for counts in &mut self.transfer.result.records {
            counts.cluster = found.get(counts.name.as_str()).copied();
        }
        let planned = collections.iter().map(|planned| (planned.name.as_str(), planned.documents));
        for (name, expected) in planned.chain([(USER_COUNTS, self.plan.users)]) {
            self.transfer.result.compare_counts(name, expected);
        }
        Ok(())
    }
}

/// Creates the collection that remembers moves.
async fn create_ledger(client: &ClusterClient) -> anyhow::Result<()> {
    let call = ApiRequest::post("/admin/collections")
        .json(&json!({ "name": MOVES }))?
        .idempotency_key(random_key());
    match client.send(&call).await {
        Ok(answer) => answer.json::<Value>().map(drop).map_err(Into::into),
        Err(Error::Problem(problem)) if problem.code() == "collection_exists" => Ok(()),
        Err(error) => Err(error.into()),
    }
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
