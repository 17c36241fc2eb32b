-- Runs on both AeroDB and PostgreSQL.
create extension if not exists citext;
create extension if not exists pg_trgm;
create schema "Back ""office""";
create role editor;
grant authenticated to editor;
grant editor to authenticator;
create type mood as enum ('it''s fine', 'line
break', 'back\slash');
create function is_short(text) returns boolean language sql immutable return length($1) < 9;
create domain code as text check (is_short(value));
create type total as (label text, mood mood);
create sequence tickets start with 100 increment by 5;

create table every_type (
  id int generated always as identity primary key,
  small smallint, big bigint, exact numeric, price numeric(10, 2), single real, double float8,
  flag boolean, words text, bounded varchar(9), padded char(4), folded citext, bytes bytea,
  token uuid, day date, clock time, zoned timetz, local timestamp, instant timestamptz,
  span interval, ordered json, tree jsonb, host inet, net cidr, mac macaddr, bits bit(4),
  spot point, during tstzrange, amounts numrange, mood mood, code code, moods mood[],
  texts text[], grid int[], trees jsonb[], blobs bytea[],
  ticket bigint default nextval('tickets'),
  twice bigint generated always as (small * 2) stored
);
insert into every_type default values;
insert into every_type (small, big, exact, price, single, double, flag, words, bounded, padded,
  folded, bytes, token, day, clock, zoned, local, instant, span, ordered, tree, host, net, mac,
  bits, spot, during, amounts, mood, code, moods, texts, grid, trees, blobs)
values (-7, -9223372036854775807, 12345678901234567890.1230, 1.5, 0.1, 1e-300, true,
  e'a\tb\nc\r\\.\n\\N ''q'' "é" 🙂', '\N', 'ab', 'MiXed', '\x005cff',
  'a0000000-0000-4000-8000-00000000000b', '0044-03-15', '23:59:59.000001', '01:02:03+05:30',
  '2026-01-02 03:04:05.678901', '2026-01-02 03:04:05.678901+02', '-1 year 2 days -00:00:03.5',
  '{"z": 1, "a": [true, null]}', '{"k\"\\": "\\u0000\n", "n": 123456789012345678901234567890}',
  '10.0.0.1/8', '10.0.0.0/8', '08:00:2b:01:02:03', '1010', '(1.5,-2)',
  '[2026-01-01 00:00+00,)', '(1.5,2]', e'line\nbreak', 'x',
  array['back\slash', 'it''s fine']::mood[],
  array['', null, 'NULL', 'a,"b"\ {c}'], '{{1,2},{3,null}}', array['{"a": "\""}'::jsonb],
  array['\x00'::bytea]);

create table "Back ""office"""."odd; name" (
  "Key" text constraint "it's\" primary key, "a b" int not null default 1, "select" text
);
insert into "Back ""office"""."odd; name"
values ('\.', 2, '\! echo'), ('commit;', 3, '-- Omitted: nothing');

-- Cyclic foreign keys, and a default whose function reads its own table.
create table teams (id serial primary key, name text not null unique, captain bigint, rank int);
create table players (
  id bigserial primary key,
  team_id int not null references teams on delete cascade,
  owner uuid references auth.users default auth.uid(),
  secret text,
  age int
);
alter table teams add constraint led_by foreign key (captain) references players;
create function next_rank() returns int language sql stable
  return (select coalesce(max(rank), 0) + 1 from teams);
alter table teams alter rank set default next_rank();
create table kits (team_id int, season int, primary key (team_id, season));
create table shirts (team_id int, season int, foreign key (team_id, season) references kits);
create index on players (team_id, age desc) where age > 0;
create unique index on teams (lower(name));
create index on teams using gin (name gin_trgm_ops);

create table log (entry text);
create function note() returns trigger language plpgsql security definer as $$
begin
  insert into log values (tg_table_name);
  return new;
end $$;
create trigger noted after insert on players for each row execute function note();
create trigger signed_up after insert on auth.users for each row execute function note();
create trigger unused before insert on teams for each row execute function note();
alter table teams disable trigger unused;
create rule kept as on delete to log do instead nothing;

insert into auth.users (id, email, encrypted_password)
values ('00000000-0000-4000-8000-000000000001', 'ann@example.com', crypt('pw', gen_salt('bf', 4)));
insert into teams (name) values ('red');
insert into teams (name) values ('blue');
insert into players (team_id, owner, age)
values (1, '00000000-0000-4000-8000-000000000001', 20), (2, null, -1), (2, null, 30);
delete from players where id = 3;
update teams set captain = id;
insert into kits values (1, 2026);
insert into shirts values (1, 2026), (1, 2026);
alter table players add constraint adult check (age > 17) not valid;

-- The order of their names is not that of their dependencies.
create view z_adults with (security_invoker = on) as select id, team_id from players where age > 17;
create function m_adults(z_adults int default 1, ids int[] default array[1, 2])
  returns setof z_adults language sql stable as 'select * from z_adults';
create view a_squads with (security_barrier = on) as select teams.id, teams.name, count(*)
  from teams, m_adults() adult where adult.team_id = teams.id group by teams.id;
create function totals() returns setof total language sql as $$ select 'a', null::mood $$;
create procedure tidy(inner_name text) language sql as 'delete from shirts';

alter table players enable row level security;
create policy "own 'rows'" on players to authenticated using (owner = auth.uid());
create policy young on players as restrictive for update to editor using (age < 30);
create policy files on storage.objects for select using ((storage.foldername(name))[1] = 'open');
revoke all on players from anon, authenticated;
grant select (id, team_id, age), delete on players to authenticated;
grant update on players to editor;
revoke all on log, a_squads from anon;
revoke execute on function m_adults from public, anon;
revoke all on sequence tickets from anon;
grant usage on schema "Back ""office""" to editor;
alter publication supabase_realtime add table teams;
alter table teams replica identity full;
