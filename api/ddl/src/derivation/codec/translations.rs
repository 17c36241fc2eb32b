//! The native definitions that a table owns.

use aerodb_proto::{SqlTranslation, SqlUpgradeFinding};
use aerodb_sql::SqlResult;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::elements::report_invalid;
use crate::model::plan::CollectionPlan;

/// Raise this when stored definitions get other native policies. The leader then derives them
/// again. A translation that older nodes cannot enforce also needs a feature level.
pub(crate) const TRANSLATOR_VERSION: u32 = 1;

/// The record of a translation by this version.
pub fn encode_translation(
    plan: &CollectionPlan,
    findings: Vec<SqlUpgradeFinding>,
) -> SqlTranslation {
    let CollectionPlan {
        definition,
        references,
        indexes,
        policies,
        name: _,
        source: _,
        documents: _,
        notes: _,
    } = plan.clone();
    SqlTranslation {
        translator_version: TRANSLATOR_VERSION,
        settings: Value::Object(definition).to_string().into(),
        indexes: Value::Array(indexes).to_string().into(),
        references: Value::Array(references).to_string().into(),
        policies: Value::Array(policies).to_string().into(),
        findings,
        table: None,
    }
}

/// What SQL owns in `collection`.
pub fn decode_translation(collection: &str, record: &SqlTranslation) -> SqlResult<CollectionPlan> {
    let SqlTranslation {
        settings,
        indexes,
        references,
        policies,
        translator_version: _,
        findings: _,
        table: _,
    } = record;
    Ok(CollectionPlan {
        name: collection.to_owned(),
        definition: decode_json(settings)?,
        indexes: decode_json(indexes)?,
        references: decode_json(references)?,
        policies: decode_json(policies)?,
        source: String::new(),
        documents: None,
        notes: Vec::new(),
    })
}

fn decode_json<T: DeserializeOwned>(bytes: &[u8]) -> SqlResult<T> {
    serde_json::from_slice(bytes).map_err(|_| report_invalid("translation"))
}
