-- The tables of the generated cases, then cases that no template produces.
create type mood as enum ('sad', 'fine', 'glad');
create table samples (id int primary key, i int, k int, h smallint, big bigint, n numeric, m numeric(6, 2), f float8, r real,
  s text, u text, b boolean, d date, t timestamp, z timestamptz, v interval, j jsonb, a int[], e mood);
insert into samples values
  (0, 0, 0, 0, 0, 0, 0, 0, 0, '', '', false, '2000-01-01', '2000-01-01', '2000-01-01', '0', '{}', '{}', 'sad'),
  (1, 17, 1, 3, 5000000000, 1.5, 2.5, 2.5, 1.5, 'ab c', 'a', true, '2024-02-29', '2024-02-29 13:45:07.25', '2024-03-10 02:30+01', '1 day 02:00', '{"a": 1, "b": [1, "x", null]}', '{1,2,3}', 'fine'),
  (2, -45, 2, -7, -12, -1234.5678, -0.07, -0.1, 0.1, ' Hello, World 42 ', ' ', false, '1999-12-31', '1969-12-31 23:59:59', '2023-11-05 05:30Z', '-3 mons 4 days', '[1, [2], {"a": null}, "a"]', '{2,NULL}', 'glad'),
  (3, 2147483647, 3, 32767, 9223372036854775807, 0.000123, 9999.99, 1e15, 1e6, 'Ünï ça', 'b', true, '2021-01-03', '2021-01-31 00:00:01', '2020-12-31 23:00-05', '1 year 2 mons -00:00:01.5', '"a"', '{3}', 'fine'),
  (4, 100, -1, 1, 7, 100000, 1, 12345.678, -2.25, 'a"b\c''d', 'ab', null, '2026-12-31', '2026-06-15 12:00', '2026-06-15 12:00Z', '36 hours', '{"b": {"0": 2.50}, "a": "t", "ab": true}', '{-1,0,-1}', null),
  (5, null, null, null, null, null, null, null, null, null, null, null, null, null, null, null, null, null, null),
  (6, 7, -2, null, 3, 2.675, null, 0.5, 3, 'aaa,bab', null, true, '2023-03-31', null, '2019-07-04 18:00:00.000001Z', 'P1M2DT3H', 'null', null, 'sad'),
  (7, -3, 5, 10, -99, 1e-10, 33.33, 1e-5, 7.125, 'x_y%Z', 'x', false, '2016-05-01', '2015-08-30 06:07:08', null, '45 minutes', '{"a": {"a": 1}, "b": []}', '{5,4,3,2,1}', 'glad')
  returning *;
create table owners (id int primary key, name text not null, rank int);
create table items (id int primary key, owner int references owners on delete set null, qty int not null check (qty >= 0),
  price numeric(6, 2), tag text default 'plain', total numeric generated always as (qty * price) stored);
