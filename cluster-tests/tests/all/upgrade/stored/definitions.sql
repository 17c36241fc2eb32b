alter database postgres set aerodb.postgres_rules = on;

create table drafts (id text primary key, hidden_at timestamptz, title text unique);
alter table drafts enable row level security;
create policy visible on drafts for select using (hidden_at isnull);
insert into drafts values ('shown', null, 'a'), ('hidden', now(), 'b');

create table cards (id int primary key, label text, pin text);
insert into cards values (1, 'a', '1234');
revoke all on cards from anon, service_role;
revoke delete on cards from authenticated;
grant select (id, label) on cards to anon, service_role;
grant update (label) on cards to service_role;
create table tickets (id serial primary key, note text);
revoke all on sequence tickets_id_seq from anon, service_role;

create table owners (id int primary key);
create table tasks (
    id uuid primary key, n int unique, owner_id int references owners, due timestamptz default now()
);
create index on tasks (due desc);

insert into owners values (1);
insert into tasks (id, n, owner_id) select gen_random_uuid(), n, 1 from generate_series(1, 200) n;
