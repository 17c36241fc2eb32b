//! `aerodb backup restore --into`: restores collections of a backup into a running cluster.

use std::path::PathBuf;
use std::sync::Arc;

use aerodb_api::collection_files;
use aerodb_engine::StateView;
use aerodb_engine::decide::{NUMBER_MAX, read_last_id};
use aerodb_engine::json::FieldPath;
use aerodb_proto::Collection;
use anyhow::anyhow;
use indicatif::ProgressBar;
use serde_json::{Value, json};
use tokio::runtime::Handle;

use super::constraint_checks::list_violations;
use super::document_sender::{DocumentSender, check_permission};
use super::index_checks::{list_ttl_warnings, wait_for_builds};
use super::later_rows::{LaterRowPolicy, LaterRows};
use super::reference_order::RestoredCollection;
use super::replay::RestorePoint;
use super::sql::{
    check_existing_tables, create_table_copy, find_largest_key, is_sql_table, list_checks,
    restore_definitions, restore_key_sequence, restore_sequences,
};
use super::state::{StateAssembly, UserFiles};
use crate::shared::client::{ApiRequest, ClusterClient, segment};
use crate::shared::exit::UserError;
use crate::shared::keys::random_key;
use crate::shared::output::CommandOutput;
use crate::shared::units;
use crate::tools::backup::files::time;
use crate::tools::backup::restore::refuse_local_backup;
use crate::tools::backup::unpack::UnpackOptions;
use crate::tools::backup::{RestoreCommand, keys, unpack};

/// Restores the backup into a scratch directory, and writes the documents of the selected
/// collections to a cluster.
pub(in crate::tools::backup) async fn restore_collections(
    mut command: RestoreCommand,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let (mut names, new_name) = (command.collection.clone(), command.name.clone());
    names.sort_unstable();
    names.dedup();
    if new_name.is_some() && names.len() > 1 {
        return Err(UserError::usage("--as requires exactly one --collection").into());
    }
    command.connect.url = command.into.iter().cloned().collect();
    let client = command.connect.patient_client()?;
    check_permission(&client).await?;
    let policy = if command.at.is_some() { LaterRowPolicy::Remove } else { LaterRowPolicy::Keep };
    let scratch = command.scratch.clone().unwrap_or_else(std::env::temp_dir);
    let folder = tempfile::Builder::new().prefix("aerodb-restore-").tempdir_in(&scratch)?;
    let view = unpacked(command, folder.path().join("state"), output).await?;
    let mut collections = select_collections(&view, &names, new_name.as_deref())?;
    let targets: Vec<String> = collections.iter().map(|found| found.name.clone()).collect();
    let mut warnings = list_renaming_warnings(&collections);
    check_existing_tables(&client, &view, &collections).await?;
    let later_rows = LaterRows::find(&client, &view, &collections, policy).await?;
    let undo = later_rows.take_snapshot().await?;
    if let Some(name) = &undo {
        output.note(format!("to undo this restore, run: aerodb snapshot restore {name}"));
    }
    let mut created = create_collections(&client, &view, &collections).await?;
    if created.iter().any(|(_, definition)| definition.is_sql_table) {
        // A table's permissive policies are already in effect, so its native restrictive ones must
        // be too before it gets documents.
        create_access_rules(&client, &mut created).await?;
    }
    for collection in &mut collections {
        prepare_collection(&client, &view, collection, &targets).await?;
    }
    let (sender, counts) = write_documents(&client, &view, &collections, &later_rows).await?;
    create_access_rules(&client, &mut created).await?;
    for (name, definition) in &created {
        if !definition.quota_bytes.is_null() {
            change_settings(&client, name, &json!({ "quota_bytes": definition.quota_bytes }))
                .await?;
        }
    }
    let mut failures = Vec::<String>::new();
    for (name, _) in &created {
        failures.extend(wait_for_builds(&client, name).await?);
    }
    for name in &targets {
        warnings.extend(list_ttl_warnings(&client, name).await?);
    }
    for warning in &warnings {
        output.note(format!("warning: {warning}"));
    }
    if let Err(error) = sender.check_complete() {
        for failure in &failures {
            output.note(failure);
        }
        return Err(error.into());
    }
    if !failures.is_empty() {
        let remedy = "drop the created collections and restore them together with the collections \
                      that they reference, or fix the documents and recreate what failed";
        let what = format!("the documents were restored, but {}", failures.join("; "));
        return Err(UserError::failed(what).remedy(remedy).into());
    }
    let is_created = |name: &str| created.iter().any(|(new, _)| new == name);
    let checks = list_checks(&client, &view, &collections, is_created).await?;
    let violations = list_violations(&client, &checks).await?;
    if !violations.is_empty() {
        let mut remedy = "fix those rows, or restore the related tables too".to_owned();
        if let Some(name) = &undo {
            remedy += &format!("; to undo the restore, run: aerodb snapshot restore {name}");
        }
        let what = format!("the rows were restored, but {}", violations.join("; "));
        return Err(UserError::failed(what).remedy(remedy).into());
    }
    let describe = |(name, documents): (&String, &u64)| json!({ "collection": name, "documents": documents, "created": is_created(name) });
    let results: Vec<Value> = targets.iter().zip(&counts).map(describe).collect();
    let documents: u64 = counts.iter().sum();
    let (revision, time) = (view.revision(), time(view.time_ms()));
    let mut value = json!({
        "collections": results, "documents": documents, "revision": revision, "time": time,
        "warnings": warnings, "undo": undo,
    });
    let (member, count) = match policy {
        LaterRowPolicy::Remove => ("removed", later_rows.count_removed()),
        LaterRowPolicy::Keep => ("kept", later_rows.count_kept(targets.iter().zip(&counts)).await?),
    };
    value[member] = count.into();
    if let [only] = results.as_slice() {
        value["collection"] = only["collection"].clone();
        value["created"] = only["created"].clone();
    }
    Ok(output.result(&value, || {
        let (documents, names) = (units::plural(documents, "document"), targets.join(", "));
        format!(
            "restored {documents} into {names} from the backup (revision {revision} at {time})\n\
             {member} {} that the backup lacks",
            units::plural(count, "document")
        )
    })?)
}

