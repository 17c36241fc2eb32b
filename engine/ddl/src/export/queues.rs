//! Adds `FOR UPDATE SKIP LOCKED` to old `pgmq` (message queue) functions in a dump.
//!
//! Earlier AeroDB releases installed these functions without row locks. In PostgreSQL, two
//! concurrent readers could then receive the same message.

use super::objects::{ObjectKind, SchemaObject};
use crate::model::extensions::QUEUE_EXTENSION;

/// The exact subqueries that released versions installed in `pgmq.read` and `pgmq.pop`, each with
/// its replacement. A subquery that a user has changed does not match, and is dumped as it is. `IN`
/// becomes `= ANY(ARRAY(...))`, because PostgreSQL can run the subquery of an `IN` repeatedly,
/// which would take more messages than its limit.
const LOCKING_FORMS: [(&str, &str); 3] = [
    ("%s order by msg_id limit $2)", "%s order by msg_id limit $2 for update skip locked)"),
    // The form of `read` in earlier versions.
    (
        "in (select msg_id from pgmq.%1$I
                        where vt <= now() and ($3 or message @> $4) order by msg_id limit $2)",
        "= any(array(select msg_id from pgmq.%1$I where vt <= now() and ($3 or message @> $4)
                     order by msg_id limit $2 for update skip locked))",
    ),
    (
        "(select msg_id from pgmq.%1$I where vt <= now() order by msg_id limit 1)",
        "(select msg_id from pgmq.%1$I where vt <= now() order by msg_id limit 1
                       for update skip locked)",
    ),
];

pub(super) fn add_row_locks(object: &mut SchemaObject) {
    if object.kind == ObjectKind::Function && object.key.schema == QUEUE_EXTENSION {
        for (plain, locking) in LOCKING_FORMS {
            object.create[0] = object.create[0].replace(plain, locking);
        }
    }
}
