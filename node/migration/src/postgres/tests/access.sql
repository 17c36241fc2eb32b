-- What each case leaves open on the table `docs`, and a part of the note that says why. A case
-- without a note must have none. The statements before the first case start each of them.
create table docs (id uuid primary key, owner uuid, role text, title text, slug text, version int,
  created_at timestamptz, updated_at timestamptz);
alter table docs enable row level security;
create policy open on docs using (title <> 'hidden');

-- case: nothing restricts it
-- anon: select insert update delete
-- users: select insert update delete
-- note:


-- case: revoke with a privilege that the parser does not know
-- anon: select
-- users: select insert update delete
-- note:
revoke insert, update, delete, maintain on docs from anon;

-- case: column grant
-- anon: select insert update delete
-- users: select insert update delete
-- note:
revoke update on docs from authenticated;
grant update (title) on docs to authenticated;

-- case: revoking a table privilege revokes it on the columns
-- anon: select insert update delete
-- users: select insert delete
-- note:
grant update (title) on docs to authenticated;
revoke update on docs from authenticated;

-- case: column grant that hides the primary key
-- anon: select insert update delete
-- users: insert update delete
-- note: not the primary key
revoke select on docs from authenticated;
grant select (title) on docs to authenticated;

-- case: a column cannot be revoked from a table grant
-- anon: select insert update delete
-- users: select insert update delete
-- note:
revoke update (role) on docs from authenticated;

-- case: schema usage
-- anon:
-- users: select insert update delete
-- note: no `USAGE`
revoke usage on schema public from public, anon;

-- case: schema usage that PUBLIC still has
-- anon: select insert update delete
-- users: select insert update delete
-- note:
revoke usage on schema public from anon;

-- case: moved to another schema
-- anon:
-- users:
-- note: does not expose this schema
create schema private;
alter table docs set schema private;

-- case: public is not served
-- anon:
-- users:
-- note: pgrst.db_schemas
alter role authenticator set pgrst.db_schemas = 'api, graphql_public';

-- case: check before each request
-- anon:
-- users:
-- note: db_pre_request
create function gate() returns void language plpgsql as $$ begin raise exception 'no'; end $$;
alter role authenticator set pgrst.db_pre_request = 'public.gate';

-- case: helper revoked from anon
-- anon: select insert update
-- users: select insert update delete
-- note: may not execute
create function ok() returns boolean language sql as $$ select true $$;
create policy helper on docs for delete using (ok());
revoke execute on function ok() from public, anon;

-- case: helper that PUBLIC may still execute
-- anon: select insert update delete
-- users: select insert update delete
-- note:
create function ok() returns boolean language sql as $$ select true $$;
create policy helper on docs for delete using (ok());
revoke execute on function ok from anon;

-- case: helper that Supabase grants to anon directly
-- anon: select insert update delete
-- users: select insert update delete
-- note:
create function ok() returns boolean language sql as $$ select true $$;
create policy helper on docs for delete using (ok());
revoke execute on function ok() from public;

-- case: all functions revoked
-- anon: select insert update
-- users: select insert update delete
-- note: may not execute
create function ok() returns boolean language sql as $$ select true $$;
create policy helper on docs for delete using (ok());
revoke all on all functions in schema public from public, anon;

-- case: default privileges for functions
-- anon: select insert update
-- users: select insert update delete
-- note: may not execute
alter default privileges revoke execute on functions from public;
alter default privileges in schema public revoke execute on functions from anon;
create function ok() returns boolean language sql as $$ select true $$;
create policy helper on docs for delete using (ok());

-- case: replacing a helper keeps its privileges
-- anon: select insert update
-- users: select insert update delete
-- note: may not execute
create function ok() returns boolean language sql as $$ select true $$;
create policy helper on docs for delete using (ok());
revoke execute on function ok() from public, anon;
create or replace function ok() returns boolean language sql as $$ select true $$;

