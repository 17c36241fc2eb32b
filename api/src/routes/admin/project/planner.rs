//! What each file of a push comes to: it is checked, and compared with what the cluster has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_engine::StateView;
use aerodb_engine::credential::USERS;
use aerodb_engine::policy::SYSTEM_COLLECTIONS;
use aerodb_engine::prepare::SystemWrite;
use aerodb_proto as proto;
use proto::ClientHistory;
use proto::catalog_change::Change;
use serde_json::Value;

use super::super::policy_warnings::PolicyCatalog;
use super::collections;
use super::differences::differences;
use super::plan::{
    COLLECTIONS, FileAction, FileChange, PARTS, POLICIES, ProjectWarning, PushPlan,
    is_empty_policy_file,
};
use super::policies;
use super::risks::ChangeRisks;
use aerodb_api_backups::{BACKUPS_FILE, BackupPlan, plan_backups};
use aerodb_api_core::catalog_change::collections::CollectionDefinition;
use aerodb_api_core::catalog_change::policies::list_policy_changes;
use aerodb_api_core::project::{PlannedFile, ProjectFiles, ProjectSecrets, PushContext};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// Files of one of these kinds, at most: services read all of them at once.
const FILES_MAX: usize = 1_000;
const LIMITED_KINDS: [&str; 7] =
    ["alert_receivers", "alert_rules", "functions", "queries", "rate_limits", "topics", "webhooks"];

/// Checks one file after the other, and notes what each comes to.
pub(super) struct FilePlanner<'a> {
    state: &'a ApiState,
    /// The files as the cluster has them.
    found: ProjectFiles,
    /// As [`PushContext::collections`].
    pub(super) collections: BTreeMap<String, Option<Arc<proto::Collection>>>,
    /// Those that the cluster has.
    policies: BTreeMap<String, Vec<proto::Policy>>,
    /// The collections and policies as the push leaves them.
    planned: PolicyCatalog,
    /// The collections whose policies the project has a file for.
    policy_files: Vec<String>,
    secrets: ProjectSecrets,
    plan: PushPlan,
}

impl<'a> FilePlanner<'a> {
    /// `found` has the files of the cluster, and `catalog` its collections and policies.
    pub(super) fn new(
        state: &'a ApiState,
        found: ProjectFiles,
        catalog: PolicyCatalog,
        secrets: ProjectSecrets,
    ) -> Self {
        let (collections, plan) = (BTreeMap::new(), PushPlan::default());
        let (policies, policy_files) = (catalog.policies.clone(), Vec::new());
        Self { state, found, collections, policies, planned: catalog, policy_files, secrets, plan }
    }

    /// All that the files come to.
    pub(super) fn into_plan(mut self, view: &StateView) -> Result<PushPlan, Problem> {
        let checker = self.planned.checker(view);
        for name in &self.policy_files {
            for policy in self.planned.policies.get(name).into_iter().flatten() {
                let warnings = checker.check(policy, name)?.into_iter();
                self.plan.warnings.extend(warnings.map(|warning| ProjectWarning {
                    file: format!("{POLICIES}/{name}"),
                    policy: policy.name.clone(),
                    code: warning.code,
                    message: warning.message,
                }));
            }
        }
        self.plan.missing_secrets = self.secrets.missing().clone();
        Ok(self.plan)
    }

    /// Notes the mistakes of a file.
    pub(super) fn refuse(&mut self, file: &str, problem: &Problem) {
        let mistakes = problem.mistakes();
        let place = |path: &str| match path {
            "" => file.to_owned(),
            path => format!("{file}#{path}"),
        };
        let places = mistakes.iter().map(|one| (place(&one.path), one.message.clone()));
        self.plan.mistakes.extend(places);
        if mistakes.is_empty() {
            self.plan.mistakes.push((file.to_owned(), problem.detail().to_owned()));
        }
    }

    /// Refuses names that differ from those of the cluster in letter case only: people change it
    /// without meaning to, and some file systems do by themselves.
    pub(super) fn check_names(&mut self, wanted: &ProjectFiles) {
        let lower = |file: &String| (file.to_lowercase(), file.clone());
        let known: BTreeMap<String, String> =
            self.found.keys().filter(|file| !wanted.contains_key(*file)).map(lower).collect();
        for file in wanted.keys().filter(|file| !self.found.contains_key(*file)) {
            if let Some(known) = known.get(&file.to_lowercase()) {
                let message = format!(
                    "the name differs only in case from {known} in the cluster; rename the file \
                     or, to keep both, create this resource separately first"
                );
                self.plan.mistakes.push((file.clone(), message));
            }
        }
    }

