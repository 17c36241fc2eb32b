//! Creates and drops collections, and bootstraps a cluster.

use std::sync::Arc;

use aerodb_proto as proto;
use proto::{Collection, Effect, effect::Kind, outcome};

use super::schema;
use crate::base::limits::Limits;
use crate::catalog::CollectionProperty;
use crate::catalog::{API_KEYS, API_KEYS_NAME, index_replacements, is_system};
use crate::decide::base::error::{DecideError, collection_not_found};
use crate::decide::base::{CommitStamp, OperationDecision, refusal};
use crate::decide::commands::system;
use crate::decide::maintenance::snapshots;
use crate::decide::overlay::Overlay;
use crate::decide::write::target::TargetCollection;
use crate::decide::write::writer::OverlayWriter;
use crate::decide::write::{numbers, references};

pub(in crate::decide) fn create(
    overlay: &mut Overlay,
    create: &proto::CreateCollection,
    stamp: CommitStamp,
    limits: &Limits,
) -> Result<OperationDecision, DecideError> {
    if overlay.catalog().get(&create.name).is_some() {
        let detail = format!("collection {:?} already exists", create.name);
        return Err(refusal("collection_exists", detail).into());
    }
    // The name is reserved for a collection that is being restored.
    if overlay.catalog().list_restores().any(|restore| restore.name == create.name) {
        return Err(crate::decide::base::error::refuse_during_restore(&create.name).into());
    }
    check_collection_limit(overlay, limits)?;
    let mut effects = Vec::new();
    if create.integer_ids {
        effects.extend(system::ensure(overlay, &numbers::declare_sequences(), stamp)?);
    }
    if create.client_history() == proto::ClientHistory::Off {
        overlay.require_level(proto::FEATURE_LEVEL_12, "A private history")?;
    }
    let client_history = match create.client_history {
        Some(_) => create.client_history(),
        None => proto::ClientHistory::Off,
    };
    let id = overlay.next_collection_id();
    let mut collection = Collection {
        id,
        name: create.name.clone(),
        created_revision: stamp.revision,
        created_ms: stamp.time_ms,
        history_retention_seconds: match create.history_retention_seconds {
            0 => limits.history_seconds_default,
            seconds => seconds,
        },
        history_revisions_max: create.history_revisions_max,
        history_bytes_max: create.history_bytes_max,
        full_scans_forbidden: create.full_scans_forbidden,
        schema: create
            .schema
            .as_ref()
            .map(|schema| Box::new(schema::initial_schema(schema, stamp))),
        defaults: schema::new_defaults(&create.defaults),
        schema_version: if create.schema.is_some() { stamp.revision } else { 0 },
        integer_ids: create.integer_ids,
        audit: create.audit,
        id_name: create.id_name.clone(),
        quota_bytes: create.quota_bytes,
        client_history: client_history.stored_at(overlay.feature_level()).into(),
        ..Collection::default()
    };
    references::create_references(overlay, &mut collection, &create.references, stamp, limits)?;
    index_replacements::settle(&mut collection, stamp.revision)?;
    overlay.take_collection_id();
    overlay.catalog_mut().insert(collection.clone())?;
    let info = proto::CollectionInfo { collection: Some(Box::new(collection.clone())) };
    effects.push(Effect { kind: Some(Kind::CreateCollection(collection)) });
    Ok(OperationDecision::Change { effects, result: outcome::Result::Collection(info) })
}

/// Rejects a new collection if the limit is reached. The same limit applies separately to the
/// dropped collections that snapshots retain. System collections do not count.
pub(in crate::decide) fn check_collection_limit(
    overlay: &Overlay,
    limits: &Limits,
) -> Result<(), proto::Refusal> {
    let (max, catalog) = (limits.collections_max, overlay.catalog());
    let dropped = catalog.count_with(CollectionProperty::Dropped);
    // Dropped collections have system names.
    let live = catalog.len() - catalog.count_with(CollectionProperty::System);
    let detail = if live >= max {
        format!("the cluster has reached the limit of {max} collections: drop one first")
    } else if dropped >= max {
        format!(
            "snapshots retain {dropped} dropped collections: delete some of the snapshots first"
        )
    } else {
        return Ok(());
    };
    Err(refusal("too_many_collections", detail))
}

