begin;
select plan(12);
select is_empty('select 1 from players where age = 77', 'an aborted file is rolled back');

create temp table started as select now() as at, random() as draw;
grant select on started to authenticated;
select set_config('app.draw', draw::text, true) from started;
savepoint drawn;
update started set draw = 2;
rollback to drawn;
select is(draw::text, current_setting('app.draw'), 'nothing runs again') from started;
select is(now(), at, 'the file is one transaction') from started;
select has_table('started');

create schema depot;
create table depot.crates (id int primary key);
set local search_path = depot, public;
insert into crates values (1);
select has_table('crates');
select col_is_pk('crates', 'id');
select has_table('teams');
prepare crate (int) as select is(id, 1) from crates where id = $1;
execute crate (1);
reset search_path;
select hasnt_table('crates');

select set_config('role', 'anon', true), throws_ok('select id from players', '42501');
do $$ begin set local role authenticated; assert (select count(*) from started) = 1; end $$;
select is(current_user::text, 'authenticated');
reset role;
select lives_ok('create table shelves (id int)');
rollback;
