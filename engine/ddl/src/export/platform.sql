-- Runs a statement that the server may not support.
create procedure pg_temp.attempt(description text, statement text) language plpgsql as $$
begin
  execute statement;
exception when others then
  raise warning 'skipped %: %', description, sqlerrm;
end $$;

create procedure pg_temp.create_role(name text, options text) language plpgsql as $$
begin
  if not exists (select from pg_roles where rolname = name) then
    execute format('create role %I %s', name, options);
  end if;
end $$;

-- What a Supabase project provides. Parts that the database has are left as they are.
do $platform$
begin
  call pg_temp.create_role('anon', 'noinherit');
  call pg_temp.create_role('authenticated', 'noinherit');
  call pg_temp.create_role('service_role', 'noinherit bypassrls');
  call pg_temp.create_role('authenticator', 'noinherit in role anon, authenticated, service_role');

  if to_regnamespace('extensions') is null then
    create schema extensions;
    grant usage on schema extensions to public;
    execute format('alter database %I set search_path = "$user", public, extensions',
      current_database());
  end if;

  if to_regnamespace('auth') is null then
    create schema auth;
    grant usage on schema auth to public;
    create function auth.jwt() returns jsonb language sql stable
      return nullif(current_setting('request.jwt.claims', true), '')::jsonb;
    create function auth.uid() returns uuid language sql stable return (auth.jwt() ->> 'sub')::uuid;
    create function auth.role() returns text language sql stable return auth.jwt() ->> 'role';
    create function auth.email() returns text language sql stable return auth.jwt() ->> 'email';
    create table auth.users (
      id uuid primary key,
      instance_id uuid,
      aud varchar(255),
      role varchar(255),
      email varchar(255) unique,
      phone text unique,
      encrypted_password varchar(255),
      raw_app_meta_data jsonb,
      raw_user_meta_data jsonb,
      is_anonymous boolean not null default false,
      is_sso_user boolean not null default false,
      is_super_admin boolean,
      created_at timestamptz,
      updated_at timestamptz,
      deleted_at timestamptz,
      invited_at timestamptz,
      last_sign_in_at timestamptz,
      banned_until timestamptz,
      email_confirmed_at timestamptz,
      phone_confirmed_at timestamptz,
      confirmed_at timestamptz
        generated always as (least(email_confirmed_at, phone_confirmed_at)) stored,
      confirmation_token varchar(255),
      confirmation_sent_at timestamptz,
      recovery_token varchar(255),
      recovery_sent_at timestamptz,
      reauthentication_token varchar(255),
      reauthentication_sent_at timestamptz,
      email_change varchar(255),
      email_change_token_new text,
      email_change_token_current text,
      email_change_confirm_status smallint,
      email_change_sent_at timestamptz,
      phone_change text,
      phone_change_token text,
      phone_change_sent_at timestamptz
    );
    create table auth.identities (
      id uuid primary key default gen_random_uuid(),
      user_id uuid not null references auth.users on delete cascade,
      provider text not null,
      provider_id text not null,
      identity_data jsonb not null,
      email text generated always as (lower(identity_data ->> 'email')) stored,
      created_at timestamptz,
      updated_at timestamptz,
      last_sign_in_at timestamptz,
      unique (provider_id, provider)
    );
    create table auth.sessions (
      id uuid primary key,
      user_id uuid not null references auth.users on delete cascade,
      created_at timestamptz,
      updated_at timestamptz,
      factor_id uuid,
      aal text,
      not_after timestamptz,
      refreshed_at timestamp,
      user_agent text,
      ip inet,
      tag text
    );
    create table auth.mfa_factors (
      id uuid primary key,
      user_id uuid not null references auth.users on delete cascade,
      friendly_name text,
      factor_type text not null,
      status text not null,
      created_at timestamptz,
      updated_at timestamptz
    );
  end if;

  if to_regnamespace('realtime') is null then
    create schema realtime;
    grant usage on schema realtime to public;
    create function realtime.topic() returns text language sql stable
      return nullif(current_setting('realtime.topic', true), '');
  end if;

  if to_regnamespace('storage') is null then
    create schema storage;
    grant usage on schema storage to public, anon, authenticated, service_role;
    create function storage.foldername(name text) returns text[] language sql immutable
      return trim_array(string_to_array(name, '/'), least(length(name), 1));
    create function storage.filename(name text) returns text language sql immutable
      return split_part(name, '/', -1);
    create function storage.extension(name text) returns text language sql immutable
      return split_part(storage.filename(name), '.', -1);
    create function storage.operation() returns text language sql stable
      return current_setting('storage.operation', true);
    create function storage.allow_only_operation(expected_operation text) returns boolean
      language sql stable
      return (nullif(regexp_replace(storage.operation(), '^storage[.]', ''), '')
        = regexp_replace(expected_operation, '^storage[.]', '')) is true;
    create function storage.allow_any_operation(expected_operations text[]) returns boolean
      language sql stable
      return exists (select from unnest(expected_operations) expected
        where storage.allow_only_operation(expected));
    create table storage.buckets (
      id text primary key,
      name text not null unique,
      public boolean default false,
      file_size_limit bigint,
      allowed_mime_types text[],
      avif_autodetection boolean default false,
      owner uuid,
      owner_id text,
      created_at timestamptz default now(),
      updated_at timestamptz default now()
    );
    create table storage.objects (
      id uuid primary key default gen_random_uuid(),
      bucket_id text references storage.buckets,
      name text,
      path_tokens text[] generated always as (string_to_array(name, '/')) stored,
      metadata jsonb,
      user_metadata jsonb,
      version text,
      owner uuid,
      owner_id text,
      created_at timestamptz default now(),
      updated_at timestamptz default now(),
      last_accessed_at timestamptz default now(),
      unique (bucket_id, name)
    );
    grant select, insert, update, delete on storage.buckets, storage.objects
      to anon, authenticated, service_role;
    alter table storage.buckets enable row level security;
    alter table storage.objects enable row level security;
  end if;

  if to_regclass('supabase_migrations.schema_migrations') is null then
    create schema if not exists supabase_migrations;
    create table supabase_migrations.schema_migrations (
      version text primary key,
      name text,
      statements text[]
    );
  end if;
end $platform$;