pub(in crate::decide) fn drop(
    writer: &mut OverlayWriter<'_>,
    drop: &proto::DropCollection,
) -> Result<OperationDecision, DecideError> {
    let collection = find_droppable(writer.overlay, &drop.name, |_| false)?;
    Ok(OperationDecision::Change {
        effects: snapshots::drop_collection(writer, &collection)?,
        result: outcome::Result::Done(proto::Done::default()),
    })
}

/// The collection called `name`, or a refusal if it cannot be dropped. A referring collection
/// prevents the drop unless `is_also_dropped` says that the command drops it too.
pub(in crate::decide) fn find_droppable(
    overlay: &Overlay,
    name: &str,
    is_also_dropped: impl Fn(&str) -> bool,
) -> Result<Arc<Collection>, DecideError> {
    // System collections cannot be dropped. Without its API keys, a cluster would reject every
    // command.
    let Some(collection) = overlay.catalog().get(name).filter(|_| !is_system(name)).cloned() else {
        return Err(collection_not_found(name, "nothing was dropped").into());
    };
    let catalog = overlay.catalog();
    let stays = |id: u32| catalog.by_id(id).is_none_or(|found| !is_also_dropped(&found.name));
    let mut referrers = catalog.referrers(collection.id).iter();
    if let Some((referrer, index)) =
        referrers.find(|(referrer, _)| *referrer != collection.id && stays(*referrer))
    {
        let (referrer, path) = (references::name_collection(catalog, *referrer), index.path());
        let detail = format!(
            "collection {referrer:?} references {name:?} in field {path:?}: drop that reference \
             first"
        );
        return Err(refusal("collection_referenced", detail).into());
    }
    if collection.restore().is_some() {
        return Err(crate::decide::base::error::refuse_during_restore(name).into());
    }
    Ok(collection)
}

/// Gives the cluster its identity and its first service key, unless it already has them.
pub(in crate::decide) fn bootstrap(
    writer: &mut OverlayWriter<'_>,
    bootstrap: &proto::Bootstrap,
) -> Result<OperationDecision, DecideError> {
    let OverlayWriter { overlay, stamp, .. } = writer;
    if overlay.bootstrapped() {
        let revision = stamp.revision - 1;
        return Ok(OperationDecision::Noop {
            revision,
            result: outcome::Result::Done(proto::Done::default()),
        });
    }
    overlay.set_bootstrapped();
    let identity = proto::Identity {
        cluster_id: bootstrap.cluster_id.clone(),
        secret: bootstrap.secret.clone(),
    };
    let collection = Collection {
        id: overlay.take_collection_id().max(API_KEYS),
        name: API_KEYS_NAME.to_owned(),
        created_revision: stamp.revision,
        created_ms: stamp.time_ms,
        ..Collection::default()
    };
    overlay.catalog_mut().insert(collection.clone())?;
    let target = TargetCollection::from(&collection);
    let mut effects = vec![
        Effect { kind: Some(Kind::Identity(identity)) },
        Effect { kind: Some(Kind::CreateCollection(collection)) },
    ];
    if let Some(key) = &bootstrap.service_key {
        writer.write(&target, key, None)?;
        effects.extend(writer.overlay.staged_effects()?);
    }
    let level = bootstrap.feature_level.min(proto::FEATURE_LEVEL);
    writer.overlay.set_feature_level(level.max(writer.overlay.feature_level()));
    Ok(OperationDecision::Change { effects, result: outcome::Result::Done(proto::Done::default()) })
}
