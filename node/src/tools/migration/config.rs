//! Reports and applies the `config.toml` of a Supabase project.

use std::path::{Path, PathBuf};

use aerodb_migration::{NoteCause, NoteKind, PlanNote, ProjectPlan};
use serde_json::json;

use super::ProjectMove;
use super::ledger::{EarlierMoves, MoveLedger, SettledParts};
use crate::shared::client::{ApiRequest, ClusterClient};
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::tools::supabase_config::{
    AUTH_SETTINGS, ConfigChanges, DeploymentStage, SupabaseConfig,
};

/// Where the ledger records that sign-up was disabled.
const SIGN_UP: &str = "_sign_up";

/// Reads the `config.toml` next to the `--functions` directory, or else the one nearest to the
/// source.
pub(super) fn find_config(
    named_functions: Option<&Path>,
    beside: &[PathBuf],
    output: CommandOutput,
) -> Result<Option<SupabaseConfig>, UserError> {
    let near = beside.iter().map(|directory| {
        let project = directory.ancestors().take(2).find(|it| it.ends_with("supabase"));
        project.map_or_else(|| directory.join("supabase"), Path::to_owned)
    });
    let named = named_functions.map(|named| named.join(".."));
    for directory in named.into_iter().chain(near) {
        if let Some(config) = SupabaseConfig::read(&directory, output)? {
            output.hint(format!("using {}", directory.join(config.file_name).display()));
            return Ok(Some(config));
        }
    }
    Ok(None)
}

fn describe_key(config: &SupabaseConfig, key: &str, reason: &str) -> PlanNote {
    PlanNote::new(NoteKind::Missing, format!("{}, {key}", config.file_name), reason)
}

/// The note about settings that appear in neither the source nor `config.toml`.
pub(super) fn describe_unknown_settings() -> PlanNote {
    let text = "those made only in Supabase's dashboard, such as hooks and email \
                confirmation, are not migrated";
    PlanNote::new(NoteKind::Unverified, "project settings", text)
        .advise("put the settings in config.toml, and add `pg_dumpall --roles-only` to a dump")
}

/// The notes about the keys that will not be applied. `client` is absent without a cluster.
pub(super) async fn describe_config(
    config: &SupabaseConfig,
    client: Option<&ClusterClient>,
    stage: DeploymentStage,
    plan: &ProjectPlan,
) -> anyhow::Result<Vec<PlanNote>> {
    let significant = config.unapplied.significant.iter();
    let mut notes: Vec<_> =
        significant.map(|(key, reason)| describe_key(config, key, reason)).collect();
    if !config.unapplied.minor.is_empty() {
        let text =
            format!("the cluster's own settings replace {}", config.unapplied.minor.join(", "));
        notes.push(
            PlanNote::new(NoteKind::Differs, config.file_name, text)
                .because(NoteCause::Informational),
        );
    }
    if let Some(client) = client {
        let mut changes = ConfigChanges::new(config, client, stage);
        changes.restrict_auth().await?;
        changes.report_deployed_tables();
        changes.restrict_api().await?;
        changes
            .restrict_buckets(plan.buckets.iter().map(|it| json!(it.definition)).collect())
            .await?;
        notes.extend(
            changes.take_warnings().iter().map(|(key, why)| describe_key(config, key, why)),
        );
    }
    Ok(notes)
}

impl ProjectMove<'_> {
    /// Runs first, so that nobody signs up while the data is copied.
    pub(super) async fn restrict_auth(&self) -> anyhow::Result<()> {
        let Some(config) = self.config else { return Ok(()) };
        let mut changes = ConfigChanges::new(config, self.transfer.client(), self.stage);
        changes.restrict_auth().await?;
        changes.remove_providers().await?;
        // The report has already listed these warnings.
        changes.take_warnings();
        changes.apply(false, self.transfer.output).await
    }

    /// Runs after the files are copied, because existing ones can exceed the limits.
    pub(super) async fn restrict_api(&self) -> anyhow::Result<()> {
        let Some(config) = self.config else { return Ok(()) };
        let mut changes = ConfigChanges::new(config, self.transfer.client(), self.stage);
        changes.restrict_api().await?;
        changes.restrict_buckets(Vec::new()).await?;
        changes.take_warnings();
        changes.apply(false, self.transfer.output).await
    }

    /// Disables sign-up if a trigger that guards it is not migrated. That happens once, so that the
    /// user can enable it again after replacing the trigger.
    pub(super) async fn close_unguarded_sign_up(&mut self) -> anyhow::Result<()> {
        let (client, guards) = (self.transfer.client(), self.plan.lost_sign_up_guards.join(", "));
        let is_installed = self.sql.as_ref().is_some_and(|sql| sql.is_outdated());
        if guards.is_empty()
            || is_installed
            || !self.command.is_whole()
            || EarlierMoves::read(client, SIGN_UP, 0).await?.settled.all
        {
            return Ok(());
        }
        client.send(&ApiRequest::patch(AUTH_SETTINGS).json(&json!({ "signup": false }))?).await?;
        MoveLedger::new(SIGN_UP, 0)
            .settle(client, SettledParts { policies: true, all: true })
            .await?;
        self.transfer.result.remark(format!(
            "sign-up is disabled: replace the trigger {guards}, then set `signup` in {AUTH_SETTINGS}"
        ));
        Ok(())
    }
}
