create type mood as enum ('sad', 'NULL', 'so, so');
create type pair as (n int, label text);
create domain code as text check (value <> 'x');
create table owners (id int primary key);
insert into owners values (7);
create table samples (
  number bigint generated always as identity primary key, id text, owner int references owners,
  "Odd, ""name" text default 'default', _hidden text,
  doubled bigint generated always as (number * 2) stored, flag boolean default true,
  small smallint, large bigint, amount numeric, price numeric(30, 3), single real, wide float8,
  short varchar(8), padded char(4), bytes bytea, token uuid, day date, clock time, zoned timetz,
  local timestamp, instant timestamptz, span interval, raw json, tree jsonb, feeling mood,
  couple pair, label code, host inet, network cidr, hardware macaddr, spot point, words tsvector,
  numbers int4range, period tstzrange, tags text[], grid int[], trees jsonb[], couples pair[]);
-- rows
insert into samples (id, owner, "Odd, ""name", _hidden, flag)
select value, 7, value, value, null from unnest(array[
  null, '', ' padded ', 'NULL', 'null', '\N', '\.', '007', 'a,b;c', '"', e'a\r\nb\n', e'\t', '[1]',
  '{"a.b": 1}', '04/03/2026', 'Å😀', '=1+1']) value;
insert into samples (flag, small, large, amount, price, single, wide) values
  (true, -32768, 9223372036854775807, 1.500, 1.234, 0.1, 0.1),
  (false, 0, -9223372036854775808, 1e-30, 123456789012345678901234567.891, 3.4e38, 5e-324),
  (null, 1, 9007199254740993, 1e40, 1000, -1.234, 1.7976931348623157e308);
insert into samples (short, padded, bytes, token, feeling, couple, label) values
  (' a ', 'a', '\x00ff5c', '00000000-0000-7000-8000-00000000000a', 'NULL', (1, 'a "b", c'), ''),
  ('', '', '', null, 'so, so', (null, ''), 'NA');
insert into samples (day, clock, zoned, local, instant, span) values
  ('0001-01-01', '24:00', '01:02+05:30', '2026-03-04 05:06:07.000008', '2026-03-04 05:06+02',
   '1 year -2 days 3.5 seconds'),
  ('infinity', '00:00', null, '-infinity', 'infinity', '0'),
  ('9999-12-31', null, null, '0099-01-02', '1900-01-01', '-100 hours');
insert into samples (raw, tree) select value::json, value::jsonb from unnest(array[
  'null', '"null"', '""', '12345678901234567890123', e'{"b": 1,\n "a.png": {"$ref": [null]}, "b": 2}',
  '{"$date": 1}', '"[1]"', 'true']) value;
insert into samples (host, network, hardware, spot, words, numbers, period) values
  ('::1', '10.0.0.0/8', '08:00:2b:01:02:03', '(1.5,-2)', 'a:1 b:2A', '[1,5)', '[2026-01-01,)'),
  (null, null, null, null, '', 'empty', null);
insert into samples (tags, grid, trees, couples) values
  (array['a b', null, 'NULL', '', '"\'], '{{1,2},{3,null}}', array['null', null, '[1]']::jsonb[],
   array[(1, 'a,b')::pair]),
  ('{}', '{}', '{}', '{}');
