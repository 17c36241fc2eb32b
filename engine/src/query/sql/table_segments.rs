//! Transfers the rows of large temporary tables between the client's node and its transaction on
//! the leader. The rows are divided into immutable *segments* (`run/temporary_tables/segments.rs`
//! in `engine/sql`), and each request carries one segment.

use std::sync::Arc;

use aerodb_proto::{
    SqlConnectionCall, SqlConnectionResult, SqlConnectionState, SqlResultSet, SqlResults,
    SqlTableSegment,
};
use aerodb_sql::SegmentTransfer;

/// Converts a segment to its protobuf message, for a request or a result.
pub fn encode_segment(transfer: SegmentTransfer) -> SqlTableSegment {
    SqlTableSegment {
        table: transfer.table,
        position: transfer.position as u64,
        rows: bytes::Bytes::from_owner(transfer.rows),
    }
}

pub(super) fn decode_segment(segment: &SqlTableSegment) -> SegmentTransfer {
    SegmentTransfer {
        table: segment.table.clone(),
        position: segment.position as usize,
        rows: Arc::from(&segment.rows[..]),
    }
}

/// Handles `call` if it is a transfer, which adds a segment to `queue` or takes one from it.
/// Returns `None` for any other call.
pub(crate) fn transfer_segment(
    queue: &mut Vec<SegmentTransfer>,
    call: &SqlConnectionCall,
) -> Option<SqlResults> {
    if let Some(segment) = &call.sent_segment {
        queue.push(decode_segment(segment));
        return Some(SqlResults::default());
    }
    if !call.fetches_segment {
        return None;
    }
    let segments = queue.pop().into_iter().map(encode_segment).collect();
    let state = Some(SqlConnectionState { segments, ..Default::default() });
    let connection = Some(Box::new(SqlConnectionResult { state, ..Default::default() }));
    let results = vec![SqlResultSet { connection, ..Default::default() }];
    Some(SqlResults { results, ..Default::default() })
}
