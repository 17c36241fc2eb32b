import { expect, test } from 'vitest';
import { listRisks } from './risks';

test('writes to every row and drops are reported', () => {
  expect(listRisks('delete from a; -- where\nupdate a set n = (select 1 where true)')).toEqual([
    'DELETE without WHERE affects every row of the table.',
    'UPDATE without WHERE affects every row of the table.',
  ]);
  expect(listRisks('/* a */ DROP TABLE a')).toEqual([
    'DROP TABLE deletes the table and its contents.',
  ]);
});

test('conditions, strings and function bodies are not', () => {
  const script = `delete from a where id = 1; select 'x; drop table a';
    create function f() returns void as $$ select 1; delete from a; $$ language sql;
    create function g() returns void as $body$ select 1; delete from a; $body$ language sql`;
  expect(listRisks(script)).toEqual([]);
});
