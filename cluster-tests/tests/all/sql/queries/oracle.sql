-- Only PostgreSQL runs this.

create function run_case(is_user boolean, change text, source text) returns jsonb
language plpgsql set timezone = 'UTC' set jit = off as $$
begin
  perform set_config('role', case when is_user then 'authenticated' else 'postgres' end, true);
  perform set_config('request.jwt.claims',
    json_build_object('sub', case when is_user then person(1) end)::text, true);
  return query_staged(change, source);
end $$;
analyze;
