-- The tables with which each seed of `differential.rs` starts.
drop table if exists links, children, parents, journal cascade;
create table parents (
  id bigint primary key, code bigint unique, amount int check (amount < 1000000), note text);
create index on parents (amount);
create table children (
  id bigint primary key,
  parent bigint references parents on delete cascade on update cascade,
  amount int);
create table links (
  id bigint primary key,
  slot bigint unique deferrable initially deferred,
  parent bigint references parents on delete set null on update cascade
    deferrable initially deferred);
create table journal (child bigint, operation text, change int);
insert into parents select n, n, n % 5, 'initial' from generate_series(1, 16) n;
insert into children select n, 1 + n % 16, n from generate_series(1, 20) n;
insert into links select n, n, n from generate_series(1, 8) n;
create or replace function record_child() returns trigger language plpgsql as $$
begin
  insert into journal
  values (coalesce(new.id, old.id), tg_op, coalesce(new.amount, 0) - coalesce(old.amount, 0));
  return null;
end $$;
create trigger record_child after insert or update or delete on children
for each row execute function record_child();