    /// Refuses more things of a kind than a cluster can have.
    pub(super) fn check_counts(&mut self, wanted: &ProjectFiles, removed: &[String]) {
        let stay = self.found.keys().filter(|file| !removed.contains(file));
        let files: BTreeSet<&String> = stay.chain(wanted.keys()).collect();
        for kind in LIMITED_KINDS {
            let is_of_kind = |file: &&&String| file.split_once('/').is_some_and(|it| it.0 == kind);
            let count = files.iter().filter(is_of_kind).count();
            if count > FILES_MAX {
                let message = format!(
                    "the push would result in {count} resources of this type; the maximum is \
                     {FILES_MAX}"
                );
                self.plan.mistakes.push((kind.to_owned(), message));
            }
        }
    }

    pub(super) fn plan_collections(
        &mut self,
        view: &StateView,
        wanted: ProjectFiles,
        removed: &[String],
    ) {
        for collection in view.collections().iter() {
            if !removed.contains(&format!("{COLLECTIONS}/{}", collection.name)) {
                self.collections.insert(collection.name.clone(), Some(collection.clone()));
            }
        }
        let name_of = |file: &str| file.split_once('/').map_or("", |(_, name)| name).to_owned();
        self.collections.extend(
            wanted
                .keys()
                .filter(|file| !self.found.contains_key(*file))
                .map(|file| (name_of(file), None)),
        );
        for (file, wanted) in wanted {
            let name = name_of(&file);
            if let Err(problem) = self.plan_collection(view, &file, &name, wanted) {
                self.refuse(&file, &problem);
            }
        }
    }

    fn plan_collection(
        &mut self,
        view: &StateView,
        file: &str,
        name: &str,
        wanted: Value,
    ) -> Result<(), Problem> {
        let current = view.collection(name);
        // A SQL table has the setting in its SQL file.
        let is_table = current.as_ref().is_some_and(|it| it.is_sql_table());
        let is_new = current.is_none();
        let implied =
            collections::imply_client_history(&wanted, current.map(|it| it.client_history()));
        let mut new = collections::read(name, wanted, self.state)?;
        new.check_feature_level(view.feature_level())?;
        let stated = new.settings.client_history.map(|_| new.settings.client_history());
        let has_default = is_new && stated.is_none() && implied == ClientHistory::Off;
        if !is_table && !has_default {
            let client_history = stated.unwrap_or(implied).stored_at(view.feature_level());
            new.settings.set_client_history(client_history);
        }
        for target in new.targets() {
            match target == USERS.name {
                true => self.plan.needs_users = true,
                false if self.collections.contains_key(target) => {}
                false => return Err(Problem::collection_not_found(target)),
            }
        }
        self.planned.collections.insert(name.to_owned(), Arc::new(new.preview()));
        let changes = match view.collection(name) {
            Some(known) => new.changes_from(&CollectionDefinition::of(&known))?,
            None => new.creation(),
        };
        if changes.is_empty() {
            return Ok(());
        }
        self.collections.insert(name.to_owned(), None);
        self.plan.catalog.extend(changes.into_iter().map(|change| (file.to_owned(), change)));
        self.note(file, &collections::file(&new)?, false);
        Ok(())
    }

    pub(super) fn plan_file(
        &mut self,
        context: &Arc<PushContext>,
        file: &str,
        wanted: Value,
    ) -> Result<(), Problem> {
        let (kind, name) = file.split_once('/').unwrap_or((file, ""));
        if kind == POLICIES {
            return self.plan_policies(context, file, name, &wanted);
        }
        if file == BACKUPS_FILE {
            let (plan, shown, has_new_secret) =
                plan_backups(self.state, &context.view, wanted, &mut self.secrets)?;
            if self.differs(file, &shown, has_new_secret) {
                self.note(file, &shown, has_new_secret);
                let former = BackupPlan::read(&context.view)?;
                self.plan.continues_backups = plan.continues(former.as_ref());
                self.plan.backups = Some(plan);
            }
            return Ok(());
        }
        let Some(part) = PARTS.into_iter().find(|part| part.has_file(kind, name)) else {
            let message = "unrecognized project file path; see docs/guides/project-files.md for \
                           the valid paths";
            return Err(Problem::parameter("", message));
        };
        let PlannedFile { file: shown, has_new_secret, write } =
            part.plan(context, (kind, name), wanted, &mut self.secrets)?;
        if self.differs(file, &shown, has_new_secret) {
            self.note(file, &shown, has_new_secret);
            self.plan.documents.push((file.to_owned(), write));
        }
        Ok(())
    }

