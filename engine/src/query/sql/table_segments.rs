//! Moves the segments of temporary tables between a connection and its transaction, one per step.

use std::sync::Arc;

use aerodb_proto::{
    SqlConnectionCall, SqlConnectionResult, SqlConnectionState, SqlResultSet, SqlResults,
    SqlTableSegment,
};
use aerodb_sql::SegmentTransfer;

/// The form of a segment in a request or a result.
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

/// Runs `call` if it only adds a segment to `queue`, or fetches one.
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