-- case: helper behind another function
-- anon: select insert update
-- users: select insert update delete
-- note: may not execute
create function ok() returns boolean language sql as $$ select true $$;
create function outer_ok() returns boolean language sql as $$ select ok() $$;
create policy helper on docs for delete using (outer_ok());
revoke execute on function ok() from public, anon;

-- case: helper behind a security definer
-- anon: select insert update delete
-- users: select insert update delete
-- note:
create function ok() returns boolean language sql as $$ select true $$;
create function outer_ok() returns boolean language sql security definer as $$ select ok() $$;
create policy helper on docs for delete using (outer_ok());
revoke execute on function ok() from public, anon;

-- case: a policy that is true hides a revoked helper
-- anon: select insert update delete
-- users: select insert update delete
-- note: may not execute
create function ok() returns boolean language sql as $$ select true $$;
create policy helper on docs for delete using (ok());
create policy anyone on docs for delete using (true);
revoke execute on function ok() from public, anon;

-- case: policy reads a table that is not granted
-- anon: select insert update
-- users: select insert update delete
-- note: not granted to `anon`
create table teams (owner uuid);
revoke all on teams from anon;
create policy teams on docs for delete using (owner in (select owner from teams));

-- case: policy dropped in a plain block
-- anon:
-- users:
-- note:
do $$ begin drop policy open on docs; end $$;

-- case: policy dropped conditionally
-- anon:
-- users:
-- note:
do $$ begin
  if exists (select from pg_policies where policyname = 'open') then
    drop policy "open" on public.docs;
  end if;
end $$;

-- case: policies dropped in a loop
-- anon:
-- users:
-- note:
do $$ declare p record; begin
  for p in select * from pg_policies where schemaname = 'public' loop
    execute format('drop policy %I on %I.%I', p.policyname, p.schemaname, p.tablename);
  end loop;
end $$;

-- case: policies dropped by concatenation
-- anon:
-- users:
-- note:
do $$ declare p record; begin
  for p in select * from pg_policies where tablename = 'docs' loop
    execute 'drop policy ' || quote_ident(p.policyname) || ' on public.' || p.tablename;
  end loop;
end $$;

-- case: policies of another table dropped in a loop
-- anon: select insert update delete
-- users: select insert update delete
-- note:
create table teams (owner uuid);
do $$ declare p record; begin
  for p in select * from pg_policies where tablename = 'teams' loop
    execute format('drop policy %I on %I.%I', p.policyname, p.schemaname, p.tablename);
  end loop;
end $$;

-- case: policies of all other tables dropped in a loop
-- anon:
-- users:
-- note:
create table teams (owner uuid);
do $$ declare p record; begin
  for p in select * from pg_policies where tablename <> 'teams' loop
    execute format('drop policy %I on %I.%I', p.policyname, p.schemaname, p.tablename);
  end loop;
end $$;

-- case: policy replaced after a loop
-- anon: select
-- users: select
-- note:
do $$ declare p record; begin
  for p in select * from pg_policies where tablename = 'docs' loop
    execute format('drop policy %I on %I.%I', p.policyname, p.schemaname, p.tablename);
  end loop;
end $$;
create policy open on docs for select using (true);

-- case: policy dropped by a function that is called
-- anon:
-- users:
-- note:
create function reset(name text) returns void language plpgsql as $$ begin
  execute format('drop policy open on %I', name);
end $$;
select reset('docs');

-- case: policy altered conditionally
-- anon:
-- users:
-- note:
do $$ begin if true then alter policy open on docs using (false); end if; end $$;

-- case: policy dropped with its function
-- anon:
-- users:
-- note:
create function ok() returns boolean language sql as $$ select true $$;
alter policy open on docs using (ok());
drop function ok cascade;
create function ok() returns boolean language sql as $$ select true $$;

-- case: helper replaced conditionally
-- anon:
-- users:
-- note:
create function ok() returns boolean language sql as $$ select true $$;
alter policy open on docs using (ok());
do $do$ begin if true then
  create or replace function ok() returns boolean language sql as $$ select false $$;
end if; end $do$;