create table audit (line text);
insert into owners values (1, 'ann', 2), (2, 'bob', null), (3, 'cat', 2), (4, 'dee', 5), (5, 'eve', 0) returning id;
insert into items select g, nullif(g % 5, 0), g * 3 % 7, g * 1.25, (array['red', 'blue'])[g % 3] from generate_series(1, 12) g returning *;
select -2 ^ 2, 1 + 2 * 3 - 4 / 2, 'a' || 1 + 2, 'ab' ~ 'a' = true, not 1 = 2 and true, -2147483648, 1.10 * 2, 1e3, 10 % -3;
select '1'::int + '2', 'a' < 'b', null is null, 1 in (1.0, 2), '{1}' || array[2], '{"a":1}'::jsonb || '{"b":2}', date '2020-01-01' + 1;
select 'x'::int;
select 'x'::mood;
select '2020-02-30'::date;
select 'soon'::interval;
select '{"a":}'::jsonb;
select 'zz'::uuid;
select '{A0EEBC99-9C0B4EF8-BB6D6BB9BD380A11}'::uuid, ' yes '::boolean, '2026-03-01T10:00'::timestamptz, interval '1.5 weeks ago', interval '2' hour;
select 1 + true;
select 'a'::text = 1;
select lower(1);
select missing from items;
select 1 from missing;
select x.id from items;
select id from items, owners;
select qty from items group by tag;
select 1 from items where count(*) > 1;
select sum(count(*)) from items;
select (select id from items);
select 1 where 1;
select case when true then 1 else 'a'::text end;
select true::date;
select 1 limit -1;
select distinct tag from items order by id;
select 1 union select 1, 2;
select 1 union select null union all select '3' order by 1;
select * from (values (1, 'a'), (2.5, null)) v (n, s) order by n desc;
select (1, 2) in (select 1, 2), (1, null) in ((1, 2), (3, 4)), (owner, qty) = (1, 3) from items where id = 1;
select 'abc' like any (array['x%', '%c']), 'a%' like 'a!%' escape '!', overlay('abcdef' placing 'x' from 2 for 3);
with recursive c (n) as (select 1 union all select n + 1 from c where n < 5) select sum(n), array_agg(n) from c;
with recursive c as (select 1 as n union select (n + 1) % 3 from c) select * from c order by 1;
select key, value from jsonb_each('{"b": 1, "a": [2]}');
select e ->> 'a', value from jsonb_array_elements('[{"a": 1}, 2]') e;
select * from jsonb_to_recordset('[{"a": 1, "b": "x"}, {"a": "2"}]') as r (a int, b text);
select * from jsonb_populate_record(null::owners, '{"id": 9, "name": "z"}');
select * from unnest(array[1, 2], array['a']) with ordinality;
select unnest(array[1, 2, 3]), generate_series(1, 2), regexp_matches('a1b2', '([a-z])(\d)', 'g');
select d::date from generate_series(date '2024-01-30', date '2024-03-31', interval '1 month') d;
select jsonb_object_agg(name, rank), sum(rank) filter (where id > 9), jsonb_insert('[1]', '{0}', '2') from owners;
insert into items (id, qty) values (1, 1) returning id;
insert into items (id) values (99) returning id;
insert into items (id, qty, total) values (99, 1, 1) returning id;
insert into items (id, qty) values (99, 'a'::text) returning id;
insert into items (id, qty, price) values (99, 1, 10000) returning id;
insert into items (id, qty) values (99, 1), (99, 2) on conflict (id) do update set qty = 3 returning id;
insert into items (id, qty) values (1, 1) on conflict (qty) do nothing returning id;
create function pick(a int) returns text language sql as $$ select 'int' $$;
create function pick(a text, b int default 4) returns text language sql strict as $$ select a || $2 $$;
create function pick(a int) returns text language sql as $$ select 'again' $$;
select pick(1), pick('x'), pick(b => 1, a => 'y'), pick(null::text);
select pick(1.5);
create function halves(n int, out low int, out high int) language plpgsql as $$ begin low := n / 2; high := n - low; end $$;
select halves(5), (halves(7)).high, h.* from halves(9) h;
create function owned(who int) returns setof items language sql stable as $$ select * from items where owner = who order by id $$;
select id, total from owned(1);
create function listing(n int) returns table (id int, label text) language plpgsql as $$
begin id := 0; label := 'first'; return next; return query select o.id, o.name from owners o where o.id <= n order by 1; end $$;
select * from listing(2);
create function clash(id int) returns int language plpgsql as $$ begin return (select qty from items where id = 1); end $$;
select clash(1);
create function factorial_of(n int) returns numeric language plpgsql as $$ begin return case when n < 2 then 1 else n * factorial_of(n - 1) end; end $$;
select factorial_of(25);
create function silent() returns int language plpgsql as $$ begin null; end $$;
select silent();
create function sneaky() returns int language sql stable as $$ delete from audit returning 1 $$;
select sneaky();
create function shapes() returns text language plpgsql as $$
<<top>> declare r record; o owners%rowtype; q items.qty%type := 2.6; a text[]; m text;
begin
  select 1 as x into r; a[1] := r.x; select 'y' as x into r; a[3] := r.x;
  select * into o from owners where id = 1; o.rank := top.q;
  <<outer_loop>> loop while true loop exit outer_loop; end loop; end loop;
  begin
    begin raise 'a % %%', null using hint = 'h'; exception when raise_exception then raise; end;
  exception when sqlstate 'P0001' then get stacked diagnostics m = pg_exception_hint; m := m || sqlerrm;
  end;
  return concat(a, o, m);
