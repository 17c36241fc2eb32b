-- The benchmark's tables. After a change, record `catalog.bin` again: see `catalog.rs`.

-- As in pgbench.
create table branches (bid int primary key, bbalance int, filler char(88));
create table tellers (tid int primary key, bid int, tbalance int, filler char(84));
create table accounts (aid int primary key, bid int, abalance int, filler char(84));
create table history (tid int, bid int, aid int, delta int, mtime timestamp, filler char(22));

-- As in sysbench.
create table sbtest (
  id serial primary key,
  k int not null default 0,
  c char(120) not null default '',
  pad char(60) not null default ''
);
create index sbtest_k on sbtest (k);

-- A task tracker with UUID keys and row-level security.
create table projects (id uuid primary key, owner_id uuid not null, name text not null unique);
create index projects_owner on projects (owner_id);

create table tasks (
  id uuid primary key,
  project_id uuid not null references projects on delete cascade,
  assignee_id uuid,
  title text not null,
  status text not null default 'open',
  priority int not null check (priority between 0 and 4),
  cost numeric(10, 2) not null,
  created_at timestamptz not null
);
create index tasks_project on tasks (project_id, created_at);
create index tasks_assignee on tasks (assignee_id, status);

alter table projects enable row level security;
alter table tasks enable row level security;
grant select, insert, update, delete on projects, tasks to authenticated;
create policy own_projects on projects to authenticated using (owner_id = auth.uid());
create policy own_tasks on tasks to authenticated
  using (project_id in (select id from projects where owner_id = auth.uid()));
