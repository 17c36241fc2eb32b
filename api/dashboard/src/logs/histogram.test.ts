import { expect, test } from 'vitest';
import { countEntries } from './histogram';

const at = (seconds: number, level: 'info' | 'error') => ({
  time: new Date(seconds * 1000).toISOString(),
  level,
});

test('entries are counted by bar and level', () => {
  const entries = [at(0, 'info'), at(59.9, 'info'), at(60, 'info'), at(3_600, 'error')];
  const { stepSeconds, times, counts } = countEntries(entries, { fromMs: 0, toMs: 3_600_000 });
  expect(stepSeconds).toBe(60);
  expect(times).toHaveLength(61);
  expect(counts.get('info')?.slice(0, 3)).toEqual([2, 1, 0]);
  expect(counts.get('error')?.at(-1)).toBe(1);
  expect(counts.has('warn')).toBe(false);
});

test('entries outside the range are not lost', () => {
  const { counts } = countEntries([at(9, 'info'), at(12, 'info')], {
    fromMs: 10_000,
    toMs: 11_000,
  });
  expect(counts.get('info')).toEqual([1, 0, 0, 1]);
});

test('a range of years has a bounded number of bars', () => {
  expect(countEntries([], { fromMs: 0, toMs: 2e12 }).times.length).toBeLessThanOrEqual(91);
});
