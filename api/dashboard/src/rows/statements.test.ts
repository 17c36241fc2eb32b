import { expect, test } from 'vitest';
import { formatArray, parseArray } from './arrays';
import { countRows, parseFilters, updateRow } from './statements';

const TABLE = { schema: 'public', name: 'a"b' };

test('a URL cannot supply SQL', () => {
  for (const text of ['{', '{}', '[["a","= 1 or true --",""]]', '[["a","=",1]]', '[["a","="]]'])
    expect(parseFilters(text), text).toBeUndefined();
  expect(countRows(TABLE, [['x" or "y', 'in', "1, '); --"]])).toBe(
    `select count(*)::text from public."a""b" as listed where "x"" or ""y" in ('1', '''); --')`,
  );
});

test('an update matches the whole key and the earlier value', () => {
  expect(
    updateRow(
      TABLE,
      [
        ['a', '1'],
        ['user', "'"],
      ],
      [['c', null]],
      [['c', 'null']],
    ),
  ).toContain(
    `set c = 'null' where a = '1' and "user" = '''' and c::text is not distinct from null`,
  );
});

test('array items survive a round trip, and nested arrays stay text', () => {
  const items = ['', 'NULL', null, 'a,"b"\\', '{x}\n'];
  expect(parseArray(formatArray(items))).toEqual(items);
  expect(parseArray('{}')).toEqual([]);
  for (const text of ['{{1},{2}}', '[0:1]={1,2}', '{"a}']) expect(parseArray(text)).toBeUndefined();
});
