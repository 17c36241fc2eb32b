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
  want text := nullif(concat_ws(': ', code, message), '');
begin
  return tap.report_error(error,
    error[1] = coalesce(code, error[1]) and error[2] = coalesce(message, error[2]), want,
    coalesce(description, 'throws ' || coalesce(want, 'an error')));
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
  return tap.report_error(error, error[2] like pattern, pattern, description);
end $$;

create function tap.throws_matching(statement text, pattern text, description text default null)
returns text language plpgsql as $$
declare
  error text[] := tap.find_error(statement);
begin
  return tap.report_error(error, error[2] ~ pattern, pattern, description);
end $$;

create function tap.is_empty(query text, description text default null) returns text
  language sql as $$ select tap.compare_rows(tap.list_rows(query), '{}', description) $$;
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

create function tap.results_eq(query text, want text, description text default null) returns text
language sql as $$
  select tap.compare_rows(tap.list_rows(query, true), tap.list_rows(want, true), description)
$$;

create function tap.results_ne(query text, want text, description text default null) returns text
language plpgsql as $$
declare
  have_rows text[] := tap.list_rows(query, true);
  want_rows text[] := tap.list_rows(want, true);
  numbered text := 'select row_number() over (), * from ';
begin
  if have_rows = want_rows or have_rows[1] <> want_rows[1] then
    return tap.report(false, description, 'the rows are equal, or their types differ');
  elsif cardinality(have_rows) <> cardinality(want_rows) then
    return tap.report(true, description, null);
  end if;
  return tap.report(
    tap.combine(numbered || tap.enclose(query), 'except', numbered || tap.enclose(want)) <> '{}',
    description, 'the rows are equal');
end $$;

create function tap.set_eq(query text, want text, description text default null) returns text
language sql as $$
  select tap.report_difference(tap.combine(query, 'except', want),
    tap.combine(want, 'except', query), description)
$$;
create function tap.bag_eq(query text, want text, description text default null) returns text
language sql as $$
  select tap.report_difference(tap.combine(query, 'except all', want),
    tap.combine(want, 'except all', query), description)
$$;
create function tap.set_has(query text, want text, description text default null) returns text
language sql as
  $$ select tap.report_difference('{}', tap.combine(want, 'except', query), description) $$;
create function tap.set_hasnt(query text, want text, description text default null) returns text
language sql as
  $$ select tap.report_difference(tap.combine(query, 'intersect', want), '{}', description) $$;
