//! Adds placeholder tables (*stand-ins*) to a dump, for Supabase extensions that a plain PostgreSQL
//! server lacks. Views, policies and foreign keys that use those tables then still load. A check
//! refuses every row, because a secret would not be encrypted and a job would never run.

use std::collections::BTreeSet;

use super::platform::render_attempt;

struct StandIn {
    extension: &'static str,
    schema: &'static str,
    tables: &'static str,
}

const STAND_INS: [StandIn; 2] = [
    StandIn {
        extension: "pg_cron",
        schema: "cron",
        tables: "
    create table cron.job (jobid bigint primary key, schedule text, command text, nodename text,
      nodeport integer, database text, username text, active boolean, jobname text,
      constraint extension_is_missing check (false));
    create table cron.job_run_details (jobid bigint, runid bigint, job_pid integer, database text,
      username text, command text, status text, return_message text, start_time timestamptz,
      end_time timestamptz, constraint extension_is_missing check (false));",
    },
    StandIn {
        extension: "supabase_vault",
        schema: "vault",
        tables: "
    create table vault.secrets (id uuid primary key, name text, description text, secret text,
      key_id uuid, nonce bytea, created_at timestamptz, updated_at timestamptz,
      constraint extension_is_missing check (false));
    create view vault.decrypted_secrets as select id, name, description, secret,
      null::text as decrypted_secret, key_id, nonce, created_at, updated_at from vault.secrets;",
    },
];

/// Renders SQL that tries to install each extension whose schema is in `used_schemas`, and creates
/// its placeholder tables if that fails.
pub(super) fn render_stand_ins(used_schemas: &BTreeSet<String>) -> Vec<String> {
    let mut statements = Vec::new();
    for StandIn { extension, schema, tables } in STAND_INS {
        if !used_schemas.contains(schema) {
            continue;
        }
        let create = format!("create extension if not exists {extension}");
        statements.push(render_attempt(&format!("extension {extension}"), &create));
        statements.push(format!(
            "do $$ begin
  if to_regnamespace('{schema}') is null then
    raise warning 'the tables in schema {schema} are empty stand-ins for {extension}';
    create schema {schema};{tables}
  end if;
end $$"
        ));
    }
    statements
}
