create table profiles (
  id uuid primary key references auth.users on delete cascade,
  display_name text,
  role text not null default 'member' check (role in ('member', 'admin'))
);
create table notes (
  id bigint generated always as identity primary key,
  author_id uuid not null references profiles on delete cascade,
  title text not null check (char_length(title) <= 40),
  is_shared boolean not null default false,
  updated_at timestamptz not null default now()
);
create table events (
  id uuid primary key default gen_random_uuid(),
  note_id bigint not null references notes on delete cascade,
  created_at timestamptz not null default now()
);
alter table profiles enable row level security;
alter table notes enable row level security;
alter table events enable row level security;

create function is_admin() returns boolean language sql stable security definer
set search_path = public as $$
  select exists (select 1 from profiles where id = auth.uid() and role = 'admin')
$$;
create function count_notes(user_id uuid) returns bigint language plpgsql stable as $$
begin
  if auth.uid() is null then
    raise exception 'sign in first';
  end if;
  return (select count(*) from notes where author_id = user_id);
end $$;
create function create_profile() returns trigger language plpgsql security definer
set search_path = public as $$
begin
  insert into profiles (id, display_name) values (new.id, new.raw_user_meta_data ->> 'name');
  return new;
end $$;
create function log_note() returns trigger language plpgsql security definer
set search_path = public as $$
begin
  insert into events (note_id) values (new.id);
  return new;
end $$;
create function touch_note() returns trigger language plpgsql as $$
begin
  new.updated_at = now();
  return new;
end $$;

create trigger create_profile after insert on auth.users
  for each row execute function create_profile();
create trigger log_note after insert on notes for each row execute function log_note();
create trigger touch_note before update on notes for each row execute function touch_note();

create policy read_profile on profiles for select using (id = auth.uid());
create policy read_note on notes for select using (is_shared or author_id = auth.uid());
create policy add_note on notes for insert with check (author_id = auth.uid());
create policy edit_note on notes for update using (author_id = auth.uid());
create policy drop_note on notes for delete using (author_id = auth.uid());
create policy read_event on events for select using (is_admin());
create policy own_files on storage.objects for all to authenticated
  using (bucket_id = 'files' and (storage.foldername(name))[1] = auth.uid()::text);

-- Only the policy search can satisfy this policy: no foreign key or check hints at its rows.
create table entitlements (id uuid primary key, holder uuid not null, bundle text not null);
create table bundles (id uuid primary key, label text not null, ability text not null);
create table reports (id uuid primary key, title text not null);
alter table entitlements enable row level security;
alter table bundles enable row level security;
alter table reports enable row level security;
create function is_entitled(wanted text) returns boolean language sql stable security definer
set search_path = public as $$
  select exists (
    select 1 from entitlements e join bundles b on b.label = e.bundle
    where e.holder = auth.uid() and b.ability = wanted
  )
$$;
create policy read_report on reports for select using (is_entitled('reports.read'));
