create function tap."is"(have $type, want $type, description text default null) returns text
language sql as $$
  select tap.report(have is not distinct from want, description,
    tap.contrast(have::text, want::text))
$$;

create function tap.isnt(have $type, want $type, description text default null) returns text
language sql as $$
  select tap.report(have is distinct from want, description,
    tap.contrast(have::text, 'anything else'))
$$;

create function tap.cmp_ok(have $type, operator text, want $type, description text default null)
returns text language plpgsql as $$
declare
  passed boolean;
begin
  execute format('select $1 %s $2', operator) into passed using have, want;
  return tap.report(passed, description, tap.contrast(have::text, operator || ' ' || want::text));
end $$;