-- case: restrictive policy created dynamically
-- anon: select insert delete
-- users: select insert delete
-- note:
do $$ begin execute 'create policy no on docs as restrictive for update using (false)'; end $$;

-- case: restrictive policy created conditionally
-- anon: select insert delete
-- users: select insert delete
-- note:
do $$ begin if true then
  create policy no on docs as restrictive for update using (false);
end if; end $$;

-- case: restrictive policy for a role that users inherit
-- anon: select insert update delete
-- users: select insert delete
-- note:
create role staff;
grant staff to authenticated;
create policy no on docs as restrictive for update to staff using (false);

-- case: privileges revoked in a loop
-- anon: select
-- users: select insert update delete
-- note:
do $$ declare t text; begin foreach t in array array['docs'] loop
  execute format('revoke insert, update, delete on public.%I from anon', t);
end loop; end $$;

-- case: trigger that raises
-- anon: select insert delete
-- users: select insert delete
-- note: can reject the write
create function f() returns trigger language plpgsql as $$ begin
  if new.role is distinct from old.role then raise exception 'no'; end if; return new;
end $$;
create trigger t before update on docs for each row execute function f();

-- case: after trigger that raises
-- anon: select insert delete
-- users: select insert delete
-- note: can reject the write
create function f() returns trigger language plpgsql as $$ begin
  if new.role is distinct from old.role then raise exception 'no'; end if; return new;
end $$;
create trigger t after update on docs for each row execute function f();

-- case: trigger that raises in one branch
-- anon: select insert delete
-- users: select insert delete
-- note: can reject the write
create function f() returns trigger language plpgsql as $$ begin
  if tg_op = 'INSERT' then return new; elsif new.role <> old.role then raise 'no'; end if; return new;
end $$;
create trigger t before insert or update on docs for each row execute function f();

-- case: trigger that raises through a function
-- anon: select update delete
-- users: select update delete
-- note: can reject the write
create function deny() returns void language plpgsql as $$ begin raise exception 'no'; end $$;
create function f() returns trigger language plpgsql as $$ begin
  perform deny(); return new;
end $$;
create trigger t before insert on docs for each row execute function f();

-- case: trigger that skips the write
-- anon: select insert update
-- users: select insert update
-- note: can skip the write
create function f() returns trigger language plpgsql as $$ begin
  return null;
end $$;
create trigger t before delete on docs for each row execute function f();

-- case: trigger that keeps a column
-- anon: select insert delete
-- users: select insert delete
-- note: writes to role
create function f() returns trigger language plpgsql as $$ begin
  new.role := old.role; return new;
end $$;
create trigger t before update on docs for each row execute function f();

-- case: trigger that forces a column
-- anon: select update delete
-- users: select update delete
-- note: writes to role
create function f() returns trigger language plpgsql as $$ begin
  if new.role is null or new.role <> 'hand' then new.role = 'hand'; end if; return new;
end $$;
create trigger t before insert on docs for each row execute function f();

-- case: trigger that forces the owner
-- anon: select update delete
-- users: select update delete
-- note: writes to owner
create function f() returns trigger language plpgsql as $$ begin
  select auth.uid() into new.owner; return new;
end $$;
create trigger t before insert on docs for each row execute function f();

-- case: trigger that derives a column which a policy reads
-- anon: select insert delete
-- users: select insert delete
-- note: writes to title
create function f() returns trigger language plpgsql as $$ begin
  new.title := lower(new.slug); return new;
end $$;
create trigger t before update on docs for each row execute function f();

-- case: trigger created conditionally
-- anon: select insert delete
-- users: select insert delete
-- note: can reject the write
create function f() returns trigger language plpgsql as $$ begin
  if new.role is distinct from old.role then raise exception 'no'; end if; return new;
end $$;
do $$ begin if true then
  create trigger t before update on docs for each row execute function f();
end if; end $$;

-- case: dropped trigger
-- anon: select insert update delete
-- users: select insert update delete
-- note:
create function f() returns trigger language plpgsql as $$ begin
  if new.role is distinct from old.role then raise exception 'no'; end if; return new;