    fn plan_policies(
        &mut self,
        context: &PushContext,
        file: &str,
        name: &str,
        wanted: &Value,
    ) -> Result<(), Problem> {
        if !SYSTEM_COLLECTIONS.contains(&name) {
            // The empty file that a pull writes may outlive its collection.
            if !context.collections.contains_key(name) && is_empty_policy_file(file, wanted) {
                return Ok(());
            }
            context.check_collection(name)?;
        }
        let mut new = policies::read(wanted, self.state)?;
        let old = self.policies.get(name).map_or(&[][..], Vec::as_slice);
        policies::match_stored(&mut new, old, context.view.collection(name).as_deref())?;
        self.planned.policies.insert(name.to_owned(), new.clone());
        self.policy_files.push(name.to_owned());
        let changes = list_policy_changes(name, old, &new)?;
        if changes.is_empty() {
            return Ok(());
        }
        self.plan.catalog.extend(changes.into_iter().map(|change| (file.to_owned(), change)));
        let shown = policies::file(&new)?;
        self.note(file, &shown, false);
        Ok(())
    }

    pub(super) fn plan_removal(
        &mut self,
        context: &Arc<PushContext>,
        file: &str,
    ) -> Result<(), Problem> {
        let (kind, name) = file.split_once('/').unwrap_or((file, ""));
        let mut danger = format!("deletes {file}");
        let mut opens = Vec::new();
        if kind == COLLECTIONS || kind == POLICIES {
            self.planned.policies.remove(name);
        }
        match kind {
            COLLECTIONS => {
                if let Some(collection) = context.view.collection(name) {
                    let documents = context.view.stats(&collection)?.documents;
                    danger = format!("drops the collection and its {documents} documents");
                }
                let is_kept = |target: &str| context.collections.contains_key(target);
                for effect in ChangeRisks::assess_drop(file, &self.found, is_kept).dangers {
                    danger = format!("{danger}; {effect}");
                }
                let drop = proto::DropCollection { name: name.to_owned() };
                self.plan.catalog.push((file.to_owned(), Change::DropCollection(drop)));
            }
            // They go with their collection.
            POLICIES
                if !SYSTEM_COLLECTIONS.contains(&name)
                    && !context.collections.contains_key(name) =>
            {
                return Ok(());
            }
            POLICIES => {
                let old = self.policies.get(name).map_or(&[][..], Vec::as_slice);
                let changes = list_policy_changes(name, old, &[])?;
                danger = "deletes all policies".to_owned();
                opens = ChangeRisks::assess(file, &Value::Array(Vec::new()), &self.found).opens;
                self.plan.catalog.extend(changes.into_iter().map(|one| (file.to_owned(), one)));
            }
            _ => {
                let part = PARTS.into_iter().find(|part| part.has_file(kind, name));
                let Some(part) = part else { return Ok(()) };
                // A trial tells, too, what cannot go.
                part.remove(context, (kind, name), SystemWrite::new())?;
                let (context, kind, name) = (context.clone(), kind.to_owned(), name.to_owned());
                self.plan.documents.push((
                    file.to_owned(),
                    Box::new(move |write: SystemWrite| {
                        part.remove(&context, (&kind, &name), write)
                    }),
                ));
            }
        }
        self.plan.changes.push(FileChange {
            file: file.to_owned(),
            action: FileAction::Delete,
            members: Vec::new(),
            new_secret: false,
            danger: Some(danger),
            opens,
        });
        Ok(())
    }

    fn differs(&self, file: &str, shown: &Value, has_new_secret: bool) -> bool {
        has_new_secret || self.found.get(file) != Some(shown)
    }

    /// Records that `file` is created or changed, with the risks of that change.
    fn note(&mut self, file: &str, shown: &Value, new_secret: bool) {
        let ChangeRisks { dangers, opens } = ChangeRisks::assess(file, shown, &self.found);
        let found = self.found.get(file);
        self.plan.changes.push(FileChange {
            file: file.to_owned(),
            action: if found.is_some() { FileAction::Change } else { FileAction::Create },
            members: found.map(|found| differences(found, shown)).unwrap_or_default(),
            new_secret,
            danger: (!dangers.is_empty()).then(|| dangers.join("; ")),
            opens,
        });
    }
}
