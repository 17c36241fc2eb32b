//! The steps that write a project to the cluster, in order.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_migration::CollectionPlan;
use serde_json::{Value, json};

use super::account_guards::check_account_guards;
use super::early_keys::EarlyKeys;
use super::functions::{self, ProjectFunction};
use super::ledger::{EarlierMoves, MOVES, MoveLedger, SettledParts};
use super::result::{MoveResult, USER_COUNTS};
use super::sql_tables::{SqlMigration, SqlState};
use super::storage::ProjectStorage;
use super::taken_ids::SourceReference;
use super::transfer::{MoveInterrupted, ProjectTransfer};
use super::{ProjectMove, auth_hooks, cluster, definitions, files, new_numbers};
use crate::shared::client::{ApiRequest, ClusterClient, Error};
use crate::shared::keys::random_key;
use crate::tools::commands::function::deploy_client;
use crate::tools::commands::sql_migration::record_source_history;
use crate::tools::supabase_config::{DeploymentStage, HookConfig};

/// The phases of building indexes and references. Each runs for all collections before the next
/// starts.
#[derive(Clone, Copy)]
enum RelationStep {
    Create,
    Wait,
    Refer,
}

impl ProjectMove<'_> {
    pub(super) async fn run(
        &mut self,
        functions: &[ProjectFunction],
        hooks: &[HookConfig],
        storage: Option<&ProjectStorage>,
    ) -> anyhow::Result<()> {
        self.restrict_auth().await?;
        // Until its function is migrated, this hook fails every sign-up.
        let guard = hooks.iter().find(|it| it.name == "before_user_created");
        if let Some(guard) = guard.filter(|_| self.stage == DeploymentStage::First) {
            let (client, mut early) = (self.transfer.client(), MoveResult::default());
            auth_hooks::set_hooks(std::slice::from_ref(guard), client, false, &mut early).await?;
            if guard.secrets.is_some() {
                self.transfer.result.remarks.append(&mut early.remarks);
            }
        }
        create_ledger(self.transfer.client()).await?;
        self.close_unguarded_sign_up().await?;
        let plan = self.plan;
        let missing = self.create_collections().await?;
        let is_there = |planned: &&CollectionPlan| !missing.contains(&planned.name);
        let collections: Vec<&CollectionPlan> = plan.collections.iter().filter(is_there).collect();
        if self.command.is_whole() {
            let absent = self.transfer.move_users(plan.users).await?;
            // A source without a table of users says nothing about those of the cluster.
            if plan.users.is_some_and(|count| count > 0 || self.is_postgres) {
                self.transfer.absent.push(absent);
            }
        }
        let ProjectTransfer { clients, result, .. } = &mut self.transfer;
        let times = files::create_buckets(&clients[0], &plan.buckets, result).await?;
        if self.command.is_whole() {
            let choice = self.command.deleted;
            self.transfer.report_dropped_objects(&self.source_collections, &times, choice).await?;
        }
        let settled = self.move_documents(&collections).await?;
        let is_new = |one: &&&CollectionPlan| !settled[&one.name].all;
        let new: Vec<&CollectionPlan> = collections.iter().filter(is_new).copied().collect();
        let unrelated = self.relate(&new).await?;
        if !plan.buckets.is_empty() {
            self.transfer.move_files(&plan.buckets, &times, storage).await?;
        }
        self.transfer.settle_deletions(self.command.deleted).await?;
        let deploying = deploy_client(&self.command.connect)?;
        let (replaces, output) = (self.command.replace, self.transfer.output);
        let result = &mut self.transfer.result;
        functions::deploy_functions(functions, &deploying, replaces, output, result).await?;
        self.restrict_api().await?;
        self.record_history().await?;
        self.install_sql(&missing).await?;
        // Restrict again: installing a dump restores its default grants, and if the SQL was
        // rejected, all triggers are lost.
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
        // If the cluster keeps outdated definitions, it has not applied the newer files.
        if !self.is_postgres || self.sql.as_ref().is_some_and(SqlMigration::is_outdated) {
            return Ok(());
        }
        let listed = self.transfer.reader.run(|project| project.list_applied_migrations()).await?;
        // Treat an unreadable history as missing.
        let versions = listed.unwrap_or_default();
        if versions.is_empty() {
            self.transfer.result.remark(
                "the source has no migration history: run `aerodb migration mark` before `aerodb \
                 migration up`",
            );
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
        sql.compare_with_earlier_runs(&clients[0], result).await?;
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
        if is_pending {
            let ProjectTransfer { clients, result, .. } = &mut self.transfer;
            sql.pack_rows(&clients[0], result).await?;
        }
        Ok(())
    }

    fn check_stop(&self) -> anyhow::Result<()> {
        match self.transfer.stop.is_cancelled() {
            true => Err(MoveInterrupted.into()),
            false => Ok(()),
        }
    }

    /// Creates the missing collections. Returns the names of those that were rejected.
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

    /// Copies all documents and advances the ID counters. Returns the definitions of each
    /// collection that earlier runs completed, or none with `--replace`.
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

    /// Creates a future SQL table's keys and sets its ID counter, which is cheaper before the load.
    /// Returns the keys even for a non-empty table, because an interrupted run may have created
    /// them.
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

    /// Finds the IDs of documents created in the cluster, in every referenced collection.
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

    /// Builds all indexes concurrently, then adds references. Returns the collections for which any
    /// of them failed.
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
                // Builds can take minutes, and continue in the cluster after an interruption.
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

    /// Creates the policies now that the data is complete, unless an earlier run did: policies
    /// dropped since then must not return. The next run retries the indexes and references of the
    /// collections in `unrelated`.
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
            // The server can derive fewer policies than the plan has.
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

/// Creates the ledger's collection, unless it exists.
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
