-- An app that relies on each behavior of 0.4.0 with `aerodb.postgres_rules` off.

-- No policy names `viewer`, and no statement names the role `user`.
create role viewer;
create role editor;
grant authenticated to editor;

create table posts (id serial primary key, body text, is_draft boolean default false);
create index on posts using gin (to_tsvector('english', body));
alter table posts enable row level security;
create policy published on posts for select to anon, authenticated using (not is_draft);
create policy drafts on posts for select to editor using (is_draft);
create policy writers on posts for insert to anon, authenticated, editor with check (true);
create policy no_spam on posts as restrictive for select to authenticated using (body <> 'spam');
insert into posts (body, is_draft) values ('red foxes', false), ('draft', true), ('spam', true);
revoke all on sequence posts_id_seq from anon, authenticated;

create table members (id int primary key);
revoke all on members from anon;
insert into members values (1);
create view member_ids as select id from members;
revoke all on member_ids from anon;
create function count_members() returns bigint language sql as 'select count(*) from members';
revoke all on function count_members from public, anon;

-- These grants have no effect.
create table salaries (id int primary key);
revoke all on salaries from anon, authenticated;
grant select on salaries to viewer, editor;
insert into salaries values (1);
create table reviews (id int primary key);
alter table reviews enable row level security;
revoke all on reviews from anon, authenticated;
grant select on reviews to viewer;
create policy everyone on reviews for select using (true);
insert into reviews values (1);

-- Nor do these policies.
create policy listen on realtime.messages for all using (true) with check (true);
create policy browse on storage.buckets for select using (true);

create schema billing;
create table billing.invoices (id int primary key);
grant select on billing.invoices to service_role;
insert into billing.invoices values (1);
alter role authenticator set pgrst.db_schemas = 'public, billing';

-- Both triggers of sign-ups write to closed tables. Clients can fire `write_log` too.
create table profiles (id uuid primary key);
create table log (id bigint generated always as identity primary key);
revoke all on profiles, log from anon, authenticated;
create function add_profile() returns trigger language plpgsql as $$
  begin insert into public.profiles values (new.id); return new; end $$;
create function write_log() returns trigger language plpgsql as $$
  begin insert into public.log default values; return new; end $$;
create trigger add_profile after insert on auth.users for each row execute function add_profile();
create trigger write_log after insert on auth.users for each row execute function write_log();
create table logged (id serial primary key);
create trigger write_log after insert on logged for each row execute function write_log();
