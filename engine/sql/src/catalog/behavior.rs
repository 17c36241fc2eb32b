//! The behaviors that the setting `aerodb.postgres_rules` selects.
//!
//! Code asks for the behavior that it implements. Only code that stores, changes or reports the
//! setting reads the setting itself.

/// The behaviors in which PostgreSQL and Supabase differ from earlier releases of AeroDB. Each
/// field describes the behavior of PostgreSQL and Supabase, and is true if the setting is on.
#[derive(Debug)]
pub struct SqlBehavior {
    /// A custom role has only its own and its inherited privileges and policies, and an undefined
    /// role has none. Otherwise every user also has those of `authenticated`.
    pub resolves_role_membership: bool,
    /// The privileges of `service_role` and of internal roles, such as `supabase_auth_admin`, are
    /// stored and enforced.
    pub enforces_service_grants: bool,
    /// API roles need a privilege to use a sequence.
    pub enforces_sequence_grants: bool,
    /// A call needs `USAGE` on the schemas that it names, and `EXECUTE` even if it is never
    /// evaluated.
    pub checks_call_privileges: bool,
    /// The policies on `realtime.messages` and `storage.buckets` apply.
    pub applies_service_policies: bool,
    /// A volatile function in a policy sees the rows that its statement has already written.
    pub policies_see_own_writes: bool,
    /// Read policies do not apply to a write that does not read its rows.
    pub allows_blind_writes: bool,
    /// Policies run in the caller's time zone instead of UTC.
    pub policies_use_session_zone: bool,
    /// Policies and their functions treat the types of values as PostgreSQL does, instead of
    /// converting them leniently.
    pub checks_policy_types: bool,
    /// Policies are checked before constraints, so they can see null in a `NOT NULL` column.
    pub checks_policies_first: bool,
    /// Clients receive the changes of published tables only, and read earlier versions of rows only
    /// where the table allows it.
    pub restricts_changes_and_history: bool,
    /// Calls, conflict targets and filters that PostgreSQL rejects are errors, even if they have a
    /// meaning here.
    pub rejects_lenient_sql: bool,
    /// `CREATE EXTENSION` is recorded, so an extension that was never created is known to be
    /// absent.
    pub tracks_extensions: bool,
    /// Duplicate foreign keys are kept, and a unique index is distinguished from a unique
    /// constraint. PostgREST's relationships depend on both.
    pub records_key_details: bool,
    /// A text search index holds only the lexemes that PostgreSQL would produce, and not also the
    /// terms of the document API's text analysis.
    pub indexes_only_lexemes: bool,
    /// The `statement_timeout` of API roles is stored and enforced.
    pub applies_role_timeouts: bool,
    /// SQL always sees the HTTP request, including an app's `Authorization` header.
    pub exposes_request: bool,
    /// `/rest/v1` refuses aggregates unless a setting enables them.
    pub disables_rest_aggregates: bool,
    /// An HTTP request from SQL is not retried.
    pub sends_requests_once: bool,
    /// A changed email address must be verified, and by default so must that of an OAuth account.
    pub requires_verified_email: bool,
    /// Triggers on `auth.users` see the confirmation of a new user as a separate update.
    pub confirms_users_by_update: bool,
}

impl SqlBehavior {
    const POSTGRES: Self = Self::with_all(true);
    const LEGACY: Self = Self::with_all(false);

    /// The behaviors for a value of `aerodb.postgres_rules`.
    #[inline]
    pub fn of(postgres_rules: bool) -> &'static Self {
        if postgres_rules { &Self::POSTGRES } else { &Self::LEGACY }
    }

    const fn with_all(is_on: bool) -> Self {
        Self {
            resolves_role_membership: is_on,
            enforces_service_grants: is_on,
            enforces_sequence_grants: is_on,
            checks_call_privileges: is_on,
            applies_service_policies: is_on,
            policies_see_own_writes: is_on,
            allows_blind_writes: is_on,
            policies_use_session_zone: is_on,
            checks_policy_types: is_on,
            checks_policies_first: is_on,
            restricts_changes_and_history: is_on,
            rejects_lenient_sql: is_on,
            tracks_extensions: is_on,
            records_key_details: is_on,
            indexes_only_lexemes: is_on,
            applies_role_timeouts: is_on,
            exposes_request: is_on,
            disables_rest_aggregates: is_on,
            sends_requests_once: is_on,
            requires_verified_email: is_on,
            confirms_users_by_update: is_on,
        }
    }
}
