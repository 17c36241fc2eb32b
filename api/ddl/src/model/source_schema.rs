//! The tables of a database as its statements define them, before they become collections.

use std::collections::{BTreeMap, BTreeSet};

use super::plan::{NoteSubject, PlanNote};

/// The operations on rows that policies and grants distinguish.
pub const ROW_OPERATIONS: [&str; 4] = ["select", "insert", "update", "delete"];

/// A statement of a dump, with its place.
#[derive(Clone, Debug, Default)]
pub struct SqlStatement {
    /// The text, without the semicolon.
    pub text: String,
    /// The file and the line where it begins, such as `schema.sql:120`.
    pub place: String,
}

/// All tables of a database that belong to the app.
#[derive(Clone, Debug, Default)]
pub struct DatabaseSchema {
    /// The tables, also those of the schemas `auth` and `storage`.
    pub tables: Vec<TableSchema>,
    /// Types made with `CREATE TYPE … AS ENUM`, such as `public.mood`, with their labels.
    pub enums: Vec<(String, Vec<String>)>,
    /// Types made with `CREATE DOMAIN`.
    pub domains: Vec<DomainType>,
    /// The values of each composite type, such as `public.address`.
    pub composite_types: BTreeMap<String, super::columns::ColumnKind>,
    /// What roles may do with tables, in the order of the statements.
    pub grants: Vec<TableGrant>,
    /// Who may use schemas, in the order of the statements.
    pub schema_grants: Vec<SchemaGrant>,
    /// Pairs of a role and one of its members.
    pub memberships: BTreeSet<(String, String)>,
    /// The roles as which no request can run.
    pub revoked_roles: BTreeSet<String>,
    /// The server has `aerodb.postgres_rules` on. Grants and policies then name each role that they
    /// apply to, and custom roles get nothing from `authenticated`.
    pub has_postgres_rules: bool,
    /// Functions and procedures.
    pub routines: Vec<Routine>,
    /// Schemas besides `public` whose tables may be opened to callers.
    pub exposed_schemas: Vec<String>,
    /// The schemas that PostgREST serves, if the database configures them.
    pub served_schemas: Option<Vec<String>>,
    /// The values of `pgrst.db_max_rows` and `pgrst.db_aggregates_enabled`, by name.
    pub api_limits: BTreeMap<String, String>,
    /// The migration closes whatever depends on something that it lacks.
    pub fails_closed: bool,
    /// The custom settings whose values are unknown, so that reading them must fail.
    pub custom_settings: BTreeSet<String>,
    /// Supabase's default grants on tables and views must not be assumed.
    pub has_no_default_grants: bool,
    /// The tables that a migration installs as SQL tables, by schema and name.
    pub installed_tables: BTreeSet<(String, String)>,
    /// The name of the function that PostgREST calls before each request.
    pub pre_request: Option<SqlStatement>,
    /// These are all grants, as a dump or a database has them. Migrations leave out those that
    /// Supabase makes by itself.
    pub has_all_grants: bool,
    /// It is a dump without any privileges, as `--no-privileges` makes them. Supabase's default
    /// holds.
    pub lacks_grants: bool,
    /// The server runs these definitions, including their functions and triggers. They are not a
    /// migration's source.
    pub runs_in_server: bool,
    /// The server's compiled definitions, against which the predicates of policies are checked.
    pub interpreter: Option<aerodb_sql::SqlCatalog>,
    /// The arguments of the last `setval` of each sequence: a value, and whether it has been used.
    pub sequence_values: BTreeMap<(String, String), (i64, bool)>,
    /// The triggers on Supabase's own tables, except `storage.objects`, with their tables.
    pub service_triggers: Vec<((String, String), TableTrigger)>,
    /// Roles that users have, other than `authenticated`.
    pub user_roles: BTreeSet<String>,
    /// Statements that nothing was made of: functions, views, triggers.
    pub others: Vec<SqlStatement>,
    /// What could not be read, and why.
    pub notes: Vec<PlanNote>,
}

impl DatabaseSchema {
    /// Whether the API serves the schema `name`.
    pub(crate) fn is_exposed(&self, name: &str) -> bool {
        let is_listed = |names: &Vec<String>| names.iter().any(|it| it == name);
        is_listed(&self.exposed_schemas)
            || (name == "public" && self.served_schemas.as_ref().is_none_or(is_listed))
    }
}

