-- PostgreSQL's catalog functions, over the planner's tables.

-- The form in which `aerodb_planner.objects` spells a name or a signature.
create function aerodb_spell(written text) returns text language plpgsql immutable as $$
declare
  spelled text := case when written like '%"%' then replace(written, '"', '')
    else lower(written) end;
  aliases text[] := array['int|int4', 'integer', 'int8', 'bigint', 'int2', 'smallint',
    'bool', 'boolean', 'float8', 'double precision', 'float4', 'real', 'decimal', 'numeric',
    'varchar|character varying', 'text', 'timestamptz', 'timestamp with time zone'];
begin
  spelled := regexp_replace(spelled, '(^|[(, ])(public|pg_catalog)\.', '\1', 'g');
  spelled := regexp_replace(spelled, ' *([(,)]) *', '\1', 'g');
  if spelled like '%(%' then
    for pair in 1 .. cardinality(aliases) / 2 loop
      spelled := regexp_replace(spelled, '\y(' || aliases[2 * pair - 1] || ')(\[\]|,|\))',
        aliases[2 * pair] || '\2', 'g');
    end loop;
  end if;
  return spelled;
end $$;

create function aerodb_find(wanted text, written text) returns text language plpgsql stable as $$
declare
  spelled text;
begin
  -- A query can pass every OID of `pg_proc`, and spelling them all would be slow.
  if wanted = 'function'
    and exists (select 1 from aerodb_planner.objects where oid = written and kind = wanted) then
    return written;
  end if;
  spelled := aerodb_spell(written);
  return (select oid from aerodb_planner.objects
    where kind = wanted and spelling = spelled
      and (is_outside_public is null or replace(written, '"', '') not ilike 'public.%') limit 1);
end $$;

create function aerodb_require(wanted text, written text) returns text
language plpgsql stable strict as $$
declare
  existing text := aerodb_find(wanted, written);
begin
  if existing is null then
    raise exception '% "%" does not exist', wanted, written using errcode = case wanted
      when 'relation' then '42P01' when 'schema' then '3F000'
      when 'function' then '42883' when 'routine' then '42883' else '42704' end;
  end if;
  return existing;
end $$;

create function aerodb_describe(wanted text, id text) returns text language sql stable as
  $$ select definition from aerodb_planner.objects where kind = wanted and oid = id limit 1 $$;

-- `field` is empty for the whole object, and null for any column.
create function aerodb_allows(wanted text, holder text, written text, field text, listed text)
returns boolean language plpgsql stable as $$
declare
  id text := aerodb_require(wanted, written);
  names text[] := string_to_array(replace(lower(listed), ' ', ''), ',');
begin
  return holder in ('postgres', 'supabase_admin')
    or (holder = 'service_role' and wanted <> 'function'
      and not exists (select 1 from aerodb_planner.objects
        where wanted = 'schema' and kind = 'closed schema' and oid = id))
    or exists (select 1 from aerodb_planner.grants
      where kind = wanted and oid = id and grantee in (holder, 'public')
        and privilege = any (names) and (field is null or column_name in ('', field)));
end $$;

create function to_regclass(text) returns text language sql stable as
  $$ select aerodb_find('relation', $1) $$;
create function to_regtype(text) returns text language sql stable as
  $$ select aerodb_find('type', $1) $$;
create function to_regnamespace(text) returns text language sql stable as
  $$ select aerodb_find('schema', $1) $$;
create function to_regrole(text) returns text language sql stable as
  $$ select aerodb_find('role', $1) $$;
create function to_regproc(text) returns text language sql stable as
  $$ select aerodb_find('routine', $1) $$;
create function to_regprocedure(text) returns text language sql stable as
  $$ select aerodb_find('function', $1) $$;

create function pg_get_constraintdef(id text, pretty boolean default false) returns text
  language sql stable as $$ select aerodb_describe('constraint', id) $$;
create function pg_get_indexdef(id text) returns text
  language sql stable as $$ select aerodb_describe('relation', id) $$;
create function pg_get_viewdef(id text, pretty boolean default false) returns text language sql
  stable as $$ select aerodb_describe('relation', aerodb_require('relation', id)) $$;
create function pg_get_triggerdef(id text, pretty boolean default false) returns text
  language sql stable as $$ select aerodb_describe('trigger', id) $$;
create function pg_get_functiondef(id text) returns text
  language sql stable as $$ select aerodb_describe('function', id) $$;
create function pg_get_function_identity_arguments(id text) returns text language sql stable as
  $$ select arguments from aerodb_planner.objects where kind = 'function' and oid = id limit 1 $$;
create function pg_get_expr(expression text, id text, pretty boolean default false) returns text
  language sql immutable as $$ select expression $$;
create function oidvectortypes(listed text) returns text
  language sql immutable as $$ select listed $$;
-- `atttypmod` is -1, or the modifiers as 65536 * precision + scale + 4, or the length + 4.
create function format_type(id text, modifier integer) returns text language sql immutable as $$
  select id || case when coalesce(modifier, -1) < 0 then ''
    when id = 'numeric' then format('(%s,%s)', (modifier - 4) / 65536, (modifier - 4) % 65536)
    else format('(%s)', modifier - 4) end
$$;

create function has_table_privilege(text, text, text) returns boolean language sql stable as
  $$ select aerodb_allows('relation', $1, $2, '', $3) $$;
create function has_column_privilege(text, text, text, text) returns boolean language sql stable as
  $$ select aerodb_allows('relation', $1, $2, $3, $4) $$;
create function has_any_column_privilege(text, text, text) returns boolean language sql stable as
  $$ select aerodb_allows('relation', $1, $2, null, $3) $$;
create function has_function_privilege(text, text, text) returns boolean language sql stable as
  $$ select aerodb_allows('function', $1, $2, '', $3) $$;
create function has_schema_privilege(text, text, text) returns boolean language sql stable as
  $$ select aerodb_allows('schema', $1, $2, '', $3) $$;
