-- The roles of a Supabase project. `postgres` is a superuser here: on Supabase, an extension lends
-- it the privileges that migrations need, such as creating extensions and storage policies.

create role postgres superuser login bypassrls createdb createrole;
create role anon noinherit;
create role authenticated noinherit;
create role service_role noinherit bypassrls;
create role authenticator login noinherit in role anon, authenticated, service_role;
create role supabase_auth_admin login noinherit createrole;
create role supabase_storage_admin login noinherit createrole;
create role supabase_functions_admin login noinherit createrole;
create role supabase_realtime_admin noinherit;
create role supabase_replication_admin;
create role supabase_read_only_user bypassrls;
create role dashboard_user;
create role pgbouncer;
grant anon, authenticated, service_role to postgres;

alter role supabase_auth_admin set search_path = auth;
alter role supabase_storage_admin set search_path = storage;
alter role all set search_path = "$user", public, extensions;
