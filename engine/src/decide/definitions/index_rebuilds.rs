//! Tokenizer versions of text indexes, and rebuilds that move an index to the latest one.
//!
//! A rebuild adds a replacement index, which is built like any other index. Searches use the
//! original until `index_replacements::settle` swaps the two.

use aerodb_proto as proto;
use aerodb_search::text::TokenizerVersion;
use proto::{Collection, Index, IndexState, TextIndex, outcome};

use super::indexes;
use crate::decide::base::error::DecideError;
use crate::decide::base::{CommitStamp, OperationDecision, refusal};
use crate::decide::overlay::Overlay;

/// Sets the latest tokenizer version, unless the index uses the PostgreSQL-compatible tokenizer.
pub(in crate::decide) fn with_latest_tokenizer(text: TextIndex) -> TextIndex {
    if has_postgres_tokenizer(&text) {
        return text;
    }
    TextIndex { analysis_version: TokenizerVersion::V2.number(), ..text }
}

fn has_postgres_tokenizer(text: &TextIndex) -> bool {
    TokenizerVersion::from_number(text.analysis_version).is_some_and(TokenizerVersion::is_postgres)
}

/// Starts a rebuild of the text index `name`. Does nothing if one is already in progress, and
/// retries one that has failed.
pub(in crate::decide) fn begin_rebuild(
    overlay: &mut Overlay,
    mut collection: Collection,
    name: &str,
    stamp: CommitStamp,
) -> Result<OperationDecision, DecideError> {
    // `replaces` is the ID of the index that is being rebuilt, or 0 for an ordinary index.
    let is_requested = |index: &&Index| index.name == name && index.replaces == 0;
    let Some(original) = collection.indexes.iter().find(is_requested).cloned() else {
        let detail = format!("collection {:?} has no index named {name:?}", collection.name);
        return Err(refusal("index_not_found", detail).into());
    };
    let Some(text) = original.text.clone().filter(|_| original.state() == IndexState::Ready) else {
        let detail = format!(
            "index {:?} cannot be rebuilt because it is not a full-text index in state `ready`: \
             wait for its build, or drop and recreate it",
            original.name
        );
        return Err(refusal("invalid_index", detail).into());
    };
    let text = Some(with_latest_tokenizer(text));
    let mut cleared = Vec::new();
    if let Some(earlier) = collection.indexes.iter().find(|index| index.replaces == original.id) {
        if earlier.text == text && earlier.state() != IndexState::Failed {
            let info = proto::CollectionInfo { collection: Some(Box::new(collection)) };
            let result = outcome::Result::Collection(info);
            return Ok(OperationDecision::Noop { revision: stamp.revision - 1, result });
        }
        cleared.push(earlier.id);
    }
    collection.indexes.retain(|index| index.replaces != original.id);
    collection.next_index_id += 1;
    collection.indexes.push(Index {
        id: collection.next_index_id,
        state: IndexState::Building.into(),
        created_revision: stamp.revision,
        ready_revision: 0,
        replaces: original.id,
        lacks_entries: false,
        text,
        ..original
    });
    indexes::replace_collection(overlay, collection, stamp, cleared, Vec::new())
}
