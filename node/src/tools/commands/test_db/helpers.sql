create schema if not exists tests;
grant usage on schema tests to public, anon, authenticated, service_role;

create or replace function tests.create_supabase_user(identifier text, email text default null,
  phone text default null, metadata jsonb default null)
returns uuid language plpgsql security definer as $$
declare
  created uuid := gen_random_uuid();
begin
  insert into auth.users (id, email, phone, raw_user_meta_data, raw_app_meta_data)
  values (created, coalesce(email, created || '@test.com'), phone,
    jsonb_build_object('test_identifier', identifier) || coalesce(metadata, '{}'), '{}');
  return created;
end $$;

create or replace function tests.get_supabase_user(identifier text) returns json
language plpgsql security definer as $$
declare
  account json := (
    select json_build_object('id', id, 'email', email, 'phone', phone,
      'raw_user_meta_data', raw_user_meta_data, 'raw_app_meta_data', raw_app_meta_data)
    from auth.users where raw_user_meta_data ->> 'test_identifier' = identifier limit 1);
begin
  if account is null then
    raise exception 'User with identifier % not found', identifier;
  end if;
  return account;
end $$;

create or replace function tests.get_supabase_uid(identifier text) returns uuid
language sql as $$ select (tests.get_supabase_user(identifier) ->> 'id')::uuid $$;

create or replace function tests.authenticate_as(identifier text) returns void
language plpgsql as $$
declare
  account json := tests.get_supabase_user(identifier);
begin
  perform set_config('role', 'authenticated', true);
  perform set_config('request.jwt.claims', json_build_object('sub', account -> 'id',
    'email', account -> 'email', 'phone', account -> 'phone',
    'user_metadata', account -> 'raw_user_meta_data',
    'app_metadata', account -> 'raw_app_meta_data')::text, true);
end $$;

create or replace function tests.authenticate_as_service_role() returns void
language plpgsql as $$
begin
  perform set_config('role', 'service_role', true);
  perform set_config('request.jwt.claims', '', true);
end $$;

create or replace function tests.clear_authentication() returns void language plpgsql as $$
begin
  perform set_config('role', 'anon', true);
  perform set_config('request.jwt.claims', '', true);
end $$;

grant execute on all functions in schema tests to public, anon, authenticated, service_role;
