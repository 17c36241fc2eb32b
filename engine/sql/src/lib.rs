//! An interpreter for a subset of PostgreSQL's SQL and PL/pgSQL. It is deterministic and
//! synchronous: time, randomness, the caller and all data come from a [`SqlHost`].
//!
//! A [`SqlCatalog`] holds tables, functions and triggers, and caches their plans. A [`SqlSession`]
//! runs one call against a host, under [`SqlLimits`]. `docs/design/sql.md` describes the design.
//!
//! A statement passes through three stages: `syntax` parses it, `bind` resolves its names and types
//! and produces a `plan`, and `run` executes that plan. Terms used throughout:
//!
//! - Host: the [`SqlHost`] that embeds the interpreter and owns the data.
//! - Program: the body of a function, a `DO` block or a single statement, with its variables.
//! - Slot: a position in the array of values that holds a statement's current rows.
//! - Step: the unit of work. Code charges steps and memory to the [`SqlMeter`].
//! - Definer: a function or view that runs with the database owner's rights.
//! - Refusal: the error for valid PostgreSQL that is not supported (`refuse!`).

#[macro_use]
mod error;

mod absent;
mod bind;
mod builtins;
mod catalog;
mod connection;
pub mod deparse;
mod expression_keys;
pub mod fuzzing;
mod host;
pub mod lexer;
mod limits;
mod locks;
pub mod logical;
mod memory_pool;
pub mod names;
mod parameter_spool;
mod plan;
mod prefix_block;
mod prepared;
mod profile;
pub mod redaction;
mod regex;
mod run;
mod session;
mod session_state;
mod sorter;
mod spooled_list;
pub mod sqlstate;
mod syntax;
pub mod system;
mod table;
mod temporary_tables;
pub mod testing;
mod trigger_modes;
mod value;
mod view;
pub mod wire;

pub use absent::is_absent_type;
pub use bind::{CallerFilter, ExpressionContext, PlanFacts, ScanFacts};
pub use builtins::STORAGE_OPERATION_SETTING;
pub use builtins::{BuiltInSignature, list_built_in_signatures};
pub use builtins::{HIDDEN_PASSWORD_HASH, is_identity_setting};
pub use catalog::{BACKEND_ROLE, EXPOSE_CONNECTION_OBJECTS};
pub use catalog::{ConditionInputs, SqlCatalog, SqlFunction, SqlTrigger};
pub use connection::{
    ConnectionContext, ConnectionSettings, ConnectionState, LateRead, SettingLifetime,
};
pub use error::{ErrorCause, ErrorKind, ErrorReport, SourcePosition, SqlError, SqlResult};
pub use expression_keys::ExpressionKey;
pub use host::{AccessCounts, AccessedObject, RetainedSnapshot, RowVisibility, WriteRevision};
pub use host::{
    CascadeAction, HttpRequest, RowOperation, ScanCondition, ScanOperator, ScanOrder, ScanPage,
    ScanRequest, ScanSearch, SearchKind, SequenceRow, SqlCaller, SqlHost, StoredRow, TableField,
};
pub use host::{ChannelMessage, CronChange, CronJobKey, FieldUse, NewJob, SecretChange};
pub use host::{CompiledJsonSchema, ScanCursor, ScanFunction, ScanPath, ScanTest, TableSample};
pub use limits::{ConversionCharge, SqlLimits, SqlMeter, limit_conversion};
pub use locks::{AdvisoryKey, LockCall, LockMode, LockPolicy, LockScope, RowVersion};
pub use memory_pool::{FREE_QUERY_BYTES, MemoryLease, with_memory_pool};
pub use parameter_spool::{ParameterSpool, SpoolDisk, SpoolFile};
pub use prefix_block::{PrefixDecoder, PrefixEncoder};
pub use prepared::PreparedStatement;
pub use profile::{OperatorWork, ProfileEntry, QueryProfile};
pub use regex::{TranslatedRegex, translate_regex};
pub use run::condition::RowCondition;
pub use run::dynamic::BlockQuery;
pub use run::portal::{PortalFetch, SuspendedPortals};
pub use run::scalar::ScalarExpression;
pub use run::stream::ResultSink;
pub use run::write::typed_rows::{OpenStatement, RowConflict, RowWrite};
pub use session::{QueryResult, SqlSession, contain_panics, is_panic_contained};
pub use session_state::SessionState;
pub use sorter::{ExternalSorter, SortSpace, SortedRecords};
pub use spooled_list::{ItemDecoder, ItemEncoder, SpoolTarget, SpooledItem, SpooledList};
pub use sqlstate::SqlState;
pub use syntax::definitions::{DefinitionName, SqlStatement, is_tuning_setting};
pub use syntax::dialect::MeteredDialect;
pub use syntax::facts::{CodeFacts, CodeFeature};
pub use syntax::jobs::split_job_command;
pub use syntax::memory::estimate_parsing_bytes;
pub use syntax::plpgsql::outline::{BodySignature, OutlineKind, StatementOutline};
pub use syntax::protocol_commands;
pub use syntax::session_commands::{
    DiscardTarget, SessionCommand, SettingChange, TransactionCommand, parse_session_script,
};
pub use syntax::tokens::{SQL_THREAD_STACK_BYTES, check_nesting, split_script};
pub use syntax::tree::{QualifiedName, SortDirection};
pub use table::{
    ColumnDefinition, ColumnSource, DOCUMENT_ID_COLUMN, DomainColumn, IndexDefinition, IndexKind,
    SqlTable, TableDefinition, TablePartition,
};
pub use temporary_tables::saved::{CommitAction, SavedTable, SavedTables};
pub use trigger_modes::{TriggerMode, TriggerState};
pub use value::collation::{JsonOrder, build_prefix_sort_key, build_sort_key, collate_text};
pub use value::decimal::ExactDecimal;
pub use value::declared::{DeclaredType, StringType, TextOrder};
pub use value::decoder::ValueDecoder;
pub use value::interval::TimeInterval;
pub use value::json::JsonValue;
pub use value::json_text::JsonText;
pub use value::object_ids::ObjectClass;
pub use value::structured::{StructuredType, StructuredValue};
pub use value::types::{EnumType, RowType, SqlType, UNDECLARED_FIELDS};
pub use value::zone::SessionZone;
pub use value::{SharedList, SqlValue};
pub use view::{MATERIALIZED_SCHEMA, SqlView, ViewDefinition};
