begin;
select plan(39);

select has_table('public', 'players', 'with a schema');
select has_table('players', 'with a description');
select hasnt_column('public', 'players', 'nothing', null);
select col_type_is('every_type', 'bounded', 'varchar(9)');
select col_is_pk('kits', array['team_id', 'season']);
select fk_ok('players', 'team_id', 'teams', 'id');
select has_function('public', 'm_adults', array['int', 'int[]']);
select trigger_is('players', 'noted', 'note');
select function_lang_is('note', 'plpgsql');
select columns_are('z_adults', array['id', 'team_id']);
select isnt_empty($$ select 1 from pg_enum where enumtypid = 'mood'::regtype $$);
select policies_are('public', 'players', array['young', 'own ''rows''']);
select ok((select relrowsecurity from pg_class where oid = 'public.players'::regclass));

select tests.create_supabase_user('bob', 'bob@example.com');
create temp table expected as select 'red' as name;
insert into players (id, team_id, owner, age) values (9, 1, tests.get_supabase_uid('bob'), 44);
select is(count(*), 3::bigint, 'the owner sees all rows') from players;
select is((select mood from every_type where id = 1), null);
select isnt('a'::text, null);
select cmp_ok(2, '>', 1);
select matches('abc', '^a');
prepare names as select name from teams order by id;
select results_eq('names', array['red', 'blue']);
select set_eq('names', $$ values ('blue'), ('red'), ('red') $$);
select set_has('names', 'select name from expected');
select throws_ok($$ insert into teams (name) values ('red') $$, '23505');

select tests.authenticate_as('bob');
select is(auth.email(), 'bob@example.com');
select row_eq('select id, age from players', row(9::bigint, 44));
create temp table visible as select id from players;
select results_eq('select id from visible', array[9::bigint]);
select throws_ok('select secret from players', 42501, null, 'a column without a grant');

-- A user who does not exist.
set local request.jwt.claims = '{"sub": "00000000-0000-4000-8000-000000000009", "plan": "pro"}';
select is(auth.jwt() ->> 'plan', 'pro');
select is_empty('select id from players');
select lives_ok($$ insert into teams (name) values ('green') $$);

set local role anon;
select throws_like('select id from players', 'permission denied%');
do $$ begin insert into kits values (2, 2027); end $$;

reset role;
select results_eq('select count(*) from teams', array[3::bigint], 'writes last');
select isnt_empty('select 1 from kits where season = 2027');
select is(auth.uid(), '00000000-0000-4000-8000-000000000009', 'the owner keeps the claims');
select is(count(*), 3::bigint) from players;
savepoint before;
delete from players where id = 9;
select is_empty('select 1 from players where id = 9');
rollback to before;
select isnt_empty('select 1 from players where id = 9');
select skip('not here', 2);
select todo('later');
select fail();

select * from finish();
rollback;