/// Removes the later rows and sends the backup's. Returns their number in each collection, and the
/// sender, which knows the rejected ones.
async fn write_documents<'a>(
    client: &'a ClusterClient,
    view: &StateView,
    collections: &'a [RestoredCollection],
    later_rows: &LaterRows<'_>,
) -> anyhow::Result<(DocumentSender<'a>, Vec<u64>)> {
    // Later rows go first if they can, because they may hold the unique values of saved rows.
    let is_removed = later_rows.remove().await?.is_none();
    let mut sender = DocumentSender::new(client, collections);
    let counts = sender.send_all(view).await?;
    if is_removed {
        return Ok((sender, counts));
    }
    if let Some(name) = later_rows.remove().await? {
        let what = format!("the restore is incomplete: rows of {name} still reference later rows");
        return Err(UserError::failed(what).remedy("delete those references, and retry").into());
    }
    if sender.check_complete().is_err() {
        sender = DocumentSender::new(client, collections);
        sender.send_all(view).await?;
    }
    Ok((sender, counts))
}

/// The statements of a table contain its name, so a copy under another name does not get them.
fn list_renaming_warnings(collections: &[RestoredCollection]) -> Vec<String> {
    let renamed = collections.iter().filter(|found| found.name != found.source.name);
    let warn = |found: &RestoredCollection| {
        format!(
            "{} does not get the SQL defaults, constraints, triggers and grants of {}, so a new \
             copy is closed to clients; restore it under its own name to keep them",
            found.name, found.source.name
        )
    };
    renamed.filter(|found| found.source.sql_table.is_some()).map(warn).collect()
}

