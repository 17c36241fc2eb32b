create function tap.plan(amount integer) returns text language sql as
  $$ select tap.emit('plan', amount, null, null) $$;
create function tap.no_plan() returns setof text language sql as
  $$ select tap.emit('no_plan', 0, null, null) $$;
create function tap.finish(raises boolean default null) returns setof text language sql as
  $$ select '' where false $$;
create function tap.diag(message text) returns text language sql as
  $$ select tap.emit('diag', 0, message, null) $$;
create function tap.skip(reason text, amount integer default 1) returns text language sql as
  $$ select tap.emit('skip', amount, reason, null) $$;
create function tap.skip(amount integer, reason text default null) returns text language sql as
  $$ select tap.emit('skip', amount, reason, null) $$;
create function tap.todo(reason text, amount integer default 1) returns text language sql as
  $$ select tap.emit('todo', amount, reason, null) $$;
create function tap.todo_start(reason text default null) returns text language sql as
  $$ select tap.emit('todo', 2147483647, reason, null) $$;
create function tap.todo_end() returns text language sql as
  $$ select tap.emit('todo', 0, null, null) $$;

create function tap.set_config(setting text, content text, is_local boolean) returns text
language plpgsql as $$
begin
  setting := lower(setting);
  if setting = 'role' or setting like 'request.jwt.claim%' then
    perform tap.store('switches', (coalesce(tap.recall('switches'), '0')::integer + 1)::text);
    perform set_config('tap.has_switched', 'on', true);
  else
    perform set_config(setting, content, is_local);
  end if;
  perform tap.store(setting, coalesce(content, ''));
  return content;
end $$;

create function tap.ok(passed boolean, description text default null) returns text language sql as
  $$ select tap.report(passed, description, case when passed is null then 'it is NULL' end) $$;
create function tap.pass(description text default null) returns text language sql as
  $$ select tap.report(true, description, null) $$;
create function tap.fail(description text default null) returns text language sql as
  $$ select tap.report(false, description, null) $$;

create function tap.matches(have text, pattern text, description text default null) returns text
  language sql as $$ select tap.report(have ~ pattern, description, tap.contrast(have, pattern)) $$;
create function tap.imatches(have text, pattern text, description text default null) returns text
language sql as $$ select tap.report(have ~* pattern, description, tap.contrast(have, pattern)) $$;
create function tap.doesnt_match(have text, pattern text, description text default null)
  returns text language sql as $$ select tap.report(have !~ pattern, description, have) $$;
create function tap.alike(have text, pattern text, description text default null)
returns text language sql as
  $$ select tap.report(have like pattern, description, tap.contrast(have, pattern)) $$;
create function tap.unalike(have text, pattern text, description text default null)
  returns text language sql as $$ select tap.report(have not like pattern, description, have) $$;

create function tap.lives_ok(statement text, description text default null) returns text
language plpgsql as $$
declare
  error text[] := tap.find_error(statement);
begin
  return tap.report(error is null, description, tap.describe_error(error));
end $$;

create function tap.throws_ok(statement text, code text, message text, description text)
returns text language plpgsql as $$
declare
  error text[] := tap.find_error(statement);
  want text := coalesce(nullif(concat_ws(': ', code, message), ''), 'an error');
begin
  return tap.report(error[1] = coalesce(code, error[1]) and error[2] = coalesce(message, error[2]),
    coalesce(description, 'throws ' || want), tap.contrast(tap.describe_error(error), want));
end $$;

-- The first of these arguments is a SQLSTATE if it has five characters, and otherwise a message.
create function tap.throws_ok(statement text, first text default null, second text default null)
returns text language sql as $$
  select case when length(first) = 5 then tap.throws_ok(statement, first, second, null)
    else tap.throws_ok(statement, null, first, second) end
$$;

create function tap.throws_like(statement text, pattern text, description text default null)
returns text language plpgsql as $$
declare
  error text[] := tap.find_error(statement);
begin
  return tap.report(error[2] like pattern, description, tap.contrast(error[2], pattern));
end $$;

create function tap.throws_matching(statement text, pattern text, description text default null)
returns text language plpgsql as $$
declare
  error text[] := tap.find_error(statement);
begin
  return tap.report(error[2] ~ pattern, description, tap.contrast(error[2], pattern));
end $$;

create function tap.is_empty(query text, description text default null) returns text
  language sql as $$ select tap.compare_rows(tap.list_rows(query), '{}', true, description) $$;
create function tap.isnt_empty(query text, description text default null) returns text
  language sql as $$ select tap.report(tap.list_rows(query) <> '{}', description, 'no rows') $$;

create function tap.row_eq(query text, want text, description text default null) returns text
language plpgsql as $$
declare
  have text := (tap.list_rows(query))[1];
begin
  -- A missing row equals a row of nulls.
  return tap.report(have is not distinct from want or have is null and want ~ '^\(,*\)$',
    description, tap.contrast(have, want));
end $$;

create function tap.results_eq(query text, want text[], description text default null) returns text
  language sql as $$ select tap.compare_rows(tap.list_rows(query), want, true, description) $$;
create function tap.results_eq(query text, want text, description text default null) returns text
language sql as
  $$ select tap.compare_rows(tap.list_rows(query), tap.list_rows(want), true, description) $$;
create function tap.results_ne(query text, want text[], description text default null) returns text
  language sql as $$ select tap.compare_rows(tap.list_rows(query), want, false, description) $$;
create function tap.results_ne(query text, want text, description text default null) returns text
language sql as
  $$ select tap.compare_rows(tap.list_rows(query), tap.list_rows(want), false, description) $$;

create function tap.set_eq(query text, want text[], description text default null) returns text
language sql as $$
  select tap.compare_rows(tap.sort_rows(tap.list_rows(query), false), tap.sort_rows(want, false),
    true, description)
$$;
create function tap.set_eq(query text, want text, description text default null) returns text
  language sql as $$ select tap.set_eq(query, tap.list_rows(want), description) $$;
create function tap.bag_eq(query text, want text[], description text default null) returns text
language sql as $$
  select tap.compare_rows(tap.sort_rows(tap.list_rows(query), true), tap.sort_rows(want, true),
    true, description)
$$;
create function tap.bag_eq(query text, want text, description text default null) returns text
  language sql as $$ select tap.bag_eq(query, tap.list_rows(want), description) $$;
create function tap.set_has(query text, want text, description text default null) returns text
language sql as
  $$ select tap.report(tap.list_rows(query) @> tap.list_rows(want), description, null) $$;
create function tap.set_hasnt(query text, want text, description text default null) returns text
language sql as
  $$ select tap.report(not tap.list_rows(query) && tap.list_rows(want), description, null) $$;
