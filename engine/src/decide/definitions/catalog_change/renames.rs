//! Renames collections. They keep their IDs, and therefore their documents and history.

use std::collections::BTreeSet;

use aerodb_proto as proto;
use proto::effect::Kind;
use proto::{Collection, Effect, RenameCollections};

use crate::catalog::CollectionProperty;
use crate::catalog::is_system;
use crate::decide::base::error::{DecideError, collection_not_found};
use crate::decide::base::refusal;
use crate::decide::overlay::Overlay;

pub(super) fn rename_collections(
    overlay: &mut Overlay,
    rename: &RenameCollections,
) -> Result<Vec<Effect>, DecideError> {
    let mut changed = Vec::new();
    // All names are released first, so that two collections can exchange them.
    for (from, to) in &rename.new_names {
        let found = overlay.catalog().get(from).filter(|_| !is_system(from) && !is_system(to));
        let found = found.ok_or_else(|| collection_not_found(from, "nothing was renamed"))?;
        changed.push(Collection { name: to.clone(), ..Collection::clone(found) });
        overlay.catalog_mut().remove(from);
    }
    for collection in &changed {
        let name = &collection.name;
        let is_reserved = overlay.catalog().list_restores().any(|it| it.name == *name);
        if collection.restore().is_some() || is_reserved {
            return Err(crate::decide::base::error::refuse_during_restore(name).into());
        }
        if overlay.catalog().get(name).is_some() {
            let detail = format!("collection {name:?} already exists");
            return Err(refusal("collection_exists", detail).into());
        }
        overlay.catalog_mut().insert(collection.clone())?;
    }
    // Log each renamed collection, and each collection whose references name a renamed one.
    let find_name = |id: u32| changed.iter().find(|it| it.id == id).map(|it| &it.name);
    let mut effects = Vec::new();
    let catalog = overlay.catalog();
    let referrers = changed.iter().flat_map(|it| catalog.referrers(it.id)).map(|(id, _)| *id);
    // `referrers` omits the dropped collections.
    let dropped = catalog.list_with(CollectionProperty::Dropped).map(|it| it.id);
    let ids: BTreeSet<u32> =
        changed.iter().map(|it| it.id).chain(referrers).chain(dropped).collect();
    for stored in ids.into_iter().filter_map(|id| catalog.by_id(id).cloned()).collect::<Vec<_>>() {
        let mut targets = stored.indexes.iter().filter_map(|index| index.reference.as_ref());
        if find_name(stored.id).is_none() && targets.all(|it| find_name(it.collection_id).is_none())
        {
            continue;
        }
        let mut collection = Collection::clone(&stored);
        for reference in collection.indexes.iter_mut().filter_map(|it| it.reference.as_mut()) {
            if let Some(name) = find_name(reference.collection_id) {
                reference.collection.clone_from(name);
            }
        }
        overlay.catalog_mut().insert(collection.clone())?;
        let change = proto::ChangeCollection { collection: Some(collection), ..Default::default() };
        effects.push(Effect { kind: Some(Kind::ChangeCollection(change)) });
    }
    Ok(effects)
}