end $$;
select shapes();
do $$ begin assert 1 = 2, 'no'; exception when others then null; end $$;
do $$ begin case 1 when 2 then null; end case; end $$;
do $$ begin select 1; end $$;
do $$ declare x int; begin update owners set rank = rank returning id into x; end $$;
do $$ begin raise unique_violation; end $$;
do $$ declare c text; begin raise check_violation using constraint = 'k';
  exception when others then get stacked diagnostics c = constraint_name; assert c = 'k'; end $$;
select top, format, sample.output from (select 1 as top, 2 format, 3 output) sample;
select 1e15::float8, 123456789012345678::float8, 1e-5::real, 'nan'::float8 > 1e308, 2.5::float8::int, 2.5::int, 1e6::real;
select age(timestamp '2024-03-31', timestamp '2023-01-30 12:00'), interval '1 mon' = interval '30 days', time '23:00' + interval '2 hours';
select timestamp '2024-03-10 02:30' at time zone 'America/New_York', timestamp '2024-11-03 01:30' at time zone 'America/New_York';
select timezone('utc'::text, timestamptz '2024-01-01 00:00+02'), date_trunc('day', timestamptz '2024-01-01 20:00Z', 'Asia/Tokyo');
select 'a.b' ~ 'a\.b', 'a-b' ~ '^[a-z\-]+$', 'a]' ~ '[]]', 'x@y.zz' ~* '^[A-Z0-9._%+-]+@[A-Z0-9.-]+\.[A-Z]{2,}$', E'a\nb' ~ 'a.b';
select regexp_replace('a b', '(\w) (\w)', '\2 \1'), 'é' ~ '^\w$', 'a_' ~ '^[\w-]{1,30}$', 'é_' ~ '^[\w-]{1,30}$', 'a b' ~ '\yb', 'a' ~ '^[a-z\d]$';
select 'a' ~ '(';
select count(*), count(o), count(o.*) from items i left join owners o on false;
select i.id from items i where i.qty = (select max(qty) from items j where j.owner = i.owner) order by 1;
select tag, (select count(*) from owners where name > tag) from items group by tag order by 1;
select tag, (select qty) from items group by tag;
select sum(qty) + 1, rank() over (order by sum(qty) desc) from items group by tag order by 1;
select coalesce(jsonb_agg(x order by x.id), '[]') from (select id, name from owners where id < 3) x;
(select id from owners order by id desc limit 2) union all (select id from items order by id limit 1) order by id;
select case when id > 0 then 1 else 1 / (id - id) end, id between 1 and 2 or null from owners order by id fetch first 2 rows only;
select j['b'][1], (j -> 'a')::int + 1, a[2:], encode(sha256('a'), 'hex'), decode('YQ==', 'base64') from samples where id = 1;
select id from owners o where exists (select 1 from items where owner = o.id for key share) order by 1 for no key update;
select 'con'
  'tinued', 'a b' ~* '^[\w\s]+$', 'A-' ~ '(?i)a\W';
-- Dynamic SQL and cursors.
create table parcels (id int primary key, depot text, grams int, code varchar(8) unique);
insert into parcels values (1, 'north', 10, 'a'), (2, 'North', 30, 'b'), (3, 'south', 30, 'c'), (4, 'south', null, 'd') returning id;
create function read_parcel(field text, wanted int) returns text language plpgsql stable as $$
declare value text; begin
  execute format('select %I from parcels where id = $1', field) into strict value using wanted;
  return value; end $$;
select read_parcel('depot', 3), read_parcel('grams', 4);
select read_parcel('missing', 1);
select read_parcel('depot', 9);
create function run_source(source text) returns text language plpgsql as $$
declare total int; begin execute source using 1, 'north'::text; get diagnostics total = row_count;
  return total || ' ' || found; end $$;
select run_source('update parcels set grams = grams where id > $1 or depot = $2'), run_source('select 1; select 1 from parcels');
select run_source(null);
select run_source('select total');
create function list_parcels(int) returns setof text language plpgsql as $$
declare least_grams alias for $1; heavy cursor (lightest int) for select code from parcels where grams >= lightest order by id;
  other refcursor; r record; v text; begin
  lock table parcels in exclusive mode;
  set local lock_timeout = '5s';
  for p in heavy(least_grams) loop return next p.code; end loop;
  open heavy(0); fetch heavy into v; close heavy; return next v;
  open other for execute 'select depot from parcels where id = $1' using 3;
  loop fetch next from other into v; exit when not found; return next v; end loop;
  for r in execute 'select id from parcels order by 1 limit $1' using 2 loop return next r.id; end loop;
  return query execute 'select max(depot) from parcels';
