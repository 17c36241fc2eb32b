//! Records: one line of JSON for each failed or slow request, log line, event, or line that a
//! function printed.
//!
//! [`RecordLog`] takes them, [`RecordLog::search`] finds them again. They lie in `records/` of the
//! data folder, the full files compressed, so that `grep` and `zstdcat` read them when the node is
//! dead.

mod files;
mod record;
mod repeats;
mod search;
mod time;
mod writer;

pub use record::{FieldValue, Record, RecordLevel, RecordLine};
pub use search::{RecordPage, RecordQuery, StatusFilter};
pub use time::RecordTime;
pub use writer::{RecordLimits, RecordLog};