/// A type of a domain: another type with conditions.
#[derive(Clone, Debug, Default)]
pub struct DomainType {
    /// The schema and name, such as `public.email`.
    pub name: String,
    /// What it is made of.
    pub sql_type: String,
    /// It is never null.
    pub not_null: bool,
    /// Its conditions, in which `VALUE` stands for the value.
    pub checks: Vec<TableCheck>,
}

/// A `CHECK` constraint.
#[derive(Clone, Debug, Default)]
pub struct TableCheck {
    /// The name.
    pub name: String,
    /// The condition, which is not false for any row.
    pub expression: String,
    /// It is `NOT VALID`, so existing rows can violate it.
    pub is_unvalidated: bool,
    /// Where it is created.
    pub place: String,
}

/// The operations that can be granted on single columns.
pub(crate) const COLUMN_OPERATIONS: [&str; 3] = ["select", "insert", "update"];

/// A statement `GRANT` or `REVOKE` on tables.
#[derive(Clone, Debug, Default)]
pub struct TableGrant {
    /// The schema of the tables.
    pub schema: String,
    /// The table; `None` for all tables of the schema that there were then.
    pub table: Option<String>,
    /// The roles, `public` for everybody.
    pub roles: Vec<String>,
    /// Of `select`, `insert`, `update` and `delete`.
    pub operations: Vec<&'static str>,
    /// The operations that it names for single columns, each with its column.
    pub columns: Vec<(&'static str, String)>,
    /// It takes them back.
    pub revoked: bool,
}

/// `GRANT USAGE` or `REVOKE USAGE` on a schema.
#[derive(Clone, Debug)]
pub struct SchemaGrant {
    /// The schema.
    pub schema: String,
    /// The role, `public` for everybody.
    pub role: String,
    /// It is a `REVOKE`.
    pub revoked: bool,
}

/// A function or procedure.
#[derive(Clone, Debug, Default)]
pub struct Routine {
    /// Its schema and name.
    pub name: (String, String),
    /// How many arguments it takes.
    pub arguments: usize,
    /// Its source code.
    pub body: String,
    /// The language, such as `plpgsql`.
    pub language: String,
    /// The statement that creates it.
    pub source: SqlStatement,
    /// That statement was skipped, so its privileges are unknown.
    pub is_skipped: bool,
    /// A statement that was skipped may have replaced it.
    pub is_uncertain: bool,
    /// The roles with `EXECUTE`, `public` for everybody.
    pub executors: BTreeSet<String>,
}

/// A trigger or a rule.
#[derive(Clone, Debug)]
pub struct TableTrigger {
    /// The name.
    pub name: String,
    /// The operations that fire it.
    pub operations: Vec<&'static str>,
    /// It is `BEFORE … FOR EACH ROW`, so it can change or skip the row.
    pub is_before_row: bool,
    /// It does not fire.
    pub is_disabled: bool,
    /// What it does.
    pub action: TriggerAction,
    /// Where it is created.
    pub place: String,
}

/// What a trigger or a rule does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TriggerAction {
    /// It calls the function with this schema and name.
    Function((String, String)),
    /// It is a rule that replaces the operation.
    Instead,
}

/// Something that restricts access to a table and is not migrated. Its operations stay closed.
#[derive(Clone, Debug)]
pub struct AccessRestriction {
    /// The operations that it affects.
    pub operations: Vec<&'static str>,
    /// The role that it affects; `None` for all callers.
    pub role: Option<String>,
    /// What it is, such as `trigger keep_role`.
    pub subject: NoteSubject,
    /// How it restricts access.
    pub reason: String,
    /// What to do about it.
    pub advice: String,
    /// Where it is defined.
    pub place: String,
}

