-- What a developer might change in the dashboard after project.sql.
alter type mood add value 'new' before 'back\slash';
create table tags (id serial primary key, team_id int references teams, label text not null);
alter table tags enable row level security;
create policy readable on tags for select using (is_short(label));
revoke insert on tags from anon;
drop table shirts;
alter table teams add column motto text not null default 'go', alter name drop not null;
alter table players drop column secret;
alter table every_type alter bounded type text;
drop view a_squads;
drop function m_adults;
create function m_adults(z_adults int default 1, ids int[] default array[1, 2]) returns int
  language sql stable as 'select 1';
create or replace function is_short(text) returns boolean language sql immutable
  return length($1) < 20;
create or replace view z_adults with (security_invoker = on) as
  select id, team_id, age from players where age > 17;
alter policy young on players using (age < 40);
alter table teams enable trigger unused;
revoke update on players from editor;
drop index teams_lower_idx;
