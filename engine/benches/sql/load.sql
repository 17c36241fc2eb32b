-- Fills the tables of `schema.sql`. The format is that of `cases.sql`.
-- Each value is derived from its row number, so the data is the same on every machine.

-- case: load_small_tables
-- measure:
insert into branches select n, 0, null from generate_series(1, 10) n;
insert into tellers select n, 1 + n % 10, 0, null from generate_series(1, 100) n;
insert into projects
select md5('project' || n)::uuid, md5('user' || n / 5)::uuid, 'Project ' || n
from generate_series(0, :rows / 100 - 1) n;

-- case: load_large_tables
-- parameters:
select n, n + 999 from generate_series(1, :rows, 1000) n;
-- measure:
begin;
insert into accounts select n, 1 + n % 10, n % 1999 - 999, '' from generate_series($1, $2) n;
insert into sbtest (k, c, pad)
select 1 + n::bigint * 7919 % (:rows / 2), md5('a' || n) || md5('b' || n) || md5('c' || n),
  md5('pad' || n)
from generate_series($1, $2) n;
insert into tasks
select md5('task' || n)::uuid, md5('project' || n % (:rows / 100))::uuid,
  case when n % 11 > 0 then md5('user' || n / 7 % (:rows / 500))::uuid end,
  'Task ' || md5('title' || n), (array['open', 'active', 'done'])[1 + n % 3], n % 13 % 5,
  n::bigint * 7919 % 100000 * 0.01, timestamptz '2023-01-01 00:00Z' + n * interval '10 minutes'
from generate_series($1, $2) n;
commit;
