-- Default privileges, preinstalled extensions, Realtime and database webhooks.

create schema extensions authorization postgres;
create schema graphql_public;
create schema pgsodium;
create schema realtime;
create schema supabase_functions;
create schema supabase_migrations authorization postgres;
grant usage on schema public, extensions, graphql_public, realtime, supabase_functions
  to postgres, anon, authenticated, service_role;

alter default privileges for role postgres, supabase_admin in schema public
  grant all on tables to postgres, anon, authenticated, service_role;
alter default privileges for role postgres, supabase_admin in schema public
  grant all on functions to postgres, anon, authenticated, service_role;
alter default privileges for role postgres, supabase_admin in schema public
  grant all on sequences to postgres, anon, authenticated, service_role;

create extension pgcrypto schema extensions;
create extension "uuid-ossp" schema extensions;
create extension pg_stat_statements schema extensions;
create extension pg_net schema extensions;
create extension pg_graphql;
create extension supabase_vault;

create table supabase_migrations.schema_migrations (
  version text primary key,
  statements text[],
  name text
);

create publication supabase_realtime;
alter publication supabase_realtime owner to postgres;

create table realtime.messages (
  id uuid primary key default gen_random_uuid(),
  topic text not null,
  extension text not null,
  payload jsonb,
  event text,
  private boolean default false,
  updated_at timestamp not null default now(),
  inserted_at timestamp not null default now()
);
alter table realtime.messages enable row level security;
grant select, insert, update on realtime.messages to anon, authenticated, service_role;

create function realtime.topic() returns text language sql stable
  as $$ select nullif(current_setting('realtime.topic', true), '') $$;
create function realtime.send(payload jsonb, event text, topic text, private boolean default true)
  returns void language plpgsql as $$ begin end $$;
create function realtime.broadcast_changes(
  topic_name text, event_name text, operation text, table_name text, table_schema text,
  new record, old record, level text default 'ROW'
) returns void language plpgsql as $$ begin end $$;

create function supabase_functions.http_request() returns trigger language plpgsql
  as $$ begin return new; end $$;
