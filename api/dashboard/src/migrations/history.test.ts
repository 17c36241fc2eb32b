import { expect, test } from 'vitest';
import { chooseVersion, toMigrationName } from './history';

test('a new version follows all applied ones', () => {
  const now = new Date('2026-03-01T10:20:30.400Z');
  expect(chooseVersion(['7', 'seed-1', 'script-99'], now)).toBe('20260301102030');
  expect(chooseVersion(['20270101000000', '20260301102030'], now)).toBe('20270101000001');
});

test('a name is safe as a file name', () => {
  expect(toMigrationName('Create table ../"Notes"')).toBe('create_table_notes');
  expect(toMigrationName('表')).toBe('change');
});
