import { expect, test } from 'vitest';
import { idParts, oneTable } from './bulk';

test('ids go in parts that fit an address', () => {
  const ids = (count: number, letters: number, letter = '0') =>
    Array.from({ length: count }, (_, n) => String(n).padStart(letters, letter));
  const check = (all: string[], parts: number) => {
    expect(idParts(all)).toHaveLength(parts);
    expect(idParts(all).flat()).toEqual(all);
  };
  check([], 0);
  check(ids(1_000, 4), 1);
  check(ids(1_001, 4), 2);
  check(ids(100, 64, 'é'), 2);
});

test('parts of a table are joined if they have the same columns', () => {
  expect(oneTable(['id,n\na,1\n', 'id,n\nb,2\n'])).toBe('id,n\na,1\nb,2\n');
  expect(() => oneTable(['id,n\na,1\n', 'id\nb\n'])).toThrow(/JSON Lines/);
});
