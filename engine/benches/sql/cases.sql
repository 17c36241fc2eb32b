-- The benchmark's cases. Each runs on its own copy of the loaded data, and has these sections:
--
--   parameters  A query with one row for each run. Its columns are $1, $2 and so on.
--   literals    Like `parameters`, but the values are pasted into the SQL, as in a simple query.
--   copy        A query for an array of rows, which are the data of `COPY FROM`.
--   setup       Statements that run once on the connection beforehand.
--   measure     The statements of one run. Each must return or change a row. They commit one by
--               one, unless `begin` and `commit` enclose them.
--   check       Queries that show the effect of the writes, for the checksum.
--
-- Only `measure` is required, and `check` if the case writes. Give every result a total order, so
-- that its checksum does not depend on the plan.
--
-- :rows is the size of accounts, sbtest and tasks. :count is a tenth of that, but at most 5,000.
-- Multiplying by the prime 7919 scatters the keys. A project has 100 tasks, and a user 5 projects.

-- case: pgbench_select
-- parameters:
select 1 + n * 7919 % :rows from generate_series(1, :count * 4) n;
-- measure:
select abalance from accounts where aid = $1;

-- case: pgbench_select_simple
-- literals:
select 1 + n * 7919 % :rows from generate_series(1, :count) n;
-- measure:
select abalance from accounts where aid = $1;

-- case: pgbench_update
-- parameters:
select 1 + n * 7919 % :rows, n from generate_series(1, :count) n;
-- measure:
update accounts set abalance = abalance + $2 where aid = $1;
-- check:
select * from accounts order by aid;

-- case: pgbench_insert
-- parameters:
select 1 + n * 7919 % :rows, n, 1 + n % 100, 1 + n % 10 from generate_series(1, :count) n;
-- measure:
insert into history (tid, bid, aid, delta, mtime) values ($3, $4, $1, $2, current_timestamp);
-- check:
select * from history order by aid, delta;

-- case: pgbench_transaction
-- parameters:
select 1 + n * 7919 % :rows, n, 1 + n % 100, 1 + n % 10 from generate_series(1, :count / 5) n;
-- measure:
begin;
update accounts set abalance = abalance + $2 where aid = $1;
select abalance from accounts where aid = $1;
update tellers set tbalance = tbalance + $2 where tid = $3;
update branches set bbalance = bbalance + $2 where bid = $4;
insert into history (tid, bid, aid, delta, mtime) values ($3, $4, $1, $2, current_timestamp);
commit;
-- check:
select * from accounts order by aid;
select * from tellers order by tid;
select * from branches order by bid;
select * from history order by aid, delta;

-- case: sysbench_range
-- parameters:
select 1 + n * 7919 % (:rows - 99), 100 + n * 7919 % (:rows - 99)
from generate_series(1, :count / 5) n;
-- measure:
select c from sbtest where id between $1 and $2 order by id;

-- case: sysbench_range_sum
-- parameters:
select 1 + n * 7919 % (:rows - 99), 100 + n * 7919 % (:rows - 99)
from generate_series(1, :count / 5) n;
-- measure:
select sum(k) from sbtest where id between $1 and $2;

-- case: sysbench_range_distinct
-- parameters:
select 1 + n * 7919 % (:rows - 99), 100 + n * 7919 % (:rows - 99)
from generate_series(1, :count / 5) n;
-- measure:
select distinct c from sbtest where id between $1 and $2 order by c;

-- case: sysbench_update_index
-- parameters:
select 1 + n * 7919 % :rows from generate_series(1, :count / 2) n;
-- measure:
update sbtest set k = k + 1 where id = $1;
-- check:
select * from sbtest order by id;

-- case: sysbench_insert
-- parameters:
select 1 + n * 7919 % :rows, repeat(md5('c' || n), 3), md5('pad' || n)
from generate_series(1, :count / 2) n;
-- measure:
insert into sbtest (k, c, pad) values ($1, $2, $3);
-- check:
select * from sbtest order by id;

-- case: tasks_select
-- parameters:
select md5('task' || n)::uuid from generate_series(1, :count) n;
-- measure:
select * from tasks where id = $1;

-- case: tasks_page
-- parameters:
select md5('project' || n % (:rows / 100))::uuid from generate_series(1, :count / 5) n;
-- measure:
select id, title, status from tasks where project_id = $1 order by created_at desc limit 20;

