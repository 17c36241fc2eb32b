-- Chooses the form of a catalog assertion as PostgreSQL chooses among pgTAP's overloads.

-- The schema in which the search path finds the function, relation or type `object`.
create function tap.find_schema(parameter text, object text) returns text language plpgsql as $$
declare
  path text[] := array_remove(current_schemas(true)::text[], 'pg_catalog');
  space text;
begin
  if parameter in ('tables', 'views')
    and not current_schemas(false)::text[] <@ '{public,extensions}' then
    raise feature_not_supported using message = 'this assertion does not use the search path',
      hint = 'Pass the schema and a description.';
  end if;
  foreach space in array path loop
    if exists (select 1 from tap.list_functions(space, object, null) where parameter = 'function')
      or parameter <> 'function' and (tap.find_relation(space, object) is not null or exists (
        select 1 from pg_type where typname = object and tap.is_in_schema(typnamespace, space)))
    then
      return space;
    end if;
  end loop;
  return 'public';
end $$;

-- One argument for each of `parameters`, and then the description; null if they do not fit.
create function tap.match_arguments(parameters text[], given text[], has_schema boolean)
returns text[] language plpgsql as $$
declare
  completed text[] := '{}';
  next integer := 1;
  parameter text;
  is_array boolean;
begin
  foreach parameter in array parameters loop
    is_array := coalesce(given[next] like '{%}', false);
    if parameter in ('schema', '[schema]') and not has_schema
      or parameter = '[table]' and next > cardinality(given)
      or parameter = '[types]' and not is_array
      or parameter = '[columns]' and not is_array and cardinality(given) <= next then
      completed := array_append(completed, case when parameter = 'schema'
        then tap.find_schema(parameters[cardinality(completed) + 2], given[next]) end);
    elsif next > cardinality(given) or parameter not in ('columns', '[columns]', 'default')
      and is_array <> (parameter ~ 's\]?$') then
      return null;
    else
      completed := array_append(completed, given[next]);
      next := next + 1;
    end if;
  end loop;
  if cardinality(given) > next or given[next] like '{%}' then
    return null;
  end if;
  return array_append(completed, given[next]);
end $$;

-- `kinds` has a letter for each argument: `n` for a cast to `name`, `c` for a column, whose type is
-- unknown here, and `t` otherwise.
create function tap.complete_arguments(assertion text, listed text, kinds text, given text[])
returns text[] language plpgsql as $$
declare
  parameters text[] := string_to_array(listed, ' ');
  short text[] := tap.match_arguments(parameters, given, false);
  long text[] := tap.match_arguments(parameters, given, true);
  starts_with_schema boolean := exists (select 1 from pg_namespace where nspname = given[1]);
  -- The argument that is a `name` with a schema, and `text` without.
  kind text := substr(kinds, cardinality(given) - (listed ~ ' (type|command)$')::integer, 1);
begin
  if cardinality(given) <= cardinality(parameters) and assertion ~ ('_(relation|column|fk|check)$'
    || '|default|^(hasnt_sequence|hasnt_pk|has_unique|col_isnt_pk)$') then
    -- These take a schema only together with a description.
    long := null;
  end if;
  if short is not null and long is not null and listed like '%schema%' then
    if assertion = 'has_index' and (cardinality(given) = 4 or kind = 'n' or given[3] like '%(%')
    then
      -- Only here does pgTAP look at the schemas. The last name is a column.
      return case when not starts_with_schema then tap.find_schema('table', given[1]) || given
        when kind = 'n' then given else long end;
    elsif kind = 'c' and starts_with_schema then
      raise feature_not_supported using message = format('the form of %s is ambiguous', assertion),
        hint = 'Pass the schema and a description.';
    elsif kind = 'n' then
      return long;
    end if;
  end if;
  if short is null and long is null then
    raise feature_not_supported using message = 'this form of the assertion is not supported',
      hint = format('Pass %s, and a description.', replace(listed, ' ', ', '));
  end if;
  return coalesce(short, long);
end $$;

-- Why the catalog cannot confirm an assertion that seems to hold, or null.
create function tap.find_doubt(assertion text, a text[]) returns text language plpgsql as $$
begin
  if assertion in ('table_privs_are', 'schema_privs_are') then
    return 'TRUNCATE, REFERENCES, TRIGGER and CREATE are not recorded: test each privilege with '
      || 'has_table_privilege or has_schema_privilege';
  elsif assertion = 'has_extension' and a[1] is not null then
    return 'the schema of an extension is not recorded: omit it';
  elsif assertion ~ '^(has_|policy_|trigger_is)' or assertion ~ 'trigger' and a[1] = 'auth'
    or assertion = 'policies_are' and tap.find_relation(a[1], a[2]) is not null then
    -- The object exists, or only the project defines such objects.
    return null;
  elsif assertion = 'hasnt_role' and a[1] ~ '^(supabase_|pg_|pgbouncer$|dashboard_user$)'
    or assertion = 'hasnt_extension' and a[2] in ('pg_graphql', 'pgtap', 'supabase_vault')
    or assertion <> 'hasnt_role' and a[1] ~ ('^' || tap.platform_schemas() || '$') then
    return 'the catalog does not describe all of the objects that Supabase provides';
  end if;
  return null;
end $$;
