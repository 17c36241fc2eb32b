import { expect, test } from 'vitest';
import { describeOffset, locateToken, qualifyName, toReplacement } from './text';

test('names are quoted only where SQL needs it', () => {
  expect(qualifyName('public', 'notes')).toBe('notes');
  expect(qualifyName('public', 'order')).toBe('"order"');
  expect(qualifyName('App', 'a-"b"')).toBe('"App"."a-""b"""');
});

test('a position counts code points, and covers the token at it', () => {
  const script = "select 1;\nselect '😀', nope from t";
  const { from, to } = locateToken(script, 2, 13);
  expect(script.slice(from, to)).toBe('nope');
  expect(describeOffset(script, from)).toBe('line 2, column 13');
  expect(locateToken(script, 9, 1)).toEqual({ from: script.length, to: script.length });
});

test('a definition becomes a statement that replaces it', () => {
  expect(toReplacement('create function f()')).toBe('create or replace function f();\n');
  expect(toReplacement('CREATE OR REPLACE TRIGGER t;')).toBe('CREATE OR REPLACE TRIGGER t;\n');
});
