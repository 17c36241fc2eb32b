//! Records when a partitioned table has gained or lost rows without events, so that readers of its
//! history can tell.

use std::collections::BTreeSet;

use aerodb_proto::{Collection, PartitionRevisions};
use prost::Message;

use super::effects::EffectWriter;
use crate::storage::error::Error;
use crate::storage::state::keys;

/// The names of the collections that the effects of one command concern.
#[derive(Default)]
pub(super) struct PartitionChanges {
    changed_parents: BTreeSet<String>,
    /// The partitioned tables that no longer have their names.
    former_parents: BTreeSet<String>,
}

impl EffectWriter<'_> {
    /// Notes the change of a stored collection. `after` is `None` if it is dropped.
    pub(super) fn note_partition_change(
        &mut self,
        before: &Collection,
        after: Option<&Collection>,
    ) -> Result<(), Error> {
        let revision = self.meta.revision;
        let kept = after.filter(|after| after.name == before.name);
        let parent = after.and_then(Collection::parent_name);
        if before.parent_name().is_some() && (kept.is_none() || parent.is_none()) {
            self.delete_meta(keys::partition_revisions(&before.name));
        }
        if before.is_partitioned() && kept.is_none() {
            self.partition_changes.former_parents.insert(before.name.clone());
        }
        if before.parent_name() != parent || (parent.is_some() && kept.is_none()) {
            let parents = before.parent_name().into_iter().chain(parent).map(str::to_owned);
            self.partition_changes.changed_parents.extend(parents);
            if let Some(after) = after.filter(|_| parent.is_some()) {
                self.edit_partition_revisions(&after.name, |it| it.attached = revision)?;
            }
        }
        if let Some(after) = after.filter(|it| it.is_partitioned() && !before.is_partitioned()) {
            self.edit_partition_revisions(&after.name, |it| it.converted = revision)?;
        }
        Ok(())
    }

    /// Ends a command.
    pub(super) fn finish_partition_changes(&mut self) -> Result<(), Error> {
        let PartitionChanges { changed_parents, former_parents } =
            std::mem::take(&mut self.partition_changes);
        let revision = self.meta.revision;
        for name in changed_parents.difference(&former_parents) {
            self.edit_partition_revisions(name, |it| it.changed = revision)?;
        }
        for name in former_parents {
            self.delete_meta(keys::partition_revisions(&name));
        }
        Ok(())
    }

    fn edit_partition_revisions(
        &mut self,
        name: &str,
        edit: impl FnOnce(&mut PartitionRevisions),
    ) -> Result<(), Error> {
        let key = keys::partition_revisions(name);
        let stored = self.get_meta(&key)?.unwrap_or_default();
        let mut revisions = PartitionRevisions::decode(stored)
            .map_err(|error| Error::malformed("a partition", error))?;
        edit(&mut revisions);
        self.put_meta(key, revisions.encode_to_vec());
        Ok(())
    }
}