end $$;
select list_parcels(20);
-- Mistakes that PostgreSQL reports only when the function runs.
create function count_parcels() returns table (total int) language plpgsql as $$ begin return query select count(*) from parcels; end $$;
select * from count_parcels();
create function list_codes() returns table (id int, label text) language plpgsql as $$ begin return query select 1, code from parcels where false; end $$;
select * from list_codes();
create function add_parcel() returns table (id int) language plpgsql as $$ begin insert into parcels values (1) on conflict (id) do nothing; end $$;
select * from add_parcel();
do $$ declare p record; begin for p in select p.id from parcels p loop end loop; end $$;
create function count_unqualified() returns bigint language plpgsql as $$ begin return (select count(*) from parcels); end $$;
create function count_without_path() returns bigint language plpgsql set search_path = '' as $$ begin return public.count_unqualified(); end $$;
select count_unqualified();
select count_without_path();
-- Statement triggers.
create table parcel_log (number int generated always as identity, line text);
create function log_parcels() returns trigger language plpgsql as $$ begin
  insert into parcel_log (line) values (concat_ws(' ', tg_when, tg_level, tg_op, new.id));
  if tg_name = 'totals' then insert into parcel_log (line) select sum(b.grams - a.grams) from earlier a join later b using (id); end if;
  return null; end $$;
create trigger starts before insert or update of grams or truncate on parcels execute function log_parcels();
create trigger totals after update on parcels referencing old table as earlier new table as later for each statement execute function log_parcels();
create constraint trigger watches after update on parcels deferrable for each row execute function log_parcels();
update parcels set grams = grams + 1 where id = 1 returning id;
update parcels set depot = depot where false returning id;
insert into parcels values (1, 'east', 5), (5, 'east', 5) on conflict (id) do update set grams = 12 returning id, xmax = 0;
select line from parcel_log order by number;
-- Syntax.
with due as (select id from parcels order by id for no key update of parcels skip locked limit 1),
  taken as (update parcels set (depot, grams) = (select 'west', max(qty) from items where items.id = parcels.id) where id in (select id from due) returning depot)
  select * from taken;
select count(*) from parcels a where exists (select from parcels b where b.depot = a.depot and b.ctid < a.ctid);
select id, sum(grams) over w, ntile(3) over w, nth_value(id, 2) over (w rows 1 preceding) from parcels window w as (order by id) order by id;
select percentile_cont(0.3) within group (order by grams), percentile_disc(0.5) within group (order by grams desc), mode() within group (order by depot) from parcels;
select depot from parcels order by depot collate "C", id;
select 'abc' similar to '(a|b)%', 'abc' not similar to 'a', 'abc' like all (array['a%', '%d']), 'abc' ilike all (array['A%']);
select * from (values (1, 2)) a (x, y) natural join (values (1, 3), (2, 4)) b (x, z);
select (date '2020-01-01', interval '2 days') overlaps (date '2020-01-03', date '2020-01-02'), (time '01:00', time '02:00') overlaps (time '02:00', time '03:00');
select p.id from parcels p left join owners o on o.id = p.id where o.rank = 2 order by 1;
create function join_words(glue text, variadic words text[]) returns text language sql return array_to_string(words, glue);
select join_words('-', 'a', 'b'), join_words('-', 'a'), join_words('+', variadic array['c', 'd']);
create function list_pairs() returns setof text language plpgsql as $$
declare pairs text[][] := array[['a', 'b'], ['c', 'd']]; pair text[]; begin
  foreach pair slice 1 in array pairs loop return next pair[2] || pairs[2][1]; end loop; end $$;
select list_pairs();
create procedure note_parcel(line text) language sql as $$ insert into parcel_log (line) values (line) $$;
do $$ begin call note_parcel('called'); end $$;
select count(*) from parcel_log where line = 'called';
create table parcel_copies (id int, depot text, grams int, code text);
do $$ declare r parcels; begin select * into r from parcels where id = 2; insert into parcel_copies values (r.*); end $$;
select (c).*, jsonb_extract_path_text('{"a": {"b": 1}}', variadic array['a', 'b']) from parcel_copies c;
select extract("dow" from date '2024-02-29');
