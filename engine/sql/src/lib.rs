//! An interpreter for a subset of PostgreSQL's SQL and PL/pgSQL. It is deterministic and
//! synchronous: time, randomness, the caller and all data come from a [`SqlHost`].
//!
//! A [`SqlCatalog`] holds tables, functions and triggers, and caches their plans. A [`SqlSession`]
//! runs one call against a host, under [`SqlLimits`]. `docs/design/sql.md` describes the design.
//!
//! `syntax` parses a statement, `bind` resolves its names and types and produces a `plan`,
//! `optimize` rewrites that plan, and `run` executes it. `ARCHITECTURE.md` lists all layers, and
//! says where a change goes. Terms used throughout:
//!
//! - Host: the [`SqlHost`] that embeds the interpreter and owns the data.
//! - Program: the body of a function, a `DO` block or a single statement, with its variables.
//! - Slot: a position in the array of values that holds a statement's current rows.
//! - Work unit: the measure of CPU work. Code charges work units and memory to the [`SqlMeter`].
//! - Definer: a function or view that runs with the database owner's rights.
//! - Refusal: the error for valid PostgreSQL that is not supported (`refuse!`).

#[macro_use]
pub mod base;

mod bind;
mod builtins;
pub mod catalog;
pub mod fuzzing;
mod optimize;
pub mod plan;
mod run;
pub mod syntax;
pub mod testing;
pub mod value;

pub use base::profile::ScanPath;
pub use base::spool::{SpoolDisk, SpoolFile};
pub use base::{
    ConversionCharge, ErrorCause, ErrorKind, ErrorReport, ExternalSorter, FREE_QUERY_BYTES,
    FullName, MemoryLease, OperatorWork, PrefixDecoder, PrefixEncoder, ProfileEntry, QueryProfile,
    SortSpace, SortedRecords, SourcePosition, SpillThreshold, SqlError, SqlLimits, SqlResult,
    SqlState, contain_panics, is_panic_contained, limit_conversion, set_memory_contended,
    with_memory_pool,
};
pub use bind::{CallerFilter, ExpressionContext, PlanFacts, ScanFacts};
pub use builtins::{BuiltInSignature, HIDDEN_PASSWORD_HASH, list_built_in_signatures};
pub use catalog::temporary_functions::TemporaryFunctions;
pub use catalog::temporary_views::TemporaryView;
pub use catalog::{
    BACKEND_ROLE, ColumnDefinition, ConditionInputs, DOCUMENT_ID_COLUMN, DomainColumn,
    EXPOSE_CONNECTION_OBJECTS, ExpressionKey, IndexDefinition, MATERIALIZED_SCHEMA, PartitionBound,
    PartitionLink, PartitionMethod, PartitionScheme, PartitionSet, READ_ALL_ROLE,
    SUPABASE_DEFAULT_GRANTS, ScanFunction, SharedPartition, SqlCatalog, SqlFunction, SqlTable,
    SqlTrigger, SqlView, TableDefinition, TableField, TriggerMode, TriggerState, ViewDefinition,
};
pub use plan::host::{
    AccessCounts, AccessedObject, AdvisoryKey, BlockQuery, CascadeAction, CatalogHost,
    ChannelMessage, CompiledJsonSchema, CronChange, CronJobKey, CursorHost, DefinitionHost,
    FieldUse, HttpRequest, KeyFilter, LockCall, LockHost, LockScope, NewJob, QueryResult,
    RetainedSnapshot, RoleHost, RowVersion, RowVisibility, ScanCondition, ScanCursor, ScanHost,
    ScanOperator, ScanOrder, ScanPage, ScanRequest, ScanSearch, ScanTest, SearchKind, SecretChange,
    SequenceHost, SequenceRow, ServiceHost, SessionHost, SqlCaller, SqlHost, StatementHost,
    StatisticsHost, StoredRow, SystemCatalog, SystemContext, TableSample, TransactionHost,
    WithoutCatalog, WithoutCursors, WithoutDefinitions, WithoutLocks, WithoutRoles,
    WithoutSequences, WithoutServices, WithoutSession, WithoutStatements, WithoutStatistics,
    WithoutTransactions, WithoutWrites, WriteHost, WriteRevision,
};
pub use run::SqlSession;
pub use run::connection::{ConnectionContext, ConnectionSettings, ConnectionState};
pub use run::eval::condition::RowCondition;
pub use run::eval::scalar::ScalarExpression;
pub use run::portal::{PortalFetch, SuspendedPortals};
pub use run::prepared::PreparedStatement;
pub use run::program::postponed::PostponedStatement;
pub use run::session_functions::{STORAGE_OPERATION_SETTING, is_identity_setting};
pub use run::session_state::SessionState;
pub use run::stream::ResultSink;
pub use run::temporary_tables::keys::SegmentKeys;
pub use run::temporary_tables::saved::{SavedTable, SavedTables, TemporaryUse};
pub use run::temporary_tables::segments::{RowSegment, SegmentTransfer};
pub use run::write::typed_rows::{OpenStatement, RowConflict, RowWrite};
pub use syntax::commands::aggregates::{AggregateSyntax, SupportFunction};
pub use syntax::commands::definitions::{DefinitionName, SqlStatement, is_tuning_setting};
pub use syntax::commands::jobs::split_job_command;
pub use syntax::commands::session_commands::{
    DiscardTarget, ExplainFormat, ExplainOptions, SessionCommand, SettingChange,
    TransactionCommand, parse_session_script,
};
pub use syntax::commands::table_copies::rewrite_select_into;
pub use syntax::dialect::MeteredDialect;
pub use syntax::facts::{CodeFacts, CodeFeature};
pub use syntax::keywords::{
    ColumnSource, CommitAction, IndexKind, LockMode, LockPolicy, RowOperation, SettingLifetime,
};
pub use syntax::memory::estimate_parsing_bytes;
pub use syntax::plpgsql::outline::{BodySignature, OutlineKind, StatementOutline};
pub use syntax::print;
pub use syntax::tokens::{SQL_THREAD_STACK_BYTES, parse_string_literal, split_script};
pub use syntax::tree::{QualifiedName, SortDirection};
pub use value::{
    BaseType, CopyInput, CopyStream, DeclaredDomain, DeclaredType, EnumType, ExactDecimal,
    IcuCollation, ItemDecoder, ItemEncoder, JsonOrder, JsonText, JsonValue, ObjectClass,
    ParameterSpool, RowType, SessionZone, SharedList, SpoolTarget, SpooledItem, SpooledList,
    SqlMeter, SqlType, SqlValue, StringType, StructuredType, StructuredValue, TextOrder,
    TimeInterval, TimeKind, TranslatedRegex, UNDECLARED_FIELDS, ValueDecoder,
    build_prefix_sort_key, build_sort_key, collate_text, translate_regex,
};
