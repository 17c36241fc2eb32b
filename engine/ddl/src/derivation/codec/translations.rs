//! The record of the native definitions that a table owns.

use aerodb_proto::{NativeTable, SqlTranslation, SqlUpgradeFinding};

/// Raise this when stored definitions get another native form. The leader then derives them again.
/// A translation that older nodes cannot enforce also needs a feature level.
pub(crate) const TRANSLATOR_VERSION: u32 = 1;

/// The record of a translation by this version. It has no name, so a rename cannot outdate it.
pub fn encode_translation(table: &NativeTable, findings: Vec<SqlUpgradeFinding>) -> SqlTranslation {
    let table = NativeTable { name: String::new(), ..table.clone() };
    SqlTranslation { translator_version: TRANSLATOR_VERSION, findings, table: Some(table) }
}

/// What SQL owns in `collection`.
pub fn decode_translation(collection: &str, record: &SqlTranslation) -> NativeTable {
    NativeTable { name: collection.to_owned(), ..record.table.clone().unwrap_or_default() }
}
