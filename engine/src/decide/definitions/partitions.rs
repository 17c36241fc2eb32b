//! Refuses the changes of the admin API that would have no effect on a partitioned table, because
//! its partitions store the rows.

use aerodb_proto::{ChangeSettings, CreateIndex, REPLACES_BY_NAME, Refusal};

use crate::decide::base::refusal;
use crate::decide::overlay::Overlay;

fn refuse_if_partitioned(
    overlay: &Overlay,
    collection: &str,
    what: &str,
    advice: &str,
) -> Result<(), Refusal> {
    if overlay.catalog().get(collection).is_some_and(|it| it.is_partitioned()) {
        let detail = format!("the partitioned table {collection:?} cannot have {what}: {advice}");
        return Err(refusal("invalid_parameter", detail));
    }
    Ok(())
}

pub(in crate::decide) fn check_index(
    overlay: &Overlay,
    create: &CreateIndex,
) -> Result<(), Refusal> {
    if create.index.as_ref().is_some_and(|it| it.replaces == REPLACES_BY_NAME) {
        return Ok(());
    }
    let advice = "use CREATE INDEX, or add it to each partition";
    refuse_if_partitioned(overlay, &create.collection, "an index of the admin API", advice)
}

pub(in crate::decide) fn check_settings(
    overlay: &Overlay,
    change: &ChangeSettings,
) -> Result<(), Refusal> {
    let advice = "set it on each partition";
    if change.quota_bytes.is_some_and(|bytes| bytes > 0) {
        refuse_if_partitioned(overlay, &change.collection, "a quota", advice)?;
    }
    if change.full_scans_forbidden == Some(true) {
        refuse_if_partitioned(overlay, &change.collection, "`full_scans: false`", advice)?;
    }
    if change.schema.is_some() {
        refuse_if_partitioned(
            overlay,
            &change.collection,
            "a JSON Schema of its own",
            "add a check constraint",
        )?;
    }
    Ok(())
}
