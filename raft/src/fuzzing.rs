//! Exposes private decoders to the fuzz targets in `cluster-tests/fuzz`. Not part of the public
//! API.

use aerodb_proto as proto;
use bytes::Bytes;
use prost::Message;

use crate::base::convert;
use crate::network;
use crate::storage::snapshot::manifest as snapshot;

/// Decodes and re-encodes a log entry.
///
/// # Errors
/// If `bytes` is not a valid entry.
pub fn log_entry(bytes: &[u8]) -> Result<Vec<u8>, String> {
    let entry =
        convert::decode_entry(Bytes::copy_from_slice(bytes)).map_err(|error| error.to_string())?;
    Ok(convert::encode_entry(&entry).to_vec())
}

/// Decodes and validates a snapshot manifest received from another node.
///
/// # Errors
/// If the manifest is malformed or invalid.
pub fn manifest(bytes: &[u8]) -> Result<(), String> {
    let manifest = proto::SnapshotManifest::decode(bytes).map_err(|error| error.to_string())?;
    snapshot::check(&manifest).map_err(|error| error.to_string())?;
    snapshot::meta(&manifest).map_err(|error| error.to_string())?;
    assert!(
        !snapshot::name(&manifest).contains('/'),
        "the snapshot name contains a path separator"
    );
    Ok(())
}

/// Decodes an append request from a leader.
///
/// # Errors
/// If `bytes` is not a valid request.
pub fn append(bytes: &[u8]) -> Result<(), String> {
    let request = proto::AppendRequest::decode(bytes).map_err(|error| error.to_string())?;
    network::append_from_wire(request).map(drop).map_err(|status| status.message().to_owned())
}