/// Creates the collections that the cluster lacks, with their SQL definitions, and returns them.
async fn create_collections(
    client: &ClusterClient,
    view: &StateView,
    collections: &[RestoredCollection],
) -> anyhow::Result<Vec<(String, CollectionBodies)>> {
    let (mut created, mut same_names) = (Vec::new(), Vec::new());
    for RestoredCollection { source, name, .. } in collections {
        if source.name != *name && is_sql_table(source) {
            if !has_collection(client, name).await? {
                create_table_copy(client, source, name).await?;
                created.push((name.clone(), CollectionBodies::default()));
            }
            continue;
        }
        let mut wanted = Collection::clone(source);
        if source.name != *name {
            aerodb_engine::decide::detach_copy(&mut wanted);
        }
        let mut definition = CollectionBodies::of(&wanted)?;
        definition.rename_self_references(&source.name, name);
        if source.name == *name {
            same_names.push(name.as_str());
            definition.is_sql_table = is_sql_table(source);
        }
        let is_new = if definition.is_sql_table {
            !has_collection(client, name).await?
        } else {
            create(client, &definition, name).await?
        };
        if is_new {
            created.push((name.clone(), definition));
        }
    }
    let mut new_names = same_names.clone();
    new_names.retain(|name| created.iter().any(|(new, _)| new.as_str() == *name));
    restore_definitions(client, view, &new_names).await?;
    restore_sequences(client, view, &same_names).await?;
    for (name, definition) in created.iter().filter(|(_, definition)| definition.is_sql_table) {
        let settings = &definition.settings;
        let change = json!({
            "history": settings["history"], "full_scans": settings["full_scans"],
            "audit": settings["audit"],
        });
        change_settings(client, name, &change).await?;
    }
    Ok(created)
}

