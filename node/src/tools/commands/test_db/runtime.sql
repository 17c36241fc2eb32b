create schema tap;
grant usage on schema tap to public;

-- The session: its role, claims, custom settings and prepared statements.
create table tap.settings (name text primary key, value text not null);

create function tap.store(setting text, content text) returns text
language sql security definer as $$
  insert into tap.settings values (setting, content)
  on conflict (name) do update set value = excluded.value returning null::text
$$;

create function tap.recall(setting text) returns text language sql stable security definer as
  $$ select value from tap.settings where name = setting $$;

create function tap.restore_settings() returns void language plpgsql security definer as $$
begin
  perform set_config(name, value, true) from tap.settings
  where name = 'timezone'
    or name like '%.%' and name not like 'request.%' and name not like 'prepared %';
end $$;

create function tap.emit(kind text, amount integer, first text, second text) returns text
language sql as $$
  select format('tap:%s:%s:%s:%s:', kind, amount,
    encode(convert_to(coalesce(first, ''), 'UTF8'), 'hex'),
    encode(convert_to(coalesce(second, ''), 'UTF8'), 'hex'))
$$;

create function tap.report(passed boolean, description text, diagnostic text) returns text
language plpgsql as $$
begin
  if current_setting('tap.has_switched', true) = 'on' then
    raise feature_not_supported using
      message = 'an assertion follows a new role or claim in the same statement',
      hint = 'They take effect with the next statement, so set them in a statement of their own.';
  end if;
  if passed then
    return tap.emit('ok', 1, description, null);
  end if;
  return tap.emit('not_ok', 1, description, left(diagnostic, 2000));
end $$;

create function tap.contrast(have text, want text) returns text language sql as
  $$ select format(e'have: %s\nwant: %s', coalesce(have, 'NULL'), coalesce(want, 'NULL')) $$;

-- The rows of a statement, or of the prepared statement that it names, as text.
create function tap.list_rows(statement text) returns text[] language plpgsql as $$
declare
  prepared text := substring(statement from '(?i)^\s*(?:execute\s+)?"?(\w{1,63})"?\s*$');
  one record;
  all_rows text[] := '{}';
begin
  if prepared is not null then
    statement := coalesce(tap.recall('prepared ' || prepared),
      tap.recall('prepared ' || lower(prepared)), statement);
  end if;
  for one in execute statement loop
    all_rows := all_rows || one::text;
  end loop;
  return all_rows;
end $$;

create function tap.run(statement text) returns text[] language plpgsql as $$
declare
  caller text := concat(current_setting('role'), auth.jwt());
  all_rows text[];
begin
  perform tap.restore_settings();
  all_rows := tap.list_rows(statement);
  -- The next statement would run as the owner again.
  if caller <> concat(current_setting('role'), auth.jwt()) then
    raise feature_not_supported using
      message = 'a function of the migrations has set the role or the claims',
      hint = 'Define that function in a test file.';
  end if;
  return all_rows;
end $$;

create function tap.run_as_owner(statement text) returns text[] language sql security definer as
  $$ select tap.run(statement) $$;

create function tap.sort_rows(items text[], keeps_duplicates boolean) returns text[]
language sql as $$
  select array(select item from unnest(items) with ordinality as listed(item, place)
    group by item, case when keeps_duplicates then place end order by item)
$$;

create function tap.compare_rows(have text[], want text[], is_equal boolean, description text)
returns text language sql as $$
  select tap.report((have = want) = is_equal, description,
    tap.contrast(array_to_string(have, ' '), array_to_string(want, ' ')))
$$;

-- The SQLSTATE and the message with which a statement fails, or null.
create function tap.find_error(statement text) returns text[] language plpgsql as $$
declare
  had_switched text := coalesce(current_setting('tap.has_switched', true), '');
begin
  perform tap.list_rows(statement);
  perform set_config('tap.has_switched', had_switched, true);
  return null;
exception when others or assert_failure then
  return array[sqlstate, sqlerrm];
end $$;

create function tap.describe_error(error text[]) returns text language sql as
  $$ select coalesce(error[1] || ': ' || error[2], 'no error') $$;

-- One argument for each of `parameters`, and then the description. A test can omit a parameter
-- `schema`, which is then `public`, and a parameter in brackets, which is then null.
create function tap.complete_arguments(parameters text, given text[]) returns text[]
language plpgsql as $$
declare
  names text[] := string_to_array(parameters, ' ');
  completed text[] := '{}';
  next integer := 1;
  is_omitted boolean;
begin
  for place in 1 .. cardinality(names) loop
    is_omitted := case names[place]
      when '[types]' then coalesce(given[next], '') not like '{%}'
      when '[columns]' then coalesce(given[next], '') not like '{%}'
        and not exists (select 1 from pg_attribute where attname = given[next])
      when 'schema' then not exists (select 1 from pg_namespace where nspname = given[next])
        and (place > 1 or cardinality(given) <= cardinality(names))
      else false end;
    completed := completed || case when not is_omitted then given[next]
      when names[place] = 'schema' then 'public' end;
    next := next + (not is_omitted)::integer;
  end loop;
  if cardinality(given) > next then
    raise feature_not_supported using message = 'this form of the assertion is not supported',
      hint = format('Pass %s, and a description.', replace(parameters, ' ', ', '));
  end if;
  return completed || given[next];
end $$;

-- The names in an array, or a single name.
create function tap.list_names(given text) returns text[] language sql as $$
  select case when given like '{%}' then array_remove(given::text[], null) else array[given] end
$$;

create function tap.is_same_set(have text[], want text) returns boolean language sql as
  $$ select tap.sort_rows(have, false) = tap.sort_rows(tap.list_names(want), false) $$;

create function tap.find_relation(space text, relation text) returns text language plpgsql as $$
begin
  return (select oid from pg_class where relnamespace = space and relname = relation);
end $$;

-- The columns of each constraint of one kind.
create function tap.list_keys(space text, relation text, kind text) returns setof text
language plpgsql as $$
begin
  return query select array(
      select attname from unnest(conkey) with ordinality as listed(number, place)
      join pg_attribute on attrelid = conrelid and attnum = number order by place)::text
    from pg_constraint where conrelid = tap.find_relation(space, relation) and contype = kind;
end $$;

create function tap.spell_type(written text) returns text language sql as $$
  select substring(aerodb_spell('(' || regexp_replace(regexp_replace(written,
    '(?i)varchar|character varying', 'varying'), '(?i)^timestamp$',
    'timestamp without time zone') || ')') from '^\((.*)\)$')
$$;

create function tap.list_functions(space text, routine text, types text) returns setof text
language plpgsql as $$
begin
  return query select oid from pg_proc where pronamespace = space and proname = routine
    and (types is null or aerodb_spell('(' || proargtypes || ')')
      = aerodb_spell('(' || array_to_string(tap.list_names(types), ',') || ')'));
end $$;
