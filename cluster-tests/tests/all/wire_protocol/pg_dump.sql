-- Objects that pg_dump can write in a valid order only if the catalog has their dependencies.
create schema app;
create extension citext with schema public;
create extension pg_trgm with schema public;
create type app.stage as enum ('open', 'done');
create function app.is_short(text) returns bool language sql immutable cost 5
  return length($1) < 9;
create domain app.code as text default 'none' check (app.is_short(value));
create function app.echo(flag bool default app.is_short('')) returns setof bool
  language sql rows 3 as 'select flag';

create table app.teams (id serial primary key, gone int, name public.citext unique, code app.code);
alter table app.teams drop column gone;
create table app.tasks (
  id bigint generated always as identity primary key,
  team int not null references app.teams on delete cascade,
  author uuid default auth.uid(),
  title text check (title <> ''),
  stage app.stage default 'open',
  words tsvector
);
create index on app.tasks using gin (title public.gin_trgm_ops);
create statistics app.spread (ndistinct) on team, stage from app.tasks;
create trigger index_words before insert on app.tasks for each row
  execute function tsvector_update_trigger('words', 'pg_catalog.english', 'title');
alter table app.tasks enable row level security;
create policy own on app.tasks using (author = auth.uid());
comment on column app.tasks.title is 'One line';
create view app.workload as
  select teams.name, count(*) from app.teams join app.tasks on team = teams.id
  where teams.name <> 'idle' group by teams.id;

insert into app.teams (name) values ('Core'), ('Docs');
insert into app.tasks (team, title) values (1, e'tab\there'), (2, null);
create materialized view app.filled as select id from app.teams;
create materialized view app.unfilled as select id from app.teams with no data;

create function app.multiply(int, int) returns int language sql as 'select $1 * $2';
create aggregate app.product(int) (sfunc = app.multiply, stype = int, initcond = '1');

create table app.costs (year int, amount int) partition by range (year);
create table app.early_costs partition of app.costs for values from (0) to (10);
create table app.other_costs partition of app.costs default;
insert into app.costs values (1, 5), (20, 7);