async fn has_collection(client: &ClusterClient, name: &str) -> anyhow::Result<bool> {
    match client.send(&ApiRequest::get(format!("/admin/collections/{}", segment(name)))).await {
        Ok(_) => Ok(true),
        Err(error) if error.problem().is_some_and(|problem| problem.status == 404) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

async fn change_settings(client: &ClusterClient, name: &str, change: &Value) -> anyhow::Result<()> {
    let path = format!("/admin/collections/{}", segment(name));
    client.send(&ApiRequest::patch(&path).json(change)?).await?;
    Ok(())
}

fn select_collections(
    view: &StateView,
    names: &[String],
    new_name: Option<&str>,
) -> Result<Vec<RestoredCollection>, UserError> {
    let mut collections = Vec::new();
    for name in names {
        let Some(source) = view.collection(name) else {
            let known: Vec<_> = view.collections().iter().map(|known| known.name.clone()).collect();
            return Err(UserError::usage(format!("collection {name} is not in the backup"))
                .remedy(format!("specify one of: {}", known.join(", "))));
        };
        let name = new_name.unwrap_or(name.as_str()).to_owned();
        collections.push(RestoredCollection { source, name, references: Vec::new() });
    }
    // A copy has the rows of all partitions. Otherwise the partitions must exist to receive them.
    if new_name.is_none() {
        let partitions = collections.iter().flat_map(|it| view.list_partitions(&it.source));
        let partitions: Vec<_> =
            partitions.filter(|it| !names.contains(&it.name)).cloned().collect();
        collections.extend(partitions.into_iter().map(|source| RestoredCollection {
            name: source.name.clone(),
            source,
            references: Vec::new(),
        }));
    }
    Ok(collections)
}

/// Reads the collection's current references to `targets`, which may differ from those in the
/// backup, and restores its ID counter. The counter comes first, so that concurrent inserts do not
/// get the IDs of documents that are about to be restored.
async fn prepare_collection(
    client: &ClusterClient,
    view: &StateView,
    collection: &mut RestoredCollection,
    targets: &[String],
) -> anyhow::Result<()> {
    let path = format!("/admin/collections/{}", segment(&collection.name));
    let current: Value = client.send(&ApiRequest::get(&path)).await?.json()?;
    for reference in current["references"].as_array().into_iter().flatten() {
        let target = targets.iter().position(|name| reference["collection"] == name.as_str());
        if let (Some(field), Some(target)) = (reference["field"].as_str(), target) {
            collection.references.push((FieldPath::parse(field)?, target));
        }
    }
    let largest_key = find_largest_key(view, &collection.source)?.unwrap_or(0);
    let last_id = read_last_id(view, collection.source.id)?.max(largest_key);
    if last_id > 0 && current["ids"] == "integer" {
        let change = json!({ "next_id": (last_id + 1).min(NUMBER_MAX) });
        client.send(&ApiRequest::patch(&path).json(&change)?).await?;
    } else if last_id > 0 {
        restore_key_sequence(client, collection, i64::try_from(last_id)?).await?;
    }
    Ok(())
}

/// The state of the backup, made in the folder `state`.
async fn unpacked(
    command: RestoreCommand,
    state: PathBuf,
    output: CommandOutput,
) -> anyhow::Result<Arc<StateView>> {
    let keys = keys::identities(&command.key)?;
    if let Some(file) = command.file {
        let work = move || -> anyhow::Result<_> {
            let header = unpack::open(&file)?.0.header().clone();
            refuse_local_backup(&header)?;
            unpack::check_room(state.parent().unwrap_or(&state), header.content_bytes)?;
            let options =
                UnpackOptions { path: &file, keys: keys.as_ref(), state: &state, durable: false };
            Ok(options.run(&ProgressBar::hidden())?.view()?)
        };
        return tokio::task::spawn_blocking(work).await?;
    }
    let point = command.at.unwrap_or(RestorePoint::Last);
    let mut backup = command.target.find(point, keys).await?;
    backup.check_key()?;
    let runtime = Handle::current();
    let work = move || -> anyhow::Result<_> {
        let header = backup.manifest.header.clone().unwrap_or_default();
        refuse_local_backup(&header)?;
        unpack::check_room(state.parent().unwrap_or(&state), header.content_bytes)?;
        let engine = backup.make_state(&state, &runtime, output, |backup| {
            let (runtime, bar) = (&runtime, &ProgressBar::hidden());
            let (files, output) = (UserFiles::LeftOut, Some(output));
            StateAssembly { backup, point, files, runtime, bar, output }.make(&state)
        })?;
        Ok(engine.view()?)
    };
    tokio::task::spawn_blocking(work).await?
}

/// What the requests say that make a collection as the backup has it.
#[derive(Default)]
struct CollectionBodies {
    /// All but its name and what follows.
    settings: Value,
    /// A body for each.
    indexes: Value,
    references: Value,
    /// Set after the documents are written, because they may exceed it.
    quota_bytes: Value,
    /// A body for each.
    policies: Value,
    /// Whether SQL creates the collection, with some of the indexes, references and policies.
    is_sql_table: bool,
}

impl CollectionBodies {
    fn of(collection: &Collection) -> anyhow::Result<Self> {
        // Documents of the backup may not fit a schema that was still being checked.
        let in_force = Collection { next_schema: None, ..collection.clone() };
        let files = collection_files(&in_force);
        let [mut settings, policies] =
            files.map_err(|problem| anyhow!(problem.detail().to_owned()))?;
        let mut take = |member: &str| {
            settings.as_object_mut().and_then(|all| all.remove(member)).unwrap_or_default()
        };
        let (indexes, references) = (take("indexes"), take("references"));
        let quota_bytes = take("quota_bytes");
        take("format");
        if !collection.is_sql_table() && settings.get("client_history").is_none() {
            settings["client_history"] = "inherited".into();
        }
        Ok(Self { settings, indexes, references, quota_bytes, policies, is_sql_table: false })
    }

    /// Makes the self-references of a collection that is restored under a new name point to it.
    fn rename_self_references(&mut self, old_name: &str, new_name: &str) {
        for reference in self.references.as_array_mut().into_iter().flatten() {
            if reference["collection"] == old_name {
                reference["collection"] = new_name.into();
            }
        }
    }
}

/// Creates the collection with its settings, but for what would slow documents down. False: there
/// is one of that name, which stays as it is.
async fn create(
    client: &ClusterClient,
    definition: &CollectionBodies,
    name: &str,
) -> anyhow::Result<bool> {
    let mut body = definition.settings.clone();
    body["name"] = name.into();
    match client.send(&creation("/admin/collections", &body)?).await {
        Ok(_) => Ok(true),
        Err(error) if error.problem().is_some_and(|problem| problem.status == 409) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Creates the indexes, references and policies of new collections, each only once.
async fn create_access_rules(
    client: &ClusterClient,
    created: &mut [(String, CollectionBodies)],
) -> anyhow::Result<()> {
    // A policy can depend on an index of another collection.
    for (name, definition) in created.iter_mut() {
        create_indexes(client, definition, name).await?;
    }
    for (name, definition) in created {
        let path = format!("/admin/collections/{}/policies", segment(name));
        let policies = definition.policies.take();
        for policy in policies.as_array().into_iter().flatten() {
            create_unless_present(client, &path, policy).await?;
        }
    }
    Ok(())
}

/// Creates an index or a policy, unless SQL has already created it.
async fn create_unless_present(
    client: &ClusterClient,
    path: &str,
    body: &Value,
) -> anyhow::Result<()> {
    let is_present = |code: &str| matches!(code, "index_exists" | "policy_exists");
    match client.send(&creation(path, body)?).await {
        Err(error) if error.problem().is_none_or(|it| !is_present(&it.code())) => Err(error.into()),
        _ => Ok(()),
    }
}

/// Creates the indexes and references of a new collection.
async fn create_indexes(
    client: &ClusterClient,
    definition: &mut CollectionBodies,
    name: &str,
) -> anyhow::Result<()> {
    let (indexes, references) = (definition.indexes.take(), definition.references.take());
    let path = format!("/admin/collections/{}", segment(name));
    for index in indexes.as_array().into_iter().flatten() {
        create_unless_present(client, &format!("{path}/indexes"), index).await?;
    }
    if references.as_array().is_some_and(|all| !all.is_empty()) {
        let request = ApiRequest::patch(&path).json(&json!({ "references": references }))?;
        // `wait_for_builds` reports a failed reference, after the policies have been restored.
        if let Err(error) = client.send(&request).await
            && error.problem().is_none_or(|problem| problem.code() != "reference_failed")
        {
            return Err(error.into());
        }
    }
    Ok(())
}

/// A request that creates `body` once, however often it is sent.
fn creation(path: &str, body: &Value) -> serde_json::Result<ApiRequest> {
    Ok(ApiRequest::post(path).json(body)?.idempotency_key(random_key()))
}

#[cfg(test)]
mod tests {
    use aerodb_proto::{Index, PlaceIndex, Schema};

    use super::*;

    #[test]
    fn collection_comes_back_with_all_settings_and_its_index_of_places() {
        let place = PlaceIndex { path: "home".to_owned() };
        let index = Index { name: "near".to_owned(), place: Some(place), ..Index::default() };
        let collection = Collection {
            name: "notes".to_owned(),
            history_bytes_max: 9,
            quota_bytes: 7,
            id_name: "note_id".to_owned(),
            next_schema: Some(Box::new(Schema { json: "{}".into(), ..Schema::default() })),
            indexes: vec![index],
            ..Collection::default()
        };
        let found = CollectionBodies::of(&collection).unwrap();
        assert_eq!(found.settings["history"]["bytes_max"], 9);
        assert_eq!(found.settings["id_name"], "note_id");
        assert_eq!(found.quota_bytes, 7);
        assert!(found.settings.get("quota_bytes").is_none());
        for elsewhere in ["schema", "indexes", "references"] {
            assert!(found.settings.get(elsewhere).is_none(), "{elsewhere}");
        }
        assert_eq!(found.indexes, json!([{ "name": "near", "place": "home" }]));
        assert_eq!((found.references, found.policies), (json!([]), json!([])));
    }
}
