import { expect, test } from 'vitest';
import type { Index } from '../api/queries';
import { fieldInfos } from '../documents/fieldInfo';
import {
  contentOf,
  fittingFields,
  type IndexDraft,
  indexBody,
  lengthOfVector,
  NEW_INDEX,
} from './indexKinds';

const field = (path: string, more = {}) => ({ path, descending: false, weight: 1, ...more });
const bodyOf = (draft: Partial<IndexDraft>) => indexBody({ ...NEW_INDEX, ...draft });

test('what was chosen becomes an index of its kind', () => {
  const fields = [field('a.b', { descending: true }), field('c')];
  expect(bodyOf({ fields, unique: true })).toEqual({
    name: 'a_b_desc_c',
    fields: [
      { path: 'a.b', order: 'desc' },
      { path: 'c', order: 'asc' },
    ],
    unique: true,
  });
  const texts = [field('title', { weight: 3 }), field('body')];
  expect(bodyOf({ kind: 'text', fields: texts, language: 'german', unique: true })).toEqual({
    name: 'title_body_text',
    text: {
      fields: [
        { path: 'title', weight: 3 },
        { path: 'body', weight: 1 },
      ],
      language: 'german',
    },
  });
  expect(bodyOf({ kind: 'place', fields: [field('at')] })).toEqual({
    name: 'at_place',
    place: 'at',
  });
  expect(bodyOf({ kind: 'vector', fields: [field('v')], dimensions: 384 })).toEqual({
    name: 'v_vector',
    vector: { path: 'v', dimensions: 384, distance: 'cosine' },
  });
});

test('an index needs a field, and one of vectors their length', () => {
  expect(bodyOf({})).toBeUndefined();
  expect(bodyOf({ kind: 'vector', fields: [field('v')] })).toBeUndefined();
});

test('names of indexes are such as the API takes', () => {
  expect(bodyOf({ fields: [field('_created_at')] })?.name).toBe('by__created_at');
  expect(bodyOf({ fields: [field('größe')] })?.name).toBe('gr__e');
  expect(bodyOf({ fields: [field('a'.repeat(80))] })?.name).toHaveLength(64);
});

test('fields are offered for the kinds that they can have', () => {
  const document = { id: 'a', name: 'x', n: 1, at: [10, 59], point: { lat: 59, lng: 10 } };
  const infos = fieldInfos(undefined, [document]);
  const fitting = (kind: IndexDraft['kind']) => fittingFields(kind, infos).map(({ path }) => path);
  expect(fitting('text')).toEqual(['name']);
  expect(fitting('place')).toEqual(['at', 'point']);
  expect(fitting('vector')).toEqual(['name', 'at']);
  expect(fitting('values')).toContain('_created_at');
  expect(fitting('values')).not.toContain('id');
});

test.each([
  [[1, 2, 3], 3],
  ['[0.5, 1]', 2],
  ['no vector', undefined],
  [[], undefined],
  [undefined, undefined],
])('the length of the vector %j is %s', (value, length) => {
  expect(lengthOfVector(value)).toBe(length);
});

test('a list tells what each index has', () => {
  const content = (index: Partial<Index>) => contentOf({ fields: [], ...index } as Index);
  expect(content({ fields: [{ path: 'a', order: 'desc' }] })).toBe('a ↓');
  const text = {
    fields: [
      { path: 'title', weight: 3 },
      { path: 'body', weight: 1 },
    ],
  };
  expect(content({ text })).toBe('full-text: title ×3, body');
  expect(content({ place: 'at' })).toBe('geospatial: at');
  expect(content({ vector: { path: 'v', dimensions: 2 } })).toBe('vector: v');
});
