import { expect, test } from 'vitest';
import { NEW_POLICY } from './policyTemplates';
import { alterColumn, grantForPolicy, toColumnInput } from './statements';

const TABLE = { schema: 'public', name: 't' };
const readColumn = (type: string) =>
  toColumnInput({ name: 'c', type, not_null: false, source: 'default', expression: 'f()' });

test('only the changed parts of a column are altered', () => {
  for (const type of ['numeric(10,2)[]', 'timestamp(3) with time zone', 'public."a(1)[]"']) {
    const column = readColumn(type);
    expect(alterColumn(TABLE, column, column)).toBe('');
    expect(alterColumn(TABLE, column, { ...column, name: 'Order' })).toBe(
      'alter table public.t rename column c to "Order";',
    );
  }
});

test('a shorter string type has no cast that would truncate values', () => {
  const column = readColumn('character varying(20)');
  expect(alterColumn(TABLE, column, { ...column, size: '5' })).toContain(
    'alter table public.t alter column c type varchar(5) using c::varchar;',
  );
});

test('a policy is granted with the sequences that an insert needs', () => {
  const expression = "nextval('public.t_n_seq')";
  const columns = [{ name: 'n', type: 'integer', not_null: true, source: 'default', expression }];
  const table = { ...TABLE, columns };
  expect(grantForPolicy(table, NEW_POLICY)).toBe('grant select on public.t to authenticated;');
  expect(grantForPolicy(table, { ...NEW_POLICY, command: 'insert', roles: [] })).toBe(
    'grant insert on public.t to anon, authenticated;\n' +
      'grant usage on sequence public.t_n_seq to anon, authenticated;',
  );
});
