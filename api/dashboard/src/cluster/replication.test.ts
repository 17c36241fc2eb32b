import { expect, test } from 'vitest';
import type { Node } from '../api/queries';
import { following } from './replication';

test('a node says how closely it follows, and nothing that is not known', () => {
  const text = (state: string, entries = 0, seconds = 0) =>
    following({ state, lag: { entries, bytes: 0, seconds } } as Node).text;
  expect(text('healthy')).toBe('up to date');
  expect(text('healthy', 1, 0.2)).toBe('up to date');
  expect(text('lagging', 1_200, 60)).toBe('1,200 entries, 1 min behind');
  expect(text('paused', 3, 2)).toBe('paused, 3 entries, 2 s behind');
  expect(text('recovering', 900, 1_140)).toBe('catching up, 900 entries left');
  expect(text('recovering')).toBe('starting');
  expect(text('unreachable', 900, 1_140)).toBe('unreachable');
});
