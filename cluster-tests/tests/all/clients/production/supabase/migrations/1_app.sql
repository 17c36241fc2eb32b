create table notes (id int primary key, author uuid default auth.uid(), body text);
alter table notes enable row level security;
create policy own on notes to authenticated using (author = auth.uid());
create policy announcements on notes for select using (author is null);
grant all on notes to anon, authenticated;
alter publication supabase_realtime add table notes;

create table ticks (id int primary key);
alter table ticks enable row level security;
create policy readers on ticks for select using (true);
grant select on ticks to anon, authenticated;

create table internal (id int primary key);

create policy own on storage.objects to authenticated
  using (bucket_id = 'reports' and owner = auth.uid());

select cron.schedule('tick', '2 seconds', $$
  select net.http_post('http://aerodb.internal/functions/v1/report')
  where not exists (select from ticks)
$$);
