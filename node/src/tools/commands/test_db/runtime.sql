create schema tap;
grant usage on schema tap to public;

-- The text of each prepared statement.
create table tap.prepared (name text primary key, source text not null);

create function tap.store(statement text, content text) returns text
language sql security definer as $$
  insert into tap.prepared values (statement, content)
  on conflict (name) do update set source = excluded.source returning null::text
$$;

create function tap.recall(statement text) returns text language sql stable security definer as
  $$ select source from tap.prepared where name = statement $$;

create function tap.emit(kind text, amount integer, first text, second text) returns text
language sql as $$
  select format('tap:%s:%s:%s:%s:', kind, amount,
    encode(convert_to(coalesce(first, ''), 'UTF8'), 'hex'),
    encode(convert_to(coalesce(second, ''), 'UTF8'), 'hex'))
$$;

create function tap.report(passed boolean, description text, diagnostic text) returns text
language plpgsql as $$
begin
  if passed then
    return tap.emit('ok', 1, description, null);
  end if;
  return tap.emit('not_ok', 1, description, left(diagnostic, 2000));
end $$;

-- pgTAP has `is` and `isnt` only for equal types, whereas the overloads here convert arguments.
-- An untyped literal counts as `text`, and the catalog's columns are not always `smallint`.
create function tap.check_types(have text, want text, result text) returns text
language plpgsql as $$
begin
  if have <> want and array[have, want] <@ array['integer', 'bigint', 'numeric', 'double precision',
    'date', 'timestamp with time zone', 'timestamp without time zone'] then
    return tap.report(false, 'the types differ: cast one argument', tap.contrast(have, want));
  end if;
  return result;
end $$;

create function tap.contrast(have text, want text) returns text language sql as
  $$ select format(e'have: %s\nwant: %s', coalesce(have, 'NULL'), coalesce(want, 'NULL')) $$;

-- The statement itself, or the prepared statement that it names.
create function tap.resolve(statement text) returns text language plpgsql as $$
declare
  prepared text := substring(statement from '(?i)^\s*(?:execute\s+)?"?(\w{1,63})"?\s*$');
begin
  if prepared is null then
    return statement;
  end if;
  return coalesce(tap.recall(prepared), tap.recall(lower(prepared)), statement);
end $$;

-- The rows of a statement as text. With `has_header`, the types of their columns precede them.
create function tap.list_rows(statement text, has_header boolean default false) returns text[]
language plpgsql as $$
declare
  one record;
  all_rows text[] := '{}';
  names text;
begin
  for one in execute tap.resolve(statement) loop
    if has_header and names is null then
      select string_agg('c' || place, ', ') into names from generate_series(0,
        length(regexp_replace(one::text, '"[^"]*"|[^,"]', '', 'g'))) place;
      execute format('select array[row(%s)::text] from (select ($1).*) tap_row(%s)',
        regexp_replace(names, '(c\d+)', 'pg_typeof(\1)', 'g'), names) into all_rows using one;
    end if;
    all_rows := all_rows || one::text;
  end loop;
  return all_rows;
end $$;

create function tap.enclose(statement text) returns text language sql as
  $$ select format(e'(%s\n) tap_rows', rtrim(tap.resolve(statement), e'; \n\r\t')) $$;

-- The rows of a set operation, which compares values rather than their text.
create function tap.combine(first text, operation text, second text) returns text[]
language sql as $$
  select tap.list_rows(format('select * from %s %s select * from %s', tap.enclose(first),
    operation, tap.enclose(second)))
$$;

create function tap.report_difference(extra text[], missing text[], description text) returns text
language sql as $$
  select tap.report(extra || missing = '{}', description,
    format(e'extra: %s\nmissing: %s', array_to_string(extra, ' '), array_to_string(missing, ' ')))
$$;

create function tap.compare_rows(have text[], want text[], description text)
returns text language sql as $$
  select tap.report(have = want, description,
    tap.contrast(array_to_string(have, ' '), array_to_string(want, ' ')))
$$;

-- The SQLSTATE and the message with which a statement fails, or null.
create function tap.find_error(statement text) returns text[] language plpgsql as $$
begin
  perform tap.list_rows(statement);
  return null;
exception when others or assert_failure then
  return array[sqlstate, sqlerrm];
end $$;

create function tap.describe_error(error text[]) returns text language sql as
  $$ select coalesce(error[1] || ': ' || error[2], 'no error') $$;

-- A pattern for the schemas that Supabase and PostgreSQL provide.
create function tap.platform_schemas() returns text language sql as $$
  select '(auth|cron|extensions|graphql|graphql_public|information_schema|net|pg_catalog|pgmq|'
    || 'pgsodium|realtime|storage|supabase_functions|supabase_migrations|vault)'
$$;

-- Reports whether `error` is the expected one. It does not count if PostgreSQL may have run the
-- statement: AeroDB lacks a feature or an object, or has reached a limit.
create function tap.report_error(error text[], is_match boolean, want text, description text)
returns text language plpgsql as $$
begin
  if error[1] ~ '^(0A|5[348]|XX)' or error[1] ~ '^(3F000|42(601|703|704|883|P01))'
    and (want is null or want ~ '^[%.*+]*$'
      or error[2] ~ ('\y' || tap.platform_schemas() || '[."]'))
  then
    return tap.report(false, description,
      'PostgreSQL may not raise this error: ' || tap.describe_error(error));
  end if;
  return tap.report(is_match, description,
    tap.contrast(tap.describe_error(error), coalesce(want, 'an error')));
end $$;

-- The names in an array, or a single name.
create function tap.list_names(given text) returns text[] language sql as $$
  select case when given like '{%}' then array_remove(given::text[], null) else array[given] end
$$;

create function tap.is_same_set(have text[], want text) returns boolean language sql as
  $$ select have @> tap.list_names(want) and have <@ tap.list_names(want) $$;

-- Without a `wanted` schema, those on the search path count. Supabase's includes `extensions`.
create function tap.is_in_schema(space oid, wanted text) returns boolean language sql as $$
  select coalesce(nspname = wanted, nspname = 'extensions' or nspname = any (current_schemas(true)))
  from pg_namespace where oid = space
$$;

create function tap.find_relation(space text, relation text) returns oid language sql stable as
  $$ select to_regclass(quote_ident(space) || '.' || quote_ident(relation))::oid $$;

-- The columns of each constraint of one kind.
create function tap.list_keys(space text, relation text, kind text) returns setof text
language plpgsql as $$
begin
  return query select array(
      select attname from unnest(conkey) with ordinality as listed(number, place)
      join pg_attribute on attrelid = conrelid and attnum = number order by place)::text
    from pg_constraint where conrelid = tap.find_relation(space, relation) and contype = kind;
end $$;

-- A definition without quotes, needless spaces and the schema `public`.
create function tap.spell(written text) returns text language sql as $$
  select regexp_replace(regexp_replace(replace(written, '"', ''),
    '(^|[(, ])public\.', '\1', 'g'), ' *([(,)]) *', '\1', 'g')
$$;

-- The length or precision in the name of a type.
create function tap.find_modifier(written text) returns text language sql as
  $$ select coalesce(substring(replace(written, ' ', '') from '\(.*\)'), '') $$;

create function tap.list_functions(space text, routine text, types text) returns setof oid
language plpgsql as $$
begin
  return query select oid from pg_proc
    where proname = routine and tap.is_in_schema(pronamespace, space)
    and (types is null or array(select unnest(proargtypes))
      = array(select to_regtype(listed)::oid from unnest(tap.list_names(types)) listed));
end $$;
