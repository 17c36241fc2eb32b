-- aerodb:no-transaction
delete from notes where id = 1;
alter table items drop column label;
drop policy visible on items;
create policy visible on items for select using (id = 2);
create function ping() returns int language sql as 'select 1';
grant execute on function ping() to anon;
insert into gate values (1);
truncate notes;
copy notes (id) from stdin;
7
8
\.
alter table items alter column amount type int using amount::int;
