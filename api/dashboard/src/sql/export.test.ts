import { expect, test } from 'vitest';
import { type Json, parse } from '../api/json';
import { toCsv, toJson } from './export';

const result = {
  command: 'SELECT',
  columns: ['id', 'id'].map((name) => ({ name, type: 'jsonb' })),
  rows: parse('[[9007199254740993,"a,\\"b\\""],[null,""]]') as Json[][],
  row_count: 2,
};

test('CSV keeps numbers exact, and tells NULL from an empty string', () => {
  expect(toCsv(result)).toBe('id,id\r\n9007199254740993,"a,""b"""\r\n,""\r\n');
});

test('JSON keeps columns that have the same name', () => {
  expect(toJson(result).replaceAll(/\s/g, '')).toBe(
    '[{"id":9007199254740993,"id_2":"a,\\"b\\""},{"id":null,"id_2":""}]',
  );
});
