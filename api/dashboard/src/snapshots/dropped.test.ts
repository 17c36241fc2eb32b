import { expect, test } from 'vitest';
import { dropped } from './dropped';
import type { Snapshot } from './snapshots';

const snapshot = (name: string, revision: number, ...collections: string[]) =>
  ({ name, revision, collections }) as Snapshot;

test('a dropped collection comes back from the newest snapshot that has it', () => {
  const all = [
    snapshot('a', 1, 'notes', 'gone'),
    snapshot('c', 3, 'old'),
    snapshot('b', 2, 'gone'),
  ];
  const found = dropped(all, ['notes']);
  expect(found.map((one) => `${one.collection} from ${one.snapshot.name}`)).toEqual([
    'old from c',
    'gone from b',
  ]);
  expect(dropped(all, ['notes', 'old', 'gone'])).toEqual([]);
});

test('files are not taken for a dropped collection', () => {
  expect(dropped([snapshot('a', 1, '_buckets', '_objects')], [])).toEqual([]);
});