-- case: tasks_insert
-- parameters:
select md5('new' || n)::uuid, md5('project' || n % (:rows / 100))::uuid, md5('user0')::uuid
from generate_series(1, :count / 2) n;
-- measure:
insert into tasks values ($1, $2, $3, 'A new task', 'open', 2, 12.50, '2024-01-01 00:00Z');
-- check:
select * from tasks order by id;

-- case: tasks_update
-- parameters:
select md5('task' || n)::uuid from generate_series(1, :count / 2) n;
-- measure:
update tasks set status = 'blocked' where id = $1 returning id, status;
-- check:
select * from tasks order by id;

-- case: tasks_delete
-- parameters:
select md5('task' || n)::uuid from generate_series(1, :count / 2) n;
-- measure:
delete from tasks where id = $1;
-- check:
select * from tasks order by id;

-- case: rls_page
-- parameters:
select md5('project' || n % 5)::uuid from generate_series(1, :count / 5) n;
-- setup:
select set_config('request.jwt.claims',
  json_build_object('sub', md5('user0')::uuid, 'role', 'authenticated',
    'aal', 'aal1', 'is_anonymous', false)::text, false);
select set_config('role', 'authenticated', false);
-- measure:
select id, title, status from tasks where project_id = $1 order by created_at desc limit 20;

-- case: rls_group
-- parameters:
select generate_series(1, :count / 100);
-- setup:
select set_config('request.jwt.claims',
  json_build_object('sub', md5('user0')::uuid, 'role', 'authenticated',
    'aal', 'aal1', 'is_anonymous', false)::text, false);
select set_config('role', 'authenticated', false);
-- measure:
select status, count(*) from tasks group by status order by status;

-- case: bulk_copy
-- The statement has no semicolon, because the lines after one would be read as rows.
-- copy:
select array_agg(new_task) from (
  select md5('new' || n)::uuid as id, md5('project' || n % (:rows / 100))::uuid as project_id,
    md5('user0')::uuid as assignee_id, 'Task ' || n as title, 'open'::text as status,
    n % 5 as priority, n * 0.25 as cost, timestamptz '2024-01-01 00:00Z' as created_at
  from generate_series(1, :count) n
) new_task;
-- measure:
copy tasks from stdin
-- check:
select * from tasks order by id;

-- case: bulk_insert
-- measure:
insert into accounts select :rows + n, 1 + n % 10, 0, '' from generate_series(1, :count) n;
-- check:
select * from accounts order by aid;

-- case: bulk_update
-- measure:
update sbtest set k = k + 1 where id <= :count;
-- check:
select * from sbtest order by id;

-- case: bulk_delete
-- measure:
delete from sbtest where id <= :count;
-- check:
select * from sbtest order by id;

-- case: bulk_cascade
-- parameters:
select array_agg(md5('project' || n)::uuid) from generate_series(1, :count / 100) n;
-- measure:
delete from projects where id = any($1);
-- check:
select * from projects order by id;
select * from tasks order by id;

-- case: report_sum
-- parameters:
select generate_series(1, 3);
-- measure:
select count(*), sum(abalance) from accounts;

-- case: report_filter
-- parameters:
select generate_series(1, 3);
-- measure:
select count(*), sum(cost * priority) from tasks where status <> 'done' and title like '%ab%';

-- case: report_group
-- parameters:
select generate_series(1, 3);
-- measure:
select date_trunc('month', created_at), status, count(*), round(avg(cost), 2)
from tasks group by 1, 2 order by 1, 2;

-- case: report_join
-- parameters:
select generate_series(1, 3);
-- measure:
select p.owner_id, count(*), sum(t.cost) from tasks t join projects p on p.id = t.project_id
where t.priority > 0 group by 1 order by 1;

-- case: report_sort
-- parameters:
select generate_series(1, 3);
-- measure:
select id, title, cost from tasks order by cost desc, id;

-- case: report_window
-- parameters:
select generate_series(1, 3);
-- measure:
select * from (
  select project_id, id, rank() over (partition by project_id order by cost desc) as cost_rank
  from tasks
) ranked where cost_rank <= 3 order by project_id, cost_rank, id;
