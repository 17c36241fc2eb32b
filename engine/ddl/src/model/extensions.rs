//! The extensions that are built in or installed.

use aerodb_sql::FullName;

use super::DefinitionModel;

/// The extensions whose functions and types AeroDB implements itself.
pub(crate) const BUILT_IN_EXTENSIONS: &[&str] = &[
    "citext",
    "fuzzystrmatch",
    "hstore",
    "ltree",
    "moddatetime",
    "pg_cron",
    "pg_hashids",
    "pg_jsonschema",
    "pg_net",
    "pg_trgm",
    "pgcrypto",
    "pgjwt",
    "plpgsql",
    "supabase_vault",
    "unaccent",
    "uuid-ossp",
    "vector",
];

/// The name of the message queue extension and of its schema.
pub(crate) const QUEUE_EXTENSION: &str = "pgmq";

/// The extensions that a new Supabase project has without `CREATE EXTENSION`.
pub(crate) const DEFAULT_EXTENSIONS: [&str; 5] =
    ["pg_stat_statements", "pgcrypto", "plpgsql", "supabase_vault", "uuid-ossp"];

impl DefinitionModel {
    /// Whether `pgmq` is installed. It consists of ordinary SQL objects, such as this type.
    pub(crate) fn has_queues(&self) -> bool {
        self.has_type(&FullName::new(QUEUE_EXTENSION, "message_record"))
    }
}