end $$;
create trigger t before update on docs for each row execute function f();
drop trigger if exists t on docs;

-- case: disabled trigger
-- anon: select insert update delete
-- users: select insert update delete
-- note:
create function f() returns trigger language plpgsql as $$ begin
  if new.role is distinct from old.role then raise exception 'no'; end if; return new;
end $$;
create trigger t before update on docs for each row execute function f();
alter table docs disable trigger t;

-- case: bookkeeping trigger
-- anon: select insert update delete
-- users: select insert update delete
-- note:
create function f() returns trigger language plpgsql as $$ begin
  new.updated_at = timezone('utc'::text, now());
  new.slug := lower(new.title);
  if tg_op = 'UPDATE' then new.version = old.version + 1; end if;
  raise notice 'changed';
  return new;
end $$;
create trigger t before insert or update on docs for each row execute function f();

-- case: trigger that fills in defaults
-- anon: select insert update delete
-- users: select insert update delete
-- note:
create function f() returns trigger language plpgsql as $$ begin
  new.role := coalesce(new.role, 'hand');
  if new.owner is null then select auth.uid() into new.owner; end if;
  return new;
end $$;
create trigger t before insert on docs for each row execute function f();

-- case: trigger that writes another table
-- anon: select insert update delete
-- users: select insert update delete
-- note:
create table log (title text);
create function f() returns trigger language plpgsql as $$ begin
  insert into log (title) values (new.title); return null;
end $$;
create trigger t after insert or update on docs for each row execute function f();

-- case: rule
-- anon: select insert update
-- users: select insert update
-- note: replaces the write
create rule keep as on delete to docs do instead nothing;

-- case: check on the caller
-- anon: select delete
-- users: select delete
-- note: the constraint is not migrated
alter table docs add constraint own check (owner = auth.uid()) not valid;

-- case: policy dropped by a block that depends on rows
-- anon:
-- users:
-- note: skipped may restrict access
do $$ begin if exists (select 1 from docs) then drop policy open on docs; end if; end $$;

-- case: policy dropped by a block whose condition has a keyword in a string
-- anon:
-- users:
-- note: skipped may restrict access
do $$ begin
  if exists (select 1 from docs where title = 'raise') then drop policy open on docs; end if;
end $$;

-- case: policies dropped in a loop that cannot run
-- anon:
-- users:
-- note: skipped may restrict access
do $$ declare p record; begin
  for p in select * from pg_no_such_view loop
    execute format('drop policy %I on %I', p.name, p.relation);
  end loop;
end $$;

-- case: policy dropped by a function that is skipped
-- anon:
-- users:
-- note: skipped may restrict access
create function clear() returns void language plperl as $$ spi_exec_query('drop policy open on docs') $$;
select clear();

-- case: policy dropped with a function that is skipped
-- anon:
-- users:
-- note: CASCADE
create function ok() returns boolean language c as 'ok';
alter policy open on docs using (ok());
drop function ok cascade;
create function ok() returns boolean language sql as $$ select true $$;

-- case: helper replaced by a block that depends on rows
-- anon:
-- users:
-- note: may replace this function
create function ok() returns boolean language sql as $$ select true $$;
alter policy open on docs using (ok());
do $do$ begin if exists (select 1 from docs) then
  create or replace function ok() returns boolean language sql as $$ select false $$;
end if; end $do$;

-- case: privileges revoked by a block that depends on rows
-- anon: select
-- users: select insert update delete
-- note: skipped may restrict access
do $$ begin if exists (select 1 from docs) then
  revoke insert, update, delete on docs from anon;
end if; end $$;

-- case: trigger created by a block that depends on rows
-- anon: select insert delete
-- users: select insert delete
-- note: can reject the write
create function f() returns trigger language plpgsql as $$ begin raise exception 'no'; end $$;
do $$ begin if exists (select 1 from docs) then
  create trigger t before update on docs for each row execute function f();
end if; end $$;
