//! Restores a backup as the data directory of a fork, without the secrets of its source.

use std::path::Path;
use std::sync::Arc;

use aerodb_engine::apply::{ApplyEntry, ApplyPayload};
use aerodb_engine::credential::{SERVICE_KEYS, SIGN_IN_SETTINGS};
use aerodb_engine::decide::{CommandVerdict, Decider};
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_engine::view::{ListQuery, api_key_id};
use aerodb_engine::{Engine, StateView};
use aerodb_proto::effect::Kind;
use aerodb_proto::{BackupHeader, DropCollectionEffect, Effect, LogId, outcome};
use anyhow::{Context, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use serde_json::{Map, Value, json};

use super::KeyArgs;
use super::restore::restore_file;
use crate::shared::fork::FORK_MARKER;
use crate::shared::output::CommandOutput;
use crate::shared::secret::Secret;

/// The system collections that a fork keeps. All others are dropped, so that a new kind of secret
/// or of queued work stays out by default.
const KEPT: [&str; 32] = [
    "_api_keys",
    "_audit",
    "_audit_chain",
    "_buckets",
    "_cron_jobs",
    "_cron_runs",
    "_dashboard",
    "_document_files",
    "_function_drafts",
    "_function_parts",
    "_function_triggers",
    "_functions",
    "_messages",
    "_objects",
    "_offline_clients",
    "_offline_ids",
    "_rate_limits",
    "_restores",
    "_s3_parts",
    "_s3_uploads",
    "_saved_queries",
    "_sequences",
    "_settings",
    "_snapshots",
    "_sql",
    "_sql_migrations",
    "_storage_usage",
    "_stored_queries",
    "_topics",
    "_uploads",
    "_users",
    "_webhooks",
];
/// The URL of a webhook is often a credential.
const WEBHOOK_URL: &str = "https://removed.invalid/";
const PAGE_DOCUMENTS_MAX: usize = 100;

/// Restores `file` into the new directory `data_dir`, whose only key is `service_key`. Like every
/// restored cluster, it holds back its background work.
pub(crate) fn restore_fork(
    file: &Path,
    key_file: Option<&Path>,
    data_dir: &Path,
    service_key: &Secret,
    output: CommandOutput,
) -> anyhow::Result<BackupHeader> {
    let key = KeyArgs { key_file: key_file.map(Path::to_owned) };
    let (header, _) = restore_file(file, &key, None, data_dir, output, |engine| {
        remove_secrets(engine, service_key)
    })?;
    std::fs::write(data_dir.join(FORK_MARKER), "")?;
    Ok(header)
}

/// Applies one log entry, as a leader would decide it, before any node has opened the state.
fn remove_secrets(engine: Engine, service_key: &Secret) -> anyhow::Result<Engine> {
    let (engine, now_ms) = (Arc::new(engine), jiff::Timestamp::now().as_millisecond());
    let applied = engine.meta().applied.context("the backup contains no data")?;
    let mut decider = Decider::begin(engine.clone(), applied.term)?;
    for write in plan_writes(&*engine.view()?, service_key)? {
        match decider.decide(None, &write.command(None), now_ms.try_into()?)? {
            CommandVerdict::Proposed(outcome) | CommandVerdict::Read { outcome, .. } => {
                if let Some(outcome::Result::Refusal(refusal)) = outcome.result {
                    bail!("cannot remove a secret from the fork: {}", refusal.detail);
                }
            }
            _ => bail!("cannot remove the secrets from the fork in one log entry"),
        }
    }
    let (_, mut batch) = decider.close().context("the fork did not accept its key")?;
    drop(decider);
    let catalog = engine.catalog();
    let dropped =
        catalog.iter().filter(|it| it.name.starts_with('_') && !KEPT.contains(&&*it.name));
    let last = batch.effects.last_mut().context("the fork did not accept its key")?;
    last.effects.extend(dropped.map(|collection| {
        let (collection_id, name) = (collection.id, collection.name.clone());
        Effect { kind: Some(Kind::DropCollection(DropCollectionEffect { collection_id, name })) }
    }));
    let log_id = LogId { index: applied.index + 1, ..applied };
    let payload = ApplyPayload::Batch(batch.encode_to_vec().into());
    engine.apply(&[ApplyEntry { log_id, payload }])?;
    anyhow::ensure!(
        engine.view()?.has_api_key(&api_key_id(service_key.expose()))?,
        "the entry that removes the secrets from the fork was not applied"
    );
    Arc::into_inner(engine).context("the state of the fork is still in use")
}

/// The writes that remove secrets from the collections that are kept.
fn plan_writes(view: &StateView, service_key: &Secret) -> anyhow::Result<Vec<SystemWrite>> {
    let mut writes = Vec::new();
    let mut patch_all = |name: &'static str, describe: fn(&Value) -> Value| {
        let collection = SystemCollection { name, indexes: &[], history_seconds: 0 };
        for (id, document) in list_documents(view, name)? {
            writes.push(SystemWrite::new().patch(&collection, &id, &describe(&document))?);
        }
        anyhow::Ok(())
    };
    patch_all("_functions", |_| json!({ "settings": { "env": null } }))?;
    patch_all("_webhooks", |_| {
        let secret = format!("whsec_{}", STANDARD.encode(rand::random::<[u8; 24]>()));
        json!({ "url": WEBHOOK_URL, "secret": secret })
    })?;
    patch_all(SIGN_IN_SETTINGS.0, describe_auth_patch)?;
    for (id, _) in list_documents(view, SERVICE_KEYS.name)? {
        writes.push(SystemWrite::new().delete(&SERVICE_KEYS, &id)?);
    }
    let (id, key) =
        (api_key_id(service_key.expose()), json!({ "name": "fork", "kind": "service" }));
    writes.push(SystemWrite::new().insert(&SERVICE_KEYS, &id, &key)?);
    Ok(writes)
}

/// Removes the auth settings that are invalid without their secrets.
fn describe_auth_patch(settings: &Value) -> Value {
    let hooks = settings["hooks"].as_object().into_iter().flatten();
    let removed: Map<String, Value> = hooks
        .filter(|(_, hook)| {
            let uri = hook["uri"].as_str().unwrap_or_default();
            !uri.starts_with("pg-functions:") && !uri.starts_with("function:")
        })
        .map(|(name, _)| (name.clone(), Value::Null))
        .collect();
    json!({ "hooks": removed, "providers": null, "operators_need_factor": null })
}

fn list_documents(view: &StateView, name: &str) -> anyhow::Result<Vec<(String, Value)>> {
    let Some(collection) = view.system_collection(name) else { return Ok(Vec::new()) };
    let (mut query, mut documents) = (ListQuery::of(PAGE_DOCUMENTS_MAX), Vec::new());
    loop {
        let page = view.list(&collection, &query, &|| false)?;
        for item in &page.items {
            let document: Value = serde_json::from_slice(item)?;
            let id = document["id"].as_str().context("a system document has no ID")?;
            documents.push((id.to_owned(), document));
        }
        query.cursor = page.next_cursor;
        if query.cursor.is_none() {
            return Ok(documents);
        }
    }
}