/// A table.
#[derive(Clone, Debug, Default)]
pub struct TableSchema {
    /// The schema, such as `public`.
    pub schema: String,
    /// The name in it.
    pub name: String,
    /// The columns, in the table's order.
    pub columns: Vec<TableColumn>,
    /// The columns of the primary key.
    pub primary_key: Vec<String>,
    /// Foreign keys.
    pub foreign_keys: Vec<ForeignKey>,
    /// Unique constraints and indexes.
    pub indexes: Vec<TableIndex>,
    /// `CHECK` constraints.
    pub checks: Vec<TableCheck>,
    /// Row-level security is on.
    pub row_security: bool,
    /// Its policies.
    pub policies: Vec<PolicyStatement>,
    /// Its triggers and rules.
    pub triggers: Vec<TableTrigger>,
    /// What else the report says about such statements.
    pub notes: Vec<PlanNote>,
    /// Where it is created.
    pub place: String,
}

/// A column.
#[derive(Clone, Debug, Default)]
pub struct TableColumn {
    /// The name.
    pub name: String,
    /// The type in lower case as PostgreSQL prints it, such as `timestamp with time zone` or
    /// `integer[]`.
    pub sql_type: String,
    /// It is never null.
    pub not_null: bool,
    /// The expression of its default, or of a generated column.
    pub default: Option<String>,
    /// The value follows from other columns: `GENERATED ALWAYS AS (…)`.
    pub generated: bool,
    /// It counts up: `serial`, `identity`, or a default of `nextval`.
    pub counts_up: bool,
    /// It is a stored column that rounds its numbers to 64 bits.
    pub is_inexact: bool,
    /// How its integers are stored, if that does not follow from its foreign keys.
    pub stored_form: Option<IntegerForm>,
}

/// How documents store the values of an integer column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IntegerForm {
    /// As JSON numbers.
    Number,
    /// As document IDs, which a native reference requires.
    Id,
}

/// A foreign key.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ForeignKey {
    /// The name of the constraint.
    pub name: String,
    /// Its columns.
    pub columns: Vec<String>,
    /// The schema and name of the table that they refer to.
    pub table: (String, String),
    /// The columns there; empty for its primary key.
    pub referred: Vec<String>,
    /// What a deletion there does, in lower case: `cascade`, `set null`, `restrict`, `no action`.
    pub on_delete: String,
    /// What a change of the referenced key does, in the same form.
    pub on_update: String,
    /// The column list of `ON DELETE SET NULL` or `SET DEFAULT`, unless it has all columns.
    pub assigned_on_delete: Vec<String>,
    /// When it is checked.
    pub timing: ConstraintTiming,
    /// Its rank by the time of creation, in which keys are enforced. It is 0 if that is unknown.
    pub creation_order: u32,
}

/// When a constraint is checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ConstraintTiming {
    /// After each statement.
    #[default]
    Immediate,
    /// After each statement, unless `SET CONSTRAINTS` defers it.
    Deferrable,
    /// When the transaction ends, unless `SET CONSTRAINTS` makes it immediate.
    Deferred,
}

impl ConstraintTiming {
    /// What follows the definition of the constraint.
    pub(crate) fn clause(self) -> &'static str {
        match self {
            Self::Immediate => "",
            Self::Deferrable => " deferrable",
            Self::Deferred => " deferrable initially deferred",
        }
    }
}

/// A unique constraint or an index.
#[derive(Clone, Debug, Default)]
pub struct TableIndex {
    /// The name.
    pub name: String,
    /// Its columns, or expressions as they are written.
    pub columns: Vec<String>,
    /// No two rows have the same values.
    pub unique: bool,
    /// The method, such as `btree` or `gin`.
    pub method: String,
    /// The condition of a partial index.
    pub condition: Option<String>,
    /// Null counts as equal to null: `NULLS NOT DISTINCT`.
    pub nulls_equal: bool,
    /// Where it is created.
    pub place: String,
}

/// A policy of row-level security.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PolicyStatement {
    /// The name.
    pub name: String,
    /// `all`, `select`, `insert`, `update` or `delete`.
    pub operation: String,
    /// It narrows what the permissive ones allow.
    pub restrictive: bool,
    /// The roles that it is for; empty for all.
    pub roles: Vec<String>,
    /// The expression of `USING`.
    pub using: Option<String>,
    /// The expression of `WITH CHECK`.
    pub check: Option<String>,
    /// Why its final conditions are unknown, if they are. It is not translated then.
    pub unknown: Option<String>,
    /// Where it is created.
    pub place: String,
}
