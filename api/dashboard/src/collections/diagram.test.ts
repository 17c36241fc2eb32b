import { expect, test } from 'vitest';
import type { Collection } from '../api/queries';
import type { SqlTable } from '../tables/relations';
import { BOX_WIDTH, diagram, fieldsOf, listColumns } from './diagram';

const collection = (name: string, ...references: [string, string][]) =>
  ({
    name,
    references: references.map(([field, to]) => ({ field, collection: to, on_delete: 'cascade' })),
  }) as unknown as Collection;

test('fields have the types of the schema, or of documents', () => {
  const schema = {
    properties: { born: { type: 'string', format: 'date' }, age: { type: ['integer', 'null'] } },
  };
  const documents = [{ id: '1', age: 'x', tags: ['a'], none: null, _revision: 1 }];
  const { references } = collection('posts', ['author', 'users']);
  const fields = fieldsOf({ schema, references } as unknown as Collection, documents);
  expect(fields.map(({ name, type }) => `${name} ${type}`)).toEqual([
    'id string',
    'born date',
    'age integer',
    'tags array',
    'author string',
  ]);
  expect(fields.at(-1)?.target).toBe('users');
});

test('keys come first, and remain when fields are hidden', () => {
  const others = Array.from({ length: 12 }, (_, index) => `c${index}`);
  const table = {
    columns: [...others, 'owner', 'team', 'day'].map((name) => ({ name, type: 'text' })),
    primary_key: ['team', 'day'],
    outline: {
      references: ['owner', 'team'].map((column) => ({
        columns: [column],
        referenced_schema: 'public',
        referenced_table: `${column}s`,
        referenced_columns: ['id'],
      })),
    },
  } as unknown as SqlTable;
  const listShown = (compact: boolean) =>
    diagram([collection('shifts')], new Map([['shifts', listColumns(table, [])]]), compact)
      .boxes.flatMap(({ fields }) => fields)
      .map(({ name, isPrimaryKey, target }) => [name, isPrimaryKey, target]);
  const keys = [
    ['team', true, 'teams'],
    ['day', true, undefined],
    ['owner', false, 'owners'],
  ];
  expect(listShown(true)).toEqual(keys);
  expect(listShown(false).slice(0, 4)).toEqual([...keys, ['c0', false, undefined]]);
});

test('thirty collections have places of their own', () => {
  const alone = Array.from({ length: 26 }, (_, index) => collection(`c${index}`));
  const linked = [
    collection('posts', ['author', 'users'], ['parent', 'posts'], ['gone', 'nowhere']),
    collection('comments', ['post', 'posts']),
    collection('users'),
    collection('likes', ['post', 'posts']),
  ];
  const all = [...linked, ...alone];
  for (const compact of [true, false]) {
    const fields = new Map(all.map((one) => [one.name, fieldsOf(one)]));
    const { boxes, lines } = diagram(all, fields, compact);
    expect(lines.map(({ id }) => id)).toEqual([
      'posts.author',
      'posts.parent',
      'comments.post',
      'likes.post',
    ]);
    for (const [at, a] of boxes.entries())
      for (const b of boxes.slice(at + 1)) {
        const apart =
          Math.abs(a.x - b.x) >= BOX_WIDTH || a.y + a.height <= b.y || b.y + b.height <= a.y;
        expect(apart, `${a.name} ${b.name}`).toBe(true);
      }
  }
});
