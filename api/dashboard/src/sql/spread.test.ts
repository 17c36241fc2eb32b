import { expect, test } from 'vitest';
import type { Json } from '../api/json';
import { spreadFields } from './spread';

const build = (rows: Json[][]) => ({
  command: 'SELECT',
  columns: ['tags', '*'].map((name) => ({ name, type: 'jsonb' })),
  rows,
  row_count: rows.length,
});

test('undeclared fields become columns, and are NULL where a row lacks them', () => {
  const { columns, rows } = spreadFields(
    build([
      [['x'], { a: [1, 2] }],
      [[], { b: 3 }],
      [null, null],
    ]),
  );
  expect(columns.map(({ name }) => name)).toEqual(['tags', 'a', 'b']);
  expect(rows).toEqual([
    [['x'], [1, 2], null],
    [[], null, 3],
    [null, null, null],
  ]);
});

test('a column that is only named * stays as it is', () => {
  const result = build([[null, 1]]);
  expect(spreadFields(result)).toBe(result);
});
