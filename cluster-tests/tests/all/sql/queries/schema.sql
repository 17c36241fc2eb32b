-- The tables and their first rows. AeroDB receives each paragraph as one request. No table has a
-- foreign key, because that would also be an index.

create extension citext;
create extension pg_trgm;
create type stage as enum ('new', 'open', 'blocked', 'done');
create table teams (id int primary key, name text not null, tier int);
create table members (team int, person uuid, level int, primary key (team, person));
create table items (
  id int primary key, team int, owner uuid, score int, pos int not null, stage stage, flag boolean,
  title text, email citext, tags text[], amount numeric(30, 4), wide bigint, due date,
  seen timestamptz);
create table accounts (id bigint primary key, item int);
create table labels (id text primary key, item int);
-- It has only staged rows, so its indexes have never held an array or a decimal.
create table drafts (id int primary key, tags text[], amount numeric);

create function person(n int) returns uuid language sql immutable as
  $$ select ('00000000-0000-4000-8000-0000000000' || (10 + n))::uuid $$;
create function my_teams() returns setof int language sql stable security definer as
  $$ select team from members where person = auth.uid() $$;
create function twice(n int) returns int language sql stable as 'select n * 2';
create function team_items(wanted int) returns setof items language sql stable as
  'select * from items where team = wanted';
create function items(teams) returns setof items language sql stable as
  'select * from items where team = $1.id';
create view visible with (security_invoker) as select * from items;
create view flagged as select * from items where flag;
alter table items enable row level security;
create policy own on items for select to authenticated using (owner = auth.uid());
create policy shared on items for select to authenticated using (team in (select my_teams()));
create policy top on items for select to authenticated using (score = 7 and flag);
create policy live on items as restrictive for select to authenticated using (pos <> 3);
alter table accounts enable row level security;
create policy by_item on accounts for select to authenticated
  using (exists (select 1 from items where items.id = accounts.item));
create policy spare on accounts for select to authenticated using (item is null);
alter table labels enable row level security;
create policy even on labels for select to authenticated using (item % 2 = 0);
create policy early on labels for select to authenticated using (item < 40);
grant select on teams, members, items, accounts, labels, visible, flagged to authenticated;

-- A subscript beyond an array gives null.
create function add_items(low int, high int) returns void language sql as $$
  insert into items select i, nullif(i * 7 % 23, 0), person(nullif(i % 31, 0)),
    case when i % 9 > 0 then i * 11 % 41 - 5 end, i * 13 % 50,
    case when i % 2 = 0 then 'done' else ('{new,open,blocked}'::stage[])[1 + i % 7] end,
    case when i % 5 > 0 then i % 3 = 0 end,
    ('{apple,Apple,APPLE,Äpfel,éclair,Éclair,banana,a_b,50%,"",Zebra,ab,"a b",日本語,Straße,nan}'
      ::text[])[1 + i % 17] || ('{""," pie"," Tart"}'::text[])[1 + i % 3],
    ('{ann,Ann,BEN,ben,Cat,émile,Émile,zoe,a_n,dan,eve,fay}'::text[])[1 + i % 13] || '@x' || i % 3,
    case i % 11 when 0 then null when 1 then '{}' when 2 then array['t1', null, 't1']
      else array['t' || i % 19, 't' || i % 29] end,
    ('{0,0.1,-2.5,19.99,12345678901234.56,9007199254740993,-9007199254740993,1e22}'::numeric[])
      [1 + i % 9] + i % 4 * 0.0001,
    ('{0,-3,9007199254740991,-9007199254740994,9223372036854775803,-9223372036854775808}'
      ::bigint[])[1 + i % 7] + i % 5,
    date '2026-01-01' + nullif(i % 37, 5),
    timestamptz '2026-01-01 00:00Z' + nullif(i % 43, 7) * interval '6 hours'
      + i % 2 * interval '1 microsecond'
  from generate_series(low, high) i $$;
create function apply_change(change text) returns void language plpgsql security definer as
  $$ begin execute change; end $$;
create function query_staged(change text, source text) returns jsonb language plpgsql as $$
declare result jsonb;
begin
  begin
    perform apply_change(change);
    execute 'select jsonb_agg(to_jsonb(q)) from (' || source || ') q' into result;
    raise exception 'roll back';
  exception when raise_exception then null;
  end;
  return coalesce(result, '[]');
end $$;
grant execute on all functions in schema public to authenticated, service_role;

insert into auth.users (id, aud, role, email, email_confirmed_at, encrypted_password)
values (person(1), 'authenticated', 'authenticated', 'ann@example.com', now(),
        extensions.crypt('a long password 7', extensions.gen_salt('bf', 4)));
insert into teams select i, 'Team ' || i % 7, nullif(i % 4, 0) from generate_series(2, 25) i;
insert into members select t, person(p), nullif((t + p) % 3, 0)
  from generate_series(1, 24) t, generate_series(1, 12) p where (t + p) % 8 = 0;

select add_items(1, 200);

select add_items(201, 400);

insert into accounts select base + i, nullif(abs(base % 97) + i * 31, 31)
from generate_series(0, 4) i, unnest('{0,-5,100,9007199254740990,-9007199254740994,
  9999999999999998,9223372036854775803,-9223372036854775808}'::bigint[]) base;

insert into labels select word || suffix, nullif(length(word) * 15 + length(suffix), 16)
from unnest('{"",apple,Apple,_x,a/b,"a b",..,éclair,50%,日本語,Zebra}'::text[]) word,
     unnest('{"",1," pie"}'::text[]) suffix;
