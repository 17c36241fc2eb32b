//! What every stage uses: errors, SQLSTATEs, limits, the lexer and temporary files.

#[macro_use]
pub(crate) mod error;

mod full_name;
pub mod lexer;
pub(crate) mod limits;
pub(crate) mod memory_pool;
mod omission;
mod panics;
pub(crate) mod prefix_block;
pub(crate) mod profile;
mod qualified_name;
pub(crate) mod quoting;
pub mod redaction;
mod shared_map;
pub(crate) mod sorter;
pub(crate) mod spool;
pub mod sqlstate;

pub use error::{ErrorCause, ErrorKind, ErrorReport, SourcePosition, SqlError, SqlResult};
pub use full_name::FullName;
pub use limits::{ConversionCharge, SpillThreshold, SqlLimits, limit_conversion};
pub use memory_pool::{FREE_QUERY_BYTES, MemoryLease, set_memory_contended, with_memory_pool};
pub use omission::choose_omitted_columns;
pub use panics::{contain_panics, is_panic_contained};
pub use prefix_block::{PrefixDecoder, PrefixEncoder};
pub use profile::{OperatorWork, ProfileEntry, ProfiledTable, QueryProfile};
pub use qualified_name::QualifiedName;
pub use shared_map::{SharedEntries, SharedMap};
pub use sorter::{ExternalSorter, SortSpace, SortedRecords};
pub use sqlstate::SqlState;
