-- A multi-tenant task tracker. triggers.sql completes it after the rows are loaded.

create extension pg_trgm;
create type stage as enum ('todo', 'doing', 'review', 'done');

create table profiles (id uuid primary key, handle text not null);
create table orgs (id int primary key, name text not null);
create table members (
  org_id int references orgs, user_id uuid references profiles, primary key (org_id, user_id));
create table projects (
  id int primary key, org_id int not null references orgs, name text not null,
  task_count int not null, changed_at timestamptz not null default now());
create table tasks (
  id uuid primary key, org_id int not null references orgs,
  project_id int not null references projects, title text not null check (title <> ''),
  description text, status stage not null default 'todo', position int not null default 0,
  assignee_id uuid references profiles, created_by uuid default auth.uid() references profiles,
  due_date date, tags text[] not null default '{}', metadata jsonb not null default '{}',
  created_at timestamptz not null default now(), updated_at timestamptz not null default now());
create table comments (
  id uuid primary key, task_id uuid not null references tasks on delete cascade,
  author_id uuid not null default auth.uid() references profiles, body text not null,
  created_at timestamptz default now());
create table notifications (
  id uuid primary key default gen_random_uuid(), user_id uuid not null references profiles,
  task_id uuid references tasks on delete cascade, created_at timestamptz default now());
create table audit_log (
  id bigint generated always as identity primary key, actor_id uuid, old_row jsonb, new_row jsonb,
  created_at timestamptz not null default now());
create table jobs (id bigint generated always as identity primary key, user_id uuid not null);
create table job_totals (
  user_id uuid primary key, enqueued int not null default 0, completed int not null default 0);
create table workers (id int primary key, seen_at timestamptz not null default now());

create unique index on profiles (lower(handle));
create index on members (user_id);
create index on projects (org_id, changed_at desc);
create index on tasks (org_id, created_at desc);
create index on tasks (project_id, status, position);
create index on tasks (assignee_id);
create index on tasks (created_by);
create index on tasks (org_id, due_date) where status <> 'done';
create index on tasks using gin (tags);
create index on tasks using gin (title gin_trgm_ops);
create index on comments (task_id, created_at);
create index on notifications (user_id, created_at desc);
create index on notifications (task_id);
create index on workers (seen_at desc);
create index on audit_log (created_at);

create function belongs_to(org int) returns boolean language sql stable security definer as
  'select exists (select 1 from members where org_id = org and user_id = auth.uid())';
alter table profiles enable row level security;
alter table orgs enable row level security;
alter table members enable row level security;
alter table projects enable row level security;
alter table tasks enable row level security;
alter table comments enable row level security;
alter table notifications enable row level security;
alter table audit_log enable row level security;
alter table jobs enable row level security;
alter table job_totals enable row level security;
alter table workers enable row level security;
create policy everyone on workers for select to authenticated using (true);
create policy everyone on profiles for select to authenticated using (true);
create policy team on orgs for select to authenticated using (belongs_to(id));
create policy team on members for select to authenticated using (belongs_to(org_id));
create policy team on projects for select to authenticated using (belongs_to(org_id));
create policy team on tasks to authenticated using (belongs_to(org_id));
create policy assigned on tasks for select to authenticated using (assignee_id = auth.uid());
create policy team on comments to authenticated
  using (exists (select 1 from tasks t where t.id = comments.task_id and belongs_to(t.org_id)));
create policy own on notifications to authenticated using (user_id = (select auth.uid()));
alter table tasks set (aerodb.client_history = on);
grant all on profiles, orgs, members, projects, tasks, comments, notifications, workers
to authenticated;

create function summarize(project int) returns table (status stage, total bigint)
language sql stable as 'select status, count(*) from tasks where project_id = project group by 1';

-- Enqueues a batch. A retry has no effect. After a lost batch, the user's total stays behind for good.
create function enqueue_jobs(number int) returns setof job_totals
language plpgsql security definer as $$
begin
  update job_totals set enqueued = number where user_id = auth.uid() and enqueued = number - 1;
  if found then insert into jobs (user_id) select auth.uid() from generate_series(1, 15); end if;
  return query select * from job_totals where user_id = auth.uid() and enqueued = number;
end $$;
-- Runs the oldest batch. The same 15 workers report each time, which makes them hot rows.
create function run_jobs() returns int language plpgsql security definer as $$
declare
  job record;
  total int := 0;
begin
  for job in select id, user_id from jobs order by id limit 15 loop
    delete from jobs where id = job.id;
    update job_totals set completed = completed + 1 where user_id = job.user_id;
    total := total + 1;
    update workers set seen_at = now() where id = total;
  end loop;
  return total;
end $$;
grant execute on all functions in schema public to authenticated;

-- Spreads numbers over the key space, as random UUIDs are. `format_task_id` computes the same.
create function make_id(number bigint) returns uuid language sql immutable as $$
  select (lpad((number * 48271 % 99991)::text, 5, '0') || lpad(number::text, 27, '0'))::uuid $$;

-- Adds a member, three projects and 150 tasks to an organization. A retry has no effect.
create function seed_team(team int, org int, member uuid) returns void language plpgsql as $$
begin
  insert into orgs values (org, 'Org ' || org) on conflict do nothing;
  insert into profiles values (member, 'Member' || team) on conflict do nothing;
  if not found then return; end if;
  insert into members values (org, member);
  insert into job_totals (user_id) values (member);
  insert into projects (id, org_id, name, task_count)
  select team * 3 + i, org, 'Project ' || i, 50 from generate_series(0, 2) i;
  insert into tasks (id, org_id, project_id, title, description, status, assignee_id, created_by,
    due_date, tags, created_at)
  select make_id(i), org, team * 3 + i % 3,
    ('{Fix,Plan,Ship,Test,Draft}'::text[])[1 + i % 5] || ' ' || left(md5(i::text), 6),
    repeat(md5(i::text) || ' ', 4), (enum_range(null::stage))[1 + i % 4], member, member,
    date '2026-01-01' + i % 365, array['area' || i % 11, 'topic' || i % 199],
    timestamptz '2020-01-01' + i * interval '1 second'
  from generate_series(team * 150, team * 150 + 149) i;
  insert into comments (id, task_id, author_id, body)
  select make_id(i), make_id(i), member, md5(i::text)
  from generate_series(team * 150, team * 150 + 149, 2) i;
  insert into notifications (user_id, task_id)
  select member, make_id(i) from generate_series(team * 150, team * 150 + 149, 10) i;
end $$;
