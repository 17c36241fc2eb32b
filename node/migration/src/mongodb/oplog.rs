//! The oplog that `mongodump --oplog` saves beside the databases. It is not replayed, so its writes
//! are reported.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use super::bson::{BsonReader, BsonValue, elements};
use super::documents::damaged;
use super::dump::file_content;
use crate::{NoteKind, PlanNote, SourceError};

/// The gzip magic number and the deflate method. `--gzip` does not change the oplog's file name.
const GZIP_START: [u8; 3] = [0x1f, 0x8b, 8];

/// Whether a file is an oplog. A collection named `oplog` has a metadata file.
pub(super) fn is_oplog(path: &Path) -> bool {
    let has_metadata = ["oplog.metadata.json", "oplog.metadata.json.gz"]
        .into_iter()
        .any(|name| path.with_file_name(name).exists());
    (path.ends_with("oplog.bson") || path.ends_with("oplog.bson.gz")) && !has_metadata
}

/// Reports the writes in the oplog of the dump at `root`, if there are any.
pub(super) fn describe_oplog(root: &Path) -> Result<Option<PlanNote>, SourceError> {
    let paths = ["oplog.bson", "oplog.bson.gz"].map(|name| root.join(name));
    let Some(path) = paths.into_iter().find(|path| path.is_file() && is_oplog(path)) else {
        return Ok(None);
    };
    let mut start = Vec::new();
    let read = File::open(&path).and_then(|file| file.take(3).read_to_end(&mut start));
    read.map_err(|error| SourceError::new(error).at(path.display()))?;
    let content = file_content(&path, start == GZIP_START)?;
    let mut writes = 0_u64;
    for entry in BsonReader::new(content, "oplog.bson".to_owned()) {
        let entry = entry?;
        let fields = elements(&entry.bytes).map_err(|_| damaged(&entry.place))?;
        let is_noop = fields.iter().any(|(name, value)| {
            name == "op" && matches!(value, BsonValue::Text(operation) if operation == "n")
        });
        writes += u64::from(!is_noop);
    }
    let text = format!(
        "the oplog is not replayed, so writes made during the dump may be missing or incomplete \
         (entries: {writes})"
    );
    let advice = "stop writes and dump without `--oplog`, or restore this dump with `mongorestore \
                  --oplogReplay` and dump the result";
    Ok((writes > 0).then(|| PlanNote::new(NoteKind::Missing, "oplog", text).advise(advice)))
}
