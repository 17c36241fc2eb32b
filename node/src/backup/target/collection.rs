//! `aerodb backup restore --into`: one collection of a backup, back in a running cluster.

use std::path::PathBuf;
use std::sync::Arc;

use aerodb_api::collection_files;
use aerodb_engine::StateView;
use aerodb_engine::view::ListQuery;
use aerodb_proto::Collection;
use anyhow::anyhow;
use indicatif::ProgressBar;
use serde_json::{Value, json};
use tokio::runtime::Handle;

use super::replay::RestorePoint;
use super::state::{StateAssembly, UserFiles};
use crate::backup::files::time;
use crate::backup::unpack::UnpackOptions;
use crate::backup::{RestoreCommand, keys, unpack};
use crate::client::{ApiRequest, ClusterClient, segment};
use crate::commands::random_key;
use crate::exit::UserError;
use crate::output::CommandOutput;
use crate::units;

/// Documents of a request at most, and bytes of them, about.
const PAGE_ITEMS: usize = 500;
const BODY_BYTES: usize = 2 << 20;

/// Restores the backup into a scratch folder, and writes the documents of one collection to a
/// cluster.
pub(in crate::backup) async fn bring_back(
    mut command: RestoreCommand,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let name = command.collection.clone().unwrap_or_default();
    command.connect.url = command.into.iter().cloned().collect();
    let client = command.connect.patient_client()?;
    let new_name = command.name.clone().unwrap_or_else(|| name.clone());
    let scratch = command.scratch.clone().unwrap_or_else(std::env::temp_dir);
    let folder = tempfile::Builder::new().prefix("aerodb-restore-").tempdir_in(&scratch)?;
    let view = unpacked(command, folder.path().join("state"), output).await?;
    let Some(collection) = view.collection(&name) else {
        let known: Vec<_> = view.collections().iter().map(|known| known.name.clone()).collect();
        return Err(UserError::usage(format!("collection {name} is not in the backup"))
            .remedy(format!("specify one of: {}", known.join(", ")))
            .into());
    };
    let definition = CollectionBodies::of(&collection)?;
    let is_new = create(&client, &definition, &new_name).await?;
    let documents = send_documents(&client, &view, &collection, &new_name).await?;
    if is_new {
        create_rest(&client, &definition, &new_name).await?;
    }
    let (revision, time) = (view.revision(), time(view.time_ms()));
    let value = json!({
        "collection": new_name, "documents": documents, "created": is_new, "revision": revision,
        "time": time,
    });
    Ok(output.result(&value, || {
        let documents = units::plural(documents, "document");
        format!(
            "restored {documents} into {new_name} from the backup (revision {revision} at {time})"
        )
    })?)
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
        let bytes = backup.manifest.header.as_ref().map_or(0, |header| header.content_bytes);
        unpack::check_room(state.parent().unwrap_or(&state), bytes)?;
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
        Ok(Self { settings, indexes, references, quota_bytes, policies })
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

/// Writes all documents; those with the same ids are replaced.
async fn send_documents(
    client: &ClusterClient,
    view: &StateView,
    collection: &Collection,
    name: &str,
) -> anyhow::Result<u64> {
    let (mut query, mut sent) = (ListQuery::of(PAGE_ITEMS), 0);
    loop {
        let page = view.list(collection, &query, &|| false)?;
        let mut documents = page.items.iter().peekable();
        while documents.peek().is_some() {
            let mut body = b"[".to_vec();
            while let Some(document) = documents.next_if(|_| body.len() < BODY_BYTES) {
                if body.len() > 1 {
                    body.push(b',');
                }
                body.extend_from_slice(document);
                sent += 1;
            }
            body.push(b']');
            let request = ApiRequest::read_with_body(format!("/api/{}", segment(name)))
                .query("upsert", "true")
                .header("prefer", "return=minimal");
            client.send(&request.raw_json(body)).await?;
        }
        query.cursor = page.next_cursor;
        if query.cursor.is_none() {
            return Ok(sent);
        }
    }
}

/// Creates the indexes, references, size quota and policies of a new collection.
async fn create_rest(
    client: &ClusterClient,
    definition: &CollectionBodies,
    name: &str,
) -> anyhow::Result<()> {
    let CollectionBodies { indexes, references, quota_bytes, policies, .. } = definition;
    let path = format!("/admin/collections/{}", segment(name));
    for index in indexes.as_array().into_iter().flatten() {
        client.send(&creation(&format!("{path}/indexes"), index)?).await?;
    }
    if references.as_array().is_some_and(|all| !all.is_empty()) {
        client.send(&ApiRequest::patch(&path).json(&json!({ "references": references }))?).await?;
    }
    if !quota_bytes.is_null() {
        let change = json!({ "quota_bytes": quota_bytes });
        client.send(&ApiRequest::patch(&path).json(&change)?).await?;
    }
    for policy in policies.as_array().into_iter().flatten() {
        client.send(&creation(&format!("{path}/policies"), policy)?).await?;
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
